"""Measures how much a server's event loop is held up, from the delays of its ticks."""

from __future__ import annotations

#: A tick that is late by more than this many seconds counts as a stall.
LATE_S = 0.025
#: A server is starved of processor time if this share of its recent ticks has stalled.
STARVED_SHARE = 0.3
#: The weight of one tick in that share.
TICK_WEIGHT = 1 / 32


class Stalls:
    def __init__(self) -> None:
        self.total_s = 0.0
        self._share = 0.0

    @property
    def is_starved(self) -> bool:
        return self._share > STARVED_SHARE

    def on_tick(self, late_s: float) -> None:
        has_stalled = late_s > LATE_S
        self._share += (has_stalled - self._share) * TICK_WEIGHT
        if has_stalled:
            self.total_s += late_s
