"""The process of the gateway beside a server: its start, its end, its port and its certificate."""

from __future__ import annotations

import asyncio
import contextlib
import os
import signal
import socket
import ssl
import threading
from collections.abc import AsyncIterator
from functools import partial
from pathlib import Path
from unittest.mock import AsyncMock

import msgspec
import pytest

from grampus.auth.login import LoginChecker, make_service_code
from grampus.clock import SystemClock
from grampus.config import load_config
from grampus.domain.service import WORKBENCH
from grampus.domain.workbench import NOTEBOOK_SERVER_SCALING
from grampus.gateway.core.load import Load
from grampus.gateway.messages import (
    MAX_FRAME_BYTES,
    Certificate,
    Counted,
    Endpoints,
    Ports,
    Start,
    ToGateway,
)
from grampus.gateway.supervision import relay_process
from grampus.gateway.supervision.fork_server import ForkServer
from grampus.gateway.supervision.relay_process import RelayProcess
from grampus.gateway.supervision.supervisor import ProcessSupervisor, _Link, _listen
from grampus.ledger.runs.events import EndpointChanged
from grampus.ledger.services.queries.views import EndpointView, ScaledService
from grampus.processes.gateway import ServerGateway
from grampus.protocol import Traffic
from grampus.rpc.certificates import BadCertificate, subject_of
from grampus.rpc.tls_folder import TlsFolder
from grampus.rpc.wire.frames import FrameReader
from grampus.server.gateway.feed import add_workbench
from tests.integration.services.test_gateway_visitors import TABLE
from tests.support.looped import looped_within
from tests.support.ports import free_port
from tests.support.processes.gateway_ground import (
    TOKEN,
    Received,
    Service,
    answer,
    bearer,
    raw,
    read_message,
    until,
)

CHANGED = EndpointChanged(
    revision=1, at=0, task="main", index=0, attempt=1, session=1, n=1, worker="w", ready=True
)


class Node:
    """What a server has of its gateway."""

    def __init__(self, data: Path, port: int, host: str = "127.0.0.1") -> None:
        self.config = load_config({"data": str(data), "listen": f"{host}:{port}"}, {})
        self.port = port + 2
        self.views: list[EndpointView] = []
        self.gateway = ServerGateway(
            self.config, "abc", TOKEN, self.list_endpoints, self.list_wanted, SystemClock()
        )
        self.wanted: dict[str, int | None] = {}
        self.logins = LoginChecker(TOKEN, 0)

    async def list_endpoints(self) -> list[EndpointView]:
        return self.views

    async def list_wanted(self) -> dict[str, int | None]:
        return self.wanted

    def set(self, *views: EndpointView) -> None:
        self.views = list(views)
        self.gateway.on_commit(1, [CHANGED])

    async def ask(self, request: str, tls: ssl.SSLContext | None = None) -> Received:
        """Waits until the gateway accepts connections."""
        while True:
            with contextlib.suppress(ConnectionError):
                reader, writer = await asyncio.open_connection("127.0.0.1", self.port, ssl=tls)
                try:
                    writer.write(raw(request))
                    return await read_message(reader)
                finally:
                    writer.close()
            await asyncio.sleep(0.05)

    @property
    def pid(self) -> int:
        assert self.gateway._feed is not None
        return self.gateway._feed.process.pid


@contextlib.asynccontextmanager
async def running(node: Node) -> AsyncIterator[Service]:
    service = Service("one")
    await service.start()
    async with asyncio.TaskGroup() as tasks:
        run = tasks.create_task(
            node.gateway.run(lambda code: node.logins.use_gateway_code(code, SystemClock().now()))
        )
        try:
            yield service
        finally:
            run.cancel()
            service.kill()


def is_free(port: int) -> bool:
    with socket.socket() as probe:
        return probe.connect_ex(("127.0.0.1", port)) != 0


@looped_within(60)
async def test_a_new_gateway_answers_only_when_it_has_its_table(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    send, loop = _Link.send, asyncio.get_running_loop()

    def send_table_late(link: _Link, message: ToGateway) -> None:
        if isinstance(message, Endpoints):
            loop.call_later(2, send, link, message)
        else:
            send(link, message)

    monkeypatch.setattr(_Link, "send", send_table_late)
    node = Node(tmp_path, free_port())
    async with running(node) as service:
        node.set(service.view())
        assert (await node.ask(f"GET /services/one/\n{bearer('one')}")).status == 200


@looped_within(60)
async def test_a_stopped_service_is_named_as_such(tmp_path: Path) -> None:
    node = Node(tmp_path, free_port())
    async with running(node) as service:
        node.wanted = {"other": None}
        node.set(service.view())
        got = await node.ask(f"GET /services/other/\n{bearer('other')}")
        assert got.status == 503
        assert b"The service other is stopped\n" in got.body


@looped_within(60)
async def test_it_starts_with_the_first_endpoint_and_ends_with_its_server(tmp_path: Path) -> None:
    node = Node(tmp_path, free_port())
    async with running(node) as service:
        await asyncio.sleep(0.1)
        assert is_free(node.port)
        assert node.gateway.status().port == node.port
        node.set(service.view())
        assert (await node.ask(f"GET /services/one/\n{bearer('one')}")).status == 200
        code = make_service_code(TOKEN, "one", SystemClock().now(), os.urandom(12), 60_000)
        login = await node.ask(f"GET /login?code={code}&next=/services/one/")
        assert login.status == 303
        assert (await node.ask(f"GET /login?code={code}&next=/services/one/")).status == 401
        console = node.logins.make_login(SystemClock().now(), os.urandom(12))
        overview = f"GET /\nCookie: grampus-abc={console.cookie}"
        assert b"/services/one/" in (await node.ask(overview)).body
        node.set()
        while b"/services/one/" in (await node.ask(overview)).body:
            pass
        pid = node.pid
    with pytest.raises(ProcessLookupError):
        os.kill(pid, 0)
    assert is_free(node.port)


@looped_within(60)
async def test_the_server_learns_how_requests_went(tmp_path: Path) -> None:
    node = Node(tmp_path, free_port())
    async with running(node) as service:
        node.set(service.view())
        for _ in range(3):
            assert (await node.ask(f"GET /services/one/\n{bearer('one')}")).status == 200
        seen: list[Traffic] = []
        node.gateway.on_traffic = seen.append
        await until(lambda: seen and seen[-1].versions[0].requests == 3)
        assert node.gateway.traffic == seen[-1]
        (version,) = seen[-1].versions
        assert (version.service, version.version, version.failed) == ("one", 1, 0)
        assert sum(version.latency.values()) == 3


@looped_within(60)
async def test_a_killed_gateway_starts_again(tmp_path: Path) -> None:
    node = Node(tmp_path, free_port())
    async with running(node) as service:
        node.set(service.view())
        assert (await node.ask(f"GET /services/one/\n{bearer('one')}")).status == 200
        first = node.pid
        os.kill(first, signal.SIGKILL)
        await until(lambda: node.pid not in (0, first))
        assert (await node.ask(f"GET /services/one/\n{bearer('one')}")).status == 200


@looped_within(60)
async def test_a_taken_port_is_reported_and_ends_nothing(tmp_path: Path) -> None:
    node = Node(tmp_path, free_port())
    with socket.create_server(("127.0.0.1", node.port)):
        async with running(node) as service:
            node.set(service.view())
            await until(lambda: node.gateway.status().problem)
            problem = node.gateway.status().problem
    assert problem.startswith(f"127.0.0.1:{node.port} cannot be used: Address already in use; ")
    assert "setting `gateway`" in problem


@looped_within(60)
async def test_the_port_of_pages_opens_when_it_is_free_and_outlasts_a_restart(tmp_path: Path):
    port, pages = free_port(), free_port()
    (tmp_path / "grampus.toml").write_text(f"pages = {pages}")
    first, second = Node(tmp_path, port), Node(tmp_path, port)
    async with running(first) as service:
        kernel = msgspec.structs.replace(service.view("abcd"), workflow="grampus.interpreter")
        with socket.create_server(("127.0.0.1", pages)):
            first.set(service.view(), kernel)
            assert (await first.ask(f"GET /services/one/\n{bearer('one')}")).status == 200
            feed = first.gateway._feed
            assert not feed.pages.problem
            await until(lambda: feed._on_page("page") or feed.site.pages_problem)
            assert "the setting `pages`" in feed.site.pages_problem
        await until(lambda: feed.pages.pid and not feed.site.pages_problem)
        pid = feed.pages.pid
        first.gateway.leave_behind()
    async with running(second):
        second.set(kernel)
        await until(lambda: second.gateway._feed and second.pid and second.gateway._feed.pages.pid)
        assert second.gateway._feed.pages.pid == pid


@looped_within(60)
async def test_with_tls_it_has_a_certificate_that_is_no_nodes(tmp_path: Path) -> None:
    node = Node(tmp_path, free_port())
    node.gateway.tls = True
    folder = TlsFolder(tmp_path)
    folder.found("abc", "s1", ["127.0.0.1"], SystemClock().now())
    client = ssl.create_default_context(cafile=folder.ca)
    async with running(node) as service:
        node.set(service.view())
        got = await node.ask(f"GET /services/one/\n{bearer('one')}", client)
        assert got.status == 200
        assert service.requests[0].headers["x-forwarded-proto"] == "https"
        code = make_service_code(TOKEN, "one", SystemClock().now(), os.urandom(12), 60_000)
        got = await node.ask(f"GET /login?code={code}&next=/services/one/", client)
        assert got.headers["set-cookie"].endswith("; Secure")
        _, writer = await asyncio.open_connection("127.0.0.1", node.port, ssl=client)
        shown = writer.get_extra_info("ssl_object").getpeercert(binary_form=True)
        writer.close()
        with pytest.raises(BadCertificate, match="does not say which node"):
            subject_of(shown)


@looped_within(60)
async def test_a_request_that_is_under_way_is_answered_when_the_node_stops(tmp_path: Path) -> None:
    began, node = asyncio.Event(), Node(tmp_path, free_port())

    async def slow(got: Received, _: object, writer: asyncio.StreamWriter) -> None:
        began.set()
        await asyncio.sleep(0.3)
        writer.write(answer(b"ok"))

    async with asyncio.TaskGroup() as tasks:
        service = Service("one", slow)
        await service.start()
        run = tasks.create_task(node.gateway.run(lambda code: ""))
        node.set(service.view())
        asking = tasks.create_task(node.ask(f"GET /services/one/\n{bearer('one')}"))
        await began.wait()
        run.cancel()
        got = await asking
        assert (got.body, got.headers["connection"]) == (b"ok", "close")
        service.kill()


@looped_within(10)
async def test_only_the_newest_table_waits_for_a_process_that_stands_still() -> None:
    ours, theirs = socket.socketpair()
    link = _Link(
        lambda code: "",
        lambda counts: None,
        lambda pid: None,
        lambda token: None,
        lambda page: None,
    )
    transport, _ = await asyncio.get_running_loop().create_connection(lambda: link, sock=ours)
    for port in range(100):
        link.send(Ports({"x" * 100_000: port}))
    assert transport.get_write_buffer_size() < 1_000_000
    reader, writer = await asyncio.open_connection(sock=theirs)
    frames, found = FrameReader(MAX_FRAME_BYTES), list[int]()
    while not found or found[-1] != 99:
        for payload in frames.feed(await reader.read(1 << 16)):
            found += msgspec.msgpack.decode(payload, type=Ports).ports.values()
    writer.close()
    transport.close()


@looped_within(10)
async def test_connections_of_sleeping_clients_are_found_out() -> None:
    with await _listen("127.0.0.1", 0) as listener:
        with socket.create_connection(listener.getsockname()):
            accepted, _ = await asyncio.to_thread(listener.accept)
            with accepted:
                assert accepted.getsockopt(socket.SOL_SOCKET, socket.SO_KEEPALIVE)
                assert accepted.getsockopt(socket.IPPROTO_TCP, socket.TCP_KEEPIDLE) == 60


@looped_within(60)
async def test_a_relay_has_no_address_until_it_serves(tmp_path: Path) -> None:
    certificates, seen = [None, Certificate(b"damaged", b"damaged")], []
    relay = RelayProcess(tmp_path, "127.0.0.1", "w", certificates.pop, port=0)
    relay.on_address = lambda: seen.append((bool(relay.address), len(certificates)))
    relay.set_ports({"secret": free_port()})
    async with asyncio.TaskGroup() as tasks:
        run = tasks.create_task(relay.run())
        await until(lambda: relay.address)
        run.cancel()
    assert [left for has_address, left in seen if has_address] == [0]


ASLEEP = ScaledService(WORKBENCH, NOTEBOOK_SERVER_SCALING, 0, ready_within=60_000)


def is_asleep(process: ProcessSupervisor) -> bool:
    return process._is_asleep and process._fork_server is None


@looped_within(120)
async def test_unused_gateways_end_and_return_on_demand(tmp_path: Path, monkeypatch) -> None:
    monkeypatch.setattr("grampus.server.gateway.feed.UNUSED_MS", 200)
    (tmp_path / "grampus.toml").write_text(f"workbench = {(own_port := free_port())}")
    node, reports = Node(tmp_path, free_port()), list[Traffic]()
    node.gateway.read_access = AsyncMock(return_value=TABLE)
    node.gateway.on_traffic = reports.append
    async with running(node) as service:
        node.set(service.view())
        await until(lambda: node.gateway._feed and node.pid)
        feed, first = node.gateway._feed, node.pid

        async def outlast_the_extra_gateway() -> None:
            socket.create_connection(("127.0.0.1", own_port)).close()
            await until(lambda: feed.workbench.pid)
            await until(lambda: is_asleep(feed.workbench))

        # An endpoint keeps the main gateway, and so does a connection.
        await until(lambda: is_asleep(feed.workbench))
        await outlast_the_extra_gateway()
        with socket.create_connection(("127.0.0.1", node.port)):
            node.wanted = {WORKBENCH: ASLEEP}
            node.set()
            await outlast_the_extra_gateway()
            assert node.pid == first
        await until(lambda: is_asleep(feed.process))
        with pytest.raises(ProcessLookupError):
            os.kill(first, 0)
        status = node.gateway.status()
        assert not any((status.is_starting, status.workbench.is_starting, status.problem))

        # The leader learns of a request at the Workbench's port, and starts a notebook server.
        with socket.create_connection(("127.0.0.1", own_port)) as client:
            client.sendall(raw(f"GET /workbench/lab\n{bearer(WORKBENCH)}"))
            await until(lambda: any(load.concurrent for each in reports for load in each.loads))
            assert not node.pid
            node.wanted = {WORKBENCH: msgspec.structs.replace(ASLEEP, replicas=1)}
            node.set()
            await until(lambda: node.pid)
            reports.clear()
            await until(lambda: any(load.concurrent for each in reports for load in each.loads))
            assert reports[-1].gateway


@pytest.mark.parametrize("arrival", ["request", "endpoint"])
@looped_within(120)
async def test_what_arrives_while_a_gateway_ends_is_served(tmp_path, monkeypatch, arrival) -> None:
    monkeypatch.setattr("grampus.server.gateway.feed.UNUSED_MS", 200)
    node, loop = Node(tmp_path, free_port()), asyncio.get_running_loop()
    is_ending, may_end, end = asyncio.Event(), threading.Event(), ForkServer.end

    def end_later(server: ForkServer, *, waits: bool = True) -> None:
        loop.call_soon_threadsafe(is_ending.set)
        may_end.wait(60)
        end(server, waits=waits)

    monkeypatch.setattr(ForkServer, "end", end_later)
    node.wanted = {WORKBENCH: ASLEEP, "other": None}
    async with running(node) as service:
        await is_ending.wait()
        if arrival == "endpoint":
            node.set(service.view())
            await until(lambda: node.gateway._feed._endpoints.views)
            may_end.set()
            await until(lambda: node.pid)
        else:
            reader, writer = await asyncio.open_connection("127.0.0.1", node.port)
            writer.write(raw(f"GET /services/other/\n{bearer('other')}"))
            may_end.set()
            assert b"other is stopped" in (await read_message(reader)).body
            writer.close()


@looped_within(60)
async def test_a_relay_ends_without_endpoints_and_keeps_its_address(tmp_path, monkeypatch) -> None:
    monkeypatch.setattr(relay_process, "Start", partial(Start, unused_ms=50))
    relay = RelayProcess(tmp_path, "127.0.0.1", "w", lambda: None, port=0)
    relay.set_ports({"secret": free_port()})
    async with asyncio.TaskGroup() as tasks:
        run = tasks.create_task(relay.run())
        await until(lambda: relay.address)
        address = relay.address
        relay.set_ports({})
        await until(lambda: is_asleep(relay._supervisor))
        relay.set_ports({"secret": free_port()})
        await until(lambda: relay._supervisor.pid)
        assert relay.address == address
        run.cancel()


@pytest.mark.parametrize(("is_idle", "left"), [(False, ["other"]), (True, ["lab", "other"])])
def test_requests_at_the_port_of_the_workbench_count_as_the_servers(is_idle, left) -> None:
    idle = ("lab", 5, 0), ("other", 5, 0)
    main = Counted((), (Load(WORKBENCH, 1, ()), Load("web", 3, ())), idle)
    own = Counted((), (Load("web", 0, ()), Load(WORKBENCH, 2, ("lab",))), idle if is_idle else ())
    both = add_workbench(main, own)
    assert [each.concurrent for each in both.loads] == [3, 3]
    assert [run for run, _, _ in both.idle] == left
    assert add_workbench(main, Counted(())) == main
