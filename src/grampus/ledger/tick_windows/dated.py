"""Says which ticks of a schedule another tick stands for."""

from __future__ import annotations

from bisect import bisect_left, bisect_right
from collections.abc import Sequence

from grampus.domain.reason_codes import ReasonCode
from grampus.ledger.runs.tick_uses import FindGraph, read_tick_use
from grampus.storage.sqlite import Database

#: The tick of a period is at the beginning of its window, so one at `loaded_from` is covered too.
_COVERING = """
SELECT loaded_from - (start > tick) AS after, tick FROM tick_window INDEXED BY tick_window_caught_up
WHERE schedule = ?1 AND has_caught_up AND tick > ?2 AND after < ?3 ORDER BY tick
"""
_SAME_DATE = f"""
SELECT (SELECT max(tick) FROM tick WHERE workflow = ?1 AND tick < ?2) FROM tick
WHERE workflow = ?1 AND tick = ?2 AND {ReasonCode.SAME_DATE.sql("reason")}
"""


def covered_by(db: Database, schedule: str, tick: int) -> int | None:
    """Returns the first later tick that has loaded this one's whole window with `tick.covered`."""
    row = db.one(f"{_COVERING} LIMIT 1", (schedule, tick, tick))
    return None if row is None else int(row[1])


def covered_ranges(db: Database, schedule: str, first: int, last: int) -> list[tuple[int, int]]:
    """Does the same as `covered_by` for all ticks from `first` to `last`. The ticks strictly
    between the two times of a pair are covered by the second."""
    return list(db.query(_COVERING, (schedule, first, last)))


def covered_among(
    db: Database, find_graph: FindGraph, schedule: str, ticks: Sequence[int]
) -> set[int]:
    """Returns those that a backfill passes over. `ticks` are in order."""
    ranges = covered_ranges(db, schedule, ticks[0], ticks[-1])
    if not ranges or not read_tick_use(db, find_graph, schedule).catches_up:
        return set()
    slices = (slice(bisect_right(ticks, after), bisect_left(ticks, by)) for after, by in ranges)
    return {tick for each in slices for tick in ticks[each]}


def same_date_as(db: Database, schedule: str, tick: int) -> int | None:
    """Returns the earlier tick for which a schedule has skipped this one, because it was moved to
    later in the day. The skipped tick isn't a date."""
    earlier: int | None = db.value(_SAME_DATE, (schedule, tick))
    return earlier
