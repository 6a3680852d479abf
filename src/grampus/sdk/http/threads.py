"""Lets asyncio programs wait for the client's blocking calls.

Each call gets a daemon thread. In the event loop's executor, a few long waits would starve all
other calls, and keep the program from exiting.
"""

from __future__ import annotations

import threading
from abc import ABC, abstractmethod
from collections.abc import Callable
from typing import TYPE_CHECKING, Self, TypeVar

if TYPE_CHECKING:
    from concurrent.futures import Future

T = TypeVar("T")


def start_thread(call: Callable[[], T]) -> Future[T]:
    """Starts the call. Its future cannot be cancelled, so its result is never dropped."""
    from concurrent.futures import Future

    future = Future[T]()
    future.set_running_or_notify_cancel()

    def run() -> None:
        try:
            future.set_result(call())
        except BaseException as error:
            future.set_exception(error)

    threading.Thread(target=run, name="grampus-call", daemon=True).start()
    return future


async def result_of(future: Future[T]) -> T:
    import asyncio  # Most commands never need it, and it is slow to import.

    return await asyncio.wrap_future(future)


async def in_thread(call: Callable[[], T]) -> T:
    return await result_of(start_thread(call))


class Closable(ABC):
    """Something that ends with its `with` or `async with` block."""

    @abstractmethod
    def close(self) -> None: ...

    async def aclose(self) -> None:
        """Like `close`, for asyncio."""
        await in_thread(self.close)

    def __enter__(self) -> Self:
        return self

    def __exit__(self, *_: object) -> None:
        self.close()

    async def __aenter__(self) -> Self:
        return self

    async def __aexit__(self, *error: object) -> None:
        await in_thread(lambda: self.__exit__(*error))
