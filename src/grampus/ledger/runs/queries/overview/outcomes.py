"""Reads how many tasks of a run are in each state, and which task failed first.

Both values are computed from all task runs of the run. For a finished run they do not change before
its next round, so `OutcomeCache` keeps them: lists of large runs are read every few seconds.
"""

from __future__ import annotations

from collections import OrderedDict
from threading import Lock
from typing import NamedTuple

from grampus.domain.flow.calls import DRIVER
from grampus.domain.flow.elements import element_index, element_name
from grampus.domain.run import TaskState
from grampus.ledger.runs.graph_cache import GraphCache
from grampus.ledger.runs.queries.overview.failures import find_failures
from grampus.ledger.runs.queries.workers.task_workers import read_failed_worker
from grampus.ledger.runs.views import FailureView
from grampus.storage.sqlite import Database

MAX_OUTCOMES = 10_000
#: Maximum length of the error in a `FailureView`, in characters.
MAX_ERROR_LENGTH = 500
#: Number of low bits that hold the index of a task in `_COUNTS`. A workflow has fewer tasks.
_INDEX_BITS = 20
_COUNTS = f"""
SELECT state, count(*), min((ended << {_INDEX_BITS}) | idx) FROM task_run WHERE run = ?
    GROUP BY state ORDER BY state
"""
_FAILURE = f"""
SELECT t.attempt, t.failures, a.exit, substr(t.reason, 1, {MAX_ERROR_LENGTH}) FROM task_run t
    LEFT JOIN attempt a ON a.run = t.run AND a.task = t.idx AND a.attempt = t.attempt
    WHERE t.run = ? AND t.idx = ?
"""
#: The exit code of the member that has ended a gang, unless that is member 0.
_BLAMED_EXIT = """
SELECT a.exit FROM outcome o JOIN attempt a USING (run, task, attempt)
    WHERE o.run = ? AND o.task >= ? AND o.task < ? AND o.attempt = ? AND o.blamed
"""
_FAILED_DRIVER = """
SELECT 1 FROM task_run t JOIN run r ON r.id = t.run WHERE t.run = ? AND t.idx = ?
    AND (t.state IN ('FAILED', 'TIMED_OUT') OR (t.state = 'CANCELLED' AND r.failed))
"""
#: The call whose failure the function of a dynamic workflow didn't handle.
_FATAL_CALL = """
SELECT c.task, c.idx FROM call_history h
    CROSS JOIN call c INDEXED BY call_by_end ON c.run = h.run AND c.end_order = h.cut
    CROSS JOIN element e ON e.run = c.run AND e.idx = c.idx
    WHERE h.run = ? AND e.state IN ('FAILED', 'TIMED_OUT')
"""
_FAILED = (TaskState.FAILED, TaskState.TIMED_OUT)


class Outcome(NamedTuple):
    """The number of tasks by state (`counts`), and the first failed task or None (`failure`)."""

    counts: dict[str, int]
    failure: FailureView | None
    #: How many tasks `counts` leaves out.
    hidden: int = 0


class RoundKey(NamedTuple):
    """Identifies one round of a run. `seq` differs when a deleted run is started again with the
    same id. `edits` increases when a user sets the state of one of its tasks."""

    run: str
    seq: int
    round: int
    edits: int = 0


class OutcomeCache:
    """A cache with the outcomes of the MAX_OUTCOMES finished runs that were read last. Can be used
    by several threads."""

    def __init__(self) -> None:
        self._known: OrderedDict[RoundKey, Outcome] = OrderedDict()
        self._lock = Lock()

    def get(self, key: RoundKey) -> Outcome | None:
        with self._lock:
            found = self._known.get(key)
            if found is not None:
                self._known.move_to_end(key)
            return found

    def add(self, key: RoundKey, outcome: Outcome) -> None:
        with self._lock:
            self._known[key] = outcome
            if len(self._known) > MAX_OUTCOMES:
                self._known.popitem(last=False)


def read_outcome(
    db: Database, graphs: GraphCache, run: str, workflow: str, version: int
) -> Outcome:
    """Reads the current outcome of a run of this workflow version."""
    rows = db.query(_COUNTS, (run,))
    counts = {state: count for state, count, _ in rows}
    more = sum(counts.get(state, 0) for state in _FAILED) - 1
    if more < 0 and TaskState.CANCELLED not in counts:
        return Outcome(counts, None)
    graph = graphs.get(db, workflow, version)
    if graph is None:
        return Outcome(counts, None)  # The run was deleted since the first query.
    call = None
    if graph.is_dynamic:
        # Only the function decides the outcome. Its tasks also fail for calls that it has handled.
        if not db.one(_FAILED_DRIVER, (run, DRIVER)):
            return Outcome(counts, None)
        index, more, call = DRIVER, 0, db.one(_FATAL_CALL, (run,))
    elif more < 0 or graph.is_ruled:
        failures = find_failures(db, graph, run)
        if not failures:
            return Outcome(counts, None)
        index, more = failures[0], len(failures) - 1
    else:
        first = min(ended for state, _, ended in rows if state in _FAILED)
        index = first & ((1 << _INDEX_BITS) - 1)
    row = db.one(_FAILURE, (run, index))
    if row is None:
        return Outcome(counts, None)
    attempt, tries, exit, error = row
    if index in graph.gangs:
        members = element_index(index, 0), element_index(index + 1, 0)
        (exit,) = db.one(_BLAMED_EXIT, (run, *members, attempt)) or (exit,)
    task, call_name = graph.tasks[index].name, element_name(*call) if call else ""
    failure = FailureView(
        task=task, attempt=attempt, tries=tries, exit=exit, error=error,
        more=more, call=call_name, worker=read_failed_worker(db, graph, run, call_name or task),
    )  # fmt: skip
    return Outcome(counts, failure)
