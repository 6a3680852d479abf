"""Addresses of servers and clients, and what a client says when nobody admits it."""

from __future__ import annotations

import asyncio
from collections.abc import Callable

import pytest

from grampus.errors import ServerUnreachable, UsageError
from grampus.rpc.client import connect
from grampus.rpc.connection import Connection
from grampus.rpc.server import CannotListen, Server
from grampus.rpc.wire.frames import frame
from tests.integration.rpc_peers import (
    CODEC,
    PATIENCE,
    TOKEN,
    Ear,
    Hi,
    Line,
    Number,
    Spoken,
    greet,
    line,
    someone_else,
)
from tests.support.ports import free_port

pytestmark = pytest.mark.timeout(180)


def test_explains_a_port_in_use() -> None:
    async def scene() -> None:
        async with line() as here:
            second = Server(CODEC, Ear(), greet, here.tasks)
            with pytest.raises(CannotListen) as caught:
                await second.start("127.0.0.1", here.server.port)
            text = str(caught.value)
            assert f"127.0.0.1:{here.server.port}" in text
            assert "take another port" in text
            assert "\n" not in text
            assert caught.value.exit_code == 4
            await second.close()

    asyncio.run(scene())


@pytest.mark.parametrize("host", ["0.0.0.0", "192.0.2.1", "::", "8.8.8.8"])
def test_refuses_addresses_of_other_machines_without_tls(host: str) -> None:
    async def scene() -> None:
        async with line() as here:
            server = Server(CODEC, Ear(), greet, here.tasks)
            with pytest.raises(UsageError, match="not encrypted"):
                await server.start(host, 0)
            with pytest.raises(UsageError, match="not encrypted"):
                await _call(here, host, 1)

    asyncio.run(scene())


def test_accepts_the_name_localhost() -> None:
    async def scene() -> None:
        async with asyncio.TaskGroup() as tasks:
            server = Server(CODEC, Ear(), greet, tasks)
            await server.start("localhost", 0)
            connection = await _call(Line(tasks, server, Ear()), "localhost", server.port)
            assert await connection.request(Number(1), PATIENCE) == Number(1)
            await server.close()

    asyncio.run(scene())


async def _call(
    here: Line,
    host: str,
    port: int,
    timeout: float = PATIENCE,  # noqa: ASYNC109
    accept: Callable[[Spoken], int] = lambda answer: 1024,
) -> Connection[Spoken]:
    connection, _ = await connect(
        host, port, CODEC, Ear(), Hi(TOKEN), accept, timeout, tasks=here.tasks
    )
    return connection


def test_names_the_address_when_no_server_answers() -> None:
    async def scene() -> None:
        async with line() as here:
            port = free_port()
            with pytest.raises(ServerUnreachable, match=f"127.0.0.1:{port}: .*refused"):
                await _call(here, "127.0.0.1", port)
            with pytest.raises(ServerUnreachable, match="no address"):
                await _call(here, "no-such-host.invalid", port)

    asyncio.run(scene())


def test_gives_up_a_server_that_never_answers() -> None:
    async def scene() -> None:
        async def mute(reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
            await reader.read()

        # It ends only when both clients have disconnected.
        async with line() as here, someone_else(mute, calls=2) as port:
            with pytest.raises(ServerUnreachable, match=f"{port}: no response within 0.05 s"):
                await _call(here, "127.0.0.1", port, timeout=0.05)
            with pytest.raises(TimeoutError):
                async with asyncio.timeout(0.05):
                    await _call(here, "127.0.0.1", port)

    asyncio.run(scene())


@pytest.mark.parametrize(
    "answer", [b"HTTP/1.1 400 Bad Request\r\n\r\n", frame(b"\xc1"), b"", b"\0"]
)
def test_names_the_address_of_a_server_of_another_kind(answer: bytes) -> None:
    async def scene() -> None:
        async def other(reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
            await reader.readexactly(4)
            writer.write(answer)

        async with line() as here, someone_else(other, calls=1) as port:
            with pytest.raises(ServerUnreachable, match=f"no server responds at 127.0.0.1:{port}"):
                await _call(here, "127.0.0.1", port)

    asyncio.run(scene())


def test_raises_the_error_of_accept_and_closes_the_connection() -> None:
    def accept(answer: Spoken) -> int:
        raise ZeroDivisionError

    async def scene() -> None:
        async with line() as here:
            with pytest.raises(ZeroDivisionError):
                await _call(here, "127.0.0.1", here.server.port, accept=accept)
            await here.ear.until(lambda: here.ear.ends == ["closed by the other side"])

    asyncio.run(scene())
