"""Gives each write an ID and a deadline, so that it takes effect at most once, and never late.

Deadlines are in the cluster's time. A client that doesn't know that time asks for it in place of a
deadline, and a server then responds with it and does nothing else. From there the client counts on
its own time since boot, so its wall clock plays no part. `api/identity/client_writes.py` is the
other side.
"""

from __future__ import annotations

import os

from grampus.clock import Clock
from grampus.http_client.connections import Response

#: `ID; until=MS; copy=N; deadline=MS`, or ASK_TIME.
WRITE_HEADER, ASK_TIME = "Grampus-Write", "?"
#: The cluster's time in ms, in a response that refuses a write because of its deadline.
TIME_HEADER = "Grampus-Time"
#: In a response: the earlier copies of this write can't change anything any more.
SETTLED_HEADER = "Grampus-Settled"
#: How long a client relies on the time that it was told.
TIME_IS_KNOWN_MS = 60_000
#: Maximum time from sending a copy to its deadline.
MAX_SPAN_MS = 3_600_000
#: For how long after its first deadline a write that may be repeated keeps its ID.
REPEATS_MS = 600_000
_MAX_PATIENCE = 16


class ClusterTime:
    """What a client knows of the cluster's time. That time is never earlier, because the response
    took a while. So a deadline passes in the cluster before it does here. Threads can share it."""

    def __init__(self) -> None:
        #: The cluster's time, and the time since boot at which it was heard.
        self._heard: tuple[int, int] | None = None

    def on_told(self, time: int, ticks: int) -> None:
        self._heard = time, ticks

    def at(self, ticks: int) -> int | None:
        """Returns None if it is time to ask."""
        heard = self._heard
        if heard is None or not 0 <= ticks - heard[1] < TIME_IS_KNOWN_MS:
            return None
        return heard[0] + ticks - heard[1]


class Write:
    """One write, over all the copies of its request."""

    def __init__(self, time: ClusterTime, clock: Clock, is_repeatable: bool) -> None:
        self._time, self._clock = time, clock
        self._repeats_ms = REPEATS_MS if is_repeatable else 0
        self._id, self._until, self._copy = "", 0, 0
        #: When the deadline of the last copy passes, in ms since boot; 0 if it has none.
        self._ends_at = 0
        #: The same for all copies that got no response and aren't settled.
        self._lost_ends_at = 0
        #: True if a copy without a response may have been carried out.
        self.has_lost_copy = False
        #: Doubles with each copy that is late, because sending it may take that long.
        self._patience = 1

    def header(self, seconds: float) -> str:
        """Begins a copy whose response the client awaits for `seconds`."""
        ticks = self._clock.ticks()
        if (now := self._time.at(ticks)) is None:
            self._ends_at = 0
            return ASK_TIME
        span = round(min(1000 * seconds * self._patience, MAX_SPAN_MS))
        if now + span > self._until and not self.time_left:
            self._id, self._until, self._copy = os.urandom(12).hex(), 0, 0
        self._until = self._until or now + span + self._repeats_ms
        self._copy += 1
        deadline = min(now + span, self._until)
        self._ends_at = ticks + deadline - now
        return f"{self._id}; until={self._until}; copy={self._copy}; deadline={deadline}"

    def on_failed(self, *, may_have_arrived: bool) -> None:
        """Handles that the last copy has no certain outcome."""
        if may_have_arrived:
            self.has_lost_copy = True
            self._lost_ends_at = max(self._lost_ends_at, self._ends_at)
        elif self._ends_at:
            self._copy -= 1

    def on_response(self, response: Response) -> bool:
        """Returns True if the server has refused the last copy because of its deadline."""
        if SETTLED_HEADER in response.headers:
            self._lost_ends_at = 0
        told = response.headers.get(TIME_HEADER, "")
        if response.is_success or not (told.isascii() and told.isdigit()):
            return False
        self._time.on_told(int(told), self._clock.ticks())
        if self._ends_at:
            self._patience = min(2 * self._patience, _MAX_PATIENCE)
        if self._until > int(told) + MAX_SPAN_MS + self._repeats_ms:
            self._until = 0  # The cluster's clock was set back.
        return True

    @property
    def time_left(self) -> float:
        """For how many more seconds a lost copy may take effect."""
        return max(self._lost_ends_at - self._clock.ticks(), 0) / 1000
