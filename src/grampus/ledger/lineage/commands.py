"""Commands that record lineage."""

from __future__ import annotations

from grampus.domain.lineage import SourceRun
from grampus.ledger.commands import Command


class RecordLineage(Command, frozen=True, tag="record-lineage"):
    """Stores the runs of a version, unless that has been done. They are traced outside `apply`,
    because finding an awaited tick depends on the time zone database."""

    at: int
    model: str
    version: int
    runs: tuple[SourceRun, ...]


class RecordRead(Command, frozen=True, tag="record-read"):
    """Notes that a task of `run` has read from a task of the run `source`. If `source` is a
    version such as `delay@3`, `task` is empty. For other data, see `inputs.py`."""

    at: int
    run: str
    source: str
    task: str


class MeasureVersion(Command, frozen=True, tag="measure-version"):
    """Adds the metrics that a version doesn't have yet, as far as it has room."""

    at: int
    model: str
    version: int
    metrics: dict[str, float]
    by: str
