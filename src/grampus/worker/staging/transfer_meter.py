"""Measures what an attempt fetches and uploads, and reports the progress.

A transfer counts for the attempt whose background task makes it, so nobody passes a meter around.
"""

from __future__ import annotations

import time
from collections.abc import Callable, Iterator
from contextlib import contextmanager
from contextvars import ContextVar

from grampus.domain.scalars.size import describe_size
from grampus.domain.training.outcome import Transfers

#: The time before the first report of progress, and between two.
REPORT_INTERVAL_S = 2.0


class _Blobs:
    """Those that travel in one direction. Bytes that are sent again count once."""

    def __init__(self) -> None:
        self._positions: dict[str, int] = {}
        self.done = self._total = 0

    def advance(self, hash: str, position: int, size: int) -> None:
        if hash not in self._positions:
            self._positions[hash] = 0
            self._total += size
        step = max(min(position, size) - self._positions[hash], 0)
        self._positions[hash] += step
        self.done += step

    def describe(self) -> str:
        """Only the sizes of blobs that have begun are known."""
        of = "of" if len(self._positions) == 1 else "of at least"
        return f"{describe_size(self.done)} {of} {describe_size(self._total)}"


class Meter:
    """Counts the transfers within its `with` block."""

    def __init__(self, say: Callable[[str], None], said: Callable[[], str]) -> None:
        """`say` sets the text of what the attempt waits for, and `said` returns it."""
        self._say, self._said, self._last_text = say, said, ""
        self.fetched, self.uploaded = _Blobs(), _Blobs()
        self._began = self._reported_at = self._fetching_since = time.monotonic()
        self._fetches, self._fetch_s = 0, 0.0

    def __enter__(self) -> Meter:
        self._token = _CURRENT.set(self)
        return self

    def __exit__(self, *_: object) -> None:
        _CURRENT.reset(self._token)
        self._say = lambda text: None  # A task that began in the block may outlast it.

    def result(self) -> Transfers | None:
        if not (self.fetched.done or self._fetch_s or self.uploaded.done):
            return None
        # Packing and hashing alternate with the uploads, and belong to their cost.
        upload_s = time.monotonic() - self._began - self._fetch_s if self.uploaded.done else 0
        return Transfers(
            self.fetched.done, int(1000 * self._fetch_s), self.uploaded.done, int(1000 * upload_s)
        )

    def count_fetches(self, change: int) -> None:
        """Time in which several blobs travel counts once."""
        now = time.monotonic()
        if self._fetches:
            self._fetch_s += now - self._fetching_since
        self._fetches, self._fetching_since = self._fetches + change, now

    def report(self, what: str, blobs: _Blobs) -> None:
        if (now := time.monotonic()) - self._reported_at >= REPORT_INTERVAL_S:
            # A dataset reports its own progress, and knows its whole size.
            if self._said() == self._last_text:
                self._say(f"{what}: {blobs.describe()}")
            self._reported_at, self._last_text = now, self._said()


_CURRENT = ContextVar[Meter | None]("meter", default=None)


@contextmanager
def fetching() -> Iterator[None]:
    """Counts the time of the block."""
    if meter := _CURRENT.get():
        meter.count_fetches(+1)
    try:
        yield
    finally:
        if meter:
            meter.count_fetches(-1)


def note_fetched(hash: str, size: int, position: int) -> None:
    if meter := _CURRENT.get():
        meter.fetched.advance(hash, position, size)
        meter.report("its data is being fetched", meter.fetched)


def note_uploaded(hash: str, size: int, position: int) -> None:
    if meter := _CURRENT.get():
        meter.uploaded.advance(hash, position, size)
        meter.report("its output is being uploaded", meter.uploaded)
