"""Describes the partitions that a task is about to read, for the leader's checks."""

from __future__ import annotations

from collections.abc import Iterable, Sequence
from typing import NamedTuple

from grampus.domain.datasets.options import DatasetUse, uses_of
from grampus.domain.datasets.selectors import NO_PARTITION, Selectors
from grampus.ledger.runs.dataset_flow.drafts import line_of
from grampus.ledger.runs.dataset_flow.inputs import Level, read_levels
from grampus.ledger.runs.dataset_flow.writes import read_date
from grampus.ledger.runs.dataset_rows import VersionKey, latest_key
from grampus.ledger.runs.partition_rows import read_shape
from grampus.ledger.runs.queries.queries import RunQueries


class PartitionRead(NamedTuple):
    use: DatasetUse
    #: Those of all elements of a `map`.
    selectors: Sequence[str]
    #: What the task writes in the same dataset.
    written: Sequence[str]
    is_latest: bool
    #: The version that it would get now. It is 0 if there is no such dataset yet.
    key: VersionKey


class Reader(NamedTuple):
    #: The task, and then those that have started its run.
    levels: list[Level]
    #: The schedule and tick of its top run, if that has a date.
    date: tuple[str, int] | None
    reads: list[PartitionRead]
    #: True if it also reads a whole dataset, or one without partitions.
    reads_more: bool


def read_reader(
    queries: RunQueries, run: str, index: int, rows: Iterable[Selectors]
) -> Reader | None:
    """`rows` are those of `task_selectors`. Returns None if the run is gone."""
    db = queries.database
    if not (levels := read_levels(db, queries.graph, run, index)):
        return None
    named: dict[str, dict[str, None]] = {}
    for row in rows:
        for key, selectors in row.items():
            named.setdefault(key, {}).update(dict.fromkeys(selectors))
    graph, reads, reads_more = levels[0].graph, [], False
    for use in (use for use in uses_of(graph.task(index)) if not use.is_write):
        latest = latest_key(db, use.dataset, line_of(db, run))
        if not use.partitions or (latest.version and read_shape(db, latest) is None):
            reads_more = True
            continue
        names = [each for each in named.get(use.key, ()) if each != NO_PARTITION]
        written = list(named.get(use.dataset, ())) if use.is_also_written else []
        is_latest = use.dataset in graph.latest_of(index)
        reads.append(PartitionRead(use, names, written, is_latest, latest))
    return Reader(levels, read_date(db, levels[-1].run), reads, reads_more)
