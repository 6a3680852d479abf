"""Runs the calls of a dynamic run as the elements of open maps, one map for each task.

An open map grows with each call. It neither halts on a failure nor collects results, and it closes
once the driver and all calls have ended. The rules of `flow` don't apply. Where a function returns
the run's row, its caller then calls `finish_run_if_done`.
"""

from __future__ import annotations

from typing import NamedTuple

from grampus.domain.datasets.options import partition_templates
from grampus.domain.definition.polling import looking_limit
from grampus.domain.flow.calls import CLEANUP_MS, DRIVER
from grampus.domain.flow.elements import MAX_PLACES, element_index, element_number, task_index
from grampus.domain.reason_codes import ReasonCode
from grampus.domain.run import FINAL_TASK, RunState, TaskState
from grampus.ledger.runs.apply.calls.suspension import forget_parking, wake
from grampus.ledger.runs.apply.flow import End
from grampus.ledger.runs.apply.maps import MAX_FAILURE_EVENTS, OPEN
from grampus.ledger.runs.apply.rows.look_rows import close_looks, open_look
from grampus.ledger.runs.apply.rows.run_rows import (
    RunRow,
    announce_ready_tasks,
    begin_task,
    emit_ready,
    finish_tasks,
    make_ready,
    mark_passing,
    table_of,
)
from grampus.ledger.runs.apply.rows.work_rows import open_work
from grampus.ledger.runs.apply.transaction import RunTransaction
from grampus.ledger.runs.events import (
    AttemptStopping,
    CallsChanged,
    MapProgress,
    SubRunUnwanted,
    TaskFinished,
)
from grampus.ledger.runs.graph import Graph

NOT_CALLED = "not called"
#: The first calls of a task each store a progress event. After that, one in so many does.
_PROGRESS_INTERVAL = 100
_OPEN_CALLS = (
    "SELECT number, idx FROM call INDEXED BY call_by_end WHERE run = ? AND end_order IS NULL"
    " ORDER BY number"
)


class HistoryRow(NamedTuple):
    calls: int
    ends: int
    cancelled: int | None
    cut: int | None

    @property
    def open(self) -> int:
        return self.calls - self.ends + (self.cancelled is not None)


def read_history(tx: RunTransaction, run: str) -> HistoryRow:
    sql = "SELECT calls, ends, cancelled, cut FROM call_history WHERE run = ?"
    return HistoryRow(*tx.db.one(sql, (run,)))


def mark_cut(tx: RunTransaction, run: str, position: int) -> None:
    """Records that a retry must discard the outcomes from `position` on."""
    sql = "UPDATE call_history SET cut = min(coalesce(cut, ends), ?) WHERE run = ?"
    tx.db.execute(sql, (position, run))


class OpenMaps:
    """The changes to one dynamic run within one command."""

    def __init__(self, tx: RunTransaction, at: int, row: RunRow, graph: Graph) -> None:
        self._tx, self._db, self._at = tx, tx.db, at
        self._row, self._run, self._graph = row, row.id, graph

    def begin_round(self) -> None:
        """Starts the driver, and the calls that a retry has reopened."""
        tx, at, run = self._tx, self._at, self._run
        self._db.execute(
            "INSERT OR IGNORE INTO call_history (run, calls, ends) VALUES (?, 0, 0)", (run,)
        )
        make_ready(
            tx, at, self._row, self._graph, DRIVER, TaskState.WAITING,
            attempt=self._attempts(DRIVER) + 1, due=at,
        )  # fmt: skip
        # Reopened timers get their full duration, because they may limit a reopened call.
        self._db.execute(
            "UPDATE call SET due = due - made + ?1, made = ?1 WHERE run = ?2 AND end_order IS NULL",
            (at, run),
        )
        called = "SELECT idx FROM map WHERE run = ? AND total > 0 ORDER BY idx"
        for (task,) in self._db.query(called, (run,)):
            begin_task(tx, at, self._row, self._graph, task)
        for _, element in self._db.query(_OPEN_CALLS, (run,)):
            if element is not None:
                self.open_element(element, self._attempts(element))

    def next_element(self, task: int) -> int:
        """Counts a new call of a task, and returns its position in the task's map."""
        cursor, total = self._db.one(
            "INSERT INTO map (run, idx, total, places, cursor, open, done, failed, since, halted,"
            " round, has_rows) VALUES (?, ?, 1, ?, 1, 1, 0, 0, 0, ?, 0, 0) ON CONFLICT DO UPDATE"
            " SET total = total + 1, cursor = cursor + 1, open = open + 1 RETURNING cursor, total",
            (self._run, task, MAX_PLACES, OPEN),
        )
        if total == 1:
            begin_task(self._tx, self._at, self._row, self._graph, task)
        return int(cursor) - 1

    def open_element(self, element: int, attempts: int = 0) -> None:
        tx, at, graph = self._tx, self._at, self._graph
        starts_run = task_index(element) in graph.starts
        needs_leader = starts_run or bool(partition_templates(graph.task(element)))
        state = TaskState.WAITING if needs_leader else TaskState.READY
        self._db.execute(
            "INSERT OR REPLACE INTO element (run, idx, state, reason, attempt, failures, lost, due,"
            " round) SELECT id, ?, ?, '', ?, 0, 0, ?, round FROM run WHERE id = ?",
            (element, state, attempts, at, self._run),
        )
        if graph.is_looking(element):
            open_look(tx, self._run, element, at + looking_limit(graph.task(element)))
        if needs_leader:
            open_work(tx, at, self._run, graph.label(element), element, "decide")
        else:
            emit_ready(tx, at, self._row, graph, element, attempts + 1, at, state)

    def add_ended_element(self, element: int, state: TaskState, reason: str) -> None:
        """Records a call that takes its outcome from an earlier run."""
        self._db.execute(
            "INSERT INTO element (run, idx, state, reason, attempt, failures, lost, round)"
            " SELECT id, ?, 'WAITING', '', 0, 0, 0, round FROM run WHERE id = ?",
            (element, self._run),
        )
        self._end_element(element, state, reason)

    def end(self, end: End, reason: str, ended_at: int | None) -> RunRow:
        """Ends the driver or a call."""
        index, before, state = end
        if index == DRIVER:
            self._end_driver(before, state, reason, ended_at)
        else:
            # Attempts of a halted map end as SKIPPED, and only a cancellation halts a call.
            state = TaskState.CANCELLED if state == TaskState.SKIPPED else state
            self._end_element(index, state, reason, ended_at)
        return self.close_if_done()

    def _end_driver(
        self, before: TaskState, state: TaskState, reason: str, ended_at: int | None
    ) -> None:
        if self._row.state == RunState.CANCELLING:
            has_raised = ReasonCode.RAISED_CANCELLED.is_in(reason)
            if state == TaskState.FAILED and (self._row.hard or has_raised):
                state, reason = TaskState.CANCELLED, ReasonCode.RAISED_CANCELLED.detail(reason)
        elif state != TaskState.SUCCEEDED:
            self._db.execute("UPDATE run SET failed = 1 WHERE id = ?", (self._run,))
            self._row = self._row._replace(failed=True)
        forget_parking(self._tx, self._run)
        self._finish((DRIVER, before, state), reason, ended_at)
        mark_cut(self._tx, self._run, read_history(self._tx, self._run).ends)
        self._cancel_open_calls("the workflow function has ended")

    def _end_element(
        self, element: int, state: TaskState, reason: str, ended_at: int | None = None
    ) -> None:
        tx, at, run, task = self._tx, self._at, self._run, task_index(element)
        self._db.execute(
            "UPDATE element SET state = ?, reason = ?, ended = ? WHERE run = ? AND idx = ?",
            (state, reason, ended_at or at, run, element),
        )
        tx.emit(
            TaskFinished, at=at, keep=False, run=run, task=self._graph.label(element),
            index=element, state=state, reason=reason, ended=ended_at,
        )  # fmt: skip
        if task in self._graph.looking:
            close_looks(tx, run, [element])
        has_failed = state in (TaskState.FAILED, TaskState.TIMED_OUT)
        total, done, failed = self._db.one(
            "UPDATE map SET open = open - 1, done = done + ?, failed = failed + ?"
            " WHERE run = ? AND idx = ? RETURNING total, done, failed",
            (state == TaskState.SUCCEEDED, has_failed, run, task),
        )
        is_shown = has_failed and failed <= MAX_FAILURE_EVENTS
        is_due = done < _PROGRESS_INTERVAL or done % _PROGRESS_INTERVAL == 0
        if is_shown or (is_due and state == TaskState.SUCCEEDED):
            tx.emit(
                MapProgress, at=at, run=run, task=self._graph.tasks[task].name, index=task,
                total=total, done=done, failed=failed,
                element=element_number(element) if is_shown else None,
                reason=reason if is_shown else "",
            )  # fmt: skip
        self.record_outcome(
            self._db.value("SELECT number FROM call WHERE run = ? AND idx = ?", (run, element))
        )

    def record_outcome(self, number: int) -> None:
        """Gives a call that has ended the next position among the outcomes."""
        position = self._db.value(
            "UPDATE call_history SET ends = ends + 1 WHERE run = ? RETURNING ends - 1", (self._run,)
        )
        self._db.execute(
            "UPDATE call SET end_order = ?, ended = ? WHERE run = ? AND number = ?",
            (position, self._at, self._run, number),
        )
        self._tx.emit(CallsChanged, at=self._at, keep=False, run=self._run)
        wake(self._tx, self._at, self._row, self._graph)

    def end_due_timers(self) -> None:
        for (number,) in self._db.query(
            "SELECT number FROM call WHERE run = ? AND end_order IS NULL AND due <= ?"
            " ORDER BY due, number",
            (self._run, self._at),
        ):
            self.record_outcome(number)

    def cancel_call(self, number: int, reason: str) -> None:
        """Ends a call, or asks its attempt or sub-run to end. Ignores calls that have ended."""
        found = self._db.one(
            "UPDATE call SET cancelled = 1 WHERE run = ? AND number = ? AND end_order IS NULL"
            " AND cancelled = 0 RETURNING idx",
            (self._run, number),
        )
        if found is None:
            return
        (element,) = found
        if element is None:
            self.record_outcome(number)
        elif self._state(element) != TaskState.RUNNING:
            self._db.execute("DELETE FROM work WHERE run = ? AND idx = ?", (self._run, element))
            self._end_element(element, TaskState.CANCELLED, reason)
        elif task_index(element) in self._graph.starts:
            mark_passing(self._tx, self._row)
            self._tx.emit(SubRunUnwanted, at=self._at, keep=False, run=self._run)
        else:
            self.stop_attempt(element, reason)

    def stop_attempt(self, index: int, reason: str) -> None:
        attempt, session, n = self._db.one(
            "SELECT attempt, session, n FROM attempt WHERE run = ? AND task = ? AND ended IS NULL",
            (self._run, index),
        )
        self._tx.emit(
            AttemptStopping, at=self._at, keep=False, run=self._run, task=self._graph.label(index),
            index=index, attempt=attempt, session=session, n=n, reason=reason,
        )  # fmt: skip

    def _cancel_open_calls(self, reason: str) -> None:
        for number, _ in self._db.query(_OPEN_CALLS, (self._run,)):
            self.cancel_call(number, reason)

    def cancel_run(self, reason: str, *, was_paused: bool) -> RunRow:
        """Cancels the open calls of a CANCELLING run. The driver goes on, so it can clean up."""
        tx, at, run = self._tx, self._at, self._run
        history = read_history(tx, run)
        if history.cancelled is None:
            mark_cut(tx, run, history.ends)
            sql = "UPDATE call_history SET cancelled = ends, ends = ends + 1 WHERE run = ?"
            self._db.execute(sql, (run,))
            self._db.execute("UPDATE run SET expires = ? WHERE id = ?", (at + CLEANUP_MS, run))
            tx.emit(CallsChanged, at=at, keep=False, run=run, expires=at + CLEANUP_MS)
        self._cancel_open_calls(reason)
        wake(tx, at, self._row, self._graph)
        driver = self._state(DRIVER)
        if driver in (TaskState.READY, TaskState.RETRYING):
            if self._row.hard or not history.calls:
                self._end_driver(driver, TaskState.CANCELLED, reason, None)
            elif was_paused:
                announce_ready_tasks(tx, at, self._row, self._graph)
        return self.close_if_done()

    def close_if_done(self) -> RunRow:
        """Ends the called tasks once the driver and all calls have ended."""
        driver = self._state(DRIVER)
        if driver not in FINAL_TASK or read_history(self._tx, self._run).open:
            return self._row
        for task, before, total, done, failed in self._db.query(
            "SELECT t.idx, t.state, m.total, m.done, m.failed FROM task_run t"
            " LEFT JOIN map m ON m.run = t.run AND m.idx = t.idx"
            " WHERE t.run = ? AND t.state IN ('WAITING', 'RUNNING') ORDER BY t.idx",
            (self._run,),
        ):
            state, reason = TaskState.SUCCEEDED, ""
            if not total:
                state, reason = TaskState.SKIPPED, NOT_CALLED
            elif done < total:
                reason = f"{done} of {total} calls succeeded"
                if driver != TaskState.SUCCEEDED:
                    state = TaskState.FAILED if failed else TaskState.CANCELLED
                else:
                    reason += "; the workflow handled the rest"
            ended_at = self._last_end(task) if state == TaskState.SUCCEEDED else None
            self._finish((task, TaskState(before), state), reason, ended_at)
        return self._row

    def _last_end(self, task: int) -> int | None:
        """Returns when the last call of a task has ended."""
        ended: int | None = self._db.value(
            "SELECT max(ended) FROM element WHERE run = ? AND idx >= ? AND idx < ?",
            (self._run, element_index(task, 0), element_index(task + 1, 0)),
        )
        return ended

    def _finish(self, end: End, reason: str, ended_at: int | None) -> None:
        self._row = finish_tasks(
            self._tx, self._at, self._row, self._graph, [end], reason, ended_at=ended_at
        )

    def _state(self, index: int) -> TaskState:
        sql = f"SELECT state FROM {table_of(index)} WHERE run = ? AND idx = ?"
        return TaskState(self._db.value(sql, (self._run, index)))

    def _attempts(self, index: int) -> int:
        sql = f"SELECT attempt FROM {table_of(index)} WHERE run = ? AND idx = ?"
        return int(self._db.value(sql, (self._run, index)))
