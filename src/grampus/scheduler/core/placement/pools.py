"""Counts the places of each pool: their total, and those in use or reserved for a start."""

from __future__ import annotations

from collections import Counter
from collections.abc import Iterable

from grampus.domain.airflow.tasks import run_limit_of
from grampus.domain.scalars.rate import Rate, parse_rate
from grampus.domain.workflow import PoolClaim
from grampus.ledger.runs.events import AttemptStarted, TaskReady


class Pools:
    def __init__(self) -> None:
        #: Places by name of the pool.
        self.places: dict[str, int] = {}
        #: Places of live attempts and of proposed starts.
        self.used: Counter[str] = Counter()
        #: The places that are kept for waiting tasks, by run and index (`walk`).
        self.kept: dict[tuple[str, int], tuple[PoolClaim, ...]] = {}
        self.rates: dict[str, Rate] = {}
        #: When each pool with a rate last started a task, and the present, in ms since boot.
        self._started: dict[str, int] = {}
        self._uptime = 0

    def set_places(self, pool: str, places: int | None) -> None:
        """Changes the number of places of a pool; None deletes it."""
        if places is None:
            self.places.pop(pool, None)
            self.set_rate(pool, "")
        else:
            self.places[pool] = places

    def set_rate(self, pool: str, rate: str, started: int | None = None) -> None:
        """With "", the pool has none. `started` can come from another leader's clock."""
        if not rate:
            self.rates.pop(pool, None)
            self._started.pop(pool, None)
            return
        self.rates[pool] = parse_rate(rate)
        if started is not None:
            self._started[pool] = min(started, self._uptime)

    def advance(self, uptime: int) -> bool:
        """Returns True if a rate allows a start again."""
        due = self.next_due()
        self._uptime = uptime
        return due is not None and due <= uptime

    def wait_ms(self, pool: str) -> int:
        """Returns the time until the pool's rate allows the next start."""
        if pool not in self._started:
            return 0
        return max(self._started[pool] + self.rates[pool].gap_ms - self._uptime, 0)

    def next_due(self) -> int | None:
        if not self._started:
            return None
        waits = filter(None, map(self.wait_ms, self._started))
        return min((self._uptime + wait for wait in waits), default=None)

    def has_rate(self, claims: Iterable[PoolClaim]) -> bool:
        return bool(self.rates) and any(claim.pool in self.rates for claim in claims)

    def count_start(self, claims: Iterable[PoolClaim]) -> None:
        for claim in claims:
            if claim.pool in self.rates:
                self._started[claim.pool] = self._uptime

    def load(self, pools: Iterable[tuple[str, int]]) -> None:
        self.places = dict(pools)

    def take(self, claims: Iterable[PoolClaim]) -> None:
        for claim in claims:
            self.used[claim.pool] += claim.places

    def release(self, claims: Iterable[PoolClaim]) -> None:
        for claim in claims:
            self.used[claim.pool] -= claim.places
            if not self.used[claim.pool]:
                del self.used[claim.pool]

    def _size(self, pool: str) -> int:
        return self.places.get(pool) or run_limit_of(pool)

    def has_room(self, claim: PoolClaim, kept: int = 0) -> bool:
        """Returns True if enough places for a task are free, in addition to those that are `kept`
        for others. A rate allows one start at a time, which is then kept for those too."""
        if claim.pool in self.rates and (kept or self.wait_ms(claim.pool)):
            return False
        return self._size(claim.pool) - self.used[claim.pool] - kept >= claim.places

    def is_too_large(self, claim: PoolClaim) -> bool:
        """Returns True if the task needs more places than the pool has."""
        return claim.places > self._size(claim.pool)


def claims_of(event: TaskReady | AttemptStarted) -> tuple[PoolClaim, ...]:
    """Returns the places that the task of an event needs."""
    others = event.pools or ()
    return (event.pool, *others) if event.pool else others
