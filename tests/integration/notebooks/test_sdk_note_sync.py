"""The requests of working copies, from the client to the ledger."""

from __future__ import annotations

import io
import os

import pytest

from grampus.domain.note_sync import Edit
from grampus.errors import InvalidInput, NotFound, Refused
from grampus.ids import content_hash
from grampus.sdk.client import Client
from grampus.storage.blob_store import LocalBlobStore
from tests.integration.cli_node import found


@pytest.fixture
def node(request, tmp_path, monkeypatch):
    with found(tmp_path, monkeypatch, getattr(request, "param", None)) as node:
        yield node


@pytest.fixture
def notes(node):
    with Client() as client:
        yield client.notes


def save(path, data, seen=0):
    return Edit(path, "save", seen, content_hash(data), len(data))


def outcomes(notes, *edits):
    return [result.outcome for result in notes.sync.change(edits, author="ann")]


def test_files_go_up_and_down(notes):
    sync, large = notes.sync, os.urandom(16 * 1024 * 1024 + 1)
    small = {f"p/{number}.txt": b"x" * number for number in range(199)}
    assert sync.upload_many(list(small.values())) == [*map(content_hash, small.values())]
    assert sync.upload(io.BytesIO(large)) == (content_hash(large), len(large))
    edits = [save(path, data) for path, data in {**small, "p/large": large}.items()]
    assert outcomes(notes, *edits) == ["done"] * 200
    listed = {entry.path: entry for entry in sync.changes("p").entries}
    fetched = sync.fetch([*(listed[path].hash for path in small), "0" * 64])
    assert fetched == {content_hash(data): data for data in small.values()}
    out, progress = io.BytesIO(), []
    sync.download(listed["p/large"].hash, out, progress.append)
    assert (out.getvalue() == large, progress[-1]) == (True, len(large))
    info = notes.info("p/1.txt")
    assert (info.author, info.by_program) == ("ann", True)


def test_only_the_bytes_of_notes_can_be_read(notes):
    (hash,) = notes.sync.upload_many([b"no note"])
    assert notes.sync.fetch([hash]) == {}
    with pytest.raises(NotFound):
        notes.sync.download(hash, io.BytesIO())


def test_what_cannot_be_a_note_does_not_stop_the_others(notes):
    marks = b'{\n<<<<<<< HEAD\n"nbformat": 4}'
    notes.sync.upload_many([b"x", marks])
    edits = [
        *(save(path, b"x") for path in ("a/../b", "e\u0301", "a\nb", "", "/a")),
        save("n.ipynb", marks),
        Edit("size", "save", 0, content_hash(b"x"), 2),
        Edit("large", "save", 0, content_hash(b"x"), 1 << 30),
        save("later", b"not uploaded"),
        save("good", b"x"),
    ]
    results = notes.sync.change(edits, author="ann")
    assert [result.outcome for result in results] == [*["invalid"] * 8, "no-blob", "done"]
    assert "conflict markers" in results[5].reason
    assert "256 MiB" in results[7].reason


@pytest.mark.parametrize("change", [lambda file: file.write(b"y"), lambda file: file.truncate(9)])
def test_a_file_that_changes_during_its_upload(notes, change):
    class Changing(io.BytesIO):
        readings = 0

        def seek(self, offset, whence=0):
            self.readings += whence == 0
            if self.readings == 2:
                super().seek(0)
                change(self)
            return super().seek(offset, whence)

    with pytest.raises(InvalidInput):
        notes.sync.upload(Changing(b"x" * 100))


def test_programs_stop_before_people(node, notes, monkeypatch):
    object.__setattr__(node.backend, "notes_limit", 1000)
    notes.sync.upload_many([b"a" * 500])
    notes.sync.upload_many([b"b" * 401])
    assert outcomes(notes, save("a", b"a" * 500), save("b", b"b" * 401)) == ["done", "full"]
    with pytest.raises(Refused, match=r"nine tenths .* `notes_limit`"):
        notes.sync.upload(io.BytesIO(b"c" * 401))
    notes.put("typed", b"d" * 500)
    with pytest.raises(Refused, match="all of `notes_limit`"):
        notes.put("more", b"e")
    notes.delete("a")
    assert outcomes(notes, save("b", b"b" * 401)) == ["full"]
    assert [each.path for each in notes.deleted()] == ["a"]
    notes.put("more", b"e")
    assert notes.deleted() == []
    monkeypatch.setattr(LocalBlobStore, "spare_bytes", lambda self: 0)
    with pytest.raises(Refused, match="almost full"):
        notes.sync.upload_many([b"f"])
    notes.put("more", b"f", replace=True)
