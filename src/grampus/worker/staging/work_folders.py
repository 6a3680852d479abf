"""Provides each attempt with a working directory of its own.

It is a copy of the unpacked bundle, from which the attempt also imports, or an empty folder. What
an attempt writes there is not visible to others and is removed afterwards. A folder that was not
modified (see `checks`) is reused by the next attempt, because one `mkdir` and one `rmdir` for each
attempt make a large fan-out clearly slower. The copy of a large bundle is repaired where an attempt
has changed it.

Scripts also write to paths such as `../models`, so a job's folder lies *apart*: below three empty
folders of its own.

Attempts of an earlier process of the worker may still use its folders. They are removed when the
last of these attempts is over.
"""

from __future__ import annotations

import asyncio
import logging
import os
from collections.abc import Coroutine, Iterable, Iterator
from contextlib import contextmanager, suppress
from functools import partial
from pathlib import Path
from typing import Any

from grampus.system.file_times import UNMODIFIED_MTIME_NS
from grampus.worker.disk.idle import Idle
from grampus.worker.process.file_tree import remove
from grampus.worker.staging.checks.checked_tree import CheckedTree
from grampus.worker.staging.checks.contents import Contents
from grampus.worker.staging.checks.sharing import EVER, Since
from grampus.worker.staging.write_history import WriteHistory

log = logging.getLogger("grampus.worker")

#: How many unused folders are kept, for all bundles together.
MAX_IDLE = 32
#: Used in place of a bundle for empty folders.
_NO_BUNDLE = ""
#: What follows the number of a folder that lies apart, before the number is repeated.
_APART = ".job/a/b"


def own_top(path: str) -> str:
    """Returns the highest folder that only the attempt with this working directory has."""
    parent = os.path.dirname(path)
    return parent.removesuffix("/a/b") if parent.endswith(_APART) else path


def entries_beside(path: str) -> Iterator[str]:
    """Yields what an attempt has put into the folders of its own above its working directory."""
    top = own_top(path)
    while path != top:
        path, name = os.path.split(path)
        with suppress(OSError):
            yield from (f"{path}/{each}" for each in os.listdir(path) if each != name)


class WorkFolders:
    """The working directories of a worker. Use it from one event loop."""

    def __init__(self, folder: Path, start: str, history: WriteHistory) -> None:
        """`start` is a name that is different for each process of the worker."""
        self._folder = folder
        self._current = folder / start
        self._count = 0
        #: Bundle of each unused folder, the most recently used one last.
        self._idle: dict[str, str] = {}
        #: All folders, whether they are in use or not, by their paths.
        self._trees: dict[str, CheckedTree] = {}
        self._history = history
        self._tasks: set[asyncio.Task[None]] = set()

    def on_workers(self, own: Path, others: Iterable[str]) -> list[str]:
        """Returns where other workers have theirs, given the folders of this worker and those."""
        return [os.path.join(other, os.path.relpath(self._folder, own)) for other in others]

    def remove_old(self, in_use: Iterable[str] = ()) -> None:
        """Removes the folders of each earlier process that has made none of `in_use`."""
        kept = {self._current.name, *(Path(folder).parent.name for folder in in_use)}
        for path in self._folder.glob("*"):
            if path.name not in kept:
                self._start_task(_remove(str(path)))

    def take_now(self, bundle: str, since: Since, is_apart: bool = False) -> str | None:
        """Returns an unused copy of the bundle; None if one has to be made or read first."""
        for path in self._idle_copies(bundle, is_apart):
            is_right = self._trees[path].check_now(since)
            if is_right is not None:
                del self._idle[path]
                if is_right:
                    return path
                self._discard_changed(path)
        return None

    def take_empty(self, is_apart: bool = False) -> str:
        """Returns an empty folder. Raises OSError."""
        path = self.take_now(_NO_BUNDLE, EVER, is_apart)
        if path is None:
            path = self.next_path(is_apart)
            os.mkdir(path, 0o700)
            os.utime(path, ns=(UNMODIFIED_MTIME_NS, UNMODIFIED_MTIME_NS))
            self._trees[path] = CheckedTree(path, Contents())
            self._trees[path].check(EVER)
        return path

    async def take(self, bundle: CheckedTree, since: Since, is_apart: bool = False) -> str:
        """Returns a copy of the bundle. Raises OSError, and TreeModified if the bundle itself was
        modified."""
        if path := self.take_now(bundle.path, since, is_apart):
            return path
        while path := next(iter(self._idle_copies(bundle.path, is_apart)), None):
            del self._idle[path]
            with self._discarded_on_error(path):
                if await asyncio.to_thread(self._trees[path].check, since):
                    return path
            self._discard_changed(path)
        path = self.next_path(is_apart)
        self._trees[path] = CheckedTree(path, bundle.contents)
        with self._discarded_on_error(path):
            await asyncio.to_thread(self._trees[path].copy_from, bundle)
        return path

    async def list_idle(self) -> list[Idle]:
        """They are only copies of bundles that are here too, so they go first."""
        sizes = {path: self._trees[path].contents.size for path in self._idle}
        return [Idle(x, size, 0, partial(self._drop, x)) for x, size in sizes.items() if size]

    async def _drop(self, path: str) -> None:
        if self._idle.pop(path, None) is not None:
            self._trees.pop(path).close()
            await _remove(own_top(path))

    def _idle_copies(self, bundle: str, is_apart: bool) -> list[str]:
        copies = (path for path, source in reversed(self._idle.items()) if source == bundle)
        return [path for path in copies if (own_top(path) != path) == is_apart]

    def next_path(self, is_apart: bool = False) -> str:
        """Returns the path for the next folder. Raises OSError."""
        # The sticky bit tells it from a folder that a task has created (`stray_writes.py`).
        self._current.mkdir(mode=0o1700, parents=True, exist_ok=True)
        self._count += 1
        if not is_apart:
            return f"{self._current}/{self._count}"
        os.makedirs(parent := f"{self._current}/{self._count}{_APART}", 0o700)
        return f"{parent}/{self._count}"

    def excuse_move(self, path: str) -> None:
        """See `CheckedTree.excuse_move`."""
        self._trees[path].excuse_move()

    def touched(self, path: str) -> frozenset[str] | None:
        """Returns the paths that an attempt may have changed in its folder, or None if any may
        have been. It never reads a large tree, because it runs on the event loop."""
        tree = self._trees[path]
        touched = tree.touched()
        return frozenset() if touched is None and tree.check_now(EVER) else touched

    def release(self, path: str, bundle: str | None, function: str = "") -> None:
        """Reuses or removes the folder of an attempt that is over. `function` is the Python
        function that has run there, if one has."""
        bundle = _NO_BUNDLE if bundle is None else bundle
        tree = self._trees[path]
        touched = tree.touched()
        is_right = tree.check_now(EVER)
        if is_right is None:
            self._start_task(self._restore(tree, bundle, function, touched))
        else:
            self.record(bundle, function, has_written=not is_right)
            self._recycle(path, bundle, is_right and not touched)

    async def _restore(
        self, tree: CheckedTree, bundle: str, function: str, touched: frozenset[str] | None
    ) -> None:
        """Makes the copy of a large bundle ready for the next attempt, or removes it."""
        if touched and "" not in touched:
            was_right, is_right = await asyncio.to_thread(tree.repair, bundle, touched)
        else:
            was_right = is_right = await asyncio.to_thread(tree.check, EVER)
        self.record(bundle, function, has_written=not was_right)
        self._recycle(tree.path, bundle, is_right)

    def record(self, bundle: str, function: str, *, has_written: bool) -> None:
        """Remembers whether a function may share its module."""
        if function:
            with suppress(OSError):  # If this is not remembered, the function starts cold again.
                self._history.record(bundle, function, has_written)

    def _recycle(self, path: str, bundle: str, is_right: bool) -> None:
        if is_right and not any(entries_beside(path)):
            self._idle[path] = bundle
            if len(self._idle) <= MAX_IDLE:
                return
            path = next(iter(self._idle))
            del self._idle[path]
        self._discard(path)

    @contextmanager
    def _discarded_on_error(self, path: str) -> Iterator[None]:
        try:
            yield
        except BaseException:
            self._discard(path)
            raise

    def _discard_changed(self, path: str) -> None:
        name = self._trees[path].difference
        log.warning("%s/%s has changed while no task used it, so it is copied again", path, name)
        self._discard(path)

    def _discard(self, path: str) -> None:
        self._trees.pop(path).close()
        self._start_task(_remove(own_top(path)))

    def _start_task(self, removal: Coroutine[Any, Any, None]) -> None:
        task = asyncio.get_running_loop().create_task(removal)
        self._tasks.add(task)
        task.add_done_callback(self._tasks.discard)


async def _remove(path: str) -> None:
    await asyncio.to_thread(remove, path)
