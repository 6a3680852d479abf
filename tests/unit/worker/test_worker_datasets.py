"""A worker lends its copies of datasets to attempts, and commits what they write."""

import asyncio
import os
import shutil
import sqlite3
import subprocess
import threading
import time
from functools import partial, wraps
from pathlib import Path
from unittest.mock import Mock

import msgspec
import pytest

from grampus.domain.datasets.damage import find_damage
from grampus.domain.datasets.versions import GivenDataset, unpack_hashes
from grampus.domain.run import OUTPUT_NOT_KEPT
from grampus.domain.workflow import DatasetRead, Shell, Task
from grampus.errors import NotFound, Refused
from grampus.protocol import Invocation
from grampus.storage.blob_store import DiskFull, LocalBlobStore
from grampus.worker.core.inputs import ResultRead
from grampus.worker.core.journal_state import FolderRecord
from grampus.worker.datasets import copies, copy_thread
from grampus.worker.datasets.work_paths import WORK_PATH
from grampus.worker.process.file_tree import mark_unmodified
from grampus.worker.process.warden_messages import Ended
from grampus.worker.staging.blob_transfer import BlobTransfer
from grampus.worker.staging.booked.process import CannotStartHere
from grampus.worker.staging.checks.sharing import EVER, Since
from grampus.worker.staging.datasets import committing, filling, lending
from grampus.worker.staging.needed_blobs import BlobLost, NeededBlobs
from grampus.worker.staging.staged_attempt import StagedAttempt
from tests.support.waiting_async import until

BIG = os.urandom(200_000)


def in_loop(test):
    return wraps(test)(lambda **fixtures: asyncio.run(test(**fixtures)))


class Transfer(BlobTransfer):
    """Its servers are a dictionary."""

    def __init__(self, folder, stored):
        super().__init__(LocalBlobStore(folder), None)
        self.stored, self.fetched, self.errors = stored, [], []

    async def fetch(self, hash, since=None):
        if self.errors:
            raise self.errors.pop()
        if self.blobs.size(hash) < 0:
            if hash not in self.stored:
                raise NotFound(hash)
            self.fetched.append(self.blobs.put(self.stored[hash]))

    async def is_stored(self, hash):
        return hash in self.stored

    async def send(self, hash):
        self.stored[hash] = self.blobs.path(hash).read_bytes()
        self.blobs.path(hash).unlink()
        return True


class Machine:
    def __init__(self, folder, stored, has_mounts=True):
        self.folder, self.now, self.count, self.bundle = folder, 0, 0, None
        self.transfer, self.has_mounts = Transfer(folder / "blobs", stored), has_mounts
        self.since, self.unpacked = EVER, None
        self.said = []
        self.restart()

    def restart(self):
        self.lending = lending.DatasetLending(
            self.folder,
            self.transfer,
            lambda: self.now,
            lambda: self.has_mounts,
        )

    def deploy(self, files):
        self.bundle = str(self.folder / f"bundle{self.count}")
        Path(self.bundle, "data").mkdir(parents=True)
        for name, text in files.items():
            Path(self.bundle, "data", name).write_bytes(text)
        mark_unmodified(self.bundle)

    async def start(self, content=None, option="writes", folder="data", trial="", names=("shop",)):
        folders = {name: folder if name == "shop" else name for name in names}
        if option == "read_only":
            option, folders = "reads", {name: DatasetRead(x, True) for name, x in folders.items()}
        given = tuple(GivenDataset(name, int(bool(content)), content, trial) for name in names)
        return await self.lend(Task("t", Shell("true"), **{option: folders}), given)

    async def lend(self, task, given, workflow="w", attempt=1):
        self.count += 1
        spec = msgspec.json.encode(task)
        invocation = Invocation(
            run="r", workflow=workflow, version=1, task="t", attempt=attempt, fencing_token=1,
            spec=spec, params=b"{}", tick=0, tz="UTC", bundle=None, inputs={}, datasets=given,
        )  # fmt: skip
        (work := self.folder / f"copies/{self.count}").mkdir(parents=True)
        staged = StagedAttempt(self.count, invocation, f"r/t.{self.count}", True, folder=str(work))
        staged.since, staged.unpacked = self.since, self.unpacked
        if self.unpacked:
            shutil.copytree(self.bundle, work, dirs_exist_ok=True)
        needed = NeededBlobs(self.transfer, lambda n, what: None)
        await self.lending.lend(
            staged, self.bundle, f"{work}.held", partial(needed.fetch_for, 0), self.said.append
        )
        state = staged.datasets
        staged.folder_record = FolderRecord(state.work, shown=state.shown, datasets=state.folders)
        return staged

    async def finish(self, staged):
        committer = committing.DatasetCommitter(
            self.lending, self.transfer, staged, self.transfer.send, lambda n, what: None
        )
        read = await committer.finish(ResultRead(staged.n), Ended(1, 0, "exit", 0, "", 0, 0, False))
        self.lending.release(staged)
        return read

    async def write(self, content=None, **files):
        staged = await self.start(content)
        for name, text in files.items():
            (data(staged) / name).write_bytes(text)
        return (await self.finish(staged)).datasets[0]


async def evict_all(store):
    for entry in await store.list_idle():
        await entry.drop()


def data(staged):
    return Path(staged.datasets.work, staged.datasets.folders[0])


def files_in(folder):
    return {each.name: each.read_bytes() for each in folder.iterdir()}


@pytest.fixture
def one(tmp_path):
    return Machine(tmp_path.resolve() / "one", {})


@pytest.fixture
def two(tmp_path, one):
    return Machine(tmp_path.resolve() / "two", one.transfer.stored)


@in_loop
async def test_a_cursor_needs_no_blob_and_no_change_no_version(one, two):
    first = await one.write(cursor=b"1")
    assert (first.blobs, one.transfer.stored, first.content.path) == (b"", {}, f"{WORK_PATH}/data")
    assert (await two.write(first.content)).content is None
    assert (await two.write()).content.files == 0


@in_loop
async def test_a_second_attempt_gets_a_clone_without_the_changes_of_the_first(one):
    content = (await one.write(big=BIG, other=BIG[::-1] * 12)).content
    writer = await one.start(content)
    (data(writer) / "new").touch()
    reader = await one.start(content, "reads")
    assert one.transfer.fetched == []
    (data(writer) / "big").write_bytes(b"changed")
    second = await one.start(content, "reads")
    for each in (reader, second):
        assert files_in(data(each)) == {"big": BIG, "other": BIG[::-1] * 12}
    assert len(one.transfer.fetched) == 1


@in_loop
async def test_the_closest_copy_serves_and_spare_ones_go_first(one):
    old = (await one.write(big=BIG)).content
    reader = await one.start(old, "reads")
    new = (await one.write(old, big=BIG[::-1])).content
    one.now += 1
    await one.finish(reader)
    one.transfer.errors.append(AssertionError("nothing needs a download"))
    one.now += 1
    await one.finish(await one.start(new))
    for later, left in ((copies.KEEP_SPARE_MS - 1, 2), (2, 1), (copies.KEEP_MS, 0)):
        one.now += later
        one.lending.copies.evict()
        assert len(one.lending.copies) == left


@in_loop
async def test_unused_copies_make_room(one, two, monkeypatch):
    content = (await two.write(big=BIG)).content
    await one.finish(await one.start(names=["other"]))
    user = await one.start(names=["busy"])
    monkeypatch.setattr(one.transfer.blobs, "spare_bytes", lambda: 1000)
    with pytest.raises(DiskFull, match=r"no room for dataset shop@1, which takes \d"):
        await one.start(content)
    assert len(one.lending.copies) == 2
    assert (await one.finish(user)).datasets[0].content is not None


@in_loop
async def test_the_copy_of_an_attempt_that_may_still_write_is_not_used_again(one):
    content = (await one.write(cursor=b"1")).content
    lost = await one.start(content)
    with open(data(lost) / "cursor", "r+b", buffering=0) as file:  # noqa: ASYNC230
        lost.slot = 0
        one.lending.release(lost)
        staged = await one.start(content)
        file.write(b"2")
    assert files_in(data(staged)) == {"cursor": b"1"}


@in_loop
async def test_a_missing_part_is_damage_and_an_outage_is_not(one, two):
    change = await one.write(big=BIG)
    two.transfer.errors.append(Refused("no leader"))
    assert files_in(data(await two.start(change.content))) == {"big": BIG}
    one.transfer.stored.clear()
    with pytest.raises(BlobLost) as raised:
        await Machine(two.folder / "three", {}).start(change.content)
    assert find_damage(str(raised.value)) == ("shop", *unpack_hashes(change.blobs))


@in_loop
async def test_a_root_that_the_leader_made_for_the_assignment_is_no_damage(one):
    content = msgspec.structs.replace((await one.write(cursor=b"1")).content, data=None)
    with pytest.raises(BlobLost):
        await one.start(content)
    staged = await one.start(names=["a", "b", "c"])
    third = GivenDataset("c", 1, content)
    assert filling._may_be_temporary(staged, third, content.hash)
    assert not filling._may_be_temporary(staged, third, "0" * 64)


@in_loop
async def test_the_next_process_commits_a_held_folder_or_fails_without_its_record(one):
    content = (await one.write(big=BIG)).content
    before, gone = await one.start(content), await one.start(names=["other"])
    (data(before) / "new").write_bytes(b"1")
    os.rename(before.folder, f"{before.folder}.held")
    (gone.datasets.copies["other"].home / "record").write_bytes(b"")
    one.restart()
    adopted = [
        StagedAttempt(each.n, None, each.stem, True, folder_record=each.folder_record)
        for each in (before, gone)
    ]
    for each in adopted:
        one.lending.adopt(each)
    one.lending.recover({before.stem, gone.stem})
    assert (await one.finish(adopted[0])).datasets[0].content.files == 2
    assert "lost track" in (await one.finish(adopted[1])).error


@in_loop
async def test_the_next_process_takes_back_the_copies_that_still_exist(one):
    content = (await one.write(big=BIG)).content
    await one.start(content)
    data(await one.start(names=["other"])).rmdir()
    one.restart()
    one.lending.adopt(StagedAttempt(9, None, "r/endpoint.1", True))
    one.lending.recover(())
    assert len(one.lending.copies) == 1
    one.transfer.stored.clear()
    assert files_in(data(await one.start(content))) == {"big": BIG}


@in_loop
async def test_a_broken_disk_fails_a_commit_at_once(one, monkeypatch):
    staged = await one.start()
    (data(staged) / "big").write_bytes(BIG)
    monkeypatch.setattr(one.transfer.blobs, "put_pieces", Mock(side_effect=OSError(5, "broken")))
    monkeypatch.setattr(committing, "retry_delays", lambda: iter(()))
    assert (await one.finish(staged)).error.endswith("shop from data/: broken")


@in_loop
async def test_deployed_files_enter_a_version_only_when_they_are_changed(one):
    uploaded = (await one.write(same=b"1", hidden=b"own")).content
    (deployed := one.folder / "bundle/data").joinpath("raw").mkdir(parents=True)
    one.bundle = str(deployed.parent)
    for name in ("same", "hidden", "raw/new"):
        (deployed / name).write_bytes(b"1")
    staged = await one.start(uploaded)
    assert [(data(staged) / x).read_text() for x in ("hidden", "raw/new")] == ["own", "1"]
    assert [x.partition(" from")[0] for x in staged.datasets.warnings] == ["it got data/hidden"]
    assert (await one.finish(staged)).datasets[0].content is None
    assert (await one.finish(await one.start(uploaded, "reads"))).warnings == ()
    reader = await one.start((await one.write(**{"raw/own": b"1"})).content, "reads")
    assert files_in(data(reader) / "raw") == {"new": b"1", "own": b"1"}
    (data(reader) / "raw/new").write_bytes(b"2")
    assert "changes to data/raw/new aren't in the" in (await one.finish(reader)).warnings[0]

    changed = (await one.write(uploaded, same=b"2", hidden=b"1")).content
    staged = await one.start(changed)
    assert sorted(os.listdir(data(staged))) == ["hidden", "raw", "same"]
    assert not staged.datasets.warnings
    (deployed / "same").write_bytes(b"3")
    assert "it got data/same from" in next(iter((await one.start(changed)).datasets.warnings))


@pytest.mark.parametrize(
    ("command", "saved"),
    [
        ("cat a b", {}),
        ("printf 1 > a", {"a": b"1"}),
        ("chmod +x a", {"a": b"1"}),
        ("mv b a", {"a": b"2"}),
        ("cp -p b a", {"a": b"2"}),
        ("printf 5 > a-wal", {"a": b"1", "a-wal": b"5"}),
        ("printf 5 > a-journal", {"a": b"1", "a-journal": b"5"}),
        ("touch a-wal", {"a-wal": b""}),
        ("printf 5 >> db.wal", {"db": b"3", "db.wal": b"45"}),
        ("printf 5 >> db", {"db": b"35", "db.wal": b"4"}),
    ],
)
@in_loop
async def test_what_a_task_writes_over_deployed_files_is_saved(one, two, command, saved):
    one.deploy({"a": b"1", "b": b"2", "db": b"3", "db.wal": b"4"})
    staged = await one.start()
    await asyncio.to_thread(subprocess.check_call, ["sh", "-c", command], cwd=data(staged))
    content = (await one.finish(staged)).datasets[0].content
    assert files_in(data(await two.start(content, "reads"))) == saved
    again = await one.start(content)
    assert not again.datasets.warnings
    assert (await one.finish(again)).datasets[0].content is None


@pytest.mark.parametrize("log", ["db-wal", "db-journal", "db.wal"])
@in_loop
async def test_a_deployed_log_is_never_applied_to_the_datasets_database(one, log):
    content = (await one.write(db=b"real")).content
    one.deploy({log: b"from a laptop", "other.wal": b"1"})
    assert files_in(data(await one.start(content))) == {"db": b"real", "other.wal": b"1"}


@in_loop
async def test_the_datasets_of_an_attempt_share_a_limit(one, monkeypatch):
    monkeypatch.setattr(committing, "MAX_BLOBS", 1)
    staged = await one.start(names=["a", "b"])
    for name in "ab":
        Path(staged.folder, name, "big").write_bytes(BIG)  # noqa: ASYNC240
    read = await one.finish(staged)
    assert (read.broken, read.exception, read.datasets) == (True, (OUTPUT_NOT_KEPT,), ())


@in_loop
async def test_secrets_that_are_unknown_stop_a_commit(one):
    staged = await one.start()
    staged.has_secrets = True
    assert "could not check it for secrets" in (await one.finish(staged)).error


@in_loop
async def test_without_mounts_attempts_take_turns_only_if_files_name_the_path(one, monkeypatch):
    one.has_mounts, fixed = False, f"{one.folder}/datasets/work/shop"
    monkeypatch.setattr(lending, "FOLDER_TIMEOUT_S", 0.1)
    plain = (await one.write(state=f"{fixed}_2".encode())).content
    naming = (await one.write(plain, state=f'"{fixed}"'.encode())).content
    writer = await one.start(naming)
    assert (writer.datasets.work, writer.datasets.mounts) == (fixed, ())
    assert (await one.start(plain, trial="r")).datasets.work == f"{fixed}.r"
    assert not (await one.start(plain, "reads")).datasets.warnings
    for options in ({"option": "reads"}, {"trial": "r"}):
        with pytest.raises(CannotStartHere):
            await one.start(naming, **options)
    await one.finish(writer)
    moved = msgspec.structs.replace(naming, path="/elsewhere/datasets/work/shop/data")
    assert (await one.start(moved, trial="r")).datasets.work == fixed


@pytest.mark.parametrize(
    ("text", "has_mounts", "folder", "advice"),
    [
        (WORK_PATH, False, "data", "containment is pid-namespace"),
        ("no path", False, "data", ""),
        (f"{WORK_PATH}/data/x", True, "data", ""),
        (f"{WORK_PATH}/data/x", True, "input", "the same folder in all tasks"),
        (WORK_PATH, True, "input", ""),
    ],
)
@in_loop
async def test_another_path_gets_a_warning_where_it_matters(one, text, has_mounts, folder, advice):
    content = (await one.write(state=text.encode())).content
    one.has_mounts = has_mounts
    warnings = (await one.start(content, folder=folder)).datasets.warnings
    assert [advice in each for each in warnings] == ([True] if advice else [])


DLT_STATE = '{"cursor":1.10,"_local":{"first_run":false%s},"_state_engine_version":4}'


@pytest.mark.parametrize("is_deployed", [False, True])
@pytest.mark.parametrize(
    ("text", "is_kept"),
    [
        (DLT_STATE % ',"initial_cwd":"/home/anna/shop"', False),
        (DLT_STATE % f',"initial_cwd":"{WORK_PATH}2"', False),
        (DLT_STATE % f',"initial_cwd":"{WORK_PATH}"', True),
        (DLT_STATE % f',"initial_cwd":"{WORK_PATH}/sub"', True),
        (DLT_STATE % "", True),
        ('{"_local":{"initial_cwd":"/of/another/tool"}}', True),
        ("[]", True),
        ("{", True),
    ],
)
@in_loop
async def test_dlt_forgets_a_folder_outside_the_attempt(one, text, is_kept, is_deployed):
    files = {"state.json": text.encode()}
    content = (await one.write(**{} if is_deployed else files)).content
    one.deploy(files if is_deployed else {})
    for option in ("reads", "writes"):
        staged = await one.start(content, option)
        assert (data(staged) / "state.json").read_text() == (text if is_kept else DLT_STATE % "")
        assert (await one.finish(staged)).warnings == ()


@pytest.mark.parametrize("leaves_log", [False, True])
@pytest.mark.parametrize("closes", [False, True])
@in_loop
async def test_querying_a_database_is_no_change(one, leaves_log, closes):
    staged = await one.start()
    db = sqlite3.connect(one.folder / "x.db", isolation_level=None)
    db.executescript("pragma journal_mode = wal; create table t (n)")
    if not leaves_log:
        db.close()
    for file in list(one.folder.glob("x.db*")):
        (data(staged) / file.name).write_bytes(file.read_bytes())
    db.close()
    reader = await one.start((await one.finish(staged)).datasets[0].content, "reads")
    db = sqlite3.connect(data(reader) / "x.db")
    assert db.execute("select * from t").fetchall() == []
    if closes:
        db.close()
    assert (await one.finish(reader)).warnings == ()
    db.close()


@in_loop
async def test_a_reader_fails_only_for_the_files_whose_content_it_has_changed(one):
    reader = await one.start((await one.write(a=b"1", b=b"1", c=b"1")).content, "reads")
    (data(reader) / "a").unlink()
    for name, text in (("b", "1"), ("c", "2")):
        (data(reader) / name).write_text(text)
        os.utime(data(reader) / name, (1, 1))
    read = await one.finish(reader)
    assert read.datasets == ()
    assert read.error.startswith("its changes to data/c would be lost")


@pytest.mark.parametrize("scratch", [(), ("data/a",), ("data",)])
@in_loop
async def test_a_reader_fails_if_it_changes_more_than_scratch(one, scratch):
    reader = await one.start((await one.write(a=b"1", b=b"1")).content, "reads")
    record = reader.folder_record
    reader.folder_record = msgspec.structs.replace(record, scratch=scratch)
    (data(reader) / "a").write_text("2")
    (data(reader) / "b").rename(data(reader) / "new")
    read = await one.finish(reader)
    assert read.error.startswith("its changes to data/a would be lost") == (not scratch)
    named = [text.partition(" aren't")[0] for text in read.warnings]
    assert named == ["its changes to data/b, data/new"] * (scratch == ("data/a",))


@in_loop
async def test_long_work_reports_progress_and_keeps_its_copy_until_it_ends(one, monkeypatch):
    monkeypatch.setattr(copy_thread, "REPORT_INTERVAL_S", 0)
    copy, gate = one.lending.copies.take(GivenDataset("shop", 0, None)), threading.Event()
    reported = asyncio.get_running_loop().create_future()
    thread = copy_thread.CopyThread(copy, reported.set_result)

    def work():
        thread.progress("fetching", 1 << 20, 4 << 20)
        gate.wait(60)
        thread.call(asyncio.sleep(600))

    running = asyncio.create_task(thread.run(work))
    assert await reported == "dataset shop: fetched 1 MiB of 4 MiB"
    running.cancel()
    await asyncio.wait([running])
    one.lending.copies.give_back(copy)
    assert one.lending.copies.take(GivenDataset("shop", 0, None)) is not copy
    gate.set()
    await until(lambda: copy.is_free)


@pytest.mark.parametrize(
    ("option", "starts_later", "is_hashed"),
    [("writes", False, True), ("reads", True, True), ("reads", False, False)],
)
@in_loop
async def test_only_readers_that_start_together_share_a_check(
    one, monkeypatch, option, starts_later, is_hashed
):
    content = (await one.write(big=BIG)).content
    await one.finish(await one.start(content, "reads"))
    # A failing disk leaves the times by which a scan knows a file.
    monkeypatch.setattr("grampus.datasets.scans.Scan.knows", lambda scan, *_: bool(scan._last))
    (copy,) = one.lending.copies._copies
    copy.record = msgspec.structs.replace(copy.record, scan=bytes(16))
    (copy.files / "big").write_bytes(BIG[::-1])
    if starts_later:
        one.since = Since.at(time.monotonic())
    else:
        one.since = Since.at(copy.hashed_at)
        assert copy.hashed_at > 0
    assert (files_in(data(await one.start(content, option))) == {"big": BIG}) == is_hashed


@in_loop
async def test_a_reader_fails_for_a_change_that_keeps_size_and_time(one):
    reader = await one.start((await one.write(cursor=b"1")).content, "reads")
    before = (file := data(reader) / "cursor").stat()
    file.write_bytes(b"2")
    os.utime(file, ns=(before.st_atime_ns, before.st_mtime_ns))
    assert "changes to data/cursor would be lost" in (await one.finish(reader)).error
