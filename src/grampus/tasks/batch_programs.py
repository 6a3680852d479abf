"""Notices when a program or a compiled library reads a file that an earlier element has left."""

from __future__ import annotations

import os
from collections.abc import Collection, Iterable
from contextlib import suppress
from pathlib import Path

from grampus.system import file_events

_READS = file_events.READ | file_events.CLOSED_AFTER_READING
_REPLACES = file_events.CREATED | file_events.MOVED_IN
_REMOVES = file_events.DELETED | file_events.MOVED_OUT
#: How many files are remembered.
_MAX_FILES = 10_000
#: How much of a file's end shows whether it was overwritten.
_END_BYTES = 256
#: Queues of events that earlier batches have used, because closing one takes milliseconds.
_spare: list[file_events.FileEvents] = []
if hasattr(os, "register_at_fork"):
    os.register_at_fork(after_in_child=_spare.clear)


class ProgramFiles:
    def __init__(self, folders: Iterable[str]) -> None:
        kinds = _READS | _REPLACES | _REMOVES | file_events.MODIFIED
        self._events = _spare.pop() if _spare else file_events.FileEvents(kinds)
        #: The sizes of the files that earlier elements have left.
        self._sizes: dict[str, int] = {}
        #: The kernel reports appending like overwriting. So for each file that elements change and
        #: then read, this says whether it has always kept its content and grown.
        self._has_grown: dict[str, bool] = {}
        #: The last bytes of each file, or None if they can't be read.
        self._ends: dict[str, bytes | None] = {}
        self._read_unchanged = ""
        #: By folder, the files that elements have added.
        self._added: dict[str, set[str]] = {}
        #: The files that the last element has written.
        self.written: set[str] = set()
        #: The batch's initial files, and which of them have been deleted.
        self._given = {file for folder in folders for file in self.watch_tree(folder)}
        self.deleted: set[str] = set()
        #: The folders that the last element has removed, each with a final slash.
        self.removed_folders: set[str] = set()

    def begin_turn(self) -> None:
        self._events.take()
        self.removed_folders.clear()

    def end_turn(self, emptied: Collection[str]) -> None:
        """`emptied` has the files that the element is known to have overwritten."""
        written, reread, created = set[str](), set[str](), set[str]()
        for path, kind in self._events.take():
            if kind & _REMOVES:
                self._note_removal(path, is_folder=bool(kind & file_events.IS_FOLDER))
            elif kind & file_events.IS_FOLDER:
                is_added = kind & _REPLACES and not path.endswith("__pycache__")
                for file in self.watch_tree(path) if is_added else ():
                    written.add(file)
                    self._sizes.pop(file, None)
                    created.add(file)
            elif not kind & _READS:
                written.add(path)
                if kind & _REPLACES or path in emptied:
                    self._sizes.pop(path, None)
                if kind & file_events.CREATED:
                    created.add(path)
            elif path in written:
                reread.add(path)
            elif self._sizes.get(path):
                self._read_unchanged = path
        for path in written:
            with suppress(OSError):
                self._remember(path, is_reread=path in reread)
        for path in filter(self._sizes.__contains__, created):
            self._added.setdefault(os.path.dirname(path), set()).add(path)
        self.written = written
        self.deleted -= {path for path in written & self.deleted if os.path.lexists(path)}

    def _note_removal(self, path: str, *, is_folder: bool) -> None:
        prefix = f"{path}/"
        if is_folder:
            self.removed_folders.add(prefix)
            if inside := {file for file in self._given if file.startswith(prefix)}:
                self.deleted |= {each for each in (path, *inside) if not os.path.lexists(each)}
        elif path in self._given and not os.path.lexists(path):
            self.deleted.add(path)

    @property
    def has_added_files(self) -> bool:
        return bool(self._added)

    def has_left_files(self) -> bool:
        return any(map(self.has_older_files, self._added))

    def is_added(self, path: str) -> bool:
        return path in self._added.get(os.path.dirname(path), ())

    def is_older_file(self, path: str) -> bool:
        """Returns True if an earlier element has added it, and the last one has left it alone."""
        return self.is_added(path) and path not in self.written and os.path.isfile(path)

    def has_older_files(self, folder: str) -> bool:
        """Returns True if an earlier element has added a file that the last one has left alone."""
        added = self._added.get(folder, set())
        for path in added - self.written:
            if os.path.isfile(path):
                return True
            added.remove(path)
        return False

    def finish(self) -> str:
        """Returns the path of a file that passed from one element to another, or ""."""
        self._events.unwatch_all()
        if self._events.is_open:
            _spare.append(self._events)
        grown = (path for path, has_grown in self._has_grown.items() if has_grown)
        return self._read_unchanged or next(grown, "")

    def _remember(self, path: str, *, is_reread: bool) -> None:
        before, end = self._sizes.pop(path, None), self._ends.pop(path, None)
        if len(self._sizes) >= _MAX_FILES or not os.path.isfile(path):
            return
        self._sizes[path] = size = os.path.getsize(path)
        if self._has_grown.get(path, True):
            self._ends[path] = _read_end(path, size)
            if is_reread and before:
                is_kept = end is None or _read_end(path, before) in (end, None)
                self._has_grown[path] = size > before and is_kept

    def watch_tree(self, top: str) -> list[str]:
        """Returns its files."""
        return self._events.watch_tree(top)


def _read_end(path: str, size: int) -> bytes | None:
    """Returns the bytes before the position `size`. For a locked file it returns None, because
    closing it would release this process's locks."""
    with suppress(OSError):
        if not _is_locked(os.stat(path)):
            with open(path, "rb", buffering=0) as file:
                return file.read(size - file.seek(max(size - _END_BYTES, 0)))
    return None


def _is_locked(status: os.stat_result) -> bool:
    for descriptor in os.listdir("/proc/self/fd"):
        with suppress(OSError):  # The listing's own descriptor is closed.
            is_same = os.path.samestat(os.fstat(int(descriptor)), status)
            if is_same and b"lock:" in Path("/proc/self/fdinfo", descriptor).read_bytes():
                return True
    return False
