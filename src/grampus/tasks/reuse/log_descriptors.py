"""Points all descriptors that write to the log of an attempt to the log of the next one.

Besides 1 and 2 these are copies that a task keeps, as from `os.dup(2)` or `open("/dev/stdout")`.
Left alone, they would add what is written between two attempts to the log of one of them.
"""

from __future__ import annotations

import os
import stat

_APPEND = os.O_WRONLY | os.O_APPEND | os.O_NOFOLLOW


class LogDescriptors:
    """stdout and stderr are pipes that last as long as the process. A shim of an earlier release
    passes the slot's files instead, and makes new ones at `paths` for each attempt."""

    def __init__(self, *paths: str) -> None:
        self._paths = paths
        self._pipes = [os.dup(1), os.dup(2)] if stat.S_ISFIFO(os.fstat(1).st_mode) else []
        self._null = os.open(os.devnull, os.O_WRONLY)
        #: For each detached descriptor, the index of its path and whether children inherit it.
        self._detached: dict[int, tuple[int, bool]] = {}

    def detach(self, open_descriptors: list[int]) -> None:
        """Points them to /dev/null, because native threads and exit handlers may still write."""
        files = [_identity(os.stat(each)) for each in self._pipes or self._paths]
        self._detached = {1: (0, True), 2: (1, True)}
        for fd in open_descriptors:
            if fd in self._detached or fd in self._pipes:
                continue
            try:
                file = _identity(os.fstat(fd))
            except OSError:
                continue  # It was closed meanwhile, as that of the listing is.
            if file in files:
                self._detached[fd] = files.index(file), os.get_inheritable(fd)
        for fd, (_, is_inheritable) in self._detached.items():
            os.dup2(self._null, fd, is_inheritable)

    def attach(self) -> None:
        """Points them to the log again."""
        opened = self._pipes or [os.open(path, _APPEND) for path in self._paths]
        for fd, (index, is_inheritable) in self._detached.items():
            if fd not in opened:  # The garbage collector may have closed it.
                os.dup2(opened[index], fd, is_inheritable)
        if not self._pipes:
            for fd in opened:
                os.close(fd)


def _identity(found: os.stat_result) -> tuple[int, int]:
    return found.st_dev, found.st_ino
