"""A real client writes through a proxy that holds requests back, repeats them, or loses answers."""

from __future__ import annotations

import time
from collections.abc import Iterator
from contextlib import closing
from http.client import HTTPConnection
from urllib.parse import urlsplit

import pytest

from grampus.clock import SystemClock
from grampus.errors import NotFound, OutcomeUnknown
from grampus.http_client import transport
from grampus.ledger.versions import OLDEST_APPLIED
from grampus.sdk.client import Client
from tests.integration.cli_node import TOKEN, Node
from tests.integration.scripted_server import Asked, Request, Script, serving
from tests.support.waiting import PATIENCE


class Proxy:
    """Passes requests on. `fault` says what happens to the next write that has a deadline."""

    def __init__(self, script: Script, node: Node) -> None:
        self.script, self.url, self._node = script, script.url, node
        self.fault = ""
        self.is_cut = False
        self.meanwhile = lambda: None
        self.last_write: tuple[str, Asked]
        self.held: tuple[str, Asked]
        script.answer = self._answer

    def deliver(self, method: str, asked: Asked) -> tuple[int, dict[str, str], bytes]:
        headers = asked.headers | {"Host": "localhost"}
        with closing(HTTPConnection(urlsplit(self._node.url).netloc, timeout=PATIENCE)) as node:
            node.request(method, asked.path, asked.body, headers)
            response = node.getresponse()
            return response.status, dict(response.headers), response.read()

    def _answer(self, request: Request) -> None:
        sent, fault = (request.command, self.script.asked[-1]), ""
        if request.command != "GET" and request.headers.get("Grampus-Write") != "?":
            self.last_write = sent
            fault, self.fault = self.fault, ""
        if fault:
            self.held = sent
            if fault == "lose the answer":
                self.deliver(*sent)
                self.meanwhile()
            self.is_cut = fault == "hold and cut"
        if fault or self.is_cut:
            request.close_connection = True
            return
        status, headers, body = self.deliver(*sent)
        request.send_response_only(status)
        for name, value in headers.items():
            request.send_header(name, value)
        request.end_headers()
        request.wfile.write(body)


@pytest.fixture
def node(tmp_path, monkeypatch, request) -> Iterator[Node]:
    monkeypatch.setenv("GRAMPUS_STATE", str(tmp_path))
    with Node(tmp_path, version=getattr(request, "param", None)) as node:
        yield node


@pytest.fixture
def proxy(node) -> Iterator[Proxy]:
    with serving() as script:
        yield Proxy(script, node)


@pytest.fixture
def client(proxy) -> Iterator[Client]:
    with Client(proxy.url, token=TOKEN, timeout=PATIENCE) as client:
        yield client


def places(client: Client) -> list[int]:
    return [pool.places for pool in client.pools.list()]


def test_a_delayed_copy_does_not_undo_a_later_write(proxy, client):
    proxy.fault = "hold"
    client.pools.set("db", 1)
    client.pools.set("db", 2)
    proxy.deliver(*proxy.held)
    assert places(client) == [2]


def test_a_repeat_does_not_undo_the_write_of_somebody_else(node, proxy, client):
    with Client(node.url, token=TOKEN, timeout=PATIENCE) as other:
        proxy.fault, proxy.meanwhile = "lose the answer", lambda: other.pools.set("db", 2)
        client.pools.set("db", 1)
    assert places(client) == [2]


def test_a_put_that_is_delivered_twice_counts_once(proxy, client):
    client.kv.put("/a", "old")
    twice = proxy.last_write
    client.kv.put("/a", "new")
    proxy.deliver(*twice)
    assert client.kv.get("/a").value == b"new"


def test_a_refused_write_does_not_succeed_later(proxy, client):
    with pytest.raises(NotFound):
        client.kv.delete("/a")
    twice = proxy.last_write
    client.kv.put("/a", "new")
    proxy.deliver(*twice)
    assert client.kv.get("/a").value == b"new"


@pytest.mark.parametrize("wrong_by", [0, -3_600_000, 3_600_000])
def test_a_server_ends_a_write_of_unknown_outcome_at_once(proxy, client, wrong_by):
    class LaptopClock(SystemClock):
        def now(self) -> int:
            return super().now() + wrong_by

    client._transport._clock = LaptopClock()
    proxy.fault, begun = "hold", time.monotonic()
    with pytest.raises(OutcomeUnknown):
        client.kv.put("/a", "late")
    assert time.monotonic() - begun < PATIENCE
    proxy.deliver(*proxy.held)
    assert list(client.kv.range("/a")) == []


@pytest.mark.parametrize("node", [None, OLDEST_APPLIED], indirect=True)
def test_without_a_server_an_unknown_outcome_waits_for_the_deadline(proxy, client):
    client.kv.put("/a", "first")
    client._transport._timeout, proxy.fault = 0.5, "hold and cut"
    with pytest.raises(OutcomeUnknown):
        client.kv.put("/a", "late")
    client._transport._timeout, proxy.is_cut = PATIENCE, False
    proxy.deliver(*proxy.held)
    assert client.kv.get("/a").value == b"first"


def test_nobody_waits_for_a_server_that_has_ended(proxy, client, monkeypatch):
    def end() -> None:
        proxy.script.shutdown()
        proxy.script.socket.close()

    monkeypatch.setattr(transport, "SETTLE_PAUSE_S", None)  # A pause would raise TypeError.
    proxy.fault, proxy.meanwhile = "lose the answer", end
    with pytest.raises(OutcomeUnknown):
        client.kv.put("/a", "1")


@pytest.mark.parametrize("wrong_by", [-3_600_000, 86_400_000])
def test_a_client_learns_the_time_again_after_a_jump(client, wrong_by):
    clock = SystemClock()
    client._transport._time.on_told(clock.now() + wrong_by, clock.ticks())
    client.kv.put("/a", "1")
    assert client.kv.get("/a").version == 1
