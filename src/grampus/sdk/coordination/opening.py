"""Opens a recipe from asyncio. A caller that is cancelled leaves nothing open."""

from __future__ import annotations

import asyncio
import inspect
from collections.abc import Callable, Generator
from concurrent.futures import CancelledError, Future
from contextlib import suppress
from types import TracebackType
from typing import Any, Generic, NoReturn, TypeVar

from grampus.errors import LockLost
from grampus.sdk.http.threads import Closable, in_thread, result_of, start_thread
from grampus.sdk.sessions import Lock

C = TypeVar("C", bound=Closable)
L = TypeVar("L", bound=Lock)


class Opening(Generic[C]):
    """Await it, or use it in `async with`."""

    def __init__(self, open: Callable[[], C], cancel: Callable[[], None] = lambda: None) -> None:
        """`cancel` makes a blocked `open` return or raise soon."""
        self._open, self._cancel = open, cancel

    def __await__(self) -> Generator[Any, None, C]:
        return self._result().__await__()

    def __aiter__(self) -> NoReturn:
        raise TypeError("start it before you iterate: use `async with ... as items`, or await it")

    async def __aenter__(self) -> C:
        self._opened = await self
        return self._opened

    async def __aexit__(
        self,
        kind: type[BaseException] | None,
        error: BaseException | None,
        trace: TracebackType | None,
    ) -> None:
        await self._opened.__aexit__(kind, error, trace)

    async def _result(self) -> C:
        future = start_thread(self._open)
        try:
            return await result_of(future)
        except asyncio.CancelledError:
            future.add_done_callback(_close_result)
            await in_thread(self._cancel)
            raise


def _close_result(future: Future[C]) -> None:
    if future.exception() is None:
        start_thread(future.result().close)


class Acquiring(Opening[L]):
    """Opens a lock whose loss cancels the `async with` block, as a timeout would."""

    async def __aenter__(self) -> L:
        lock = await super().__aenter__()
        self._scope = await asyncio.timeout(None).__aenter__()
        self._is_inside = True
        loop = asyncio.get_running_loop()
        lock.session.on_lost(lambda: loop.call_soon_threadsafe(self._interrupt))
        return lock

    def _interrupt(self) -> None:
        if self._is_inside:
            self._scope.reschedule(0)

    async def __aexit__(
        self,
        kind: type[BaseException] | None,
        error: BaseException | None,
        trace: TracebackType | None,
    ) -> None:
        self._is_inside = False
        lock = self._opened
        is_lost = error is None and lock.session.lost
        try:
            await self._scope.__aexit__(kind, error, trace)
        except TimeoutError:
            is_lost = True
        finally:
            await lock.aclose()
        if is_lost:
            raise LockLost(lock._describe_loss()) from None


def on_loop(callback: Callable[..., object] | None) -> Callable[..., None] | None:
    """Returns a function for other threads, which runs `callback` on the current event loop and
    waits for it. So the calls keep their order, and cannot pile up."""
    if callback is None:
        return None
    loop = asyncio.get_running_loop()

    async def run(arguments: tuple[object, ...]) -> None:
        result = callback(*arguments)
        if inspect.isawaitable(result):
            await result

    def call(*arguments: object) -> None:
        if not loop.is_closed():
            with suppress(CancelledError):  # The loop is ending.
                asyncio.run_coroutine_threadsafe(run(arguments), loop).result()

    return call
