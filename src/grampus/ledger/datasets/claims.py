"""Keeps `partition_claim` in step with the events of a command, and notes whom that affects."""

from __future__ import annotations

from collections.abc import Collection, Iterable, Iterator

from grampus.domain.flow.elements import FIRST_ELEMENT, element_index
from grampus.domain.run import RunState
from grampus.ledger.runs.apply.rows.run_rows import read_run
from grampus.ledger.runs.apply.transaction import RunTransaction
from grampus.ledger.runs.dataset_flow.drafts import line_of
from grampus.ledger.runs.dataset_flow.rivals import OVERLAPPING
from grampus.ledger.runs.dataset_rows import read_selectors, trial_of
from grampus.ledger.runs.events import (
    AttemptFinished,
    AttemptStarted,
    Event,
    RunPaused,
    TaskFinished,
    TaskReady,
)
from grampus.ledger.runs.graph import Graph

#: A run, and the index of a task or element.
TaskKey = tuple[str, int]

_OWN = "run = ? AND idx = ?"
_SHARING = f"{OVERLAPPING} WHERE (other.run, other.idx) != (?1, ?2)"
#: The calls of one task go in order, so only the first of them matters.
_NEXT_IN_LINE = f"""
SELECT other.run, min(other.idx) {_SHARING} AND other.state != 'held'
GROUP BY other.name, other.part, other.run,
 iif(other.idx < {FIRST_ELEMENT}, -other.idx, other.idx / {FIRST_ELEMENT})
"""
_KEEPERS = f"SELECT DISTINCT other.run, other.idx {_SHARING} AND other.state = 'kept'"
#: The task's datasets of which nobody in its line holds a partition.
_IDLE_LINES = f"""
SELECT name, line FROM (SELECT DISTINCT name, trial, line FROM partition_claim WHERE {_OWN}) own
WHERE NOT EXISTS (SELECT 1 FROM partition_claim INDEXED BY partition_claim_held
    WHERE name = own.name AND trial = own.trial AND line = own.line AND state = 'held')
"""
_OTHER_DRAFTS = """
SELECT DISTINCT run, idx FROM partition_claim
WHERE name = ? AND state != 'held' AND line NOT IN (trial, ?) ORDER BY run, idx
"""
_ACTIVE_USERS = """
SELECT r.id, r.workflow, r.version FROM run r CROSS JOIN dataset_user u ON u.run = r.id
WHERE r.state IN ('RUNNING', 'CANCELLING') AND u.name = ? ORDER BY r.seq
"""
_READY = """
SELECT idx FROM task_run WHERE run = ?1 AND idx = ?2 AND state IN ('READY', 'RETRYING')
UNION ALL SELECT idx FROM element
WHERE run = ?1 AND idx >= ?3 AND idx < ?4 AND state IN ('READY', 'RETRYING') ORDER BY idx
"""


def update_claims(tx: RunTransaction, events: Iterable[Event]) -> Collection[TaskKey]:
    """Returns the tasks that may have got or lost a rival."""
    claims = _Claims(tx)
    for event in events:
        claims.observe(event)
    return claims.affected


def needing_all(tx: RunTransaction, name: str, but_line: str = "") -> Iterator[TaskKey]:
    """Yields the ready writers that have to wait while others hold any partition of a dataset."""
    for run, workflow, version in tx.db.query(_ACTIVE_USERS, (name,)):
        graph = tx.graph(workflow, version)
        for task in graph.usages:
            if name in graph.wholly_written(task):
                elements = element_index(task, 0), element_index(task + 1, 0)
                yield from ((run, idx) for (idx,) in tx.db.query(_READY, (run, task, *elements)))
    yield from tx.db.query(_OTHER_DRAFTS, (name, but_line))


class _Claims:
    def __init__(self, tx: RunTransaction) -> None:
        self._tx, self._db = tx, tx.db
        self.affected: dict[TaskKey, None] = {}
        self._wholly_affected: set[str] = set()

    def observe(self, event: Event) -> None:
        if isinstance(event, RunPaused):
            sql = "SELECT DISTINCT run, idx FROM partition_claim WHERE run = ? AND state = 'kept'"
            self._give_up(self._db.query(sql, (event.run,)))
        if not isinstance(event, TaskReady | AttemptStarted | AttemptFinished | TaskFinished):
            return
        if (row := read_run(self._tx, event.run)) is None:
            return
        graph, task = self._tx.graph(row.workflow, row.version), (event.run, event.index)
        if not graph.has_datasets:
            return
        if not isinstance(event, TaskReady):
            self._affect_claimants(graph.wholly_written(event.index))
        if not graph.partly_written(event.index):
            return
        match event:
            case TaskReady():
                self._want(graph, *task)
            case AttemptStarted():
                self._hold(task, event)
            case AttemptFinished():
                self._set_state(task, "wanted" if row.state == RunState.PAUSED else "kept")
                self._affect_idle_lines(task)
            case TaskFinished():
                self._affect(sorted(self._db.query(_NEXT_IN_LINE, task)))
                self._db.execute(f"DELETE FROM partition_claim WHERE {_OWN}", task)

    def _want(self, graph: Graph, run: str, index: int) -> None:
        db = self._db
        trial, line = trial_of(db, run), line_of(db, run)
        db.executemany(
            "INSERT OR IGNORE INTO partition_claim VALUES (?, ?, ?, ?, ?, ?, 'wanted', 0, 0)",
            [
                (run, index, name, partition, trial, line)
                for name in graph.partly_written(index)
                for partition in read_selectors(db, run, index, name)
            ],
        )

    def _hold(self, task: TaskKey, event: AttemptStarted) -> None:
        self._give_up(self._db.query(_KEEPERS, task))
        self._affect_idle_lines(task)
        self._set_state(task, "held")
        sql = f"UPDATE partition_claim SET session = ?, n = ? WHERE {_OWN}"
        self._db.execute(sql, (event.session, event.n, *task))

    def _give_up(self, keepers: Iterable[TaskKey]) -> None:
        """A task keeps all of its partitions or none, so two retries never wait for each other."""
        for task in sorted(keepers):
            self._set_state(task, "wanted")

    def _set_state(self, task: TaskKey, state: str) -> None:
        self._db.execute(f"UPDATE partition_claim SET state = ? WHERE {_OWN}", (state, *task))
        self._affect(sorted(self._db.query(_NEXT_IN_LINE, task)))

    def _affect_idle_lines(self, task: TaskKey) -> None:
        """Only the first and the last holder matter to those who need a whole dataset."""
        for name, line in sorted(self._db.query(_IDLE_LINES, task)):
            self._affect(needing_all(self._tx, name, line))

    def _affect_claimants(self, names: Iterable[str]) -> None:
        sql = "SELECT DISTINCT run, idx FROM partition_claim WHERE name = ? ORDER BY run, idx"
        for name in sorted(set(names) - self._wholly_affected):
            self._wholly_affected.add(name)
            self._affect(self._db.query(sql, (name,)))

    def _affect(self, tasks: Iterable[TaskKey]) -> None:
        self.affected.update(dict.fromkeys(tasks))
