"""Reads the clocks of the machine. No other module reads the time; other code receives milliseconds
as an argument, or a `Clock`.
"""

from __future__ import annotations

import time
from typing import Protocol

#: Upper limit for the size of a `struct timex` in bytes, and the state of a clock that is not
#: synchronized.
_TIMEX_BYTES = 512
_TIME_ERROR = 5
#: The clock that counts sleep. On macOS, CLOCK_MONOTONIC does, and on Windows, `time.monotonic`.
_SINCE_BOOT = getattr(time, "CLOCK_BOOTTIME", getattr(time, "CLOCK_MONOTONIC", None))


class Clock(Protocol):
    """Two clocks in integer milliseconds, and whether the wall clock is synchronized."""

    def now(self) -> int:
        """Returns the wall time since the Unix epoch in ms, for people and for the ledger. It can
        jump."""
        ...

    def ticks(self) -> int:
        """Returns the time since boot in ms, including suspend, for deadlines. It never jumps."""
        ...

    def synchronised(self) -> bool:
        """Returns True if the kernel reports that the wall clock is synchronized, for example by
        NTP. Returns False when the clock is set by hand, and when the state is unknown."""
        ...


class SystemClock:
    """The clocks of this machine."""

    def now(self) -> int:
        return time.time_ns() // 1_000_000

    def ticks(self) -> int:
        if _SINCE_BOOT is None:
            return time.monotonic_ns() // 1_000_000
        return time.clock_gettime_ns(_SINCE_BOOT) // 1_000_000

    def synchronised(self) -> bool:
        import ctypes  # Imported here, because it would delay the start of every command.

        # A `struct timex` of zeros changes nothing. The return value is the state of the clock.
        state: int = ctypes.CDLL(None).adjtimex(ctypes.create_string_buffer(_TIMEX_BYTES))
        return 0 <= state < _TIME_ERROR
