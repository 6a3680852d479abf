"""Provides each attempt with a working directory of its own.

It is a copy of the unpacked bundle, from which the attempt also imports, or an empty folder. What
an attempt writes there is not visible to others and is removed afterwards. A folder that was not
modified (see `file_tree`) is reused by the next attempt, because one `mkdir` and one `rmdir` for
each attempt make a large fan-out clearly slower. The copy of a large bundle is watched instead of
read, and is repaired where an attempt has changed it.

Attempts of an earlier process of the worker may still use its folders. They are removed when the
last of these attempts is over.
"""

from __future__ import annotations

import asyncio
import os
from collections.abc import Coroutine
from contextlib import suppress
from functools import cached_property
from pathlib import Path
from typing import Any

from grampus.system.file_times import UNMODIFIED_MTIME_NS
from grampus.worker.process.file_tree import (
    copy,
    is_modified_at,
    is_top_unmodified,
    is_unmodified,
    remove,
    repair,
    subfolders,
)
from grampus.worker.staging.copy_watch import CopyWatch
from grampus.worker.staging.write_history import WriteHistory

#: How many unused folders are kept, for all bundles together.
MAX_IDLE = 32
#: Copies of larger bundles are watched, or else checked in a thread.
_MAX_ENTRIES_INLINE = 50
#: Used in place of a bundle for empty folders.
_NO_BUNDLE = ""


class WorkFolders:
    """The working directories of a worker. Use it from one event loop."""

    def __init__(self, folder: Path, start: str, history: WriteHistory) -> None:
        """`start` is a name that is different for each process of the worker."""
        self._folder = folder
        self._current = folder / start
        self._count = 0
        #: Bundle of each unused folder, the most recently used one last.
        self._idle: dict[str, str] = {}
        #: The folders of each large bundle, relative to it.
        self._subfolders: dict[str, list[str]] = {}
        self._history = history
        self._tasks: set[asyncio.Task[None]] = set()

    @cached_property
    def _watch(self) -> CopyWatch:
        return CopyWatch()

    def remove_old(self) -> None:
        """Removes the folders of earlier processes, because all their attempts are over."""
        for path in self._folder.glob("*"):
            if path != self._current:
                self._start_task(_remove(str(path)))

    def take(self, bundle: str) -> str | None:
        """Returns an unused copy of the bundle; None if there is none."""
        while path := next((p for p, of in reversed(self._idle.items()) if of == bundle), None):
            del self._idle[path]
            if os.path.isdir(path):  # Somebody may have removed it, to get room on the disk.
                return path
            self._discard(path, bundle)
        return None

    def take_empty(self) -> str:
        """Returns an empty folder. Raises OSError."""
        path = self.take(_NO_BUNDLE)
        if path is None:
            path = self._next()
            os.mkdir(path, 0o700)
            os.utime(path, ns=(UNMODIFIED_MTIME_NS, UNMODIFIED_MTIME_NS))
        return path

    async def create_copy(self, bundle: str) -> str:
        """Returns a new copy of the bundle. Raises OSError, and TreeModified if the bundle itself
        was modified."""
        target = self._next()
        try:
            size = await asyncio.to_thread(copy, bundle, target)
            if size > _MAX_ENTRIES_INLINE and bundle not in self._subfolders:
                self._subfolders[bundle] = await asyncio.to_thread(subfolders, target)
        except BaseException:
            self._start_task(_remove(target))
            raise
        if bundle in self._subfolders:
            self._watch.start(target, self._subfolders[bundle])
        return target

    def _next(self) -> str:
        """Returns the path for the next folder. Raises OSError."""
        self._current.mkdir(mode=0o700, parents=True, exist_ok=True)
        self._count += 1
        return f"{self._current}/{self._count}"

    def is_written(self, path: str, bundle: str | None) -> bool:
        """Returns False if an attempt has certainly not changed its folder. It never reads a large
        tree, because it runs on the event loop."""
        if bundle not in self._subfolders:
            return not is_unmodified(path)
        return self._watch.changes(path) != set()

    def release(
        self, path: str, bundle: str | None, function: str, is_written: bool | None = None
    ) -> None:
        """Reuses or removes the folder of an attempt that is over. `function` is the Python
        function that has run there; "" for other tasks. `is_written` is what that method has
        returned, if it was called."""
        bundle = _NO_BUNDLE if bundle is None else bundle
        if bundle in self._subfolders:
            if (changes := self._watch.changes(path)) == set():
                self._recycle(path, bundle, function, True)
            else:
                self._watch.stop(path)
                self._start_task(self._restore(path, bundle, function, changes))
        elif is_written is not None:
            self._recycle(path, bundle, function, not is_written)
        else:
            self._recycle(path, bundle, function, is_unmodified(path))

    def release_unused(self, path: str, bundle: str | None) -> None:
        """Like `release`, for a folder in which nothing has run unless it has been moved. Then it
        is missing, or was given back with a change at its top."""
        self._recycle(path, bundle or _NO_BUNDLE, "", is_top_unmodified(path))

    async def _restore(
        self, path: str, bundle: str, function: str, changes: set[str] | None
    ) -> None:
        """Makes the copy of a large bundle ready for the next attempt, or removes it."""
        if changes is None:
            is_clean = await asyncio.to_thread(is_unmodified, path)
            self._record(bundle, function, not is_clean)
        else:
            self._record(bundle, function, is_modified_at(path, changes))
            try:
                await asyncio.to_thread(repair, bundle, path, changes)
                is_clean = True
            except OSError:
                is_clean = False
        if is_clean:
            self._watch.start(path, self._subfolders[bundle])
        self._recycle(path, bundle, "", is_clean)

    def _record(self, bundle: str, function: str, has_written: bool) -> None:
        if function:
            with suppress(OSError):  # If this is not remembered, the function starts cold again.
                self._history.record(bundle, function, has_written)

    def _recycle(self, path: str, bundle: str, function: str, unmodified: bool) -> None:
        self._record(bundle, function, not unmodified)
        if unmodified:
            self._idle[path] = bundle
            if len(self._idle) <= MAX_IDLE:
                return
            path = next(iter(self._idle))
            bundle = self._idle.pop(path)
        self._discard(path, bundle)

    def _discard(self, path: str, bundle: str) -> None:
        if bundle in self._subfolders:
            self._watch.stop(path)
        self._start_task(_remove(path))

    def _start_task(self, removal: Coroutine[Any, Any, None]) -> None:
        task = asyncio.get_running_loop().create_task(removal)
        self._tasks.add(task)
        task.add_done_callback(self._tasks.discard)


async def _remove(path: str) -> None:
    await asyncio.to_thread(remove, path)
