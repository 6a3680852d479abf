"""Which readers share a copy, and for how long. Real mounts are in the acceptance tests."""

import asyncio
import os
import time
from pathlib import Path
from unittest.mock import Mock

import pytest

from grampus.datasets import restore
from grampus.domain.datasets.versions import GivenDataset
from grampus.domain.workflow import DatasetRead, Shell, Task
from grampus.worker.datasets import cloning, shares
from grampus.worker.staging.checks.sharing import Since
from grampus.worker.staging.datasets import filling
from grampus.worker.staging.staged_attempt import StagedAttempt
from tests.unit.worker.test_worker_datasets import BIG, Machine, data, evict_all, files_in, in_loop


@pytest.fixture
def one(tmp_path):
    return Machine(tmp_path.resolve(), {})


def shared(staged):
    return Path(staged.datasets.read_only["shop"][0])


@in_loop
async def test_readers_share_the_writers_copy_until_the_last_one_ends(one):
    content = (await one.write(big=BIG)).content
    *readers, last = await asyncio.gather(*(one.start(content, "read_only") for _ in range(3)))
    one.since = Since.at(time.monotonic())
    for reader in (*readers, await one.start(content, "read_only")):
        assert shared(reader) == shared(last)
        assert (await one.finish(reader)).warnings == ()
    await one.write(content, big=b"changed")
    await evict_all(one.lending.copies)
    assert files_in(shared(last)) == {"big": BIG}
    await one.finish(last)
    assert files_in(data(await one.start(content))) == {"big": BIG}
    assert (len(one.lending.copies), one.transfer.fetched) == (1, [])


@in_loop
async def test_each_reader_gets_its_own_version_folder_and_deployed_files(one):
    old = (await one.write(big=BIG)).content
    new = (await one.write(old, more=b"1")).content
    assert files_in(shared(await one.start(new, "read_only"))) == {"big": BIG, "more": b"1"}
    for folder in ("data", "in/put"):
        assert files_in(shared(await one.start(old, "read_only", folder))) == {"big": BIG}
    for text in (b"1", b"2"):
        one.deploy({"seed": text})
        assert files_in(shared(await one.start(old, "read_only"))) == {"big": BIG, "seed": text}


@pytest.mark.parametrize(("name", "is_silent"), [("stray", False), ("big", True), ("seed", True)])
@in_loop
async def test_a_later_reader_never_gets_a_damaged_copy(one, name, is_silent):
    one.deploy({"seed": BIG})
    content = (await one.write(big=BIG)).content
    first = await one.start(content, "read_only")
    (shared(first) / name).write_bytes(BIG[::-1])
    if is_silent:  # A failing disk changes no times.
        first.datasets.copies["shop"].base.share.listing[:] = shares.list_copy(shared(first), None)
    one.since = Since.at(time.monotonic())
    assert files_in(shared(await one.start(content, "read_only"))) == {"big": BIG, "seed": BIG}


@pytest.mark.parametrize("is_running", [False, True])
@in_loop
async def test_the_next_process_knows_who_still_shares_a_copy(one, is_running):
    content = (await one.write(big=BIG)).content
    before, _ = [await one.start(content, "read_only") for _ in range(2)]
    one.restart()
    one.lending.recover({before.stem} if is_running else ())
    if is_running:
        adopted = StagedAttempt(1, None, before.stem, True, folder_record=before.folder_record)
        one.lending.adopt(adopted)
        await evict_all(one.lending.copies)
        assert files_in(shared(before)) == {"big": BIG}
        assert (await one.finish(adopted)).warnings == ()
    assert files_in(data(await one.start(content))) == {"big": BIG}
    assert (len(one.lending.copies), one.transfer.fetched) == (1, [])


@pytest.mark.parametrize(
    ("pattern", "is_shared"),
    [("*.png", True), ("out/**", True), ("./data/big", False), ("**/big", False), ("d*", False)],
)
@in_loop
async def test_files_to_keep_must_be_in_the_readers_own_folder(one, pattern, is_shared):
    given = GivenDataset("shop", 1, (await one.write(big=BIG)).content)
    task = Task("t", Shell("true"), reads={"shop": DatasetRead("data", True)}, files=(pattern,))
    reader = await one.lend(task, (given,))
    assert files_in(shared(reader)) == {"big": BIG}
    assert files_in(data(reader)) == ({} if is_shared else {"big": BIG})


@pytest.mark.parametrize("repeats", [0, 12])
@in_loop
async def test_only_the_declaration_decides_who_shares(one, repeats):
    writer = await one.start((await one.write(rows=b"1" + BIG * repeats)).content)
    (data(writer) / "same").hardlink_to(data(writer) / "rows")
    content = (await one.finish(writer)).datasets[0].content
    first = await one.start(content, "read_only")
    one.since = Since.at(time.monotonic())
    assert shared(await one.start(content, "read_only", "elsewhere")) == shared(first)
    reader = await one.start(content, "reads")
    (data(reader) / "rows").write_bytes(b"2")
    assert files_in(data(reader)) == {"rows": b"2", "same": b"2"}
    assert reader.datasets.read_only == {}
    assert (shared(first) / "rows").read_bytes() == b"1" + BIG * repeats


@in_loop
async def test_without_a_mount_a_change_fails_its_task_and_reaches_nobody(one):
    one.has_mounts = False
    content = (await one.write(big=BIG)).content
    vandal, other = [await one.start(content, "read_only") for _ in range(2)]
    (data(vandal) / "big").write_bytes(b"1")
    assert (files_in(data(other)), other.datasets.read_only) == ({"big": BIG}, {})
    assert "changed data/big, but the dataset shop is read-only" in (await one.finish(vandal)).error
    assert not (await one.finish(other)).error


@in_loop
async def test_where_clones_are_free_only_one_reader_unpacks(one, tmp_path, monkeypatch):
    content = (await Machine(tmp_path / "other", one.transfer.stored).write(big=BIG)).content
    monkeypatch.setattr(filling, "shares_blocks", lambda folder: True)
    monkeypatch.setattr(one.transfer, "fetch", fetch := Mock(wraps=one.transfer.fetch))
    monkeypatch.setattr(restore, "_patch", patch := Mock(wraps=restore._patch))
    readers = await asyncio.gather(*(one.start(content, "reads") for _ in range(3)))
    assert [files_in(data(reader)) for reader in readers] == [{"big": BIG}] * 3
    assert (fetch.call_count, patch.call_count) == (1, 1)


@pytest.mark.parametrize("kind", ["pipe", "sparse file"])
def test_a_clone_leaves_pipes_and_sparse_files_to_restore(tmp_path, monkeypatch, kind):
    monkeypatch.setattr(cloning, "_share_blocks", lambda *_: False)
    source, target = tmp_path / "source", tmp_path / "target"
    if kind == "pipe":
        os.mkfifo(source)
    else:
        source.touch()
        os.truncate(source, 2**20)
    folder = os.open(tmp_path, os.O_RDONLY)
    try:
        cloning._copy_file(folder, source.name, target, 2**20, Mock())
    finally:
        os.close(folder)
    assert not target.exists() or target.stat().st_size == 0
