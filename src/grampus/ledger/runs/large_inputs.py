"""Keeps large inputs and new dynamic functions away from workers of earlier releases."""

from __future__ import annotations

from grampus.domain.definition.feature_versions import (
    DEFERRAL_VERSION,
    LARGE_VALUE_VERSION,
    PARKING_VERSION,
    SPLIT_VERSION,
)
from grampus.domain.flow.elements import element_index
from grampus.domain.flow.parking import SUSPENDS
from grampus.domain.graph import references_of
from grampus.domain.run import IN_MEMORY_LIMIT
from grampus.domain.training.job_files import max_kept
from grampus.domain.workflow import Python, Task
from grampus.ledger.runs.airflow_waits import read_wait
from grampus.ledger.runs.dataset_formats import needed_by_datasets
from grampus.ledger.runs.graph import Graph
from grampus.storage.sqlite import Database

_SPLIT_RESULT = "SELECT 1 FROM result_list WHERE hash = ? AND run = ''"
#: The size of one of the results that a list keeps. Some of its blobs are columns instead.
_ELEMENT_SIZE = (
    "SELECT o.size FROM blob_ref r CROSS JOIN output o ON o.blob = r.hash"
    " WHERE r.owner = ? ORDER BY r.hash LIMIT 1"
)
_SPLIT_ARCHIVE = (
    "SELECT 1 FROM outcome o CROSS JOIN result_list l ON l.hash = o.hash"
    " WHERE o.run = ? AND (o.task = ? OR o.task >= ? AND o.task < ?) LIMIT 1"
)


def definitions_for(
    db: Database, graph: Graph, run: str, index: int, unfinished: int | None = None
) -> int:
    """Like `Graph.definitions_of`, but also considers the task's inputs in this run. `unfinished`
    is an upstream task whose result isn't in the ledger yet."""
    needed = graph.definitions_of(index)
    if graph.has_datasets and (stored := needed_by_datasets(db, graph.datasets_of(index))):
        return max(needed, stored)
    if read_wait(db, graph, run, index):
        return max(needed, DEFERRAL_VERSION)
    if graph.is_dynamic and _is_new_driver(graph.task(index)):
        return max(needed, PARKING_VERSION)
    if splits_files(graph.task(index)) and _resumes_split_files(db, run, index):
        return max(needed, SPLIT_VERSION)
    for up in graph.inputs_of(index):
        if splits_files(graph.tasks[up]) and _reads_split_files(db, graph, run, index, up):
            return max(needed, SPLIT_VERSION)
    if needed < LARGE_VALUE_VERSION:
        for up in graph.inputs_of(index):
            if up != unfinished and _is_large(db, run, up):
                return LARGE_VALUE_VERSION
    return needed


def splits_files(task: Task) -> bool:
    """Only these tasks tend to store the same weights as an artifact or a model too."""
    return bool(task.mlflow or max_kept(task.env))


def _resumes_split_files(db: Database, run: str, index: int) -> bool:
    """An attempt that resumes from a checkpoint gets the files of the one before it."""
    return bool(db.one(_SPLIT_ARCHIVE, (run, index, 0, 0)))


def _reads_split_files(db: Database, graph: Graph, run: str, index: int, up: int) -> bool:
    if graph.tasks[up].name not in references_of(graph.task(index)).folders:
        return False
    return bool(db.one(_SPLIT_ARCHIVE, (run, up, element_index(up, 0), element_index(up + 1, 0))))


def _is_new_driver(task: Task) -> bool:
    """An earlier release would record other arguments for its calls, so a replay would fail."""
    return isinstance(task.action, Python) and SUSPENDS in task.action.args


def _is_large(db: Database, run: str, task: int) -> bool:
    sql = "SELECT blob, size FROM output WHERE run = ? AND task = ? AND blob NOT NULL"
    if (row := db.one(sql, (run, task))) is None:
        return False
    blob, size = row
    if db.one(_SPLIT_RESULT, (blob,)):
        return True
    # A list that is much smaller than one of its elements consists of references.
    return bool(size > IN_MEMORY_LIMIT or 2 * size < (db.value(_ELEMENT_SIZE, (blob,)) or 0))
