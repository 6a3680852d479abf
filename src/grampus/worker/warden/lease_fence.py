"""Decides which attempts must end because no server has confirmed their worker for too long.

When a lease is over, the scheduler may start the task on another worker. The warden must have ended
the attempt before. It outlives the worker's process, so it does not matter whether the worker is
disconnected, stopped or dead.

- A lease counts from the moment at which the newest confirmed keep-alive was *sent*. Times are in
  ms of CLOCK_BOOTTIME, which includes suspend.
- The caller must call `check_leases` before it reads any received message. A confirmation that
  arrives too late does not revive an attempt.
- An attempt gets TERM at 60 % of its lease and KILL at 80 %, whatever its own grace. An attempt
  that has not started by 60 % never starts. Attempts without a lease are never fenced.
"""

from __future__ import annotations

from typing import NamedTuple

from grampus.domain.cluster.lease import MIN_LEASE_MS, fence_of
from grampus.domain.reason_codes import ReasonCode
from grampus.domain.scalars.duration import format_duration


class ForcedEnd(NamedTuple):
    """Attempt `n` must get TERM now, and KILL after `grace` ms; KILL at once if that is 0."""

    n: int
    grace: int


class LeaseFence:
    def __init__(self) -> None:
        #: When the newest confirmed keep-alive was sent; None if none has been confirmed.
        self.confirmed: int | None = None
        #: Leases of the running attempts in ms, by attempt number.
        self._leases: dict[int, int] = {}
        #: Attempts that had to end: when KILL is due, and those for which it was returned.
        self._kill_at: dict[int, int] = {}
        self._killed: set[int] = set()

    def confirm(self, sent: int) -> None:
        """Renews all leases from `sent` on, unless a later keep-alive was confirmed before."""
        if self.confirmed is None or sent > self.confirmed:
            self.confirmed = sent

    def add(self, n: int, lease: int | None) -> None:
        """Adds an attempt that has started; `lease` is in ms, None for an attempt without one."""
        if lease is not None:
            self._leases[n] = lease

    def extend(self, n: int, lease: int) -> None:
        """Gives a running attempt a longer lease, unless it has been fenced."""
        if n in self._leases and n not in self._kill_at:
            self._leases[n] = max(self._leases[n], lease)

    def lease(self, n: int) -> int:
        """Returns the lease of a running attempt; 0 if it has none."""
        return self._leases.get(n, 0)

    def remove(self, n: int) -> bool:
        """Removes an attempt that has ended. Returns True if it had been fenced."""
        self._leases.pop(n, None)
        self._killed.discard(n)
        return self._kill_at.pop(n, None) is not None

    def bars_start(self, lease: int | None, now: int) -> bool:
        """Returns True if an attempt with this lease must not start: its worker was never
        confirmed, or too long ago."""
        if lease is None:
            return False
        return self.confirmed is None or now >= self.confirmed + fence_of(lease).term

    def check_leases(self, now: int) -> list[ForcedEnd]:
        """Returns the attempts that must end now: each one once for TERM, with the time until its
        KILL, and once for KILL, with a grace of 0."""
        found: list[ForcedEnd] = []
        if self.confirmed is None:
            return found
        for n, lease in self._leases.items():
            if n not in self._kill_at:
                if now < self.confirmed + fence_of(lease).term:
                    continue
                self._kill_at[n] = self.confirmed + fence_of(lease).kill
                if now < self._kill_at[n]:
                    found.append(ForcedEnd(n, self._kill_at[n] - now))
            if now >= self._kill_at[n] and n not in self._killed:
                self._killed.add(n)
                found.append(ForcedEnd(n, 0))
        return found

    def describe(self, lease: int, now: int) -> str:
        """Returns the error text for the report of a fenced attempt."""
        silence = ""
        if self.confirmed is not None:
            silence = f" for {format_duration(round(now - self.confirmed, -3))}"
        own = format_duration(lease)
        return ReasonCode.FENCED.text(
            f"no server confirmed its worker{silence}, and its lease is {own}"
        )

    def may_skip_check(self, now: int) -> bool:
        """Returns True if not even the shortest possible lease has reached its fence."""
        return self.confirmed is None or now < self.confirmed + fence_of(MIN_LEASE_MS).term

    @property
    def has_leases(self) -> bool:
        """Whether a running attempt has a lease, so that `check_leases` must be called in time."""
        return bool(self._leases)
