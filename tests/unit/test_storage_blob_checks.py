"""A damaged blob counts as missing for every reader, and no writer fills the disk."""

import asyncio
import io
import os
from types import SimpleNamespace

import pytest

from grampus.errors import NotFound, Refused
from grampus.ids import content_hash
from grampus.protocol import GetBlob, PutBlob
from grampus.scheduler.workers.blob_handler import BlobHandler
from grampus.storage import blob_checks
from grampus.storage.blob_store import LocalBlobStore
from grampus.storage.blob_uploads import BlobFiles
from grampus.system.disk_space import RESERVE_BYTES
from grampus.worker.staging.blob_transfer import BlobTransfer

DATA = b"1" * 1000
HASH = content_hash(DATA)


async def pieces():
    yield DATA


def upload(store, worker):
    asyncio.run(BlobHandler(store).answer(PutBlob(HASH, 0, DATA, True), worker))


WRITERS = {
    "task": lambda store: store.put_file(io.BytesIO(DATA), 0),
    "worker": lambda store: upload(store, "w1"),
    "server": lambda store: upload(store, ""),
    "batch": lambda store: store.put_many([DATA]),
    "api": lambda store: asyncio.run(BlobFiles(store).put(HASH, pieces())),
}


@pytest.fixture(params=[b"0" + DATA[1:], DATA[1:], b""], ids=["flipped", "cut", "empty"])
def damaged(tmp_path, request):
    store = LocalBlobStore(tmp_path)
    store.path(store.put(DATA)).write_bytes(request.param)
    return LocalBlobStore(tmp_path)


@pytest.mark.parametrize("writer", WRITERS)
def test_fresh_bytes_replace_damaged_ones(damaged, writer):
    WRITERS[writer](damaged)
    assert damaged.path(HASH).read_bytes() == DATA


@pytest.mark.parametrize(
    "read",
    [lambda s: list(s.pieces(HASH)), lambda s: asyncio.run(BlobFiles(s).open_file(HASH))],
)
def test_a_damaged_blob_is_not_read(damaged, read):
    with pytest.raises(NotFound):
        read(damaged)


def test_a_server_does_not_send_a_damaged_blob(damaged):
    assert asyncio.run(BlobHandler(damaged).answer(GetBlob(HASH, 0))).size == -1


def test_the_regular_check_finds_damage(damaged):
    damaged.check_share(512 + int(HASH[:2], 16))
    assert damaged.size(HASH) == -1


def test_a_worker_fetches_a_damaged_blob_again(damaged, tmp_path):
    server = LocalBlobStore(tmp_path / "server")
    server.put(DATA)
    transfer = BlobTransfer(damaged, lambda message, _: BlobHandler(server).answer(message))
    assert not transfer.has(HASH)
    asyncio.run(transfer.fetch(HASH))
    assert transfer.has(HASH)
    assert damaged.path(HASH).read_bytes() == DATA


@pytest.mark.parametrize("writer", WRITERS)
def test_every_writer_stops_at_the_reserve(tmp_path, monkeypatch, writer):
    floor = RESERVE_BYTES if writer in ("task", "worker") else RESERVE_BYTES // 2
    disk = SimpleNamespace(f_frsize=1, f_blocks=1 << 40, f_bavail=floor + len(DATA) - 1)
    store = LocalBlobStore(tmp_path)
    monkeypatch.setattr(os, "statvfs", lambda _: disk)
    with pytest.raises(Refused, match="almost full"):
        WRITERS[writer](store)
    assert [path for path in tmp_path.rglob("*") if path.is_file()] == []
    disk.f_bavail += 1
    WRITERS[writer](store)
    assert store.size(HASH) == len(DATA)


def status(**changes):
    return SimpleNamespace(**{"st_ino": 1, "st_size": 2, "st_ctime_ns": 3} | changes)


@pytest.mark.parametrize("field", ["st_ino", "st_size", "st_ctime_ns"])
def test_a_check_ends_with_any_change_of_the_file(field):
    checks, changed = blob_checks.BlobChecks(), status(**{field: 9})
    checks.add("a", status())
    checks.carry_over("a", changed, changed)
    assert checks.holds("a", status())
    assert not checks.holds("a", changed)
    assert not checks.holds("b", status())


def test_using_a_blob_does_not_prolong_its_check(monkeypatch):
    clock = SimpleNamespace(now=0, monotonic=lambda: clock.now)
    monkeypatch.setattr(blob_checks, "time", clock)
    checks, used = blob_checks.BlobChecks(), status(st_ctime_ns=9)
    checks.add("a", status())
    clock.now = blob_checks.VALID_S - 1
    checks.carry_over("a", status(), used)
    assert checks.holds("a", used)
    clock.now += 1
    assert not checks.holds("a", used)


def test_the_oldest_check_is_forgotten(monkeypatch):
    monkeypatch.setattr(blob_checks, "_MAX_REMEMBERED", 2)
    checks = blob_checks.BlobChecks()
    for hash in "abac":
        checks.add(hash, status())
    assert [hash for hash in "abc" if checks.holds(hash, status())] == ["a", "c"]
