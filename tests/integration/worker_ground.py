"""Fixtures for tests of the worker: a real worker and warden, and a server scripted by the test."""

from __future__ import annotations

import asyncio
import contextlib
import json
import os
import signal
from collections.abc import AsyncIterator, Awaitable, Callable
from pathlib import Path
from typing import Any

import msgspec

from grampus.domain.run import FINAL_ATTEMPT
from grampus.domain.workflow import Action, Task
from grampus.errors import Refused
from grampus.protocol import (
    BULK_FRAME,
    CONTROL_FRAME,
    HELLO_FRAME,
    PROTOCOL_VERSION,
    Ack,
    Assign,
    BlobPiece,
    EndpointHealth,
    GetBlob,
    HasBlob,
    Health,
    HealthAck,
    Hello,
    Invocation,
    Load,
    LogChunk,
    LogPart,
    LogsStored,
    Message,
    PutBlob,
    PutLogs,
    ReadLog,
    Register,
    Registered,
    Renew,
    Renewed,
    Report,
    Reports,
    Synced,
    Welcome,
)
from grampus.rpc.connection import Connection
from grampus.rpc.server import Server
from grampus.rpc.subject import Subject
from grampus.rpc.tls import NodeTls
from grampus.rpc.wire.codec import Codec
from grampus.storage.blob_store import LocalBlobStore
from grampus.worker.driver import Worker
from grampus.worker.endpoints.relay import Relay
from grampus.worker.offer import Offer
from tests.integration.tls_nodes import CLUSTER, Nodes, now
from tests.support.waiting import PATIENCE

RUN = "aaaaaaaaaaaa"
Peer = Connection[Message]


class FakeServer:
    """A server without a ledger. It acknowledges final reports while `acks` is set."""

    def __init__(
        self, blobs: LocalBlobStore, tasks: asyncio.TaskGroup, nodes: Nodes | None = None
    ) -> None:
        self.blobs = blobs
        #: If set, connections use TLS with certificates of these nodes, which the server renews.
        self.nodes = nodes
        self.acks = True
        #: While set, new connections are closed.
        self.is_away = False
        self.registrations: list[Register] = []
        self.session = 0
        self.reports: list[Report] = []
        #: Age of the event in the newest report, in ms, by attempt number.
        self.ago: dict[int, int] = {}
        self.synced: list[Synced] = []
        self.loads: list[Load] = []
        #: Changes of endpoints, which are acknowledged while `acks` is set.
        self.health: list[EndpointHealth] = []
        #: Whether workers send the output of attempts, and what they have sent.
        self.keeps_logs = False
        self.stored: dict[tuple[int, str], bytearray] = {}
        #: Address of the relay in the newest report about endpoints.
        self.relay = ""
        self.control: Peer | None = None
        self.bulk: Peer | None = None
        self.asked: list[Message] = []
        self.changed = asyncio.Event()
        self.rpc: Server[Message] = Server(
            Codec(Message),
            self,
            self.greet,
            tasks,
            on_opened=self.on_opened,
            hello_limit=HELLO_FRAME,
            tls=NodeTls(nodes.server()) if nodes else None,
        )

    def greet(
        self, hello: Message, peer: str, subject: Subject | None
    ) -> tuple[Message, bool, int]:
        assert isinstance(hello, Hello)
        assert (hello.role, hello.node) == ("worker", "w1")
        if self.nodes:
            assert (hello.credential, subject and subject.name) == ("", "w1")
        else:
            assert (hello.credential, subject) == ("secret", None)
        limit = CONTROL_FRAME if hello.lane == "control" else BULK_FRAME
        return Welcome(PROTOCOL_VERSION, "n1", "c1"), True, limit

    def on_opened(self, connection: Peer) -> None:
        assert isinstance(connection.greeting, Hello)
        if self.is_away:
            connection.close("the server is away")
        elif connection.greeting.lane == "bulk":
            self.bulk = connection
            self.changed.set()

    def on_messages(self, connection: Peer, batch: list[Message]) -> None:
        for message in batch:
            match message:
                case Reports(reports):
                    self.reports += reports
                    self.ago |= {r.n: message.ago(r) for r in reports}
                    if self.acks:
                        done = [r.n for r in reports if r.state in FINAL_ATTEMPT]
                        connection.send(Ack(self.session, done, []))
                case Synced():
                    self.synced.append(message)
                case Load():
                    self.loads.append(message)
                case Health(session, endpoints, relay):
                    self.health += endpoints
                    self.relay = relay
                    if self.acks:
                        done = [(each.n, each.change) for each in endpoints]
                        connection.send(HealthAck(session, done))
        self.changed.set()

    async def on_request(self, connection: Peer, message: Message) -> Message:
        self.asked.append(message)
        match message:
            case Register():
                if not self.registrations or self.registrations[-1].instance != message.instance:
                    self.session += 1
                self.registrations.append(message)
                self.control = connection
                self.changed.set()
                return Registered(self.session, keeps_logs=self.keeps_logs)
            case PutLogs(_, parts):
                return LogsStored([self.store(part) for part in parts])
            case HasBlob(hash):
                return BlobPiece(self.blobs.size(hash))
            case GetBlob(hash, offset):
                size = self.blobs.size(hash)
                return BlobPiece(size, self.blobs.read(hash, offset, 1000) if size >= 0 else b"")
            case PutBlob(hash, offset, data, last):
                self.blobs.append(hash, offset, data, last)
                return BlobPiece(self.blobs.size(hash))
            case Renew(request):
                assert self.nodes is not None
                authority = self.nodes.folder("s1").authority()
                return Renewed(authority.issue(request, CLUSTER, "worker", "w1", [], now()))
        raise Refused("not asked of servers")

    def on_closed(self, connection: Peer, reason: str) -> None:
        self.changed.set()

    def store(self, part: LogPart) -> int:
        stored = self.stored.setdefault((part.n, part.stream), bytearray())
        if part.offset == len(stored):
            stored += part.data
        self.changed.set()
        return len(stored)

    def send(self, message: Message) -> None:
        assert self.control is not None
        self.control.send(message)

    async def until(self, true: Callable[[], Any]) -> Any:
        async with asyncio.timeout(30):
            while not (found := true()):
                self.changed.clear()
                await self.changed.wait()
        return found

    async def final(self, n: int) -> Report:
        report = await self.until(
            lambda: next((r for r in self.reports if r.n == n and r.state in FINAL_ATTEMPT), None)
        )
        assert isinstance(report, Report)
        return report

    def assign(self, n: int, action: Action, **given: Any) -> None:
        bundle, inputs = given.pop("bundle", None), given.pop("inputs", {})
        params = json.dumps(given.pop("params", {})).encode()
        values = given.pop("values", {})
        gpus, memory = tuple(given.pop("gpus", ())), given.pop("memory", 0)
        task = Task(name=f"t{n}", action=action, **given)
        invocation = Invocation(
            RUN, "flow", 1, task.name, 1, n, msgspec.json.encode(task), params, 0, "UTC", bundle,
            inputs, secrets=values, gpus=gpus, memory=memory,
        )  # fmt: skip
        self.send(Assign(self.session, n, invocation))

    async def log(self, n: int, stream: str = "stdout", offset: int = 0) -> LogChunk:
        await self.until(lambda: self.bulk is not None and not self.bulk.closed)
        assert self.bulk is not None
        question = ReadLog(self.session, n, RUN, f"t{n}", 1, stream, offset, 1 << 20)
        answer = await self.bulk.request(question, 10)
        assert isinstance(answer, LogChunk)
        return answer


class Scene:
    def __init__(
        self, server: FakeServer, folder: Path, tasks: asyncio.TaskGroup, **settings: Any
    ) -> None:
        self.server, self.folder = server, folder
        self._tasks, self._settings = tasks, settings

    async def start(self) -> None:
        self.worker = Worker(
            self.folder / "worker",
            name="w1",
            addresses=[("127.0.0.1", self.server.rpc.port)],
            blobs=LocalBlobStore(self.folder / "worker-blobs"),
            **self._settings,
        )
        self.running = self._tasks.create_task(self.worker.run())
        async with asyncio.timeout(30):
            await self.worker.registered.wait()

    async def stop(self) -> None:
        await self.worker.stop(500)
        async with asyncio.timeout(PATIENCE):
            await self.running

    async def restart(self) -> None:
        """Starts the next worker in the folder, which takes over the attempts."""
        self.worker.detach()
        await self.running
        await self.start()

    @property
    def containment(self) -> str:
        warden = self.worker._supervisor.warden
        assert warden is not None
        return warden.containment

    def kill_warden(self) -> None:
        warden = self.worker._supervisor.warden
        assert warden is not None
        os.kill(warden.pid, signal.SIGKILL)


@contextlib.asynccontextmanager
async def scene(
    folder: Path,
    slots: int = 2,
    nodes: Nodes | None = None,
    tls: NodeTls | None = None,
    containment: str = "auto",
    make_relay: Callable[[str], Relay] | None = None,
    offer: Offer | None = None,
) -> AsyncIterator[Scene]:
    """Starts a server and a worker. At the end it stops the worker and its attempts."""
    async with asyncio.TaskGroup() as tasks:
        server = FakeServer(LocalBlobStore(folder / "server-blobs"), tasks, nodes)
        await server.rpc.start("127.0.0.1", 0)
        made = Scene(
            server, folder, tasks, slots=slots, credential="" if tls else "secret", tls=tls,
            containment=containment, make_relay=make_relay, offer=offer,
        )  # fmt: skip
        try:
            await made.start()
            yield made
        finally:
            try:
                await made.stop()
            finally:
                await server.rpc.close()


def play(
    folder: Path,
    story: Callable[[Scene], Awaitable[None]],
    slots: int = 2,
    containment: str = "auto",
    make_relay: Callable[[str], Relay] | None = None,
) -> None:
    async def main() -> None:
        async with scene(folder, slots, containment=containment, make_relay=make_relay) as made:
            await story(made)

    asyncio.run(main())
