"""Finds the schedules whose dates stay unfinished."""

from __future__ import annotations

from collections import Counter, defaultdict
from collections.abc import Sequence

from grampus.clock import Clock
from grampus.domain.health.condition import Condition
from grampus.domain.health.work_rules import judge_dates
from grampus.domain.schedules.outdated import Date
from grampus.ledger.date_states.summary import left_behind
from grampus.ledger.runs.queries.reader_pool import RunReaders

#: How often it looks, and how long a date has to stay unfinished, in ms.
INTERVAL_MS, PATIENCE_MS = 60_000, 3_600_000


class UnfinishedDates:
    """Belongs to one leadership."""

    def __init__(self, reads: RunReaders, clock: Clock) -> None:
        self._query, self._clock = reads.query_with_retries, clock
        self._next_look = 0
        #: Since when this leader has seen each date unfinished, in ms since boot.
        self._since: dict[Date, int] = {}
        self._found: list[Condition] = []

    async def find(self, listed: Sequence[Condition]) -> list[Condition]:
        now = self._clock.ticks()
        if now < self._next_look:
            return self._found
        self._next_look = now + INTERVAL_MS
        dates = (await self._query(left_behind)).dates
        self._since = {date: self._since.get(date, now) for date in dates}
        # A listed schedule has waited long enough, perhaps under an earlier leader.
        overdue = {each.subject for each in listed if each.kind == "unfinished_dates"}
        overdue.update(name for (name, _), x in self._since.items() if now - x >= PATIENCE_MS)
        counts = defaultdict[str, Counter[str]](Counter)
        for (name, _), date in dates.items():
            if name in overdue:
                counts[name][date.state] += 1
        self._found = list(judge_dates(counts))
        return self._found
