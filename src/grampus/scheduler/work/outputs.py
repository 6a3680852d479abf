"""Reads the outputs that conditions and lists need, and stores the collected results of a `map`."""

from __future__ import annotations

import asyncio
import io
from collections.abc import AsyncIterator, Callable, Iterator
from contextlib import asynccontextmanager, contextmanager
from typing import Protocol

from grampus.clock import Clock
from grampus.domain.cluster.bucket import MAX_BUCKET_WAIT_MS, BucketUnavailable
from grampus.domain.run import IN_MEMORY_LIMIT, Value, describe_lost_output
from grampus.domain.values.trailer import Trailer, read_trailer
from grampus.errors import GrampusError, NotFound
from grampus.scheduler.expressions.evaluator import EvaluationFailed

#: How long servers that may have an output can be away before a condition or list fails, in ms.
MAX_WAIT_MS = 10 * 60_000
#: A failure begins a new wait if the last one is longer ago, in ms. Tries come every second.
_PAUSE_MS = 2 * 60_000


class Blobs(Protocol):
    """The part of `api.backend.BlobStore` that is used here."""

    async def put(self, hash: str, pieces: AsyncIterator[bytes]) -> None: ...
    def open(self, hash: str) -> AsyncIterator[bytes]: ...
    async def read_trailer(self, hash: str, *, with_outline: bool = False) -> Trailer: ...


class OutputLost(Exception):
    """An output is lost, or could not be read for too long."""


class TaskOutputs:
    """Reads and stores outputs, and remembers how long one cannot be read."""

    def __init__(self, blobs: Callable[[], Blobs], clock: Clock) -> None:
        """`blobs` returns the blobs of the cluster."""
        self._blobs = blobs
        self._clock = clock
        #: First and last failure in ms since boot, by run and hash.
        self._failures: dict[tuple[str, str | None], tuple[int, int]] = {}
        #: Size in bytes of the outputs for which `reserve` has returned.
        self._reserved, self._released = 0, asyncio.Condition()
        #: Held by the one that is next, so that small ones do not pass a large one without end.
        self._turn = asyncio.Lock()

    def is_awaited(self, run: str, value: Value) -> bool:
        """Returns True if the last try to read this output has failed."""
        return (run, value.blob) in self._failures

    async def read(self, run: str, task: str, value: Value, max_wait: int = MAX_WAIT_MS) -> bytes:
        """Returns the bytes of an output. Raises OutputLost, and EvaluationFailed while a server
        that may have it is away, for at most `max_wait` ms."""
        if value.data is not None:
            return value.data
        assert value.blob is not None
        with self._reading(run, task, value.blob, max_wait):
            return b"".join([piece async for piece in self._blobs().open(value.blob)])

    async def read_end(
        self, run: str, task: str, value: Value, max_wait: int = MAX_WAIT_MS
    ) -> Trailer:
        """Like `read`, but reads only the trailer of a pickle."""
        if value.blob is None:
            return read_trailer(io.BytesIO(value.data or b""), with_outline=True)
        with self._reading(run, task, value.blob, max_wait):
            return await self._blobs().read_trailer(value.blob, with_outline=True)

    @contextmanager
    def _reading(self, run: str, task: str, hash: str, max_wait: int) -> Iterator[None]:
        try:
            yield
        except NotFound:
            raise OutputLost(describe_lost_output(run, task)) from None
        except GrampusError as error:
            text = f"the output of {task} cannot be read now: {error}"
            if isinstance(error, BucketUnavailable):
                max_wait = max(max_wait, MAX_BUCKET_WAIT_MS)
            if self._failing_for(run, hash) > max_wait:
                advice = f"when they are back: grampus run retry {run}"
                tried = f"tried for {max_wait // 60_000} minutes"
                raise OutputLost(f"{text}; {tried}; {advice}") from None
            raise EvaluationFailed(text) from error
        self._failures.pop((run, hash), None)

    @asynccontextmanager
    async def reserve(self, size: int) -> AsyncIterator[None]:
        """Waits until that many bytes can be in memory: together at most IN_MEMORY_LIMIT."""
        async with self._turn, self._released:
            await self._released.wait_for(lambda: self._reserved + size <= IN_MEMORY_LIMIT)
            self._reserved += size
        try:
            yield
        finally:
            self._reserved -= size
            async with self._released:
                self._released.notify_all()

    async def put(self, hash: str, data: bytes) -> None:
        """Stores an output as a blob. Raises NoQuorum."""

        async def pieces() -> AsyncIterator[bytes]:
            yield data

        await self._blobs().put(hash, pieces())

    def _failing_for(self, run: str, hash: str) -> int:
        """Records a failure. Returns for how many ms the blob could not be read."""
        now, key = self._clock.ticks(), (run, hash)
        # Nobody asks any more for a blob whose run was cancelled or deleted.
        self._failures = {k: f for k, f in self._failures.items() if now - f[1] <= _PAUSE_MS}
        first = self._failures.get(key, (now, now))[0]
        self._failures[key] = first, now
        return now - first
