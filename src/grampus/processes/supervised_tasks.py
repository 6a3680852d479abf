"""Runs the components of a process concurrently. The first failure ends the process in order.

A component that fails does not cancel the others. Its error is kept, and the owner of the tasks
then closes everything in the order of a normal stop. Later failures are logged only if they are
bugs. Background work does not count: it starts again after an unexpected exception.
"""

from __future__ import annotations

import asyncio
import logging
from collections.abc import Awaitable, Callable, Coroutine
from typing import Any, NoReturn

from grampus.consensus.interfaces import Stopped
from grampus.errors import GrampusError
from grampus.storage.sqlite import StorageFailed
from grampus.system.side_work import keep_running

log = logging.getLogger("grampus.parts")


class SupervisedTasks:
    """Tasks in `group`, one per component. `reason` may replace the error of a failed task by its
    cause."""

    def __init__(
        self,
        group: asyncio.TaskGroup,
        reason: Callable[[Exception], Exception] = lambda error: error,
    ) -> None:
        self._group = group
        self._reason = reason
        #: Set after the first failure, whose error is in `failure`.
        self.failed = asyncio.Event()
        self.failure: Exception | None = None

    def start(self, *works: Coroutine[Any, Any, None]) -> list[asyncio.Task[None]]:
        return [self._start(work) for work in works]

    def _start(self, work: Coroutine[Any, Any, None]) -> asyncio.Task[None]:
        task = self._group.create_task(self._run(work))
        task.add_done_callback(lambda _: work.close())  # It may be cancelled before its first step.
        return task

    async def _run(self, work: Coroutine[Any, Any, None]) -> None:
        try:
            await work
        except Exception as failure:
            error = self._reason(failure)
            if self.failure is None:
                self.failure = error
                self.failed.set()
            elif error is not self.failure and _is_bug(error):
                log.exception("another component failed after the first failure")

    async def wait_for_failure(self) -> NoReturn:
        """Waits for the first failure and raises its error."""
        await self.failed.wait()
        assert self.failure is not None
        raise self.failure


def _is_bug(error: Exception) -> bool:
    if isinstance(error, ExceptionGroup):
        return any(map(_is_bug, error.exceptions))
    return not isinstance(error, GrampusError)


async def in_background(what: str, start: Callable[[], Awaitable[None]]) -> None:
    """Runs work that may end the process only if the log or the ledger has failed."""
    await keep_running(what, start, (Stopped, StorageFailed))


def clear_cancellation() -> None:
    """Marks the cancellation of the current task as handled, so that it can still wait.

    Call it before the first `await` of an orderly stop after a cancel. Until Python 3.11.3,
    `asyncio.timeout` in a task with an open cancellation raises CancelledError, which would skip
    the rest of the stop."""
    task = asyncio.current_task()
    while task is not None and task.cancelling():
        task.uncancel()
