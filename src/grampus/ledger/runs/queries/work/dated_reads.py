"""Finds the reads of a starting task that have to name their date's own partitions."""

from __future__ import annotations

from collections.abc import Sequence
from functools import lru_cache, partial

import msgspec
from msgspec.structs import replace

from grampus.domain.flow.elements import task_index
from grampus.domain.flow.own_partition_advice import DatedRead
from grampus.domain.flow.own_partitions import (
    Dates,
    daily,
    find_dates,
    find_writer_ticks,
    unexplained_reads,
)
from grampus.domain.workflow import Schedule
from grampus.ledger.runs.dataset_flow.drafts import line_of
from grampus.ledger.runs.dataset_flow.inputs import read_levels
from grampus.ledger.runs.dataset_flow.writes import has_date
from grampus.ledger.runs.dataset_rows import VersionKey, latest_key
from grampus.ledger.runs.graph import Graph
from grampus.ledger.runs.partition_rows import read_layers, read_shape
from grampus.ledger.runs.queries.dataset_writers import find_writing_workflows
from grampus.ledger.runs.queries.queries import RunQueries
from grampus.ledger.runs.queries.windows import newest_version, read_window
from grampus.storage.sqlite import Database

_TRIAL = """
SELECT r.tick != r.created, (SELECT source FROM rerun WHERE run = r.id) FROM run r
CROSS JOIN workflow_version v ON v.name = r.workflow AND v.version = r.version
WHERE r.id = ? AND v.trial
"""


def find_dated_reads(
    queries: RunQueries, graph: Graph, run: str, index: int, *, only_bare: bool = False
) -> list[DatedRead]:
    """Returns none for a run without a date."""
    if not graph.has_datasets:
        return []
    db, task = queries.database, graph.workflow.tasks[task_index(index)]
    reads = {
        name: x for name, x in unexplained_reads(task).items() if not (only_bare and x.partitions)
    }
    examples = {x: read_example(db, latest_key(db, x, line_of(db, run))) for x in reads}
    if all(example is None for example in examples.values()):
        return []
    if not (dates := _read_dates(queries, graph, run, index)):
        return []
    return [
        DatedRead.of(graph.workflow, task, name, dates, example)
        for name, example in examples.items()
        if example is not None
    ]


def refuse_at_start(queries: RunQueries, graph: Graph, run: str, index: int) -> str:
    """Returns why an attempt can't have its reads, or "". This covers the reads that the leader
    hasn't checked when it named the task's partitions: those of a bare name."""
    found = find_dated_reads(queries, graph, run, index, only_bare=True)
    refused = [each for each in found if _reason_of(msgspec.json.encode(each))]
    reasons = (_reason_of(msgspec.json.encode(each)) for each in add_writers(queries, refused))
    return next(filter(None, reasons), "")


def add_writers(queries: RunQueries, reads: Sequence[DatedRead]) -> list[DatedRead]:
    """This searches all workflows, so call it only for reads that are refused without it."""
    return [replace(each, writers=read_writer_ticks(queries, each.dataset)) for each in reads]


def read_writer_ticks(queries: RunQueries, dataset: str) -> list[Schedule]:
    writers = find_writing_workflows(queries, dataset)
    return find_writer_ticks(writers, partial(newest_version, queries))


@lru_cache(maxsize=256)
def _reason_of(read: bytes) -> str:
    """All elements and dates of a task get the same answer."""
    return msgspec.json.decode(read, type=DatedRead).reason()


def _read_dates(queries: RunQueries, graph: Graph, run: str, index: int) -> list[Dates]:
    """Returns the dates to which a task's run belongs, or none if its top run has no date."""
    top = read_levels(queries.database, queries.graph, run, index)[-1]
    if not _has_date(queries.database, top.run):
        return []
    schedule = read_window(queries, top.run, top.graph.workflow, top.tick).schedule
    find = partial(newest_version, queries)
    return find_dates(graph.workflow, top.graph.workflow, find, schedule) or daily(graph.workflow)


def _has_date(db: Database, run: str) -> bool:
    """A trial stands for no date, but should fail where that date's run would. One that continues
    another run has the tick of that run, whether or not somebody chose it."""
    while not has_date(db, run):
        is_chosen, source = db.one(_TRIAL, (run,)) or (False, None)
        if source is None:
            return bool(is_chosen)
        run = source
    return True


def read_example(db: Database, key: VersionKey) -> str | None:
    """Returns the name of some partition, or "". Returns None if the version isn't partitioned."""
    if read_shape(db, key) is None:
        return None
    sql = "SELECT min(part) FROM dataset_partition WHERE name = ? AND line = ? AND part > ''"
    names = (db.value(sql, (layer.name, layer.trial)) for layer in read_layers(db, key))
    return next(filter(None, names), "")
