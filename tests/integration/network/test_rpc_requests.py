"""Messages and requests between two peers over a real socket."""

from __future__ import annotations

import asyncio

import pytest

from grampus.errors import (
    GrampusError,
    NotFound,
    Overloaded,
    ProtocolError,
    Refused,
    ServerUnreachable,
    UsageError,
)
from grampus.rpc.limits import Limits
from grampus.rpc.wire.calls import RequestTimedOut
from grampus.rpc.wire.codec import Failure, Request, Response
from grampus.rpc.wire.frames import frame
from grampus.rpc.wire.remote_errors import RemoteError
from tests.integration.rpc_peers import (
    CODEC,
    FRAME_LIMIT,
    PATIENCE,
    TOKEN,
    Bytes,
    Ear,
    Hi,
    Number,
    Spoken,
    heard,
    line,
    said,
)

pytestmark = pytest.mark.timeout(180)


def test_one_way_messages_arrive_in_order_and_in_batches() -> None:
    async def scene() -> None:
        async with line() as here:
            caller = await here.call()
            numbers: list[Spoken] = [Number(n) for n in range(5000)]
            for number in numbers:
                caller.send(number)
            await here.ear.until(lambda: len(here.ear.heard) == 5000)
            assert here.ear.heard == numbers
            assert len(here.ear.batches) < 500

    asyncio.run(scene())


def test_both_sides_send_requests() -> None:
    async def scene() -> None:
        async with line() as here:
            ear = Ear()
            caller = await here.call(ear)
            assert await caller.request(Number(1), PATIENCE) == Number(1)
            [listener] = here.server.connections
            assert await listener.request(Number(2), PATIENCE) == Number(2)
            assert listener.greeting == Hi(TOKEN)
            assert listener.peer.startswith("127.0.0.1:")

    asyncio.run(scene())


def test_answers_a_thousand_simultaneous_requests() -> None:
    async def scene() -> None:
        async with line() as here:
            turns: list[asyncio.Event] = [asyncio.Event() for _ in range(8)]

            async def reply(message: Spoken) -> Spoken:
                assert isinstance(message, Number)
                # Responses are sent in another order than the requests.
                turn = message.n % 8
                if message.n >= 1000 - 8:
                    turns[7 - turn].set()
                await turns[turn].wait()
                return Number(message.n * 2)

            here.ear.reply = reply
            caller = await here.call()
            limits_of_work = [t.set for t in turns]
            async with asyncio.TaskGroup() as group:
                asked = [
                    group.create_task(caller.request(Number(n), PATIENCE)) for n in range(1000)
                ]
                await here.ear.until(lambda: bool(here.ear.connections))
                for let in limits_of_work:
                    let()
            assert [task.result() for task in asked] == [Number(n * 2) for n in range(1000)]

    asyncio.run(scene())


def test_refuses_requests_beyond_the_limit() -> None:
    async def scene() -> None:
        async with line() as here:
            gate = asyncio.Event()

            async def reply(message: Spoken) -> Spoken:
                await gate.wait()
                return message

            here.ear.reply = reply
            caller = await here.call(limits=Limits(max_pending_requests=3))
            async with asyncio.TaskGroup() as group:
                asked = [group.create_task(caller.request(Number(n), PATIENCE)) for n in range(3)]
                await here.ear.until(lambda: bool(here.ear.connections))
                with pytest.raises(Overloaded, match="3 requests"):
                    await caller.request(Number(3), PATIENCE)
                gate.set()
            assert [task.result() for task in asked] == [Number(n) for n in range(3)]
            assert await caller.request(Number(4), PATIENCE) == Number(4)

    asyncio.run(scene())


@pytest.mark.parametrize(
    ("raised", "told"),
    [
        (UsageError("senseless"), UsageError),
        (Refused("not now"), Refused),
        (NotFound("no such run"), NotFound),
        (ServerUnreachable("nobody there"), ServerUnreachable),
        (Overloaded("later"), Refused),
        (ProtocolError("you may not ask that"), RemoteError),
    ],
)
def test_raises_the_error_of_the_handler_at_the_client(
    raised: GrampusError, told: type[GrampusError], caplog: pytest.LogCaptureFixture
) -> None:
    async def scene() -> None:
        async with line() as here:

            async def reply(message: Spoken) -> Spoken:
                raise raised

            here.ear.reply = reply
            caller = await here.call()
            with pytest.raises(told) as caught:
                await caller.request(Number(1), PATIENCE)
            assert type(caught.value) is told
            assert str(caught.value) == str(raised)
            assert caught.value.exit_code == raised.exit_code
            assert not caller.closed

    asyncio.run(scene())
    assert not said(caplog)


def test_logs_an_unexpected_exception_and_reports_an_internal_error(
    caplog: pytest.LogCaptureFixture,
) -> None:
    async def scene() -> None:
        async with line() as here:

            async def reply(message: Spoken) -> Spoken:
                if message == Number(1):
                    raise KeyError("a secret of the server")
                return message

            here.ear.reply = reply
            caller = await here.call()
            with pytest.raises(RemoteError) as caught:
                await caller.request(Number(1), PATIENCE)
            assert str(caught.value) == "internal error"
            assert await caller.request(Number(2), PATIENCE) == Number(2)

    asyncio.run(scene())
    [record] = said(caplog)
    assert record.exc_info
    assert record.exc_info[0] is KeyError


def test_an_invalid_response_fails_only_its_request() -> None:
    async def scene() -> None:
        async with line() as here:

            async def reply(message: Spoken) -> Spoken:
                if message == Number(1):
                    return object()  # type: ignore[return-value]
                if message == Number(2):
                    return Bytes(bytes(FRAME_LIMIT))
                raise Refused("\udcff" + "é" * 1_000_000)

            here.ear.reply = reply
            caller = await here.call()
            with pytest.raises(RemoteError, match="internal error"):
                await caller.request(Number(1), PATIENCE)
            with pytest.raises(RemoteError, match="at most 1048576"):
                await caller.request(Number(2), PATIENCE)
            with pytest.raises(Refused, match=r"^\?é{4000,}$"):
                await caller.request(Number(3), PATIENCE)
            assert not caller.closed

    asyncio.run(scene())


def test_refuses_to_send_a_message_that_is_too_long() -> None:
    async def scene() -> None:
        async with line() as here:
            caller = await here.call()
            with pytest.raises(ProtocolError, match="at most 1048576"):
                caller.send(Bytes(bytes(FRAME_LIMIT)))
            with pytest.raises(ProtocolError, match="at most 1048576"):
                await caller.request(Bytes(bytes(FRAME_LIMIT)), PATIENCE)
            largest = Bytes(bytes(FRAME_LIMIT - 32))
            assert await caller.request(largest, PATIENCE) == largest

    asyncio.run(scene())


def test_ignores_a_response_after_the_timeout() -> None:
    async def scene() -> None:
        async with line() as here:
            gate = asyncio.Event()

            async def reply(message: Spoken) -> Spoken:
                if message == Number(1):
                    await gate.wait()
                return message

            here.ear.reply = reply
            caller = await here.call()
            with pytest.raises(RequestTimedOut, match=r"did not respond within 0\.01 s"):
                await caller.request(Number(1), 0.01)
            with pytest.raises(TimeoutError):
                await caller.request(Number(1), 0.01)
            gate.set()
            # These responses follow the late ones on the same connection.
            assert await caller.request(Number(2), PATIENCE) == Number(2)
            assert await caller.request(Number(3), PATIENCE) == Number(3)
            assert not caller.closed

    asyncio.run(scene())


def test_a_cancelled_request_does_not_count_towards_the_limit() -> None:
    async def scene() -> None:
        async with line() as here:
            gate = asyncio.Event()

            async def reply(message: Spoken) -> Spoken:
                if message == Number(1):
                    await gate.wait()
                return message

            here.ear.reply = reply
            caller = await here.call(limits=Limits(max_pending_requests=1))
            async with asyncio.TaskGroup() as group:
                asked = group.create_task(caller.request(Number(1), PATIENCE))
                await here.ear.until(lambda: bool(here.ear.connections))
                asked.cancel()
            assert await caller.request(Number(2), PATIENCE) == Number(2)
            gate.set()
            assert await caller.request(Number(3), PATIENCE) == Number(3)

    asyncio.run(scene())


def test_speaks_with_a_peer_that_uses_only_sockets_and_msgpack() -> None:
    async def scene() -> None:
        async with line() as here:
            reader, writer = await here.raw_friend()
            writer.write(frame(CODEC.encode(Request(77, Number(5)))))
            assert await heard(reader) == Response(77, Number(5))

            async def reply(message: Spoken) -> Spoken:
                raise NotFound("no number")

            here.ear.reply = reply
            writer.write(frame(CODEC.encode(Request(78, Number(5)))))
            answer = await heard(reader)
            assert isinstance(answer, Failure)
            assert (answer.id, answer.body.exit_code, answer.body.text) == (78, 6, "no number")
            writer.close()

    asyncio.run(scene())
