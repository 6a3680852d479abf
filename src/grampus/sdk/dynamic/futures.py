"""The future of a call in a dynamic workflow, and the exceptions that Grampus raises there."""

from __future__ import annotations

from collections.abc import Generator
from typing import Any, Generic, NoReturn, Protocol, TypeVar

from grampus.errors import GrampusError
from grampus.tasks.dynamic.arguments import reduce_future

R = TypeVar("R", covariant=True)


class TaskFailed(GrampusError):
    """A call in a dynamic workflow has failed without a Python exception.

    For example, it timed out, its process was killed, or it called a graph workflow that failed.
    """


class Cancelled(BaseException):
    """Raised in a dynamic workflow when its run is cancelled or times out.

    Like `KeyboardInterrupt`, it passes `except Exception`. Clean up in a `finally` block. An
    `async` workflow gets `asyncio.CancelledError` instead.
    """


class Owner(Protocol):
    def result_of(self, call: Any) -> Any: ...
    def suspend(self, call: Any) -> Generator[Any, None, None]: ...
    def refuse(self, text: str) -> NoReturn: ...


class Future(Generic[R]):
    """A call that runs in the background of a dynamic workflow, as returned by `submit()`.

        data = read.submit(path)
        model = fit.submit(data).result()

    Call `result()` or `await` the future to get its result. If you pass it to another task, that
    task gets the result directly, without a detour through the workflow function.
    """

    def __init__(self, owner: Owner, call: object, number: int = 0) -> None:
        self._owner, self._call, self._number = owner, call, number

    def result(self) -> R:
        """Waits for the call, and returns its result or raises its exception."""
        result: R = self._owner.result_of(self._call)
        return result

    def __await__(self) -> Generator[Any, None, R]:
        yield from self._owner.suspend(self._call)
        return self.result()

    def __reduce__(self) -> tuple[Any, ...]:
        return reduce_future(self._call)

    def __hash__(self) -> int:
        return self._number  # A set of futures must have the same order in a replay.

    def __repr__(self) -> str:
        return f"<future of {self._call}>"

    def __format__(self, spec: str) -> str:
        self._owner.refuse("a future can't be formatted. Use its result()")
