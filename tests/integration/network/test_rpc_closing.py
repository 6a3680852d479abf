"""What becomes of messages and requests when their connection ends."""

from __future__ import annotations

import asyncio
import gc
import logging

import pytest

from grampus.errors import (
    ProtocolError,
)
from grampus.rpc.connection import Connection
from grampus.rpc.wire.calls import ConnectionLost
from grampus.rpc.wire.codec import Response
from grampus.rpc.wire.frames import frame
from tests.integration.rpc_peers import (
    CODEC,
    PATIENCE,
    Ear,
    Number,
    Spoken,
    hung_up,
    line,
    said,
    spoken,
)

pytestmark = pytest.mark.timeout(180)


def test_a_response_without_a_request_closes_the_connection(
    caplog: pytest.LogCaptureFixture,
) -> None:
    async def scene() -> None:
        async with line() as here:
            reader, writer = await here.raw_friend()
            writer.write(frame(CODEC.encode(Response(5, Number(1)))))
            assert await hung_up(reader) == b""
            writer.close()

    asyncio.run(scene())
    [record] = said(caplog)
    assert "a response to request 5, which was never sent" in record.getMessage()


def test_the_end_of_a_connection_fails_and_cancels_requests() -> None:
    async def scene() -> None:
        async with line() as here:
            cancelled = asyncio.Event()

            async def reply(message: Spoken) -> Spoken:
                try:
                    await asyncio.Event().wait()
                finally:
                    cancelled.set()
                raise AssertionError

            here.ear.reply = reply
            ear = Ear()
            caller = await here.call(ear)
            async with asyncio.TaskGroup() as group:
                asked = group.create_task(_lost(caller))
                await here.ear.until(lambda: bool(here.ear.connections))
                caller.close("enough")
                assert "enough" in await asked
            async with asyncio.timeout(PATIENCE):
                await cancelled.wait()
                assert await caller.wait_closed() == "enough"
            await here.ear.until(lambda: here.ear.ends == ["closed by the other side"])
            assert ear.ends == ["enough"]
            with pytest.raises(ConnectionLost, match="enough"):
                await caller.request(Number(1), PATIENCE)
            with pytest.raises(ConnectionLost, match="enough"):
                await caller.drain()
            caller.send(Number(1))
            assert here.server.connections == []

    asyncio.run(scene())


async def _lost(caller: Connection[Spoken]) -> str:
    with pytest.raises(ConnectionLost) as caught:
        await caller.request(Number(1), PATIENCE)
    return str(caught.value)


def test_delivers_nothing_of_an_incomplete_frame() -> None:
    async def scene() -> None:
        async with line() as here:
            _, writer = await here.raw_friend()
            writer.write(spoken(Number(1)) + spoken(Number(2))[:-1])
            writer.close()
            await here.ear.until(lambda: bool(here.ear.ends))
            assert here.ear.ends == ["closed by the other side in the middle of a frame"]
            assert here.ear.heard == [Number(1)]

    asyncio.run(scene())


def test_delivers_what_was_sent_before_a_close() -> None:
    async def scene() -> None:
        async with line() as here:
            caller = await here.call()
            for n in range(100):
                caller.send(Number(n))
            caller.close("done")
            await here.ear.until(lambda: bool(here.ear.ends))
            assert here.ear.heard == [Number(n) for n in range(100)]

    asyncio.run(scene())


def test_a_handler_may_close_the_connection() -> None:
    async def scene() -> None:
        async with line() as here:

            async def reply(message: Spoken) -> Spoken:
                [listener] = here.server.connections
                listener.send(Number(99))
                listener.close("one question too many")
                return message

            here.ear.reply = reply
            ear = Ear()
            caller = await here.call(ear)
            assert "closed by the other side" in await _lost(caller)
            assert ear.heard == [Number(99)]
            await here.ear.until(lambda: here.ear.ends == ["one question too many"])

    asyncio.run(scene())


def test_an_exception_in_on_messages_closes_that_connection_only(
    caplog: pytest.LogCaptureFixture,
) -> None:
    class Clumsy(Ear):
        def on_messages(self, connection: Connection[Spoken], batch: list[Spoken]) -> None:
            if Number(13) in batch:
                raise ZeroDivisionError
            super().on_messages(connection, batch)

    async def scene() -> None:
        async with line() as here:
            clumsy = Clumsy()
            await here.call(clumsy)
            first = here.server.connections[0]
            await here.call(ear := Ear())
            second = here.server.connections[1]
            first.send(Number(13))
            await clumsy.until(lambda: clumsy.ends == ["internal error"])
            second.send(Number(1))
            await ear.until(lambda: ear.heard == [Number(1)])

    asyncio.run(scene())
    [record] = said(caplog)
    assert record.levelno == logging.ERROR
    assert record.exc_info
    assert record.exc_info[0] is ZeroDivisionError


def test_a_protocol_error_of_the_handler_closes_the_connection(
    caplog: pytest.LogCaptureFixture,
) -> None:
    class Strict(Ear):
        def on_messages(self, connection: Connection[Spoken], batch: list[Spoken]) -> None:
            raise ProtocolError("a number before its name")

    async def scene() -> None:
        async with line() as here:
            strict = Strict()
            await here.call(strict)
            here.server.connections[0].send(Number(1))
            await strict.until(lambda: strict.ends == ["a number before its name"])

    asyncio.run(scene())
    [record] = said(caplog)
    assert record.levelno == logging.WARNING
    assert record.getMessage().endswith("closed: a number before its name")


def test_closes_the_connection_when_the_owner_of_the_tasks_is_closing() -> None:
    async def scene() -> None:
        async with line() as here:
            caller_end = None
            async with asyncio.TaskGroup() as short_lived:
                here.tasks, kept = short_lived, here.tasks
                ear = Ear()
                caller_end = await here.call(ear)
                here.tasks = kept
            [listener] = here.server.connections
            with pytest.raises(ConnectionLost):
                await listener.request(Number(1), PATIENCE)
            assert await caller_end.wait_closed() == "this side is closing"

    asyncio.run(scene())
    gc.collect()
