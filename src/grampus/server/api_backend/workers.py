"""Returns the workers that are connected to the leader, and their load, for the API."""

from __future__ import annotations

from collections.abc import Mapping, Sequence

import msgspec

from grampus.api.backend import WorkerLoad
from grampus.domain.resources.room import Room, Wish
from grampus.errors import GrampusError, ProtocolError
from grampus.protocol import ConnectedWorkersResponse, GetConnectedWorkers
from grampus.server.api_backend.leader import LEADER_TIMEOUT_S, LeaderClient
from grampus.server.api_backend.node_status import NodeStatus


class ForwardedWorkers:
    """Implements `api.backend.Presence` on any server. The result is None if the leader does not
    answer. Then only the ledger shows which workers are unreachable."""

    def __init__(self, status: NodeStatus, leader: LeaderClient) -> None:
        self._status = status
        self._leader = leader

    async def __call__(self) -> Mapping[int, WorkerLoad] | None:
        if self._status.leads():
            return self._status.connected()
        try:
            answer = await self._leader.request_leader(GetConnectedWorkers(), LEADER_TIMEOUT_S)
        except GrampusError:
            return None
        if not isinstance(answer, ConnectedWorkersResponse):
            raise ProtocolError(
                f"GetConnectedWorkers got the unexpected response {type(answer).__name__}"
            )
        return {
            worker.session: WorkerLoad(
                worker.cpu,
                worker.memory,
                worker.containment,
                worker.trouble,
                worker.stuck,
                worker.heartbeat,
                worker.definitions,
                worker.isolation,
                worker.isolation_gap,
                worker.route,
            )
            for worker in answer.workers
        }

    async def read_room(self, wishes: Sequence[Wish]) -> Room:
        """Implements `Backend.read_room`."""
        if self._status.leads():
            return self._status.room(wishes)
        request = GetConnectedWorkers(msgspec.msgpack.encode(list(wishes)))
        try:
            answer = await self._leader.request_leader(request, LEADER_TIMEOUT_S)
        except GrampusError:
            return Room()
        if not isinstance(answer, ConnectedWorkersResponse):
            raise ProtocolError(
                f"GetConnectedWorkers got the unexpected response {type(answer).__name__}"
            )
        return msgspec.msgpack.decode(answer.room, type=Room) if answer.room else Room()
