"""A gateway whose node was killed waits for the next one at a socket in the data folder."""

from __future__ import annotations

import asyncio
import shutil
import socket
from pathlib import Path

import pytest

from grampus.gateway.supervision.succession import (
    hold_address,
    new_meeting_point,
    next_parent,
    take_over,
)
from tests.support.looped import looped


@pytest.fixture
def folder(tmp_path: Path) -> Path:
    (tmp_path / "s3").mkdir()
    return tmp_path / "s3"


@looped
async def test_the_next_node_gets_the_port_of_the_gateway(folder: Path) -> None:
    with (
        socket.create_server(("127.0.0.1", 0)) as clients,
        new_meeting_point(folder, "gateway") as meeting_point,
        hold_address(folder, "gateway") as address,
    ):
        waiting = asyncio.create_task(next_parent(meeting_point, address, clients))
        taken = await asyncio.to_thread(take_over, folder, "gateway")
        parent = await waiting
        assert taken
        assert parent
        messages, listener = taken
        with parent, messages, listener:
            assert listener.getsockname() == clients.getsockname()
            messages.send(b"hello")
            assert parent.recv(5) == b"hello"


@looped
async def test_a_gateway_ends_when_the_folder_of_its_node_is_gone(folder: Path) -> None:
    with (
        socket.create_server(("127.0.0.1", 0)) as clients,
        new_meeting_point(folder, "gateway") as meeting_point,
        hold_address(folder, "gateway") as address,
    ):
        waiting = asyncio.create_task(next_parent(meeting_point, address, clients))
        await asyncio.sleep(0)
        shutil.rmtree(folder)
        async with asyncio.timeout(40):  # It would wait for a minute.
            assert await waiting is None
