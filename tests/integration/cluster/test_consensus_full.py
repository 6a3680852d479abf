"""A server reads nothing: messages for it are dropped, within limits, and the others continue."""

from __future__ import annotations

import asyncio
import threading
import time
from collections.abc import AsyncIterator
from contextlib import asynccontextmanager
from pathlib import Path

import pytest
from msgspec.structs import replace

from grampus.consensus.members import Members
from grampus.consensus.peers.connections import Peers
from grampus.consensus.peers.link import MAX_BURST_BYTES
from grampus.consensus.raft import ready_loop
from grampus.domain.cluster.member import Member
from grampus.protocol import (
    PROTOCOL_VERSION,
    BlobPiece,
    Hello,
    Message,
    PutBlob,
    RaftMessages,
    Welcome,
)
from grampus.rpc.limits import Limits
from grampus.rpc.wire.codec import Codec, OneWay, Request, Response
from grampus.rpc.wire.frames import frame
from tests.integration.three_servers import OneServer, Three, play
from tests.support.ports import free_ports
from tests.support.waiting_async import until

pytestmark = pytest.mark.raft

CODEC: Codec[Message] = Codec(Message)
#: Of a message here, and most that may wait: what the kernel takes, and what a connection keeps.
MESSAGE, KERNEL = 1024 * 1024, 16 * 1024 * 1024
#: Seconds that every call must stay below.
AT_ONCE = 10.0


class Sink:
    """A server that sends Welcome, and reads messages only while it is allowed to."""

    def __init__(self, member: Member) -> None:
        self.member = member
        self.reads = asyncio.Event()
        #: Bytes of Raft messages that it has read.
        self.read = 0
        self._writers: list[asyncio.StreamWriter] = []

    async def start(self) -> None:
        self._server = await asyncio.start_server(
            self._come, self.member.host, self.member.node_port, limit=64 * 1024
        )

    async def _come(self, reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
        self._writers.append(writer)
        try:
            await self._message(reader)
            welcome = Welcome(PROTOCOL_VERSION, self.member.name, "c1")
            writer.write(frame(CODEC.encode(OneWay(0, welcome))))
            while True:
                await self.reads.wait()
                envelope = CODEC.decode(await self._message(reader))
                if isinstance(envelope, Request):
                    writer.write(frame(CODEC.encode(Response(envelope.id, BlobPiece(1)))))
                    continue
                assert isinstance(envelope, OneWay)
                assert isinstance(envelope.body, RaftMessages)
                self.read += sum(map(len, envelope.body.messages))
        except (asyncio.IncompleteReadError, ConnectionError):
            return

    async def _message(self, reader: asyncio.StreamReader) -> bytes:
        return await reader.readexactly(int.from_bytes(await reader.readexactly(4), "big"))

    async def close(self) -> None:
        for writer in self._writers:
            writer.close()
        self._server.close()
        await self._server.wait_closed()


@asynccontextmanager
async def two_sinks() -> AsyncIterator[tuple[Peers, Sink, Sink]]:
    """Makes two such servers, connected to server 1."""
    members = [Member(n, f"s{n}", "127.0.0.1", 1, p) for n, p in enumerate(free_ports(3), 1)]
    sinks = [Sink(member) for member in members[1:]]
    for sink in sinks:
        await sink.start()
    async with asyncio.TaskGroup() as group:
        hello = Hello(PROTOCOL_VERSION, "control", "server", "s1", "c1", "", "h1", 1)
        peers = Peers(1, lambda lane: replace(hello, lane=lane), lambda results: [], group)
        peers.set_members(Members(conf=([1, 2, 3], [], [], [], False), servers=tuple(members)))
        await until(lambda: all(peers._links[n].bulk and peers.is_connected(n) for n in (2, 3)))
        try:
            yield peers, sinks[0], sinks[1]
        finally:
            peers.close()
            for sink in sinks:
                await sink.close()


def test_what_a_peer_does_not_take_is_dropped_and_the_other_one_gets_all() -> None:
    async def scene() -> None:
        async with two_sinks() as (peers, stuck, other):
            other.reads.set()
            message, sent = bytes(MESSAGE), {2: 0, 3: 0}
            for _ in range(64):
                for to in sent:
                    began = time.monotonic()
                    sent[to] += peers.send(to, [message])
                    assert time.monotonic() - began < AT_ONCE
                await until(lambda: other.read == sent[3] * MESSAGE)
            assert sent[3] == 64
            assert not peers.send(2, [message])
            # The buffers of the kernel, and a MiB beyond the limit from which on nothing is sent.
            assert sent[2] * MESSAGE <= KERNEL + Limits().drain_bytes + MESSAGE
            assert stuck.read == 0
            bulk = peers._links[2].bulk
            assert bulk is not None
            transport = bulk._transport
            assert transport is not None
            assert transport.get_write_buffer_size() <= Limits().drain_bytes + 2 * MESSAGE
            # Heartbeats use another lane.
            assert peers.send(2, [b"heartbeat"])
            assert peers.is_connected(2)
            stuck.reads.set()
            await until(lambda: stuck.read >= sent[2] * MESSAGE)
            assert peers.send(2, [message])
            await until(lambda: stuck.read >= (sent[2] + 1) * MESSAGE)

    asyncio.run(scene())


def test_many_parts_of_blobs_wait_for_a_slow_peer_and_let_raft_pass() -> None:
    async def scene() -> None:
        async with two_sinks() as (peers, stuck, _):
            part = PutBlob("0" * 64, 0, bytes(2 * MESSAGE), False)
            asking = [peers.request(2, part, 20, bulk=True) for _ in range(64)]
            parts = asyncio.gather(*asking)
            bulk = peers._links[2].bulk
            assert bulk is not None
            await until(lambda: not bulk.writable)
            # Raft gets its turn although the lane is full, but not without limit.
            message = bytes(MESSAGE)
            assert peers.send(2, [message])
            assert not peers.send(2, [message])
            stuck.reads.set()
            assert await parts == [BlobPiece(1)] * 64
            await until(lambda: stuck.read == MESSAGE)
            assert not bulk.closed

    asyncio.run(scene())


def test_a_peer_that_lacks_many_entries_gets_them_a_part_at_a_time() -> None:
    async def scene() -> None:
        async with two_sinks() as (peers, behind, _):
            bulk = peers._links[2].bulk
            messages = [bytes(MESSAGE)] * 100
            assert not peers.send(2, messages), "Raft has to repeat the rest"
            behind.reads.set()
            await until(lambda: behind.read == MAX_BURST_BYTES)
            assert peers.send(2, messages[:10])
            await until(lambda: behind.read == MAX_BURST_BYTES + 10 * MESSAGE)
            assert bulk is not None
            assert not bulk.closed

    asyncio.run(scene())


@asynccontextmanager
async def held(server: OneServer, what: str) -> AsyncIterator[None]:
    """Blocks the thread of its log or ledger."""
    let_go = threading.Event()
    thread = {"log": server.replica._log_thread, "ledger": server.replica._ledger_thread}[what]
    thread.submit(let_go.wait)
    try:
        yield
    finally:
        let_go.set()


@pytest.mark.parametrize(
    ("what", "bound"),
    [("log", "MAX_INBOX_BYTES"), ("ledger", "MAX_BACKLOG_BYTES")],
    ids=["disk", "ledger"],
)
def test_a_follower_that_takes_in_no_more_holds_nobody_up_and_catches_up(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch, what: str, bound: str
) -> None:
    """It keeps messages up to a limit, and the leader repeats the others."""
    # Larger than one message of the leader.
    most = 2 * MESSAGE
    monkeypatch.setattr(ready_loop, bound, most)
    # Light entries would not use the ledger's thread.
    monkeypatch.setattr("grampus.consensus.raft.applier.Applier._apply_light", lambda self: None)

    async def scenario(ground: Three) -> None:
        leader, slow = await ground.leader(), (await ground.followers())[0]
        replica, largest = slow.replica, 0
        value = b"x" * 50_000
        async with held(slow, what):
            for number in range(200):
                began = time.monotonic()
                await leader.keys.put(b"/k/%d" % number, value)
                assert time.monotonic() - began < AT_ONCE
                waiting = replica._ready_loop._inbox_bytes if what == "log" else replica.backlog
                largest = max(largest, waiting)
        # Messages that were accepted are handled all the same.
        assert 0 < largest <= most + 3 * MESSAGE
        assert largest < 200 * len(value)
        index = leader.replica.applied_index
        await until(lambda: replica.applied_index >= index)
        assert (await leader.keys.get(b"/k/199")).item == slow.keys._reads.get(b"/k/199")[1]

    play(tmp_path, scenario)
