"""Finds the workflows that have thousands of unfinished runs."""

from __future__ import annotations

from collections import Counter
from collections.abc import Sequence

from grampus.domain.health.condition import Condition
from grampus.domain.health.floods import KIND, MIN_RUNS, judge_floods
from grampus.ledger.health.unfinished_runs import count_unfinished
from grampus.ledger.runs.queries.reader_pool import RunReaders

#: A workflow's runs are counted after this many new ones, so a quiet one costs nothing.
SUBMISSIONS_PER_COUNT = 100


class Floods:
    """Belongs to one leadership."""

    def __init__(self, reads: RunReaders) -> None:
        self._query = reads.query_with_retries
        #: By workflow: how many runs it has got since they were last counted.
        self._submitted = Counter[str]()

    def on_submitted(self, workflow: str) -> None:
        self._submitted[workflow] += 1

    async def find(self, listed: Sequence[Condition]) -> list[Condition]:
        known = {each.subject for each in listed if each.kind == KIND}
        busy = {name for name, count in self._submitted.items() if count >= SUBMISSIONS_PER_COUNT}
        if not (busy or known):
            return []
        for name in busy:
            del self._submitted[name]
        counts = await self._query(count_unfinished, sorted(busy | known), MIN_RUNS)
        return list(judge_floods(counts, known))
