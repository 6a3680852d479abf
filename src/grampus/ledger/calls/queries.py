"""Reads the history of a dynamic run: for its driver, for attempts, and for people."""

from __future__ import annotations

from typing import NamedTuple

import msgspec
from msgspec import Struct

from grampus.domain.flow.calls import (
    CANCELLATION,
    DRIVER,
    MAX_BATCH,
    Call,
    CallOutcome,
    HistoryPage,
)
from grampus.domain.flow.elements import element_name, partial_index
from grampus.domain.run import Encoding, TaskState, Value
from grampus.ledger.runs.queries.queries import RunQueries
from grampus.storage.sqlite import Database

#: A page of outcomes ends once it holds this many bytes of values.
_PAGE_BYTES = 1024 * 1024
_WITH_ELEMENTS = "call c LEFT JOIN element e ON e.run = c.run AND e.idx = c.idx"
#: Timers and clock readings have no element, and so no stored state.
_STATE = """coalesce(e.state, CASE WHEN c.end_order IS NULL THEN 'WAITING'
    WHEN c.cancelled THEN 'CANCELLED' ELSE 'SUCCEEDED' END)"""
_FAILED = (TaskState.FAILED, TaskState.TIMED_OUT)
#: The function has handled the failures before this position. That's only known once it has ended.
_HANDLED_BEFORE = """
SELECT CASE t.state WHEN 'SUCCEEDED' THEN h.ends WHEN 'FAILED' THEN h.cut END
FROM call_history h JOIN task_run t ON t.run = h.run AND t.idx = ? WHERE h.run = ?
"""


class CallView(Struct, frozen=True):
    number: int
    name: str
    line: str
    arguments: str
    state: TaskState
    handled: bool
    reason: str
    attempt: int
    started: int | None
    ended: int | None
    due: int | None
    sub_run: str | None


class CallArguments(NamedTuple):
    encoding: Encoding
    data: bytes
    blob: str | None
    size: int
    #: The results that the arguments refer to.
    inputs: list[Value | None]


def is_live_driver(db: Database, run: str, token: int) -> bool:
    sql = (
        "SELECT 1 FROM call_history h JOIN attempt a ON a.run = h.run"
        " WHERE h.run = ? AND a.task = ? AND a.token = ? AND a.ended IS NULL"
    )
    return db.one(sql, (run, DRIVER, token)) is not None


def is_driver(queries: RunQueries, run: str, token: int) -> bool:
    return is_live_driver(queries.database, run, token)


def read_page(
    queries: RunQueries, run: str, token: int, calls: int, outcomes: int
) -> HistoryPage | None:
    """Returns the history after so many calls and outcomes, or None if `token` doesn't belong to
    the run's live driver."""
    db = queries.database
    with db.transaction():
        if not is_driver(queries, run, token):
            return None
        recorded, cancelled, reason, is_trial, due = db.one(
            "SELECT h.calls, h.cancelled, r.reason, v.trial,"
            " (SELECT min(due) FROM call WHERE run = h.run AND end_order IS NULL)"
            " FROM call_history h JOIN run r ON r.id = h.run JOIN workflow_version v"
            " ON v.name = r.workflow AND v.version = r.version WHERE h.run = ?",
            (run,),
        )
        made = []
        if recorded > calls:
            made = db.query(
                "SELECT task, digest, made_after, line, preview FROM call"
                " WHERE run = ? AND number >= ? ORDER BY number LIMIT ?",
                (run, calls, MAX_BATCH),
            )
        ended = _read_outcomes(queries, run, outcomes)
        resumes_at = db.value("SELECT resumes_at FROM parked_driver WHERE run = ?", (run,))
    if cancelled is not None and 0 <= cancelled - outcomes <= len(ended):
        notice = CallOutcome(CANCELLATION, TaskState.CANCELLED, reason=reason)
        ended.insert(cancelled - outcomes, notice)
    return HistoryPage(
        tuple(Call(*row) for row in made), tuple(ended), due, bool(is_trial), resumes_at
    )


def _read_outcomes(queries: RunQueries, run: str, first: int) -> list[CallOutcome]:
    found, size = list[CallOutcome](), 0
    for number, element, task, state, at, reason in queries.database.query(
        f"SELECT c.number, c.idx, c.task, {_STATE}, c.ended, e.reason FROM {_WITH_ELEMENTS}"
        " WHERE c.run = ? AND c.end_order >= ? ORDER BY c.end_order LIMIT ?",
        (run, first, MAX_BATCH),
    ):
        value = _value_of(queries, run, element, state)
        name = element_name(task, element or 0)
        found.append(CallOutcome(number, TaskState(state), at, name, reason or "", value))
        size += len(value.data or b"") if value else 0
        if size > _PAGE_BYTES:
            break
    return found


def _value_of(queries: RunQueries, run: str, element: int | None, state: str) -> Value | None:
    if element is None or state not in (TaskState.SUCCEEDED, TaskState.FAILED):
        return None
    return queries.value(run, element if state == TaskState.SUCCEEDED else partial_index(element))


def read_call_value(queries: RunQueries, run: str, number: int) -> Value | None:
    """Returns the result or the exception of a call."""
    row = queries.database.one(
        f"SELECT c.idx, e.state FROM {_WITH_ELEMENTS} WHERE c.run = ? AND c.number = ?",
        (run, number),
    )
    return None if row is None else _value_of(queries, run, *row)


def read_arguments(queries: RunQueries, run: str, element: int) -> CallArguments | None:
    """Returns None if the run was deleted."""
    row = queries.database.one(
        "SELECT encoding, data, blob, size, inputs FROM call WHERE run = ? AND idx = ?",
        (run, element),
    )
    if row is None:
        return None
    encoding, data, blob, size, inputs = row
    values = [read_call_value(queries, run, number) for number in msgspec.json.decode(inputs)]
    return CallArguments(encoding, data, blob, size, values)


def read_later_uses(queries: RunQueries, run: str, element: int) -> bytes:
    sql = "SELECT later_uses FROM call WHERE run = ? AND idx = ?"
    return queries.database.value(sql, (run, element)) or b""


def list_calls(
    queries: RunQueries, run: str, first: int | None, limit: int
) -> tuple[list[CallView], int]:
    """Returns the calls from the number `first` on, or the latest ones, and the number of all."""
    db = queries.database
    total = db.value("SELECT calls FROM call_history WHERE run = ?", (run,)) or 0
    handled_before = db.value(_HANDLED_BEFORE, (DRIVER, run)) or 0
    rows = db.query(
        f"SELECT c.number, c.task, c.idx, c.end_order, c.line, c.preview, {_STATE},"
        " coalesce(nullif(e.reason, ''), (SELECT cache FROM attempt a WHERE e.state = 'SUCCEEDED'"
        " AND a.run = c.run AND a.task = c.idx AND a.attempt = e.attempt), ''),"
        " coalesce(e.attempt, 0), iif(c.idx IS NULL, c.made, e.started),"
        " coalesce(e.ended, c.ended), c.due,"
        " (SELECT child FROM sub_run s WHERE s.run = c.run AND s.idx = c.idx)"
        f" FROM {_WITH_ELEMENTS} WHERE c.run = ? AND c.number >= ? AND c.number < ?"
        " ORDER BY c.number LIMIT ?",
        (run, total - limit if first is None else first, total, limit),
    )
    return [
        CallView(
            number, element_name(task, element or 0), line, preview, TaskState(state),
            state in _FAILED and position is not None and position < handled_before, *rest,
        )
        for number, task, element, position, line, preview, state, *rest in rows
    ], total  # fmt: skip
