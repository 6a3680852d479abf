"""Decides how long the warden's notices may wait for others.

Each batch costs the worker a wake-up and the servers a commit, whatever its size. An end is held
back only while other launches wait, so a chain is never delayed.
"""

from __future__ import annotations

#: Most short attempts have ended within this time.
BATCH_DELAY_MS = 8
#: The delay while the waiting launches would fill the slots at least twice.
BACKLOG_DELAY_MS = 40
#: So many ends for each slot are sent at once, so that new launches arrive before none is left.
ENDS_PER_SLOT = 3


def start_delay(waiting: int, slots: int) -> int:
    return BACKLOG_DELAY_MS if waiting >= 2 * slots else BATCH_DELAY_MS


def end_delay(waiting: int, slots: int, held_ends: int) -> int:
    """`held_ends` is the number of earlier ends that haven't been sent."""
    if waiting < slots or held_ends + 1 >= ENDS_PER_SLOT * slots:
        return 0
    return start_delay(waiting, slots)
