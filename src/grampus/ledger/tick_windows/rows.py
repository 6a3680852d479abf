"""Writes the table `tick_window`, which says how far a schedule has succeeded without a gap.

Coverage begins with the window of the first tick that gets a run. A later backfill of earlier dates
has a beginning of its own, so it never sends the present ticks back in time.

`start` is that of `Window`, so the window of a follower with `per` ends there.
"""

from __future__ import annotations

from collections.abc import Mapping
from typing import NamedTuple

from grampus.storage.sqlite import Database

#: The most ticks that are kept of one schedule, besides the one at which its coverage ends.
MAX_TICKS = 10_000
NO_END = 2**62
_ROW = "schedule = ?1 AND tick = ?2"
_BEGIN, _END = "min(coalesce(start, tick), tick)", "max(coalesce(start, tick), tick)"
_WITH_REACH = (
    "FROM tick_window INDEXED BY tick_window_reach WHERE reach IS NOT NULL AND schedule = ?1"
)
_PUT = """
INSERT INTO tick_window (schedule, tick, workflow, version, start) VALUES (?1, ?2, ?3, ?4, ?5)
ON CONFLICT DO UPDATE SET start = ?5,
    workflow = iif(start IS NULL, workflow, ?3), version = iif(start IS NULL, version, ?4)
WHERE ?5 IS NOT NULL AND start IS NOT ?5
"""
_PUT_ACCEPTED = """
INSERT INTO tick_window (schedule, tick, workflow, version, start, loaded_from)
VALUES (?1, ?2, ?3, ?4, ?5, coalesce(?5, ?2)) ON CONFLICT DO UPDATE
SET loaded_from = min(coalesce(loaded_from, tick), coalesce(start, tick), excluded.loaded_from)
"""
_PUT_DUE = """
INSERT INTO tick_window (schedule, tick, workflow, version, start, was_due)
VALUES (?, ?, ?, ?, ?, 1) ON CONFLICT DO UPDATE SET was_due = 1
"""


class Tick(NamedTuple):
    """A tick of a schedule, and the definition that has it."""

    schedule: str
    tick: int
    workflow: str
    version: int


def covered_before(db: Database, schedule: str, tick: int) -> int | None:
    """Returns how far the earlier ticks have succeeded without a gap; None if none had a run."""
    sql = f"SELECT reach {_WITH_REACH} AND tick < ?2 ORDER BY tick DESC LIMIT 1"
    reach: int | None = db.value(sql, (schedule, tick))
    return reach


def last_due_before(db: Database, schedule: str, tick: int) -> int | None:
    sql = "SELECT tick FROM tick_window WHERE schedule = ? AND tick < ? AND was_due"
    last: int | None = db.value(f"{sql} ORDER BY tick DESC LIMIT 1", (schedule, tick))
    return last


def record_due(db: Database, first: Tick, last: int) -> None:
    """Records that a schedule has reached the ticks from `first` to `last`, even without runs."""
    db.execute(_PUT_DUE, (*first, last_due_before(db, first.schedule, first.tick)))
    if last != first.tick:
        db.execute(_PUT_DUE, (*first._replace(tick=last), None))


def record_window(db: Database, tick: Tick, start: int | None) -> None:
    """Records that a tick has a run. None keeps a known start."""
    db.execute(_PUT, (*tick, start))
    _begin_if_first(db, tick.schedule, tick.tick)


def _begin_if_first(db: Database, schedule: str, tick: int) -> None:
    key = schedule, tick
    if covered_before(db, *key) is None:
        db.execute(f"UPDATE tick_window SET reach = coalesce(reach, {_BEGIN}) WHERE {_ROW}", key)


def record_success(db: Database, schedule: str, tick: int, loaded_from: int | None) -> None:
    """If `loaded_from` is unknown, the tick counts from the recorded one before it."""
    if loaded_from is None:
        sql = "SELECT coalesce(max(tick), ?2) FROM tick_window WHERE schedule = ?1 AND tick < ?2"
        loaded_from = db.value(sql, (schedule, tick))
    sql = f"UPDATE tick_window SET loaded_from = min(coalesce(loaded_from, ?3), ?3) WHERE {_ROW}"
    db.execute(sql, (schedule, tick, loaded_from))
    _begin_if_first(db, schedule, tick)
    _extend(db, schedule, tick, tick)


def record_accepted(
    db: Database, schedule: str, workflow: str, version: int, starts: Mapping[int, int | None]
) -> None:
    """Counts ticks as successes. `starts` has the start of each one's window."""
    if starts:
        values = [(schedule, tick, workflow, version, start) for tick, start in starts.items()]
        db.executemany(_PUT_ACCEPTED, values)
        _begin_if_first(db, schedule, min(starts))
        _extend(db, schedule, min(starts), max(starts))
        forget_oldest(db, schedule)


def _extend(db: Database, schedule: str, first: int, last: int) -> None:
    """Extends the coverage over new successes, and the later ones that a gap has kept apart."""
    reach, unbroken = covered_before(db, schedule, first), []
    end = db.value(f"SELECT min(tick) {_WITH_REACH} AND tick > ?2", (schedule, last))
    for tick, loaded_until, loaded_from, own_reach in db.query(
        f"SELECT tick, {_END}, loaded_from, reach FROM tick_window WHERE schedule = ? AND tick >= ?"
        " AND tick < ? AND coalesce(loaded_from, reach) IS NOT NULL ORDER BY tick",
        (schedule, first, NO_END if end is None else end),
    ):
        if loaded_from is None:
            reach = own_reach
        elif own_reach is not None or (reach is not None and loaded_from <= reach):
            reach = loaded_until
            unbroken.append((schedule, tick))
    db.executemany(f"UPDATE tick_window SET reach = {_END} WHERE {_ROW}", unbroken)


def forget_oldest(db: Database, schedule: str) -> None:
    sql = "SELECT tick FROM tick_window WHERE schedule = ? ORDER BY tick DESC LIMIT 1 OFFSET ?"
    if (last := db.value(sql, (schedule, MAX_TICKS))) is not None:
        db.execute(
            "DELETE FROM tick_window WHERE schedule = ?1 AND tick <= ?2"
            f" AND tick IS NOT (SELECT max(tick) {_WITH_REACH} AND tick <= ?2)",
            (schedule, last),
        )
