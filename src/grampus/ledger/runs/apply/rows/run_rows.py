"""Reads and writes the rows of runs and their tasks, with the events of each change.

Every function leaves the counters correct: `run.remaining` is the number of unfinished task runs,
`task_run.waits` the number of upstream tasks that have not succeeded.
"""

from __future__ import annotations

from collections.abc import Iterable, Sequence
from typing import Any, NamedTuple

from msgspec import UNSET, UnsetType

from grampus.domain.definition.polling import looking_limit
from grampus.domain.flow.elements import FIRST_ELEMENT, task_index
from grampus.domain.run import RunState, TaskState
from grampus.ledger.apply_versions import CONVERTED_VERSION
from grampus.ledger.runs.airflow_waits import current_task
from grampus.ledger.runs.apply.rows.booking_rows import read_restart
from grampus.ledger.runs.apply.rows.driver_rows import driver_depth
from grampus.ledger.runs.apply.rows.look_rows import close_looks, open_look
from grampus.ledger.runs.apply.rows.wait_rows import close_waits
from grampus.ledger.runs.apply.transaction import RunTransaction
from grampus.ledger.runs.dataset_rows import scheduler_claims
from grampus.ledger.runs.events import TaskBegun, TaskFinished, TaskReady
from grampus.ledger.runs.graph import Graph
from grampus.ledger.runs.retries import longest_wait
from grampus.ledger.runs.transitions import run_step, task_step
from grampus.storage.sqlite import Database, Value


class RunRow(NamedTuple):
    """The columns of `run` that these functions need."""

    id: str
    workflow: str
    version: int
    state: RunState
    priority: int
    remaining: int
    failed: bool
    #: True if the timeout of the run has passed.
    expired: bool
    #: True if `flow` decides about the tasks of the run.
    ruled: bool = False
    #: True if the run was cancelled including its cleanup tasks.
    hard: bool = False


_COLUMNS = "id, workflow, version, state, priority, remaining, failed, expired"
_RUN = f"SELECT {_COLUMNS}, ruled, hard FROM run WHERE id = ?"


def read_run(tx: RunTransaction, run: str) -> RunRow | None:
    """Reads a run; None if there is no such run."""
    row = tx.db.one(_RUN, (run,))
    if row is None:
        return None
    id, workflow, version, state, priority, remaining, *flags = row
    return RunRow(id, workflow, version, RunState[state], priority, remaining, *map(bool, flags))


def set_run_state(
    tx: RunTransaction,
    row: RunRow,
    state: RunState,
    *,
    reason: str = "",
    ended: int | None = None,
) -> RunRow:
    """Changes the state of a run. Raises BadTransition if that change is impossible, which ends the
    process."""
    run_step(row.state, state)
    tx.db.execute(
        "UPDATE run SET state = ?, reason = ?, ended = ? WHERE id = ?",
        (state, reason, ended, row.id),
    )
    return row._replace(state=state)


def table_of(index: int) -> str:
    """Returns the table with the row of a task, or of an element of a `map`."""
    return "task_run" if index < FIRST_ELEMENT else "element"


def mark_passing(tx: RunTransaction, row: RunRow) -> None:
    """Records that the sub-runs of a run have to follow its new state. The leader then updates them
    (`sub_runs.pass_to_sub_runs`)."""
    if row.ruled:
        tx.db.execute(
            "INSERT OR REPLACE INTO passing (run, reached) SELECT ?1, -1"
            " WHERE EXISTS (SELECT 1 FROM sub_run WHERE run = ?1)",
            (row.id,),
        )


def make_ready(
    tx: RunTransaction,
    at: int,
    row: RunRow,
    graph: Graph,
    index: int,
    before: TaskState,
    *,
    attempt: int,
    due: int,
    state: TaskState = TaskState.READY,
    reason: str = "",
    because: str = "",
    not_yet: bool = False,
    keep: bool = True,
) -> None:
    """Makes the task ready to start its next `attempt` from `due` on. `because` is the rule that
    lets it continue. `not_yet` is true if its last attempt found that its condition is not met yet.
    Without `keep`, the event is not stored."""
    if graph.is_looking(index):
        open_look(tx, row.id, index, at + looking_limit(graph.task(index)))
    tx.db.execute(
        f"UPDATE {table_of(index)} SET state = ?, due = ?, reason = ? WHERE run = ? AND idx = ?",
        (task_step(before, state), due, reason, row.id, index),
    )
    emit_ready(
        tx, at, row, graph, index, attempt, due, state, reason, because=because or UNSET,
        not_yet=not_yet, keep=keep,
    )  # fmt: skip


def begin_task(
    tx: RunTransaction, at: int, row: RunRow, graph: Graph, index: int, **sub_run: Any
) -> None:
    """Makes a WAITING task RUNNING that has no attempt itself, because it has elements or waits for
    a sub-run. `sub_run` contains the fields of `TaskBegun`."""
    tx.db.execute(
        f"UPDATE {table_of(index)} SET state = ?, started = coalesce(started, ?)"
        " WHERE run = ? AND idx = ?",
        (task_step(TaskState.WAITING, TaskState.RUNNING), at, row.id, index),
    )
    tx.emit(
        TaskBegun, at=at, keep=index < FIRST_ELEMENT, run=row.id, task=graph.label(index),
        index=index, **sub_run,
    )  # fmt: skip


def announce_ready_tasks(tx: RunTransaction, at: int, row: RunRow, graph: Graph) -> None:
    """Emits `task.ready` again for every task that can start, because the scheduler removed them
    from its queue when the run was paused."""
    for table in ("task_run", "element") if graph.maps else ("task_run",):
        for index, state, attempt, due, reason in tx.db.query(
            f"SELECT idx, state, attempt, due, reason FROM {table} WHERE run = ?"
            " AND state IN ('READY', 'RETRYING') ORDER BY idx",
            (row.id,),
        ):
            emit_ready(
                tx, at, row, graph, index, attempt + 1, due, TaskState(state), reason, again=True
            )


def emit_ready(
    tx: RunTransaction,
    at: int,
    row: RunRow,
    graph: Graph,
    index: int,
    attempt: int,
    due: int,
    state: TaskState,
    reason: str = "",
    *,
    again: bool = False,
    because: str | UnsetType = UNSET,
    not_yet: bool = False,
    keep: bool = True,
) -> None:
    """Notifies the scheduler that a task or element can start. Events of elements are not
    stored."""
    task = current_task(tx.db, graph, row.id, index)
    restart = read_restart(tx.db, row.id, index) if task_index(index) in graph.booked else None
    tx.emit(
        TaskReady, at=at, keep=index < FIRST_ELEMENT and keep, run=row.id,
        task=graph.label(index), index=index, attempt=attempt, due=due,
        state=state, group=task.group, slots=task.slots, priority=row.priority + task.priority,
        reason=reason, longest=longest_wait(task), again=again,
        endpoint=graph.endpoints.get(index, UNSET), spark=task.spark or UNSET,
        notebook=(task_index(index) in graph.notebooks) or UNSET,
        environment=graph.environment_of(index, row.id) or UNSET,
        secrets=bool(graph.secrets_of(index).names) or UNSET,
        definitions=_worker_needs(tx, graph, row.id, index) or UNSET,
        needs=graph.needs_of(index) or UNSET,
        because=because, looking=graph.is_looking(index) or UNSET, not_yet=not_yet or UNSET,
        pool=task.pool or UNSET,
        pools=task.pools + scheduler_claims(tx.db, graph, row.id, index) or UNSET,
        datasets=graph.datasets_of(index) or UNSET,
        restart=restart or UNSET,
        depth=driver_depth(tx.db, graph, row.id, index) or UNSET,
    )  # fmt: skip


def _worker_needs(tx: RunTransaction, graph: Graph, run: str, index: int) -> int:
    if tx.version >= CONVERTED_VERSION:
        return graph.definitions_of(index)
    from grampus.ledger.runs.previous_release.worker_needs import stored_needs

    return stored_needs(tx.db, graph, run, index)


def finish_tasks(
    tx: RunTransaction,
    at: int,
    row: RunRow,
    graph: Graph,
    ended: Sequence[tuple[int, TaskState, TaskState]],
    reason: str,
    *,
    ended_at: int | None = None,
) -> RunRow:
    """Sets tasks to final states. `ended` contains (index, previous state, new state) of each task.

    `ended_at` is when they ended, if that was reported later; None means `at`. Callers have to call
    `finish_run_if_done` afterwards."""
    if not ended:
        return row
    for _, before, after in ended:
        task_step(before, after)
    tx.db.executemany(
        "UPDATE task_run SET state = ?, reason = ?, ended = ? WHERE run = ? AND idx = ?",
        [(after, reason, ended_at or at, row.id, index) for index, _, after in ended],
    )
    if graph.is_airflow:
        close_waits(tx, graph, row.id, [index for index, _, _ in ended])
    if graph.looking:
        close_looks(tx, row.id, [index for index, _, _ in ended if index in graph.looking])
    for index, _, after in ended:
        tx.emit(
            TaskFinished, at=at, run=row.id,
            task=graph.tasks[index].name, index=index, state=after, reason=reason, ended=ended_at,
        )  # fmt: skip
    remaining = row.remaining - len(ended)
    tx.db.execute("UPDATE run SET remaining = ? WHERE id = ?", (remaining, row.id))
    return row._replace(remaining=remaining)


def unstarted_tasks(tx: RunTransaction, run: str) -> dict[int, TaskState]:
    """Returns the states of unfinished tasks without a live attempt, by index in ascending
    order."""
    rows = tx.db.query(
        "SELECT idx, state FROM task_run WHERE run = ?"
        " AND state IN ('WAITING', 'READY', 'RETRYING') ORDER BY idx",
        (run,),
    )
    return {index: TaskState(state) for index, state in rows}


def set_expiry(db: Database, expires: int, run: str) -> None:
    db.execute("UPDATE run SET expires = ? WHERE id = ?", (expires, run))


def open_all_retried(db: Database) -> None:
    db.execute("UPDATE run SET open_rounds = round WHERE round > 1")


def open_rounds(db: Database, run: str) -> None:
    db.execute("UPDATE run SET open_rounds = round WHERE id = ?", (run,))


def set_tick(db: Database, tick: int, run: str) -> None:
    db.execute("UPDATE run SET tick = ? WHERE id = ?", (tick, run))


def fail_elements(db: Database, rows: Iterable[Sequence[Value]]) -> None:
    db.executemany(
        "UPDATE element SET state = 'FAILED', reason = ? WHERE run = ? AND idx = ?", rows
    )


def clear_failures(db: Database, run: str, index: int) -> None:
    db.execute("UPDATE task_run SET failures = 0 WHERE run = ? AND idx = ?", (run, index))


def delete_run_tick(db: Database, run: str) -> None:
    db.execute("DELETE FROM run_tick WHERE run = ?", (run,))


def add_run_tick(
    db: Database, run: str, workflow: str, tick: int, schedule: str, backfill: str
) -> None:
    db.execute(
        "INSERT INTO run_tick (run, workflow, tick, schedule, backfill) VALUES (?, ?, ?, ?, ?)",
        (run, workflow, tick, schedule, backfill),
    )


def add_window(db: Database, run: str, tz: str, start: int | None, schedule: str) -> None:
    db.execute(
        "INSERT INTO run_window (run, tz, start, schedule) VALUES (?, ?, ?, ?)",
        (run, tz, start, schedule),
    )


def add_window_if_missing(
    db: Database, run: str, tz: str, start: int | None, schedule: str
) -> None:
    db.execute(
        "INSERT OR IGNORE INTO run_window (run, tz, start, schedule) VALUES (?, ?, ?, ?)",
        (run, tz, start, schedule),
    )


def copy_window(db: Database, run: str, source: str) -> None:
    db.execute(
        "INSERT INTO run_window (run, tz, start, schedule) SELECT ?, tz, start, schedule FROM"
        " run_window WHERE run = ?",
        (run, source),
    )
