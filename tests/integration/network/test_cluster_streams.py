"""Large blobs move as streams. Whatever breaks, they resume or use pieces, and stay right."""

import asyncio
import os
import random
import zlib
from types import SimpleNamespace

import pytest
from msgspec.structs import replace

from grampus.cluster import blob_upload
from grampus.cluster.streams import client, detours, grants, movers
from grampus.cluster.streams.client import Remote, StreamClient
from grampus.consensus.membership.status import MemberLoad, advice_on_streams
from grampus.errors import InvalidInput, NotFound, NotLeader, Refused, ServerUnreachable
from grampus.ids import content_hash
from grampus.protocol import OpenStream
from grampus.rpc.tls import NodeTls
from grampus.scheduler.workers import blob_handler
from grampus.server.maintenance import blob_replication
from grampus.storage import blob_checks
from grampus.storage.blob_store import DiskFull
from tests.integration.stream_nodes import streaming
from tests.support.looped import looped_within
from tests.support.processes.movers import movers_below
from tests.support.waiting_async import until

MIB = 1 << 20
DATA = random.Random(1).randbytes(3 * MIB + 77)
HASH, SIZE = content_hash(DATA), len(DATA)
looped = looped_within(120)
pytestmark = pytest.mark.raft


@pytest.fixture(autouse=True)
def small_streams(monkeypatch):
    monkeypatch.setattr(blob_upload, "STREAM_BYTES", MIB)
    monkeypatch.setattr(blob_handler, "STREAM_BYTES", MIB)
    monkeypatch.setattr(blob_replication, "GRACE_S", 0.01)
    monkeypatch.setattr(client, "BUSY_PAUSE_S", 0.01)


def has(store):
    return store.is_checked(HASH, since=0) and store.path(HASH).read_bytes() == DATA


async def there_and_back(worker, leader):
    await worker.upload(worker.blobs.put(DATA))
    assert has(leader.store)
    worker.blobs.path(HASH).unlink()
    await worker.fetch(HASH)
    assert has(worker.blobs)


def own_movers():
    return [each.pid for each in movers_below(os.getpid())]


@looped
async def test_a_blob_is_replicated_while_it_arrives_and_only_a_majority_is_waited_for(tmp_path):
    async with streaming(tmp_path, servers=3) as (worker, leader, quick, slow):
        leader.wire.holds_after = 2.5 * MIB
        quick.wire.holds_after = slow.wire.holds_after = 1.5 * MIB
        upload = asyncio.create_task(worker.upload(worker.blobs.put(DATA)))
        await until(lambda: quick.arriving() and slow.arriving())
        assert not has(leader.store)
        leader.wire.release.set()
        await until(lambda: has(leader.store))
        await asyncio.sleep(0.05)
        assert not upload.done()
        quick.wire.release.set()
        await upload
        assert has(quick.store)
        assert not has(slow.store)

        # The slow one waits for the copy that is under way, instead of fetching another.
        fetch = asyncio.create_task(slow.replicator.fetch(HASH))
        await asyncio.sleep(0.05)
        slow.wire.release.set()
        assert await fetch
        assert has(slow.store)
        assert [each.wire.connections for each in (leader, quick, slow)] == [1, 1, 1]

        for repair in (quick.replicator.fetch, leader.replicator.replicate):
            quick.store.path(HASH).unlink()
            await repair(HASH)
            await until(lambda: has(quick.store))
        assert [each.in_pieces for each in (leader, quick, slow)] == [0, 0, 0]
    await until(lambda: not own_movers())


@looped
async def test_a_stored_blob_does_not_wait_for_a_slow_upload_of_itself(tmp_path, monkeypatch):
    for module in (client, grants):
        monkeypatch.setattr(module, "STALL_S", 3600)
    async with streaming(tmp_path, servers=2) as (worker, leader, follower):
        leader.wire.holds_after = 1.5 * MIB
        slow = asyncio.create_task(worker.upload(worker.blobs.put(DATA)))
        await until(follower.arriving)
        await leader.replicator.replicate(leader.store.put(DATA))
        assert has(follower.store)
        assert not slow.done()
        leader.wire.release.set()
        await slow
        assert not leader.streams._early


@looped
async def test_wrong_bytes_reach_no_other_server(tmp_path, monkeypatch):
    async with streaming(tmp_path, servers=2) as (worker, leader, follower):
        worker.blobs.path(worker.blobs.put(DATA)).write_bytes(b"?" + DATA[1:])
        with monkeypatch.context() as patch:
            patch.setattr(worker.blobs, "intact_size", lambda hash: SIZE)
            leader.wire.holds_after = 2.5 * MIB
            remote = Remote(leader.address, leader.answer)
            push = asyncio.create_task(worker.streams.push(remote, HASH))
            await until(follower.arriving)
            leader.wire.release.set()
            await push
        assert leader.store.size(HASH) == follower.store.size(HASH) == -1
        await worker.upload(worker.blobs.put(DATA))
        assert has(follower.store)


@looped
async def test_a_sender_finds_damage_that_came_after_its_last_check(tmp_path, monkeypatch):
    # A failing disk changes a file's bytes, but not its times.
    monkeypatch.setattr(blob_checks, "_state", lambda status: (status.st_ino,))
    async with streaming(tmp_path, servers=2) as (worker, leader, follower):
        worker.blobs.path(worker.blobs.put(DATA)).write_bytes(b"?" + DATA[1:])
        with pytest.raises(NotFound, match="damaged"):
            await worker.upload(HASH)
        assert leader.detours() == {}

        follower.store.put(DATA)
        leader.store.path(leader.store.put(DATA)).write_bytes(b"?" + DATA[1:])
        await worker.fetch(HASH)
        assert has(worker.blobs)
        assert has(leader.store)
        assert leader.detours() == {}


@looped
async def test_a_link_that_is_cut_again_and_again_resumes_in_both_directions(tmp_path):
    async with streaming(tmp_path) as (worker, leader):
        leader.wire.cuts_after = 1.2 * MIB
        sizes = []
        with worker.watching(HASH, sizes.append):
            await there_and_back(worker, leader)
        assert leader.wire.connections >= 6
        assert set(sizes) == {SIZE}
        assert (leader.in_pieces, leader.arriving(), leader.detours()) == (0, 0, {})


@looped
async def test_killed_movers_are_replaced_and_idle_ones_end(tmp_path, monkeypatch):
    monkeypatch.setattr(movers, "IDLE_S", 0.01)
    async with streaming(tmp_path) as (worker, leader):
        leader.wire.holds_after = 2.1 * MIB
        upload = asyncio.create_task(worker.upload(worker.blobs.put(DATA)))
        await until(lambda: leader.arriving() == 2 * MIB)
        for pid in own_movers():
            os.kill(pid, 9)
        leader.wire.release.set()
        await upload
        assert has(leader.store)
        assert leader.in_pieces == 0
        assert leader.wire.carried < 4.5 * MIB
        await until(lambda: not own_movers())


@looped
async def test_movers_are_used_again_unless_their_stream_is_cancelled(tmp_path, monkeypatch):
    monkeypatch.setattr(movers, "IDLE_S", 3600)
    async with streaming(tmp_path) as (worker, leader):
        await worker.upload(worker.blobs.put(DATA))
        first = own_movers()
        leader.store.path(HASH).unlink()
        leader.wire.holds_after = SIZE + 1.5 * MIB
        upload = asyncio.create_task(worker.upload(HASH))
        await until(leader.arriving)
        assert set(own_movers()) <= set(first)
        upload.cancel()
        await until(lambda: len(own_movers()) == 1)


@pytest.mark.parametrize("fault", ["cuts_after", "holds_after"])
@looped
async def test_pieces_take_over_where_streams_cannot_pass(tmp_path, monkeypatch, fault):
    async with streaming(tmp_path) as (worker, leader):
        with monkeypatch.context() as patch:
            patch.setattr(client, "STALL_S", 0.2)
            patch.setattr(leader.wire, fault, -1)
            await there_and_back(worker, leader)
        assert leader.wire.connections == client.MAX_FAILURES  # The download didn't try again.
        assert (leader.in_pieces, [*leader.detours()]) == (2 * SIZE, ["worker w1"])

        worker.streams._paused_until.clear()
        await there_and_back(worker, leader)
        await until(lambda: not leader.detours())
        assert leader.in_pieces == 2 * SIZE


@looped
async def test_wrong_bytes_and_a_full_disk_store_nothing(tmp_path, monkeypatch):
    async with streaming(tmp_path) as (worker, leader):
        remote, file = Remote(leader.address, leader.answer), tmp_path / "file"
        file.write_bytes(DATA[:-1] + b"?")
        checksum = asyncio.Future()
        checksum.set_result(zlib.crc32(file.read_bytes()))  # A worker's word doesn't count.
        await worker.streams.push_arriving(remote, movers.Arrival(HASH, SIZE, file, checksum))
        assert leader.wire.carried > SIZE
        assert (leader.store.size(HASH), leader.arriving()) == (-1, 0)

        worker.blobs.put(DATA)
        with monkeypatch.context() as patch:
            # The room is there when the stream is booked, but not when its mover looks.
            patch.setattr(leader.store, "space", lambda: (1 << 62, 1 << 61))
            await worker.streams.push(remote, HASH)
            assert (leader.store.size(HASH), leader.arriving()) == (-1, 0)
            patch.setattr(leader.store, "space", lambda: (12 * MIB, 10 * MIB))
            with pytest.raises(Refused, match="leader's disk is almost full"):
                await worker.upload(HASH)
        await there_and_back(worker, leader)
        worker.blobs.path(HASH).unlink()
        monkeypatch.setattr(worker.blobs, "space", lambda: (MIB, MIB))
        with pytest.raises(DiskFull):
            await worker.fetch(HASH)
        assert leader.in_pieces == 0


@pytest.mark.parametrize("size", [SIZE, MIB], ids=["stream", "pieces"])
@looped
async def test_a_server_without_room_to_fetch_a_blob_says_so(tmp_path, monkeypatch, size):
    async with streaming(tmp_path, servers=2) as (worker, leader, follower):
        hash, replica = follower.store.put(DATA[:size]), leader.replicator._replica
        monkeypatch.setattr(leader.store, "space", lambda: (MIB, MIB))
        replica.is_leader, replica.leader_address = True, "s2:8470"
        with pytest.raises(ServerUnreachable, match=r"server s1 .* disk is almost full"):
            await worker.fetch(hash)
        assert not await leader.replicator.fetch(hash)
        replica.is_leader = False
        with pytest.raises(NotLeader, match="disk is almost full"):
            await worker.fetch(hash)


@looped
async def test_a_stream_needs_the_ticket_the_secret_and_the_certificate_of_its_grant(tmp_path):
    async with streaming(tmp_path) as (worker, leader):
        leader.store.put(DATA)

        async def pulls(name="w1", grant=None, **changed):
            async def request(message):
                return grant or replace(await leader.answer(message, name=name), **changed)

            fresh = StreamClient(worker.streams.movers)
            await fresh.pull(Remote(leader.address, request), HASH, SIZE)
            return has(worker.blobs)

        assert not await pulls(ticket=bytes(16))
        assert not await pulls(secret=bytes(32))
        assert not await pulls(name="w2")
        assert leader.wire.carried < MIB
        grant = await leader.answer(OpenStream(HASH, SIZE))
        assert await pulls(grant=grant)
        worker.blobs.path(HASH).unlink()
        assert not await pulls(grant=grant)

        stranger = NodeTls(leader.cluster.nodes.issue("w3", "worker", cluster="other"))
        worker.streams.movers.close()
        worker.streams = StreamClient(movers.Movers(worker.blobs, stranger))
        assert not await pulls(name="w3")


@looped
async def test_streams_are_limited_and_unused_tickets_expire(tmp_path, monkeypatch):
    monkeypatch.setitem(grants.MAX_STREAMS, "worker", 1)
    monkeypatch.setattr(client, "MAX_WAIT_S", 0.05)
    async with streaming(tmp_path) as (worker, leader):
        with pytest.raises(InvalidInput):
            await leader.answer(OpenStream(HASH, 1 << 50, uploads=True))
        asked = OpenStream(leader.store.put(DATA), SIZE)
        assert (await leader.answer(asked, name="w2")).ticket
        assert (await leader.answer(asked, "server", "s2")).ticket
        await worker.fetch(HASH)
        assert has(worker.blobs)
        assert "busy" in leader.detours()["worker w1"]
        monkeypatch.setattr(grants, "TICKET_S", 0.01)
        assert (await leader.answer(asked, name="w2")).ticket  # It replaces its first one.
        await asyncio.sleep(0.05)
        assert (await leader.answer(asked)).ticket


@looped
async def test_a_server_without_streams_uses_pieces(tmp_path):
    async with streaming(tmp_path) as (worker, leader):
        leader.handlers["worker"].streams = None
        await there_and_back(worker, leader)
        assert leader.wire.connections == 0


def test_only_the_newest_detours_are_kept():
    found = detours.Detours()
    for n in (1, 2, 3, 1, 4):
        found.add(f"worker/{n}", "no\n way", n)
    assert [*found.recent(5)] == ["worker 1", "worker 3", "worker 4"]
    assert found.recent(detours.KEPT_S + 3) == {"worker 4": "no way"}


def test_the_status_names_the_nodes_that_cannot_stream():
    rows = (SimpleNamespace(name="a", role="voter"), SimpleNamespace(name="b", role="voter"))
    loads = {"a": MemberLoad(0, 0, detours={"worker w1": "the connection was closed"})}
    (advice,) = advice_on_streams(rows, loads.get)
    assert "worker w1 with a (the connection was closed)." in advice
    assert advice.startswith("In the last hour")  # The cause may have been fixed since.
    assert advice_on_streams(rows[1:], loads.get) == []
