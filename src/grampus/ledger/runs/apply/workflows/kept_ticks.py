"""Keeps a follower's ticks that come from events, if a pause or an error stops them.

No schedule plans such a tick, so a backfill wouldn't find it.
"""

from __future__ import annotations

from grampus.ledger.runs.apply.transaction import RunTransaction
from grampus.ledger.runs.apply.workflows.schedules import Outcome, record_tick
from grampus.storage.sqlite import Database

_REQUEST_OF_EVENT = """
WITH RECURSIVE followed (name) AS (
    SELECT name FROM follower_name WHERE schedule = ?1
    UNION SELECT n.name FROM followed f CROSS JOIN follower_name n
    ON n.schedule = f.name OR (n.schedule > f.name || '/' AND n.schedule < f.name || '0')
)
SELECT min(r.request) FROM followed f CROSS JOIN run_tick t ON t.workflow = f.name AND t.tick = ?2
CROSS JOIN run r ON r.id = t.run WHERE r.request GLOB 'event:*'
"""
_KEEP = """
INSERT OR REPLACE INTO kept_tick SELECT ?1, ?2, ?3, coalesce(min(d.run), ''), 0, ?4
FROM follower_name n CROSS JOIN data d ON d.name = n.name AND d.tick = ?2 WHERE n.schedule = ?1
"""
_KEPT = """
SELECT event, tick FROM kept_tick WHERE schedule = ? AND is_due = 0 AND event BETWEEN ? AND ?
ORDER BY event, tick LIMIT ?
"""
_FORGET_OUTCOME = "DELETE FROM tick WHERE workflow = ? AND tick = ?"


def find_event(db: Database, schedule: str, tick: int) -> int:
    """Returns the event behind a follower's tick, also through other followers, or 0."""
    number = (db.value(_REQUEST_OF_EVENT, (schedule, tick)) or "").rpartition(":")[2]
    return int(number) if number.isdecimal() else 0


def note_outcome(tx: RunTransaction, at: int, schedule: str, tick: int, outcome: Outcome) -> None:
    sql = "DELETE FROM kept_tick WHERE schedule = ? AND tick = ? AND is_due RETURNING event"
    replayed = tx.db.value(sql, (schedule, tick))
    if outcome.kind in ("paused", "failed"):
        if event := replayed or find_event(tx.db, schedule, tick):
            tx.db.execute(_KEEP, (schedule, tick, event, at))


def read_kept(
    db: Database, schedule: str, first: int, last: int, limit: int
) -> list[tuple[int, int]]:
    """Returns the kept events in a range, each with its tick."""
    return list(db.query(_KEPT, (schedule, first, last, limit)))


def replay_tick(tx: RunTransaction, at: int, schedule: str, tick: int) -> None:
    sql = "UPDATE kept_tick SET is_due = 1, at = ? WHERE schedule = ? AND tick = ?"
    tx.db.execute(sql, (at, schedule, tick))
    tx.db.execute(_FORGET_OUTCOME, (schedule, tick))


def drop_tick(tx: RunTransaction, at: int, schedule: str, tick: int, outcome: Outcome) -> None:
    tx.db.execute("DELETE FROM kept_tick WHERE schedule = ? AND tick = ?", (schedule, tick))
    tx.db.execute(_FORGET_OUTCOME, (schedule, tick))
    record_tick(tx, at, schedule, tick, tick, 1, outcome)


def expire_ticks(tx: RunTransaction, at: int, before: int, reason: str, limit: int) -> None:
    """Only the newest one of each schedule counts as failed, which raises one alert."""
    sql = "SELECT schedule, tick FROM kept_tick WHERE at < ? ORDER BY at, schedule, tick LIMIT ?"
    expired = tx.db.query(sql, (before, limit))
    newest = dict(expired)
    for schedule, tick in expired:
        kind = "failed" if tick == newest[schedule] else "skipped"
        drop_tick(tx, at, schedule, tick, Outcome(kind, reason))
