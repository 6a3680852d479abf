"""Notices when a program or a compiled library reads a file that an earlier element has left."""

from __future__ import annotations

import os
from collections.abc import Collection, Iterable
from contextlib import suppress
from itertools import islice
from pathlib import Path

from grampus.system import file_events

_READS = file_events.READ | file_events.CLOSED_AFTER_READING
_REPLACES = file_events.CREATED | file_events.MOVED_IN
#: How many files are remembered.
_MAX_FILES = 10_000
#: How much of a file's end shows whether it was overwritten.
_END_BYTES = 256


class ProgramFiles:
    def __init__(self, folders: Iterable[str], new_entries: Iterable[str]) -> None:
        """`new_entries` are the paths that the current element has already added to `folders`."""
        self._events = file_events.FileEvents(_READS | _REPLACES | file_events.MODIFIED)
        #: The sizes of the files that earlier elements have left.
        self._sizes: dict[str, int] = {}
        #: The kernel reports appending like overwriting. So for each file that elements change and
        #: then read, this counts how often it has grown, or is None once it hasn't.
        self._growths: dict[str, int | None] = {}
        #: The last bytes of those files, as of their last growth.
        self._ends: dict[str, bytes | None] = {}
        self._read_unchanged = ""
        for folder in folders:
            self._watch_tree(folder)
        self._written = {file for path in new_entries for file in self._watch_tree(path) or [path]}

    def begin_turn(self) -> None:
        self._events.take()

    def end_turn(self, emptied: Collection[str]) -> None:
        """`emptied` has the files that the element is known to have overwritten."""
        written, reread = self._written, set[str]()
        for path, kind in self._events.take():
            if kind & file_events.IS_FOLDER:
                for file in self._watch_tree(path) if kind & _REPLACES else ():
                    written.add(file)
                    self._sizes.pop(file, None)
            elif not kind & _READS:
                written.add(path)
                if kind & _REPLACES or path in emptied:
                    self._sizes.pop(path, None)
            elif path in written:
                reread.add(path)
            elif self._sizes.get(path):
                self._read_unchanged = path
        while written:
            path = written.pop()
            with suppress(OSError):
                self._remember(path, is_reread=path in reread)

    def finish(self) -> str:
        """Returns the path of a file that passed from one element to another, or ""."""
        self._events.close()
        grown = (path for path, count in self._growths.items() if count and count > 1)
        return self._read_unchanged or next(grown, "")

    def _remember(self, path: str, *, is_reread: bool) -> None:
        before = self._sizes.pop(path, None)
        if len(self._sizes) < _MAX_FILES:
            self._sizes[path] = size = os.path.getsize(path)
            count = self._growths.get(path, 0)
            end = self._ends.pop(path, None)
            if not is_reread or before is None or count is None:
                return
            if size > before and (end is None or _read_end(path, before) in (end, None)):
                self._growths[path], self._ends[path] = count + 1, _read_end(path, size)
            else:
                self._growths[path] = None

    def _watch_tree(self, top: str) -> list[str]:
        """Returns its files."""
        files: list[str] = []
        for folder, _, names in islice(os.walk(top), file_events.MAX_FOLDERS):
            if "__pycache__" not in folder:
                self._events.watch(folder)
                files += (f"{folder}/{name}" for name in names)
        return files


def _read_end(path: str, size: int) -> bytes | None:
    """Returns the bytes before the position `size`. For a locked file it returns None, because
    closing it would release this process's locks."""
    with suppress(OSError):
        if f":{os.stat(path).st_ino} " not in Path("/proc/locks").read_text("ascii"):
            with open(path, "rb", buffering=0) as file:
                return file.read(size - file.seek(max(size - _END_BYTES, 0)))
    return None
