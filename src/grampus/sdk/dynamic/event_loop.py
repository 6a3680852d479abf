"""An asyncio event loop whose only sources of events are calls and recorded timers.

asyncio runs ready callbacks in a fixed order, and asks its selector when there are none. This
selector then delivers one outcome, so a replay schedules all coroutines in the same way.
"""

from __future__ import annotations

import asyncio
import math
import selectors
from collections.abc import Callable, Coroutine, Generator, Iterable, Iterator
from contextlib import contextmanager, suppress
from itertools import count
from typing import Any, NoReturn

from grampus.sdk.dynamic.driver import Driver, Pending
from grampus.sdk.dynamic.futures import Future

Refuse = Callable[[str], NoReturn]
_NOT_RECORDED = "can't be replayed in a workflow function. Move this into a task"


class _Selector(selectors.SelectSelector):
    def __init__(self, driver: Driver, refuse: Refuse) -> None:
        super().__init__()
        self._driver, self._refuse = driver, refuse

    def register(self, fileobj: Any, events: int, data: Any = None) -> selectors.SelectorKey:
        if self.get_map():  # The first one is the loop's own wake-up socket.
            self._refuse(f"network and pipe I/O {_NOT_RECORDED}")
        return super().register(fileobj, events, data)

    def select(self, timeout: float | None = None) -> list[Any]:
        if timeout != 0:
            if self._driver.is_idle:
                self._refuse("the workflow function waits, but no call or timer can wake it")
            self._driver.advance()
        return []


class _Task(asyncio.Task[Any]):
    """asyncio keeps tasks in sets, such as the results of `wait`. A replay needs the same order."""

    def __init__(self, number: int, *args: Any, **kwargs: Any) -> None:
        self._number = number
        super().__init__(*args, **kwargs)

    def __hash__(self) -> int:
        return self._number

    def cancel(self, msg: Any = None) -> bool:
        """A wait that is cancelled before it has begun, as by `wait_for(future, 0)`, cancels its
        call too."""
        wrapper: Any = self.get_coro()
        frame = getattr(wrapper, "cr_frame", None) or getattr(wrapper, "gi_frame", None)
        if frame is not None and frame.f_code.co_name == "_wrap_awaitable":
            if isinstance(future := frame.f_locals.get("awaitable"), Future):
                _stop(self.get_loop(), future._call)
        return super().cancel(msg)


class _CallEnded(asyncio.Future[None]):
    """Completes when a call has ended. Cancelling it cancels the call."""

    def __init__(self, call: Pending) -> None:
        super().__init__()
        self._call = call
        call.callbacks.append(lambda _: None if self.done() else self.set_result(None))

    def cancel(self, msg: Any = None) -> bool:
        _stop(self.get_loop(), self._call)
        return super().cancel(msg)


def _stop(loop: asyncio.AbstractEventLoop, call: object) -> None:
    assert isinstance(loop, _Loop)
    assert isinstance(call, Pending)
    if call.outcome is None and call.number is not None and loop._driver.waits_for_cancelled():
        loop._driver.cancel_before_next_calls(call)


@contextmanager
def _patient_gather() -> Iterator[None]:
    """Makes a cancelled `gather` end with its last child. asyncio ends it with the first."""
    names = vars(asyncio.tasks)
    original: Any = names["_GatheringFuture"]

    class Gathering(original):  # type: ignore[misc]
        first: BaseException | None = None

        def set_exception(self, error: BaseException) -> None:
            self.first, loop = self.first or error, self.get_loop()
            is_early = self._cancel_requested and not all(each.done() for each in self._children)
            if not (is_early and isinstance(loop, _Loop) and loop._driver.waits_for_cancelled()):
                super().set_exception(self.first)

    names["_GatheringFuture"] = Gathering
    try:
        yield
    finally:
        names["_GatheringFuture"] = original


@contextmanager
def _ordered_as_completed() -> Iterator[None]:
    """`asyncio.as_completed` starts coroutines in the order of their addresses, unless it gets
    tasks."""
    original = asyncio.as_completed

    def as_completed(fs: Iterable[Any], **options: Any) -> Any:
        tasks = [asyncio.ensure_future(each) for each in dict.fromkeys(fs)]  # noqa: TID251
        return original(tasks, **options)

    asyncio.as_completed = as_completed
    try:
        yield
    finally:
        asyncio.as_completed = original


class _Loop(asyncio.SelectorEventLoop):
    def __init__(
        self, driver: Driver, start_timer: Callable[[int], Pending], refuse: Refuse
    ) -> None:
        super().__init__(_Selector(driver, refuse))
        self._driver, self._start_timer, self._refuse = driver, start_timer, refuse
        numbers = count()
        self.set_task_factory(
            lambda loop, coro, **more: _Task(next(numbers), coro, loop=loop, **more)
        )
        #: By the id of their handle, because handles compare equal by time and callback.
        self._timers: dict[int, Pending] = {}

    def call_at(  # type: ignore[override]
        self, when: float, callback: Any, *args: Any, context: Any = None
    ) -> asyncio.TimerHandle:
        return self.call_later(when - self.time(), callback, *args, context=context)

    def call_later(  # type: ignore[override]
        self, delay: float, callback: Any, *args: Any, context: Any = None
    ) -> asyncio.TimerHandle:
        handle = asyncio.TimerHandle(self.time() + delay, callback, args, self, context)
        if delay == math.inf:
            return handle

        def fire() -> None:
            if self._timers.pop(id(handle), None) is not None:
                callback(*args)

        def on_end(timer: Pending) -> None:
            if not timer.has_failed and not self.is_closed():
                self.call_soon(fire, context=context)

        timer = self._timers[id(handle)] = self._start_timer(math.ceil(delay * 1000))
        timer.callbacks.append(on_end)
        return handle

    def _timer_handle_cancelled(self, handle: asyncio.TimerHandle) -> None:
        if (timer := self._timers.pop(id(handle), None)) is not None:
            self._driver.cancel(timer)

    def run_in_executor(self, *args: Any, **kwargs: Any) -> NoReturn:  # type: ignore[override]
        self._refuse(f"threads and network I/O {_NOT_RECORDED}, and await its submit()")

    def call_exception_handler(self, context: dict[str, Any]) -> None:
        if self._driver.replay.halted is None:
            super().call_exception_handler(context)

    def close(self) -> None:
        for timer in self._timers.values():
            self._driver.cancel(timer)
        super().close()


def run_coroutine(
    main: Coroutine[Any, Any, Any],
    driver: Driver,
    start_timer: Callable[[int], Pending],
    refuse: Refuse,
) -> Any:
    """Does what `asyncio.run` does. The run's cancellation cancels `main`."""
    with (
        _ordered_as_completed(),
        _patient_gather(),
        asyncio.Runner(loop_factory=lambda: _Loop(driver, start_timer, refuse)) as runner,
    ):
        loop = runner.get_loop()
        task = loop.create_task(main)

        def interrupt() -> None:
            blocked = asyncio.current_task(loop)  # It is within a call that it didn't await.
            if blocked is not task:
                task.cancel()
            if blocked is not None:
                raise asyncio.CancelledError

        driver.interrupt = interrupt
        try:
            return loop.run_until_complete(task)
        except asyncio.CancelledError:
            if driver.cancellation is not None:
                driver.raise_cancelled()
            raise


def suspend(driver: Driver, call: Pending, refuse: Refuse) -> Generator[Any, None, None]:
    """Lets other coroutines run until a call has ended. Cancelling the wait cancels the call, and
    takes effect once that has ended."""
    loop = asyncio.get_running_loop()
    if not isinstance(loop, _Loop):
        refuse("declare the workflow with `async def`, and use `await` instead of asyncio.run()")
    if call.outcome is None:
        try:
            yield from _CallEnded(call)
        except asyncio.CancelledError:
            driver.cancel(call)
            while call.outcome is None and driver.waits_for_cancelled():
                with suppress(asyncio.CancelledError):
                    yield from _CallEnded(call)
            raise
