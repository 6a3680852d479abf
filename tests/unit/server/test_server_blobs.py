"""Tests how a server of a cluster fetches missing blobs, and replicates uploaded ones."""

from __future__ import annotations

import asyncio
import errno
import os
from collections.abc import AsyncIterator
from pathlib import Path
from types import SimpleNamespace
from typing import Any
from unittest.mock import AsyncMock

import pytest

from grampus.errors import (
    GrampusError,
    InvalidInput,
    NoQuorum,
    NotFound,
    NotLeader,
    Refused,
    ServerUnreachable,
)
from grampus.ids import content_hash
from grampus.ledger.runs.queries.queries import RunQueries
from grampus.protocol import BlobPiece, BlobSizes, GetBlob, HasBlob, HasBlobs, PutBlob, PutBlobs
from grampus.scheduler.workers.blob_handler import BlobHandler
from grampus.scheduler.workers.upload_limits import MAX_UPLOADS_PER_WORKER, UPLOAD_TIMEOUT_MS
from grampus.server.bucket.blobs import TieredBlobs
from grampus.server.maintenance import blob_replication, blob_sender
from grampus.server.maintenance.blob_replication import BlobReplicator
from grampus.storage import blob_checks
from grampus.storage.blob_store import LocalBlobStore
from tests.support.looped import busy_threads, looped

pytestmark = pytest.mark.raft


class Elsewhere:
    """The other servers and their blobs."""

    def __init__(self, here: LocalBlobStore, contents: list[bytes]) -> None:
        self.here = here
        self.has = {content_hash(data): data for data in contents}
        self.fetched: list[str] = []
        self.spread_to: list[str] = []
        self.quorum = True

    async def require(self, hash: str) -> None:
        if not await self.fetch(hash):
            raise NotFound("no server has it")

    async def fetch(self, hash: str) -> bool:
        self.fetched.append(hash)
        if hash in self.has:
            self.here.put(self.has[hash])
        return hash in self.has

    async def replicate(self, hash: str) -> None:
        if not self.quorum:
            raise NoQuorum("only 1 of 3 servers can store it")
        self.spread_to.append(hash)


class Named:
    """A ledger that references these blobs."""

    def __init__(self, hashes: list[str]) -> None:
        self.hashes = sorted(hashes)

    async def query_with_retries(self, query: object, *given: Any) -> list[str]:
        if query is RunQueries.referenced_blobs:
            return [hash for hash in given[0] if hash in self.hashes]
        assert query is RunQueries.named_blobs
        after, limit = given
        return [hash for hash in self.hashes if hash > after][:limit]


def without_bucket(here: LocalBlobStore, replica: Any, others: Any, reads: Any) -> TieredBlobs:
    nothing = AsyncMock(return_value=None)
    transfers: Any = SimpleNamespace(local=here, find=nothing, setting=nothing)
    return TieredBlobs(BlobReplicator(here, replica, others, reads), transfers)


@looped
async def test_an_upload_is_acknowledged_after_a_majority_has_the_blob(tmp_path: Path) -> None:
    here = LocalBlobStore(tmp_path)
    there = Elsewhere(here, [])
    desk, data = BlobHandler(here, there), b"a result"
    hash = content_hash(data)
    assert await desk.answer(HasBlob(hash)) == BlobPiece(-1)
    await desk.answer(PutBlob(hash, 0, data[:3], last=False))
    assert there.spread_to == []
    there.quorum = False
    with pytest.raises(NoQuorum):
        await desk.answer(PutBlob(hash, 3, data[3:], last=True))
    with pytest.raises(NoQuorum):  # only this server has it
        await desk.answer(HasBlob(hash))
    there.quorum = True
    assert await desk.answer(HasBlob(hash)) == BlobPiece(len(data))
    assert there.spread_to == [hash]


class OtherServers:
    """Connections to other voters, by Raft id, with their blob stores."""

    def __init__(self, folder: Path, ids: tuple[int, ...]) -> None:
        self.stores = {id: LocalBlobStore(folder / str(id)) for id in ids}
        self.cut_off = False
        #: Servers whose disk fails, although they are connected.
        self.broken: set[int] = set()
        #: Servers that do not answer.
        self.silent: set[int] = set()
        #: To whom each request has gone.
        self.asked: list[int] = []

    async def request(self, to: int, message: Any, within: float, *, bulk: bool) -> object:
        if to in self.silent:
            await asyncio.get_running_loop().create_future()
        if to in self.broken:
            raise GrampusError("internal error")
        if self.cut_off:
            raise ServerUnreachable("not connected")
        self.asked.append(to)
        if isinstance(message, HasBlobs | PutBlobs):
            return await BlobHandler(self.stores[to]).answer_batch(message)
        return await BlobHandler(self.stores[to]).answer(message)

    def is_connected(self, to: int) -> bool:
        return not self.cut_off


async def pieces_of(data: bytes) -> AsyncIterator[bytes]:
    yield data


@looped
async def test_a_blob_that_only_one_server_has_is_not_there_for_commands(
    tmp_path: Path, caplog: pytest.LogCaptureFixture
) -> None:
    caplog.set_level("INFO", "grampus")
    members = SimpleNamespace(
        conf=[[1, 2, 3]], servers=(), find=lambda id: SimpleNamespace(name=f"s{id}")
    )
    replica: Any = SimpleNamespace(id=1, members=members)
    others: Any = OtherServers(tmp_path, (2, 3))
    reads: Any = Named([])
    blobs = without_bucket(LocalBlobStore(tmp_path / "1"), replica, others, reads)
    hash = content_hash(b"part of a model")
    others.cut_off = True
    with pytest.raises(NoQuorum):
        await blobs.put(hash, pieces_of(b"part of a model"))
    with pytest.raises(NoQuorum):
        await blobs.has(hash)
    assert b"".join([piece async for piece in blobs.open(hash)]) == b"part of a model"
    assert f"blob {hash[:12]} could not be sent to server s2: not connected" in caplog.text
    others.cut_off = False
    assert await blobs.has(hash)
    assert [store.size(hash) for store in others.stores.values()] == [15, 15]
    assert not await blobs.has(content_hash(b"another"))


def three_servers(folder: Path) -> tuple[BlobReplicator, LocalBlobStore, Any]:
    servers = [SimpleNamespace(id=id, name=f"s{id}") for id in (1, 2, 3)]
    members = SimpleNamespace(
        conf=[[1, 2, 3]], servers=servers, lost=(), find=lambda id: servers[id - 1]
    )
    replica: Any = SimpleNamespace(id=1, members=members)
    others: Any = OtherServers(folder, (2, 3))
    reads: Any = Named([])
    here = LocalBlobStore(folder / "1")
    return BlobReplicator(here, replica, others, reads), here, others


def by_hash(*contents: bytes) -> dict[str, bytes]:
    return {content_hash(data): data for data in contents}


@looped
async def test_small_blobs_travel_together(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(blob_replication, "GRACE_S", 60)
    monkeypatch.setattr(blob_sender, "PIECE_BYTES", 100)
    blobs, here, others = three_servers(tmp_path)
    files = by_hash(b"", *(b"%d" % n for n in range(20)), b"x" * 250)
    await blobs.put_many(files)
    assert await blobs.sizes(list(files)) == {hash: len(data) for hash, data in files.items()}
    for store in (here, *others.stores.values()):
        assert {hash: store.read(hash, 0, 999) for hash in files} == files
    # A batch, three pieces of the large blob, and one question.
    assert others.asked.count(2) == 5


@looped
async def test_a_batch_counts_only_when_a_majority_has_each_blob(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(blob_sender, "PIECE_BYTES", 100)
    blobs, here, others = three_servers(tmp_path)
    files, unknown = by_hash(b"one", b"x" * 250, b"two"), content_hash(b"unknown")
    others.broken = {2, 3}
    with pytest.raises(NoQuorum, match="only 1 of 3 servers can store 3 blobs"):
        await blobs.put_many(files)
    here.put_many(files.values())
    with pytest.raises(NoQuorum):
        await blobs.sizes(list(files))
    others.broken = {3}
    elsewhere = others.stores[2].put(b"uploaded there")
    sizes = await blobs.sizes([*files, elsewhere, unknown])
    assert list(sizes.values()) == [3, 250, 3, 14, -1]
    assert [others.stores[2].size(hash) for hash in files] == [3, 250, 3]

    def full(*args: object, **named: object) -> None:
        raise OSError(errno.ENOSPC, os.strerror(errno.ENOSPC))

    monkeypatch.setattr(here, "put_many", full)
    with pytest.raises(OSError, match="No space left"):
        await blobs.put_many(by_hash(b"three"))


@looped
async def test_a_blob_is_lost_only_if_every_server_has_said_so(tmp_path: Path) -> None:
    servers = [SimpleNamespace(id=id, name=f"s{id}") for id in (1, 2, 3)]
    replica: Any = SimpleNamespace(
        id=1, is_leader=True, members=SimpleNamespace(servers=servers, lost=())
    )
    others: Any = OtherServers(tmp_path, (2, 3))
    output, made_by_leader = content_hash(b"an output"), content_hash(b"an item")
    reads: Any = Named([output])
    here = LocalBlobStore(tmp_path / "1")
    desk = BlobHandler(here, BlobReplicator(here, replica, others, reads))
    others.cut_off = True
    with pytest.raises(ServerUnreachable, match="could not be asked: s2, s3"):
        await desk.answer(GetBlob(output, 0))
    # The ledger does not reference this one: the next assignment makes it again.
    assert await desk.answer(GetBlob(made_by_leader, 0)) == BlobPiece(-1)
    others.cut_off = False
    others.broken = {3}
    with pytest.raises(ServerUnreachable, match="could not be asked: s3"):
        await desk.answer(GetBlob(output, 0))
    # Its folder is lost, so the new server with its name will have nothing either.
    replica.members.lost = (3,)
    assert await desk.answer(GetBlob(output, 0)) == BlobPiece(-1)
    replica.members.lost = ()
    others.broken.clear()
    assert await desk.answer(GetBlob(output, 0)) == BlobPiece(-1)
    others.stores[3].put(b"an output")
    others.broken = {2}
    assert await desk.answer(GetBlob(output, 0)) == BlobPiece(9, b"an output")


@looped
async def test_a_follower_leaves_it_to_the_leader_to_ask_the_workers(tmp_path: Path) -> None:
    replica: Any = SimpleNamespace(
        id=1,
        is_leader=False,
        leader_address="s2:8471",
        members=SimpleNamespace(servers=(), lost=()),
    )
    output, nobody = content_hash(b"an output"), Any
    reads: Any = Named([output])
    blobs = BlobReplicator(LocalBlobStore(tmp_path), replica, nobody, reads)
    with pytest.raises(NotLeader, match="only the leader can ask the workers") as refused:
        await blobs.require(output)
    assert refused.value.leader == "s2:8471"
    with pytest.raises(NotFound):
        await blobs.require(content_hash(b"not in the ledger"))
    replica.leader_address = None
    with pytest.raises(NotFound):
        await blobs.require(output)


@looped
async def test_a_server_that_hangs_does_not_delay_the_fetch_of_a_blob(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    """Neither does a slow disk that keeps the common threads busy."""
    monkeypatch.setattr(blob_replication, "NEXT_SERVER_S", 0.05)

    def full(*args: object, **named: object) -> None:
        raise OSError(errno.ENOSPC, os.strerror(errno.ENOSPC))

    servers = [SimpleNamespace(id=id, name=f"s{id}") for id in (1, 2, 3, 4)]
    replica: Any = SimpleNamespace(id=1, members=SimpleNamespace(servers=servers, lost=()))
    others: Any = OtherServers(tmp_path, (2, 3, 4))
    reads: Any = Named([])
    here = LocalBlobStore(tmp_path / "1")
    blobs = without_bucket(here, replica, others, reads)
    others.silent = {2, 3}
    hash = others.stores[4].put(b"an output")
    with busy_threads():
        append = here.append
        monkeypatch.setattr(here, "append", full)
        with pytest.raises(OSError, match="No space left"):
            await blobs.require(hash)
        monkeypatch.setattr(here, "append", append)
        await blobs.require(hash)
        assert b"".join([piece async for piece in blobs.open(hash)]) == b"an output"
    assert here.size(hash) == 9


@looped
async def test_a_worker_gets_a_blob_that_only_another_server_has(tmp_path: Path) -> None:
    here = LocalBlobStore(tmp_path)
    there = Elsewhere(here, [b"a bundle"])
    (hash,) = there.has
    desk = BlobHandler(here, there)
    assert await desk.answer(GetBlob(hash, 2)) == BlobPiece(8, b"bundle")
    assert await desk.answer(GetBlob(content_hash(b"none"), 0)) == BlobPiece(-1)
    # For another server, it does not fetch the blob from a third one.
    assert await BlobHandler(LocalBlobStore(tmp_path / "other")).answer(
        GetBlob(hash, 0)
    ) == BlobPiece(-1)
    assert there.fetched == [hash, content_hash(b"none")]


def piece(hash: str, data: bytes, offset: int = 0, last: bool = False) -> PutBlob:
    return PutBlob(hash, offset, data, last)


@looped
async def test_the_uploads_of_each_worker_are_limited_separately(tmp_path: Path) -> None:
    desk = BlobHandler(LocalBlobStore(tmp_path))
    incoming = tmp_path / "incoming"
    hashes = [content_hash(b"%d" % n) for n in range(MAX_UPLOADS_PER_WORKER + 1)]
    for hash in hashes[:MAX_UPLOADS_PER_WORKER]:
        await desk.answer(piece(hash, b"a"), "w1", 0)
    with pytest.raises(Refused, match="worker w1 has 8 uploads under way already"):
        await desk.answer(piece(hashes[MAX_UPLOADS_PER_WORKER], b"a"), "w1", 0)
    await desk.answer(piece(hashes[0], b"b", 1), "w1", 0)  # its earlier uploads continue
    # Another worker uploads the same blob separately.
    data = b"0"
    assert await desk.answer(piece(hashes[0], data, last=True), "w2", 0) == BlobPiece(1)
    assert len(list(incoming.iterdir())) == MAX_UPLOADS_PER_WORKER
    # An upload without further data is abandoned, and its file is deleted.
    await desk.answer(piece(hashes[1], b"b", 1), "w1", UPLOAD_TIMEOUT_MS)
    await desk.answer(piece(hashes[MAX_UPLOADS_PER_WORKER], b"a"), "w1", UPLOAD_TIMEOUT_MS + 1)
    assert len(list(incoming.iterdir())) == 2
    with pytest.raises(InvalidInput, match="out of order"):
        await desk.answer(piece(hashes[2], b"b", 1), "w1", UPLOAD_TIMEOUT_MS + 1)


@looped
async def test_a_finished_upload_does_not_count_any_more(tmp_path: Path) -> None:
    desk = BlobHandler(LocalBlobStore(tmp_path))
    for number in range(3 * MAX_UPLOADS_PER_WORKER):
        data = b"%d" % number
        await desk.answer(piece(content_hash(data), data, last=True), "w1", 0)
    assert list((tmp_path / "incoming").iterdir()) == []


@pytest.mark.parametrize("is_large", [False, True])
@looped
async def test_no_client_gets_all_of_a_copy_that_was_damaged_after_its_check(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch, is_large: bool
) -> None:
    # A failing disk changes a file's bytes, but not its times.
    monkeypatch.setattr(blob_checks, "_state", lambda status: (status.st_ino,))
    monkeypatch.setattr("grampus.server.bucket.blobs.PIECE", 2)
    monkeypatch.setattr("grampus.server.bucket.blobs.RECHECK_BYTES", 5 - is_large)
    disks, here, others = three_servers(tmp_path)
    transfers: Any = SimpleNamespace(local=here, find=AsyncMock(return_value=None))
    blobs, hash = TieredBlobs(disks, transfers), others.stores[3].put(b"right")
    for store in (here, others.stores[2]):
        store.path(store.put(b"right")).write_bytes(b"night")
    if is_large:
        pieces = blobs.open(hash)
        assert [await anext(pieces), await anext(pieces)] == [b"ni", b"gh"]
        with pytest.raises(ServerUnreachable, match="damaged"):
            await anext(pieces)
    assert [piece async for piece in blobs.open(hash)] == [b"ri", b"gh", b"t"]
    assert here.path(hash).read_bytes() == b"right"
    assert others.stores[2].size(hash) == -1
    if is_large:
        pieces = blobs.open(hash := here.put(bytes(1 << 20)))
        monkeypatch.setattr("grampus.server.bucket.blobs.PIECE", 1 << 18)
        await anext(pieces)
        here.path(hash).write_bytes(b"")
        with pytest.raises(ServerUnreachable, match="damaged"):
            await anext(pieces)


@looped
async def test_damaged_bytes_do_not_count_as_another_servers_copy(tmp_path, monkeypatch):
    monkeypatch.setattr(blob_checks, "_state", lambda status: (status.st_ino,))
    store = LocalBlobStore(tmp_path)
    store.path(hash := store.put(b"right")).write_bytes(b"night")
    request = AsyncMock(return_value=BlobSizes([-1]))
    peers = SimpleNamespace(request=request)
    with pytest.raises(NotFound):
        await blob_sender.BlobSender(store, peers, 2, None).send_missing({hash: 5})
