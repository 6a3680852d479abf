"""Lets the deployed files in a dataset's folder show through until a task changes them.

They are copied into the folder for each attempt, and left out of its commit if they are untouched.
Once a task changes or deletes one, the version remembers which deployed content it has replaced.
That list is in REPLACED_FILE, which tasks don't see.
"""

from __future__ import annotations

import filecmp
import os
import shutil
import stat
from collections.abc import Container, Iterator
from contextlib import contextmanager
from functools import partial
from hashlib import sha256
from pathlib import Path
from typing import NamedTuple

from grampus.datasets.entries import CHUNK_BYTES, REPLACED_FILE, Entry, digest_of
from grampus.datasets.index import Index
from grampus.datasets.worker_notes import WorkerNotes
from grampus.system.file_times import UNMODIFIED_MTIME_NS
from grampus.system.own_changes import is_deployed_time
from grampus.worker.datasets.database_logs import LOG_ENDINGS, database_of


class Settled(NamedTuple):
    leave_out: list[str]
    #: Whether the task has changed or deleted a deployed file, or brought one back.
    has_replaced: bool


class DeployedFiles:
    """All methods block, and raise OSError. Paths are relative to the dataset's folder."""

    def __init__(self, source: str, index: Index | None, replaced: bytes) -> None:
        """`source` is the folder in the bundle, or "". `replaced` is REPLACED_FILE of `index`."""
        self._source, self.notes = source, WorkerNotes.decode(replaced)
        self._entries = {} if index is None else index.entries
        self._replaced = self.notes.replaced
        self.folders: list[str] = []
        #: The files that the task gets from the bundle, those that the version has too, and those
        #: that it hides although no task has seen their present content.
        self.shown: list[str] = []
        self._equal: list[str] = []
        self.surprises: list[str] = []
        for path in self._walk("") if source else ():
            self._classify(path)

    def _walk(self, folder: str) -> Iterator[str]:
        for name in sorted(os.listdir(os.path.join(self._source, folder))):
            path = os.path.join(folder, name)
            if name == "__pycache__" or path == REPLACED_FILE:
                continue
            if not os.path.isdir(os.path.join(self._source, path)):
                yield path
            elif (entry := self._entry(path)) is None or entry.kind == "folder":
                self.folders.append(path)
                yield from self._walk(path)

    def _classify(self, path: str) -> None:
        entry = self._entry(path)
        if entry is None and (database := self._entry(database_of(path))) and database.size:
            return  # SQLite would apply this log to a database that it doesn't belong to.
        if entry is None and path not in self._replaced:
            self.shown.append(path)
            return
        fingerprint = self._fingerprint(path)
        if entry is not None and fingerprint == sha256(entry.digests).hexdigest():
            self._equal.append(path)
        elif self._replaced.get(path) != fingerprint:
            (self.shown if entry is None else self.surprises).append(path)

    @property
    def paths(self) -> list[str]:
        """All that the bundle adds to the version."""
        return [*self.folders, *self.shown]

    def narrow(self, paths: Container[str], index: Index) -> None:
        """For a reader that gets only these paths from the bundle, and `index` from the version."""
        self._entries = index.entries
        self.folders = [path for path in self.folders if path in paths]
        self.shown = [path for path in self.shown if path in paths]
        self.surprises = [path for path in self.surprises if self._entry(path)]

    def show(self, folder: Path) -> None:
        """Completes a folder that is equal to the version."""
        if os.path.lexists(folder / REPLACED_FILE):
            with _writable(folder):
                (folder / REPLACED_FILE).unlink()
        for path in self.folders:
            if self._entry(path) is None:
                with _writable((folder / path).parent):
                    (folder / path).mkdir()
                set_time(folder / path, Path(self._source, path).stat().st_mtime_ns)
        for path in self.shown:
            with _writable((folder / path).parent):
                shutil.copy2(os.path.join(self._source, path), folder / path)

    def is_unchanged(self, folder: str, path: str) -> bool:
        """Returns True if `folder` has this deployed file."""
        own = os.path.join(folder, path)
        try:
            is_file = stat.S_ISREG(os.lstat(own).st_mode)
            # Deployed files can have the same time, and a task may move one over another.
            return is_file and filecmp.cmp(own, os.path.join(self._source, path), shallow=False)
        except (FileNotFoundError, NotADirectoryError):
            return False
        finally:
            filecmp.clear_cache()  # It knows files only by their size and time.

    def settle(self, folder: str, inputs: dict[str, str]) -> Settled:
        """Records in a writer's folder what it has replaced, and which `inputs` it had."""
        unchanged = {p for p in (*self.shown, *self._equal) if self.is_unchanged(folder, p)}
        replaced = {path: old for path, old in self._replaced.items() if path not in unchanged}
        for path in {*self.shown, *self._equal} - unchanged:
            replaced[path] = self._fingerprint(path)
        listed = WorkerNotes(replaced, inputs).encode()
        file = Path(folder, REPLACED_FILE)
        with _writable(file.parent):
            file.unlink(missing_ok=True)
            if listed:
                file.write_bytes(listed)
                file.chmod(0o644)
                set_time(file, UNMODIFIED_MTIME_NS)
        untouched = self._untouched(folder, unchanged.intersection(self.shown))
        return Settled([*self.folders, *untouched], replaced != self._replaced)

    def _untouched(self, folder: str, unchanged: set[str]) -> Iterator[str]:
        """A task's output belongs in the version even if an equal file was deployed. A database and
        its log only make sense together."""
        untouched = {p for p in unchanged if _stamp(folder, p) == _stamp(self._source, p)}
        for path in untouched:
            related = {database_of(path) + ending for ending in ("", *LOG_ENDINGS)} - untouched
            if not any(_has_bytes(os.path.join(folder, each)) for each in related):
                yield path

    def _entry(self, path: str) -> Entry | None:
        return self._entries.get(os.fsencode(path))

    def _fingerprint(self, path: str) -> str:
        with open(os.path.join(self._source, path), "rb") as file:
            chunks = iter(partial(file.read, CHUNK_BYTES), b"")
            return sha256(b"".join(map(digest_of, chunks))).hexdigest()


def _stamp(folder: str, path: str) -> tuple[int, int]:
    status = os.stat(os.path.join(folder, path))
    return 0 if is_deployed_time(status.st_mtime_ns) else status.st_mtime_ns, status.st_mode


def set_time(path: Path, time_ns: int) -> None:
    os.utime(path, ns=(time_ns, time_ns), follow_symlinks=False)


def _has_bytes(path: str) -> bool:
    return os.path.isfile(path) and os.path.getsize(path) > 0


@contextmanager
def _writable(folder: Path) -> Iterator[None]:
    """A task may have made its folders read-only. They keep their times, too."""
    before = folder.stat()
    mode = stat.S_IMODE(before.st_mode)
    folder.chmod(mode | stat.S_IRWXU)
    try:
        yield
    finally:
        folder.chmod(mode)
        set_time(folder, before.st_mtime_ns)
