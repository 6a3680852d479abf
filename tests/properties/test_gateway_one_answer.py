"""Whatever happens to replicas, each request gets exactly one answer, and in the order of requests.

Replicas answer, fail, break off, refuse, stand still, move and are replaced in any order, while an
update in steps changes its shares. The code is that of the gateway; connections and time are not.
"""

from __future__ import annotations

import asyncio
import os
import random
import re
from collections.abc import Callable

import httptools
import pytest

from grampus.clock import SystemClock
from grampus.gateway.connections import dispatch
from grampus.gateway.connections.client_connection import ClientConnection
from grampus.gateway.connections.endpoint_connection import EndpointConnection
from grampus.gateway.core.replica_selection import Replica
from grampus.gateway.proxy import Proxy
from grampus.gateway.router import GatewayRouter
from grampus.ledger.services.queries.views import EndpointView
from tests.properties.test_gateway_any_bytes import Wire
from tests.support.looped import gateway_looped as looped
from tests.support.processes.gateway_ground import KEYS, bearer, raw

#: Steps after which replicas only answer, so that all comes to an end.
TROUBLE = 40
_NUMBER = re.compile(rb"/services/one/(\d+) ")


class Recorded(Wire):
    """A connection that keeps what was written."""

    def __init__(self) -> None:
        super().__init__()
        self.sent = b""
        self.is_ended = False

    def write_eof(self) -> None:
        self.is_ended = True

    def write(self, data: bytes) -> None:
        self.sent += data


class Answers:
    """Reads what the client has got."""

    def __init__(self, data: bytes) -> None:
        self.complete: list[bytes] = []
        self._body = b""
        httptools.HttpResponseParser(self).feed_data(data)

    def on_body(self, data: bytes) -> None:
        self._body += data

    def on_message_complete(self) -> None:
        self.complete.append(self._body)
        self._body = b""


class Timer:
    def __init__(self, call: Callable[[], None]) -> None:
        self.call = call
        self.cancel = lambda: None


class World:
    def __init__(self, chance: random.Random, proxy: Proxy, router: GatewayRouter) -> None:
        self.chance, self.proxy, self.router = chance, proxy, router
        self.is_calm = False
        self.timers: list[Timer] = []
        self.wires: list[tuple[EndpointConnection, Recorded]] = []
        proxy.connect = self.connect  # type: ignore[method-assign]
        proxy.call_at = self.call_at  # type: ignore[assignment]
        proxy.watch = lambda replica: None
        self.change_table()

    def call_at(self, when: float, call: Callable[[], None]) -> Timer:
        self.timers.append(timer := Timer(call))
        timer.cancel = lambda: self.timers.remove(timer) if timer in self.timers else None
        return timer

    async def connect(self, replica: Replica[EndpointConnection]) -> EndpointConnection:
        if not self.is_calm and self.chance.random() < 0.2:
            raise ConnectionRefusedError
        connection = EndpointConnection(replica, self.proxy._connections)
        connection.connection_made(wire := Recorded())
        self.wires.append((connection, wire))
        return connection

    def change_table(self) -> None:
        share = self.chance.choice([None, 0, 50, 100])
        self.router.replace([
            EndpointView(
                run=f"r{run}", workflow="one", version=1 + (run > 1), name="", worker="w",
                session=1, n=1, port=1, relay="", token=1, repeat=True,
                share=share if run > 1 else None,
            )
            for run in range(4)
            if self.is_calm or self.chance.random() < 0.7
        ], {"one": 4})  # fmt: skip

    def act(self) -> None:
        """Lets one thing happen."""
        chance = self.chance
        if not self.is_calm and chance.random() < 0.1:
            self.change_table()
        if not self.is_calm and self.timers and chance.random() < 0.1:
            self.timers.pop(0).call()
        busy = [pair for pair in self.wires if pair[0].exchange is not None]
        if not busy:
            return
        connection, wire = chance.choice(busy)
        number = _NUMBER.findall(wire.sent)[-1]
        good = b"HTTP/1.1 200 OK\r\nContent-Length: %d\r\n\r\n%b" % (len(number), number)
        happens = "good" if self.is_calm else chance.choice(
            ["good", "bad", "chunked", "half", "cut", "moved", "silent"]
        )  # fmt: skip
        match happens:
            case "good":
                connection.data_received(good)
            case "bad":
                connection.data_received(good.replace(b"200 OK", b"500 No"))
            case "chunked":
                status = chance.choice([b"200 OK", b"503 No"])
                connection.data_received(
                    b"HTTP/1.1 %b\r\nTransfer-Encoding: chunked\r\n\r\n" % status
                )
                if connection.exchange is not None and chance.random() < 0.8:
                    connection.data_received(b"%x\r\n%b\r\n0\r\n\r\n" % (len(number), number))
                elif connection.exchange is not None:
                    self.cut(connection)
            case "half":
                connection.data_received(good[:-1])
                self.cut(connection)
            case "cut":
                self.cut(connection)
            case "moved":
                connection.data_received(
                    b"HTTP/1.1 503 Moved\r\nGrampus-Moved: yes\r\nContent-Length: 0\r\n\r\n"
                )
            case "silent":
                connection.exchange and connection.exchange.on_silent()

    @staticmethod
    def cut(connection: EndpointConnection) -> None:
        connection.transport.close()
        connection.connection_lost(None)


async def talk(world: World) -> tuple[int, int]:
    """Returns how many requests a client has sent, and how many were answered completely."""
    chance, count = world.chance, world.chance.randrange(1, 6)
    client, wire = ClientConnection(world.proxy), Recorded()
    client.connection_made(wire)
    sent = step = 0
    while not wire.is_closing() and (sent < count or client._exchanges):
        world.is_calm = step > TROUBLE
        if sent < count and chance.random() < 0.5:
            lines = [bearer("one"), *(["Grampus-Deadline: 900"] if chance.random() < 0.3 else [])]
            body = chance.choice([b"", b"abc"])
            lines += [f"Content-Length: {len(body)}"] if body else []
            client.data_received(raw(f"POST /services/one/{sent}", *lines) + body)
            sent += 1
        world.act()
        await asyncio.sleep(0)
        step += 1
        assert step < 1000, "a request has no answer"
    answers = Answers(wire.sent).complete
    assert len(answers) <= sent
    for number, body in enumerate(answers):
        assert body in (b"%d" % number, b"") or not body.isdigit()
    if len(answers) < sent:
        assert wire.is_closing() or wire.is_ended, "the client would wait for ever"
    client.connection_lost(None)
    assert all(replica.open == 0 for replica in world.router.endpoints)
    assert all(each.waiting == 0 for each in world.router.endpoints.counts())
    return sent, len(answers)


@pytest.mark.rotates("seed", every=3)
@pytest.mark.parametrize("seed", range(5))
def test_each_request_gets_one_answer(seed: int, monkeypatch: pytest.MonkeyPatch) -> None:
    # The steps of this world take no time.
    monkeypatch.setattr(dispatch, "LOOK_INTERVAL_S", 0)

    async def use_code(code: str) -> str:
        return ""

    @looped
    async def test() -> None:
        chance, sent, answered = random.Random(seed), 0, 0
        async with asyncio.TaskGroup() as tasks:
            router = GatewayRouter(KEYS, SystemClock(), os.urandom, use_code)
            proxy = Proxy(router, tasks, patience=0)
            world = World(chance, proxy, router)
            for _ in range(300):
                more = await talk(world)
                sent, answered = sent + more[0], answered + more[1]
        # All others were cut off in the middle of an answer, or came after one.
        assert answered > 0.8 * sent > 300

    test()
