"""Names, addresses and proxies, for the dialer of nodes and for the HTTP client."""

import asyncio
import socket
import threading
from base64 import b64encode
from contextlib import closing
from http.server import BaseHTTPRequestHandler, HTTPServer

import pytest

from grampus.clock import SystemClock
from grampus.errors import ServerUnreachable
from grampus.http_client import proxied
from grampus.http_client.address import Address
from grampus.http_client.connections import ConnectionPool, NotConnected
from grampus.http_client.problems import describe_failure
from grampus.rpc import dialer, names
from grampus.rpc.dialer import Dialer
from grampus.rpc.names import Names
from grampus.rpc.tls import Https
from grampus.rpc.tls_folder import TlsFolder
from grampus.system.http_proxy import HttpProxy, proxy_url
from tests.support.fakes.connect_proxy import connect_proxy
from tests.support.looped import looped
from tests.support.waiting import PATIENCE

HERE, NAME = "127.0.0.1", "node.test"


class NameServer:
    def __init__(self):
        self.numbers, self.answers, self._real = [], threading.Event(), socket.getaddrinfo
        self.answers.set()

    def look_up(self, host, *rest):
        if host != NAME:
            return self._real(host, *rest)
        self.answers.wait(PATIENCE)
        if not self.numbers:
            raise socket.gaierror(socket.EAI_AGAIN, "no answer")
        return [info for number in self.numbers for info in self._real(number, *rest)]


@pytest.fixture(autouse=True)
def dns(monkeypatch):
    server = NameServer()
    monkeypatch.setattr(socket, "getaddrinfo", server.look_up)
    yield server
    server.answers.set()


@pytest.fixture
def port():
    with socket.create_server((HERE, 0)) as listener:
        yield listener.getsockname()[1]


async def reach(dialing, port):
    with await dialing.open_socket(NAME, port, PATIENCE) as sock:
        return sock.getpeername()


@looped
async def test_the_last_addresses_serve_until_new_ones_arrive(dns, monkeypatch):
    known, dns.numbers = Names(), [HERE]
    assert await known.addresses(NAME) == [HERE]
    dns.answers.clear()
    dns.numbers = ["127.0.0.2"]
    assert await known.addresses(NAME) == [HERE]
    monkeypatch.setattr(names, "SLOW_S", 0)
    assert f"looking up {NAME} takes more" in known.trouble([NAME])
    monkeypatch.setattr(names, "SLOW_S", PATIENCE)
    monkeypatch.setattr(names, "FRESH_S", PATIENCE)
    dns.answers.set()
    assert await known.addresses(NAME) == ["127.0.0.2"]
    assert known.trouble([NAME]) == ""
    with monkeypatch.context() as later:
        later.setattr(names, "SLOW_S", 0)
        assert known.trouble([NAME]) == "", "a look-up that has ended doesn't become slow"
    dns.numbers = []
    assert await known.addresses(NAME) == ["127.0.0.2"]
    assert "fails" in known.trouble([NAME])
    assert known.trouble(["other.test"]) == ""


@looped
async def test_a_look_up_may_take_longer_than_the_connection(dns, port):
    dns.numbers = [HERE]
    dns.answers.clear()
    asyncio.get_running_loop().call_later(1.1, dns.answers.set)
    with connect_proxy({}) as proxy:
        joining = Dialer({"https_proxy": proxy.at}, Names(), is_patient=True)
        both = (each.open_socket(NAME, port, 1.0) for each in (Dialer(names=Names()), joining))
        for sock in await asyncio.gather(*both):
            sock.close()


@looped
async def test_addresses_that_refuse_or_stay_silent_are_passed_over(dns, port):
    dns.numbers = ["127.0.0.2", "127.0.0.3"]
    with pytest.raises(ServerUnreachable, match=r"refused at 127.0.0.2.*refused at 127.0.0.3"):
        await reach(Dialer(names=Names()), port)
    dns.numbers.append(HERE)
    full = "127.0.0.3", port
    with socket.create_server(full, backlog=0), socket.create_connection(full):
        assert await reach(Dialer(names=Names()), port) == (HERE, port)


@looped
async def test_an_address_with_the_wrong_server_goes_last(dns, port):
    dialing, dns.numbers = Dialer(names=Names()), ["127.0.0.2", HERE]
    with socket.create_server(("127.0.0.2", port)):
        call = await dialing.prepare(NAME, port)
        (await call.open_socket()).close()
        call.fail("it does not use TLS")
        assert await reach(dialing, port) == (HERE, port)


@looped
async def test_a_node_uses_the_proxy_only_without_a_direct_way(dns, port, monkeypatch):
    monkeypatch.setattr(dialer, "LOOK_UP_BEFORE_PROXY_S", PATIENCE)
    with connect_proxy({f"{NAME}:{port}": (HERE, port)}) as proxy:
        environ = {"HTTPS_PROXY": f"http://me:p%40ss@{proxy.at}"}
        with pytest.raises(ServerUnreachable, match="no address"):
            await reach(Dialer(environ | {"NO_PROXY": ".test"}, Names()), port)
        assert await reach(Dialer(environ, Names()), port) == proxy.server_address
        assert b64encode(b"me:p@ss") in proxy.seen[0]
        with pytest.raises(ServerUnreachable, match=f"the proxy {proxy.at} answers .* 403"):
            await reach(Dialer(environ, Names()), 1)
        dns.numbers = [HERE]
        for url in (proxy.at, "socks5://127.0.0.1", "http://["):
            assert await reach(Dialer({"https_proxy": url}, Names()), port) == (HERE, port)


class Healthy(BaseHTTPRequestHandler):
    def do_GET(self):
        self.send_response(204)
        self.end_headers()


@pytest.mark.parametrize("case", ["proxied", "direct", "wrong proxy", "excluded", "plain"])
def test_a_client_shows_the_proxy_no_token(case, dns, tmp_path, monkeypatch):
    folder = TlsFolder(tmp_path)
    folder.found("c", "a", [NAME], SystemClock().now())
    monkeypatch.setattr(proxied, "HEAD_START_S", PATIENCE)
    monkeypatch.setattr(proxied, "_needs_proxy", {})
    dns.numbers = [HERE] if case in ("direct", "wrong proxy") else []
    with HTTPServer((HERE, 0), Healthy) as server, connect_proxy({}) as proxy:
        server.socket = Https(folder).context.wrap_socket(server.socket, server_side=True)
        proxy.targets[at := f"{NAME}:{server.server_port}"] = server.server_address
        for name in ("http_proxy", "https_proxy"):
            monkeypatch.setenv(name, "socks5://127.0.0.1" if case == "wrong proxy" else proxy.at)
        monkeypatch.setenv("no_proxy", NAME if case == "excluded" else "")
        address = Address(f"{'http' if case == 'plain' else 'https'}://{at}", None, folder.ca)

        def ask():
            limits = {"connect_timeout": PATIENCE, "read_timeout": PATIENCE}
            headers = {"Authorization": "Bearer hunter2"}
            with closing(
                ConnectionPool().send(address, "GET", "/", None, headers, **limits)
            ) as got:
                return got.status_code

        if case in ("excluded", "plain"):
            with pytest.raises(NotConnected):
                ask()
        else:
            threading.Thread(target=server.handle_request, daemon=True).start()
            assert ask() == 204
        assert bool(proxy.seen) == (case == "proxied")
        assert b"hunter2" not in b"".join(proxy.seen)


@pytest.mark.parametrize("password", ["a#b", "12/3", "a?b@c", "[x]", "a:b&c"])
@pytest.mark.parametrize("scheme", ["", "http://", "HTTP://"])
def test_the_password_of_a_proxy_needs_no_encoding(scheme, password):
    proxy = HttpProxy(f"{scheme}me:{password}@{NAME}:3128/")
    assert (proxy.host, proxy.port) == (NAME, 3128)
    assert b64encode(f"me:{password}".encode()) in proxy.request(HERE, 1)


@pytest.mark.parametrize("direct", [TimeoutError("timed out"), OSError(101, "No route")])
@pytest.mark.parametrize(("scheme", "told"), [("http", "with 403"), ("socks5", "HTTPS_PROXY")])
def test_a_client_says_why_the_proxy_has_failed(direct, scheme, told, monkeypatch):
    connect, address = socket.create_connection, Address(f"https://{NAME}:1", None, None)

    def reach_only_the_proxy(server, timeout_s):
        if server[0] == NAME:
            raise direct
        return connect(server, timeout_s)

    monkeypatch.setattr(socket, "create_connection", reach_only_the_proxy)
    with connect_proxy({}) as proxy:
        monkeypatch.setenv("https_proxy", f"{scheme}://{proxy.at}")
        monkeypatch.setenv("no_proxy", "")
        with pytest.raises(NotConnected) as failure:
            ConnectionPool().send(
                address, "GET", "/", None, {}, connect_timeout=PATIENCE, read_timeout=PATIENCE
            )
    assert told in describe_failure(address, failure.value)


def test_an_entry_of_no_proxy_with_a_port_excludes_only_that_port():
    environ = {"https_proxy": "proxy.test", "no_proxy": f"{NAME}:8470"}
    assert [proxy_url("https", NAME, port, environ) for port in (8470, 8471)] == ["", "proxy.test"]
