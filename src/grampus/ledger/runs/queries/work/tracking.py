"""Reads the summaries of metrics, and the kept files, of tasks and elements."""

from __future__ import annotations

from typing import NamedTuple

from grampus.domain.flow.elements import FIRST_ELEMENT, element_index, element_number, task_index
from grampus.domain.run import TaskState
from grampus.domain.tracking.summary import join_summaries
from grampus.domain.training.checkpoint_paths import owner_of
from grampus.domain.training.outcome import KeptFiles, Summary
from grampus.ledger.runs.graph import Graph
from grampus.ledger.runs.map_pieces import read_item_json
from grampus.ledger.runs.queries.attempt_outcomes import decode_part, read_outcomes
from grampus.ledger.runs.queries.queries import RunQueries

#: Attempts in these states have no summary, although they may have logged metrics.
_UNREPORTED = "state IN ('STARTING', 'RUNNING', 'UNREACHABLE', 'LOST')"
#: A failed element has a row if others of its `map` have metrics.
_WITH_METRICS = f"""
SELECT task FROM outcome WHERE run = ?1 AND task > ?2 AND summary IS NOT NULL
UNION SELECT task FROM attempt WHERE run = ?1 AND task > ?2 AND {_UNREPORTED}
UNION SELECT idx FROM element WHERE run = ?1 AND idx > ?2 AND state = 'FAILED'
    AND idx / {FIRST_ELEMENT} IN (
        SELECT task / {FIRST_ELEMENT} FROM outcome WHERE run = ?1 AND summary IS NOT NULL)
UNION SELECT idx FROM sub_run WHERE run = ?1 AND idx > ?2
ORDER BY 1 LIMIT ?3
"""


class MetricRowView(NamedTuple):
    position: int
    task: str
    state: TaskState
    #: The number of its latest attempt.
    attempts: int
    #: The JSON of an element, or its description if it is pickled; None for a task.
    item: bytes | None
    summary: Summary
    #: False if the summary lacks attempts that run or were lost.
    complete: bool
    sub_run: str | None


class MetricRows(NamedTuple):
    #: The params of the run, as JSON.
    params: bytes
    rows: list[MetricRowView]
    #: The position after which the next page begins, or None.
    next: int | None


def metric_rows(
    queries: RunQueries, run: str, task: str | None, after: int, limit: int
) -> MetricRows | None:
    """Returns the rows after a position: those of `task` or its elements, or without `task` all
    that may have metrics. Returns None if there is no such run or task."""
    inputs, db = queries.run_inputs(run), queries.database
    graph = None if inputs is None else queries.graph(*inputs[:2])
    index = None if graph is None or task is None else graph.find(task)
    if inputs is None or graph is None or (task is not None and index is None):
        return None
    if index is None:
        found = [each for (each,) in db.query(_WITH_METRICS, (run, after, limit + 1))]
    elif index in graph.maps:
        first, end = max(after + 1, element_index(index, 0)), element_index(index + 1, 0)
        sql = "SELECT idx FROM element WHERE run = ? AND idx >= ? AND idx < ? ORDER BY idx LIMIT ?"
        found = [each for (each,) in db.query(sql, (run, first, end, limit + 1))]
    else:
        found = [index] if index > after else []
    rows = [row for each in found[:limit] if (row := _row(queries, graph, run, each))]
    return MetricRows(inputs[2], rows, found[limit - 1] if len(found) > limit else None)


def _row(queries: RunQueries, graph: Graph, run: str, index: int) -> MetricRowView | None:
    is_element = index >= FIRST_ELEMENT and task_index(index) in graph.maps
    # The members of a gang have the state and the attempts of their task.
    table, own = ("element", index) if is_element else ("task_run", task_index(index))
    row = queries.database.one(
        f"SELECT state, attempt, (SELECT child FROM sub_run WHERE run = ?1 AND idx = ?2),"
        f" EXISTS (SELECT 1 FROM attempt WHERE run = ?1 AND task = ?3 AND {_UNREPORTED})"
        f" FROM {table} WHERE run = ?1 AND idx = ?2",
        (run, own, index),
    )
    if row is None:
        return None
    state, attempts, sub_run, is_unreported = row
    item = read_item_json(queries.database, run, index) if is_element else None
    outcomes = read_outcomes(queries.database, run, index, index + 1).values()
    return MetricRowView(
        index, graph.label(index), TaskState(state), attempts,
        item or None,
        join_summaries(each.summary for each in outcomes if each.summary is not None),
        not is_unreported, sub_run,
    )  # fmt: skip


def files_of_attempt(
    queries: RunQueries, run: str, task: str, attempt: int | None
) -> tuple[int, KeptFiles | None] | None:
    """Returns the number and the files of an attempt; by default, of the last one that has any.
    Files that were taken over from another run have the number 0. Returns None if there is no
    such run or task. In a gang, any member counts for the number, but the files are member 0's."""
    inputs = queries.run_inputs(run)
    graph = None if inputs is None else queries.graph(*inputs[:2])
    if graph is None or (index := graph.find(task)) is None:
        return None
    if attempt is None and index in graph.gangs and task in graph.index:
        attempt = queries.database.value(
            "SELECT max(attempt) FROM outcome WHERE run = ? AND files IS NOT NULL"
            " AND (task = ? OR task >= ? AND task < ?)",
            (run, index, element_index(index, 0), element_index(index + 1, 0)),
        )
    row = queries.database.one(
        "SELECT attempt, files FROM outcome WHERE run = ?1 AND task = ?2 AND files IS NOT NULL"
        " AND (?3 IS NULL OR attempt = ?3) ORDER BY attempt DESC LIMIT 1",
        (run, index, attempt),
    )
    return (row[0], decode_part(row[1], KeptFiles)) if row else (attempt or 0, None)


def file_archives(
    queries: RunQueries, graph: Graph, run: str, name: str, limit: int
) -> dict[str, str]:
    """Returns the entries of `Invocation.files` for the task `name`: the archive of its latest
    attempt or "", and those of at most `limit` of its elements."""
    index, db = graph.index[name], queries.database
    latest = "JOIN outcome o ON o.run = t.run AND o.task = t.idx AND o.attempt = t.attempt"
    own = db.value(
        f"SELECT hash FROM task_run t {latest} WHERE t.run = ? AND idx = ?", (run, index)
    )
    elements = db.query(
        "SELECT task, hash FROM outcome o WHERE run = ?1 AND task >= ?2 AND task < ?3"
        " AND hash IS NOT NULL AND attempt ="
        " coalesce((SELECT attempt FROM element WHERE run = ?1 AND idx = o.task), 0) LIMIT ?4",
        (run, element_index(index, 0), element_index(index + 1, 0), limit * (index in graph.maps)),
    )
    return {name: own or ""} | {f"{name}.{element_number(each)}": hash for each, hash in elements}


def files_before_resume(
    queries: RunQueries, run: str, index: int, checkpoints: str, origin: str = ""
) -> tuple[str, tuple[int, ...]]:
    """Returns `Invocation.earlier_files` and `lost_attempts`. Only attempts that share the folder
    `checkpoints` count, whose name ends with the fencing token of the first of them. Before
    them come those of `origin`, the folder that a rerun has copied."""
    rows = queries.database.query(
        "SELECT a.attempt, a.state, o.hash FROM attempt a"
        " LEFT JOIN outcome o USING (run, task, attempt)"
        " WHERE a.run = ? AND a.task = ? AND a.token >= ? ORDER BY a.attempt DESC LIMIT 1000",
        (run, index, int(checkpoints.rpartition("-")[2])),
    )
    lost: list[int] = []
    for attempt, state, hash in list(rows):
        if hash is not None:
            return hash, tuple(lost)
        if state == "LOST":
            lost.append(attempt)
    source, label = owner_of(origin)
    inputs = queries.run_inputs(source) if origin else None
    graph = None if inputs is None else queries.graph(*inputs[:2])
    if graph is None or (there := graph.find(label)) is None:
        return "", tuple(lost)
    return files_before_resume(queries, source, there, origin)[0], tuple(lost)
