"""When a waiting driver is parked: it is either suspended, or keeps its process without a place."""

from __future__ import annotations

from enum import StrEnum

from grampus.domain.flow.calls import Patience

#: A driver reports this as its exception when it exits to be suspended.
SUSPENDED = "grampus.Suspended"
#: The argument of a driver's action that allows suspending it. Older definitions lack it.
SUSPENDS = "suspends"
#: How many drivers keep their processes on a worker without taking a place.
MAX_KEPT = 100
#: A shorter wait never parks a driver, and a long one suspends it even if there is room.
SHORT_WAIT_S, LONG_WAIT_S = 1.0, 60.0
_LONGEST_WAIT_S = 3600.0
#: A replayed driver first waits so many times as long as another replay would take.
_WAIT_PER_REPLAY = 20


class Parked(StrEnum):
    #: It was told to exit.
    LEAVING = "leaving"
    SUSPENDED = "suspended"
    WOKEN = "woken"
    #: It keeps its process, and has given up its place.
    KEPT = "kept"
    #: It keeps its place too, because its worker has reached MAX_KEPT.
    KEPT_IN_PLACE = "kept in place"


def patience_of(attempt: int, waited: float, waited_in_all: float, cost: float) -> Patience:
    """All times are in seconds: the current wait, all waits of this process, and what a replay
    would take. The long wait grows with each attempt, so a polling loop settles in one process."""
    unpaid = cost * _WAIT_PER_REPLAY - waited_in_all
    if_full = max(SHORT_WAIT_S - waited, unpaid if attempt > 1 else 0, 0)
    anyway = max(min(LONG_WAIT_S * attempt, _LONGEST_WAIT_S) - waited, unpaid, 0)
    return Patience("", if_full, anyway)
