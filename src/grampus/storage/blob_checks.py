"""Remembers which blobs were compared with their hashes, so that each use needn't read them."""

from __future__ import annotations

import os
import time
from collections import OrderedDict

#: How long a check holds, in seconds. A write to the file ends it at once, but a failing disk
#: changes bytes without one.
VALID_S = 3600.0
_MAX_REMEMBERED = 50_000


class BlobChecks:
    """The recent checks of one store. The caller holds its lock."""

    def __init__(self) -> None:
        #: By hash: the state of the file, and the monotonic time of its check.
        self._checks: OrderedDict[str, tuple[tuple[int, ...], float]] = OrderedDict()

    def holds(self, hash: str, status: os.stat_result) -> bool:
        """Returns True if the file was intact recently, and hasn't been changed since."""
        state, checked_at = self._checks.get(hash, ((), 0.0))
        return state == _state(status) and time.monotonic() - checked_at < VALID_S

    def add(self, hash: str, status: os.stat_result) -> None:
        self._checks[hash] = _state(status), time.monotonic()
        self._checks.move_to_end(hash)
        if len(self._checks) > _MAX_REMEMBERED:
            self._checks.popitem(last=False)

    def forget(self, hash: str) -> None:
        self._checks.pop(hash, None)

    def carry_over(self, hash: str, before: os.stat_result, after: os.stat_result) -> None:
        """Keeps the check of a file whose times the store itself has changed."""
        if self.holds(hash, before):
            self._checks[hash] = _state(after), self._checks[hash][1]


def _state(status: os.stat_result) -> tuple[int, ...]:
    return status.st_ino, status.st_size, status.st_ctime_ns
