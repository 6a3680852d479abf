"""Runs the blocking work on a copy in a thread, which can call back into the event loop."""

from __future__ import annotations

import asyncio
import concurrent.futures
import threading
import time
from collections import deque
from collections.abc import Callable, Coroutine
from contextlib import suppress
from contextvars import copy_context
from typing import Any, TypeVar

from grampus.datasets.progress import Step
from grampus.domain.scalars.size import describe_size
from grampus.worker.datasets.copies import Copy

T = TypeVar("T")

#: The time before the first report of progress, and between two, in seconds.
REPORT_INTERVAL_S = 1.0
_POLL_S = 0.2
_VERBS = {"listing": "listed", "reading": "checked", "storing": "uploaded", "fetching": "fetched"}


class _Abandoned(Exception):
    """Nobody waits for the work any more."""


class CopyThread:
    """It has a thread of its own. In the loop's pool, it could wait for a transfer that needs the
    very thread it occupies."""

    def __init__(self, copy: Copy, on_progress: Callable[[str], None]) -> None:
        """`on_progress` is called on the event loop, with a text for `run explain`."""
        self._copy, self._on_progress = copy, on_progress
        self._loop = asyncio.get_running_loop()
        self._is_abandoned = False
        self._started = deque[concurrent.futures.Future[None]]()
        self._report_at = time.monotonic() + REPORT_INTERVAL_S

    async def run(self, work: Callable[[], T]) -> T:
        """If this is cancelled, the work ends at its next `progress` or `call`. The copy isn't
        free before that."""
        outcome = concurrent.futures.Future[T]()
        outcome.set_running_or_notify_cancel()

        def on_ended() -> None:
            self._copy.threads -= 1

        def main() -> None:
            try:
                try:
                    result = work()
                    self.wait_for_started()
                finally:
                    for future in self._started:
                        future.cancel()
                    with suppress(RuntimeError):  # The loop is closed.
                        self._loop.call_soon_threadsafe(on_ended)
            except BaseException as error:
                outcome.set_exception(error)
            else:
                outcome.set_result(result)

        # With the context, its transfers count for the attempt (`staging.transfer_meter`).
        threading.Thread(
            target=copy_context().run, args=[main], name="dataset", daemon=True
        ).start()
        self._copy.threads += 1
        try:
            return await asyncio.wrap_future(outcome)
        finally:
            self._is_abandoned = True

    def call(self, coroutine: Coroutine[Any, Any, T]) -> T:
        """Called in the thread. Waits for a coroutine."""
        return self._wait(asyncio.run_coroutine_threadsafe(coroutine, self._loop))

    def start(self, coroutine: Coroutine[Any, Any, None]) -> None:
        """Called in the thread. The work doesn't end before the coroutine does."""
        self._started.append(asyncio.run_coroutine_threadsafe(coroutine, self._loop))

    def wait_for_started(self, leaving: int = 0) -> None:
        """Called in the thread. Raises their errors."""
        while len(self._started) > leaving:
            self._wait(self._started.popleft())

    def _wait(self, future: concurrent.futures.Future[T]) -> T:
        while not concurrent.futures.wait([future], _POLL_S).done:
            if self._is_abandoned:
                future.cancel()
                raise _Abandoned
        return future.result()

    def progress(self, step: Step, done: int, total: int) -> None:
        """Called in the thread. It is a `datasets.progress.Progress`."""
        if self._is_abandoned:
            raise _Abandoned
        if (now := time.monotonic()) >= self._report_at:
            self._report_at = now + REPORT_INTERVAL_S
            self._loop.call_soon_threadsafe(self._report, step, done, total)

    def _report(self, step: Step, done: int, total: int) -> None:
        amount = f"{describe_size(done)} of {describe_size(total)}" if total else f"{done:,} files"
        if not self._is_abandoned:
            self._on_progress(f"dataset {self._copy.record.dataset}: {_VERBS[step]} {amount}")
