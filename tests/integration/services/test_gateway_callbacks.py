"""A gateway, its server, a worker and its relay in one process. Only the line is a stand-in."""

import asyncio
import socket
from contextlib import asynccontextmanager, suppress
from functools import partial

import pytest

from grampus.clock import SystemClock
from grampus.errors import Refused, ServerUnreachable
from grampus.gateway.certificates import RelayTls, ServerCertificates
from grampus.gateway.proxy import Proxy
from grampus.gateway.relay_router import RelayRouter
from grampus.gateway.supervision.relay_process import RelayProcess
from grampus.protocol import PROTOCOL_VERSION, Hello
from grampus.rpc.dialer import DIRECT
from grampus.rpc.subject import WORKER
from grampus.rpc.tls_folder import TlsFolder
from grampus.rpc.wire.tickets import read_ticket
from grampus.server.node_port.callbacks import Callbacks
from grampus.system.socket_handover import RELAY_CALLBACKS, accept_next, listen_at
from grampus.worker.endpoints import callbacks as calling
from tests.integration.services.test_gateway_relay import SECRET, make_certificate
from tests.support.looped import looped
from tests.support.processes.gateway_ground import Service, bearer, gateway, until

POST = f"POST /services/one/\n{bearer('one')}"


@pytest.fixture(autouse=True)
def hurried(monkeypatch):
    for name in ("OFFER_S", "FIRST_RETRY_S", "LAST_RETRY_S"):
        monkeypatch.setattr(calling, name, 0.02)
    monkeypatch.setattr(calling, "PATIENCE_S", 0)


class Network:
    """The worker's routes, and both ends of its line."""

    greeting, closed, passed_on_by = Hello(PROTOCOL_VERSION, "", WORKER, "w", "", ""), False, ""

    def __init__(self, address=("127.0.0.1", 0), error=None):
        self.servers, self.error = [address], error
        self.is_open, self.callers, self.tickets = False, frozenset(), []

    async def open_lane(self, server, lane, handler):
        if self.error:
            raise self.error
        self.send = lambda message: handler.on_messages(self, [message])
        return self

    async def request(self, message, seconds):
        return await self.server.on_request(self, message)

    async def prepare_callback(self, server):
        return await DIRECT.prepare(*server)

    async def verify(self, host, port, worker):
        if not self.is_open:
            raise TimeoutError

    async def serve_node_port(self, listener):
        listener.setblocking(False)
        while True:
            with await accept_next(listener) as sock, suppress(OSError):
                ticket = await read_ticket(sock)
                self.server.accept(ticket, sock)
                self.tickets.append(ticket)

    def close(self, reason):
        pass

    def on_failed(self, server):
        pass


@asynccontextmanager
async def running(*work):
    async with asyncio.TaskGroup() as group:
        tasks = [group.create_task(each) for each in work]
        yield
        for task in tasks:
            task.cancel()


@asynccontextmanager
async def called_back(path, certified):
    folder = TlsFolder(path)
    folder.found("abc", "a", ["127.0.0.1"], SystemClock().now())
    tls = ServerCertificates([make_certificate(folder, path / "w", WORKER, certified)]).context
    trust = RelayTls(folder.authority_certificate())
    async with asyncio.TaskGroup() as tasks, gateway(relay_tls=trust) as ground:
        await ground.add(service := Service("one"))
        router = RelayRouter()
        router.replace({SECRET: service.port})
        relay, listen = Proxy(router, tasks), partial(socket.create_server, ("127.0.0.1", 0))
        with listen() as node_port, listen() as deaf:
            address, network = (
                f"127.0.0.1:{deaf.getsockname()[1]}",
                Network(node_port.getsockname()),
            )
            ground.router.replace([service.view(relay=address)])

            def on_callers(workers):
                network.callers = workers
                ground.proxy.set_callers(workers, path)

            network.server = Callbacks(path, network.verify, on_callers)
            worker = calling.Callbacks(network, address, RelayProcess(path, "", "", list).adopt)
            async with running(
                relay.adopt_all(listen_at(path, RELAY_CALLBACKS), tls), network.server.run(),
                network.serve_node_port(node_port), worker.run(),
            ):  # fmt: skip
                await until(lambda: len(network.tickets) >= 5)
                yield ground, network, service
                network.is_open = True
                await until(lambda: not network.callers)
        relay.close()


@looped
async def test_requests_take_callbacks_until_the_direct_way_opens(tmp_path):
    async with called_back(tmp_path, "w") as (ground, network, _):
        got = await ground.ask(POST, b"abc")
        assert (got.status, got.body[-3:]) == (200, b"abc")
        (replica,) = ground.router.endpoints
        for _ in range(3):
            await ground.proxy._knock(replica)
        await until(lambda: len(network.tickets) >= 6)
        with socket.socket() as sock:
            assert not network.server.accept(network.tickets[0], sock)
            assert not network.server.accept(bytes(16), sock)


@looped
async def test_a_ticket_does_not_stand_in_for_the_certificate(tmp_path, monkeypatch):
    monkeypatch.setattr("grampus.gateway.proxy.CONNECT_TIMEOUT_S", 0.3)
    monkeypatch.setattr("grampus.gateway.connections.spares.RETRY_S", 600)
    async with called_back(tmp_path, "other") as (ground, _, service):
        assert (await ground.ask(POST, b"abc")).status == 503
        assert not service.requests


@looped
async def test_neither_an_outage_nor_an_older_server_counts_against_endpoints():
    network = Network(error=ServerUnreachable("no route"))
    worker = calling.Callbacks(network, "10.0.0.2:8473", print)
    async with running(worker.run()):
        assert "at 10.0.0.2:8473" in await worker.find_problem(is_connected=True)
        assert await worker.find_problem(is_connected=False) == ""
        network.error = Refused("the lane must be control, bulk, blobs or keys")
        worker.has_news.clear()
        await worker.has_news.wait()
        assert await worker.find_problem(is_connected=True) == ""
        await asyncio.sleep(2 * calling.LAST_RETRY_S)
