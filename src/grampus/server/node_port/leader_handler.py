"""Answers the requests that other servers send to the leader on behalf of their clients."""

from __future__ import annotations

from collections.abc import Callable

import msgspec

from grampus.api.backend import CheckedClock
from grampus.api.opened_ports import Visit, no_visits
from grampus.domain.resources.room import Wish
from grampus.errors import NotLeader
from grampus.protocol import (
    ClockStatusResponse,
    ConnectCommand,
    ConnectedWorker,
    ConnectedWorkersResponse,
    ExplanationResponse,
    GetClockStatus,
    GetConnectedWorkers,
    GetExplanation,
    GetTraffic,
    Message,
    OpenPort,
    ReadLog,
    StartCommand,
    Traffic,
    TrafficCounted,
    WorkersCutOff,
)
from grampus.protocol.visits import VisitRequest
from grampus.server.api_backend.explain import LocalExplainer
from grampus.server.api_backend.logs import LocalLogs
from grampus.server.api_backend.node_status import NodeStatus
from grampus.server.api_backend.traffic import ForwardedTraffic

#: Requests that only the leader answers.
LeaderRequest = (
    ReadLog
    | GetExplanation
    | GetConnectedWorkers
    | GetClockStatus
    | Traffic
    | GetTraffic
    | WorkersCutOff
    | VisitRequest
)
_ENCODER = msgspec.msgpack.Encoder()


class LeaderHandler:
    def __init__(
        self,
        status: NodeStatus,
        logs: LocalLogs,
        explainer: LocalExplainer,
        clock: CheckedClock,
        traffic: ForwardedTraffic,
        on_cut_off: Callable[[WorkersCutOff], Message],
        visit: Visit = no_visits,
    ) -> None:
        self._visit = visit
        self._status = status
        self._logs = logs
        self._explainer = explainer
        self._clock = clock
        self._traffic = traffic
        self._on_cut_off = on_cut_off

    async def answer(self, message: LeaderRequest) -> Message:
        """Answers a request with the state of this server, and never forwards it. Raises NotLeader
        if this server does not lead any more, and the errors of the component that answers."""
        await self._status.wait_out_takeover()
        if not self._status.leads():
            raise NotLeader("this server is no longer the leader: try again")
        match message:
            case ReadLog():
                return await self._logs.read(message)
            case StartCommand() | ConnectCommand() | OpenPort():
                return await self._visit(message)
            case GetExplanation():
                found = await self._explainer(message.run, message.task or None)
                return ExplanationResponse(b"" if found is None else _ENCODER.encode(found))
            case GetClockStatus():
                doubt = self._clock.doubt
                if message.trust:
                    self._clock.trust()
                return ClockStatusResponse(doubt)
            case WorkersCutOff():
                return self._on_cut_off(message)
            case Traffic():
                self._traffic.add(message)
                return TrafficCounted()
            case GetTraffic():
                return self._traffic.read(message.service, message.span)
            case GetConnectedWorkers(wishes) if wishes:
                room = self._status.room(msgspec.msgpack.decode(wishes, type=list[Wish]))
                return ConnectedWorkersResponse([], _ENCODER.encode(room))
            case GetConnectedWorkers():
                return ConnectedWorkersResponse([
                    ConnectedWorker(
                        session, load.cpu, load.memory, load.containment, load.trouble, load.stuck,
                        load.heartbeat, load.definitions, load.isolation, load.isolation_gap,
                        load.route,
                    )
                    for session, load in self._status.connected().items()
                ])  # fmt: skip
