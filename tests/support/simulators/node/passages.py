"""The fleet of workers, with routes to single servers cut, so that the other passes connections on.

Routes, tickets and pipes are the real ones. There are no sockets and no TLS here, so this module
sends and reads the tickets.

`python -m tests.support.simulators.node.passages --seed N` runs one seed.
"""

from __future__ import annotations

import asyncio
import random
import ssl
from collections.abc import Callable
from typing import Any, TypeVar
from unittest.mock import patch

from grampus.cluster.passages import Passages
from grampus.protocol import HELLO_FRAME, PROTOCOL_VERSION, Hello, Message, OpenPassage, Welcome
from grampus.protocol.session import PASSAGES
from grampus.rpc import dialer
from grampus.rpc.connection import Connection
from grampus.rpc.server import Server
from grampus.rpc.subject import Subject
from grampus.rpc.wire.tickets import TICKET_MARK
from grampus.worker.link.routes import Routes
from tests.support.simulators.node import processes
from tests.support.simulators.node.worker_fleet import SERVERS, WORKERS, WorkerFleet
from tests.support.simulators.world.seed_runner import Outcome, play, report
from tests.support.simulators.world.world import current

P = TypeVar("P", bound=asyncio.BaseProtocol)

MODULE = "tests.support.simulators.node.passages"
_PORTS = {name: processes.NODE_PORT + number for number, name in enumerate(SERVERS)}


class _Call(dialer.Call):
    async def open(self, factory: Callable[[], P], tls: ssl.SSLContext | None = None) -> P:
        if not self.preamble:
            return await super().open(factory)
        transport, _ = await current().create_connection(asyncio.Protocol, port=self.port)
        transport.write(self.preamble)
        protocol = factory()
        transport.attach(lambda: protocol)
        return protocol


class _TicketReader(asyncio.Protocol):
    def __init__(self, passages: Passages, otherwise: Callable[[], asyncio.Protocol]) -> None:
        self._passages, self._otherwise = passages, otherwise

    def connection_made(self, transport: Any) -> None:
        self._transport = transport

    def data_received(self, data: bytes) -> None:
        if not data.startswith(TICKET_MARK):
            protocol = self._otherwise()
            self._transport.attach(lambda: protocol)
            protocol.data_received(data)
        elif passage := self._passages.claim(data.removeprefix(TICKET_MARK)):
            self._transport.attach(lambda: passage.pipe.near)
        else:
            self._transport.close()


class _Lanes:
    """Adds the lane for passages to the handler of workers."""

    def __init__(self, workers: Any, passages: Passages) -> None:
        self._workers, self._passages = workers, passages
        self.on_messages, self.on_closed = workers.on_messages, workers.on_closed

    def greet(self, hello: Message, peer: str, subject: Subject | None) -> Any:
        if isinstance(hello, Hello) and hello.lane == PASSAGES:
            return Welcome(PROTOCOL_VERSION, current().name, "sim"), True, HELLO_FRAME
        return self._workers.greet(hello, peer, subject)

    async def on_request(self, connection: Connection[Message], message: Message) -> Message:
        handler = self._passages if isinstance(message, OpenPassage) else self._workers
        return await handler.on_request(connection, message)


class _Server(Server[Message]):
    def __init__(
        self, codec: Any, workers: Any, greet: Any, tasks: asyncio.TaskGroup, **options: Any
    ) -> None:
        addresses = {name: f"127.0.0.1:{port}" for name, port in _PORTS.items()}
        self._passages = Passages(addresses[current().name], addresses.values, tasks)
        lanes = _Lanes(workers, self._passages)
        super().__init__(codec, lanes, lanes.greet, tasks, **options)

    def _plain_connection(self) -> Any:
        return _TicketReader(self._passages, super()._plain_connection)


class PassingFleet(WorkerFleet):
    """Besides the usual faults, workers lose single servers, and passages stall."""

    def run(self) -> None:
        with patch.object(dialer, "Call", _Call), patch.object(processes, "Server", _Server):
            super().run()

    def _make_routes(self, name: str) -> Routes:
        hello = Hello(PROTOCOL_VERSION, "", "worker", name, "sim", "secret")
        return Routes([("127.0.0.1", port) for port in _PORTS.values()], hello, None)

    def routes(self) -> dict[str, str]:
        """Returns the route of each worker that is registered at the leader."""
        if (leader := self.election.leader) is None:
            return {}
        registered = self.servers[leader.process.name].registrations.values()
        return {each.name: each.route for each in registered}

    def cut(self, one: str, other: str, seconds: float) -> None:
        world, pair = self.world, frozenset((one, other))
        world.record(f"fault: no route between {one} and {other} for {seconds}")
        world.partition.add(pair)
        world.call_after(seconds, lambda: world.partition.discard(pair))

    def _schedule_faults(self) -> None:
        super()._schedule_faults()
        rng = random.Random(f"routes {self.world.seed}")

        def disturb() -> None:
            passed_on = sum(map(bool, self.routes().values()))
            self.invariants.counts["passed on"] += passed_on
            if passed_on and rng.random() < 0.3:
                self.invariants.counts["passage stalled"] += 1
                self.cut(SERVERS[0], SERVERS[1], rng.choice(self.fault_durations))
            else:
                self.cut(rng.choice(WORKERS), rng.choice(SERVERS), rng.choice((9.0, 35.0, 60.0)))

        for _ in range(12):
            self.world.call_after(rng.uniform(0, self.fault_period_s), disturb)


def run_seed(seed: int) -> Outcome:
    """Runs one seed until it ends or fails."""
    return play(PassingFleet, seed)


if __name__ == "__main__":
    raise SystemExit(report(MODULE, __doc__, run_seed))
