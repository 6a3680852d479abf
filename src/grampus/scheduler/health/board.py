"""The list of health conditions, as this server knows it."""

from __future__ import annotations

from collections.abc import Callable, Iterable, Sequence

from msgspec.structs import replace

from grampus.domain.health.condition import Condition, Unknown
from grampus.domain.health.tracker import Key, key_of
from grampus.domain.health.work_rules import judge_clock
from grampus.ledger.health.handlers import ConditionsChanged
from grampus.ledger.health.queries import read_records
from grampus.ledger.runs.queries.queries import RunQueries
from grampus.scheduler.trusted_clock import TrustedClock


class HealthBoard:
    """Its methods are called on the event loop."""

    def __init__(self, server: str, queries: RunQueries, clock: TrustedClock) -> None:
        self._server, self._queries, self._clock = server, queries, clock
        #: Asked every few seconds while this server leads. They answer from memory.
        self.sources: list[Callable[[], Iterable[Condition | Unknown]]] = [self._judge_clock]
        #: Asked whenever the list is read, for what a leader may be unable to record.
        self.local_sources: list[Callable[[], Iterable[Condition]]] = [self._judge_clock]
        #: The list while this server leads. The ledger may be too full to take it.
        self.decided: list[Condition] | None = None
        #: Returns the leader's list while this server's ledger lags behind.
        self.from_leader: Callable[[], Sequence[Condition] | None] = lambda: None
        #: Returns for how many ms this server has had its leader, or none.
        self.leader_age: Callable[[], int] = int
        self._recorded: list[Condition] | None = None
        self._local_since: dict[Key, int] = {}

    def on_commit(self, index: int, events: Sequence[object]) -> None:
        if self._recorded is not None and ConditionsChanged in map(type, events):
            self._recorded = None

    def conditions(self) -> list[Condition]:
        """Returns the list: errors before warnings, and a missing leader first."""
        shared = self.from_leader() if self.decided is None else self.decided
        if shared is None:
            shared = self._read_recorded()
        local = self._read_local()
        found = local | {key_of(each): each for each in shared}
        if (own_clock := ("clock_held", self._server)) not in local:
            found.pop(own_clock, None)
        return sorted(found.values(), key=_rank)

    def for_followers(self) -> list[Condition] | None:
        return None if self.decided is None else sorted(self.decided, key=_rank)

    def _read_recorded(self) -> list[Condition]:
        if self._recorded is None:
            records = read_records(self._queries)
            self._recorded = [each.condition for each in records if each.is_present]
        return self._recorded

    def _read_local(self) -> dict[Key, Condition]:
        found = {key_of(each): each for source in self.local_sources for each in source()}
        self._local_since = {
            key: each.since or self._local_since.get(key) or self._clock.now()
            for key, each in found.items()
        }
        if ("no_leader", "") in found:  # It may have begun long before anyone asked.
            self._local_since["no_leader", ""] = self._clock.now() - self.leader_age()
        return {key: replace(each, since=self._local_since[key]) for key, each in found.items()}

    def _judge_clock(self) -> Iterable[Condition]:
        return judge_clock(self._server, self._clock.doubt)


def _rank(each: Condition) -> tuple[bool, bool, int, Key]:
    return each.severity != "error", each.kind != "no_leader", each.since, key_of(each)
