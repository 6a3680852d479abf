"""Measures the load of services that follow it. This module does no I/O.

It samples the numbers of open requests, so a request itself costs nothing more.
"""

from __future__ import annotations

from collections.abc import Mapping
from typing import Any, NamedTuple

from msgspec.structs import replace

from grampus.domain.scalars.duration import format_duration
from grampus.gateway.core.answers import Answer, unavailable
from grampus.gateway.core.replica_selection import EndpointTable, Replica
from grampus.gateway.core.request_queue import RequestQueue
from grampus.ledger.services.queries.views import ScaledService, Wanted

#: The load of a service that had requests, however short they were.
LEAST_LOAD = 0.01


class Load(NamedTuple):
    """The fields of `protocol.traffic.ServiceLoad`."""

    service: str
    concurrent: float
    runs: tuple[str, ...]


class LoadMeter:
    """Measures one service."""

    def __init__(self, service: ScaledService, queue: RequestQueue) -> None:
        self.service = service
        self.queue = queue
        #: Also has replicas that have left the table, until their requests have ended.
        self.replicas: set[Replica[Any]] = set()
        self._samples: list[int] = []
        self._arrivals = 0
        self._used = 0.0

    def wait(self) -> Answer:
        """Returns the answer for a request that finds no replica."""
        name, within = self.service.name, self.service.ready_within
        if self.service.cannot_start:
            within, cause = 0, "Its replicas keep crashing."
        else:
            cause = f"No replica became ready within {format_duration(within)}."
        advice = f"To see why, run `grampus service explain {name}`."
        answer = unavailable(f"{name} could not start", cause, advice)
        return replace(answer, queue=self.queue, patience=within / 1000)

    def sample(self) -> None:
        self._samples.append(len(self.queue.waiting) + sum(each.open for each in self.replicas))

    def read(self) -> Load:
        """Returns the load since the last call."""
        load = sum(self._samples) / max(len(self._samples), 1)
        used = max([self._used, *(each.used for each in self.replicas)])
        if used > self._used or self.queue.arrivals > self._arrivals:
            load = max(load, LEAST_LOAD)
        self._samples, self._used, self._arrivals = [], used, self.queue.arrivals
        self.replicas = {r for r in self.replicas if r.open or r.connecting or not r.is_gone}
        return Load(self.service.name, load, tuple(sorted(r.view.run for r in self.replicas)))


def update_meters(
    before: Mapping[str, LoadMeter], wanted: Mapping[str, Wanted], table: EndpointTable[Any]
) -> dict[str, LoadMeter]:
    """Returns the meters for a new table of endpoints, by service."""
    meters = {}
    for name, service in wanted.items():
        if isinstance(service, ScaledService):
            meters[name] = before.get(name) or LoadMeter(service, table.queues[name])
            meters[name].service = service
    for replica in table:
        if meter := meters.get(replica.view.workflow):
            meter.replicas.add(replica)
    return meters
