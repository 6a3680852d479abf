"""Slots of the attempts that the warden has or gets next, and the queue for these slots."""

from __future__ import annotations

from collections import deque

#: How many endpoints a worker runs beside its slots.
MAX_ENDPOINTS = 200
#: The same, plus all drivers of dynamic runs and waiting Airflow tasks that it can be given.
MAX_WITHOUT_SLOT = 772


class Slots:
    """Counts slots. Attempts get them strictly in order of arrival, even if a later one would fit.

    The warden runs as many attempts as fit into `total` and queues the others, so that a free slot
    need not wait for a message. `capacity` limits how many slots' worth of attempts the warden has
    altogether. The leader rarely starts more than that, so the queue here is short: it holds
    tiny elements of a list, and attempts whose slots a Sync or a Kill is about to free.

    Endpoints have 0 slots. They wait only until the warden is ready, in a queue of their own.
    """

    def __init__(self, total: int, capacity: int, queue_limit: int) -> None:
        self.total = total
        self.capacity = capacity
        self._queue_limit = queue_limit
        self._occupied: dict[int, int] = {}
        self._used = 0
        self._queue: deque[tuple[int, int]] = deque()
        self._endpoint_queue: deque[int] = deque()

    @property
    def used(self) -> int:
        return self._used

    def occupied(self) -> dict[int, int]:
        """Returns the slots of each attempt that has some, by its number."""
        return dict(self._occupied)

    def queue(self) -> list[tuple[int, int]]:
        """Returns number and slots of each waiting attempt, in order."""
        return [*((n, 0) for n in self._endpoint_queue), *self._queue]

    def enqueue(self, n: int, slots: int) -> bool:
        """Appends attempt `n` to the queue. Returns False if the queue is full."""
        if not slots:
            if self._count_endpoints() >= MAX_WITHOUT_SLOT:
                return False
            self._endpoint_queue.append(n)
            return True
        if len(self._queue) >= self._queue_limit:
            return False
        self._queue.append((n, slots))
        return True

    def _count_endpoints(self) -> int:
        running = sum(not slots for slots in self._occupied.values())
        return running + len(self._endpoint_queue)

    def pop_next(self) -> int | None:
        """Gives the first attempt in the queue its slots and returns its number; None if the queue
        is empty or the slots are not free."""
        if self._endpoint_queue:
            endpoint = self._endpoint_queue.popleft()
            self.occupy(endpoint, 0)
            return endpoint
        if not self._queue or self._used + self._queue[0][1] > self.capacity:
            return None
        n, slots = self._queue.popleft()
        self.occupy(n, slots)
        return n

    def occupy(self, n: int, slots: int) -> None:
        """Records that `n` has slots, without the queue."""
        self._occupied[n] = slots
        self._used += slots

    def release(self, n: int) -> None:
        """Frees the slots of `n`, or removes it from the queue. Ignores an unknown `n`."""
        slots = self._occupied.pop(n, None)
        if slots is not None:
            self._used -= slots
        elif n in self._endpoint_queue:
            self._endpoint_queue.remove(n)
        elif self._queue:
            self._queue = deque(entry for entry in self._queue if entry[0] != n)
