"""Gives the past ticks of a schedule the present states of their dates."""

from __future__ import annotations

import heapq
from bisect import bisect_left
from collections.abc import Sequence

from grampus.domain.access.visible import Visible
from grampus.ledger.backfills.repairs import find_source
from grampus.ledger.date_states.summary import ShownDate, describe_ticks
from grampus.ledger.runs.queries.queries import RunQueries
from grampus.ledger.runs.views import TickView
from grampus.ledger.succeeded_ticks.apply import name_in_data

_NO_END = 2**62
_SUCCEEDED = "SELECT tick FROM data WHERE name = ? AND tick < ? ORDER BY tick DESC LIMIT ?"


def with_states(
    queries: RunQueries,
    name: str,
    views: Sequence[TickView],
    before: int | None,
    limit: int,
    visible: Visible,
) -> tuple[list[TickView], dict[int, ShownDate]]:
    """Takes a page of what the schedule has decided, and adds the dates that it hasn't started
    itself, such as a backfill's. Returns that page, and the states by the tick of each item."""
    db, end = queries.database, _NO_END if before is None else before
    unfinished = describe_ticks(queries, name, visible)
    succeeded = db.query(_SUCCEEDED, (name_in_data(name), end, limit))
    dates = {tick: ShownDate("done", "") for (tick,) in succeeded} | unfinished
    by_tick = {view.tick: view for view in views}
    ranges = [view for view in views if view.count > 1]
    for tick in heapq.nlargest(limit, (each for each in dates if each < end)):
        run = dates[tick].run or find_source(db, name, tick) or ""
        is_in_range = any(view.tick <= tick <= view.last for view in ranges)
        if tick not in by_tick and (run or not is_in_range):
            by_tick[tick] = _without_decision(tick, run, dates[tick])
    ordered = sorted(unfinished)
    for view in ranges:
        at = bisect_left(ordered, view.tick)
        if at < len(ordered) and ordered[at] <= view.last:
            dates[view.tick] = unfinished[ordered[at]]
    return [by_tick[tick] for tick in heapq.nlargest(limit, by_tick)], dates


def _without_decision(tick: int, run: str, date: ShownDate) -> TickView:
    outcome, reason = "run", "started by a backfill or by hand"
    if not run and date.state in ("waiting", "missing"):
        outcome, reason = "waiting" if date.state == "waiting" else "missed", date.why
    elif not run:
        reason = "accepted, or its run has been deleted"
    return TickView(tick=tick, last=tick, count=1, outcome=outcome, run=run, reason=reason, at=tick)
