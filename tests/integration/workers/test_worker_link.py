"""The connections of a worker to three servers of which one leads, over loopback."""

from __future__ import annotations

import asyncio
import itertools
import selectors
import time
from collections.abc import Callable, Coroutine
from contextlib import suppress
from pathlib import Path
from typing import Any
from unittest.mock import ANY, AsyncMock, Mock

import pytest

from grampus.clock import SystemClock
from grampus.domain.cluster.pace import MAX_BUSY_S, PING_INTERVAL_S, WorkerPace
from grampus.domain.definition.version import DEFINITIONS_VERSION
from grampus.errors import GrampusError, ServerUnreachable
from grampus.protocol import (
    HELLO_FRAME,
    Forget,
    HasBlob,
    Hello,
    Left,
    Load,
    Message,
    Ping,
    Pong,
    RedirectToLeader,
    Register,
)
from grampus.rpc.client import ForeignServer
from grampus.rpc.server import Server
from grampus.rpc.wire.calls import RequestTimedOut
from grampus.rpc.wire.codec import Codec
from grampus.scheduler.core.inputs import SchedulerInput, WorkerConnected, WorkerGone
from grampus.scheduler.workers.blob_handler import BlobHandler
from grampus.scheduler.workers.connections import (
    MAX_REGISTERING,
    StandaloneDirectory,
    WorkerConnections,
)
from grampus.scheduler.workers.reports import ReportWriter
from grampus.storage.blob_store import LocalBlobStore
from grampus.worker import server_link
from grampus.worker.link.bulk import BulkConnection
from grampus.worker.server_link import ServerLink
from grampus.worker.staging import blob_transfer
from tests.support.waiting import PATIENCE
from tests.support.waiting_async import until

SESSION = 7


class Clock:
    def now(self) -> int:
        return 1

    def ticks(self) -> int:
        return 1


class Proposer:
    async def propose(self, *commands: Any) -> list[object]:
        return [SESSION for _ in commands]


class FakeLeadership:
    """The leadership of one of the servers. All of them know which one leads."""

    def __init__(self, cluster: FakeCluster, number: int) -> None:
        self._cluster = cluster
        self._number = number
        self.events: list[SchedulerInput] = []

    @property
    def is_open(self) -> bool:
        return self._cluster.leader == self._number

    async def wait_open(self) -> bool:
        return self.is_open

    async def confirm_leadership(self) -> bool:
        return self.is_open and self._cluster.majority

    def add_inputs(self, inputs: Any) -> None:
        self.events.extend(inputs)


class FakeAddresses:
    """The addresses that all servers know."""

    def __init__(self, cluster: FakeCluster) -> None:
        self._cluster = cluster

    def leader(self) -> str:
        cluster = self._cluster
        if cluster.invalid_leader or cluster.leader is None or not cluster.names_leader:
            return cluster.invalid_leader
        return f"127.0.0.1:{cluster.ports[cluster.leader]}"

    def servers(self) -> tuple[str, ...]:
        return tuple(f"127.0.0.1:{port}" for port in self._cluster.ports)


class PauseCounter(selectors.DefaultSelector):
    """Adds up how long the event loop chooses to wait, which a busy machine doesn't change."""

    seconds = 0.0

    def select(self, timeout=None):
        begun = time.monotonic()
        ready = super().select(timeout)
        if not ready:
            self.seconds += min(time.monotonic() - begun, timeout or 0)
        return ready


class PausingLoop(asyncio.SelectorEventLoop):
    def __init__(self):
        self.pauses = PauseCounter()
        super().__init__(self.pauses)


class FakeCluster:
    """Three servers, and a worker that knows some of them."""

    def __init__(self, blobs: LocalBlobStore, tasks: asyncio.TaskGroup) -> None:
        self.blobs = blobs
        self.tasks = tasks
        self.leader: int | None = None
        self.names_leader = True
        self.ports: list[int] = []
        self.leaderships: list[FakeLeadership] = []
        self.handlers: list[WorkerConnections] = []
        self.servers: list[Server[Message]] = []
        self.registered = asyncio.Event()
        #: When the confirmed keep-alives were sent, in ms since boot.
        self.confirmed: list[int] = []
        self.loops: list[asyncio.Task[None]] = []
        #: True if a majority confirms the leadership.
        self.majority = True
        #: What the servers send in place of the leader's address, if set.
        self.invalid_leader = ""

    async def build(self) -> None:
        for number in range(3):
            proposer: Any = Proposer()
            handler = WorkerConnections(
                f"s{number}", "cluster", lambda hello: hello.credential == "secret", proposer,
                ReportWriter(proposer, Clock()), BlobHandler(self.blobs), Clock(),
                FakeAddresses(self),
            )  # fmt: skip
            leadership = handler.leadership = FakeLeadership(self, number)
            self.leaderships.append(leadership)
            self.handlers.append(handler)
            self.servers.append(self._server(handler))
            await self.servers[-1].start("127.0.0.1", 0)
            self.ports.append(self.servers[-1].port)

    def _server(self, handler: WorkerConnections) -> Server[Message]:
        return Server(
            Codec(Message), handler, handler.greet, self.tasks,
            on_opened=handler.on_opened, hello_limit=HELLO_FRAME,
        )  # fmt: skip

    def link(self, *servers: int, leased: bool = False) -> ServerLink:
        addresses = [("127.0.0.1", self.ports[number]) for number in servers]
        link = ServerLink(
            addresses, "w1", "", "secret", self._register, self, self.tasks,
            ticks=SystemClock().ticks, leased=leased,
        )  # fmt: skip
        self.loops += [
            self.tasks.create_task(link.run_control()),
            self.tasks.create_task(link.run_bulk()),
            self.tasks.create_task(link.run_standby()),
        ]
        return link

    def _register(self) -> Register:
        return Register(
            "w1", "i", "m", "b", "default", 1, 1, "group", True, definitions=DEFINITIONS_VERSION
        )

    def elect(self, leader: int | None) -> None:
        before, self.leader = self.leader, leader
        if before is not None:
            self.registered.clear()
            self.handlers[before].disconnect_all("this server is no longer the leader")

    async def settled(self, leader: int) -> float:
        """Waits for both connections to `leader`. Returns the seconds of all pauses until the
        registration."""
        pauses = asyncio.get_running_loop().pauses
        begun = pauses.seconds
        async with asyncio.timeout(PATIENCE):
            await self.registered.wait()
            taken = pauses.seconds - begun
            assert (
                WorkerConnected(SESSION, definitions=ANY, offer=ANY)
                in self.leaderships[leader].events
            )
        for _ in range(500):
            if "w1" in self.handlers[leader]._bulk:
                return taken
            await asyncio.sleep(0.01)
        raise AssertionError("the bulk connection has not followed")

    # LinkListener

    def on_confirmed(self, sent: int) -> None:
        self.confirmed.append(sent)

    def on_registered(self, session: int) -> None:
        assert session == SESSION
        self.registered.set()

    def on_messages(self, batch: list[Message]) -> None:
        return

    async def on_request(self, message: Message) -> Message:
        raise AssertionError(message)

    def on_disconnected(self) -> None:
        self.registered.clear()


def play(
    blobs: LocalBlobStore, scenario: Callable[[FakeCluster], Coroutine[Any, Any, None]]
) -> None:
    """Runs a scenario, then stops the link and the servers."""

    async def main() -> None:
        async with asyncio.TaskGroup() as tasks:
            cluster = FakeCluster(blobs, tasks)
            await cluster.build()
            try:
                await scenario(cluster)
            finally:
                for loop in cluster.loops:
                    loop.cancel()
                for server in cluster.servers:
                    await server.close()

    with asyncio.Runner(loop_factory=PausingLoop) as runner:
        runner.run(main())


@pytest.fixture
def any_connection_lasts(monkeypatch: pytest.MonkeyPatch) -> None:
    """No connection is so short that the next one is delayed."""
    monkeypatch.setattr(server_link, "MIN_CONNECTION_S", 0.0)


@pytest.fixture
def blobs(tmp_path: Path) -> LocalBlobStore:
    return LocalBlobStore(tmp_path / "blobs")


def test_a_server_of_a_restored_cluster_counts_as_a_rejection(
    blobs: LocalBlobStore, monkeypatch: pytest.MonkeyPatch
) -> None:
    async def connect(*args: object, **options: object) -> None:
        raise ForeignServer("its certificate was issued by another authority")

    async def scenario(cluster: FakeCluster) -> None:
        link = cluster.link(0)
        await until(lambda: link.rejected_ms > 0)

    monkeypatch.setattr(server_link, "connect", connect)
    play(blobs, scenario)


@pytest.mark.usefixtures("any_connection_lasts")
@pytest.mark.parametrize("has_moved", [True, False])
def test_a_new_address_of_the_worker_replaces_its_bulk_connection(blobs, has_moved):
    async def scenario(cluster):
        cluster.elect(0)
        link = cluster.link(0)
        await link.request(HasBlob("0" * 64), PATIENCE)
        old = link._bulk.connection
        if has_moved:
            old.local_host = "127.0.0.9"
        cluster.registered.clear()
        link.reregister("a test")
        await cluster.settled(0)
        assert old.closed == has_moved
        await until(lambda: link._bulk.is_open)
        await link.request(HasBlob("0" * 64), PATIENCE)

    play(blobs, scenario)


def test_a_bulk_connection_without_responses_is_replaced(blobs, monkeypatch):
    async def scenario(cluster):
        cluster.elect(0)
        link = cluster.link(0)
        await link.request(HasBlob("0" * 64), PATIENCE)
        old = link._bulk.connection
        old._transport.pause_reading()
        for silence_s, is_closed in ((3600, False), (0.015, True)):
            monkeypatch.setattr("grampus.worker.link.bulk.MAX_SILENCE_S", silence_s)
            with pytest.raises(TimeoutError):
                await link.request(HasBlob("0" * 64), 0.01)
            assert old.closed == is_closed
        await until(lambda: link._bulk.is_open)
        await link.request(HasBlob("0" * 64), PATIENCE)

    play(blobs, scenario)


@pytest.mark.parametrize("between", [None, Left(), GrampusError("refused")])
def test_a_slow_piece_is_not_cut_off_by_the_requests_behind_it(between):
    async def scenario():
        bulk, connection = BulkConnection(Mock(), Mock(), Mock()), Mock()
        clock = asyncio.get_running_loop().time = Mock(return_value=1000.0)

        async def send(seconds, outcome):
            def request(*arguments):
                clock.return_value += seconds
                return AsyncMock(side_effect=[outcome])()

            connection.request = request
            with suppress(GrampusError):
                await bulk._send(connection, HasBlob("0" * 64), seconds)

        await send(blob_transfer.RESPONSE_TIMEOUT_S - 1, RequestTimedOut())
        assert not connection.close.called
        if between is not None:
            await send(0, between)
        await send(1, RequestTimedOut())
        assert connection.close.called == (between is None)

    asyncio.run(scenario())


def test_another_server_names_the_leader(blobs: LocalBlobStore) -> None:
    async def scenario(cluster: FakeCluster) -> None:
        cluster.elect(2)
        link = cluster.link(0)
        assert await cluster.settled(2) < 1
        # The bulk connection works there too.
        await link.request(HasBlob("0" * 64), 5)

    play(blobs, scenario)


@pytest.mark.usefixtures("any_connection_lasts")
@pytest.mark.parametrize("names_leader", [True, False])
def test_it_registers_at_the_next_leader_within_a_few_hundred_ms(
    blobs: LocalBlobStore, names_leader: bool
) -> None:
    async def scenario(cluster: FakeCluster) -> None:
        cluster.names_leader = names_leader
        cluster.elect(0)
        cluster.link(0, 1, 2)
        await cluster.settled(0)
        cluster.elect(None)
        await asyncio.sleep(0.7)
        cluster.elect(1)
        assert await cluster.settled(1) < 0.5
        assert cluster.leaderships[0].events == [
            WorkerConnected(SESSION, definitions=ANY, offer=ANY)
        ]

    play(blobs, scenario)


@pytest.mark.usefixtures("any_connection_lasts")
def test_it_learns_addresses_of_servers_that_were_not_configured(blobs: LocalBlobStore) -> None:
    async def scenario(cluster: FakeCluster) -> None:
        cluster.elect(0)
        cluster.link(0)
        await cluster.settled(0)
        cluster.leader = 2
        await cluster.servers[0].close()
        cluster.registered.clear()
        assert await cluster.settled(2) < 0.5

    play(blobs, scenario)


def test_the_log_says_where_a_worker_is_registered_again(
    blobs: LocalBlobStore, caplog: pytest.LogCaptureFixture
) -> None:
    caplog.set_level("INFO", "grampus")

    async def scenario(cluster: FakeCluster) -> None:
        for leader in (0, 1):
            cluster.elect(leader)
            if not leader:
                cluster.link(0, 1, 2)
            await cluster.settled(leader)
            assert f"registered at 127.0.0.1:{cluster.ports[leader]}, which leads" in caplog.text

    play(blobs, scenario)


@pytest.mark.usefixtures("any_connection_lasts")
def test_it_leaves_a_closed_server_immediately(blobs: LocalBlobStore) -> None:
    async def scenario(cluster: FakeCluster) -> None:
        cluster.names_leader = False
        cluster.elect(0)
        cluster.link(0, 1, 2)
        await cluster.settled(0)
        cluster.leader = 2
        await cluster.servers[0].close()
        cluster.registered.clear()
        assert await cluster.settled(2) < 0.5
        assert WorkerGone(SESSION, 1) in cluster.leaderships[0].events

    play(blobs, scenario)


def test_it_leaves_a_leader_that_does_not_respond(blobs: LocalBlobStore) -> None:
    async def scenario(cluster: FakeCluster) -> None:
        cluster.elect(0)
        cluster.link(0, 1)
        await cluster.settled(0)

        async def never(connection: Any, message: Message) -> Message:
            await asyncio.Event().wait()
            raise AssertionError

        cluster.handlers[0].on_request = never  # type: ignore[method-assign]
        cluster.leader = 1
        cluster.registered.clear()
        assert await cluster.settled(1) < PING_INTERVAL_S + MAX_BUSY_S + 1

    play(blobs, scenario)


def test_a_keep_alive_counts_from_when_it_was_sent_and_only_if_it_is_answered(
    blobs: LocalBlobStore,
) -> None:
    async def scenario(cluster: FakeCluster) -> None:
        begun = SystemClock().ticks()
        cluster.elect(0)
        # With leases the server is pinged even if it is the only one.
        cluster.link(0, leased=True)
        cluster.handlers[0]._directory = StandaloneDirectory()
        await cluster.settled(0)
        for _ in range(1000):
            if len(cluster.confirmed) >= 3:
                break
            await asyncio.sleep(0.01)
        assert (
            begun
            <= cluster.confirmed[0]
            < cluster.confirmed[1]
            < cluster.confirmed[2]
            <= SystemClock().ticks()
        )
        cluster.majority = False
        count = len(cluster.confirmed)
        cluster.registered.clear()
        # Without a confirmation the connection is closed. The next registration counts as one.
        async with asyncio.timeout(PATIENCE):
            await cluster.registered.wait()
        assert len(cluster.confirmed) == count + 1

    play(blobs, scenario)


def test_an_invalid_leader_address_is_ignored(blobs: LocalBlobStore) -> None:
    async def scenario(cluster: FakeCluster) -> None:
        cluster.invalid_leader = "nowhere"
        cluster.elect(1)
        cluster.link(0, 1)
        assert await cluster.settled(1) < 1

    play(blobs, scenario)


def test_without_a_leader_there_is_no_registration_and_requests_time_out(
    blobs: LocalBlobStore,
) -> None:
    async def scenario(cluster: FakeCluster) -> None:
        link = cluster.link(0, 1, 2)
        with pytest.raises(ServerUnreachable, match="no server is connected"):
            await link.request(HasBlob("0" * 64), 0.5)
        assert not cluster.registered.is_set()
        assert [leadership.events for leadership in cluster.leaderships] == [[], [], []]

    play(blobs, scenario)


@pytest.fixture
def delays(monkeypatch: pytest.MonkeyPatch) -> list[tuple[float, float]]:
    """Makes the cluster large and all random delays short. Returns the ranges of these delays."""
    drawn = []
    monkeypatch.setattr("random.uniform", lambda *span: drawn.append(span) or 0.01)
    monkeypatch.setattr(WorkerConnections, "_cluster_size", lambda self: 1_000)
    return drawn


@pytest.mark.usefixtures("any_connection_lasts")
def test_in_a_large_cluster_a_worker_returns_after_a_delay_and_without_a_handshake(
    blobs: LocalBlobStore, delays: list[tuple[float, float]]
) -> None:
    async def scenario(cluster: FakeCluster) -> None:
        cluster.elect(0)
        link = cluster.link(0, 1, 2, leased=True)
        await until(lambda: all(server.connections for server in cluster.servers))
        await until(lambda: len(link._standby._open) == 2)
        before = [server.connections for server in cluster.servers]
        delays.clear()
        cluster.elect(2)
        await until(cluster.registered.is_set)
        assert WorkerConnected(SESSION, definitions=ANY, offer=ANY) in cluster.leaderships[2].events
        cluster.elect(0)
        await until(cluster.registered.is_set)
        assert (
            cluster.leaderships[0].events.count(
                WorkerConnected(SESSION, definitions=ANY, offer=ANY)
            )
            == 2
        )
        assert [server.connections for server in cluster.servers] == before
        assert (pytest.approx(0.98), pytest.approx(3.92)) in delays

    play(blobs, scenario)


@pytest.mark.usefixtures("delays")
@pytest.mark.parametrize(("answers", "stays"), [([False, True], True), ([False, False], False)])
def test_in_a_large_cluster_a_keep_alive_without_a_majority_is_repeated_once(
    blobs: LocalBlobStore, answers: list[bool], stays: bool, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(WorkerPace, "ping_interval", lambda self, lease: 0.05)

    async def scenario(cluster: FakeCluster) -> None:
        cluster.elect(0)
        confirm = AsyncMock(side_effect=itertools.chain(answers, itertools.repeat(True)))
        cluster.leaderships[0].confirm_leadership = confirm
        cluster.link(0, leased=True)
        await until(lambda: confirm.call_count)
        before = cluster.servers[0].connections
        await until(lambda: confirm.call_count > 3)
        assert cluster.servers[0].connections == before
        assert (
            cluster.leaderships[0].events.count(
                WorkerConnected(SESSION, definitions=ANY, offer=ANY)
            )
            == 1
        ) == stays

    play(blobs, scenario)


@pytest.mark.usefixtures("delays")
@pytest.mark.parametrize("ending", ["no majority", "cancelled", "deposed"])
def test_in_a_large_cluster_a_batch_confirms_only_keep_alives_that_came_before_its_barrier(
    blobs: LocalBlobStore, ending: str, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(WorkerPace, "ping_interval", lambda self, lease: 60)

    async def scenario(cluster: FakeCluster) -> None:
        barriers = []

        async def confirm() -> bool:
            barriers.append(asyncio.get_running_loop().create_future())
            return await barriers[-1]

        def ping() -> asyncio.Task[Message]:
            return asyncio.create_task(link._control.request(Ping(SESSION), 10))

        cluster.elect(0)
        cluster.leaderships[0].confirm_leadership = confirm
        link, leader = cluster.link(0, leased=True), cluster.handlers[0]
        cluster.loops.append(batches := cluster.tasks.create_task(leader.keep_alives.run()))
        await until(cluster.registered.is_set)
        first = ping()
        await until(lambda: barriers)
        later = [ping() for _ in range(5)]
        await until(lambda: len(leader.keep_alives._waiting) == 6)
        assert not leader._control[SESSION]._queue._running
        barriers[0].set_result(True)
        assert await first == Pong(1_000, ANY, ANY)
        await until(lambda: len(barriers) == 2)
        if ending == "cancelled":
            batches.cancel()
        else:
            if ending == "deposed":
                cluster.elect(None)
            barriers[1].set_result(ending == "deposed")
        for each in later:
            with pytest.raises(GrampusError, match=r"no majority|register first"):
                await each

    play(blobs, scenario)


def test_only_some_registrations_are_committed_at_a_time(blobs: LocalBlobStore) -> None:
    async def scenario(cluster: FakeCluster) -> None:
        cluster.elect(0)
        leader, committed, begun = cluster.handlers[0], asyncio.Event(), []

        async def open_session(worker: Register) -> int:
            begun.append(worker)
            await committed.wait()
            return SESSION

        leader._worker_sessions.open = open_session
        connection = Mock(greeting=Hello(1, "control", "worker", "w1", "", ""))
        asked = asyncio.gather(
            *[leader.on_request(connection, cluster._register()) for _ in range(200)]
        )
        await until(lambda: begun)
        cluster.elect(1)
        committed.set()
        assert {type(answer) for answer in await asked} == {RedirectToLeader}
        assert len(begun) == MAX_REGISTERING

    play(blobs, scenario)


@pytest.mark.usefixtures("delays")
@pytest.mark.parametrize("who", ["worker", "server", "a released server"])
def test_in_a_large_cluster_the_bulk_connection_opens_on_demand(
    blobs: LocalBlobStore, who: str
) -> None:
    async def scenario(cluster: FakeCluster) -> None:
        cluster.elect(0)
        link, leader = cluster.link(0, 1, 2, leased=True), cluster.handlers[0]
        await until(lambda: len(link._standby._open) == 2)
        assert cluster.servers[0].connections == [leader._control[SESSION]]
        assert (leader.names(), link.shared_connection()) == (["w1"], link._control)
        if who == "worker":
            await link.request(HasBlob("0" * 64), 5)
        elif who == "server":
            cluster.on_request = AsyncMock(return_value=Forget([]))
            assert await leader.request_worker("w1", HasBlob("0" * 64), 5) == Forget([])
        else:
            leader._cluster_size = lambda: 0
            await cluster.settled(0)
            assert link.shared_connection() is None

    play(blobs, scenario)


@pytest.mark.usefixtures("delays")
def test_in_a_large_cluster_only_a_load_with_news_is_sent_at_once(blobs: LocalBlobStore) -> None:
    async def scenario(cluster: FakeCluster) -> None:
        cluster.elect(0)
        link = cluster.link(0, leased=True)
        await until(cluster.registered.is_set)
        link._control.send = send = Mock()
        loads = [Load(SESSION, 1, 1), Load(SESSION, 90, 1), Load(SESSION, 90, 1, "disk full")]
        for load in loads:
            link.send(load)
        assert [call.args[0] for call in send.call_args_list] == [loads[0], loads[2]]

    play(blobs, scenario)
