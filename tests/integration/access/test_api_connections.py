"""Tests the limits for connections that send no request."""

from __future__ import annotations

import asyncio
import resource
import socket
import ssl
from collections.abc import Iterator
from contextlib import ExitStack, contextmanager, suppress
from pathlib import Path

import httpx
import pytest

from grampus.api.http import connection_limits, listener
from grampus.rpc.file_limits import limit_connections, raise_file_limit
from tests.integration.api_node import Node, play_live


@contextmanager
def connected(url: httpx.URL, count: int) -> Iterator[list[socket.socket]]:
    """Opens connections that send nothing."""
    with ExitStack() as stack:
        made = [
            stack.enter_context(socket.create_connection((url.host, url.port)))
            for _ in range(count)
        ]
        for each in made:
            each.setblocking(False)
        yield made


async def ended(stranger: socket.socket) -> float:
    """Returns the time of the event loop at which the server has closed the connection."""
    loop = asyncio.get_running_loop()
    try:
        async with asyncio.timeout(10):
            assert await loop.sock_recv(stranger, 1) == b""
    except ConnectionResetError:
        pass
    return loop.time()


def test_connections_beyond_the_bound_are_closed_at_once_and_make_room_later(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(listener, "MAX_CONNECTIONS", 8)
    monkeypatch.setattr(connection_limits, "HEAD_TIMEOUT_S", 1.0)

    async def scenario(node: Node, client: httpx.AsyncClient) -> None:
        begun = asyncio.get_running_loop().time()
        with connected(client.base_url, 20) as strangers:
            ends = sorted([end - begun for end in await asyncio.gather(*map(ended, strangers))])
            # The accepted connections are closed when the timeout for a request has passed.
            assert ends[11] < connection_limits.HEAD_TIMEOUT_S <= ends[12]
            assert (await client.get("/healthz")).status_code == 200

    play_live(tmp_path, scenario)


@pytest.mark.parametrize(("scale", "handshakes"), [(1, 1024), (10, 6)])
def test_one_network_leaves_places_for_others(monkeypatch, scale, handshakes) -> None:
    monkeypatch.setattr(connection_limits, "MAX_HANDSHAKES", handshakes)
    with connection_limits.LimitedSocket() as listener, ExitStack() as stack:
        listener.max_connections, listener.max_per_network = 6 * scale, 4 * scale
        listener.setblocking(False)
        listener.bind(("127.0.0.1", 0))
        listener.listen(64)

        def come(host: str) -> tuple[socket.socket, socket.socket | None]:
            """Returns both ends of the connection, or None if it was refused."""
            caller = stack.enter_context(
                socket.create_connection(listener.getsockname(), source_address=(host, 0))
            )
            try:
                return caller, stack.enter_context(listener.accept()[0])
            except ConnectionAbortedError:
                return caller, None

        first = [come("127.0.0.1")[1] for _ in range(7)]
        assert [each is not None for each in first] == [True] * 4 + [False] * 3
        others = [come("127.0.0.2")[1] for _ in range(3)]
        assert [each is not None for each in others] == [True, True, False]
        assert first[0] is not None
        first[0].close()
        assert come("127.0.0.1")[1] is not None
        assert come("127.0.0.2")[1] is None
        listener.established = first[1:4]
        assert (come("127.0.0.1")[1] is not None) == (scale > 1)


@pytest.mark.parametrize("said", [b"", b"GET /healthz HTTP/1.1\r\nHost: 127.0.0.1\r\n"])
def test_who_does_not_finish_the_head_of_a_request_is_not_waited_for(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch, said: bytes
) -> None:
    monkeypatch.setattr(connection_limits, "HEAD_TIMEOUT_S", 0.3)

    async def scenario(node: Node, client: httpx.AsyncClient) -> None:
        with connected(client.base_url, 1) as [stranger]:
            with suppress(ConnectionError):  # Who is slow is sent away before.
                for byte in said:
                    await asyncio.get_running_loop().sock_sendall(stranger, bytes([byte]))
                    await asyncio.sleep(0.002)
            await ended(stranger)

    play_live(tmp_path, scenario)


def test_nor_is_who_begins_no_tls(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(connection_limits, "HEAD_TIMEOUT_S", 0.3)

    async def scenario(node: Node, client: httpx.AsyncClient) -> None:
        with connected(client.base_url, 1) as [stranger]:
            await ended(stranger)

    play_live(tmp_path, scenario, ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER))


def test_who_has_asked_may_wait_for_longer(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(connection_limits, "HEAD_TIMEOUT_S", 0.2)

    async def scenario(node: Node, client: httpx.AsyncClient) -> None:
        async with client.stream("GET", "/api/v1/kv", params={"watch": "true"}) as answer:
            lines = answer.aiter_lines()
            assert "told up to" in await anext(lines)
            await asyncio.sleep(0.6)
            await client.put("/api/v1/kv/a", content=b"1")
            async for line in lines:
                if line.startswith("event: change"):
                    return
        pytest.fail("the watch was closed")

    play_live(tmp_path, scenario)


def test_a_listener_takes_a_part_of_what_the_process_may_have() -> None:
    soft, hard = resource.getrlimit(resource.RLIMIT_NOFILE)
    try:
        resource.setrlimit(resource.RLIMIT_NOFILE, (1024, hard))
        assert (limit_connections(1024), limit_connections(100)) == (256, 100)
        raise_file_limit()
        assert resource.getrlimit(resource.RLIMIT_NOFILE)[0] > 1024 or hard == 1024
    finally:
        resource.setrlimit(resource.RLIMIT_NOFILE, (soft, hard))
