"""Detects modules whose import depends on time, chance or the identity of the process.

All forks of a fork server share what the import has computed. With `TODAY = date.today()` they
would use yesterday's date, and with `PATH = f"/tmp/part-{os.getpid()}"` write to the same file.
Such modules must start cold.

Files that the user's code reads during the import are recorded with their state: when one has
changed, attempts start cold.
"""

from __future__ import annotations

import os
from collections.abc import Callable, Iterator
from contextlib import contextmanager

from grampus.tasks.effects.generators import TORCH
from grampus.tasks.effects.kinds import Effect, Kind
from grampus.tasks.effects.own_files import OwnFiles
from grampus.tasks.effects.policy import FORK
from grampus.tasks.effects.stand_ins import restore_imported_names
from grampus.tasks.effects.watcher import Watcher

#: Time of the last change in ns, size in bytes, and inode; None if the file does not exist.
FileState = tuple[int, int, int] | None


def file_state(path: str) -> FileState:
    try:
        found = os.stat(path)
    except OSError:
        return None
    return found.st_ctime_ns, found.st_size, found.st_ino


class ImportWatch:
    def __init__(
        self, module: str, bundle: str, on_library: Callable[[bool], None] = lambda _: None
    ) -> None:
        """`on_library` gets True when the import of a library begins, and False when the user's
        code continues."""
        self._watcher = Watcher(OwnFiles(module, [bundle]), FORK, self._on_effect, on_library)
        #: The first effect that each attempt has to have for itself.
        self.effect: Effect | None = None
        #: Files and folders that were read, with their state at that time.
        self.files_read: dict[str, FileState] = {}

    @property
    def has_seeded_torch(self) -> bool:
        return TORCH in self._watcher.generators.seeded

    @contextmanager
    def watching(self) -> Iterator[None]:
        with self._watcher, self._watcher.profiling():
            yield
        restore_imported_names()

    def _on_effect(self, effect: Effect) -> None:
        if not effect.path:
            self.effect = self.effect or effect
        elif effect.kind is Kind.READ or not os.path.isdir(effect.path):
            self.files_read.setdefault(effect.path, file_state(effect.path))
