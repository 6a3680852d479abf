"""Prints what may run twice after `grampus cluster restore` or `recover`, and who gets back in."""

from __future__ import annotations

from pathlib import Path
from shlex import quote

from msgspec import Struct

from grampus.cli.commands.held import CHECK_USERS
from grampus.cli.output import count_text, note, print_table
from grampus.server.bootstrap.repeated_work import RepeatedWork


class RestoreReport(Struct, frozen=True):
    """The output of `cluster restore -o json`."""

    folder: str
    #: The command that starts the folder.
    start: str
    hold: bool
    may_run_twice: RepeatedWork


def print_repeated_work(work: RepeatedWork, folder: str, *, hold: bool) -> None:
    rows = [
        (f"run {run.id}", run.workflow, _describe(run.state, run.parent, hold)) for run in work.runs
    ]
    rows += (
        (f"backfill {each.id}", each.workflow, _describe(each.state, "", hold))
        for each in work.backfills
    )
    rows += (
        (
            count_text(due.count, "tick"),
            due.schedule,
            f"due since {due.first:%Y-%m-%d %H:%M:%SZ}, missed: {due.missed}",
        )
        for due in work.ticks
    )
    rows += (("events", schedule, "waiting") for schedule in work.events)
    if rows:
        note("The original cluster may have done this work after the snapshot:")
        print_table(("WORK", "WORKFLOW", "IN THE SNAPSHOT"), rows)
    if hold:
        note(
            "Unfinished runs, and the ticks that are due by the first start, are held. After the"
            " start, release or cancel them with: grampus cluster held"
        )
    elif rows:
        note("It runs again as soon as you start the copy, with a warning.")
    if work.datasets:
        note(
            "These datasets go back to the snapshot, with their cursors. Warehouses and other"
            " systems don't, so tasks may load the same rows into them again:"
        )
        versions = [
            (each.name, str(each.version), f"{each.written:%Y-%m-%d %H:%M:%SZ}")
            for each in work.datasets
        ]
        print_table(("DATASET", "VERSION", "WRITTEN"), versions)
    if work.users:
        note("This access comes back, even if it was taken away since:")
        print_table(("NAME", "ACCESS"), [(each.name, each.access) for each in work.users])
    if work.users and hold:
        note(
            "None of it works until you release it. After the start, use the node's token:"
            f" export GRAMPUS_TOKEN_FILE={quote(str(Path(folder, 'token')))}"
        )
        note(CHECK_USERS)


def _describe(state: str, parent: str, hold: bool) -> str:
    if parent:
        return f"{state}, follows run {parent}"
    if state == "PAUSED":
        return f"{state}, stays paused"
    if state == "CANCELLING" and hold:
        return f"{state}, its cleanup isn't held"
    return state
