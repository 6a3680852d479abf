"""Points all descriptors that write to the log of an attempt to the log of the next one.

Besides 1 and 2 these are copies that a task keeps, as from `os.dup(2)` or `open("/dev/stdout")`.
Left alone, they would add what is written between two attempts to the log of one of them.
"""

from __future__ import annotations

import os


class LogDescriptors:
    """stdout and stderr are pipes that last as long as the process."""

    def __init__(self) -> None:
        self._pipes = [os.dup(1), os.dup(2)]
        self._null = os.open(os.devnull, os.O_WRONLY)
        #: For each detached descriptor, the index of its pipe and whether children inherit it.
        self._detached: dict[int, tuple[int, bool]] = {}

    def detach(self, open_descriptors: list[int]) -> None:
        """Points them to /dev/null, because native threads and exit handlers may still write."""
        files = [_identity(os.stat(each)) for each in self._pipes]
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
        for fd, (index, is_inheritable) in self._detached.items():
            os.dup2(self._pipes[index], fd, is_inheritable)


def _identity(found: os.stat_result) -> tuple[int, int]:
    return found.st_dev, found.st_ino
