"""Notices when a program changes a folder that attempts share: an environment or a model."""

from __future__ import annotations

import os
import shutil
import stat
import threading
from collections.abc import Collection
from contextlib import suppress

from grampus.worker.process.file_tree import remove
from grampus.worker.process.tree_stamp import tree_stamp
from grampus.worker.staging.checks.contents import COMPILED
from grampus.worker.staging.checks.watch import Watch


class SealedFolder:
    """Compares a folder with its `tree_stamp`, and watches it to avoid doing that each time."""

    def __init__(self, path: str, stamp: str, own: Collection[str]) -> None:
        """Without a `stamp`, the first check takes one, after it has turned hard links into copies.
        `own` are the paths of the files that the worker itself changes there."""
        self._path, self.stamp, self._own = path, stamp, own
        self._watch = Watch(path, ignored=COMPILED)
        self._checking = threading.Lock()
        #: A path that has changed, relative to the top; "." if it isn't known which.
        self.difference = ""
        #: The new files and folders, if they are the only difference.
        self.added: frozenset[str] = frozenset()
        self._may_clean = False
        #: How often those were removed.
        self.cleanings = 0
        #: The runs that have had the folder while it contained what was `added`.
        self.exposed_runs: set[str] = set()
        #: If not, a write through a hard link elsewhere only shows in the stamp.
        self._watches_all_files = False

    def is_untouched(self) -> bool:
        """Returns True if `check` would. It doesn't block."""
        # In this order, because a check in a thread takes the changes before it looks at them.
        is_quiet = self._foreign(self._watch.changes()) == [] and self._watches_all_files
        return is_quiet and not (self._checking.locked() or self.difference or self.added)

    def clean_later(self) -> None:
        """Lets the next check remove what was `added`. Nobody may use the folder until then."""
        self._may_clean, self.difference = True, ""

    def check(self) -> bool:
        """Returns True if nothing has changed. It blocks. The first check may raise OSError."""
        with self._checking:
            if not self.stamp:
                _separate_links(self._path)
            if self._may_clean:
                self._clean()
                self._compare()
                self.added = frozenset()  # What is left can't be removed.
            elif self.added or not self.difference:
                self._compare()
            return not self.difference

    def _compare(self) -> None:
        touched = self._foreign(self._watch.take())
        if touched == [] and self._watches_all_files and (self.difference or not self.added):
            return
        self._watches_all_files = True
        found = tree_stamp(self._path, self._own, self._watch.add_folder, self._watch_file)
        self.stamp = self.stamp or found
        if found and found == self.stamp:
            self.difference, self.added = "", frozenset()
            self.exposed_runs = set()
            return
        paths = self.added.union(touched or (), self._foreign(self._watch.changes()) or ())
        self.added = paths if self._is_same_without(paths) else frozenset()
        self.difference = min(touched or paths or [""]).lstrip("/") or "."

    def _watch_file(self, path: str) -> None:
        self._watches_all_files = self._watches_all_files and self._watch.add_file(path)

    def _is_same_without(self, paths: frozenset[str]) -> bool:
        if not self.stamp or not paths or "" in paths:
            return False
        return tree_stamp(self._path, paths.union(self._own)) == self.stamp

    def _clean(self) -> None:
        self._may_clean = False
        self.cleanings += 1
        if self._is_same_without(self.added):  # So no folder has become a link.
            for path in sorted(self.added):
                with suppress(OSError):
                    try:
                        os.unlink(self._path + path)
                    except IsADirectoryError:
                        remove(self._path + path)

    def _foreign(self, changes: frozenset[str] | None) -> list[str] | None:
        if changes is None:
            return None
        return [path for path in changes if path not in self._own]

    def close(self) -> None:
        self._watch.stop()


def _separate_links(top: str) -> None:
    """Up to 0.4.0, environments shared their files with uv's cache, and models with their blobs."""
    for folder, _, names in os.walk(top):
        aside = f"{folder}/.separated"
        for path in {f"{folder}/{name}" for name in names if not name.endswith(".pyc")} - {aside}:
            with suppress(FileNotFoundError):
                status = os.lstat(path)
                if stat.S_ISREG(status.st_mode) and status.st_nlink > 1:
                    shutil.copy2(path, aside)
                    os.rename(aside, path)
