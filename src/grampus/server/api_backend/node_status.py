"""Reports the state of this node for the API: readiness, leadership, connected workers."""

from __future__ import annotations

import asyncio
import contextlib
from collections.abc import Callable, Mapping, Sequence

from grampus.api.backend import WorkerLoad
from grampus.consensus.interfaces import Replica
from grampus.domain.resources.room import Room, Wish
from grampus.scheduler.core.waiting_reasons.overview import check_wishes, describe_room
from grampus.scheduler.leadership import Leadership
from grampus.scheduler.workers.connections import WorkerConnections

#: How long a request waits for the scheduler of a server that was just elected, in seconds.
TAKEOVER_TIMEOUT_S = 8.0


class NodeStatus:
    """Implements `api.backend.Status`. Every method answers from memory."""

    def __init__(
        self, replica: Replica, leadership: Leadership, workers: WorkerConnections
    ) -> None:
        self._replica = replica
        self._leadership = leadership
        self._workers = workers
        #: A server of a cluster replaces this.
        self.membership_problem: Callable[[], str] = str

    def keys_not_ready_reason(self) -> str:
        if self._leadership.stopping:
            return "the node is stopping"
        known = self._replica.is_leader or self._replica.leader_address
        return "" if known else "no leader is known"

    def not_voting_reason(self) -> str:
        return self.keys_not_ready_reason() or self.membership_problem()

    def not_ready_reason(self) -> str:
        if (why := self.keys_not_ready_reason()) or not self._replica.is_leader:
            return why
        if not self._leadership.held.is_set():
            return "the scheduler has not started yet"
        return "" if self._workers.loads else "no worker is connected"

    def applied_index(self) -> int:
        return self._replica.applied_index

    def proposals_in_flight(self) -> int:
        return self._replica.in_flight

    def leads(self) -> bool:
        """Returns True while the scheduler runs on this server."""
        return self._leadership.held.is_set()

    async def wait_out_takeover(self) -> None:
        """Waits for the scheduler if this server was elected, and is still starting it."""
        if self._replica.is_leader:
            with contextlib.suppress(TimeoutError):
                async with asyncio.timeout(TAKEOVER_TIMEOUT_S):
                    await self._leadership.held.wait()

    def connected(self) -> Mapping[int, WorkerLoad]:
        registrations = self._workers.registrations
        return {
            session: WorkerLoad(
                containment=registrations[session].containment,
                isolation=registrations[session].isolation,
                isolation_gap=registrations[session].isolation_gap,
                route=registrations[session].route,
                cpu=None if load is None else load.cpu,
                memory=None if load is None else load.memory,
                trouble="" if load is None else load.trouble,
                stuck=0 if load is None else len(load.stuck),
                heartbeat=self._workers.last_heartbeat(session),
                definitions=self._workers.definitions.get(session, 0),
            )
            for session, load in self._workers.loads.items()
        }

    def room(self, wishes: Sequence[Wish]) -> Room:
        """See `Backend.read_room`."""
        scheduler = self._leadership.scheduler
        if scheduler is None:
            return Room()
        if wishes:
            return check_wishes(scheduler, wishes)
        gpus = {session: load.gpus for session, load in self._workers.loads.items() if load}
        return describe_room(scheduler, gpus, self._workers.gpu_watch.idle_since)
