"""Says which versions of datasets a run reads and writes."""

from __future__ import annotations

from collections.abc import Sequence
from typing import TYPE_CHECKING

from grampus.cli.output import note, print_table
from grampus.domain.datasets.latest import written_by

if TYPE_CHECKING:
    from grampus.sdk.answers import DatasetUse, Run
    from grampus.sdk.loading.loaded import Loaded

#: A `map` has a row for each element. `-o json` lists more.
MAX_ROWS = 30


def print_datasets(run: Run) -> None:
    if run.datasets:
        _print_uses(run)
    if run.has_drafts:
        names = (use.name for use in run.datasets if use.is_draft or use.wrote == 0)
        print(
            "The run is atomic, and hasn't published its writes. To download a draft:"
            f" grampus dataset get {next(names, 'NAME')} --run {run.id}"
        )


def _print_uses(run: Run) -> None:
    rows = [
        (use.task or "(client)", _named(use), _read(use), _wrote(use, run))
        for use in run.datasets[:MAX_ROWS]
    ]
    print()
    print_table(("TASK", "DATASET", "READ", "WROTE"), rows)
    if len(run.datasets) > MAX_ROWS:
        print(f"and more: grampus run show {run.id} -o json")
    if run.undone_writes:
        print(
            "A writer's attempt didn't succeed. Only its dataset's folder was undone: what it wrote"
            " to other systems stays, and a retry can repeat it."
        )


def _named(use: DatasetUse) -> str:
    if not use.partitions:
        return use.name
    more = f" and {use.partition_count - 1:,} more" if use.partition_count > 1 else ""
    return f"{use.name}/{use.partitions[0]}{more}"


def _read(use: DatasetUse) -> str:
    if use.writes and not use.task:
        return ""  # A put replaces the content without reading it.
    if not use.version:
        return "an empty folder"
    if use.is_draft:
        return "a draft"
    return f"{use.name}@{use.version}{' (trial)' if use.trial else ''}"


def _wrote(use: DatasetUse, run: Run) -> str:
    if use.wrote is None:
        return "no new version" if use.writes else ""
    if not use.wrote:
        return "a draft"
    return f"{use.name}@{use.wrote}{' (trial)' if run.private_datasets else ''}"


def note_private_copies(tried: Sequence[Loaded], run: str) -> None:
    """Says that the writers of a trial don't change the real datasets."""
    names = sorted(
        {name for each in tried for task in each.workflow.tasks for name in written_by(task)}
    )
    if names:
        real = "datasets don't" if len(names) > 1 else "dataset doesn't"
        note(
            f"the trial writes a private copy of {', '.join(names)}, and the real {real} change."
            f" To see the copy: grampus dataset show {names[0]} --run {run}. To change the real"
            " one, run without --trial"
        )
