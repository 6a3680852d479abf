"""Tests which servers count as running before a recovery without a majority."""

from __future__ import annotations

import asyncio
from pathlib import Path

from grampus.domain.cluster.member import Member
from grampus.server.bootstrap.identity import ServerIdentity
from grampus.server.bootstrap.live_servers import _ask
from tests.support.looped import looped
from tests.support.ports import free_port


def place(folder: Path) -> ServerIdentity:
    return ServerIdentity(folder, "c1", "h1", Member(1, "a", "127.0.0.1", 1, 2), "secret", False)


@looped
async def test_a_server_that_closes_the_connection_at_once_counts_as_running(
    tmp_path: Path,
) -> None:
    """A server does so when a certificate has expired."""

    def hang_up(reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
        writer.close()

    port = free_port()
    async with await asyncio.start_server(hang_up, "127.0.0.1", port):
        assert await _ask(place(tmp_path), Member(2, "b", "127.0.0.1", 3, port)) is not None


@looped
async def test_an_address_without_a_listener_counts_as_stopped(tmp_path: Path) -> None:
    member = Member(2, "b", "127.0.0.1", 3, free_port())
    assert await _ask(place(tmp_path), member) is None
