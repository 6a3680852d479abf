"""Decides which of a process's ephemeral keys to write next, and how long to pause after a failure.

Nodes and users' programs both register this way. Only the newest value of each key waits, and a new
session writes all keys again.
"""

from __future__ import annotations

from grampus.errors import Refused

#: Maximum number of keys of one process.
MAX_KEYS = 64
#: The pause after the first failure, in seconds.
FIRST_RETRY_S = 0.2


class RegisteredKeys:
    """The keys that a process wants to have, and the changes that are not confirmed yet."""

    def __init__(self) -> None:
        self._values: dict[bytes, bytes] = {}
        #: None deletes a key.
        self._waiting: dict[bytes, bytes | None] = {}

    def set(self, key: bytes, value: bytes) -> None:
        """Sets a key. Raises Refused when there are too many."""
        if key not in self._values and len(self._values) >= MAX_KEYS:
            raise Refused(f"a process has at most {MAX_KEYS} keys of its own")
        self._values[key] = self._waiting[key] = value

    def remove(self, key: bytes) -> None:
        """Deletes a key. Does nothing if it is not set."""
        if self._values.pop(key, None) is not None:
            self._waiting[key] = None

    def write_all_again(self) -> None:
        self._waiting = dict(self._values)

    def next_write(self) -> tuple[bytes, bytes | None] | None:
        return next(iter(self._waiting.items()), None)

    def on_written(self, key: bytes, value: bytes | None) -> None:
        if self._waiting.get(key) == value:  # Otherwise there is a newer value.
            self._waiting.pop(key, None)


def retry_pause(failures: int, longest: float, chance: float) -> float:
    """Returns the seconds to pause after so many failures in a row. The pause doubles up to
    `longest`. `chance`, from 0 to 1, spreads processes over its second half."""
    return min(FIRST_RETRY_S * 2.0 ** min(failures - 1, 16), longest) * (1 + chance) / 2
