"""Decides whether the event loop itself waits for a sync of the log, or a thread does.

Passing work to a thread and back takes about 0.15 ms on an idle machine, and more on a busy one.
That is much compared with a sync of a fast disk. On a slow disk the event loop has to go on
meanwhile. Large batches use the thread in any case (see the callers).

On a busy machine a sync takes longer, because the process waits for a processor afterwards. It
would do so with a thread, too. So the shortest of the latest syncs decide. The average has a higher
limit of its own, for a disk that is only fast between long pauses."""

from __future__ import annotations

from collections import deque

#: Seconds that a sync may take to run on the event loop, if the process gets a processor at once.
MAX_INLINE_SYNC_S = 0.0006
#: How many times as long the average sync may take.
MAX_AVERAGE = 4
#: Weight of the newest sync in the average: 1/32.
AVERAGE_OVER = 32
#: Number of syncs of which the shortest ones are sought, and how many of them have to be fast.
LATEST, MIN_FAST = 32, 5


class InlineSync:
    """Durations of the latest syncs of one log."""

    def __init__(self, limit: float = MAX_INLINE_SYNC_S) -> None:
        """`limit` is in seconds; with 0 the thread is always used."""
        self._limit = limit
        # Begins above the limit, so that the first syncs use the thread.
        self._average = 2 * MAX_AVERAGE * limit
        #: Whether each of them was fast.
        self._latest: deque[bool] = deque(maxlen=LATEST)
        self._fast = False

    @property
    def is_fast(self) -> bool:
        """True if the event loop may wait for the next sync."""
        return self._fast

    def on_sync(self, seconds: float) -> None:
        """Counts the duration of a sync, without the time to reach a thread."""
        self._average += (seconds - self._average) / AVERAGE_OVER
        self._latest.append(seconds < self._limit)
        self._fast = (
            self._average < MAX_AVERAGE * self._limit and self._latest.count(True) >= MIN_FAST
        )
