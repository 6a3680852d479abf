"""Decides when a replica that gets no new requests ends. This module does no I/O.

It ends when every gateway has reported that its requests are over, or at its deadline. A gateway
that doesn't report can't hold up an update. A WebSocket never ends by itself, so it only keeps a
surplus replica, for which nothing waits.
"""

from __future__ import annotations

from collections.abc import Iterable, Sequence

from grampus.ledger.services.queries.views import RetiringReplica
from grampus.protocol.traffic import IdleReplica

#: A gateway reports every second while replicas retire. After this time in ms, it is left out.
SILENT_MS = 5_000


class Retirements:
    """`now` is in ms of a clock that doesn't go back."""

    def __init__(self) -> None:
        #: The last report of each server after its time of arrival: WebSockets by (run, since).
        self._reports: dict[str, tuple[int, dict[tuple[str, int], int]]] = {}
        #: When this leader first saw each retiring replica.
        self._seen: dict[tuple[str, int], int] = {}

    def clear(self) -> None:
        self._reports.clear()
        self._seen.clear()

    def add(self, now: int, server: str, idle: Iterable[IdleReplica]) -> None:
        self._reports[server] = now, {(each.run, each.since): each.websockets for each in idle}

    def decide(
        self, now: int, at: int, retiring: Sequence[RetiringReplica], servers: Sequence[str]
    ) -> list[RetiringReplica]:
        """Returns the replicas that end now. `at` is the wall time."""
        keys = [(each.run, each.since) for each in retiring if not each.is_standby]
        self._seen = {key: self._seen.get(key, now) for key in keys}
        return [
            each
            for each in retiring
            if at >= each.deadline or not any(self._holds(now, name, each) for name in servers)
        ]

    def _holds(self, now: int, server: str, replica: RetiringReplica) -> bool:
        """Returns True if the gateway of a server may still need the replica."""
        if replica.is_standby:
            return True
        key = replica.run, replica.since
        reported, idle = self._reports.get(server, (0, {}))
        if key in idle and not (idle[key] and replica.is_surplus):
            return False
        return now - max(reported, self._seen[key]) < SILENT_MS
