"""What a server passes on, and its limits."""

import asyncio
import os
import socket
from contextlib import asynccontextmanager

import pytest

from grampus.cluster import passages as module
from grampus.cluster.passages import Passages
from grampus.errors import Overloaded, Refused
from tests.support.looped import looped
from tests.support.waiting import PATIENCE


@pytest.fixture(autouse=True)
def patient(monkeypatch):
    for name in ("CONNECT_S", "TICKET_S"):
        monkeypatch.setattr(module, name, PATIENCE)


@asynccontextmanager
async def follower():
    with socket.create_server(("127.0.0.1", 0)) as leader:
        target = f"127.0.0.1:{leader.getsockname()[1]}"
        async with asyncio.TaskGroup() as tasks:
            passages = Passages("me:1", lambda: ("me:1", target), tasks)
            yield passages, target, leader
            passages.close()
            await asyncio.sleep(0)


@looped
async def test_a_ticket_carries_one_connection_whole_at_the_allowed_rate(monkeypatch):
    monkeypatch.setattr(module, "BYTES_PER_S", 20e6)
    data, loop = os.urandom(6_000_000), asyncio.get_running_loop()
    async with follower() as (passages, target, leader):
        ticket, began = (await passages.open("w", target)).ticket, loop.time()
        at_leader, to_worker = await asyncio.open_connection(sock=leader.accept()[0])
        with socket.create_server(("127.0.0.1", 0)) as own:
            at_worker, to_leader = await asyncio.open_connection(*own.getsockname())
            sock = own.accept()[0]
        assert not passages.accept(bytes(16), sock)
        assert passages.accept(ticket, sock)
        assert not passages.accept(ticket, sock)
        to_leader.write(data)
        to_leader.write_eof()
        assert await at_leader.read() == data
        assert loop.time() - began > 0.2
        to_worker.write(b"stored")
        to_worker.close()
        assert await at_worker.read() == b"stored"
        to_leader.close()


@looped
async def test_only_members_are_targets():
    async with follower() as (passages, target, _):
        assert (await passages.open("w", "me:1")).ticket == b""
        for other in ("", target.replace("127.0.0.1", "localhost")):
            with pytest.raises(Refused, match="not a server of this cluster"):
                await passages.open("w", other)


@pytest.mark.parametrize("limit", ["MAX_PASSAGES", "MAX_PER_WORKER", "MAX_OPENING"])
@looped
async def test_a_limit_holds_until_a_passage_ends(limit, monkeypatch):
    monkeypatch.setattr(module, limit, 2)
    monkeypatch.setattr(module, "TURN_S", 0.01)
    async with follower() as (passages, target, _):
        first, _ = [await passages.open("w", target) for _ in range(2)]
        with pytest.raises(Overloaded):
            await passages.open("w", target)
        passages.claim(first.ticket).pipe.abort()
        monkeypatch.setattr(module, "TICKET_S", 0)
        unused = await passages.open("w", target)
        await asyncio.sleep(0.01)
        assert passages.claim(unused.ticket) is None
        await passages.open("w", target)


@pytest.mark.parametrize("limit", ["MAX_PASSAGES", "MAX_PER_WORKER"])
@looped
async def test_callbacks_leave_room_for_the_workers_own_connections(limit, monkeypatch):
    monkeypatch.setattr(module, limit, 4)
    async with follower() as (passages, target, _):
        for _ in range(3):
            await passages.open("w", target, is_callback=True)
        with pytest.raises(Overloaded):
            await passages.open("w", target, is_callback=True)
        await passages.open("w", target)
