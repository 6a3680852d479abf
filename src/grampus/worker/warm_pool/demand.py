"""Decides which modules are worth a fork server, and which must start cold for a while.

A module is worth one if attempts request it twice within IDLE_TIMEOUT_MS, unless it was declined.
Both tables are bounded and forget the oldest entries. How many fork servers there may be is decided
in `pool`. Times are arguments, in monotonic ms.
"""

from __future__ import annotations

#: A fork server without attempts ends after this time. Two requests within it start one.
IDLE_TIMEOUT_MS = 60_000
#: For how long attempts of a declined module start cold.
DECLINE_PERIOD_MS = 600_000
_MAX_REMEMBERED = 256
#: Module, folder of the bundle, interpreter, and environment variables at import.
ModuleKey = tuple[str, str, str, tuple[tuple[str, str], ...]]


class Demand:
    def __init__(self) -> None:
        #: Time of the last request.
        self._requested: dict[ModuleKey, int] = {}
        self._declined_until: dict[ModuleKey, int] = {}

    def record_request(self, key: ModuleKey, now: int, is_shared: bool = False) -> bool:
        """Records that an attempt needs this module. Returns True if it is worth a fork server.
        `is_shared` says that more requests are expected."""
        before = self._requested.get(key)
        _remember(self._requested, key, now)
        if key in self._declined_until:
            return False
        return is_shared or (before is not None and now - before <= IDLE_TIMEOUT_MS)

    def decline(self, key: ModuleKey, now: int) -> None:
        """Keeps a module from having a fork server for DECLINE_PERIOD_MS."""
        _remember(self._declined_until, key, now + DECLINE_PERIOD_MS)

    def expire_declines(self, now: int) -> None:
        """Allows the modules again whose period is over. Must be called regularly."""
        for key in [key for key, until in self._declined_until.items() if until <= now]:
            del self._declined_until[key]


def _remember(table: dict[ModuleKey, int], key: ModuleKey, at: int) -> None:
    """Stores the key as the newest one; removes the oldest one if the table is full."""
    table.pop(key, None)
    table[key] = at
    if len(table) > _MAX_REMEMBERED:
        del table[next(iter(table))]
