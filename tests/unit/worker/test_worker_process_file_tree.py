"""Which files of a tree count as written, and how a large copy is watched and repaired."""

import shutil

import pytest

from grampus.worker.process import file_tree
from grampus.worker.staging.checks import watch
from grampus.worker.staging.environments.images import home


def write(top, *names, size=1):
    for name in names:
        (top / name).parent.mkdir(parents=True, exist_ok=True)
        (top / name).write_text("x" * size)


@pytest.fixture
def source(tmp_path):
    write(tmp_path / "source", "flow.py", "data/a", "data-2/b")
    file_tree.mark_unmodified(str(tmp_path / "source"))
    return str(tmp_path / "source")


@pytest.fixture
def copy(tmp_path, source):
    file_tree.copy(source, str(tmp_path / "copy"))
    return tmp_path / "copy"


def test_written_files_leave_out_caches_and_links(source, copy):
    write(copy, "flow.py", "out/new", "__pycache__/flow.pyc")
    write(copy, "env/pyvenv.cfg", "env/lib/x", "cache/CACHEDIR.TAG")
    (copy / "data/a").rename(copy / "data/moved")
    (copy / "link").symlink_to("out")

    def written(*args, **options):
        found = file_tree.written_files(str(copy), *args, **options)
        return [each.removeprefix(f"{copy}/") for each in found]

    assert written() == written(f"{source}.gone") == ["flow.py", "out/new"]
    assert written(source) == ["flow.py", "data/moved", "out/new"]
    assert written(with_links=True) == ["link", "flow.py", "out/new"]
    (copy / "data-2/b").write_text("y")
    shutil.copystat(f"{source}/data-2/b", copy / "data-2/b")
    assert "data-2/b" in written(source)
    assert "data-2/b" in written(source, touched={"/data-2"})
    assert "data-2/b" not in written(source, touched={"/data"})


def test_repairing_a_module_drops_what_was_compiled_from_it(source, copy):
    write(copy, "flow.py", "__pycache__/flow.pyc", size=5)
    file_tree.repair(source, str(copy), {"/flow.py"})
    assert (copy / "flow.py").read_text() == "x"
    assert list((copy / "__pycache__").iterdir()) == []


def test_a_repair_does_not_follow_a_link_that_has_replaced_a_folder(source, copy, tmp_path):
    (copy / "data").rename(outside := tmp_path / "outside")
    write(outside, "a", size=3)
    (copy / "data").symlink_to(outside)
    write(copy, "data-2/b", size=3)
    file_tree.repair(source, str(copy), {"/data", "/data/a", "/data-2/b"})
    assert file_tree.is_unmodified(str(copy))
    assert (outside / "a").read_text() == "xxx"


def test_a_modified_source_repairs_nothing(source, copy, tmp_path):
    (tmp_path / "source/data/a").unlink()
    with pytest.raises(file_tree.TreeModified):
        file_tree.repair(source, str(copy), {"/data/a"})


def test_each_copy_has_its_own_changes_up_to_a_limit(tmp_path, monkeypatch):
    monkeypatch.setattr(watch, "MAX_CHANGES", 2)
    copies = [watch.Watch(str(tmp_path / name)) for name in "abc"]
    write(tmp_path, "a/in/old", "b/in/old", "c/other")
    for each in copies:
        each.take()
        each.add_folder("")
        each.add_folder("/in")
    write(tmp_path, "a/in/old", "a/new")
    assert list(map(watch.Watch.changes, copies)) == [{"/in/old", "/new"}, set(), None]
    write(tmp_path, "a/third", "b/new")
    assert list(map(watch.Watch.changes, copies)) == [None, {"/new"}, None]


@pytest.mark.parametrize(
    ("entries", "size", "left"),
    [(5, 12, []), (5, 11, ["in/d"]), (5, 5, ["b", "in/c", "in/d"]), (4, 12, ["in"]), (2, 12, None)],
)
def test_the_copy_of_a_home_folder_has_limits(tmp_path, monkeypatch, entries, size, left):
    monkeypatch.setattr(home, "_MAX_ENTRIES", entries)
    monkeypatch.setattr(home, "_MAX_BYTES", size)
    write(tmp_path / "home", "a", "b", "in/c", "in/d", size=3)
    found = home.copy_home(tmp_path / "home", tmp_path / "copy")
    assert (found and list(map(str, found))) == left


def test_deleted_files_leave_out_caches_datasets_and_what_nobody_has_touched(tmp_path):
    for name in ("a.csv", "in/b.csv", "__pycache__/a.pyc", "data/day=1/c.csv", "kept.csv"):
        (path := tmp_path / "source" / name).parent.mkdir(parents=True, exist_ok=True)
        path.touch()
    (tmp_path / "copy").mkdir()
    (tmp_path / "copy/kept.csv").touch()
    places = f"{tmp_path}/copy", f"{tmp_path}/source", ["data"]
    assert sorted(file_tree.deleted_files(*places, None)) == ["a.csv", "in/b.csv"]
    assert list(file_tree.deleted_files(*places, ["/in"])) == ["in/b.csv"]
