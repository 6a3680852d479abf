"""Transfers resume and book their room, outputs are stored once, and workers evict old blobs."""

import asyncio
import os
from contextlib import suppress
from types import SimpleNamespace

import pytest

from grampus.clock import SystemClock
from grampus.domain.run import BLOB_LIMIT
from grampus.errors import InvalidInput, NoQuorum, Refused, ServerUnreachable
from grampus.ids import content_hash
from grampus.protocol import HasBlob, PutBlob
from grampus.scheduler.workers import blob_handler
from grampus.scheduler.workers.blob_handler import BlobHandler
from grampus.storage.blob_store import LocalBlobStore
from grampus.worker.disk.owner import Disk
from grampus.worker.staging import blob_transfer
from grampus.worker.staging.blob_cleanup import BlobCleanup
from grampus.worker.staging.blob_transfer import BlobTransfer
from tests.support.looped import looped

DATA = bytes(range(100))
HASH = content_hash(DATA)


@pytest.mark.parametrize("direction", ["upload", "fetch"])
@looped
async def test_a_transfer_gets_through_a_link_that_keeps_breaking(tmp_path, monkeypatch, direction):
    monkeypatch.setattr(blob_transfer, "PIECE_BYTES", 10)
    monkeypatch.setattr(blob_handler, "PIECE_BYTES", 10)
    worker, server = LocalBlobStore(tmp_path / "w"), LocalBlobStore(tmp_path / "s")
    (worker if direction == "upload" else server).put(DATA)
    handler, requests = BlobHandler(server), []

    async def request(message, within):
        requests.append(message)
        answer = await handler.answer(message, "w1")
        if len(requests) % 3 == 0:
            raise ServerUnreachable("the answer is lost")
        return answer

    for _ in range(6):
        with suppress(ServerUnreachable):
            await getattr(BlobTransfer(worker, request), direction)(HASH)
    assert worker.read(HASH, 0, 200) == server.read(HASH, 0, 200) == DATA
    assert not list(tmp_path.glob("*/incoming/*"))


def test_a_repeated_piece_does_no_harm_and_a_gap_is_refused(tmp_path):
    blobs = LocalBlobStore(tmp_path)
    for start, end in [(0, 10), (10, 30), (10, 20), (20, 50)]:
        blobs.append(HASH, start, DATA[start:end], False)
    with pytest.raises(InvalidInput):
        blobs.append(HASH, 60, DATA[60:70], False)
    blobs.append(HASH, 50, DATA[50:], True)
    assert blobs.read(HASH, 0, 200) == DATA


@looped
async def test_an_upload_books_its_whole_size(tmp_path):
    blobs = LocalBlobStore(tmp_path)
    blobs.space = lambda: (1150, 1000)
    handler = BlobHandler(blobs)
    await handler.answer(PutBlob(HASH, 0, DATA[:1], False, 100), "w1")
    for number in range(20):
        with pytest.raises(Refused, match="almost full"):
            await handler.answer(PutBlob(f"{number:064}", 0, b"x", False, 100), "w2")
    assert (await handler.answer(PutBlob(HASH, 1, DATA[1:], True, 100), "w1")).size == 100
    await handler.answer(PutBlob("1" * 64, 0, b"x", False, 100), "w2")
    with pytest.raises(InvalidInput, match="too large"):
        await handler.answer(PutBlob("2" * 64, 0, b"x", False, BLOB_LIMIT + 1), "w2")


@looped
async def test_a_long_replication_is_not_acknowledged_and_says_why(tmp_path, monkeypatch):
    monkeypatch.setattr(blob_handler, "REPLICATION_TURN_S", 0)
    blobs, copied = LocalBlobStore(tmp_path), asyncio.Event()
    handler = BlobHandler(blobs, SimpleNamespace(replicate=lambda hash: copied.wait()))
    with pytest.raises(NoQuorum, match="still being copied"):
        await handler.answer(PutBlob(HASH, 0, DATA, True), "w1")
    copied.set()
    assert (await handler.answer(HasBlob(HASH), "w1")).size == 100


def test_an_adopted_file_is_neither_copied_nor_hashed_again(tmp_path):
    blobs, source = LocalBlobStore(tmp_path / "blobs"), tmp_path / "output"
    source.write_bytes(DATA)
    assert blobs.adopt(str(source)) == HASH
    assert source.samefile(blobs.path(HASH))
    blobs.remove_source(str(source), HASH)
    assert blobs.is_checked(HASH, since=0)
    assert blobs.path(HASH).stat().st_nlink == 1


def test_the_least_recently_used_blobs_make_room_unless_they_are_in_use(tmp_path):
    blobs, clock = LocalBlobStore(tmp_path), SystemClock()
    hashes = [blobs.put(bytes([number]) * 100) for number in range(5)]
    for number, hash in enumerate(hashes[:4]):
        os.utime(blobs.path(hash), (0, clock.now() / 1000 - 1000 + number))
    blobs.space = lambda: (800 - 100 * len(list(blobs.hashes())), 0)
    cleanup, disk = BlobCleanup(blobs, clock, lambda: {hashes[0]}), Disk(blobs)
    disk.stores.append(cleanup.list_idle)
    cleanup.remove_unused({hashes[0]})
    for wanted, left in [(0, [0, 2, 3, 4]), (500, [0, 3, 4]), (9000, [0, 3, 4]), (600, [0, 4])]:
        asyncio.run(disk.make_room(wanted))
        assert [n for n, hash in enumerate(hashes) if blobs.size(hash) > 0] == left
