"""A worker fetches only the folders that a task names, and commits each partition by itself."""

import os
import random
import shutil
from pathlib import Path
from uuid import NAMESPACE_URL, uuid5

import pytest
from msgspec import structs

from grampus.datasets import entries
from grampus.domain.datasets.formats import cache_key_of_view
from grampus.domain.datasets.partition_names import matches, name_of, select, takes_all
from grampus.domain.datasets.partitions import DATA_BYTES, decode_changes, encode_list
from grampus.domain.datasets.versions import GivenDataset, unpack_hashes
from grampus.domain.workflow import DatasetRead, DatasetWrite, Shell, Task
from grampus.tasks.failure import TaskFailure
from tests.unit.worker.test_worker_datasets import Machine, data, in_loop


class Table:
    """Plays the ledger for one partitioned dataset."""

    def __init__(self, folder):
        self.stored, self.rows, self.blobs, self.depth = {}, {}, {}, 0
        self.one, self.other = (Machine(folder / name, self.stored) for name in ("one", "other"))

    def given(self, *selectors):
        rows = [self.rows[name] for name in select(selectors, sorted(self.rows))[0]]
        listed, names_folders = encode_list(rows, self.stored), not takes_all(selectors)
        return GivenDataset(
            "shop", 1, None, "", selectors, listed, self.depth, False, names_folders
        )

    async def start(self, *selectors, replace=False):
        task = Task("t", Shell("true"), writes={"shop": DatasetWrite("data", selectors, replace)})
        return await self.one.lend(task, (self.given(*selectors),))

    async def write(self, files, *selectors, replace=False):
        staged = await self.start(*selectors, replace=replace)
        fill(data(staged), files)
        return await self.finish(staged)

    async def finish(self, staged):
        read = await self.one.finish(staged)
        for change in read.partitioned:
            self.depth = change.depth
            self.changes = decode_changes(change.changes.data or self.stored[change.changes.hash])
            for each in self.changes:
                self.rows[each.name] = each.partition
                self.blobs[each.name] = set(unpack_hashes(each.blobs))
                if each.partition is None:
                    del self.rows[each.name]
        return read

    async def read(self, *selectors):
        return await read_on(self.other, self.given(*selectors))


async def read_on(machine, given, allow_missing=False):
    entry = DatasetRead("data", partitions=given.selectors, allow_missing=allow_missing)
    machine.transfer.fetched.clear()
    staged = await machine.lend(Task("t", Shell("true"), reads={"shop": entry}), (given,))
    found = contents(data(staged))
    assert (await machine.finish(staged)).warnings == ()
    return found


def fill(folder, files):
    for name, content in files.items():
        if content is None:
            shutil.rmtree(folder / name, ignore_errors=True)
        else:
            (folder / name).parent.mkdir(parents=True, exist_ok=True)
            (folder / name).write_bytes(content)


def contents(folder):
    return {str(x.relative_to(folder)): x.read_bytes() for x in folder.rglob("*") if x.is_file()}


@pytest.fixture
def table(tmp_path):
    return Table(tmp_path.resolve())


@pytest.mark.rotates("seed")
@pytest.mark.parametrize("seed", range(4))
@in_loop
async def test_any_history_of_writers_gives_the_files_of_a_plain_folder(table, seed):
    chance, plain = random.Random(seed), {}
    leaves = [f"y={year}/m={month}" for year in (1, 2) for month in (1, 2, 12)]
    await table.write({}, "*/*")
    for _ in range(20):
        touched, replace = chance.sample(leaves, 2), chance.random() < 0.4
        selectors = chance.choice([touched, touched, ["*"], []])
        files = {f"{leaf}/{chance.choice('ab')}": chance.randbytes(9) for leaf in touched}
        cleared = (touched if selectors else [""]) if replace else []
        if not replace and chance.random() < 0.3:
            files, cleared = {touched[0]: None}, touched[:1]
        assert not (await table.write(files, *selectors, replace=replace)).broken
        plain = {x: v for x, v in plain.items() if not {"", os.path.dirname(x)} & set(cleared)}
        plain |= {path: content for path, content in files.items() if content}
        assert await table.read() == plain
        assert await table.read("y=1") == {x: v for x, v in plain.items() if "y=1/" in x}
        assert await table.read("*/m=1") == {x: v for x, v in plain.items() if "m=1/" in x}


@in_loop
async def test_only_the_named_partitions_travel(table):
    files = {f"day={day}/part": os.urandom(50) for day in range(60)}
    await table.write(files, "*")
    assert await table.read("day=7") == {"day=7/part": files["day=7/part"]}
    assert set(table.other.transfer.fetched) == table.blobs["day=7"]
    assert table.given().partitions.data is None
    assert await table.read() == files
    await table.write({"day=7/new": b"x"}, "day=7", replace=True)
    assert table.one.transfer.fetched == []
    await table.write({"day=8/new": b"x"}, "*")
    assert [each.name for each in table.changes] == ["day=8"]


@in_loop
async def test_a_reader_of_one_day_keeps_the_copy_of_all_days_and_starts_from_it(table):
    await table.write({f"day={day}/part": os.urandom(50) for day in range(5)}, "*")
    await table.read()
    roots, blobs = {row.hash for row in table.rows.values()}, table.other.transfer.blobs
    for hash in table.stored.keys() - roots:
        blobs.path(hash).unlink()
    await table.read("day=1")
    assert table.other.transfer.fetched == []
    table.other.now += 1
    await table.read("day=1")
    table.other.now += 24 * 3_600_000
    table.other.lending.copies.evict()
    await table.read()
    assert table.other.transfer.fetched == []


@pytest.mark.parametrize(
    ("selector", "files", "error"),
    [
        ("day=1", ["day=1/a", "day=2/a"], "day=2/a is outside day=1"),
        ("day=1", ["a.parquet"], "a.parquet is outside day=1"),
        ("day=1", ["day=1/a", "_delta_log/0.json"], "_delta_log/0.json is outside day=1"),
        ("*", ["day=1/a", "a.parquet"], "a.parquet is in no partition"),
        ("*", ["day=a b/a", "day=a%20b/a"], "two spellings of one partition"),
        ("*", ["day=0/hour=1/a"], "would replace all of day=0"),
        ("*", ["day=\udcff/a"], "isn't UTF-8"),
    ],
)
@in_loop
async def test_a_file_in_the_wrong_place_fails_the_writer(table, selector, files, error):
    await table.write({"day=0/a": b"old"}, "day=0")
    before = dict(table.stored)
    read = await table.write(dict.fromkeys(files, b"new"), selector, replace=True)
    assert error in read.error
    assert (read.partitioned, table.stored) == ((), before)


@in_loop
async def test_markers_fail_nobody_and_only_a_writer_of_everything_keeps_them(table):
    files = {"y=1/m=1/a": b"1", "_SUCCESS": b"", "._SUCCESS.crc": b"crc"}
    assert (await table.write(files, "*", replace=True)).warnings == ()
    assert (table.depth, await table.read()) == (2, {"y=1/m=1/a": b"1"})
    (warning,) = (await table.write(files | {"_metadata": b"m"}, "y=1/m=1")).warnings
    assert "saved without _metadata," in warning
    assert (await table.write(files | {"README": b"r"})).warnings == ()
    assert await table.read() == files | {"README": b"r"}
    assert await table.read("y=1") == {"y=1/m=1/a": b"1"}
    assert "y=1/a is in no partition" in (await table.write({"y=1/a": b"1"})).error


@in_loop
async def test_replacing_with_nothing_warns(table):
    await table.write({"day=1/a": b"1", "day=2/a": b"2"}, "*")
    assert (await table.write({}, "*", replace=True)).warnings == ()
    (warning,) = (await table.write({"_SUCCESS": b""}, "day=1", replace=True)).warnings
    assert "wrote no data to day=1" in warning
    assert (table.rows["day=1"].files, await table.read()) == (0, {"day=2/a": b"2"})
    await table.write({}, replace=True)
    assert table.rows == {}


@in_loop
async def test_two_spellings_of_a_value_are_one_partition(table):
    await table.write({"city=S%C3%A3o%20Paulo%2fSP/a": b"1"}, "city=São Paulo%2FSP")
    await table.write({"city=São Paulo%2FSP/b": b"2"}, "*", replace=True)
    assert await table.read("city=São*") == {"city=São Paulo%2FSP/b": b"2"}
    assert not matches(name_of("city=a*"), "city=ab")
    assert not matches("ab*b*bc", "abbc")


@in_loop
async def test_the_limits_apply_to_each_partition(table, monkeypatch):
    monkeypatch.setattr(entries, "MAX_FILES", 2)
    files = {f"day={day}/{name}": b"1" for day in range(3) for name in "ab"}
    await table.write(files, "*")
    assert await table.read() == files
    assert "in the partition day=1, " in (await table.write({"day=1/c": b"1"}, "*")).error


@in_loop
async def test_the_cache_only_notices_new_bytes_in_the_partitions_that_are_read(table):
    keys = []
    for day, content in [(1, b"a"), (2, b"b"), (1, b"a"), (1, b"c")]:
        await table.write({f"day={day}/a": content}, f"day={day}", replace=True)
        keys.append(cache_key_of_view(table.given("day=1")))
    assert keys[0] == keys[1] == keys[2] != keys[3]


@in_loop
async def test_writers_overlap_without_mounts_and_survive_a_restart(table):
    await table.write({"day=1/old": b"0"}, "*")
    table.one.has_mounts = False
    writers = [await table.start("day=2"), await table.start("*", replace=True)]
    table.one.restart()
    for day, staged in enumerate(writers, 2):
        table.one.lending.adopt(staged)
        fill(data(staged), {f"day={day}/a": b"1"})
        await table.finish(staged)
    assert sorted(await table.read()) == ["day=1/old", "day=2/a", "day=3/a"]


@in_loop
async def test_deployed_files_stay_out_of_partitions(table):
    table.one.deploy({".gitkeep": b""})
    assert not (await table.start("day=1")).datasets.warnings
    table.one.deploy({"sample.csv": b"1"})
    staged = await table.start("day=1")
    assert contents(data(staged)) == {}
    assert "doesn't see the files that you deployed" in next(iter(staged.datasets.warnings))


@in_loop
async def test_a_reader_names_folders_of_a_dataset_without_partitions(table):
    staged, files = await table.one.start(), {f"{x}/f": os.urandom(2 * 1024**2) for x in "abc"}
    fill(data(staged), files)
    os.link(data(staged) / "a/f", data(staged) / "c/same")
    os.symlink("b", data(staged) / "latest")
    content = (await table.one.finish(staged)).datasets[0].content

    def given(*selectors):
        return GivenDataset("shop", 1, content, selectors=selectors)

    other = table.other
    assert await read_on(other, given("b", "latest")) == {"b/f": files["b/f"]}
    assert len(other.transfer.fetched) == 1
    assert await read_on(other, given("c")) == {"c/f": files["c/f"], "c/same": files["a/f"]}
    assert cache_key_of_view(given("b")) != cache_key_of_view(given("c"))
    other.deploy({})
    fill(Path(other.bundle, "data"), {"d/seed": b"1", "e/seed": b"2"})
    assert await read_on(other, given("d")) == {"d/seed": b"1"}
    assert await read_on(other, given("x"), allow_missing=True) == {}
    with pytest.raises(TaskFailure, match="dataset shop has no x"):
        await read_on(other, given("a", "x"))
    with pytest.raises(TaskFailure, match="latest is a link to b, which is outside"):
        await read_on(other, given("latest"))


@in_loop
async def test_replace_also_works_without_partitions(table):
    given = GivenDataset("shop", 1, (await table.one.write(old=os.urandom(99_000))).content)
    task = Task("t", Shell("true"), writes={"shop": DatasetWrite("data", replace=True)})
    read = await table.other.finish(await table.other.lend(task, (given,)))
    assert (read.datasets[0].content.files, table.other.transfer.fetched) == (0, [])


@in_loop
async def test_a_new_month_never_replaces_its_year_in_folders_without_keys(table):
    await table.write({"2026/03/a": b"1"}, "*", replace=True)
    read = await table.write({"2026/04/a": b"2"}, "*", replace=True)
    assert "would replace all of 2026" in read.error
    files = {"2026/model": b"3", "2026/logs/a": b"4"}
    await table.write(files, "*", replace=True)
    assert await table.read() == files


@in_loop
async def test_a_marker_that_replaces_the_data_of_a_partition_warns(table):
    await table.write({"day=1/a": b"1"}, "*")
    markers = {"day=1/_SUCCESS": b"", "day=2/_SUCCESS": b""}
    (warning,) = (await table.write(markers, "*", replace=True)).warnings
    assert "wrote no data to day=1 of" in warning


@pytest.mark.parametrize("selectors", [("day=1",), ("*",), ()])
@in_loop
async def test_a_marker_with_content_is_no_data(table, selectors):
    await table.write({"day=1/a": b"1"}, "*")
    read = await table.write({"day=1/_SUCCESS": b"{}"}, *selectors, replace=True)
    assert "no data, only day=1/_SUCCESS" in read.error
    files = {"day=1/_SUCCESS": b"{}", "day=1/b": b"2"}
    await table.write(files, *selectors, replace=True)
    assert await table.read() == files


@pytest.mark.parametrize("allow_empty", [False, True])
@in_loop
async def test_only_allow_empty_lets_a_marker_replace_a_whole_dataset(table, allow_empty):
    entry = DatasetWrite("data", replace=True, allow_empty=allow_empty)
    task = Task("t", Shell("true"), writes={"shop": entry})
    staged = await table.one.lend(task, (GivenDataset("shop", 0, None, ""),))
    fill(data(staged), {"_SUCCESS": b"{}"})
    assert ("no data, only _SUCCESS" in (await table.one.finish(staged)).error) != allow_empty


@in_loop
async def test_copies_do_not_pile_up_when_readers_take_those_of_writers(table):
    await table.write({f"day={day}/a": b"1" for day in range(36)}, "*")
    for first in range(0, 36, 3):
        days = [f"day={first + later}" for later in range(3)]
        table.one.now += 1
        await table.write({f"{days[0]}/a": b"2"}, days[0], replace=True)
        await read_on(table.one, table.given(*days))
    sizes = [copy.record.size for copy in table.one.lending.copies]
    assert len(sizes) <= 5
    assert max(sizes) == 36


@in_loop
async def test_a_writer_of_a_folder_replaces_all_partitions_below_it(table):
    for day in "day=1", "day=2":
        await table.write({f"{day}/region={x}/a": b"1" for x in ("eu", "us")}, day, replace=True)
    assert (table.depth, len(table.rows)) == (2, 4)
    await table.write({"day=1/region=eu/a": b"2"}, "day=1", replace=True)
    await table.write({"day=1/region=asia/a": b"3"}, "day=1")
    assert await table.read("day=1/region=*") == {
        "day=1/region=asia/a": b"3",
        "day=1/region=eu/a": b"2",
    }
    assert "is in no partition" in (await table.write({"day=1/a": b"1"}, "day=1")).error
    assert "is outside day=1" in (await table.write({"day=2/region=eu/a": b"1"}, "day=1")).error


@pytest.mark.parametrize(
    ("name", "is_random"),
    [
        ("{.hex}-0.parquet", True),
        ("part-00000-{}-c000.csv", True),
        ("{}/rows", False),
        ("{.int}", False),
    ],
)
@in_loop
async def test_only_a_cache_sees_the_random_part_of_a_files_name(table, name, is_random):
    found = []
    for number, rows in enumerate([b"same", b"same", b"other"]):
        await table.write(
            {f"day=1/{name.format(uuid5(NAMESPACE_URL, str(number)))}": rows}, "day=1", replace=True
        )
        found.append(table.rows["day=1"].fingerprint)
    assert len(set(found)) == 3
    assert len({each[:DATA_BYTES] for each in found}) == (2 if is_random else 3)


@pytest.mark.parametrize("is_read_only", [False, True])
@in_loop
async def test_a_task_reads_one_partition_and_writes_another_across_a_restart(
    tmp_path, is_read_only
):
    table = Table(tmp_path)
    await table.write({"d=1/a": b"one", "d=2/a": b"two"}, "*")
    reads = {"shop": DatasetRead("before", is_read_only, ("d=1",))}
    task = Task("t", Shell("true"), reads=reads, writes={"shop": DatasetWrite("data", ("d=2",))})
    given = table.given("d=2"), structs.replace(table.given("d=1"), is_also_written=True)
    staged = await table.one.lend(task, given)
    work = Path(staged.datasets.work)
    before = staged.datasets.read_only["shop@read"][0] if is_read_only else work / "before"
    assert contents(Path(before)) == {"d=1/a": b"one"}
    assert contents(work / "data") == {"d=2/a": b"two"}
    fill(work / "data", {"d=2/a": b"three"})
    table.one.restart()
    table.one.lending.adopt(staged)
    assert (await table.finish(staged)).warnings == ()
    assert [each.name for each in table.changes] == ["d=2"]
    assert await table.read() == {"d=1/a": b"one", "d=2/a": b"three"}


@in_loop
async def test_a_missing_folder_is_shown_with_the_nearest_one(tmp_path):
    machine = Machine(tmp_path, {})
    staged = await machine.start()
    fill(data(staged), {"d=1 00:00/a": b"", "d=2 00:00/a": b"", "d=1.txt": b"", "x/y/a": b""})
    content = (await machine.finish(staged)).datasets[0].content

    async def warnings_for(*selectors, allow_missing=True):
        entry = DatasetRead("data", partitions=selectors, allow_missing=allow_missing)
        given = GivenDataset("shop", 1, content, selectors=selectors)
        staged = await machine.lend(Task("t", Shell("true"), reads={"shop": entry}), (given,))
        return list(staged.datasets.warnings)

    text = "shop has no d=2. The nearest name there is d=2 00:00"
    with pytest.raises(TaskFailure, match=text):
        await warnings_for("d=2", allow_missing=False)
    assert await warnings_for("d=2") == [f"it gets an empty folder, because {text}"]
    assert await warnings_for("d=2", "x") == await warnings_for("x/optional") == []
