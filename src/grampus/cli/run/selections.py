"""Cancels or deletes the runs that filters select, after asking."""

from __future__ import annotations

from collections.abc import Callable
from typing import TYPE_CHECKING, Annotated

import typer

from grampus.cli.options import Format, confirm
from grampus.cli.output import note, print_json
from grampus.cli.run.filters import RunFilters
from grampus.errors import UsageError

if TYPE_CHECKING:
    from grampus.sdk.answers import RunsChanged

_MAX_NAMED = 5
OptionalRun = Annotated[
    str | None,
    typer.Argument(
        metavar="ID",
        help="Run ID, a unique prefix of it, or `last` for the newest run that you started. Leave"
        " it out to select runs by filters.",
    ),
]


def check_choice(command: str, run: str | None, filters: RunFilters) -> None:
    """Raises UsageError unless there is either a run or a filter."""
    if run is not None and filters.is_given:
        raise UsageError("name a run or select runs by filters, but not both")
    if run is None and not filters.is_given:
        raise UsageError(
            f"name the run to {command} by its ID, or select runs as in `run list`: grampus run"
            f" {command} --workflow NAME"
        )


def change_selected(
    change: Callable[..., RunsChanged], question: str, done: str, yes: bool, output: Format
) -> None:
    """`change` is a method of the client, with its filters. In `question`, `{}` stands for the
    runs. `done` says what has happened to them."""
    from grampus.cli.transfer_progress import ProgressLine

    total = 0

    def ask(counted: RunsChanged) -> bool:
        nonlocal total
        total = counted.count
        confirm(question.format(_describe(counted)), yes)
        return True

    with ProgressLine() as line:
        changed = change(
            confirm=ask,
            on_progress=lambda so_far: line.show(f"{done} {so_far.count:,} of {total:,}"),
        )
    if output is Format.json:
        print_json(changed)
    elif not total:
        note(f"no runs match, so none were {done}")
    else:
        note(f"{done} {_describe(changed)}")
        if changed.skipped:
            note(f"skipped {changed.skipped:,}, for example because {changed.reason}")


def _describe(runs: RunsChanged) -> str:
    names, more = ", ".join(runs.workflows[:_MAX_NAMED]), len(runs.workflows) - _MAX_NAMED
    which = f" of {names}" * bool(names) + f" and {more:,} more" * (more > 0)
    return f"{runs.count:,} run{'s' * (runs.count != 1)}{which}"
