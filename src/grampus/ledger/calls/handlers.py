"""Applies the calls of drivers, and adapts other commands to dynamic runs."""

from __future__ import annotations

from collections import Counter
from collections.abc import Sequence

import msgspec

from grampus.domain.flow.calls import (
    CLEANUP_MS,
    DRIVER,
    MAX_CALLS,
    MAX_OPEN_CALLS,
    NOW,
    TIMER,
    NewCall,
)
from grampus.domain.flow.elements import MAX_ELEMENTS, element_index
from grampus.domain.flow.parking import Parked
from grampus.domain.reason_codes import ReasonCode
from grampus.domain.run import FINAL_RUN, RunState, TaskState
from grampus.ledger.calls.commands import AddCalls, EndTimers, ParkDriver
from grampus.ledger.calls.places import decide_parking
from grampus.ledger.calls.queries import is_live_driver
from grampus.ledger.runs.apply.calls.open_maps import HistoryRow, OpenMaps, mark_cut, read_history
from grampus.ledger.runs.apply.reruns.offers import Offers
from grampus.ledger.runs.apply.rows import driver_rows
from grampus.ledger.runs.apply.rows.blob_rows import add_blob_refs
from grampus.ledger.runs.apply.rows.run_rows import RunRow, read_run, set_expiry
from grampus.ledger.runs.apply.rows.warning_rows import add_warning
from grampus.ledger.runs.apply.runs import end_cleanup
from grampus.ledger.runs.apply.transaction import RunTransaction
from grampus.ledger.runs.commands import ExpireRun, Refusal
from grampus.ledger.runs.events import CallsChanged, DriverKept, WorkerDraining
from grampus.ledger.runs.flow_commands import CancelTask, EndCleanup, SetTask
from grampus.ledger.runs.graph import Graph

#: How many runs one `EndTimers` wakes.
_MAX_WOKEN = 100


def _find_dynamic(tx: RunTransaction, run: str) -> tuple[RunRow, Graph] | None:
    row = read_run(tx, run)
    if row is None:
        return None
    graph = tx.graph(row.workflow, row.version)
    return (row, graph) if graph.is_dynamic else None


def add_calls(tx: RunTransaction, command: AddCalls) -> tuple[int, int | None] | Refusal:
    """Returns the number of outcomes in the history, and when the next timer ends."""
    run, changes = command.run, command.changes
    found = _find_dynamic(tx, run)
    if found is None or not is_live_driver(tx.db, run, command.token):
        return Refusal("conflict", f"only the running driver of run {run} can make calls")
    row, graph = found
    history = read_history(tx, run)
    if changes.first > history.calls:
        return Refusal("conflict", f"call {history.calls} is missing")
    new = changes.calls[history.calls - changes.first :]
    if new and (fault := _find_fault(tx, row, graph, history, new)):
        return Refusal("conflict", fault)
    offers = Offers.of(tx, run) if new and history.cancelled is None else None
    if offers is not None and (refusal := offers.match(history.calls, new)):
        return refusal
    maps = OpenMaps(tx, command.at, row, graph)
    for number, each in enumerate(new, history.calls):
        task = graph.index.get(each.call.task)
        element = None if task is None else element_index(task, maps.next_element(task))
        _insert(tx, command, number, element, each)
        if offers is not None and offers.reuse(maps, command.at, number, element):
            continue
        if element is None:
            tx.emit(CallsChanged, at=command.at, keep=False, run=run)
        else:
            maps.open_element(element)
        if history.cancelled is not None and each.call.made_after <= history.cancelled:
            # The function didn't know of the cancellation yet, so this is no cleanup.
            maps.cancel_call(number, "the run was cancelled")
    driver_rows.count_calls(tx.db, len(new), run)
    for number in changes.cancels:
        maps.cancel_call(number, "cancelled by the workflow function")
    maps.end_due_timers()
    if changes.failed_at is not None:
        mark_cut(tx, run, changes.failed_at)
    due = tx.db.value("SELECT min(due) FROM call WHERE run = ? AND end_order IS NULL", (run,))
    return read_history(tx, run).ends, due


def _insert(
    tx: RunTransaction, command: AddCalls, number: int, element: int | None, new: NewCall
) -> None:
    due = command.at + new.delay if element is None else None
    driver_rows.add_call(
        tx.db,
        (
            command.run, number, element, due, command.at, *msgspec.structs.astuple(new.call),
            msgspec.json.encode(new.inputs), new.encoding, new.blob, new.size, new.data,
        ),
    )  # fmt: skip
    if new.later_uses:
        driver_rows.set_later_uses(tx.db, new.later_uses, command.run, number)
    if new.item and element is not None:
        sql = "INSERT OR REPLACE INTO call_item VALUES (?, ?, ?)"
        tx.db.execute(sql, (command.run, element, new.item))
    if new.blob is not None:
        add_blob_refs(tx, command.run, "calls", [new.blob])


def _find_fault(
    tx: RunTransaction, row: RunRow, graph: Graph, history: HistoryRow, new: Sequence[NewCall]
) -> str:
    """Returns why the calls can't be added, or ""."""
    too_many = f"a run can make {MAX_CALLS:,} calls. Use larger batches, or call sub-workflows"
    if row.hard:
        return "the run was cancelled"
    if history.calls + len(new) > MAX_CALLS:
        return too_many
    if history.open + len(new) > MAX_OPEN_CALLS:
        return f"a run can have {MAX_OPEN_CALLS:,} unfinished calls and timers. Wait for some first"
    for name, count in Counter(each.call.task for each in new).items():
        if name in (NOW, TIMER):
            continue
        if graph.index.get(name, DRIVER) == DRIVER:
            return f"version {row.version} of {row.workflow} has no task {name} to call"
        sql = "SELECT cursor FROM map WHERE run = ? AND idx = ?"
        if (tx.db.value(sql, (row.id, graph.index[name])) or 0) + count > MAX_ELEMENTS:
            return too_many
    sql = "SELECT made_after FROM call WHERE run = ? AND number = ?"
    received = tx.db.value(sql, (row.id, history.calls - 1)) or 0
    for each in new:
        if not received <= each.call.made_after <= history.ends:
            return f"the call of {each.call.task} is out of order"
        received = each.call.made_after
        if graph.index.get(each.call.task) in graph.starts and not _has_params(each):
            return f"the params of {each.call.task} must be a JSON object of up to 64 KiB"
    return ""


def _has_params(new: NewCall) -> bool:
    """Only looks at the outside. The leader decodes them, and fails the call if they're wrong."""
    return new.encoding == "json" and new.blob is None and new.data.startswith(b"{")


def limit_cleanup(tx: RunTransaction, command: ExpireRun, answer: object) -> object:
    """Ends a cancelled run whose function has used up its time for cleaning up. `answer` is
    what an ordinary run gets, and the result takes its place."""
    if not isinstance(answer, Refusal) or answer.code != "not-active":
        return answer
    found = _find_dynamic(tx, command.run)
    if found is None or found[0].state != RunState.CANCELLING:
        return answer
    if command.at < tx.db.value("SELECT expires FROM run WHERE id = ?", (command.run,)):
        return answer
    if not found[0].hard:
        if _postpone_limit(tx, command):
            return RunState.CANCELLING
        add_warning(tx, command.run, "the workflow function was stopped before it had cleaned up")
    return end_cleanup(tx, EndCleanup(command.at, command.run, "the time limit for cleanup"))


def _postpone_limit(tx: RunTransaction, command: ExpireRun) -> bool:
    """The time for cleaning up counts from the end of the last cancelled call."""
    expires = tx.db.value(
        "SELECT max(coalesce(c.ended, ?)) + ? FROM call c JOIN call_history h USING (run)"
        " WHERE run = ? AND c.made_after <= h.cancelled",
        (command.at, CLEANUP_MS, command.run),
    )
    if expires is None or expires <= command.at:
        return False
    set_expiry(tx.db, expires, command.run)
    tx.emit(CallsChanged, at=command.at, keep=False, run=command.run, expires=expires)
    return True


def cancel_call(tx: RunTransaction, command: CancelTask) -> TaskState | Refusal | None:
    """Cancels one call. The function gets `TaskFailed` for it. Returns None unless the run is
    dynamic."""
    found = _find_dynamic(tx, command.run)
    if found is None:
        return None
    row, graph = found
    key = row.id, graph.find(command.task)
    number = tx.db.value(
        "SELECT number FROM call WHERE run = ? AND idx = ? AND (end_order IS NULL OR cancelled)",
        key,
    )
    if number is None or row.state == RunState.QUEUED or row.state in FINAL_RUN:
        text = f"run {row.id} has no unfinished call {command.task}. Cancel the whole run"
        return Refusal("conflict", f"{text}, or a call that `grampus run show` lists")
    OpenMaps(tx, command.at, row, graph).cancel_call(number, ReasonCode.CANCELLED.text(command.by))
    return TaskState(tx.db.value("SELECT state FROM element WHERE run = ? AND idx = ?", key))


def refuse_edit(tx: RunTransaction, command: SetTask) -> Refusal | None:
    """Only the function decides what a dynamic run does."""
    if _find_dynamic(tx, command.run) is None:
        return None
    text = "a dynamic workflow has no graph whose tasks you could set or skip"
    return Refusal("conflict", f"{text}. Use `grampus run retry RUN --from CALL`")


def move_drivers(tx: RunTransaction, events: list[object]) -> None:
    """Stops the drivers on a draining worker, which could otherwise stay for days."""
    for event in events:
        if not (isinstance(event, WorkerDraining) and event.draining):
            continue
        for (run,) in tx.db.query(
            "SELECT run FROM attempt INDEXED BY attempt_live"
            " WHERE session = ? AND ended IS NULL AND slots = 0 ORDER BY n",
            (event.session,),
        ):
            if found := _find_dynamic(tx, run):
                OpenMaps(tx, event.at, *found).stop_attempt(DRIVER, "its worker is draining")


def park_driver(tx: RunTransaction, command: ParkDriver) -> bool:
    """Returns True if the driver has to exit."""
    state = decide_parking(tx.db, command)
    if state is None:
        return False
    driver_rows.put_parked(
        tx.db, (command.run, command.token, command.received, command.keeps, state)
    )
    if state == Parked.KEPT:
        tx.emit(DriverKept, at=command.at, keep=False, run=command.run)
    return state == Parked.LEAVING


def end_timers(tx: RunTransaction, command: EndTimers) -> int:
    """Returns the number of runs that it has woken."""
    sql = "SELECT run FROM parked_driver WHERE due <= ? ORDER BY due, run LIMIT ?"
    runs = tx.db.query(sql, (command.at, _MAX_WOKEN))
    for (run,) in runs:
        found = _find_dynamic(tx, run)
        assert found is not None
        OpenMaps(tx, command.at, *found).end_due_timers()
    return len(runs)
