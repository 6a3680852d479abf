"""API with a real log, ledger and blob store. Tests do the work of scheduler and worker."""

from __future__ import annotations

import asyncio
import os
import ssl
from collections.abc import AsyncIterator, Awaitable, Callable, Mapping
from contextlib import asynccontextmanager
from dataclasses import dataclass, field
from pathlib import Path
from typing import Any
from unittest.mock import AsyncMock, Mock

import httpx
import msgspec
from fastapi import FastAPI

from grampus.api.app import create_app
from grampus.api.backend import Backend, WorkerLoad
from grampus.api.http.listener import ApiServer
from grampus.api.run_notifier import RunNotifier
from grampus.clock import SystemClock
from grampus.cluster.server_side.server import ClusterServer
from grampus.consensus.single_node.replica import SingleNodeReplica
from grampus.domain.health.files import FileCheck
from grampus.domain.run import AttemptState, Value
from grampus.errors import NoQuorum
from grampus.ids import run_id
from grampus.ledger import versions
from grampus.ledger.commands import RaiseVersion
from grampus.ledger.keys.reader_pool import KeyReaders
from grampus.ledger.ledger import Ledger
from grampus.ledger.proposer import Proposer
from grampus.ledger.runs.commands import (
    BeginLeadership,
    OpenWorkerSession,
    ReportAttempt,
    StartAttempts,
)
from grampus.ledger.runs.graph_cache import GraphCache
from grampus.ledger.runs.queries.queries import RunQueries
from grampus.ledger.runs.queries.reader_pool import RunReaders
from grampus.protocol import LogChunk, ReadLog
from grampus.scheduler.trusted_clock import TrustedClock
from grampus.scheduler.workers.task_inputs import read_invocation
from grampus.server.api_backend.clock_status import ForwardedClockStatus
from grampus.server.api_backend.explain import LocalExplainer
from grampus.server.api_backend.leader import NoLeaderClient
from grampus.server.api_backend.members import StandaloneCluster
from grampus.server.api_backend.snapshots import Snapshots
from grampus.server.vault.vault import Vault
from grampus.storage.blob_store import LocalBlobStore
from grampus.storage.blob_uploads import BlobFiles
from grampus.storage.data_folder import Identity
from grampus.storage.sqlite import Database

TOKEN = "correct-horse"
BEARER = {"Authorization": f"Bearer {TOKEN}"}
TOKEN_FILE = "/state/token"
#: Timeout in seconds for every step of a test.
PATIENCE = 40.0


@dataclass
class Written:
    """Output that an attempt has written to one stream."""

    data: bytes = b""
    ended: bool = False
    #: Bytes before `begins` are missing.
    begins: int = 0


@dataclass
class Shelf:
    """The logs of all workers, by (task, attempt, stream)."""

    logs: dict[tuple[str, int, str], Written] = field(default_factory=dict)
    #: Error that every read raises, if set.
    fault: Exception | None = None
    #: Maximum size of a piece. Small values divide characters.
    piece: int = 5

    def write(
        self, task: str, text: str | bytes, *, stream: str = "stdout", attempt: int = 1
    ) -> None:
        log = self.logs.setdefault((task, attempt, stream), Written())
        log.data += text.encode() if isinstance(text, str) else text

    def end(self, task: str, attempt: int = 1) -> None:
        for stream in ("stdout", "stderr"):
            self.logs.setdefault((task, attempt, stream), Written()).ended = True

    async def read(self, asked: ReadLog) -> LogChunk:
        if self.fault:
            raise self.fault
        log = self.logs.get((asked.task, asked.attempt, asked.stream), Written())
        start = max(asked.offset, log.begins)
        data = log.data[start : start + min(asked.limit, self.piece)]
        end = log.ended and start + len(data) >= len(log.data)
        return LogChunk(start, data, end, start - asked.offset, len(log.data))


class Standing:
    """Status of the node, which the test sets."""

    def __init__(self, log: SingleNodeReplica) -> None:
        self._log = log
        self.reason = ""
        #: True if the server has lost the majority.
        self.cut_off = False
        self.is_catching_up = False
        self.loads: dict[int, WorkerLoad] = {}

    def not_ready_reason(self) -> str:
        return self.reason

    def not_voting_reason(self):
        return "this server is catching up" if self.is_catching_up else ""

    def keys_not_ready_reason(self) -> str:
        return ""

    def applied_index(self) -> int:
        return self._log.applied_index

    def proposals_in_flight(self) -> int:
        return self._log.in_flight

    def connected(self) -> Mapping[int, WorkerLoad]:
        return self.loads

    async def barrier(self) -> None:
        if self.cut_off:
            raise NoQuorum("there is no leader")
        await self._log.read_barrier()

    async def presence(self) -> Mapping[int, WorkerLoad]:
        return self.loads


class Entropy:
    """Returns the bytes 1, 2, 3, ... instead of random ones."""

    def __init__(self) -> None:
        self._count = 0

    def __call__(self, size: int) -> bytes:
        self._count += 1
        return self._count.to_bytes(4, "little").ljust(size, b"\0")[:size]


@dataclass
class Node:
    app: FastAPI
    client: httpx.AsyncClient
    proposer: Proposer
    reads: RunReaders
    notifier: RunNotifier
    shelf: Shelf
    status: Standing
    blobs: LocalBlobStore
    folder: Path
    epoch: int = 0
    session: int = 0

    async def apply(self, definition: dict[str, Any]) -> dict[str, Any]:
        answer = await self.client.post("/api/v1/workflows", json={"definition": definition})
        assert answer.status_code == 200, answer.text
        applied: dict[str, Any] = answer.json()
        return applied

    async def start(self, workflow: str, **body: Any) -> str:
        answer = await self.client.post("/api/v1/runs", json={"workflow": workflow, **body})
        assert answer.status_code == 202, answer.text
        id: str = answer.json()["id"]
        return id

    async def staff(self) -> None:
        """Begins a leadership and registers a worker."""
        self.epoch, self.session = await self.proposer.propose(  # type: ignore[assignment]
            BeginLeadership(1, "n1", 1),
            OpenWorkerSession(1, "w1", "i1", "m1", "b1", True, "default", 8),
        )

    async def begin(self, run: str, index: int = 0, attempt: int = 1) -> int:
        """Starts one attempt and returns its number."""
        at = SystemClock().now() + 3_600_000
        (numbers,) = await self.proposer.propose(
            StartAttempts(at, self.epoch, self.session, run, [(index, attempt)])
        )
        assert isinstance(numbers, list), numbers
        return int(numbers[0])

    async def finish(
        self, n: int, state: AttemptState = AttemptState.SUCCEEDED, *, output: Value | None = None,
        stdout: int = 0, stderr: int = 0,
    ) -> None:  # fmt: skip
        now = SystemClock().now() + 3_600_000
        (answer,) = await self.proposer.propose(
            ReportAttempt(now, self.session, n, state, now, 0, "", (), output, stdout, stderr)
        )
        assert answer == "done", answer


def alone(log: SingleNodeReplica, ledger: Ledger, snapshots: Snapshots) -> StandaloneCluster:
    identity = Identity("c1", "h1", "n1", "machine", "place")
    return StandaloneCluster(
        "n1",
        "127.0.0.1:8470",
        identity,
        log,
        lambda: ledger.apply_version,
        snapshots,
        lambda: "",
        Mock(check=AsyncMock(return_value=FileCheck()), lost=0),
    )


@asynccontextmanager
async def a_node(
    folder: Path,
    version: int | None = None,
    adjust: Callable[[Backend], Backend] = lambda same: same,
) -> AsyncIterator[Node]:
    """The ledger has the newest apply version, unless you pass `version`."""
    for part in ("ledger", "log"):
        (folder / part).mkdir(exist_ok=True)
    ledger = Ledger(folder / "ledger" / "ledger.db")
    log = await SingleNodeReplica.open(folder / "log", ledger)
    log.check_commands = ledger.check_apply_version
    proposer, reads, notifier = (
        Proposer(log),
        RunReaders(folder / "ledger" / "ledger.db"),
        RunNotifier(),
    )
    await proposer.propose(RaiseVersion(1, version or versions.newest()))
    log.subscribe(notifier.on_commit)
    key_reads = KeyReaders(folder / "ledger" / "ledger.db")
    keys = ClusterServer(log, key_reads, SystemClock(), "h1", os.urandom)
    shelf, status, blobs = Shelf(), Standing(log), LocalBlobStore(folder / "blobs")
    clock = TrustedClock(SystemClock())
    loop_reader = Database.open(folder / "ledger" / "ledger.db", readonly=True)
    backend = Backend(
        vault=Vault(folder, RunQueries(loop_reader, GraphCache()), proposer, clock),
        explain=LocalExplainer(reads, lambda: None, shelf.read, clock),
        propose=proposer.propose,
        reads=reads,
        read_invocation=lambda run, task: reads.query(read_invocation, run, task),
        blobs=BlobFiles(blobs),
        read_log=shelf.read,
        status=status,
        connected_workers=status.presence,
        clock=clock,
        clock_status=ForwardedClockStatus(lambda: True, clock, NoLeaderClient()),
        entropy=Entropy(),
        cluster=alone(log, ledger, Snapshots(folder / "snapshots", ledger.snapshot, blobs)),
        keys=keys,
        keep_alive=keys.keep_alive,
        barrier=status.barrier,
    )
    log.subscribe(backend.run_counts.on_commit)
    app = create_app(
        adjust(backend), notifier, token=TOKEN, listen="127.0.0.1", token_file=TOKEN_FILE
    )
    transport = httpx.ASGITransport(app, raise_app_exceptions=False)
    try:
        async with httpx.AsyncClient(
            transport=transport, base_url="http://localhost:8470", headers=BEARER
        ) as client:
            yield Node(app, client, proposer, reads, notifier, shelf, status, blobs, folder)
    finally:
        reads.close()
        loop_reader.close()
        key_reads.close()
        await log.close()
        ledger.close()


def play(
    folder: Path,
    scenario: Callable[[Node], Awaitable[None]],
    version: int | None = None,
    patience: float = PATIENCE,
) -> None:
    """Runs the scenario with a new node, and calls the application without a socket."""

    async def go() -> None:
        async with a_node(folder, version) as node:
            await asyncio.wait_for(scenario(node), patience)

    asyncio.run(go())


def play_live(
    folder: Path,
    scenario: Callable[[Node, httpx.AsyncClient], Awaitable[None]],
    tls: ssl.SSLContext | None = None,
    version: int | None = None,
) -> None:
    """Like `play`, but over a real socket, which streams need."""

    async def go() -> None:
        async with a_node(folder, version) as node, asyncio.TaskGroup() as tasks:
            server = ApiServer(node.app, "127.0.0.1", 0, tls)
            await server.start()
            tasks.create_task(server.run())
            try:
                # Loading the certificates of the system is slow.
                async with httpx.AsyncClient(
                    base_url=server.url, headers=BEARER, verify=tls is not None
                ) as client:
                    await asyncio.wait_for(scenario(node, client), PATIENCE)
            finally:
                await asyncio.wait_for(server.stop(), PATIENCE)

    asyncio.run(go())


def shell(name: str, *tasks: str, **fields: Any) -> dict[str, Any]:
    """Returns a definition with independent shell tasks."""
    action = {"type": "shell", "command": "true"}
    made = [{"name": task, "action": dict(action)} for task in tasks or ("one",)]
    return {"name": name, "tasks": made, **fields}


def problem_of(answer: httpx.Response, status: int, kind: str) -> dict[str, Any]:
    """Checks the form of a problem document and returns it."""
    assert answer.status_code == status, answer.text
    assert answer.headers["content-type"] == "application/problem+json"
    document: dict[str, Any] = answer.json()
    assert document["type"] == f"urn:grampus:problem:{kind}"
    assert document["status"] == status
    assert document["title"]
    assert document["detail"]
    assert document["instance"] == answer.request.url.raw_path.decode().partition("?")[0]
    return document


def json_value(value: object) -> Value:
    data = msgspec.json.encode(value)
    return Value("json", data, None, len(data))


def an_id(number: int) -> str:
    return run_id(number.to_bytes(8, "big"))
