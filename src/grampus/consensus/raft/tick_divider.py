"""Lengthens the election timeout of a server that is starved or has many workers, without I/O.

raft-rs counts all times in ticks. A server with a patience of 3 passes on every third tick, so it
waits three times as long for a busy leader, or as a leader for its busy followers. Its heartbeats
must not become rarer, because another server may have fewer workers. So it sends them by the clock,
which also keeps them regular while its event loop is late and misses ticks.

Only availability depends on these times. No read and no lease does.
"""

from __future__ import annotations

from collections.abc import Callable
from math import inf

from grampus.domain.cluster.pace import MAX_PATIENCE

#: Seconds after a heartbeat from which the next tick sends another one.
HEARTBEAT_GAP_S = 0.12
#: A server is starved of processor time if this share of its recent ticks is late by so many
#: seconds. Its peers may share the processor, and it would make a poor leader anyway.
STARVED_SHARE, LATE_S = 0.3, 0.025
#: The weight of one tick in that share.
TICK_WEIGHT = 1 / 32


class TickDivider:
    def __init__(self) -> None:
        #: Set by the owner. Returns the factor for the timeouts: see `domain.cluster.pace`.
        self.patience_for_workers: Callable[[], int] = lambda: 1
        self._late_share = 0.0
        self._skipped = 0
        self._heartbeat_at = -inf

    @property
    def is_starved(self) -> bool:
        return self._late_share > STARVED_SHARE

    def patience(self) -> int:
        return MAX_PATIENCE if self.is_starved else self.patience_for_workers()

    def on_woken(self, late_s: float) -> None:
        """Handles the delay with which the timer of a tick has fired."""
        self._late_share += ((late_s > LATE_S) - self._late_share) * TICK_WEIGHT

    def on_tick(self) -> bool:
        """Returns True if raft-rs gets this tick."""
        self._skipped += 1
        if self._skipped >= self.patience():
            self._skipped = 0
        return self._skipped == 0

    def needs_heartbeat(self, now: float) -> bool:
        """Returns True if a leader has to send a heartbeat besides those of raft-rs."""
        return now - self._heartbeat_at >= HEARTBEAT_GAP_S and self.patience() > 1

    def on_heartbeat(self, now: float) -> None:
        self._heartbeat_at = now
