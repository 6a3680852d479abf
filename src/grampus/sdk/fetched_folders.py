"""Downloads folders of notes that are not in the working directory. See `grampus.fetch_folder`."""

from __future__ import annotations

import os
import tempfile
import threading
from collections.abc import Iterator
from functools import cache
from pathlib import Path

from grampus.domain.note_path import read_note_path
from grampus.errors import NotFound, UsageError
from grampus.sdk.answers.notes import NoteInfo
from grampus.sdk.client import Client
from grampus.sdk.operations.notes import Notes
from grampus.system.portable import IS_WINDOWS

#: Timeout in seconds of a request, which may be for a large file.
_TIMEOUT_S = 60.0
#: The hash of each file that this process has fetched.
_hashes: dict[Path, str] = {}
_lock = threading.Lock()


def fetch_folder(folder: str) -> Path:
    """Downloads a folder of stored files, including subfolders, and returns its local path.

        prices = pandas.read_csv(grampus.fetch_folder("shared/prices") / "2026.csv")

    Use it for files outside a notebook's project. The copies are read-only, and last as long as
    this process. Calling it again fetches only what has changed. Raises NotFound.
    """
    path = read_note_path(folder)
    with _lock, Client(timeout=_TIMEOUT_S) as client:
        notes = client.notes
        if path and notes.info(path).kind != "folder":
            raise UsageError(f"{path} is a file: fetch its folder, or use Client().notes.get()")
        top = Path(_own_folder().name, notes.cluster(), path)
        found = {top / each.path[len(path) :].lstrip("/"): each for each in _walk(notes, path)}
        _remove_others(top, found)
        top.mkdir(parents=True, exist_ok=True)
        for file, note in found.items():
            if note.kind == "folder":
                file.mkdir(exist_ok=True)
            elif _hashes.get(file) != note.hash or not file.exists():
                _fetch(notes, note, file)
    return top


@cache
def _own_folder() -> tempfile.TemporaryDirectory[str]:
    return tempfile.TemporaryDirectory(prefix="grampus-fetched-")


def _walk(notes: Notes, folder: str) -> Iterator[NoteInfo]:
    """Yields everything below a folder, each folder before its content."""
    for each in list(notes.list(folder)):
        yield each
        if each.kind == "folder":
            yield from _walk(notes, each.path)


def _remove_others(top: Path, found: dict[Path, NoteInfo]) -> None:
    for path in sorted(top.rglob("*"), reverse=True):
        is_folder = path.is_dir() and not path.is_symlink()
        if path not in found or is_folder != (found[path].kind == "folder"):
            (path.rmdir if is_folder else path.unlink)()


def _fetch(notes: Notes, note: NoteInfo, file: Path) -> None:
    """Replaces the file in one step, so that a program that has it open reads one version."""
    try:
        content = notes.get(note.path).content
    except NotFound:  # It was deleted meanwhile.
        file.unlink(missing_ok=True)
        return
    fd, partial = tempfile.mkstemp(dir=_own_folder().name)
    with open(fd, "wb") as written:
        written.write(content)
        if not IS_WINDOWS:  # There, a read-only file could not be replaced.
            os.fchmod(fd, 0o444)
    Path(partial).replace(file)
    _hashes[file] = note.hash
