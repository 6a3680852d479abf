"""Idle copies of every kind give way to what a task needs, and nothing else does."""

import asyncio
import fcntl
import os
import random
import zipfile
from functools import partial
from itertools import permutations
from types import SimpleNamespace

import pytest

from grampus.clock import SystemClock
from grampus.domain.datasets.versions import GivenDataset
from grampus.domain.model import Manifest, ModelFile, ModelFormat
from grampus.ids import content_hash
from grampus.storage.blob_store import DiskFull, LocalBlobStore
from grampus.tasks.notebook.working_copy.journal import release_lock, take_lock
from grampus.worker.datasets.copies import Copies, CopyRecord
from grampus.worker.disk.idle import Idle
from grampus.worker.disk.owner import RECENT_MS, Disk
from grampus.worker.staging import model_files
from grampus.worker.staging.blob_cleanup import BlobCleanup
from grampus.worker.staging.bundles import Archive, Bundles
from grampus.worker.staging.checks.sharing import EVER
from grampus.worker.staging.environments.dependencies import SharedFolders
from grampus.worker.staging.model_files import ModelFolders
from grampus.worker.staging.preparation import describe_vain_wait
from grampus.worker.staging.unused_copies import NotebookCopies
from grampus.worker.staging.work_folders import WorkFolders
from grampus.worker.staging.write_history import WriteHistory
from tests.support.waiting_async import until
from tests.unit.worker.test_worker_datasets import Machine, Transfer, data, files_in, in_loop

SIZE = 5 << 16  # Whole blocks of the disk.
DATA = bytes(SIZE)


def count_copies(folder):
    return sum(path.is_file() and path.stat().st_size == SIZE for path in folder.rglob("*"))


async def kept_folder(kind, folder, transfer):
    """Each store gets one entry. Returns the functions that take it and give it back."""
    shared = SharedFolders(folder, {}, SystemClock(), str, transfer=transfer)
    kept = getattr(shared, kind)._kept
    (path := kept.folder / "one").mkdir()
    (path / "data").write_bytes(DATA)
    kept.add("one", path, SIZE)
    return partial(kept.acquire, "one"), partial(kept.release, "one")


async def blob(folder, transfer):
    hash, used = transfer.blobs.put(DATA), set()
    os.utime(transfer.blobs.path(hash), (0, 0))
    transfer.enable_eviction(BlobCleanup(transfer.blobs, SystemClock(), lambda: used))
    return partial(used.add, hash), used.clear


async def dataset(folder, transfer):
    copies, given = Copies(folder, int), GivenDataset("shop", 0, None, "")
    transfer.disk.stores.append(copies.list_idle)
    copy = copies.take(given)
    (copy.home / "data").write_bytes(DATA)
    copy.record = CopyRecord("shop", size=SIZE)
    copies.give_back(copy)
    return partial(copies.take, given), partial(copies.give_back, copy)


async def unpack(folder):
    bundles = Bundles(folder)
    with zipfile.ZipFile(folder / "code.zip", "w") as file:
        file.writestr("data", DATA)
    fetch = partial(asyncio.sleep, 0, Archive(folder / "code.zip"))
    return bundles, await bundles.unpack("one", fetch, EVER)


async def bundle(folder, transfer):
    bundles, _ = await unpack(folder)
    transfer.disk.stores.append(bundles.list_idle)
    bundles.release("one")
    return partial(bundles.add_user, "one"), partial(bundles.release, "one")


async def work_folder(folder, transfer):
    _, tree = await unpack(folder.parent.parent / "elsewhere")
    folders = WorkFolders(folder, "start", WriteHistory(folder.parent / "habits"))
    transfer.disk.stores.append(folders.list_idle)
    path = await folders.take(tree, EVER)
    (give_back := partial(folders._recycle, path, tree.path, True))()
    return partial(folders._idle.pop, path), give_back


async def notebook(folder, transfer):
    place, locks = folder / "workflows/w/0", []
    place.mkdir(parents=True)
    (place / "data").write_bytes(DATA)
    transfer.disk.stores.append(NotebookCopies(folder).list_idle)
    take = partial(take_lock, place / "sync/use", fcntl.LOCK_SH, 0)
    return lambda: locks.append(take()), lambda: release_lock(locks.pop())


STORES = {each.__name__: each for each in (blob, dataset, bundle, work_folder, notebook)}
STORES |= {x.strip("_"): partial(kept_folder, x) for x in ("environments", "_models", "_images")}


@pytest.mark.parametrize(("busy", "idle"), list(permutations(STORES, 2)))
@in_loop
async def test_the_idle_store_gives_way_and_the_busy_one_stays(tmp_path, busy, idle):
    transfer = Transfer((top := tmp_path / "disk") / "blob", {})
    transfer.blobs.space = lambda: ((2 - count_copies(top)) * SIZE, 0)
    take, give_back = await STORES[busy](top / busy, transfer)
    (listed,) = await transfer.disk._list()
    take()
    await listed.drop()
    await STORES[idle](top / idle, transfer)
    assert await transfer.disk.make_room(2 * SIZE) == SIZE
    assert count_copies(top) == 2
    await transfer.disk.make_room(SIZE)
    assert (count_copies(top / busy), count_copies(top / idle)) == (1, 0)
    give_back()
    await transfer.disk.make_room(2 * SIZE)
    assert count_copies(top) == 0


@pytest.mark.parametrize("store", STORES)
@pytest.mark.parametrize("has_failed", [False, True])
@pytest.mark.parametrize("would_help", [False, True])
@in_loop
async def test_a_disk_that_others_have_filled_keeps_what_runs_tasks(
    tmp_path, store, has_failed, would_help
):
    transfer = Transfer((top := tmp_path / "disk") / "blob", {})
    await STORES[store](top / store, transfer)
    transfer.blobs.space = lambda: (int(would_help), 2 * SIZE if has_failed else SIZE)
    if has_failed:
        await transfer.disk.make_room_after(OSError())
    else:
        await transfer.disk.keep_reserve(SystemClock().now() + 2 * RECENT_MS)
    assert count_copies(top) == (0 if would_help or store in ("blob", "dataset") else 1)


def plain_disk(folder, sizes, free, reserve=0):
    """`sizes` has the idle entries by the time of their last use."""
    blobs, state = LocalBlobStore(folder), SimpleNamespace(free=free)
    blobs.space = lambda: (state.free, reserve)

    async def drop(at):
        state.free += sizes.pop(at)

    async def list_idle(store):
        return [Idle(at, sizes[at], at, partial(drop, at)) for at in sizes if at % 3 == store]

    disk = Disk(blobs)
    disk.stores += (partial(list_idle, store) for store in range(3))
    return disk, state


@in_loop
async def test_the_longest_unused_go_first_and_none_in_vain(tmp_path):
    dice = random.Random(1)
    for _ in range(100):
        sizes = {at: dice.randint(1, 9) for at in dice.sample(range(20), dice.randint(0, 8))}
        free, wanted, spared = dice.randint(0, 9), dice.randint(0, 40), dice.sample(range(20), 3)
        disk, _ = plain_disk(tmp_path, sizes, free)
        before, left = dict(sizes), dict(sizes)
        for at in sorted(sizes.keys() - spared):
            free += left.pop(at) if free < wanted else 0
        await disk.make_room(wanted, spared)
        assert sizes == (left if free >= wanted else before)


@pytest.mark.parametrize(("free", "left"), [(11, [0, 1, RECENT_MS]), (10, [RECENT_MS])])
@in_loop
async def test_running_tasks_get_the_room_of_copies_that_are_not_recent(tmp_path, free, left):
    disk, _ = plain_disk(tmp_path, sizes := {0: 3, 1: 3, RECENT_MS: 3}, free, reserve=10)
    await disk.keep_reserve(RECENT_MS + 2)
    assert list(sizes) == left


@pytest.mark.parametrize(
    ("free", "needed", "outcome", "left"),
    [(0, 5, "built", 2), (0, 99, "failed", 0), (1, None, "failed", 3)],
)
@in_loop
async def test_a_build_is_repeated_only_if_it_lacked_room(tmp_path, free, needed, outcome, left):
    disk, state = plain_disk(tmp_path, sizes := {0: 5, 1: 5, 2: 5}, free)

    async def build():
        if needed is not None and state.free >= needed:
            return "built"
        state.free = state.free if needed is None else 0
        raise ValueError("failed")

    (result,) = await asyncio.gather(disk.build(build), return_exceptions=True)
    assert (str(result), len(sizes)) == (outcome, left)


@pytest.mark.parametrize(
    ("free", "tasks", "needed", "fails"),
    [(1, 1, 7, True), (1, 1, 6, False), (1, 2, 7, False), (0, 1, 7, False)],
)
@in_loop
async def test_a_task_gives_up_if_nothing_will_free_its_room(tmp_path, free, tasks, needed, fails):
    disk, _ = plain_disk(tmp_path, {0: 5}, free)
    disk.count_tasks = lambda: tasks
    assert bool(await describe_vain_wait(DiskFull(needed), disk)) == fails


@pytest.mark.parametrize("is_used", [False, True])
@in_loop
async def test_a_task_waits_for_the_room_of_a_result_that_is_still_new(tmp_path, is_used):
    transfer = Transfer(tmp_path, {})
    hash = transfer.blobs.put(DATA)
    used = {hash} if is_used else set()
    transfer.enable_eviction(BlobCleanup(transfer.blobs, SystemClock(), lambda: used))
    transfer.blobs.space = lambda: (1, 0)
    assert bool(await describe_vain_wait(DiskFull(SIZE), transfer.disk)) == is_used
    assert await describe_vain_wait(DiskFull(SIZE + 2), transfer.disk)


@pytest.mark.parametrize("is_also_an_input", [False, True])
@in_loop
async def test_a_model_is_stored_once(tmp_path, is_also_an_input):
    part = content_hash(DATA)
    manifest = Manifest(ModelFormat.ONNX, (ModelFile("m", SIZE, (part,)),), "m").content()
    transfer = Transfer(tmp_path / "blobs", {part: DATA, content_hash(manifest): manifest})
    used = {part} if is_also_an_input else set()
    transfer.enable_eviction(BlobCleanup(transfer.blobs, SystemClock(), lambda: used))
    teams = [ModelFolders(tmp_path / x, SystemClock(), transfer.path, int, transfer) for x in "ab"]
    await asyncio.gather(*(each.make(content_hash(manifest), transfer.fetch) for each in teams))
    assert [count_copies(tmp_path / x) for x in ("a", "b", "blobs")] == [1, 1, is_also_an_input]


@pytest.mark.parametrize("files", [1, 6])
@pytest.mark.parametrize("room", [5, 6, 7, 9, 12])
@in_loop
async def test_a_model_needs_room_for_itself_and_one_part(tmp_path, monkeypatch, files, room):
    parts = [bytes([n]) * SIZE for n in range(6)]
    hashes = tuple(map(content_hash, parts))
    listed = tuple(ModelFile(str(n), 6 * SIZE // files, hashes[n::files]) for n in range(files))
    manifest = Manifest(ModelFormat.ONNX, listed, "0").content()
    transfer = Transfer(tmp_path / "blobs", {content_hash(x): x for x in (manifest, *parts)})
    transfer.enable_eviction(BlobCleanup(transfer.blobs, SystemClock()))

    def free():
        return (room - sum(path.stat().st_size // SIZE for path in tmp_path.rglob("*"))) * SIZE

    def append(*args, real=model_files._Writer.append):
        real(*args)
        assert free() >= 0

    transfer.blobs.space = lambda: (free(), 0)
    monkeypatch.setattr(model_files, "has_room", lambda _, size: size <= free())
    monkeypatch.setattr(model_files, "PART_BYTES", SIZE)
    monkeypatch.setattr(model_files._Writer, "append", append)
    models = ModelFolders(tmp_path / "models", SystemClock(), transfer.path, int, transfer)
    making = models.make(content_hash(manifest), transfer.fetch)
    if room < 7:
        with pytest.raises(DiskFull) as refusal:
            await making
        assert (refusal.value.size, len(transfer.fetched)) == (7 * SIZE, 1)
        assert await describe_vain_wait(refusal.value, transfer.disk)
    else:
        await making
        found = sorted((models.acquire(content_hash(manifest)).path / "files").iterdir())
        assert b"".join(path.read_bytes() for path in found) == b"".join(parts)


@pytest.mark.parametrize("is_tight", [False, True])
@in_loop
async def test_the_packs_of_a_dataset_travel_together_if_there_is_room(tmp_path, is_tight):
    writer, content, files = Machine(tmp_path / "writer", {}), None, {}
    for name in "abc":
        files[name] = random.Random(name).randbytes(4 * SIZE)
        content = (await writer.write(content, **{name: files[name]})).content
    reader, events = Machine(tmp_path / "reader", writer.transfer.stored), []
    fetch = reader.transfer.fetch

    async def fetch_slowly(hash, since=None):
        events.append("<")
        await asyncio.sleep(0)
        await fetch(hash)
        events.append(">")

    reader.transfer.fetch = fetch_slowly
    reader.transfer.blobs.spare_bytes = lambda: content.size * (1 if is_tight else 3)
    assert files_in(data(await reader.start(content, "reads"))) == files
    assert ("<<" in "".join(events)) != is_tight


@in_loop
async def test_work_that_has_removed_its_pieces_gets_more_than_the_last_one_needed(tmp_path):
    disk, _ = plain_disk(tmp_path, sizes := {0: 5, 1: 5, 2: 5}, 6)
    assert await disk.make_room(6) == 0
    assert await disk.make_room_after(DiskFull(1))
    assert list(sizes) == [2]


@pytest.mark.parametrize(
    ("store", "tasks", "reserve", "left"),
    [("dataset", 1, 9, 0), ("dataset", 0, 9, 1), ("dataset", 1, SIZE, 1), ("bundle", 1, 9, 1)],
)
@in_loop
async def test_recent_data_gives_way_if_that_helps_a_running_task(
    tmp_path, store, tasks, reserve, left
):
    transfer = Transfer((top := tmp_path / "disk") / "blob", {})
    await STORES[store](top / store, transfer)
    transfer.blobs.space, transfer.disk.count_tasks = lambda: (0, reserve), lambda: tasks
    await transfer.disk.keep_reserve(0)
    assert count_copies(top) == left


@pytest.mark.parametrize(
    ("free", "idle", "short_of"), [(15, 0, 0), (14, 0, 15), (11, 4, 0), (11, 3, 15), (0, 0, 15)]
)
@in_loop
async def test_a_disk_is_short_unless_evicting_would_help(
    tmp_path, monkeypatch, free, idle, short_of
):
    monkeypatch.setattr("grampus.worker.disk.owner._WATCH_S", 0.001)
    disk, _ = plain_disk(tmp_path, {RECENT_MS: idle}, free, reserve=10)
    disk.short_of = None
    watching = asyncio.create_task(disk.watch(lambda: RECENT_MS))
    await until(lambda: disk.short_of is not None)
    watching.cancel()
    assert disk.short_of == short_of
