"""Queues launches that wait in the warden for a free slot, or for a machine that can start them.

Launches start in the order of their numbers. The first one that needs more slots than are free
blocks those behind it. A launch that the machine could not start (no process, no memory, no space
for its files) returns to its position, is tried again every RETRY_INTERVAL_MS, and blocks no other
launch meanwhile. Times are arguments, in monotonic ms.

Endpoints need no slot, so they neither block other launches nor wait for them: they have a queue of
their own, in which one stays only if the machine could not start it, or for a fork server.
"""

from __future__ import annotations

from collections import deque
from collections.abc import Iterator
from dataclasses import dataclass
from itertools import islice

from grampus.worker.process.warden_messages import Launch

RETRY_INTERVAL_MS = 500
#: A launch is refused when the machine could not start it for this time.
GIVE_UP_AFTER_MS = 120_000


@dataclass(slots=True)
class QueuedLaunch:
    launch: Launch
    #: The encoded message, which the shim gets unchanged.
    payload: bytes
    #: Time of the first failed start; None if none has failed.
    failed_at: int | None = None
    #: Earliest time of the next try.
    retry_at: int = 0
    #: Its turn has come, and it keeps its slots while a fork server imports its libraries.
    holds_slots: bool = False


class LaunchQueue:
    def __init__(self, limit: int) -> None:
        self._limit = limit
        self._queue: deque[QueuedLaunch] = deque()
        self._endpoints: deque[QueuedLaunch] = deque()

    def __len__(self) -> int:
        return len(self._queue) + len(self._endpoints)

    def __iter__(self) -> Iterator[Launch]:
        return iter([queued.launch for queued in (*self._queue, *self._endpoints)])

    def __contains__(self, n: int) -> bool:
        queues = self._queue, self._endpoints
        return any(n == queued.launch.n for queue in queues for queued in queue)

    @property
    def endpoints(self) -> int:
        """How many endpoints wait."""
        return len(self._endpoints)

    def append(self, queued: QueuedLaunch) -> bool:
        """Adds a launch. Returns False if the queue is full. The caller limits the number of
        endpoints."""
        queue = self._queue_of(queued)
        if queue is self._queue and len(queue) >= self._limit:
            return False
        queue.append(queued)
        return True

    def _queue_of(self, queued: QueuedLaunch) -> deque[QueuedLaunch]:
        return self._queue if queued.launch.slots else self._endpoints

    def pop_ready(self, now: int, free_slots: int) -> QueuedLaunch | None:
        """Removes and returns the first launch that may be tried now, if its slots are free."""
        for queued in self._queue:
            if queued.retry_at <= now:
                if queued.launch.slots > free_slots:
                    return None
                self._queue.remove(queued)
                queued.holds_slots = False
                return queued
            if queued.holds_slots:
                free_slots -= queued.launch.slots
        return None

    def pop_endpoint(self, now: int) -> QueuedLaunch | None:
        """Removes and returns the first endpoint that may be tried now."""
        for queued in self._endpoints:
            if queued.retry_at <= now:
                self._endpoints.remove(queued)
                queued.holds_slots = False
                return queued
        return None

    def retry_later(self, queued: QueuedLaunch, now: int) -> bool:
        """Returns a launch that the machine could not start to its position in the queue.

        Returns False, and does not queue it, if its starts have failed for GIVE_UP_AFTER_MS."""
        if queued.failed_at is None:
            queued.failed_at = now
        if now - queued.failed_at >= GIVE_UP_AFTER_MS:
            return False
        self._postpone(queued, now + RETRY_INTERVAL_MS)
        return True

    def hold(self, queued: QueuedLaunch, until: int) -> None:
        """Returns a launch that waits for a fork server to its position."""
        queued.holds_slots = True
        self._postpone(queued, until)

    def _postpone(self, queued: QueuedLaunch, until: int) -> None:
        queued.retry_at = until
        queue = self._queue_of(queued)
        behind = (i for i, other in enumerate(queue) if other.launch.n > queued.launch.n)
        queue.insert(next(behind, len(queue)), queued)

    def resume_held(self) -> None:
        """Lets the launches that wait for a fork server be tried now."""
        for queued in self._queue:
            if queued.holds_slots:
                queued.retry_at = 0
        # There may be hundreds of these, and a fork server adds one slot at a time.
        for queued in islice((each for each in self._endpoints if each.holds_slots), 2):
            queued.retry_at = 0

    def remove(self, n: int) -> bool:
        """Removes launch `n`. Returns False if it is not in the queue."""
        for queue in (self._queue, self._endpoints):
            for queued in queue:
                if queued.launch.n == n:
                    queue.remove(queued)
                    return True
        return False

    def remove_untried(self, n: int) -> bool:
        """Like `remove`, but leaves a launch in the queue once its turn has come."""
        tried = any(
            each.launch.n == n and (each.failed_at is not None or each.holds_slots)
            for each in self._queue
        ) or any(each.launch.n == n and each.holds_slots for each in self._endpoints)
        return not tried and self.remove(n)

    def clear(self) -> list[Launch]:
        """Empties the queue, and returns the launches that were in it."""
        left = list(self)
        self._queue.clear()
        self._endpoints.clear()
        return left
