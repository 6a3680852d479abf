"""Reads the parts of an object concurrently, and uses them in order."""

from __future__ import annotations

import asyncio
from collections import deque
from collections.abc import Awaitable, Callable, Iterable
from itertools import islice
from typing import TypeVar

T = TypeVar("T")


async def read_ahead(
    offsets: Iterable[int],
    read: Callable[[int], Awaitable[T]],
    use: Callable[[int, T], Awaitable[None]],
    window: int,
) -> None:
    """At most `window` parts are begun and not yet used. It raises an error only after using the
    parts before it, so the next try continues there."""

    async def outcome(offset: int) -> T | Exception:
        try:
            return await read(offset)
        except Exception as error:
            return error

    async with asyncio.TaskGroup() as group:
        reads = ((offset, group.create_task(outcome(offset))) for offset in offsets)
        begun = deque(islice(reads, window))
        try:
            while begun:
                offset, task = begun.popleft()
                if isinstance(part := await task, Exception):
                    raise part
                await use(offset, part)
                begun.extend(islice(reads, 1))
            return
        except Exception as error:
            failure = error  # The group would wrap it.
            for _, task in begun:
                task.cancel()
    raise failure
