"""Decides whether the wall clock is trusted for actions that cannot be undone. It does no I/O.

The wall time is compared with the time since boot, which never jumps, and when leadership begins
also with the newest entry of the ledger. A clock that jumps ahead is doubted. A clock that jumps
back is not doubted, because then no action becomes due too early. When leadership begins, a clock
is doubted if it differs much from the newest entry, in either direction.

A doubt ends when the kernel reports that the clock is synchronized (setting it by hand removes that
state), when the clock is corrected, or when a user confirms it. Otherwise each caller decides for
how long it doubts.

In a cluster, `PeerCheck` adds what the other servers say about the clock.
"""

from __future__ import annotations

from typing import Literal

#: How much wall time and time since boot may differ between two updates, in ms.
MAX_JUMP_MS = 300_000
#: How much older than the wall time the newest entry of the ledger may be, in ms.
MAX_LEDGER_GAP_MS = 24 * 3_600_000
#: How long schedules and timeouts wait for a doubted clock, in ms. After that it is trusted for
#: them, because a wrong start does little harm.
FIRING_DOUBT_MS = 600_000


class ClockCheck:
    def __init__(self, now: int, uptime: int) -> None:
        self._now = now
        self._uptime = uptime
        #: Time since boot at which the doubt began, or None.
        self._doubted_since: int | None = None
        #: Difference to the expected time in ms, negative if the clock is behind.
        self._offset = 0
        self._reference: Literal["ledger", "boot"] = "boot"
        #: Size of the jump found by the last update in ms, 0 if there was none.
        self.jump = 0

    @property
    def is_doubted(self) -> bool:
        return self._doubted_since is not None

    def compare_with_ledger(self, newest_entry: int | None) -> None:
        """Compares the clock with the time of the newest ledger entry, when leadership begins."""
        off = 0 if newest_entry is None else self._now - newest_entry
        if not -MAX_JUMP_MS <= off <= MAX_LEDGER_GAP_MS:
            self._doubted_since, self._offset, self._reference = self._uptime, off, "ledger"

    def update(self, now: int, uptime: int, synchronised: bool = False) -> None:
        """Compares the wall time `now` with the time since boot, both in ms. `synchronised` is the
        state that the kernel reports."""
        jump = (now - self._now) - (uptime - self._uptime)
        self._now, self._uptime = now, uptime
        self.jump = jump if abs(jump) > MAX_JUMP_MS else 0
        if self._doubted_since is None:
            if self.jump > 0:
                self._doubted_since, self._offset, self._reference = uptime, self.jump, "boot"
        elif self.jump:
            self._offset += self.jump
            if self._is_corrected():
                self._doubted_since = None
            elif self.jump > 0:
                self._doubted_since = uptime
        if synchronised:
            self._doubted_since = None

    def _is_corrected(self) -> bool:
        if self._reference == "boot":
            return self._offset <= MAX_JUMP_MS
        return -MAX_JUMP_MS <= self._offset <= MAX_LEDGER_GAP_MS

    def trust(self) -> None:
        """Ends the doubt because a user says that the clock is right."""
        self._doubted_since = None

    def is_trusted(self, max_doubt: int) -> bool:
        """Returns True if the clock is not doubted, or if it has been doubted for `max_doubt`
        ms."""
        return self.doubt_left(max_doubt) == 0

    def doubt_left(self, max_doubt: int) -> int:
        """Returns for how many ms a caller that doubts for `max_doubt` ms still has to wait."""
        return (
            0
            if self._doubted_since is None
            else max(self._doubted_since + max_doubt - self._uptime, 0)
        )

    @property
    def offset(self) -> tuple[int, Literal["ledger", "boot"]]:
        """Returns by how many ms a doubted clock is wrong, and what it was compared with."""
        return self._offset, self._reference


class PeerCheck:
    """Doubts the clock while other servers disagree with it. The kernel's word doesn't end that,
    because a time server can be wrong too."""

    def __init__(self) -> None:
        self._since: int | None = None
        self._uptime = 0
        self._is_confirmed = False

    def update(self, uptime: int, is_disputed: bool, is_outvoted: bool) -> None:
        """The wait of an outvoted server never runs out, because another one should lead."""
        self._uptime = uptime
        if not is_disputed:
            self._since, self._is_confirmed = None, False
        elif self._since is None or is_outvoted:
            self._since = uptime

    def on_leadership_begin(self) -> None:
        """Makes the next update start the wait again, since a follower held nothing back."""
        self._since = None

    def trust(self) -> None:
        self._is_confirmed = True

    def doubt_left(self, max_doubt: int) -> int:
        """See `ClockCheck.doubt_left`."""
        if self._since is None or self._is_confirmed:
            return 0
        return max(self._since + max_doubt - self._uptime, 0)
