"""What passes through the gateway for long or in great amounts, and what ends in the middle."""

from __future__ import annotations

import asyncio
import hashlib
import ssl
from pathlib import Path

import pytest

from grampus.clock import SystemClock
from grampus.gateway.certificates import ServerCertificates
from grampus.gateway.messages import Certificate
from grampus.rpc.tls_folder import TlsFolder
from grampus.system.event_loop import find_runner
from tests.support.looped import looped_within
from tests.support.processes.gateway_ground import (
    Ground,
    Received,
    Service,
    answer,
    bearer,
    gateway,
    raw,
    read_message,
    until,
)

MIB = 1 << 20
#: Some of these tests move many bytes.
looped = looped_within(60, find_runner())
SOCKET = "Connection: Upgrade\nUpgrade: websocket"
Reader, Writer = asyncio.StreamReader, asyncio.StreamWriter


async def echo(got: Received, reader: Reader, writer: Writer) -> None:
    writer.write(b"HTTP/1.1 101 Switching Protocols\r\nUpgrade: websocket\r\n")
    writer.write(b"Connection: Upgrade\r\nSec-WebSocket-Accept: x\r\n\r\nhello")
    while data := await reader.read(MIB):
        writer.write(data)
        await writer.drain()
    writer.write(b"the end")
    writer.write_eof()
    raise asyncio.IncompleteReadError(b"", None)


@looped
async def test_a_websocket_carries_50_mib_both_ways_and_ends_one_side_first() -> None:
    async with gateway() as ground:
        await ground.add(service := Service("one", echo))
        reader, writer = await ground.connect()
        writer.write(raw(f"GET /services/one/ws\n{bearer('one')}\n{SOCKET}"))
        head = await read_message(reader, has_body=False)
        assert (head.status, head.headers["upgrade"]) == (101, "websocket")
        assert service.requests[0].headers["upgrade"] == "websocket"
        assert await reader.readexactly(5) == b"hello"
        block = bytes(range(256)) * 4096

        async def send() -> None:
            for _ in range(50):
                writer.write(block)
                await writer.drain()
            writer.write_eof()

        async with asyncio.TaskGroup() as tasks:
            tasks.create_task(send())
            got, size = hashlib.sha256(), 0
            while data := await reader.read(MIB):
                size += len(data)
                got.update(data)
        assert size == 50 * MIB + len(b"the end")
        assert got.digest() == hashlib.sha256(block * 50 + b"the end").digest()
        (replica,) = ground.router.endpoints
        await until(lambda: replica.open == 0)


def test_over_tls_a_websocket_loses_nothing_when_the_service_ends_it(tmp_path: Path) -> None:
    folder, size = TlsFolder(tmp_path), 20 * MIB
    folder.found("abc", "s1", ["127.0.0.1"], SystemClock().now())
    certificate = Certificate(folder.certificate.read_bytes(), folder.key.read_bytes())
    client = ssl.create_default_context(cafile=folder.ca)

    async def serve(got: Received, reader: Reader, writer: Writer) -> None:
        writer.write(b"HTTP/1.1 101 Switching Protocols\r\nUpgrade: websocket\r\n")
        writer.write(b"Connection: Upgrade\r\n\r\n" + bytes(size))
        await writer.drain()
        writer.close()

    @looped
    async def test() -> None:
        tls = ServerCertificates([certificate]).context, client
        async with gateway(tls=tls) as ground:
            await ground.add(Service("one", serve))
            reader, writer = await ground.connect()
            writer.write(raw(f"GET /services/one/ws\n{bearer('one')}\n{SOCKET}"))
            assert (await read_message(reader, has_body=False)).status == 101
            await asyncio.sleep(0.1)
            assert len(await reader.read()) == size
            # A body that the client still sends when it has its answer.
            reader, writer = await ground.connect()
            writer.write(raw("POST /services/one/", "Content-Length: 5000000") + bytes(MIB))
            assert (await read_message(reader)).status == 401

    test()


@looped
async def test_a_service_may_refuse_a_websocket_and_the_connection_goes_on() -> None:
    async with gateway() as ground:
        await ground.add(Service("one"), Service("two"))
        reader, writer = await ground.connect()
        writer.write(raw(f"GET /services/one/ws\n{bearer('one')}\n{SOCKET}"))
        writer.write(raw(f"GET /services/two/\n{bearer('two')}"))
        assert (await read_message(reader)).body.startswith(b"one GET")
        assert (await read_message(reader)).body.startswith(b"two GET")
        # A service must not speak HTTP/2, in which the gateway would see no requests.
        writer.write(raw(f"GET /services/one/\n{bearer('one')}\nConnection: Upgrade\nUpgrade: h2c"))
        assert (await read_message(reader)).status == 200
    one, two = ([each.headers for each in service.requests] for service in ground.services)
    assert ["upgrade" in headers for headers in one] == [True, False]
    assert len(two) == 1


@looped
async def test_a_service_cannot_take_over_the_connection_of_a_client() -> None:
    async def serve(got: Received, _: Reader, writer: Writer) -> None:
        writer.write(b"HTTP/1.1 101 Switching Protocols\r\nUpgrade: websocket\r\n")
        writer.write(b"Connection: Upgrade\r\n\r\n")

    async with gateway() as ground:
        await ground.add(one := Service("one", serve), Service("two"))
        reader, writer = await ground.connect()
        writer.write(raw(f"POST /services/one/\n{bearer('one')}"))
        writer.write(raw(f"GET /services/two/\n{bearer('two')}"))
        got = await read_message(reader)
        assert got.status == 502
        assert b"for which nobody has asked" in got.body
        assert (await read_message(reader)).body.startswith(b"two GET")
    assert len(one.requests) == 1


@looped
async def test_events_arrive_one_by_one() -> None:
    goes_on = asyncio.Event()

    async def serve(got: Received, _: Reader, writer: Writer) -> None:
        writer.write(b"HTTP/1.1 200 OK\r\nContent-Type: text/event-stream\r\n\r\n")
        for number in range(3):
            writer.write(b"data: %d\n\n" % number)
            await goes_on.wait()
            goes_on.clear()
        writer.close()

    async with gateway() as ground:
        await ground.add(Service("one", serve))
        reader, writer = await ground.connect()
        writer.write(raw(f"GET /services/one/events\n{bearer('one')}"))
        await read_message(reader, has_body=False)
        for number in range(3):
            event = b"data: %d\n\n" % number
            assert await reader.readexactly(len(event) + 5) == b"9\r\n%b\r\n" % event
            goes_on.set()
        assert await reader.readexactly(5) == b"0\r\n\r\n"


@looped
async def test_bodies_stream_in_both_directions() -> None:
    async def serve(got: Received, reader: Reader, writer: Writer) -> None:
        size = len(got.body)
        writer.write(answer(b"x" * size, f"Got: {got.headers.get('content-length')}"))
        await writer.drain()

    async with gateway() as ground:
        await ground.add(Service("one", serve))
        reader, writer = await ground.connect()
        body = b"y" * (30 * MIB)
        writer.write(raw("PUT /services/one/", bearer("one"), f"Content-Length: {len(body)}"))
        writer.write(body)
        got = await read_message(reader)
        assert (len(got.body), got.headers["got"]) == (len(body), str(len(body)))
        writer.write(raw("PUT /services/one/", bearer("one"), "Transfer-Encoding: chunked"))
        for _ in range(3):
            writer.write(b"3\r\nabc\r\n")
            await asyncio.sleep(0.01)
        writer.write(b"0\r\nTrailer: x\r\n\r\n")
        assert (await read_message(reader)).body == b"x" * 9


@looped
async def test_expect_continue_is_answered_when_the_service_takes_the_request() -> None:
    async with gateway() as ground:
        await ground.add(service := Service("one"))
        reader, writer = await ground.connect()
        head = raw("PUT /services/one/", bearer("one"), "Content-Length: 3", "Expect: 100-continue")
        writer.write(head)
        assert await reader.readuntil(b"\r\n\r\n") == b"HTTP/1.1 100 Continue\r\n\r\n"
        writer.write(b"abc")
        assert (await read_message(reader)).body.endswith(b"abc")
        assert "expect" not in service.requests[0].headers
        writer.write(raw("PUT /services/one/", "Content-Length: 3", "Expect: 100-continue"))
        assert (await read_message(reader)).status == 401
        assert await reader.read() == b""


@looped
async def test_a_client_that_reads_slowly_slows_the_service_down() -> None:
    sent = 0

    async def serve(got: Received, _: Reader, writer: Writer) -> None:
        nonlocal sent
        writer.write(b"HTTP/1.1 200 OK\r\nContent-Length: %d\r\n\r\n" % (64 * MIB))
        for _ in range(64):
            writer.write(bytes(MIB))
            await writer.drain()
            sent += 1

    async with gateway() as ground:
        await ground.add(Service("one", serve), Service("two"))
        reader, writer = await ground.connect()
        writer.write(raw(f"GET /services/one/\n{bearer('one')}"))
        await asyncio.sleep(0.3)
        before = sent
        assert before < 40, "the gateway has stored what nobody reads"
        assert (await ground.ask(f"GET /services/two/\n{bearer('two')}")).status == 200
        assert len((await read_message(reader)).body) == 64 * MIB
        # The connection to the service, which was stopped, works again.
        writer.write(raw(f"GET /services/two/\n{bearer('two')}"))
        assert (await read_message(reader)).status == 200


@looped
async def test_a_killed_replica_fails_no_get() -> None:
    async def slow(got: Received, _: Reader, writer: Writer) -> None:
        await asyncio.sleep(0.01)
        writer.write(answer(b"ok"))

    async with gateway() as ground:
        replicas = [Service("one", slow) for _ in range(3)]
        for replica in replicas:
            await replica.start()
        ground.services += replicas
        ground.router.replace([r.view(f"run{n}") for n, r in enumerate(replicas)])

        async def ask(lines: str, done: asyncio.Event) -> list[int]:
            reader, writer = await ground.connect()
            found = []
            while not done.is_set():
                writer.write(raw(f"GET /services/one/\n{lines}"))
                found.append((await read_message(reader)).status)
            return found

        done = asyncio.Event()
        async with asyncio.TaskGroup() as tasks:
            clients = [
                tasks.create_task(ask(lines, done))
                for _ in range(10)
                for lines in (ground.cookie(), bearer("one"))
            ]
            for replica in replicas[:2]:
                await until(lambda: replica.requests)  # noqa: B023
                # The table still has it.
                replica.kill()
                # A request is repeated once, so it must not meet both ends.
                enough = len(replicas[2].requests) + 50
                await until(lambda: len(replicas[2].requests) > enough)  # noqa: B023
            done.set()
        assert {status for client in clients for status in client.result()} == {200}


@looped
async def test_requests_wait_for_a_service_that_starts_again() -> None:
    async with gateway(patience=5) as ground:
        await ground.add(service := Service("one"))
        assert (await ground.ask(f"GET /services/one/\n{bearer('one')}")).status == 200
        service.kill()
        async with asyncio.TaskGroup() as tasks:
            requests = [
                # The table still has it, then it has none.
                tasks.create_task(ground.ask(f"{method} /services/one/\n{bearer('one')}", b"abc"))
                for method in ("GET", "POST")
            ]
            await asyncio.sleep(0.1)
            ground.router.replace([])
            await asyncio.sleep(0.3)
            again = Service("one")
            await again.start()
            ground.services.append(again)
            ground.router.replace([again.view()])
        assert [each.result().status for each in requests] == [200, 200]
        assert [each.body for each in again.requests] == [b"abc", b"abc"]
        assert (await ground.ask(f"GET /services/none/\n{bearer('none')}")).status == 503


@looped
async def test_a_get_outlives_a_process_that_closes_its_port_last() -> None:
    async with gateway(patience=5) as ground:

        async def end(got: Received, _: Reader, writer: Writer) -> None:
            writer.transport.abort()
            if len(dying.requests) == 1:
                asyncio.get_running_loop().call_later(0.05, dying.kill)

        await ground.add(dying := Service("one", end))
        async with asyncio.TaskGroup() as tasks:
            request = tasks.create_task(ground.ask(f"GET /services/one/\n{bearer('one')}"))
            await asyncio.sleep(0.5)
            await ground.add(again := Service("one"))
            ground.router.replace([again.view("next")])
        assert request.result().status == 200
        assert [len(each.requests) for each in (dying, again)] == [1, 1]


async def lose(got: Received, _: Reader, writer: Writer) -> None:
    writer.transport.abort()


@pytest.mark.parametrize(
    ("method", "repeat", "sends"), [("POST", False, 1), ("POST", True, 2), ("GET", False, 2)]
)
def test_only_what_may_be_repeated_is_sent_again(method: str, repeat: bool, sends: int) -> None:
    @looped
    async def test() -> None:
        async with gateway() as ground:
            await ground.add(service := Service("one", lose))
            ground.router.replace([service.view(repeat=repeat)])
            got = await ground.ask(f"{method} /services/one/\n{bearer('one')}", b"abc")
        assert got.status == 502
        assert [each.body for each in service.requests] == [b"abc"] * sends

    test()


@looped
async def test_an_answer_that_breaks_off_is_not_taken_for_a_complete_one() -> None:
    async def serve(got: Received, _: Reader, writer: Writer) -> None:
        writer.write(b"HTTP/1.1 200 OK\r\nTransfer-Encoding: chunked\r\n\r\n3\r\nabc\r\n")
        await writer.drain()
        writer.close()

    async with gateway() as ground:
        await ground.add(Service("one", serve))
        with pytest.raises((asyncio.IncompleteReadError, ConnectionError)):
            await ground.ask(f"GET /services/one/\n{bearer('one')}")


@looped
async def test_a_client_that_leaves_ends_its_request() -> None:
    came, gone = asyncio.Event(), asyncio.Event()

    async def serve(got: Received, reader: Reader, writer: Writer) -> None:
        came.set()
        await reader.read()
        gone.set()

    async with gateway() as ground:
        await ground.add(Service("one", serve))
        _, writer = await ground.connect()
        writer.write(raw(f"GET /services/one/\n{bearer('one')}"))
        await came.wait()
        writer.close()
        await gone.wait()
        (replica,) = ground.router.endpoints
        assert replica.open == 0


async def fill(ground: Ground, count: int) -> list[tuple[Reader, Writer]]:
    pairs = [await ground.connect() for _ in range(count)]
    for _, writer in pairs:
        writer.write(raw(f"GET /services/one/\n{bearer('one')}"))
    return pairs


@looped
async def test_as_many_connections_as_allowed_and_no_more() -> None:
    opens = asyncio.Event()

    async def serve(got: Received, _: Reader, writer: Writer) -> None:
        await opens.wait()
        writer.write(answer(b"ok"))

    async with gateway(max_clients=300) as ground:
        await ground.add(service := Service("one", serve))
        pairs = await fill(ground, 300)
        await until(lambda: len(service.requests) == 300)
        refused = await ground.ask(f"GET /services/one/\n{bearer('one')}")
        assert (refused.status, refused.headers["retry-after"]) == (503, "2")
        opens.set()
        for reader, _ in pairs:
            assert (await read_message(reader)).status == 200
        # They wait for their next request, so one of them makes room after a while.
        ground.proxy.second += 2
        assert (await ground.ask(f"GET /services/one/\n{bearer('one')}")).status == 200
