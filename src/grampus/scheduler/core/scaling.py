"""Decides how many replicas a service needs for its load. This module does no I/O.

A service grows as soon as its load asks for it. It shrinks to the most that it needed during
`down_after`. Unknown load counts as needing all present replicas: that covers the time before this
leader began, and any time in which a gateway is silent.
"""

from __future__ import annotations

import math
from collections.abc import Iterable, Sequence

from grampus.domain.reason_codes import ReasonCode
from grampus.domain.scalars.duration import format_duration
from grampus.ledger.services.commands import FollowLoad
from grampus.ledger.services.queries.views import ScaledService
from grampus.protocol.traffic import ServiceLoad

#: A gateway whose last report is older than this is silent, in ms.
FRESH_MS = 4_000


class Scaler:
    """`now` is in ms of a clock that doesn't go back."""

    def __init__(self) -> None:
        self._services: dict[str, _History] = {}

    def clear(self) -> None:
        self._services.clear()

    def add(self, now: int, server: str, loads: Iterable[ServiceLoad]) -> None:
        for load in loads:
            if history := self._services.get(load.service):
                history.reports[server] = now, load

    def decide(
        self, now: int, at: int, services: Sequence[ScaledService], servers: Sequence[str]
    ) -> list[FollowLoad]:
        """Returns the changes that are due. `at` is the wall time for the commands."""
        self._services = {s.name: self._services.get(s.name) or _History(now) for s in services}
        commands = []
        for service in services:
            history = self._services[service.name]
            replicas, reason = history.count(now, service, servers)
            if (replicas, reason) != (service.replicas, service.reason):
                commands.append(FollowLoad(at, service.name, replicas, reason))
        return commands


class _History:
    """What this leader knows about one service."""

    def __init__(self, now: int) -> None:
        #: The last report of each server, after its time of arrival.
        self.reports: dict[str, tuple[int, ServiceLoad]] = {}
        self._began = self._looked = now
        self._replicas = 0
        #: When each number of replicas was last needed.
        self._needed: dict[int, int] = {}

    def _since(self, since: int) -> dict[str, ServiceLoad]:
        return {server: load for server, (at, load) in self.reports.items() if at >= since}

    def count(self, now: int, service: ScaledService, servers: Sequence[str]) -> tuple[int, str]:
        """Returns the number of replicas, and the reason for it."""
        rules, present = service.rules, service.replicas
        fresh = self._since(now - FRESH_MS)
        silent = [server for server in servers if server not in fresh]
        load = math.ceil(round(sum(each.concurrent for each in fresh.values()), 3))
        least = max(rules.min, int(service.stays_awake))
        needed = min(max(math.ceil(load / rules.target), least), rules.max)
        self._needed[needed] = now
        if silent or present > self._replicas or now - self._looked > FRESH_MS:
            self._needed[present] = now
        self._replicas, self._looked = present, now

        measured = f"the load was {load} concurrent request{'' if load == 1 else 's'}"
        if needed > present:
            return needed, measured
        # Only time that all gateways have reported on counts as quiet.
        known = now if silent else min((self.reports[each][0] for each in servers), default=now)
        most = max(count for count, at in self._needed.items() if known - at < rules.down_after)
        if most < present:
            requests = f"at most {most * rules.target} concurrent" if most else "no"
            return most, f"{requests} requests for {format_duration(rules.down_after)}"
        if silent and present > least and now - self._began > 2 * FRESH_MS:
            return present, ReasonCode.GATEWAY_SILENT.text(", ".join(silent))
        if not silent and ReasonCode.GATEWAY_SILENT.is_in(service.reason):
            return present, measured
        return present, service.reason
