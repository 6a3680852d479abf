"""Queues requests while the model computes, and selects the next batch.

No request waits for a batch to fill: the requests that wait when the model is free are the next
batch, within its limits. This module does no I/O.
"""

from __future__ import annotations

from collections import deque
from collections.abc import Callable, Hashable, Mapping

from grampus.serving.refusal import Refusal
from grampus.tasks.models.tensors import Array

#: Limits of the waiting requests: their number, and the sum of their inputs in bytes.
MAX_WAITING, MAX_WAITING_BYTES = 1024, 256 << 20
#: Limit of the inputs of one batch, in bytes. A single request may be larger.
MAX_BATCH_BYTES = 16 << 20
Result = Mapping[str, Array]


class Query:
    """One request that waits for the model."""

    __slots__ = (
        "compute", "due", "inputs", "is_alone", "is_private", "is_wanted", "kind", "on_result",
        "rows", "size",
    )  # fmt: skip

    def __init__(
        self,
        inputs: dict[str, Array],
        size: int,
        rows: int,
        kind: Hashable,
        due: float | None,
        on_result: Callable[[Result | bytes | Exception], None],
        is_wanted: Callable[[], bool] = lambda: True,
        compute: Callable[[], Result | bytes] | None = None,
    ) -> None:
        """`size` is the approximate size of the inputs in bytes. `rows` and `kind` are the results
        of `InputCheck.check`. `due` is the deadline of the client, in s of the event loop, or None.
        `is_wanted` returns False if the client has gone. `compute` replaces the call of the model
        for a request without a `kind`, and returns the outputs or the body of the answer."""
        self.compute = compute
        self.inputs = inputs
        self.rows = rows
        self.kind = kind
        self.due = due
        self.on_result = on_result
        self.is_wanted = is_wanted
        self.size = size
        #: True if the request has to be computed alone, for example because a batch with it failed.
        self.is_alone = kind is None
        #: True if the log must not quote its error, which can have its values.
        self.is_private = False

    def is_late(self, now: float) -> bool:
        """Returns True if no client waits for the result any more. `now` is in s of the event
        loop."""
        return (self.due is not None and self.due <= now) or not self.is_wanted()


class WaitingQueries:
    def __init__(self, most: int) -> None:
        """`most` is the maximum number of requests in a batch."""
        self.most = most
        #: Maximum number of rows of a batch with several requests; 0 means no limit.
        self.most_rows = 0
        self._queries: deque[Query] = deque()
        self._bytes = 0

    def __len__(self) -> int:
        return len(self._queries)

    def add(self, query: Query) -> None:
        """Queues a request. Raises Refusal if a limit of the waiting requests is exceeded."""
        if len(self._queries) >= MAX_WAITING:
            raise Refusal(429, f"{MAX_WAITING} requests wait for this replica already")
        if self._queries and self._bytes + query.size > MAX_WAITING_BYTES:
            text = f"the requests that wait for this replica have {self._bytes >> 20} MiB already"
            raise Refusal(429, text)
        self._queries.append(query)
        self._bytes += query.size

    def put_back(self, batch: list[Query]) -> None:
        """Queues the requests of a failed batch again. They are computed next, each alone."""
        for query in reversed(batch):
            query.is_alone = True
            self._queries.appendleft(query)
            self._bytes += query.size

    def take(self, now: float) -> tuple[list[Query], list[Query]]:
        """Removes and returns the next batch, and the requests whose deadline has passed or whose
        client has gone. The batch is empty if no other request waits. `now` is in s of the event
        loop."""
        queries, late = self._queries, []
        batch: list[Query] = []
        size = rows = 0
        while queries and len(batch) < self.most:
            query = queries[0]
            if query.is_late(now):
                late.append(queries.popleft())
                self._bytes -= query.size
                continue
            if batch:
                first, size = batch[0], size + query.size
                if first.is_alone or query.is_alone or query.kind != first.kind:
                    break
                if size > MAX_BATCH_BYTES or 0 < self.most_rows < rows + query.rows:
                    break
            else:
                size = query.size
            rows += query.rows
            batch.append(queries.popleft())
            self._bytes -= query.size
        return batch, late
