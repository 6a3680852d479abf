"""Handlers that start attempts and record the reports of workers about them."""

from __future__ import annotations

import zlib
from typing import NamedTuple

from msgspec import UNSET, UnsetType
from msgspec.structs import replace

from grampus.domain.cluster.lease import KEEP, lease_of
from grampus.domain.flow.elements import FIRST_ELEMENT, task_index
from grampus.domain.reason_codes import ReasonCode, is_uncounted_loss
from grampus.domain.run import ATTEMPT_RANK, FINAL_ATTEMPT, AttemptState, RunState, TaskState
from grampus.domain.training.booking import Booking
from grampus.domain.training.gangs import declared_lease
from grampus.domain.workflow import Task
from grampus.ledger.runs.airflow_rows import read_ending
from grampus.ledger.runs.airflow_waits import current_task, pool_claims, read_wait
from grampus.ledger.runs.apply import endpoints
from grampus.ledger.runs.apply.booked import helpers
from grampus.ledger.runs.apply.booked.ends import (
    GANG,
    BookedEnd,
    end_booking,
    grow_memory,
    was_preempted,
)
from grampus.ledger.runs.apply.booked.gangs import end_member
from grampus.ledger.runs.apply.calls.suspension import is_suspension, suspend
from grampus.ledger.runs.apply.datasets import attempts as datasets
from grampus.ledger.runs.apply.flow import may_start
from grampus.ledger.runs.apply.hand_overs import KEPT_ATTEMPTS, go_on, judge_report
from grampus.ledger.runs.apply.late_success import take_late_success, why_again
from grampus.ledger.runs.apply.leases import has_growing_lease, is_lost_without_leader
from grampus.ledger.runs.apply.looks import delete_last_look, end_look, says_not_yet
from grampus.ledger.runs.apply.maps import is_halted
from grampus.ledger.runs.apply.pool_places import record_start, release_places, take_places
from grampus.ledger.runs.apply.progress import end_task
from grampus.ledger.runs.apply.rows.driver_rows import driver_depth
from grampus.ledger.runs.apply.rows.partial_rows import (
    delete_partials,
    keeps_exception,
    keeps_partial,
    store_partial,
)
from grampus.ledger.runs.apply.rows.run_rows import RunRow, make_ready, read_run, table_of
from grampus.ledger.runs.apply.rows.wait_rows import close_waits
from grampus.ledger.runs.apply.task_control import take_cancel
from grampus.ledger.runs.apply.transaction import RunTransaction
from grampus.ledger.runs.apply.warden_losses import is_free_loss
from grampus.ledger.runs.commands import Refusal, ReportAttempt, StartAttempts
from grampus.ledger.runs.dataset_rows import scheduler_claims
from grampus.ledger.runs.events import AttemptFinished, AttemptRunning, AttemptStarted
from grampus.ledger.runs.graph import Graph
from grampus.ledger.runs.retries import least_delay, longest_wait, may_retry, retry_delay

#: Maximum number of attempts that are assigned to a worker, as a multiple of its slots. Attempts
#: without a free slot wait at the worker in order, so that they start without another round trip.
#: This limit is a rule of `apply`; the scheduler assigns fewer, except for very short attempts.
SLOT_OVERCOMMIT = 32
#: Final state of a task in a cancelled run, if its attempt ended by itself before the cancellation.
_STATE_WITHOUT_CANCEL = {
    AttemptState.FAILED: TaskState.FAILED,
    AttemptState.TIMED_OUT: TaskState.TIMED_OUT,
}


class AttemptSpan(NamedTuple):
    """When an attempt started and ended, in wall ms on the clock of the ledger."""

    #: None if the worker reported no duration.
    began: int | None
    ended: int


class Room(NamedTuple):
    """A worker that can start attempts."""

    worker: str
    #: The number of its next attempt.
    n: int
    leased: bool
    #: The slots that the attempts need.
    needed: int


class TaskRow(NamedTuple):
    """The columns of `task_run` that are needed to start or end an attempt."""

    state: TaskState
    attempt: int
    failures: int
    lost: int
    waits: int
    due: int | None


def _read_task(tx: RunTransaction, run: str, index: int) -> TaskRow | None:
    waits = "waits" if index < FIRST_ELEMENT else "0"
    row = tx.db.one(
        f"SELECT state, attempt, failures, lost, {waits}, due FROM {table_of(index)}"
        " WHERE run = ? AND idx = ?",
        (run, index),
    )
    return None if row is None else TaskRow(TaskState[row[0]], *row[1:])


def start_attempts(tx: RunTransaction, command: StartAttempts) -> list[int] | Refusal:
    """Starts all attempts of the command, or none."""
    row = check_run(tx, command)
    if isinstance(row, Refusal):
        return row
    graph = tx.graph(row.workflow, row.version)
    room = check_worker(tx, command, graph)
    if isinstance(room, Refusal):
        return room
    if graph.booked and any(task_index(index) in graph.booked for index, _ in command.tasks):
        return Refusal("not-due", f"{command.run}: a booked task needs a booking")
    if graph.has_datasets and (
        refusal := datasets.check_starts(tx, row.id, graph, (index for index, _ in command.tasks))
    ):
        return refusal
    claims = [
        claim for index, _ in command.tasks for claim in pool_claims(tx.db, graph, row.id, index)
    ]
    if claims and (refusal := take_places(tx, claims)):
        return refusal
    numbers = list(range(room.n, room.n + len(command.tasks)))
    for n, (index, attempt) in zip(numbers, command.tasks, strict=True):
        start_attempt(tx, command, graph, index, attempt, Room(room.worker, n, room.leased, 0))
    tx.db.execute(
        "UPDATE session SET next_n = ?, busy = busy + ? WHERE id = ?",
        (room.n + len(numbers), room.needed, command.session),
    )
    return numbers


def check_run(tx: RunTransaction, command: StartAttempts) -> RunRow | Refusal:
    """Returns the run if it may start these tasks. This and `check_worker` precede every start."""
    if tx.db.value("SELECT value FROM meta WHERE key = 'epoch'") != command.epoch:
        return Refusal("stale-epoch", f"epoch {command.epoch} is over")
    row = read_run(tx, command.run)
    if row is None or not _may_start_all(tx, row, command):
        return Refusal("not-active", f"run {command.run} is not running")
    return row


def check_worker(tx: RunTransaction, command: StartAttempts, graph: Graph) -> Room | Refusal:
    """Checks that the tasks are due, and that the worker has room for them."""
    session = tx.db.one(
        "SELECT name, grp, slots, busy, next_n, draining, leased FROM session"
        " WHERE id = ? AND ended IS NULL",
        (command.session,),
    )
    if session is None:
        return Refusal("no-session", f"session {command.session} has ended")
    worker, group, slots, busy, n, draining, leased = session
    if draining:
        return Refusal("no-slot", f"{worker} is draining")
    if len({index for index, _ in command.tasks}) != len(command.tasks):
        return Refusal("not-due", f"{command.run}: a task is named twice")
    needed = endpoint_count = 0
    for index, attempt in command.tasks:
        task = _read_task(tx, command.run, index)
        declared = current_task(tx.db, graph, command.run, index)
        if task is None or not _is_due(task, attempt, command.at, declared):
            return Refusal("not-due", f"{command.run} task {index} attempt {attempt}: not due")
        if declared.group != group:
            return Refusal("no-slot", f"{worker} is not in group {declared.group}")
        if declared.slots > slots:
            return Refusal("no-slot", f"{worker} has only {slots} slots")
        needed += declared.slots
        endpoint_count += declared.endpoint is not None
    if endpoint_count and (
        refusal := endpoints.check_room(tx, command.session, worker, endpoint_count)
    ):
        return refusal
    free = slots * SLOT_OVERCOMMIT - busy
    if needed > free:
        return Refusal("no-slot", f"{worker} has room for {free} slots, {needed} are needed")
    return Room(worker, n, bool(leased), needed)


def _may_start_all(tx: RunTransaction, row: RunRow, command: StartAttempts) -> bool:
    """Returns True if the run is RUNNING, if it is PAUSED and all these tasks wait for a condition,
    or if it is CANCELLING and all of them are cleanup tasks."""
    if row.state == RunState.RUNNING:
        return True
    graph = tx.graph(row.workflow, row.version)
    if row.state == RunState.PAUSED:
        return all(graph.is_looking(index) for index, _ in command.tasks)
    if row.state != RunState.CANCELLING or not row.ruled:
        return False
    return all(may_start(row, graph, task_index(index)) for index, _ in command.tasks)


def _is_due(task: TaskRow, attempt: int, at: int, declared: Task) -> bool:
    """Returns True if the task can start its next `attempt` now.

    Only a retry waits for its `due` time. A READY task can always start, even if the clock was set
    back. A `due` that is further ahead than the longest delay was set by a wrong clock, and is
    ignored."""
    if task.waits or attempt != task.attempt + 1:
        return False
    if task.state == TaskState.RETRYING:
        return task.due is not None and not at < task.due <= at + longest_wait(declared)
    return task.state == TaskState.READY


def _is_stored(tx: RunTransaction, graph: Graph, run: str, index: int, attempt: int) -> bool:
    """Returns False if a task can have thousands of attempts. Then the events of their starts are
    not stored."""
    if attempt > KEPT_ATTEMPTS and read_wait(tx.db, graph, run, index):
        return False
    return index not in graph.looking if index < FIRST_ELEMENT else graph.is_member(index)


def start_attempt(
    tx: RunTransaction,
    command: StartAttempts,
    graph: Graph,
    index: int,
    attempt: int,
    room: Room,
    booking: Booking | UnsetType = UNSET,
) -> None:
    """Creates one attempt. Its fencing token is the revision of the event."""
    task = current_task(tx.db, graph, command.run, index)
    n, worker, is_member = room.n, room.worker, graph.is_member(index)
    lease = lease_of(declared_lease(task)) if room.leased else KEEP
    if graph.is_looking(index):
        delete_last_look(tx, command.run, index, attempt - 1)
    if attempt > 1 and (graph.is_airflow or keeps_exception(tx, command.run, graph, index)):
        delete_partials(tx, command.run, [index])  # What the attempt before has left.
    if not is_member:
        tx.db.execute(
            f"UPDATE {table_of(index)} SET state = 'RUNNING', reason = '', attempt = ?,"
            " started = coalesce(started, ?) WHERE run = ? AND idx = ?",
            (attempt, command.at, command.run, index),
        )
    if task.claims:
        record_start(tx, command.at, command.run, task)
    if graph.has_datasets:
        datasets.give_versions(tx, command.at, command.run, graph, index, (command.session, n))
    claims = task.pools + scheduler_claims(tx.db, graph, command.run, index)
    event = tx.emit(
        AttemptStarted, at=command.at, keep=_is_stored(tx, graph, command.run, index, attempt),
        run=command.run, task=graph.label(index), index=index,
        attempt=attempt, session=command.session, n=n, worker=worker, slots=task.slots, lease=lease,
        endpoint=graph.endpoints.get(index, UNSET), needs=graph.needs_of(index) or UNSET,
        cleanup=(graph.is_ruled and task_index(index) in graph.rules.cleaners) or UNSET,
        pool=UNSET if is_member else task.pool or UNSET,
        pools=UNSET if is_member else claims or UNSET,
        datasets=graph.datasets_of(index) or UNSET,
        booking=booking,
        grows=(lease != KEEP and has_growing_lease(task)) or UNSET,
        depth=driver_depth(tx.db, graph, command.run, index) or UNSET,
    )  # fmt: skip
    tx.db.execute(
        "INSERT INTO attempt (session, n, run, task, attempt, state, slots, started, running,"
        " ended, exit, error, stdout, stderr, token, lease)"
        " VALUES (?, ?, ?, ?, ?, 'STARTING', ?, ?, NULL, NULL, NULL, '', 0, 0, ?, ?)",
        (
            command.session, n, command.run, index, attempt, task.slots, command.at,
            event.revision, lease,
        ),
    )  # fmt: skip
    if task.endpoint is not None:
        endpoints.on_started(tx, command.session, command.run, index, attempt)


def report_attempt(tx: RunTransaction, command: ReportAttempt, cause: str = "") -> str:
    """Records a reported state. The rank of a state can only increase. Returns "done" also for a
    repeated final report, and "stale" for a report that contradicts the final state or comes too
    late. `cause` is that of `ReportAttempt2`."""
    live = tx.db.one(
        "SELECT a.run, a.task, a.attempt, a.state, a.slots, a.started, s.name FROM attempt a"
        " JOIN session s ON s.id = a.session WHERE a.session = ? AND a.n = ?",
        (command.session, command.n),
    )
    if live is None:
        return "stale"
    run, index, attempt, state, slots, started, worker = live
    state = AttemptState[state]
    is_late = command.state == AttemptState.SUCCEEDED and state in (
        AttemptState.LOST,
        AttemptState.CANCELLED,
    )
    if not is_late and ATTEMPT_RANK[command.state] <= ATTEMPT_RANK[state]:
        return "done" if state == command.state or command.state not in FINAL_ATTEMPT else "stale"
    row = read_run(tx, run)
    if row is None:
        return "stale"
    graph = tx.graph(row.workflow, row.version)
    is_booked = bool(graph.booked) and task_index(index) in graph.booked
    if is_late and is_booked and was_preempted(tx, (run, index, attempt)):
        return "done" if state == AttemptState.CANCELLED else "stale"
    if is_late and graph.is_helper(index):
        return "done" if helpers.take_late_success(tx, command) else "stale"
    if is_late:
        ended = take_late_success(tx, command, row, graph, worker)
        if ended is None:
            return "stale"
        _succeed(tx, command, row, graph, index, attempt, ended)
        return "done"
    if is_lost_without_leader(tx, command):
        command = replace(command, error=ReasonCode.LOST_WITHOUT_LEADER.text(command.error))
    elif is_free_loss(tx, command, graph, run, index):
        command = replace(command, error=ReasonCode.LOST_WITH_WARDEN.text(command.error))
    if graph.has_datasets:
        command = datasets.check_report(tx, command, run, graph, index)
    # A report can arrive late, and clocks can be wrong. So the time is limited to the range from
    # the start of the attempt to now.
    when = max(started, min(command.when, command.at))
    if command.state in FINAL_ATTEMPT:
        if index in graph.helpers:
            for dismissal in helpers.dismissals(tx, command, run, graph, index):
                report_attempt(tx, dismissal, GANG)
        tx.db.execute("UPDATE session SET busy = busy - ? WHERE id = ?", (slots, command.session))
        began = None if command.took is None else max(started, when - command.took)
        span = AttemptSpan(began, when)
        booked = end_booking(tx, command, cause, (run, index, attempt)) if is_booked else None
        command = command if booked is None else booked.report
        _finish(tx, command, row, graph, index, attempt, worker, span, state, booked)
    else:
        tx.db.execute(
            "UPDATE attempt SET state = ?, running = ? WHERE session = ? AND n = ?",
            (command.state, when, command.session, command.n),
        )
        tx.emit(
            AttemptRunning, at=command.at, keep=_is_stored(tx, graph, run, index, attempt), run=run,
            task=graph.label(index), index=index,
            attempt=attempt, session=command.session, n=command.n, worker=worker,
        )  # fmt: skip
    return "done"


def _finish(
    tx: RunTransaction,
    command: ReportAttempt,
    row: RunRow,
    graph: Graph,
    index: int,
    attempt: int,
    worker: str,
    span: AttemptSpan,
    before: AttemptState,
    booked: BookedEnd | None,
) -> None:
    """Ends an attempt whose state was `before`, and decides what happens to its task."""
    if suspends := graph.is_dynamic and is_suspension(tx, command, row):
        command = replace(command, state=AttemptState.SUCCEEDED, exit=0, error="")
    goes_on = False
    if wait := read_wait(tx.db, graph, row.id, index):
        command, goes_on = judge_report(tx, command, row, graph, index, wait)
    at, state, not_yet = command.at, command.state, says_not_yet(graph, index, command)
    is_repeated = not_yet or (goes_on and attempt > KEPT_ATTEMPTS)
    is_member = booked is not None and graph.is_member(index)
    tx.db.execute(
        "UPDATE attempt SET state = ?, running = coalesce(?, running, ?), ended = ?, exit = ?,"
        " error = ?, stdout = ?, stderr = ? WHERE session = ? AND n = ?",
        (
            state, span.began, None if state == AttemptState.LOST else span.ended, span.ended,
            command.exit, command.error, command.stdout, command.stderr,
            command.session, command.n,
        ),
    )  # fmt: skip
    tx.emit(
        AttemptFinished, at=at, keep=(index < FIRST_ELEMENT and not is_repeated) or is_member,
        run=row.id,
        task=graph.label(index), index=index, attempt=attempt, session=command.session,
        n=command.n, worker=worker, state=state, exit=command.exit, error=command.error,
        took=None if span.began is None else span.ended - span.began,
        not_yet=not_yet or suspends or UNSET,
    )  # fmt: skip
    value = command.output
    if state != AttemptState.SUCCEEDED and value is not None and value.encoding == "json":
        is_kept = graph.is_airflow or keeps_partial(graph, index)
        if (is_kept or keeps_exception(tx, row.id, graph, index)) and not is_member:
            store_partial(tx, row.id, index, value)
    for claim in pool_claims(tx.db, graph, row.id, index):
        release_places(tx, claim)
    if graph.has_datasets:
        datasets.release_datasets(tx, command.session, command.n)
    if wait and goes_on:
        go_on(tx, command, row, graph, index, attempt, wait)
        return
    if wait:
        close_waits(tx, graph, row.id, [index])
    if suspends:
        suspend(tx, at, row, graph)
        return
    if booked is not None and task_index(index) in graph.gangs:
        if graph.is_helper(index) and helpers.goes_on_without(tx, row.id, index, before, booked):
            return
        booked = end_member(tx, row, graph, index, attempt, worker, booked)
        if booked is None:
            return
        if index in graph.helpers and index in graph.endpoints:
            # Whoever is blamed, the endpoint to forget is member 0's.
            own = replace(booked.report, session=command.session, n=command.n)
            booked = booked._replace(report=own)
        command, state, index = booked.report, booked.report.state, task_index(index)
    if graph.task(index).endpoint is not None and endpoints.end_endpoint(
        tx, command, row, graph, index, attempt, span.ended, before
    ):
        return
    cancelled = take_cancel(tx, row.id, index) if row.ruled else None
    if (
        cancelled is None
        and graph.is_looking(index)
        and end_look(tx, command, row, graph, index, attempt, span.ended)
    ):
        return
    if state == AttemptState.SUCCEEDED:
        _succeed(tx, command, row, graph, index, attempt, span.ended)
    elif cancelled is not None:
        final = _STATE_WITHOUT_CANCEL.get(state, TaskState.CANCELLED)
        if not_yet:
            final = TaskState.CANCELLED
        reason = cancelled if final == TaskState.CANCELLED else command.error
        end_task(tx, at, row, graph, (index, TaskState.RUNNING, final), reason, span.ended)
    else:
        _try_again_or_fail(tx, command, row, graph, index, attempt, span.ended, booked)


def _succeed(
    tx: RunTransaction,
    command: ReportAttempt,
    row: RunRow,
    graph: Graph,
    index: int,
    attempt: int,
    ended_at: int,
) -> None:
    """Stores the output and the datasets of the task, and makes the tasks after it ready."""
    if graph.has_datasets:
        datasets.commit_changes(tx, command, row.id, graph, index, attempt)
    value = command.output
    if value is not None:
        tx.db.execute(
            "INSERT OR REPLACE INTO output (run, task, encoding, data, blob, size)"
            " VALUES (?, ?, ?, ?, ?, ?)",
            (row.id, index, value.encoding, value.data, value.blob, value.size),
        )
    state, reason = TaskState.SUCCEEDED, ""
    if (
        graph.is_airflow
        and (ending := read_ending(tx.db, row.id, index, attempt)).state == "skipped"
    ):
        state, reason = TaskState.SKIPPED, ending.reason or "it skipped itself"
    end_task(tx, command.at, row, graph, (index, TaskState.RUNNING, state), reason, ended_at)


def _try_again_or_fail(
    tx: RunTransaction,
    command: ReportAttempt,
    row: RunRow,
    graph: Graph,
    index: int,
    attempt: int,
    ended_at: int,
    booked: BookedEnd | None,
) -> None:
    """Decides whether the task gets another attempt. FAILED and TIMED_OUT count against
    `retry.max`, LOST counts against `max_lost` unless its error says otherwise, and CANCELLED
    counts against nothing."""
    at, state, task = command.at, command.state, graph.task(index)
    halted = is_halted(tx, row.id, index)
    stopping = bool(halted) or not may_start(row, graph, task_index(index))
    if stopping and row.state == RunState.CANCELLING:
        # A run that is being cancelled starts no further attempt, whatever the outcome of this one.
        final = _STATE_WITHOUT_CANCEL.get(state, TaskState.CANCELLED)
        end_task(tx, at, row, graph, (index, TaskState.RUNNING, final), command.error, ended_at)
        return
    if (
        booked is not None
        and not stopping
        and (more := grow_memory(tx, row.id, index, task, booked))
    ):
        make_ready(
            tx, at, row, graph, index, TaskState.RUNNING, attempt=attempt + 1, due=at,
            reason=f"attempt {attempt} {more}",
        )  # fmt: skip
        return
    before = _read_task(tx, row.id, index)
    assert before is not None
    charged = state in (AttemptState.FAILED, AttemptState.TIMED_OUT)
    if graph.is_airflow and not halted:
        # Any attempt that may have begun uses up a try: with `retries=0`, nothing runs twice.
        charged = state != AttemptState.CANCELLED or (command.took, command.exit) != (None, None)
    failures = before.failures + charged
    is_free = is_uncounted_loss(command.error)
    lost = before.lost + (state == AttemptState.LOST and not charged and not is_free)
    tx.db.execute(
        f"UPDATE {table_of(index)} SET failures = ?, lost = ? WHERE run = ? AND idx = ?",
        (failures, lost, row.id, index),
    )
    again = lost <= task.max_lost
    if charged:
        again = failures <= task.retry.max and may_retry(task.retry, command)
    if graph.is_airflow and read_ending(tx.db, row.id, index, attempt).state == "failed_for_good":
        again = False
    if again and charged and not stopping:
        salt = zlib.crc32(f"{row.id}/{index}/{attempt}".encode())
        due = at + max(retry_delay(task.retry, failures, salt), least_delay(task, command))
        make_ready(
            tx, at, row, graph, index, TaskState.RUNNING, attempt=attempt + 1, due=due,
            state=TaskState.RETRYING,
            reason=f"try {failures} of {task.retry.max + 1} failed: {command.error}",
        )  # fmt: skip
    elif again and not stopping:
        delay = 0 if booked is None else booked.delay
        make_ready(
            tx, at, row, graph, index, TaskState.RUNNING, attempt=attempt + 1, due=at + delay,
            state=TaskState.RETRYING if delay else TaskState.READY,
            reason=why_again(attempt, state, command.error),
        )  # fmt: skip
    else:
        final = TaskState.TIMED_OUT if state == AttemptState.TIMED_OUT else TaskState.FAILED
        reason = command.error
        if lost > task.max_lost:
            reason = f"lost {lost} times (max_lost {task.max_lost}): {command.error}"
        elif halted and not charged:
            # It did not fail by itself. In a mapped group, a skip would count as its result.
            is_grouped = task_index(index) in graph.group_upstream
            final = TaskState.CANCELLED if is_grouped else TaskState.SKIPPED
        elif again:
            first = "too many elements failed" if halted else _what_stopped(tx, row, graph)
            if graph.is_dynamic:
                first = "the call was cancelled"
            why = f"not tried again ({first})"
            reason = ": ".join(filter(None, (why, reason)))
        end_task(tx, at, row, graph, (index, TaskState.RUNNING, final), reason, ended_at)


def _what_stopped(tx: RunTransaction, row: RunRow, graph: Graph) -> str:
    """Returns a text with the task that stopped the run, such as `load failed`."""
    for index, state in tx.db.query(
        "SELECT idx, state FROM task_run WHERE run = ? AND state IN ('FAILED', 'TIMED_OUT',"
        " 'CANCELLED') ORDER BY ended, idx",
        (row.id,),
    ):
        if not row.ruled or graph.rules.breaks(index, TaskState(state)):
            verb = "was cancelled" if state == TaskState.CANCELLED else "failed"
            return f"{graph.tasks[index].name} {verb}"
    return "the run fails"
