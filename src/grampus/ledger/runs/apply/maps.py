"""Runs the elements of a `map`, which is one task that runs once for each element of a list.

An element gets its row when it may start. At most `places` elements are open, which means READY,
RETRYING or RUNNING. Each element that ends opens the next one in the same transaction. So no
transaction grows with the length of the list. The task itself is RUNNING meanwhile, and has no
attempt.

In a new round, the cursor skips the elements that have succeeded, at most MAX_PASSED in one
transaction. The leader requests the next ones with a command (`fill`). Events of elements are
published, but not stored; `map.progress` is stored.
"""

from __future__ import annotations

from collections.abc import Collection
from typing import NamedTuple

from grampus.domain.definition.polling import looking_limit
from grampus.domain.flow.batches import tolerated_rows
from grampus.domain.flow.elements import (
    FIRST_ELEMENT,
    MAX_PLACES,
    MAX_STARTED,
    element_index,
    element_name,
    element_number,
    task_index,
)
from grampus.domain.flow.rules import waits_for_leader
from grampus.domain.run import TaskState
from grampus.ledger.runs.airflow_rows import read_instances
from grampus.ledger.runs.apply.rows.look_rows import close_looks, open_look
from grampus.ledger.runs.apply.rows.partial_rows import delete_partials, keeps_partial
from grampus.ledger.runs.apply.rows.run_rows import RunRow, emit_ready
from grampus.ledger.runs.apply.rows.wait_rows import close_waits
from grampus.ledger.runs.apply.rows.work_rows import open_work
from grampus.ledger.runs.apply.transaction import RunTransaction
from grampus.ledger.runs.events import MapProgress, TaskFinished
from grampus.ledger.runs.graph import Graph

#: Maximum number of elements that one transaction skips, and of failures that are stored as events.
MAX_PASSED, MAX_FAILURE_EVENTS = 2_000, 100
#: The list is divided into this many parts, and the end of each part is an event.
_PARTS = 100
#: Why no more elements are opened: a user has cancelled the task, another task has failed, or too
#: many elements have failed.
CANCELLED, STOPPED, FAILED = "cancel", "stop", "failed"
#: Marks the map of a task that a dynamic run calls. Each of its elements is halted separately.
OPEN = "open"


class MapRow(NamedTuple):
    """The row of a `map`."""

    total: int
    places: int
    #: The next element to open.
    cursor: int
    open: int
    done: int
    failed: int
    #: First round whose successes still count. Elements that succeeded earlier run again.
    since: int
    #: See CANCELLED, STOPPED and FAILED; "" while elements are opened.
    halted: str
    #: The present round of the run.
    round: int
    #: True if elements have rows of earlier rounds.
    has_rows: int


class MapEnd(NamedTuple):
    """The outcome of the task of a `map`."""

    task: int
    state: TaskState
    reason: str


_COLUMNS = "total, places, cursor, open, done, failed, since, halted, round, has_rows"


def read_map(tx: RunTransaction, run: str, index: int) -> MapRow:
    """Reads the row of the task with the index `index`."""
    return MapRow(*tx.db.one(f"SELECT {_COLUMNS} FROM map WHERE run = ? AND idx = ?", (run, index)))


def begin_map(
    tx: RunTransaction, at: int, row: RunRow, graph: Graph, index: int, total: int
) -> MapEnd | None:
    """Opens the first elements. Returns the outcome of the task if no element has to run."""
    create_map(tx, row, graph, index, total)
    return fill_map(tx, at, row, graph, index, read_map(tx, row.id, index))


def create_map(tx: RunTransaction, row: RunRow, graph: Graph, index: int, total: int) -> None:
    """Writes the row of a `map` that has no open elements yet."""
    db, task = tx.db, (row.id, index)
    since = db.value("SELECT since FROM map WHERE run = ? AND idx = ?", task) or 0
    most = MAX_STARTED if index in graph.starts else MAX_PLACES
    places = min(graph.tasks[index].max_parallel or most, most)
    round = db.value("SELECT round FROM run WHERE id = ?", (row.id,))
    has_rows = db.value(
        "SELECT EXISTS (SELECT 1 FROM element WHERE run = ? AND idx >= ? AND idx < ?)",
        (row.id, element_index(index, 0), element_index(index + 1, 0)),
    )
    db.execute(
        f"INSERT OR REPLACE INTO map (run, idx, {_COLUMNS})"
        " VALUES (?, ?, ?, ?, 0, 0, 0, 0, ?, '', ?, ?)",
        (*task, total, places, since, round, has_rows),
    )


def forget_elements(tx: RunTransaction, run: str, index: int, round: int) -> None:
    """Makes all elements run again from this round on, because an upstream task does."""
    tx.db.execute("UPDATE map SET since = ? WHERE run = ? AND idx = ?", (round, run, index))


def fill_map(
    tx: RunTransaction, at: int, row: RunRow, graph: Graph, index: int, found: MapRow
) -> MapEnd | None:
    """Opens elements while there are free places, and writes the row `found`. Returns the outcome
    of the task if it has ended."""
    passed = 0
    # An element that starts a run is WAITING until the leader has computed the params of that run.
    # One that waits for a time is WAITING until the leader reports the end of the wait.
    task = graph.tasks[index]
    work = "decide" if index in graph.starts else "wait" if waits_for_leader(task) else ""
    first = TaskState.WAITING if work else TaskState.READY
    cursor, open_, done = found.cursor, found.open, found.done
    while open_ < found.places and cursor < found.total and not found.halted:
        if passed == MAX_PASSED:
            open_work(tx, at, row.id, task.name, index, "fill")
            break
        element = element_index(index, cursor)
        cursor += 1
        attempt = open_element(tx, at, row.id, element, found, first, (TaskState.SUCCEEDED,))
        if attempt is None:
            done, passed = done + 1, passed + 1
            continue
        open_ += 1
        if index in graph.looking:
            open_look(tx, row.id, element, at + looking_limit(task))
        if first == TaskState.READY:
            emit_ready(tx, at, row, graph, element, attempt + 1, at, TaskState.READY)
        else:
            open_work(tx, at, row.id, graph.label(element), element, work)
    found = found._replace(cursor=cursor, open=open_, done=done)
    write_map(tx, row.id, index, found)
    return end_of_map(tx, at, row, graph, index, found)


def open_element(
    tx: RunTransaction,
    at: int,
    run: str,
    element: int,
    found: MapRow,
    state: TaskState,
    kept: Collection[TaskState],
) -> int | None:
    """Writes the row of an element, and returns the number of its last attempt. Returns None
    instead if it has ended with one of the states `kept` in a round that still counts."""
    db, key, attempt = tx.db, (run, element), 0
    if found.has_rows:
        before = db.one("SELECT state, attempt, round FROM element WHERE run = ? AND idx = ?", key)
        if before is not None:
            if before[0] in kept and before[2] >= found.since:
                return None
            attempt = before[1]
            db.execute("DELETE FROM output WHERE run = ? AND task = ?", key)
            delete_partials(tx, run, [element])
    db.execute(
        "INSERT OR REPLACE INTO element (run, idx, state, reason, attempt, failures, lost, due,"
        " started, ended, round) VALUES (?, ?, ?, '', ?, 0, 0, ?, NULL, NULL, ?)",
        (*key, state, attempt, at, found.round),
    )
    return attempt


def write_map(tx: RunTransaction, run: str, index: int, found: MapRow) -> None:
    """Writes the counters of a `map`."""
    tx.db.execute(
        "UPDATE map SET cursor = ?, open = ?, done = ?, failed = ? WHERE run = ? AND idx = ?",
        (found.cursor, found.open, found.done, found.failed, run, index),
    )


def end_of_map(
    tx: RunTransaction, at: int, row: RunRow, graph: Graph, index: int, found: MapRow
) -> MapEnd | None:
    """Returns the outcome of the task, or None while elements are open or have to be opened.

    If the task has a cleanup task and not all went well, the leader first collects the partial
    output."""
    if found.open or (found.cursor < found.total and not found.halted):
        return None
    is_whole = found.done == found.total and found.halted != CANCELLED
    if not is_whole and not row.hard and keeps_partial(graph, index):
        open_work(tx, at, row.id, graph.tasks[index].name, index, "partial")
        return None
    return outcome_of_map(tx, at, row, graph, index, found)


def outcome_of_map(
    tx: RunTransaction, at: int, row: RunRow, graph: Graph, index: int, found: MapRow
) -> MapEnd | None:
    """Returns the outcome of a task whose elements have ended. Returns None if it succeeds, because
    the leader first collects the results."""
    task = graph.tasks[index]
    unit = "elements" if task.batch is None else "batches"
    counted = f"{found.failed} of {found.total} {unit} failed"
    if found.halted == CANCELLED:
        # If a user cancelled the task, its row names the user. If the whole run was cancelled, it
        # does not.
        who = tx.db.value("SELECT reason FROM task_run WHERE run = ? AND idx = ?", (row.id, index))
        text = f"{who or 'cancelled'}: {found.done} of {found.total} were done"
        return MapEnd(index, TaskState.CANCELLED, text)
    if found.failed > tolerated_rows(task):
        first = tx.db.one(
            "SELECT idx, reason FROM element WHERE run = ? AND idx >= ? AND idx < ?"
            " AND state IN ('FAILED', 'TIMED_OUT', 'CANCELLED') ORDER BY idx LIMIT 1",
            (row.id, element_index(index, 0), element_index(index + 1, 0)),
        )
        if first is None and index in graph.group_upstream:
            return _blocked(tx, row.id, graph, index, found)
        text = f"{counted}: {element_name(task.name, first[0])}: {first[1]}" if first else counted
        return MapEnd(index, TaskState.FAILED, text)
    if found.done + found.failed < found.total:
        text = f"{found.done} of {found.total} were done when the run stopped"
        return MapEnd(index, TaskState.SKIPPED, text)
    if graph.is_airflow and all(
        each.state == TaskState.SKIPPED for each in read_instances(tx.db, row.id, index)
    ):
        return MapEnd(index, TaskState.SKIPPED, "all its elements were skipped")
    open_work(tx, at, row.id, task.name, index, "collect", counted if found.failed else "")
    return None


def _blocked(tx: RunTransaction, run: str, graph: Graph, index: int, found: MapRow) -> MapEnd:
    """Returns the outcome of a task in a mapped group if only upstream elements have failed."""
    element, reason = tx.db.one(
        "SELECT idx, reason FROM element WHERE run = ? AND idx >= ? AND idx < ?"
        " AND state = 'UPSTREAM_FAILED' ORDER BY idx LIMIT 1",
        (run, element_index(index, 0), element_index(index + 1, 0)),
    )
    counted = f"{found.failed} of {found.total} elements couldn't run"
    return MapEnd(index, TaskState.UPSTREAM_FAILED, f"{counted}: {graph.label(element)}: {reason}")


def end_element(
    tx: RunTransaction,
    at: int,
    row: RunRow,
    graph: Graph,
    index: int,
    state: TaskState,
    reason: str,
    ended_at: int | None,
) -> MapEnd | None:
    """Ends an element, and opens the next one. Returns the outcome of the task if it has ended."""
    task = task_index(index)
    found = count_end(tx, at, row, graph, index, state, reason, ended_at)
    tolerated = tolerated_rows(graph.tasks[task])
    stops = graph.workflow.on_failure == "stop" and found.failed > tolerated
    if graph.tasks[task].cleanup is not None:
        stops = False  # What the other elements remove would stay behind.
    if stops and not found.halted:
        write_map(tx, row.id, task, found)
        return halt_map(tx, at, row, graph, task, FAILED)
    return fill_map(tx, at, row, graph, task, found)


def count_end(
    tx: RunTransaction,
    at: int,
    row: RunRow,
    graph: Graph,
    index: int,
    state: TaskState,
    reason: str,
    ended_at: int | None,
) -> MapRow:
    """Ends an element. Returns the new counters of its `map`, which the caller has to write."""
    task, succeeded = task_index(index), state == TaskState.SUCCEEDED
    tx.db.execute(
        "UPDATE element SET state = ?, reason = ?, ended = ? WHERE run = ? AND idx = ?",
        (state, reason, ended_at or at, row.id, index),
    )
    tx.emit(
        TaskFinished, at=at, keep=False, run=row.id, task=graph.label(index), index=index,
        state=state, reason=reason, ended=ended_at,
    )  # fmt: skip
    if task in graph.looking:
        close_looks(tx, row.id, [index])
    close_waits(tx, graph, row.id, [index])
    found = read_map(tx, row.id, task)
    if graph.is_airflow and state == TaskState.SKIPPED and not found.halted:
        succeeded = True  # The element has skipped itself, so it is done.
    is_failure = state in (TaskState.FAILED, TaskState.TIMED_OUT)
    if state == TaskState.CANCELLED and not found.halted:
        is_failure = True  # A user has cancelled the sub-run of the element, but not the task.
    failed = found.failed + (is_failure or state == TaskState.UPSTREAM_FAILED)
    found = found._replace(open=found.open - 1, done=found.done + succeeded, failed=failed)
    is_shown = is_failure and found.failed <= MAX_FAILURE_EVENTS
    over = found.done + found.failed
    if is_shown or over % max(1, found.total // _PARTS) == 0:
        tx.emit(
            MapProgress, at=at, run=row.id, task=graph.tasks[task].name, index=task,
            total=found.total, done=found.done, failed=found.failed,
            element=element_number(index) if is_shown else None, reason=reason if is_shown else "",
        )  # fmt: skip
    return found


def halt_map(
    tx: RunTransaction, at: int, row: RunRow, graph: Graph, index: int, why: str
) -> MapEnd | None:
    """Stops opening elements, and ends those without a live attempt. Returns the outcome of the
    task if no element has a live attempt."""
    state = TaskState.CANCELLED if why == CANCELLED else TaskState.SKIPPED
    idle = tx.db.query(
        "SELECT idx FROM element WHERE run = ? AND idx >= ? AND idx < ?"
        " AND state IN ('WAITING', 'READY', 'RETRYING') ORDER BY idx",
        (row.id, element_index(index, 0), element_index(index + 1, 0)),
    )
    ended = [element for (element,) in idle]
    tx.db.executemany(
        "UPDATE element SET state = ?, ended = ? WHERE run = ? AND idx = ?",
        [(state, at, row.id, element) for element in ended],
    )
    for element in ended:
        tx.emit(
            TaskFinished, at=at, keep=False, run=row.id, task=graph.label(element), index=element,
            state=state,
        )  # fmt: skip
    # After a cancellation by a user, the sub-runs are being cancelled. Another reason must not
    # replace that one.
    tx.db.execute(
        "UPDATE map SET halted = CASE halted WHEN 'cancel' THEN halted ELSE ? END, open = open - ?"
        " WHERE run = ? AND idx = ?",
        (why, len(ended), row.id, index),
    )
    if index in graph.looking:
        close_looks(tx, row.id, ended)
    close_waits(tx, graph, row.id, ended)
    has_work = index in graph.starts or waits_for_leader(graph.tasks[index])
    works = [index, *ended] if has_work else [index]
    tx.db.executemany(
        "DELETE FROM work WHERE run = ? AND idx = ?", [(row.id, each) for each in works]
    )
    return end_of_map(tx, at, row, graph, index, read_map(tx, row.id, index))


def running_maps(tx: RunTransaction, run: str, graph: Graph, spared: Collection[int]) -> list[int]:
    """Returns the RUNNING tasks with a `map`, without those in `spared`."""
    return [
        index
        for index in graph.maps
        if index not in spared
        and tx.db.value("SELECT state FROM task_run WHERE run = ? AND idx = ?", (run, index))
        == TaskState.RUNNING
    ]


def is_halted(tx: RunTransaction, run: str, index: int) -> str:
    """Returns why the `map` of an element opens no more elements, or "". Returns "" for a task
    without `map`."""
    if index < FIRST_ELEMENT:
        return ""
    halted = read_map(tx, run, task_index(index)).halted
    if halted != OPEN:
        return halted
    sql = "SELECT cancelled FROM call WHERE run = ? AND idx = ?"
    return CANCELLED if tx.db.value(sql, (run, index)) else ""
