"""Server for tests of the client and the command line, with the real API and the real ledger.

It has no log, scheduler or worker. Commands are applied immediately, and `Puppet` runs the tasks.
"""

from __future__ import annotations

import asyncio
import json
import os
import threading
from collections.abc import Callable, Iterator, Mapping, Sequence
from contextlib import contextmanager
from functools import cache
from pathlib import Path

import pytest
import typer

from grampus.api.app import create_app
from grampus.api.backend import Backend, GatewayStatus, WorkerLoad
from grampus.api.http.listener import ApiServer
from grampus.api.run_notifier import RunNotifier
from grampus.cli import main as cli
from grampus.clock import SystemClock
from grampus.cluster.server_side.server import ClusterServer
from grampus.consensus.interfaces import Listener
from grampus.domain.health.files import FileCheck
from grampus.domain.run import FINAL_RUN, AttemptState, TaskState, Value
from grampus.errors import NoQuorum, Refused
from grampus.ledger import versions
from grampus.ledger.commands import RaiseVersion
from grampus.ledger.keys.reader_pool import KeyReaders
from grampus.ledger.ledger import Ledger
from grampus.ledger.proposer import Proposer
from grampus.ledger.runs.commands import (
    BeginLeadership,
    Command,
    OpenWorkerSession,
    Refusal,
    ReportAttempt,
    StartAttempts,
    encode_command,
)
from grampus.ledger.runs.graph_cache import GraphCache
from grampus.ledger.runs.queries.queries import RunQueries
from grampus.ledger.runs.queries.reader_pool import RunReaders
from grampus.protocol import LogChunk, ReadLog, ServiceTraffic
from grampus.scheduler.trusted_clock import TrustedClock
from grampus.sdk.http.discovery import publish
from grampus.server.api_backend.clock_status import ForwardedClockStatus
from grampus.server.api_backend.explain import LocalExplainer
from grampus.server.api_backend.leader import NoLeaderClient
from grampus.server.api_backend.snapshots import Snapshots
from grampus.server.vault.vault import Vault
from grampus.storage.blob_store import LocalBlobStore
from grampus.storage.blob_uploads import BlobFiles
from grampus.storage.sqlite import Database

TOKEN = "token-of-the-test"
# Tests call hundreds of commands in one process. Typer takes longer to build most than they run.
typer.main.get_command = cache(typer.main.get_command)


async def no_barrier() -> None:
    """Returns immediately, because the ledger is always up to date."""


class NoCluster:
    """Shows a server with the `others`, and rejects every operation on the cluster."""

    def __init__(self, snapshots: Snapshots, ledger: Ledger) -> None:
        self.snapshot = snapshots.snapshot
        self._ledger = ledger
        #: Addresses of other servers.
        self.others: list[str] = []

    async def request(self, action: str, name: str, accepts_loss: bool = False) -> bytes:
        if action == "status":
            return self._status()
        raise Refused("there is no cluster")

    async def check_files(self) -> FileCheck:
        return FileCheck()

    def _status(self) -> bytes:
        members = [
            {"name": f"n{n}", "id": str(n), "address": at, "role": "voter", "state": "follows"}
            for n, at in enumerate(["127.0.0.1:1", *self.others], 1)
        ]
        status = {"cluster": "c1", "history": "h1", "server": "n1", "leader": "n1", "led": 1}
        numbers = {"term": 1, "commit": 1, "applied": 1, "can_lose": 0}
        numbers["apply_version"] = self._ledger.apply_version
        status["held_back"] = ["n1"]
        return json.dumps({**status, **numbers, "members": members, "advice": []}).encode()

    async def make_token(
        self, role: str, name: str, life: int, group: str = "", reusable: bool = False
    ) -> tuple[str, int]:
        raise Refused("there is no cluster")


class NodeStatus:
    def not_ready_reason(self) -> str:
        return ""

    def not_voting_reason(self):
        return "this server is catching up"

    def keys_not_ready_reason(self) -> str:
        return ""

    def applied_index(self) -> int:
        return 0

    def proposals_in_flight(self) -> int:
        return 0

    def connected(self) -> Mapping[int, WorkerLoad]:
        return {1: WorkerLoad(cpu=12, memory=2**31)}

    async def presence(self) -> Mapping[int, WorkerLoad]:
        return self.connected()


class _Direct:
    """Replica without a log, which applies commands immediately."""

    is_leader, term, applied_index, in_flight = True, 1, 0, 0

    def __init__(self, node: Node) -> None:
        self._node = node
        self.subscribe = node.subscribe

    async def propose(self, commands: Sequence[bytes]) -> list[object]:
        self._node._ledger.check_apply_version(commands)
        return await asyncio.to_thread(self._node.apply, commands)

    #: The node ends sessions with it.
    propose_as_leader = propose

    async def read_barrier(self) -> None:
        if self._node.cut_off:
            raise NoQuorum("nobody else answers")

    confirm_leadership = read_barrier


class Node:
    """Serves from its own thread until the `with` block ends."""

    def __init__(self, folder: Path, port: int = 0, version: int | None = None) -> None:
        """The ledger has the newest apply version, unless you pass `version`."""
        self._folder = folder
        self._ledger = Ledger(folder / "ledger.db")
        raised = encode_command(RaiseVersion(1, version or versions.newest()))
        self._ledger.apply(self._ledger.applied_index + 1, 1, [raised])
        self._lock = threading.Lock()
        self.blobs = LocalBlobStore(folder / "blobs")
        self.reads = RunReaders(folder / "ledger.db")
        self.logs: dict[tuple[str, str, int, str], bytes] = {}
        self.notifier = RunNotifier()
        self._listeners: list[Listener] = []
        self._key_reads = KeyReaders(folder / "ledger.db")
        self.keys = ClusterServer(_Direct(self), self._key_reads, SystemClock(), "h1", os.urandom)
        #: True if the server has no majority, so that read barriers fail.
        self.cut_off = False
        self.cluster = NoCluster(Snapshots(folder, self._copy_ledger, self.blobs), self._ledger)
        self._port = port
        #: Names of servers without whose copies no log can be read.
        self.silent: list[str] = []
        #: The gateway of this server. There is no process behind it.
        self.gateway = GatewayStatus()
        #: How requests to all services went; None if there is no leader.
        self.traffic: ServiceTraffic | None = ServiceTraffic()
        self._clock = SystemClock()
        self.loop = asyncio.new_event_loop()
        self._started = threading.Event()
        self.url = ""

    def _copy_ledger(self, file: Path) -> None:
        with self._lock:
            self._ledger.snapshot(file)

    def command(self, command: Command) -> object:
        """Applies a command. Can be called from any thread."""
        (answer,) = self.apply([encode_command(command)])
        return answer

    def apply(self, commands: Sequence[bytes]) -> list[object]:
        with self._lock:
            index = self._ledger.applied_index + 1
            answers, facts = self._ledger.apply(index, 1, commands)
        self.loop.call_soon_threadsafe(self.notifier.on_commit, index, facts)
        for listener in self._listeners:
            self.loop.call_soon_threadsafe(listener, index, facts)
        return answers

    def subscribe(self, listener: Listener) -> None:
        self._listeners.append(listener)

    def ask(self, query: object) -> object:
        """Awaits a query on the thread of the server. For calls from other threads."""
        return asyncio.run_coroutine_threadsafe(query, self.loop).result(10)  # type: ignore[arg-type]

    async def _propose(self, *commands: Command) -> list[object | Refusal]:
        proposer = Proposer(_Direct(self))  # type: ignore[arg-type]
        return [(await proposer.propose(command))[0] for command in commands]

    async def _read_log(self, asked: ReadLog) -> LogChunk:
        log = self.logs.get((asked.run, asked.task, asked.attempt, asked.stream), b"")
        if self.silent:
            return LogChunk(asked.offset, b"", False, is_copy=True, silent=self.silent)
        data = log[asked.offset : asked.offset + asked.limit]
        times = [(len(log), 1_000_000_000_000)] if asked.times else []
        return LogChunk(asked.offset, data, not data, size=len(log), times=times)

    async def _read_traffic(self, service: str, span: int = 0) -> ServiceTraffic | None:
        return self.traffic

    async def _serve(self) -> None:
        clock = TrustedClock(self._clock)
        loop_reader = Database.open(self._folder / "ledger.db", readonly=True)
        queries = RunQueries(loop_reader, GraphCache())
        self.vault = Vault(self._folder, queries, Proposer(_Direct(self)), self._clock)  # type: ignore[arg-type]
        backend = Backend(
            vault=self.vault,
            propose=self._propose,
            reads=self.reads,
            blobs=BlobFiles(self.blobs),
            read_log=self._read_log,
            explain=LocalExplainer(
                self.reads, lambda: None, self._read_log, TrustedClock(self._clock)
            ),
            status=NodeStatus(),
            connected_workers=NodeStatus().presence,
            clock=clock,
            clock_status=ForwardedClockStatus(lambda: True, clock, NoLeaderClient()),
            entropy=os.urandom,
            cluster=self.cluster,
            keys=self.keys,
            keep_alive=self.keys.keep_alive,
            barrier=no_barrier,
            gateway=lambda: self.gateway,
            service_traffic=self._read_traffic,
        )
        app = create_app(backend, self.notifier, token=TOKEN, listen="127.0.0.1")
        self.backend = app.state.shared.backend
        self.server = ApiServer(app, "127.0.0.1", self._port)
        await self.server.start()
        self.url = self.server.url
        async with asyncio.TaskGroup() as tasks:
            keys = tasks.create_task(self.keys.run())
            self._started.set()
            await self.server.run()
            keys.cancel()
        loop_reader.close()

    def __enter__(self) -> Node:
        self._thread = threading.Thread(target=self.loop.run_until_complete, args=[self._serve()])
        self._thread.start()
        assert self._started.wait(10)
        return self

    def __exit__(self, *_: object) -> None:
        stopping = asyncio.run_coroutine_threadsafe(self.server.stop(), self.loop)
        self._thread.join(10)
        self.loop.run_until_complete(asyncio.wrap_future(stopping, loop=self.loop))
        self.loop.run_until_complete(self.loop.shutdown_default_executor())
        self.loop.close()
        self.reads.close()
        self._key_reads.close()
        self._ledger.close()


#: Returns stderr, final state and result for a task and the number of its attempt.
Play = Callable[[str, int], tuple[str, AttemptState, Value | None]]


def all_succeed(task: str, attempt: int) -> tuple[str, AttemptState, Value | None]:
    return f"{task} was here\n", AttemptState.SUCCEEDED, None


class Puppet:
    """Replaces scheduler and worker: runs all due tasks with the outcome that `play` returns."""

    def __init__(
        self,
        node: Node,
        play: Play,
        slots: int = 4,
        while_running: Callable[[str], None] = lambda task: None,
    ) -> None:
        """`while_running` is called with the name of a task while its attempt runs, which ends when
        the function returns."""
        self._node = node
        self._play = play
        self._clock = SystemClock()
        self._while_running = while_running
        now = self._clock.now()
        self._epoch = node.command(BeginLeadership(now, "n1", 1))
        opened = OpenWorkerSession(now, "w1", "i1", "m1", "b1", True, "default", slots)
        self._session = node.command(opened)
        self._stop = threading.Event()

    def run(self, run: str) -> None:
        while not self._stop.wait(0.01):
            view = self._node.ask(self._node.reads.query(RunQueries.run, run))
            if view is not None and view.state in FINAL_RUN:  # type: ignore[attr-defined]
                return
            self._round(run)

    def _round(self, run: str) -> None:
        now = self._clock.now()
        for task in self._node.ask(self._node.reads.query(RunQueries.tasks, run)):  # type: ignore[attr-defined]
            due = task.state in (TaskState.READY, TaskState.RETRYING) and (task.due or 0) <= now
            if not due:
                continue
            attempt = len(task.attempts) + 1
            now = self._clock.now()
            start = StartAttempts(now, self._epoch, self._session, run, [(task.index, attempt)])  # type: ignore[arg-type]
            numbers = self._node.command(start)
            if isinstance(numbers, Refusal):
                continue
            self._attempt(run, task.name, attempt, numbers[0])  # type: ignore[index]

    def _attempt(self, run: str, task: str, attempt: int, n: int) -> None:
        stderr, end, value = self._play(task, attempt)
        data = stderr.encode()
        self._report(n, AttemptState.RUNNING, 0, "", None)
        self._while_running(task)
        self._node.logs[run, task, attempt, "stderr"] = data
        error = stderr.splitlines()[-1] if stderr and end != AttemptState.SUCCEEDED else ""
        self._report(n, end, len(data), error, value)

    def _report(
        self, n: int, state: AttemptState, written: int, error: str, value: Value | None
    ) -> None:
        now = self._clock.now()
        code = {AttemptState.SUCCEEDED: 0, AttemptState.FAILED: 3}.get(state)
        report = ReportAttempt(
            now,
            self._session,
            n,
            state,
            now,
            code,
            error,
            (),
            value,
            0,
            written,  # type: ignore[arg-type]
        )
        self._node.command(report)

    @contextmanager
    def playing(self, pick: Callable[[], str | None]) -> Iterator[None]:
        """Waits on a thread until `pick` returns the ID of a run, and runs its tasks."""

        def work() -> None:
            while not self._stop.wait(0.01):
                if run := pick():
                    self.run(run)
                    return

        thread = threading.Thread(target=work)
        thread.start()
        try:
            yield
        finally:
            self._stop.set()
            thread.join(10)


def newest(node: Node) -> Callable[[], str | None]:
    def pick() -> str | None:
        found = node.ask(node.reads.query(RunQueries.resolve_run, "last"))
        return found[0] if found else None  # type: ignore[index]

    return pick


#: Runs a command with these arguments. Returns exit code, stdout and stderr.
Call = Callable[..., tuple[int, str, str]]


def caller(captured: pytest.CaptureFixture[str] | pytest.CaptureFixture[bytes]) -> Call:
    def text(said: str | bytes) -> str:
        return said if isinstance(said, str) else said.decode()

    def call(*arguments: str) -> tuple[int, str, str]:
        captured.readouterr()
        with pytest.raises(SystemExit) as left:
            cli.main(list(arguments))
        out, err = captured.readouterr()
        assert isinstance(left.value.code, int)
        return left.value.code, text(out), text(err)

    return call


@contextmanager
def found(folder: Path, patch: pytest.MonkeyPatch, version: int | None = None) -> Iterator[Node]:
    """Starts a node that commands find, and clears all variables that name another one."""
    for name in list(os.environ):
        if name.startswith("GRAMPUS_"):
            patch.delenv(name)
    patch.setenv("GRAMPUS_STATE", str(folder / "state"))
    patch.setenv("XDG_CONFIG_HOME", str(folder / "etc"))
    with published(folder, folder / "state", version) as node:
        yield node


@contextmanager
def published(folder: Path, state: Path, version: int | None = None) -> Iterator[Node]:
    """Starts a node that clients with this state folder find."""
    with Node(folder, version=version) as node:
        publish(state, node.url, TOKEN, os.getpid())
        yield node
