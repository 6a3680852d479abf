"""Reads and changes the rows of backfills and their ticks.

A backfill is RUNNING or PAUSED until all its ticks have an outcome and all its runs have ended.
Then it is SUCCEEDED, or FAILED if a tick has not succeeded. A new round of one of its runs makes it
RUNNING again.
"""

from __future__ import annotations

from typing import NamedTuple

from grampus.ledger.backfills.events import BackfillChanged
from grampus.ledger.backfills.reporting import report_backfill, report_repair
from grampus.ledger.runs.apply.transaction import RunTransaction
from grampus.storage.sqlite import Database

RUNNING, PAUSED, CANCELLED = "RUNNING", "PAUSED", "CANCELLED"
SUCCEEDED, FAILED = "SUCCEEDED", "FAILED"
#: State of a tick whose run has not ended.
OPEN = "OPEN"
#: In `backfill.selected`: it is a repair, whose dates the leader finds as it goes (`repairs/`).
REPAIR = "repair"
#: The column of `backfill` that counts the ticks in each state.
_COUNTERS = {OPEN: "open", SUCCEEDED: "succeeded", FAILED: "failed", CANCELLED: "cancelled"}


class BackfillRow(NamedTuple):
    """The columns of `backfill` that the handlers need."""

    id: str
    schedule: str
    workflow: str
    version: int
    selected: str
    state: str
    last: int
    next_tick: int | None
    again: int | None
    again_until: int | None
    max_parallel: int
    max_failed: int
    open: int
    failed: int
    cancelled: int
    failures: int
    ended: int | None


_ROW = f"SELECT {', '.join(BackfillRow._fields)} FROM backfill WHERE id = ?"


def read_backfill(tx: RunTransaction, id: str) -> BackfillRow | None:
    row = tx.db.one(_ROW, (id,))
    return None if row is None else BackfillRow(*row)


def set_tick(
    tx: RunTransaction, id: str, tick: int, run: str, state: str, *, reason: str = ""
) -> None:
    """Changes the state of a tick, and the counters of its backfill. Callers have to call `settle`
    afterwards."""
    db = tx.db
    before = db.one(
        "SELECT run, state, tries FROM backfill_tick WHERE backfill = ? AND tick = ?", (id, tick)
    )
    if before is not None and before[:2] == (run, state):
        return
    tries = 1 if before is None else before[2] + int(before[0] != run)
    db.execute(
        "INSERT OR REPLACE INTO backfill_tick (backfill, tick, run, state, tries, reason)"
        " VALUES (?, ?, ?, ?, ?, ?)",
        (id, tick, run, state, tries, reason),
    )
    count_change(db, id, None if before is None else before[1], state)


def count_change(db: Database, id: str, before: str | None, state: str) -> None:
    """Moves a tick from one counter of its backfill to another."""
    if before is not None:
        column = _COUNTERS[before]
        db.execute(f"UPDATE backfill SET {column} = {column} - 1 WHERE id = ?", (id,))
    column = _COUNTERS[state]
    db.execute(
        f"UPDATE backfill SET {column} = {column} + 1, failures = failures + ? WHERE id = ?",
        (int(state == FAILED), id),
    )


def is_reverse(tx: RunTransaction, id: str) -> bool:
    """Returns True if a backfill takes its ticks from the newest to the oldest."""
    sql = "SELECT reverse FROM backfill WHERE id = ?"
    return bool(tx.db.value(sql, (id,)))


def next_to_repeat(tx: RunTransaction, id: str, after: int, until: int) -> int | None:
    """Returns the first tick from `after` to `until` that has not succeeded, or None. For a reverse
    backfill it is the newest one before `after`."""
    if is_reverse(tx, id):
        sql = "SELECT max(tick) FROM backfill_tick WHERE backfill = ? AND state = ? AND tick < ?"
        ticks = [tx.db.value(sql, (id, state, after)) for state in (FAILED, CANCELLED)]
        return max((tick for tick in ticks if tick is not None), default=None)
    found = [
        tx.db.value(
            "SELECT min(tick) FROM backfill_tick WHERE backfill = ? AND state = ? AND tick > ?"
            " AND tick <= ?",
            (id, state, after, until),
        )
        for state in (FAILED, CANCELLED)
    ]
    return min((tick for tick in found if tick is not None), default=None)


def settle(tx: RunTransaction, at: int, id: str) -> str:
    """Computes and stores the state of a backfill after a change of its ticks, and returns it.
    After too many failures the backfill becomes PAUSED."""
    row = read_backfill(tx, id)
    assert row is not None
    state, ended = row.state, row.ended
    has_more = row.next_tick is not None or row.again is not None
    if row.selected == REPAIR:
        has_more = bool(tx.db.value("SELECT is_open FROM repair WHERE id = ?", (id,)))
    if state != CANCELLED:
        if not has_more and row.open == 0:
            state, ended = FAILED if row.failed or row.cancelled else SUCCEEDED, row.ended or at
        elif ended is not None:
            state, ended = RUNNING, None
        if state == RUNNING and has_more and row.failures >= row.max_failed:
            state = PAUSED
    if (state, ended) != (row.state, row.ended):
        tx.db.execute("UPDATE backfill SET state = ?, ended = ? WHERE id = ?", (state, ended, id))
    announce(tx, at, row, state)
    if state != row.state and state != RUNNING:
        report = report_repair if row.selected == REPAIR else report_backfill
        report(tx, at, id, "has paused itself" if state == PAUSED else "has ended")
    return state


def announce(tx: RunTransaction, at: int, row: BackfillRow, state: str) -> None:
    tx.emit(BackfillChanged, at=at, keep=False, backfill=row.id, workflow=row.workflow, state=state)
