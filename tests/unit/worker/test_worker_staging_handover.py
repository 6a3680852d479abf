"""Which version of a file a task gets, and when reading it fails the task."""

import os

import msgspec
import pytest

from grampus.domain.training.folder_changes import (
    DELETED,
    FOLDER,
    MAX_HANDED_BYTES,
    STAND_IN,
    UNAVAILABLE,
    Change,
    Inherited,
    UpstreamArchive,
    merge,
    unsent_folders,
)
from grampus.tasks.failure import TaskFailure
from grampus.worker.staging.handover.doubtful_files import DoubtfulFile, DoubtfulReads
from grampus.worker.staging.handover.own_changes import OwnChanges
from grampus.worker.staging.handover.placing import place


def merged(*changes, sizes=(1, 1, 1)):
    archives = (
        UpstreamArchive(name, name, size, b"") for name, size in zip("abc", sizes, strict=True)
    )
    return merge(zip(archives, changes, strict=False))


@pytest.mark.parametrize(
    ("changes", "version"),
    [
        ([Change("", "1"), Change("1", "2")], "2"),
        ([Change("", "1"), Change("", "2")], UNAVAILABLE),
        ([Change("", "1"), Change("", "1")], UNAVAILABLE),
        ([Change("", "1", is_new=True), Change("", "1", is_new=True)], "1"),
        ([Change("", DELETED), Change("", DELETED)], DELETED),
        ([Change("", "1"), Change("", DELETED)], UNAVAILABLE),
        ([Change("", "1"), Change("", "2"), Change("2", "3")], UNAVAILABLE),
        ([Change("", "1"), Change("", "2"), Change(UNAVAILABLE, "3")], "3"),
        ([Change("", FOLDER), Change("", FOLDER)], FOLDER),
    ],
)
def test_only_a_change_that_has_seen_the_others_replaces_them(changes, version):
    assert merged(*({"f": each} for each in changes))["f"].version == version


def test_the_largest_archives_give_way():
    changes = [{name: Change("", "1", name)} for name in "xyz"]
    paths = merged(*changes, sizes=(MAX_HANDED_BYTES, MAX_HANDED_BYTES - 1, 1))
    assert [each.archive for each in paths.values()] == ["", "b", "c"]
    assert "files(a)" in paths["x"].doubt


def test_appending_to_a_file_that_was_too_large_leaves_it_unavailable(tmp_path):
    large = {"log": Change("", "1", "log")}
    placed = place(str(tmp_path), merged(large, sizes=(MAX_HANDED_BYTES + 1, 1, 1)), str)
    (tmp_path / "log").write_bytes(STAND_IN + b"row\n")
    own = OwnChanges(str(tmp_path), "", placed, str)
    own.find((), None)
    appended = msgspec.msgpack.decode(own.encode({}), type=dict[str, Change])
    assert "files(a)" in merged(large, appended, sizes=(MAX_HANDED_BYTES + 1, 1, 1))["log"].doubt


@pytest.mark.parametrize("names", [["../x"], ["/x"], ["x", "x/y"], ["x/y", "x"]])
def test_an_impossible_path_fails_the_task(tmp_path, names):
    with pytest.raises(TaskFailure):
        place(str(tmp_path), dict.fromkeys(names, Inherited(UNAVAILABLE, "a")), str)


def test_unsent_folders_are_inside_the_working_folder():
    assert list(unsent_folders({"_GRAMPUS_UNSENT": "a/b/:../c/:/d/:e"})) == ["a/b/"]


@pytest.mark.parametrize("is_read", [True, False])
def test_the_next_worker_goes_by_the_time_of_the_last_access(tmp_path, is_read):
    (path := tmp_path / "log").write_bytes(STAND_IN)
    reads = DoubtfulReads([DoubtfulFile("log", "")])
    reads.start(str(tmp_path), tmp_path / "records")
    reads.close()
    if is_read:
        os.utime(path)  # This disk may not record reads.
    assert bool(DoubtfulReads.adopt(tmp_path / "records").find(str(tmp_path))) == is_read
