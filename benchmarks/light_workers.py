"""Runs many light workers in one process, for `benchmarks.workers`.

A light worker joins with a token and has the connections of a real worker, made by the same code.
It sends the same messages at the same times. It has no warden, so its
attempts have no processes and never end, but a real `LeaseFence` decides when a warden would end
them.
"""

from __future__ import annotations

import asyncio
import contextlib
import logging
import os
from collections.abc import Sequence
from multiprocessing.connection import Connection
from pathlib import Path
from typing import NamedTuple

from grampus.clock import SystemClock
from grampus.cluster.admission import JOIN
from grampus.cluster.join_handler import JOIN_FRAME, JOIN_TIMEOUT
from grampus.cluster.join_token import parse
from grampus.cluster.machine_load import LoadAverage
from grampus.cluster.monitor import keep_registered, worker_key
from grampus.cluster.server_side.key_handler import KEYS
from grampus.domain.cluster.lease import DEFAULT_LEASE_MS
from grampus.domain.definition.version import DEFINITIONS_VERSION
from grampus.domain.run import AttemptState
from grampus.domain.workflow import DEFAULT_GROUP
from grampus.errors import GrampusError, Refused
from grampus.protocol import (
    PROTOCOL_VERSION,
    Ack,
    Assign,
    FindDeleted,
    HasBlob,
    Hello,
    Join,
    Joined,
    Load,
    Message,
    Register,
    Report,
    Sync,
    Synced,
    accept_welcome,
)
from grampus.rpc.certificates import request_key
from grampus.rpc.client import ResponsesOnly, connect
from grampus.rpc.file_limits import raise_file_limit
from grampus.rpc.subject import WORKER, Subject
from grampus.rpc.tls import NodeTls, pinned_tls
from grampus.rpc.tls_folder import TlsFolder
from grampus.rpc.wire.codec import Codec
from grampus.worker.health import SAMPLE_INTERVAL_S, SAMPLES_PER_REPORT
from grampus.worker.output.deleted_runs import PAUSE_S, RESPONSE_TIMEOUT_S
from grampus.worker.server_link import ServerLink
from grampus.worker.server_selection import Address
from grampus.worker.warden.lease_fence import LeaseFence

CPU, MEMORY = 1, 8 << 30
#: How many workers of one process join at the same time, and how many start.
JOINING, STARTING = 20, 4
START_TIMEOUT_S = 120.0
_CLOCK = SystemClock()


class Counts(NamedTuple):
    """The state of the workers of one process."""

    #: Workers that are registered now, and have registered since the time that was asked for.
    registered: int
    #: All registrations so far.
    registrations: int
    attempts: int
    #: Attempts that a warden would have ended, because of their lease or of a `Sync`.
    ended: int


class IdleMachine(LoadAverage):
    """A load that does not change, and costs nothing to measure."""

    def __init__(self) -> None:
        pass

    def sample(self) -> None:
        pass

    def capacity(self) -> tuple[float, int]:
        return 4, MEMORY

    def average(self) -> tuple[int, int]:
        return CPU, MEMORY


class LightWorker:
    """A worker with one slot. It is the `LinkListener` of its link."""

    slots = 1

    def __init__(self, name: str) -> None:
        self.name = name
        #: When it registered, in ms since boot; None while it is not registered.
        self.since: int | None = None
        self.registrations = 0
        self.has_registered = asyncio.Event()
        self.live: set[int] = set()
        self.ended: set[int] = set()
        self._registered_again = asyncio.Event()
        self._session = 0
        self._fence = LeaseFence()
        self._link: ServerLink

    async def run(self, servers: Sequence[Address], tls: NodeTls) -> None:
        name, cluster = self.name, tls.subject.cluster
        hello = Hello(PROTOCOL_VERSION, KEYS, WORKER, name, cluster, "")
        about = {"name": name, "host": name, "pid": 1, "group": DEFAULT_GROUP, "slots": self.slots}
        async with asyncio.TaskGroup() as tasks:
            link = self._link = ServerLink(
                servers, name, cluster, "", self._register, self, tasks, tls,
                ticks=_CLOCK.ticks, leased=True,
                shortest_lease=lambda: DEFAULT_LEASE_MS if self.live else None,
            )  # fmt: skip
            tasks.create_task(link.run_control())
            tasks.create_task(link.run_bulk())
            tasks.create_task(link.run_standby())
            tasks.create_task(self._ask_after_registrations())
            await self.has_registered.wait()
            tasks.create_task(
                keep_registered(
                    worker_key(DEFAULT_GROUP, name), about, servers, lambda: hello, _CLOCK,
                    os.urandom, tls, load=IdleMachine(), workers=lambda: link.workers,
                    shared=link.shared_connection,
                )
            )  # fmt: skip
            while True:
                await asyncio.sleep(SAMPLE_INTERVAL_S * SAMPLES_PER_REPORT)
                if self._session:
                    link.send(Load(self._session, CPU, MEMORY, environments={}))

    async def _ask_after_registrations(self) -> None:
        """Asks for deleted runs, as a worker does that has run anything. One with an attempt also
        uses its bulk connection, as for the output."""
        while True:
            await self._registered_again.wait()
            self._registered_again.clear()
            with contextlib.suppress(GrampusError):
                if self.live:
                    await self._link.request(HasBlob("0" * 64), RESPONSE_TIMEOUT_S)
                await asyncio.sleep(PAUSE_S)
                await self._link.request(FindDeleted(["0" * 26]), RESPONSE_TIMEOUT_S)

    def _register(self) -> Register:
        name = self.name
        return Register(
            name, name, name, name, DEFAULT_GROUP, self.slots, 1, "subreaper", True, name,
            leased=True, endpoints=16, memory=MEMORY, processors=4000,
            definitions=DEFINITIONS_VERSION,
        )  # fmt: skip

    def check_leases(self) -> None:
        self.ended.update(each.n for each in self._fence.check_leases(_CLOCK.ticks()))

    def on_confirmed(self, sent: int) -> None:
        self.check_leases()
        self._fence.confirm(sent)

    def on_registered(self, session: int) -> None:
        self._session, self.since = session, _CLOCK.ticks()
        self.registrations += 1
        self.has_registered.set()
        self._registered_again.set()

    def on_disconnected(self) -> None:
        self.since = None

    def on_messages(self, batch: list[Message]) -> None:
        for message in batch:
            match message:
                case Assign(session, n) if n not in self.live:
                    self.live.add(n)
                    self._fence.add(n, DEFAULT_LEASE_MS)
                    self._link.send(Report(session, n, AttemptState.RUNNING, _CLOCK.now()))
                case Sync(session, revision, next_n, live):
                    self.ended.update(n for n in self.live if n < next_n and n not in live)
                    missing = [n for n in live if n not in self.live]
                    self._link.send(Synced(session, revision, sorted(self.live), missing))

    async def on_request(self, message: Message) -> Message:
        raise Refused("a light worker has no files")


class InstantWorker(LightWorker):
    """Reports the success of each attempt at once."""

    slots = 8

    def _report(self, session: int, n: int) -> None:
        self._link.send(Report(session, n, AttemptState.SUCCEEDED, _CLOCK.now(), 0))

    def on_registered(self, session: int) -> None:
        super().on_registered(session)
        for n in self.live:
            self._report(session, n)

    def on_messages(self, batch: list[Message]) -> None:
        for message in batch:
            match message:
                case Assign(session, n):
                    self.live.add(n)
                    self._report(session, n)
                case Ack(done=done):
                    self.live.difference_update(done)
                case Sync(session, revision, _, live):
                    missing = [n for n in live if n not in self.live]
                    self._link.send(Synced(session, revision, sorted(self.live), missing))


def serve(
    folder: Path,
    servers: list[Address],
    tokens: dict[str, str],
    parent: Connection,
    are_instant: bool,
) -> None:
    """Runs a worker for each name in `tokens`, as long as the parent lives. Answers each time in ms
    since boot that `parent` sends with `Counts`."""
    raise_file_limit()
    logging.basicConfig(filename=folder / "workers.log", format="%(asctime)s %(message)s")
    asyncio.run(_serve(folder, servers, tokens, parent, are_instant))


async def join_all(folder: Path, server: Address, tokens: dict[str, str]) -> list[NodeTls]:
    """Joins the workers of `tokens` over one connection, which saves two handshakes for each."""
    authority = (folder / "0" / "tls" / "ca.pem").read_bytes()
    hello = Hello(PROTOCOL_VERSION, "control", JOIN, "joining", "", "")

    async def join(name: str) -> NodeTls:
        (folder / name).mkdir()
        own, token = TlsFolder(folder / name), parse(tokens[name])
        request = own.request()
        key = request_key(request)
        asked = Join(PROTOCOL_VERSION, token.id, token.secret, WORKER, name, "", (), request, key)
        joined = await connection.request(asked, JOIN_TIMEOUT)
        assert isinstance(joined, Joined)
        own.install(joined.certificate, authority, Subject(joined.cluster, WORKER, name, key))
        return NodeTls(own)

    async with asyncio.TaskGroup() as tasks:
        connection, _ = await connect(
            *server, Codec(Message), ResponsesOnly(), hello, accept_welcome(JOIN_FRAME, "refused"),
            JOIN_TIMEOUT, tasks=tasks, tls=pinned_tls(authority),
        )  # fmt: skip
        try:
            return await asyncio.gather(*map(join, tokens))
        finally:
            connection.close("all have joined")


async def _serve(
    folder: Path,
    servers: list[Address],
    tokens: dict[str, str],
    parent: Connection,
    are_instant: bool,
) -> None:
    workers = [InstantWorker(name) if are_instant else LightWorker(name) for name in tokens]

    def answer() -> None:
        try:
            after = parent.recv()
        except EOFError:
            os._exit(0)
        for worker in workers:
            worker.check_leases()
        parent.send(
            Counts(
                sum(each.since is not None and each.since >= after for each in workers),
                sum(each.registrations for each in workers),
                sum(len(each.live) for each in workers),
                sum(len(each.ended) for each in workers),
            )
        )

    asyncio.get_running_loop().add_reader(parent.fileno(), answer)
    certified, items = [], list(tokens.items())
    for first in range(0, len(items), JOINING):
        certified += await join_all(folder, servers[0], dict(items[first : first + JOINING]))
    async with asyncio.TaskGroup() as tasks:
        for n, (worker, tls) in enumerate(zip(workers, certified, strict=True)):
            tasks.create_task(worker.run(servers, tls))
            if n >= STARTING:
                async with asyncio.timeout(START_TIMEOUT_S):
                    await workers[n - STARTING].has_registered.wait()
