"""What format 2 adds, and how it gets along with format 1."""

import io
import os
import subprocess
import sys
from contextlib import closing

import pytest

from grampus.datasets import compression
from grampus.datasets.blobs import Damaged
from grampus.datasets.restore import read_file
from grampus.domain.datasets.formats import FIRST_FORMAT_MARK
from grampus.ledger.runs.previous_release.dataset_formats import has_new_format
from grampus.sdk.datasets.moved_tables import check_download, check_upload
from grampus.storage.sqlite import Database
from tests.support.samples.dataset_folders import CHUNK, MIB, Shelf, noise, patch, picture, write

ROWS = b"".join(b"%d,paid,Berlin\n" % number for number in range(30_000))


@pytest.fixture
def shelf():
    return Shelf()


@pytest.fixture
def data(tmp_path):
    return write(tmp_path / "data", {"a/short": b"1", "b/rows.csv": ROWS})


def test_packs_are_compressed_only_where_that_helps(shelf, data, tmp_path):
    shelf.commit(data)
    assert shelf.sent < len(ROWS) / 2
    shelf.commit(write(data, {"noise": noise(CHUNK)}))
    assert shelf.sent == CHUNK
    shelf.restore(tmp_path / "copy")
    assert picture(tmp_path / "copy") == picture(data)


@pytest.mark.parametrize("at", [0, 3, 4, 7, 25, 500, -1])
def test_damage_anywhere_in_a_compressed_pack_is_found(shelf, data, tmp_path, at):
    shelf.commit(data)
    ((hash, whole),) = shelf.blobs.items()
    flipped = bytearray(whole)
    flipped[at] ^= 0xFF
    for shelf.blobs[hash] in (flipped, whole[:at]):
        with pytest.raises(Damaged, match=hash):
            shelf.restore(tmp_path / "copy")


def test_a_python_without_the_codec_uses_plain_packs(shelf, data, monkeypatch):
    shelf.commit(data)
    ((hash, blob),) = shelf.blobs.items()
    shelf.blobs[compression.alias_of(hash)] = compression.expand(io.BytesIO(blob), hash).read(MIB)
    monkeypatch.setattr(compression, "HAS_CODEC", False)
    monkeypatch.delattr(compression, "zstd")
    assert b"".join(read_file(shelf.index, shelf.index.entries[b"b/rows.csv"], shelf.fetch)) == ROWS
    shelf.commit(write(data, {"more": ROWS[::-1]}))
    assert shelf.sent == len(ROWS)


def test_format_1_lasts_until_it_may_end_and_never_returns(shelf, data, tmp_path):
    os.utime(data / "b/rows.csv", (5, 5))
    assert shelf.commit(data, format=1).content.data.startswith(FIRST_FORMAT_MARK)
    assert shelf.sent > len(ROWS)
    assert shelf.commit(data, format=1).content is None
    for folder in (data, tmp_path / "copy"):
        shelf.restore(folder)
    assert picture(data) == picture(tmp_path / "copy")
    assert (data / "b").stat().st_mtime == 5
    assert shelf.commit(data, format=2).content is None
    for format in (2, 1):
        os.utime(data / "a", (format, format))
        assert not shelf.commit(data, format=format).content.data.startswith(FIRST_FORMAT_MARK)


@pytest.mark.parametrize("format", [1, 2])
def test_the_ledger_knows_the_format_of_a_large_root(shelf, data, tmp_path, monkeypatch, format):
    for module in ("commit", "index"):
        monkeypatch.setattr(f"grampus.datasets.{module}.INLINE_LIMIT", 10)
    assert shelf.commit(data, format=format).content.data is None
    with closing(Database.open(tmp_path / "ledger")) as db:
        db.execute("CREATE TABLE dataset_version AS SELECT 'shop' AS name, NULL AS data")
        db.execute("CREATE TABLE dataset_blob (name, hash)")
        db.executemany("INSERT INTO dataset_blob VALUES ('shop', ?)", zip(shelf.index.blobs))
        assert has_new_format(db, ["shop"]) == (format == 2)
        assert not has_new_format(db, ["other"])


def test_a_failed_attempt_leaves_no_owner_or_attribute(shelf, data):
    shelf.commit(data)
    before, paths = picture(data), (data, data / "a", data / "a/short")
    for path in paths:
        try:
            os.setxattr(path, "user.note", b"1")
        except OSError:
            pytest.skip("this file system has no extended attributes")
        os.chown(path, os.geteuid() or 7, -1)
    os.link(data / "b/rows.csv", outside := data.with_name("outside"))
    os.setxattr(outside, "user.note", b"1")
    shelf.restore(data)
    assert (picture(data), os.getxattr(outside, "user.note")) == (before, b"1")
    for path in paths:
        assert (path.stat().st_uid, "user.note" in os.listxattr(path)) == (os.geteuid(), False)


def test_change_times_follow_the_order_of_the_stored_times(shelf, tmp_path):
    names = ["500", "1000", "1500"]
    data = write(tmp_path / "data", dict.fromkeys(names, b"1"))
    for name in names:
        os.utime(data / name, (0, int(name)))
    shelf.commit(data)
    for _ in range(1_000_000):
        os.utime(data / "500", (0, 500))
        if (data / "500").stat().st_ctime_ns > (data / "1500").stat().st_ctime_ns:
            break
    for folder in (data, tmp_path / "copy"):
        shelf.restore(folder)
        assert sorted(names, key=lambda name: (folder / name).stat().st_ctime_ns) == names


@pytest.mark.parametrize("tail", [0, 5])
def test_huge_holes_take_no_room_and_hide_no_change(shelf, data, tmp_path, tail):
    size, middle, copy = 100 * 1024**3 + tail, 40 * 1024**3 + 7, tmp_path / "copy"
    os.truncate(data / "a/short", size)
    patch(data / "a/short", middle, b"middle")
    assert shelf.commit(data).content.size < MIB
    assert shelf.commit(data).content is None
    for stray in (2 * middle, middle, 0):
        shelf.restore(copy)
        with open(copy / "a/short", "rb") as file:
            found = [os.pread(file.fileno(), 2, at) for at in (0, middle, 2 * middle, size - 1)]
        assert found == [b"1\0", b"mi", b"\0\0", b"\0"]
        assert (copy / "a/short").stat().st_blocks * 512 < 8 * MIB
        patch(copy / "a/short", stray, b"xx")


def test_a_sparse_file_that_fits_stays_readable_for_earlier_clients(shelf, data):
    os.truncate(data / "a/short", 65 * MIB)
    assert shelf.commit(data).content.size == 65 * MIB + len(ROWS)


@pytest.mark.parametrize(
    ("text", "on_upload", "on_download"),
    [
        ('{"location": "file://HERE"}', True, False),
        ('"HERE/b/rows.csv"', True, False),
        ('"file:///old/lake/b/rows.csv"', True, True),
        ("/old/lake/b/rows.csv\n", True, True),
        ('"file:/var/local/grampus-work/lake/b/rows.csv"', False, True),
        ("lake/x/b/rows.csv ./lake/b/rows.csv https://example.org/x/b/rows.csv", False, False),
        ("/b/rows.csv /old/rows.csv HERE2", False, False),
    ],
)
def test_moving_absolute_paths_gets_a_warning(shelf, data, capsys, text, on_upload, on_download):
    (data / "table.json").write_text(text.replace("HERE", str(data)))
    shelf.commit(data)
    check_upload(data)
    assert ("table.json contains absolute paths" in capsys.readouterr().err) == on_upload
    check_download(data, shelf.index)
    assert ("table.json contains absolute paths" in capsys.readouterr().err) == on_download


TOGETHER = """
import sys, threading
from grampus.datasets.commit import commit
from grampus.datasets.index import read_index

content = commit("shop", ".", None, print).change.content

def interrupt(frame, event, arg):
    if frame.f_code.co_name == "get_class_annotations" and frame.f_locals["obj"].__name__ == "_Row":
        other = threading.Thread(target=read_index, args=(content, open))
        other.start()
        other.join()

sys.setprofile(interrupt)  # Another thread reads while msgspec is preparing the type of rows.
read_index(content, open)
"""


def test_a_process_can_read_its_first_indexes_on_several_threads(tmp_path):
    folder = write(tmp_path, {"cursor": b"1"})
    done = subprocess.run([sys.executable, "-c", TOGETHER], cwd=folder, capture_output=True)
    assert (done.returncode, done.stderr) == (0, b"")


def test_any_type_can_be_decoded_first_on_several_threads():
    program = """
import msgspec, sys, threading
Inner = msgspec.defstruct("Inner", [("x", int)])
Outer = msgspec.defstruct("Outer", [("inner", Inner)])

def decode():
    print(msgspec.json.decode('{"inner": {"x": 1}}', type=Outer).inner.x, end="")

def interrupt(frame, event, arg):
    if (event, frame.f_code.co_name) == ("call", "get_class_annotations"):
        if frame.f_locals["obj"] is Inner:
            (other := threading.Thread(target=decode)).start()
            other.join(0.2)

sys.setprofile(interrupt)
decode()
"""
    assert subprocess.check_output([sys.executable, "-c", program]) == b"11"
