"""Admission of connections: the first messages, invalid clients, and what is logged."""

from __future__ import annotations

import asyncio
import logging
import random
import socket
from pathlib import Path

import pytest

from grampus.errors import ProtocolError, Refused, ServerUnreachable
from grampus.rpc.connection import Connection
from grampus.rpc.limits import Limits
from grampus.rpc.server import Server
from grampus.rpc.subject import Subject
from grampus.rpc.tls import NodeTls
from grampus.rpc.wire.calls import ConnectionLost
from grampus.rpc.wire.codec import Failure, FailureDetails, OneWay, Request, Response
from grampus.rpc.wire.frames import frame
from tests.integration.rpc_peers import (
    CODEC,
    FRAME_LIMIT,
    PATIENCE,
    TOKEN,
    Come,
    Ear,
    Go,
    Hi,
    Line,
    Number,
    Spoken,
    greet,
    heard,
    hung_up,
    line,
    said,
    spoken,
)
from tests.integration.tls_nodes import Nodes

pytestmark = pytest.mark.timeout(180)

BAD_FIRST_WORDS = {
    "a wrong token": (spoken(Hi("wrong-horse")), "refused: wrong token"),
    "a frame of 2 GiB": (b"\x80\x00\x00\x00" + b"x" * 5000, "a frame of 2147483648 bytes"),
    "a Hello over the limit": (spoken(Hi("x" * 1024)), "where at most 1024 are allowed"),
    "another protocol": (b"GET / HTTP/1.1\r\nHost: x\r\n\r\n", "a frame of 1195725856 bytes"),
    "garbage in a frame": (frame(b"\xc1\xff\x00garbage"), "data that is not a valid message"),
    "an empty frame": (frame(b""), "data that is not a valid message"),
    "a request first": (frame(CODEC.encode(Request(1, Hi(TOKEN)))), "not a one-way message"),
    "something else first": (spoken(Number(1)), "refused: wrong token"),
    "more before the answer": (
        spoken(Hi(TOKEN)) + spoken(Number(1)),
        "it sent more before its Hello was answered",
    ),
}


@pytest.mark.parametrize("fault", BAD_FIRST_WORDS)
def test_disconnects_an_invalid_client_with_one_log_line(
    fault: str, caplog: pytest.LogCaptureFixture
) -> None:
    words, reason = BAD_FIRST_WORDS[fault]
    caplog.set_level(logging.INFO)

    async def scene() -> None:
        async with line() as here:
            friend = await here.call()
            reader, writer = await here.stranger()
            name = writer.get_extra_info("sockname")
            writer.write(words)
            await hung_up(reader)
            [record] = said(caplog)
            assert record.levelno == logging.WARNING
            assert record.name == "grampus.rpc"
            assert record.getMessage().startswith(f"connection to 127.0.0.1:{name[1]} closed: ")
            assert reason in record.getMessage()
            assert "horse" not in record.getMessage()
            assert await friend.request(Number(1), PATIENCE) == Number(1)
            assert len(here.server.connections) == 1
            assert here.ear.ends == []
            writer.close()

    asyncio.run(scene())
    assert len(said(caplog)) == 1


@pytest.mark.parametrize("words", [b"", b"\x00\x00", spoken(Hi(TOKEN))[:-1]])
def test_disconnects_a_client_without_a_hello_after_the_timeout(
    words: bytes, caplog: pytest.LogCaptureFixture
) -> None:
    async def scene() -> None:
        async with line(hello_timeout=0.05) as here:
            friend = await here.call()
            reader, writer = await here.stranger()
            writer.write(words)
            assert await hung_up(reader) == b""
            # The admitted client was silent for longer and stays connected.
            assert await friend.request(Number(1), PATIENCE) == Number(1)
            writer.close()

    asyncio.run(scene())
    [record] = said(caplog)
    assert record.getMessage().endswith("closed: no Hello within 0.05 s")


def test_a_series_of_silent_clients_is_one_line_until_a_client_says_hello(
    caplog: pytest.LogCaptureFixture,
) -> None:
    async def scene() -> None:
        async with line(hello_timeout=0.05) as here:
            for _ in range(3):
                reader, writer = await here.stranger()
                assert await hung_up(reader) == b""
                writer.close()
            assert len(said(caplog)) == 1
            await here.call()
            reader, writer = await here.stranger()
            assert await hung_up(reader) == b""
            writer.close()

    asyncio.run(scene())
    assert len(said(caplog)) == 2


def test_does_not_log_a_client_that_leaves_by_itself(caplog: pytest.LogCaptureFixture) -> None:
    async def scene() -> None:
        async with line(max_unidentified=1) as here:
            reader, writer = await here.stranger()
            writer.write_eof()
            assert await hung_up(reader) == b""
            writer.close()
            # Its place is free again.
            await here.call()

    asyncio.run(scene())
    assert said(caplog) == []


def test_a_refused_client_gets_the_reason() -> None:
    async def scene() -> None:
        async with line() as here:
            ear = Ear()
            with pytest.raises(Refused, match=r"^wrong token$"):
                await here.call(ear, token="wrong")
            assert (ear.heard, ear.ends) == ([], [])
            reader, writer = await here.stranger()
            writer.write(spoken(Hi("wrong")))
            assert await heard(reader) == OneWay(0, Go("wrong token"))
            assert await hung_up(reader) == b""
            writer.close()

    asyncio.run(scene())


def test_accepts_a_hello_in_single_bytes() -> None:
    async def scene() -> None:
        async with line() as here:
            sock = socket.create_connection(("127.0.0.1", here.server.port))
            sock.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
            reader, writer = await asyncio.open_connection(sock=sock)
            for byte in spoken(Hi(TOKEN)):
                writer.write(bytes([byte]))
                # an iteration of the event loop, so that the server can read
                await asyncio.sleep(0)
            assert await heard(reader) == OneWay(0, Come("ear"))
            writer.close()

    asyncio.run(scene())


def test_delivers_long_messages_sent_right_after_the_welcome() -> None:
    def opened(connection: Connection[Spoken]) -> None:
        connection.send(Hi("x" * 100_000))
        connection.send(Number(1))

    async def scene() -> None:
        async with line(on_opened=opened) as here:
            ear = Ear()
            await here.call(ear)
            await ear.until(lambda: ear.heard == [Hi("x" * 100_000), Number(1)])

    asyncio.run(scene())


def test_displaces_the_oldest_unidentified_client_only(
    caplog: pytest.LogCaptureFixture,
) -> None:
    async def scene() -> None:
        async with line(max_unidentified=2) as here:
            friend = await here.call()
            crowd = [await here.stranger() for _ in range(6)]
            for reader, _ in crowd[:4]:
                assert await hung_up(reader) == b""
            assert await friend.request(Number(1), PATIENCE) == Number(1)
            # A client that sends its Hello immediately is admitted, however many others are
            # waiting.
            await here.call()
            reader, writer = crowd[-1]
            writer.write(spoken(Hi(TOKEN)))
            assert await heard(reader) == OneWay(0, Come("ear"))
            for _, w in crowd:
                w.close()

    asyncio.run(scene())
    [record] = said(caplog)
    assert record.getMessage().endswith("closed: 2 others have not said Hello yet either")


def test_rejects_connections_beyond_the_limit(
    caplog: pytest.LogCaptureFixture,
) -> None:
    async def scene() -> None:
        async with line(max_connections=2) as here:
            first = await here.call()
            await here.call()
            with pytest.raises(ServerUnreachable, match="ended before the Hello was answered"):
                await here.call()
            first.close("leaving")
            await here.ear.until(lambda: len(here.ear.ends) == 1)
            await here.call()

    asyncio.run(scene())
    [record] = said(caplog)
    assert record.getMessage().endswith("closed: there are 2 connections already")


def test_admits_five_hundred_simultaneous_clients(
    caplog: pytest.LogCaptureFixture,
) -> None:
    async def scene() -> None:
        async with line() as here:
            async with asyncio.TaskGroup() as group:
                calls = [group.create_task(here.call()) for _ in range(500)]
            assert len(here.server.connections) == 500
            answers = [await call.result().request(Number(1), PATIENCE) for call in calls]
            assert answers == [Number(1)] * 500

    asyncio.run(scene())
    assert said(caplog) == []


def test_a_failing_greet_closes_one_connection_with_one_log_line(
    caplog: pytest.LogCaptureFixture,
) -> None:
    def buggy(hello: Spoken, peer: str, subject: Subject | None) -> tuple[Spoken, bool, int]:
        if hello == Hi("bug"):
            raise ValueError("a bug")
        if hello == Hi("rule"):
            raise ProtocolError("version 9 is from the future")
        return greet(hello, peer, subject)

    async def scene() -> None:
        async with line(greet=buggy) as here:
            for token in ("bug", "rule"):
                with pytest.raises(ServerUnreachable):
                    await here.call(token=token)
            await here.call()

    asyncio.run(scene())
    bug, rule = said(caplog)
    assert bug.exc_info
    assert rule.getMessage().endswith("closed: version 9 is from the future")


def test_close_ends_all_connections_and_frees_the_port() -> None:
    async def scene() -> None:
        async with line() as here:
            ear = Ear()
            await here.call(ear)
            _, writer = await here.stranger()
            await here.server.close()
            assert here.server.connections == []
            assert here.ear.ends == ["the server stops"]
            await ear.until(lambda: ear.ends == ["closed by the other side"])
            with pytest.raises(ServerUnreachable):
                await here.call()
            writer.close()
            again = Server(CODEC, Ear(), greet, here.tasks)
            await again.start("127.0.0.1", here.server.port)
            await again.close()

    asyncio.run(scene())


def test_close_cancels_running_requests() -> None:
    async def scene() -> None:
        async with line() as here:

            async def reply(message: Spoken) -> Spoken:
                await asyncio.Event().wait()
                raise AssertionError

            here.ear.reply = reply
            caller = await here.call()
            async with asyncio.TaskGroup() as group:
                asked = [group.create_task(_unanswered(caller)) for _ in range(20)]
                await here.ear.until(lambda: bool(here.ear.connections))
                await here.server.close()
            assert all(task.result() for task in asked)

    asyncio.run(scene())


async def _unanswered(caller: Connection[Spoken]) -> bool:
    with pytest.raises(ServerUnreachable):
        await caller.request(Number(1), PATIENCE)
    return True


def test_refuses_to_send_a_hello_that_is_too_long() -> None:
    async def scene() -> None:
        async with line() as here:
            with pytest.raises(ProtocolError, match="at most 1024 are allowed"):
                await here.call(token="x" * 2000)

    asyncio.run(scene())


BAD_LATER_WORDS = {
    "a frame over the limit": (b"\xff\xff\xff\xff" + b"x" * 100_000, "4294967295 bytes"),
    "one byte over the limit": ((FRAME_LIMIT + 1).to_bytes(4, "big"), "where at most 1048576"),
    "garbage in a frame": (frame(b"\xc1"), "data that is not a valid message"),
    "an unknown message": (frame(b"\x93\x00\x00\x91\xa3who"), "data that is not a valid message"),
    "an unknown kind": (frame(b"\x93\x07\x00\x91\xa3who"), "data that is not a valid message"),
    "an answer to nothing": (frame(CODEC.encode(Response(1, Number(1)))), "never sent"),
    "an error to nothing": (frame(CODEC.encode(Failure(0, FailureDetails(4, "no")))), "never sent"),
    "good words and bad ones": (spoken(Number(1)) + frame(b""), "data that is not a valid message"),
}


@pytest.mark.parametrize("fault", BAD_LATER_WORDS)
def test_disconnects_an_admitted_client_that_violates_the_protocol(
    fault: str, caplog: pytest.LogCaptureFixture
) -> None:
    words, reason = BAD_LATER_WORDS[fault]

    async def scene() -> None:
        async with line() as here:
            friend = await here.call()
            reader, writer = await here.raw_friend()
            writer.write(words)
            assert await hung_up(reader) == b""
            await here.ear.until(lambda: len(here.ear.ends) == 1)
            assert reason in here.ear.ends[0]
            assert here.ear.heard == []
            assert await friend.request(Number(1), PATIENCE) == Number(1)
            writer.close()

    asyncio.run(scene())
    [record] = said(caplog)
    assert record.levelno == logging.WARNING
    assert reason in record.getMessage()


@pytest.mark.parametrize("encrypted", [False, True], ids=["plain", "tls"])
@pytest.mark.rotates("seed")
@pytest.mark.parametrize("seed", range(5))
def test_leaves_nothing_behind_after_many_connections_and_aborts(
    seed: int, encrypted: bool, tmp_path: Path, caplog: pytest.LogCaptureFixture
) -> None:
    chance = random.Random(seed)
    server = worker = None
    if encrypted:
        nodes = Nodes(tmp_path)
        server, worker = NodeTls(nodes.server()), NodeTls(nodes.worker())

    async def caller(here: Line) -> int:
        ear = Ear()
        connection = await here.call(ear)
        answered = 0
        async with asyncio.TaskGroup() as group:
            asked = [
                group.create_task(_answer_or_loss(connection, n))
                for n in range(chance.randrange(200))
            ]
            for _ in range(chance.randrange(6)):
                await asyncio.sleep(0)
            for task in chance.sample(asked, len(asked) // 10):
                task.cancel()
            match chance.randrange(3):
                case 0:
                    connection.close("enough")
                case 1 if here.server.connections:
                    chance.choice(here.server.connections).close("enough of you")
        answered = sum(task.result() for task in asked if not task.cancelled())
        connection.close("done")
        await connection.wait_closed()
        assert len(ear.ends) == 1
        return answered

    async def scene() -> None:
        async with line(limits=Limits(max_running_requests=16), tls=server, caller=worker) as here:

            async def reply(message: Spoken) -> Spoken:
                for _ in range(chance.randrange(3)):
                    await asyncio.sleep(0)
                return message

            here.ear.reply = reply
            async with asyncio.TaskGroup() as group:
                calls = [group.create_task(caller(here)) for _ in range(30)]
            assert sum(call.result() for call in calls) > 100
            await here.ear.until(lambda: len(here.ear.ends) == 30)
            assert here.server.connections == []

    asyncio.run(scene())
    assert said(caplog) == []


async def _answer_or_loss(connection: Connection[Spoken], n: int) -> bool:
    try:
        assert await connection.request(Number(n), PATIENCE) == Number(n)
    except ConnectionLost:
        return False
    return True
