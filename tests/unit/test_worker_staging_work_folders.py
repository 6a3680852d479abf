"""Work folders of attempts: what one attempt writes is not visible to another."""

from __future__ import annotations

import asyncio
import mmap
import os
import stat
import zipfile
from collections.abc import Callable
from pathlib import Path

import pytest

from grampus.worker.process.file_tree import (
    TreeModified,
    copy,
    is_unmodified,
    mark_unmodified,
    remove,
)
from grampus.worker.staging import work_folders as work_folders_module
from grampus.worker.staging.bundles import Bundles
from grampus.worker.staging.work_folders import WorkFolders
from grampus.worker.staging.write_history import WriteHistory


@pytest.fixture
def bundle(tmp_path: Path) -> Path:
    folder = tmp_path / "bundle"
    (folder / "steps").mkdir(parents=True)
    (folder / "flow.py").write_text("x = 1\n")
    (folder / "steps/run.sh").write_text("echo\n")
    (folder / "steps/run.sh").chmod(0o700)
    mark_unmodified(str(folder))
    return folder


def test_a_copy_has_the_same_files_and_none_of_them_is_shared(bundle: Path, tmp_path: Path) -> None:
    (bundle / "__pycache__/flow.pyc").write_bytes(b"compiled")
    copy(str(bundle), str(tmp_path / "copy"))
    found = sorted(str(p.relative_to(tmp_path / "copy")) for p in (tmp_path / "copy").rglob("*"))
    assert found == ["__pycache__", "__pycache__/flow.pyc", "flow.py", "steps", "steps/run.sh"]
    assert stat.S_IMODE((tmp_path / "copy/steps/run.sh").stat().st_mode) == 0o700
    (tmp_path / "copy/flow.py").write_text("x = 2\n")
    assert (bundle / "flow.py").read_text() == "x = 1\n"


def write(folder: str, name: str) -> None:
    Path(folder, name).write_text("by an attempt")


CHANGES: dict[str, Callable[[Path], object]] = {
    "written": lambda at: (at / "flow.py").write_text("x = 2\n"),
    "written in place": lambda at: os.truncate(at / "steps/run.sh", 0),
    "made": lambda at: (at / "steps/log").touch(),
    "folder made": lambda at: (at / "target").mkdir(),
    "removed": lambda at: (at / "flow.py").unlink(),
    "renamed": lambda at: (at / "flow.py").rename(at / "steps/flow.py"),
    "gone": lambda at: at.rename(at.with_name("elsewhere")),
}


@pytest.mark.parametrize("change", CHANGES.values(), ids=CHANGES)
def test_every_modification_is_detected(bundle: Path, change: Callable[[Path], object]) -> None:
    assert is_unmodified(str(bundle))
    change(bundle)
    assert not is_unmodified(str(bundle))
    with pytest.raises(OSError, match="bundle"):
        copy(str(bundle), f"{bundle}.copy")


def test_compiled_files_are_no_modification(bundle: Path) -> None:
    (bundle / "__pycache__/flow.cpython-311.pyc").write_bytes(b"compiled")
    assert is_unmodified(str(bundle))


def test_only_an_unmodified_small_copy_is_reused(bundle: Path, tmp_path: Path) -> None:
    async def story() -> None:
        store, name = (
            WorkFolders(tmp_path / "copies", "one", WriteHistory(tmp_path / "habits")),
            str(bundle),
        )
        assert store.take(name) is None
        first, second = await store.create_copy(name), await store.create_copy(name)
        assert first != second
        write(first, "target")
        store.release(first, name, "flow:writes")
        store.release(second, name, "flow:reads")
        while store._tasks:
            await asyncio.wait(store._tasks, timeout=10)
        assert (store.take(name), store.take(name)) == (second, None)
        assert os.listdir(tmp_path / "copies/one") == [os.path.basename(second)]

    asyncio.run(story())
    habits = WriteHistory(tmp_path / "habits")
    functions = ("flow:reads", "flow:writes", "flow:unknown")
    assert [habits.never_writes(str(bundle), each) for each in functions] == [True, False, False]


def test_a_function_that_has_written_stays_marked_and_damage_is_ignored(
    tmp_path: Path,
) -> None:
    habits = WriteHistory(tmp_path / "habits")
    for wrote in (False, False, True, False):
        habits.record("b", "often", wrote)
    habits.record("b", "never", False)
    assert len((tmp_path / "habits").read_text().splitlines()) == 3
    for damage in (b"\0" * 100, b'["b", "late"', b"\xff\n"):
        with (tmp_path / "habits").open("ab") as file:
            file.write(damage)
        again = WriteHistory(tmp_path / "habits")
        assert [again.never_writes("b", each) for each in ("never", "often", "late")] == [
            True, False, False,
        ]  # fmt: skip


def test_folders_of_an_earlier_process_stay_until_they_are_unused(
    bundle: Path, tmp_path: Path
) -> None:
    async def story(start: str, clear: bool) -> None:
        store = WorkFolders(tmp_path / "copies", start, WriteHistory(tmp_path / "habits"))
        assert store.take(str(bundle)) is None
        await store.create_copy(str(bundle))
        if clear:
            store.remove_old()
        while store._tasks:
            await asyncio.wait(store._tasks, timeout=10)

    asyncio.run(story("one", clear=False))
    asyncio.run(story("two", clear=False))
    assert sorted(os.listdir(tmp_path / "copies")) == ["one", "two"]
    asyncio.run(story("three", clear=True))
    assert os.listdir(tmp_path / "copies") == ["three"]


def test_read_only_folders_are_removed_and_links_are_not_followed(tmp_path: Path) -> None:
    """Root can write to every folder, so only ordinary users test the read-only part."""
    (tmp_path / "copy/cache/deep").mkdir(parents=True)
    (tmp_path / "copy/cache/deep/file").touch()
    (tmp_path / "mine").mkdir(mode=0o500)
    (tmp_path / "copy/link").symlink_to(tmp_path / "mine")
    (tmp_path / "copy/cache/deep").chmod(0o500)
    (tmp_path / "copy/cache").chmod(0o500)
    remove(str(tmp_path / "copy"))
    assert os.listdir(tmp_path) == ["mine"]
    assert stat.S_IMODE((tmp_path / "mine").stat().st_mode) == 0o500


def test_a_modified_bundle_is_unpacked_again(tmp_path: Path) -> None:
    with zipfile.ZipFile(tmp_path / "b.zip", "w") as file:
        file.writestr("flow.py", "x = 1\n")

    async def story() -> None:
        bundles = Bundles(tmp_path / "bundles")
        copies = WorkFolders(tmp_path / "copies", "one", WriteHistory(tmp_path / "habits"))
        folder = await bundles.unpack("a" * 64, tmp_path / "b.zip")
        write(folder, "flow.py")
        with pytest.raises(TreeModified):
            await copies.create_copy(folder)
        await bundles.unpack_again("a" * 64, tmp_path / "b.zip")
        await copies.create_copy(folder)

    asyncio.run(story())
    (copied,) = (tmp_path / "copies/one").iterdir()
    assert (copied / "flow.py").read_text() == "x = 1\n"
    assert len(os.listdir(tmp_path / "bundles")) == 1


def write_mapped(at: Path) -> None:
    with (at / "flow.py").open("r+b") as file, mmap.mmap(file.fileno(), 0) as mapped:
        mapped[:1] = b"y"


def link_folder(at: Path) -> None:
    (at / "steps").rename(at / "steps-old")
    (at / "steps").symlink_to("steps-old")
    (at / "steps/run.sh").write_text("changed")


LARGE_CHANGES = CHANGES | {
    "mapped": write_mapped,
    "folder linked": link_folder,
    "replaced": lambda at: (at / "steps/run.sh").rename(at / "flow.py"),
}


def contents(folder: Path) -> dict[Path, object]:
    return {x.relative_to(folder): x.is_file() and x.read_bytes() for x in folder.rglob("*")}


@pytest.mark.parametrize("has_watches", [True, False])
@pytest.mark.parametrize("change", LARGE_CHANGES)
def test_a_change_in_a_large_copy_is_noticed_and_undone(
    bundle: Path, tmp_path: Path, monkeypatch: pytest.MonkeyPatch, change: str, has_watches: bool
) -> None:
    monkeypatch.setattr(work_folders_module, "_MAX_ENTRIES_INLINE", 0)
    history, name = WriteHistory(tmp_path / "habits"), str(bundle)
    store = WorkFolders(tmp_path / "copies", "one", history)
    if not has_watches:
        store._watch._fd = -1

    async def next_copy(path: str, function: str) -> str | None:
        store.release(path, name, function)
        while store._tasks:
            await asyncio.wait(store._tasks, timeout=10)
        return store.take(name)

    async def story() -> None:
        path = await store.create_copy(name)
        for _ in range(2):
            assert store.is_written(path, name) != has_watches
            assert await next_copy(path, "reads") == path
            LARGE_CHANGES[change](Path(path))
            assert store.is_written(path, name)
            if change == "gone" or not has_watches:
                assert await next_copy(path, "writes") is None
                return
            assert await next_copy(path, "writes") == path
            assert contents(Path(path)) == contents(bundle)
            assert is_unmodified(path)

    asyncio.run(story())
    assert [history.never_writes(name, each) for each in ("reads", "writes")] == [True, False]
