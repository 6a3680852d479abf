"""Handlers that submit, cancel and delete runs."""

from __future__ import annotations

from collections.abc import Callable
from typing import NamedTuple

from msgspec import UNSET

from grampus.domain.access.caller import NODE_USER
from grampus.domain.datasets.runs_by_hand import without_mark
from grampus.domain.flow.workflow_calls import warnings_for
from grampus.domain.large_params import (
    MARK,
)
from grampus.domain.reason_codes import ReasonCode
from grampus.domain.run import FINAL_RUN, RunState, TaskState
from grampus.domain.run_warnings import within_limits
from grampus.domain.schedules.schedule_names import is_named
from grampus.ids import next_run_id
from grampus.ledger import meta_rows
from grampus.ledger.runs.apply.calls.open_maps import OpenMaps
from grampus.ledger.runs.apply.datasets.attempts import inherit_versions
from grampus.ledger.runs.apply.datasets.handing_on import order_new_run
from grampus.ledger.runs.apply.datasets.publishing import (
    begin_drafts,
    drop_drafts,
    drop_replaced_drafts,
)
from grampus.ledger.runs.apply.datasets.trials import forget_run, record_trial, refuse_private_run
from grampus.ledger.runs.apply.flow import Flow
from grampus.ledger.runs.apply.progress import check_queue, end_run, finish_run_if_done, start_run
from grampus.ledger.runs.apply.rows.blob_rows import drop_blob_refs_of_run
from grampus.ledger.runs.apply.rows.callee_rows import bind_run
from grampus.ledger.runs.apply.rows.event_rows import keep_large_params
from grampus.ledger.runs.apply.rows.held_rows import mark_new_run
from grampus.ledger.runs.apply.rows.run_rows import (
    RunRow,
    finish_tasks,
    mark_passing,
    read_run,
    set_run_state,
    unstarted_tasks,
)
from grampus.ledger.runs.apply.rows.started_rows import record_start
from grampus.ledger.runs.apply.rows.warning_rows import add_warning
from grampus.ledger.runs.apply.transaction import RunTransaction
from grampus.ledger.runs.commands import CancelRun, DeleteRun, Refusal, Retain, SubmitRun
from grampus.ledger.runs.dataset_flow.drafts import line_of
from grampus.ledger.runs.events import RunCancelling, RunDeleted, RunSubmitted
from grampus.ledger.runs.flow_commands import EndCleanup
from grampus.ledger.runs.graph import Graph
from grampus.ledger.runs.queries.gate import NOT_BACKFILLED
from grampus.ledger.runs.queries.waiting_runs import IS_WAITING


class Part(NamedTuple):
    """The task with which a run begins, if it takes the tasks before it from another run."""

    first: str
    source: str
    take_over: Callable[[], None]


#: Maximum number of rows of ticks that one `Retain` deletes.
MAX_DELETED_TICKS = 1_000


def find_repeated(tx: RunTransaction, run: str, request: str) -> str | Refusal | None:
    """Returns the answer if a run with this id exists: "exists" for a repetition of the same
    request, or a Refusal for another request. Returns None if there is no such run."""
    found = tx.db.one("SELECT request FROM run WHERE id = ?", (run,))
    if found is None:
        return None
    if without_mark(found[0]) == without_mark(request):
        return "exists"
    return Refusal("conflict", f"run {run} exists, and was made by another request")


def find_free_id(tx: RunTransaction, run: str, request: str) -> str:
    """Returns `run`, or an id that is derived from it if another request has taken it.

    The ids of the runs of ticks and events are predictable, and clients may choose any id."""
    while isinstance(find_repeated(tx, run, request), Refusal):
        run = next_run_id(run, request)
    return run


def submit_run(tx: RunTransaction, command: SubmitRun) -> str | Refusal:
    """Creates a run of a published version. Starts, queues or refuses it according to `overlap`."""
    if (answer := find_repeated(tx, command.run, command.request)) is not None:
        return refuse_private_run(tx, command.run) or answer
    workflow = tx.db.one(
        "SELECT name FROM workflow WHERE name = ? AND deleted = 0", (command.workflow,)
    )
    graph = tx.find_graph(command.workflow, command.version)
    if workflow is None or graph is None:
        return Refusal("not-found", f"there is no workflow {command.workflow}")
    # If a user gives a tick, the run counts as a run of that tick.
    for_tick = command.tick != command.at
    waiting = check_queue(tx, command.workflow, command.tick if for_tick else None)
    if waiting.refusal:
        return Refusal("conflict", waiting.refusal)
    create_run(tx, command, graph, waiting.reason, planned=for_tick, by_user=for_tick)
    if waiting.reason and waiting.cancel_oldest:
        cancel_oldest(tx, command.at, command.workflow, command.run)
    return "created"


def create_run(
    tx: RunTransaction,
    command: SubmitRun,
    graph: Graph,
    reason: str,
    *,
    planned: bool = False,
    by_user: bool = False,
    alone: int = 0,
    schedule: str = "",
    trial: bool = False,
    event: tuple[int, str] | None = None,
    backfill: str = "",
    owner: tuple[str, str] | None = None,
    part: Part | None = None,
) -> None:
    """Creates the run, and starts it if `reason` is "". Otherwise the run is QUEUED with that
    reason.

    `planned` is true for a run of a tick, and `by_user` if a user has chosen that tick. `event` is
    the published event that starts the run, with its topic. `schedule` is the full name of the
    schedule, and `alone` is the result of `overlap.alone_of`. `backfill` is the id of the backfill
    to which the run belongs, or "". `owner` is the run whose task starts this one, with the name of
    that task. `part` contains the tasks that have ended before the run begins."""
    _insert(tx, command, graph, reason, alone)
    if MARK in command.params:
        keep_large_params(tx, command, owner[0] if owner else "", of_event=event is not None)
    if tx.actor is not None and not (trial or owner or part):
        record_start(tx, command.run, tx.actor.run)
    if graph.package_lists:
        keep_package_lists(tx, command.workflow, command.version)
    if graph.callees:
        bind_run(tx, command.run, command.workflow, command.version)
    if backfill or is_named(schedule):
        tx.db.execute(
            "INSERT INTO origin (run, schedule, owner) VALUES (?, ?, ?)",
            (command.run, schedule if is_named(schedule) else "", backfill),
        )
    tx.emit(
        RunSubmitted, at=command.at, run=command.run, workflow=command.workflow,
        version=command.version, priority=command.priority,
        state=RunState.QUEUED if reason else RunState.RUNNING, reason=reason,
        tick=command.tick if planned else None, trial=trial or UNSET, by_user=by_user or UNSET,
        event=UNSET if event is None else event[0], topic=UNSET if event is None else event[1],
        backfill=backfill or UNSET,
        schedule=schedule if is_named(schedule) else UNSET,
        owner=UNSET if owner is None else owner[0], owner_task=UNSET if owner is None else owner[1],
        first=UNSET if part is None else part.first,
        source=UNSET if part is None else part.source,
        by=UNSET if tx.actor is None or tx.actor.name == NODE_USER else tx.actor.name,
    )  # fmt: skip
    if graph.workflow.warnings:
        passed = tx.db.value("SELECT passed FROM called_run WHERE run = ?", (command.run,)) or ""
        for text in within_limits(warnings_for(graph.workflow, passed.split())):
            add_warning(tx, command.run, text)
    record_trial(
        tx, command.run, graph, is_unpublished=trial, parent=owner[0] if owner else "",
        event=event[0] if event else None, source=part.source if part else "",
        backfill=backfill,
    )  # fmt: skip
    if graph.workflow.atomic:
        begin_drafts(tx, command.run, line_of(tx.db, command.run, above=True))
    tick = command.tick if planned and not by_user else None
    mark_new_run(tx, command.run, schedule, tick, None if event is None else event[0], backfill)
    if part is not None:
        if graph.has_datasets:
            inherit_versions(tx, command.at, command.run, graph, part.source)
        part.take_over()
    if not reason:
        row = read_run(tx, command.run)
        assert row is not None
        start_run(tx, command.at, row)


def _insert(tx: RunTransaction, command: SubmitRun, graph: Graph, reason: str, alone: int) -> None:
    """Inserts the rows of the run and its tasks. The run is QUEUED."""
    db = tx.db
    seq: int = meta_rows.add_to(db, "run_seq", 1)
    tasks = len(graph.tasks)
    db.execute(
        "INSERT INTO run (id, seq, workflow, version, state, reason, params, request, priority,"
        " tick, created, started, ended, tasks, remaining, failed, round, expires, expired,"
        " alone)"
        " VALUES (?, ?, ?, ?, 'QUEUED', ?, ?, ?, ?, ?, ?, NULL, NULL, ?, ?, 0, 1, NULL, 0, ?)",
        (
            command.run, seq, command.workflow, command.version, reason, command.params,
            command.request, command.priority, command.tick, command.at, tasks, tasks,
            alone,
        ),
    )  # fmt: skip
    ordered = order_new_run(tx, command.run, graph)
    if graph.is_ruled or ordered is not graph:
        db.execute("UPDATE run SET ruled = 1 WHERE id = ?", (command.run,))
    db.executemany(
        "INSERT INTO task_run (run, idx, state, reason, attempt, failures, lost, waits)"
        " VALUES (?, ?, 'WAITING', '', 0, 0, 0, ?)",
        [(command.run, index, len(ups)) for index, ups in enumerate(ordered.upstream)],
    )


def keep_package_lists(tx: RunTransaction, workflow: str, version: int) -> None:
    """Keeps the pins of a version's `requires` for as long as the version exists."""
    for key in sorted(set(tx.graph(workflow, version).package_lists.values())):
        sql = "INSERT OR IGNORE INTO package_list VALUES (?, ?, ?)"
        tx.db.execute(sql, (workflow, version, key))


def cancel_oldest(tx: RunTransaction, at: int, workflow: str, newer: str) -> None:
    """Cancels the oldest active run of the workflow, without those that are being cancelled
    already. Used for the overlap policy `cancel_old`."""
    oldest = tx.db.value(
        "SELECT id FROM run WHERE workflow = ? AND state IN ('RUNNING', 'PAUSED')"
        f" AND {NOT_BACKFILLED} AND NOT {IS_WAITING} ORDER BY seq LIMIT 1",
        (workflow,),
    )
    if oldest is not None:
        cancel_run(tx, CancelRun(at, oldest, f"overlap: {newer} is newer"))


def cancel_run(tx: RunTransaction, command: CancelRun) -> RunState | Refusal:
    """Cancels a run. Tasks that have not started become CANCELLED immediately. The workers kill the
    live attempts, and report their end."""
    row = read_run(tx, command.run)
    if row is None:
        return Refusal("not-found", f"there is no run {command.run}")
    if row.state in (RunState.CANCELLING, RunState.CANCELLED):
        return row.state
    if row.state in FINAL_RUN:
        return Refusal("conflict", f"run {command.run} is {row.state} already")
    reason, was_paused = ReasonCode.CANCELLED.text(command.by), row.state == RunState.PAUSED
    if row.state == RunState.QUEUED:
        end_unstarted_tasks(tx, command.at, row._replace(ruled=False), reason)
        _cancel_queued(tx, command, reason)
        return RunState.CANCELLED
    row = set_run_state(tx, row, RunState.CANCELLING, reason=reason)
    tx.emit(RunCancelling, at=command.at, run=row.id, by=command.by)
    mark_passing(tx, row)
    row = end_unstarted_tasks(tx, command.at, row, reason, was_paused=was_paused)
    finish_run_if_done(tx, command.at, row)
    return RunState.CANCELLED if row.remaining == 0 else RunState.CANCELLING


def end_unstarted_tasks(
    tx: RunTransaction, at: int, row: RunRow, reason: str, *, was_paused: bool = False
) -> RunRow:
    """Ends the tasks without a live attempt, because the run ends. In a ruled run, cleanup tasks
    continue."""
    graph = tx.graph(row.workflow, row.version)
    if row.ruled and graph.is_dynamic:
        return OpenMaps(tx, at, row, graph).cancel_run(reason, was_paused=was_paused)
    if row.ruled:
        flow = Flow(tx, at, row, graph)
        flow.cancel(reason, was_paused=was_paused)
        return flow.settle()
    ended = [
        (index, before, TaskState.CANCELLED)
        for index, before in unstarted_tasks(tx, row.id).items()
    ]
    return finish_tasks(tx, at, row, graph, ended, reason)


def end_cleanup(tx: RunTransaction, command: EndCleanup) -> RunState | Refusal:
    """Cancels a run including its cleanup tasks."""
    row = read_run(tx, command.run)
    if row is None or row.state != RunState.CANCELLING:
        answer = cancel_run(tx, CancelRun(command.at, command.run, command.by))
        row = read_run(tx, command.run)
        if row is None or row.state != RunState.CANCELLING:
            return answer
    if row.ruled and not row.hard:
        tx.db.execute("UPDATE run SET hard = 1 WHERE id = ?", (row.id,))
        row = row._replace(hard=True)
        tx.emit(RunCancelling, at=command.at, run=row.id, by=command.by, hard=True)
        mark_passing(tx, row)
        row = end_unstarted_tasks(tx, command.at, row, ReasonCode.CANCELLED.text(command.by))
        finish_run_if_done(tx, command.at, row)
    return RunState.CANCELLED if row.remaining == 0 else RunState.CANCELLING


def _cancel_queued(tx: RunTransaction, command: CancelRun, reason: str) -> None:
    row = read_run(tx, command.run)
    assert row is not None
    end_run(tx, command.at, row, RunState.CANCELLED, reason)


def delete_run(tx: RunTransaction, command: DeleteRun) -> str | Refusal:
    """Deletes a finished run."""
    row = read_run(tx, command.run)
    if row is None:
        return Refusal("not-found", f"there is no run {command.run}")
    if row.state not in FINAL_RUN:
        return Refusal("conflict", f"run {command.run} is {row.state}: cancel it first")
    _erase(tx, command.at, command.run)
    return "deleted"


#: Higher than any `seq`.
_MAX_SEQ = 2**62


def old_runs(tx: RunTransaction, command: Retain) -> list[str]:
    """Returns the ids of the runs that `command` deletes."""
    below = _MAX_SEQ if command.below is None else command.below
    found = tx.db.query(
        "SELECT id FROM run WHERE ended < ? AND seq < ? ORDER BY ended, id LIMIT ?",
        (command.before, below, command.limit),
    )
    return [run for (run,) in found]


def retain(tx: RunTransaction, command: Retain) -> list[str]:
    """Deletes old runs, events without a run, and ticks."""
    runs = old_runs(tx, command)
    for run in runs:
        _erase(tx, command.at, run)
    tx.db.execute("DELETE FROM event WHERE run = '' AND at < ?", (command.before,))
    tx.db.execute(
        "DELETE FROM tick WHERE (workflow, tick) IN"
        " (SELECT workflow, tick FROM tick WHERE at < ? ORDER BY at, workflow, tick LIMIT ?)",
        (command.before, MAX_DELETED_TICKS),
    )
    return runs


#: The tables whose rows belong to a run, by their column `run`.
_TABLES_OF_RUN = (
    "attempt", "output", "task_run", "event", "work", "origin", "map", "map_items", "element",
    "look", "sub_run", "passing", "run_window", "restart", "outcome", "run_warning", "cache_entry",
    "output_expiry", "rerun", "rerun_child", "rerun_offer", "started_run", "airflow_input", "call",
    "call_history", "airflow_ending", "airflow_skip", "run_callee", "called_run", "large_param",
    "dataset_run", "atomic_run", "dataset_user", "dataset_left", "dataset_seen", "dataset_skip",
    "partition_view", "task_selectors", "call_item", "partition_claim",
)  # fmt: skip


def _erase(tx: RunTransaction, at: int, run: str) -> None:
    drop_blob_refs_of_run(tx, run)
    forget_run(tx, at, run)
    drop_drafts(tx, at, run)
    drop_replaced_drafts(tx, at, run)
    for table in _TABLES_OF_RUN:
        tx.db.execute(f"DELETE FROM {table} WHERE run = ?", (run,))
    tx.db.execute("DELETE FROM run WHERE id = ?", (run,))
    tx.emit(RunDeleted, at=at, run=run, keep=False)
