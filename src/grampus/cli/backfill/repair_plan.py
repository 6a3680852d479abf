"""Prints the plan of a backfill that repairs selected tasks, or outdated dates."""

from __future__ import annotations

from collections.abc import Sequence
from typing import TYPE_CHECKING

from grampus.cli.backfill.summary import short_time
from grampus.cli.output import count_text, escape, note

if TYPE_CHECKING:
    from grampus.sdk.answers import PlannedDate, RepairGroup

_MAX_DATES = 3
#: How many dates of each schedule a plan lists, unless it is a dry run.
_MAX_LINES = 20


def print_group(group: RepairGroup) -> None:
    """Tasks with the same action and reason share a line."""
    dates = [short_time(tick) for tick in group.ticks[:_MAX_DATES]]
    if group.count > _MAX_DATES:
        dates[-1:] = ["…", short_time(group.last)]
    verb = {"whole": "run every task for", "wait": "wait, then repair", "stop": "can't repair"}
    head = f"{verb.get(group.action, group.action)} {count_text(group.count, 'tick')}"
    note(f"{head} ({', '.join(dates)}){group.reason and ': '}{escape(group.reason)}")
    alike: dict[tuple[str, str], list[str]] = {}
    for step in group.steps:
        alike.setdefault((step.action, step.reason), []).append(step.name)
    for (action, reason), names in alike.items():
        note(escape(f"  {action:<8} {', '.join(names)}{reason and ': '}{reason}"))


def _by_schedule(dates: Sequence[PlannedDate]) -> dict[str, list[PlannedDate]]:
    found: dict[str, list[PlannedDate]] = {}
    for each in dates:
        found.setdefault(each.schedule, []).append(each)
    return found


def print_dates(dates: Sequence[PlannedDate], *, in_full: bool, runs: bool = True) -> None:
    """Prints each date with its cause, and if it `runs`, with its first tasks."""
    for schedule, own in _by_schedule(dates).items():
        note(f"{schedule}: {count_text(len(own), 'date')}")
        shown = own if in_full else own[:_MAX_LINES]
        for each in shown:
            start = f"runs from {', '.join(each.tasks)}" if each.tasks else "runs completely"
            note(escape(f"  {short_time(each.tick)}  {each.cause}{f'; {start}' if runs else ''}"))
        if len(own) > len(shown):
            more = f"and {len(own) - len(shown):,} more, up to {short_time(own[-1].tick)}"
            note(f"  {more}. To list them all, add --dry-run")


def print_without_run(dates: Sequence[PlannedDate]) -> None:
    for schedule, own in _by_schedule(dates).items():
        named = [short_time(each.tick) for each in own]
        if len(named) > _MAX_DATES:
            named[_MAX_DATES - 1 : -1] = ["…"]
        note(
            f"{schedule} has no run for {count_text(len(own), 'date')} ({', '.join(named)})."
            " To start those too, add --without-run run"
        )
