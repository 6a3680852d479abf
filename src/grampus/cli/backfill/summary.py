"""Formats a backfill for the terminal."""

from __future__ import annotations

import shlex
from datetime import datetime
from typing import TYPE_CHECKING

from grampus.cli.hints import repair_command
from grampus.cli.output import count_text, escape, note, param_text, print_line, print_table

if TYPE_CHECKING:
    from grampus.sdk.answers import Backfill

_MAX_DATES = 40


def print_backfill(view: Backfill) -> None:
    """Prints a backfill with its failures."""
    reason = f": {escape(view.reason)}" if view.reason else ""
    print(f"backfill  {view.id} of {view.schedule or view.workflow}, version {view.version}")
    print_line(f"state     {view.state}{reason}")
    order = ", the newest first" if view.reverse else ""
    time = f"from {short_time(view.first)} to {short_time(view.last)}"
    print(f"ticks     {view.ticks} {time}{order}")
    print(f"done      {progress_text(view)}")
    if view.only == "outdated":
        print_line(f"repairs   unfinished dates{view.cause and ', after '}{view.cause}")
    elif view.tasks or view.from_failure:
        what = escape(", ".join(view.tasks)) or "what didn't succeed"
        print_line(f"repairs   {what}{view.cause and ' after '}{view.cause}")
    if view.next is not None and not view.final:
        print(f"next      {short_time(view.next)}")
    for name, value in view.params.items():
        print(f"param     {escape(name)} = {escape(param_text(value))}")
    if view.dates:
        _print_dates(view)
    elif view.failures:
        print()
        rows = [(short_time(each.tick), each.state, each.run or "", each.reason)
                for each in view.failures]  # fmt: skip
        print_table(("TICK", "STATE", "RUN", "REASON"), rows)
        more = view.failed + view.cancelled - len(view.failures)
        if more > 0:
            note(f"{more} more; see: grampus run list --backfill {view.id} --state FAILED")


def _print_dates(view: Backfill) -> None:
    """Of a long list, it prints the first dates that haven't succeeded."""
    shown = list(view.dates)
    if len(shown) > _MAX_DATES:
        shown = [each for each in shown if each.state != "SUCCEEDED"][:_MAX_DATES]
    if shown:
        print()
        rows = [(x.schedule, short_time(x.tick), x.state, x.run or "", x.cause) for x in shown]
        print_table(("SCHEDULE", "TICK", "STATE", "RUN", "REASON"), rows)
    if shown and len(shown) < len(view.dates):
        note(f"for the other dates, see: grampus backfill show {view.id} -o json")


def name_outdated(view: Backfill) -> None:
    """Prints how many dates the runs of a finished backfill have outdated or left behind, and the
    remedies."""
    if view.left_behind:
        for name, count in view.left_behind.items():
            note(f"{name} follows {view.workflow}, and has no run for {count_text(count, 'date')}")
        words = ["grampus", "backfill", "start", view.schedule or view.workflow]
        words += ["--from", view.first.isoformat(), "--to", view.last.isoformat()]
        note(f"  to run them: {escape(shlex.join([*words, '--dependents', '--wait']))}")
    if view.outdated:
        dates = "1 date is" if view.outdated == 1 else f"{view.outdated:,} dates are"
        what = "still outdated" if view.only == "outdated" else "now outdated by these runs"
        note(f"{dates} {what}. To bring everything up to date:")
        note(f"  {repair_command(view.workflow)}")


def name_pause(view: Backfill) -> None:
    if view.reason == f"workflow {view.workflow} is paused":
        note(f"note: {view.reason}. To resume it: grampus workflow resume {view.workflow}")


def name_newer_version(view: Backfill, newest: int) -> None:
    """Prints how to use a newer version of the workflow, because a backfill keeps its own."""
    if newest <= view.version or view.cause:
        return
    words = _start_words(view)
    if view.only != "missing":
        words += ["--only", view.only]
    for task in view.tasks:
        words += ["--task", task]
    if view.from_failure:
        words.append("--from-failure")
    if view.without_run != "stop":
        words += ["--without-run", view.without_run]
    for name, value in view.params.items():
        words += ["-p", f"{name}={param_text(value)}"]
    note(f"it keeps version {view.version} of {view.workflow}; to use version {newest} instead:")
    if not view.final:
        note(f"  grampus backfill cancel {view.id}")
    note(f"  {escape(shlex.join(words))}")


def advise_fixed_code(view: Backfill) -> None:
    """Prints how to continue the failed runs of a backfill with the newest version."""
    if view.only == "outdated":
        note("  that also uses a fix that you deploy first")
    elif not view.cause and all(each.run for each in view.failures):
        words = [*_start_words(view), "--from-failure", "--without-run", "skip"]
        note(f"  after you deploy a fix:   {escape(shlex.join(words))}")


def _start_words(view: Backfill) -> list[str]:
    """Returns the command that starts another backfill over the same dates, in the same order."""
    words = ["grampus", "backfill", "start", view.schedule or view.workflow]
    words += ["--from", view.first.isoformat(), "--to", view.last.isoformat()]
    if view.max_parallel != 1:
        words += ["--max-parallel", str(view.max_parallel)]
    if view.reverse:
        words.append("--reverse")
    if view.dependents:
        words.append("--dependents")
    return words


def progress_text(view: Backfill) -> str:
    """Formats the progress, for example as `120 of 365, 4 active, 2 failed, 25 left out`."""
    parts = [f"{view.done} of {view.ticks}"]
    for number, what in (
        (view.active, "active"),
        (view.failed, "failed"),
        (view.cancelled, "cancelled"),
        (view.passed, "needed no run"),
    ):
        if number:
            parts.append(f"{number} {what}")
    return ", ".join(parts)


def short_time(tick: datetime) -> str:
    """Formats a tick as `2026-11-21 06:00` in the time zone of the schedule. It has seconds only if
    they are not 0."""
    return f"{tick:%Y-%m-%d %H:%M:%S}".removesuffix(":00")
