"""Compares the wall clocks of machines, and decides which are wrong. Times are in ms.

A remote clock is read at some moment between a request and its response, so a reading is a range.
A slow network or a busy process widens that range but never moves it, and clocks only disagree if
their whole ranges do.

Readings are relative to the local time since boot. They stay valid when the local wall clock jumps,
and after the other machine has died.
"""

from __future__ import annotations

from collections.abc import Collection, Mapping

from msgspec import Struct

from grampus.domain.health.condition import Condition
from grampus.domain.scalars.duration import format_duration

#: Clocks disagree if they are further apart than the first value, until they are within the second.
MAX_SKEW_MS, SETTLED_SKEW_MS = 5_000, 4_000
#: How fast two clocks may drift apart, in parts per million.
MAX_DRIFT_PPM = 1_000
#: Servers read each other's clocks at different moments, which may be this far apart.
SAME_ROUND_MS = 5_000
SET_CLOCK = "for example with: sudo timedatectl set-ntp true"


class Reading(Struct, frozen=True):
    """At the local time since boot `at`, a wall clock was `low` to `high` ms ahead of that time."""

    low: int
    high: int
    at: int

    @classmethod
    def of(cls, wall: int, asked: int, answered: int) -> Reading:
        """Returns the reading of a clock that showed `wall` between two times since boot."""
        return cls(wall - answered, wall - asked, answered)

    @property
    def middle(self) -> int:
        return (self.low + self.high) // 2

    def aged(self, uptime: int) -> Reading:
        """Returns what is still certain at a later time."""
        drift = (uptime - self.at) * MAX_DRIFT_PPM // 1_000_000
        return Reading(self.low - drift, self.high + drift, uptime)

    def ahead_of(self, other: Reading) -> int:
        """Returns how far this clock is certainly ahead, or a negative number if it is behind."""
        return max(self.low - other.high, 0) + min(self.high - other.low, 0)

    def refined_by(self, newer: Reading) -> Reading:
        """Combines two readings of one clock, so that a slow response doesn't hide a known skew.
        If they contradict each other, the clock was set in between."""
        older = self.aged(newer.at)
        if older.ahead_of(newer):
            return newer
        return Reading(max(older.low, newer.low), min(older.high, newer.high), newer.at)

    def yields_to(self, relayed: Reading) -> bool:
        """Returns True if another server has a better reading of this clock.

        That is usually a later one. But if both saw it show the same time, the greater age is
        right, because the time since boot stands still while a virtual machine is paused."""
        later = relayed.at - self.at
        if abs(later + relayed.middle - self.middle) <= SAME_ROUND_MS:
            return later < -SAME_ROUND_MS
        return later > SAME_ROUND_MS


class Verdict(Struct, frozen=True):
    #: The servers whose clocks disagree with the majority.
    outvoted: frozenset[int] = frozenset()
    #: The most precise reading among the other servers. None unless a majority decides.
    agreed: Reading | None = None
    #: How far the clocks are apart if nobody can tell which is wrong, otherwise 0.
    dispute: int = 0


def judge(clocks: Mapping[int, Reading], alive: Collection[int], before: Verdict) -> Verdict:
    """Compares the servers' clocks, all aged to the same moment. The last reading of a server that
    isn't `alive` counts for a majority, but starts no dispute."""
    limit = SETTLED_SKEW_MS if before.outvoted or before.dispute else MAX_SKEW_MS
    in_majority: set[int] = set()
    for latest in clocks.values():
        group = {id for id, each in clocks.items() if each.low <= latest.low <= each.high + limit}
        if 2 * len(group) > len(clocks):
            in_majority |= group
    rest = [clocks[id] for id in sorted(in_majority or clocks) if id in alive]
    spread = max((one.ahead_of(other) for one in rest for other in rest), default=0)
    # Two clocks can agree with a third that lies between them. If they are even further apart,
    # the third is too vague to decide.
    if spread > (2 * limit if in_majority else limit):
        return Verdict(dispute=spread)
    if not in_majority:
        return Verdict()
    agreed = min((clocks[id] for id in sorted(in_majority)), key=lambda each: each.high - each.low)
    return Verdict(frozenset(clocks.keys() - in_majority), agreed)


def describe_gap(ms: int) -> str:
    """Returns a rounded duration, which doesn't change with each measurement."""
    unit = 60_000 if abs(ms) >= 600_000 else 1_000
    return format_duration(round(abs(ms) / unit) * unit)


def describe_offset(ms: int) -> str:
    """Returns a text such as `1h ahead of` or `12s behind`."""
    return f"{describe_gap(ms)} {'ahead of' if ms > 0 else 'behind'}"


def worker_skew(server_time: int, own_time: int, round_trip: int) -> int:
    """Returns how far a worker's clock is ahead of the leader's, or 0 if they may agree. `own_time`
    is read when the response with `server_time` has arrived."""
    skew = Reading.of(own_time, 0, 0).ahead_of(Reading.of(server_time, -round_trip, 0))
    return skew if abs(skew) > MAX_SKEW_MS else 0


def worker_clock_condition(worker: str, skew: int) -> Condition:
    return Condition(
        "clock_skew",
        worker,
        f"the clock of worker {worker} is {describe_offset(skew)} the leader's, so its tasks and"
        " their logs get a different time",
        f"correct the clock that is wrong, {SET_CLOCK}",
        "warning",
    )
