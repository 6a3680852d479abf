"""Queues writes in memory, and sends them in order once a server responds.

Each request has a number in a session, as the writes of nodes do. The servers remember its answer,
so a repeated request is not applied again, and they refuse it once a later one has arrived.
"""

from __future__ import annotations

import threading
from collections import deque
from collections.abc import Iterable
from itertools import islice
from typing import Any

import msgspec

from grampus.clock import SystemClock
from grampus.errors import (
    GrampusError,
    NoQuorum,
    NotLeader,
    Overloaded,
    ServerUnreachable,
    SessionUnknown,
    UsageError,
    WritesNotSent,
)
from grampus.http_client.transport import Transport
from grampus.sdk.callbacks import log
from grampus.sdk.coordination.background import OpenRecipes, pause_after
from grampus.sdk.coordination.key_store import KV, encode_value, with_base64
from grampus.sdk.http.subscriptions import is_outage
from grampus.sdk.http.threads import Closable, in_thread
from grampus.sdk.sessions import end_session, open_session, process_name

MAX_QUEUE_BYTES = 64 * 1024 * 1024
MAX_BATCH_WRITES, MAX_BATCH_BYTES = 100, 64 * 1024
#: The servers remember answers until the session ends. It gets no keep-alives: a new one replaces
#: it after RENEW_AFTER_MS, so each answer is kept for at least 55 minutes.
SESSION_TTL_MS, RENEW_AFTER_MS = 3_600_000, 300_000


class QueuedWrite(msgspec.Struct, frozen=True):
    """A write that is not confirmed.

    `value`: None for a delete. `reason`: why it was not confirmed.
    `may_be_applied`: a server may have received it, but its response never arrived.
    """

    key: str
    value: bytes | None
    reason: str = ""
    may_be_applied: bool = False

    @property
    def size(self) -> int:
        return len(self.key.encode()) + len(self.value or b"")


def next_batch(waiting: Iterable[QueuedWrite], limit: int) -> list[QueuedWrite]:
    """Returns the oldest writes that fit into one transaction, which writes each key once."""
    batch: dict[str, QueuedWrite] = {}
    size = 0
    for write in islice(waiting, limit):
        size += write.size
        if batch and (write.key in batch or size > MAX_BATCH_BYTES):
            break
        batch[write.key] = write
    return list(batch.values())


class WriteQueue(Closable):
    """A retry queue for writes. `Client.kv.queue` returns it. `len()` counts the waiting writes."""

    def __init__(
        self, transport: Transport, recipes: OpenRecipes, limit: int, timeout: float | None
    ) -> None:
        if limit < 1:
            raise UsageError(f"the limit of a queue is at least 1, not {limit}")
        self._sender = _Sender(transport)
        self._recipes, self._limit, self._timeout = recipes, limit, timeout
        #: Guards the fields below.
        self._changed = threading.Condition()
        self._waiting: deque[QueuedWrite] = deque()
        #: Refused writes that `flush` has not reported yet. They count towards the limits.
        self._refused: list[QueuedWrite] = []
        self._bytes = 0
        #: How many writes have left `_waiting`, and how many of it may have reached a server.
        self._finished = self._uncertain = 0
        self._problem = ""
        self._closed = threading.Event()
        recipes.add(self)
        threading.Thread(target=self._send_all, name="grampus-queue", daemon=True).start()

    def __len__(self) -> int:
        return len(self._waiting)

    def put(self, key: str, value: bytes | str) -> None:
        """Queues a put, and returns at once. Raises Overloaded if the queue is full."""
        self._add(QueuedWrite(key, encode_value(value)))

    def delete(self, key: str) -> None:
        """Queues a delete, like `put`. The key doesn't have to exist."""
        self._add(QueuedWrite(key, None))

    def flush(self, timeout: float | None = 60.0) -> None:
        """Waits until the writes that you have queued so far are confirmed.

        Raises WritesNotSent if the servers have refused some, or if some are still waiting after
        `timeout` seconds. Those that are waiting stay in the queue."""
        goal = self._goal()
        self._wait_for(goal, timeout)
        self._report(goal)

    async def flush_async(self, timeout: float | None = 60.0) -> None:  # noqa: ASYNC109
        """Like `flush`, for asyncio."""
        # Only the wait is in a thread. If it is cancelled, the refused writes stay to be reported.
        goal = self._goal()
        await in_thread(lambda: self._wait_for(goal, timeout))
        self._report(goal)

    def close(self) -> None:
        """Waits for the queue to drain, and then stops sending. Raises WritesNotSent with the
        writes that it has given up."""
        if not self._recipes.remove(self):
            return
        try:
            self._wait_for(self._goal(), self._timeout)
        finally:
            with self._changed:
                self._closed.set()
                self._changed.notify_all()
        self._sender.close()
        self._report(self._goal())

    def _goal(self) -> int:
        with self._changed:
            return self._finished + len(self._waiting)

    def _wait_for(self, goal: int, timeout: float | None) -> None:
        with self._changed:
            self._changed.wait_for(lambda: self._finished >= goal or self._closed.is_set(), timeout)

    def _report(self, goal: int) -> None:
        with self._changed:
            unsent, self._refused = self._refused, []
            self._bytes -= sum(each.size for each in unsent)
            reason = self._problem or "no server has confirmed it in time"
            for at, each in enumerate(islice(self._waiting, max(goal - self._finished, 0))):
                unsent.append(QueuedWrite(each.key, each.value, reason, at < self._uncertain))
        if unsent:
            count = "1 queued write is" if len(unsent) == 1 else f"{len(unsent)} queued writes are"
            first = unsent[0]
            raise WritesNotSent(
                f"{count} not confirmed, starting with {first.key}: {first.reason}", unsent
            )

    def _add(self, write: QueuedWrite) -> None:
        with self._changed:
            if not self._recipes.has(self):
                raise UsageError("this queue is closed, or belongs to another process")
            count = len(self._waiting) + len(self._refused)
            if count >= self._limit or self._bytes + write.size > MAX_QUEUE_BYTES:
                raise Overloaded(
                    f"{write.key} was not queued, because the queue is full with {count} writes:"
                    " call flush() to wait for them"
                )
            self._waiting.append(write)
            self._bytes += write.size
            self._changed.notify_all()

    def _send_all(self) -> None:
        singly_until = 0
        while True:
            with self._changed:
                self._changed.wait_for(lambda: self._waiting or self._closed.is_set())
                limit = 1 if self._finished < singly_until else MAX_BATCH_WRITES
                batch = next_batch(self._waiting, limit)
            try:
                if not self._send(batch):
                    return
                self._finish(batch, None)
            except GrampusError as error:
                if len(batch) > 1 and not self._uncertain:
                    singly_until = self._finished + len(batch)  # Finds the ones that are refused.
                else:
                    self._finish(batch, error)

    def _send(self, batch: list[QueuedWrite]) -> bool:
        """Repeats a batch until it is confirmed. Returns False if the queue is closed first."""
        failures = 0
        while not self._closed.is_set():
            uncertain_before = self._uncertain
            try:
                if not uncertain_before:
                    self._sender.begin_request()
                with self._changed:
                    if self._closed.is_set():
                        break
                    self._uncertain = len(batch)
                self._sender.send(batch)
                return True
            except GrampusError as error:
                if type(error) in _NOT_RECEIVED or not is_outage(error):
                    self._uncertain = uncertain_before
                needs_session = isinstance(error, SessionUnknown) and not uncertain_before
                if not (is_outage(error) or needs_session):
                    raise
                self._problem = str(error)
                failures += 1
                self._closed.wait(pause_after(failures))
        return False

    def _finish(self, batch: list[QueuedWrite], error: GrampusError | None) -> None:
        if error is not None and not self._refused:
            log.error("the queued write of %s has failed: %s", batch[0].key, error)
        with self._changed:
            for write in batch:
                self._waiting.popleft()
                if error is None:
                    self._bytes -= write.size
                else:
                    is_uncertain = self._uncertain > 0
                    self._refused.append(
                        QueuedWrite(write.key, write.value, str(error), is_uncertain)
                    )
            self._finished += len(batch)
            self._uncertain, self._problem = 0, ""
            self._changed.notify_all()


#: After exactly these errors, a request was certainly not applied.
_NOT_RECEIVED = (ServerUnreachable, NoQuorum, NotLeader)


class _Sender:
    """Sends numbered transactions in a session."""

    def __init__(self, transport: Transport) -> None:
        self._transport = transport
        self._clock = SystemClock()
        self._session = self._sequence = self._opened = 0

    def begin_request(self) -> None:
        """Takes the next number. Until then, `send` repeats the same request."""
        if self._clock.ticks() - self._opened > RENEW_AFTER_MS:
            self.close()
        if not self._session:
            self._opened, self._sequence = self._clock.ticks(), 0
            name = f"{process_name()}-queue"
            self._session = open_session(self._transport, name, SESSION_TTL_MS)
        self._sequence += 1

    def send(self, batch: list[QueuedWrite]) -> None:
        operations = [with_base64(_operation(each)) for each in batch]
        body = {"then": operations, "session": self._session, "sequence": self._sequence}
        try:
            self._transport.request(
                "POST", KV + ":txn", body=body, idempotent=False, retry_overloaded=False
            )
        except SessionUnknown:
            self._session = 0
            raise
        except Overloaded:
            self._transport.demote_first()
            raise

    def close(self) -> None:
        session, self._session = self._session, 0
        if session:
            end_session(self._transport, session)


def _operation(write: QueuedWrite) -> dict[str, Any]:
    if write.value is None:
        return {"delete": {"key": write.key}}
    return {"put": {"key": write.key, "value": write.value}}
