"""Lets work that takes long go on in the background, so that the work of other runs goes on too.

An output may have to come from another server, and a server may be slow to answer.
"""

from __future__ import annotations

import asyncio
from collections.abc import Callable, Collection, Coroutine
from typing import Any, TypeVar

from grampus.errors import GrampusError
from grampus.ledger.runs.flow_commands import DecideWaits

#: How long the other work waits for a piece of work, in seconds.
PATIENCE_S = 0.5
#: Maximum number of pieces of work in the background.
MAX_UNDER_WAY = 32
#: Why there is no result yet.
READING = "the outputs that it needs are still being read"
WAITING = "it waits until outputs for other tasks were read"
#: Run, index of the task or element, and revision of the event that opened the work.
WorkKey = tuple[str, int, int]
T = TypeVar("T")


class MustWait(Exception):
    """A reader has to wait for dates. The command begins that wait, in place of a decision."""

    def __init__(self, command: DecideWaits) -> None:
        self.command = command


class StillUnderWay(GrampusError):
    """The result of a piece of work is not there yet."""


class BackgroundWork:
    """Runs pieces of work, and keeps the results of slow ones until they are asked for again.

    Use it as a context, whose end also ends the work."""

    def __init__(self, on_done: Callable[[WorkKey], None]) -> None:
        """`on_done` is called when a piece of work has ended for which StillUnderWay was raised."""
        self._on_done = on_done
        self._group = asyncio.TaskGroup()
        #: By the key of the work and the number of its part. They return their errors, so that an
        #: error does not end the others.
        self._tasks: dict[tuple[WorkKey, int], asyncio.Task[Any]] = {}

    async def __aenter__(self) -> None:
        self._group = asyncio.TaskGroup()
        await self._group.__aenter__()

    async def __aexit__(self, *error: object) -> None:
        tasks, self._tasks = self._tasks, {}
        for task in tasks.values():
            task.cancel()
        # An error of the caller passes through as it is, and not as part of an `ExceptionGroup`.
        await self._group.__aexit__(None, None, None)

    async def result(
        self, key: WorkKey, part: int, start: Callable[[], Coroutine[Any, Any, T]]
    ) -> T:
        """Returns the result of a part of a piece of work, or raises its error. The first call
        starts it. Raises StillUnderWay if it has not ended after PATIENCE_S seconds."""
        task: asyncio.Task[T | Exception] | None = self._tasks.get((key, part))
        if task is None:
            if len(self._tasks) >= MAX_UNDER_WAY:
                raise StillUnderWay(WAITING)
            task = self._tasks[key, part] = self._group.create_task(_caught(start()))
            await asyncio.wait({task}, timeout=PATIENCE_S)
            if not task.done():
                task.add_done_callback(lambda _: self._on_done(key))
        if not task.done():
            raise StillUnderWay(READING)
        del self._tasks[key, part]
        if isinstance(found := task.result(), Exception):
            raise found
        return found

    def drop(self, closed: Collection[WorkKey]) -> None:
        """Ends work that nobody needs any more."""
        for each in [each for each in self._tasks if each[0] in closed]:
            self._tasks.pop(each).cancel()


async def _caught(work: Coroutine[Any, Any, T]) -> T | Exception:
    """Returns the result or the error."""
    try:
        return await work
    except Exception as error:
        return error
