"""Finds the dynamic workflow that is running. Every task imports this module, so it is small."""

from __future__ import annotations

from collections.abc import Callable, Iterable, Iterator, Mapping, Sequence
from contextlib import contextmanager
from contextvars import ContextVar
from datetime import UTC, datetime
from typing import Any, NoReturn, Protocol

from grampus.errors import UsageError
from grampus.sdk.dynamic.futures import Future
from grampus.sdk.tracing.refs import TraceError
from grampus.sdk.tracing.target import Target
from grampus.sdk.tracing.trace import current_trace

#: The positional and the keyword arguments of a call.
Given = tuple[Sequence[Any], Mapping[str, Any]]


class Calling(Protocol):
    """`Caller` documents these methods."""

    def call(self, target: Target, given: Given) -> Any: ...
    def submit(self, target: Target, given: Given) -> Future[Any]: ...
    def map(
        self, target: Target, items: Iterable[Any], call_with: Callable[[Any], Given]
    ) -> list[Any]: ...
    def check_options(self, name: str, options: Iterable[str]) -> None: ...
    def now(self) -> datetime: ...
    def sleep(self, ms: int) -> None: ...
    def refuse(self, text: str) -> NoReturn: ...


_current: ContextVar[Calling | None] = ContextVar("grampus_dynamic")
#: New threads don't inherit `_current`. They find the workflow here, which then refuses them.
_running: list[Calling | None] = [None]


def current_caller() -> Calling | None:
    """Returns None outside the function of a dynamic workflow."""
    return _current.get(_running[-1])


@contextmanager
def calling_through(caller: Calling | None) -> Iterator[None]:
    token = _current.set(caller)
    _running.append(caller)
    try:
        yield
    finally:
        del _running[-1 - _running[::-1].index(caller)]
        _current.reset(token)


def submit(target: Target, given: Given) -> Future[Any]:
    if (caller := current_caller()) is not None:
        return caller.submit(target, given)
    name = target.function.__name__
    text = f"{name}.submit() needs @workflow(dynamic=True)"
    if (trace := current_trace()) is None:
        raise UsageError(f"{text}. Elsewhere, call {name}(...)")
    text += f". In a graph, call {name}(...): tasks already run in parallel"
    raise TraceError(trace.add_problem(None, text))


def refuse_graph_task(kind: str) -> None:
    """Refuses a call such as `shell()` if a dynamic workflow makes it."""
    if (caller := current_caller()) is not None:
        text = (
            f"a dynamic workflow can't use {kind}(). Move it into a plain @workflow, and call that"
        )
        caller.refuse(text)


def now() -> datetime:
    """Returns the current time in UTC.

    Use it instead of `datetime.now()` in a dynamic workflow. Grampus records the time, so the
    function gets the same value when it is replayed.
    """
    if (trace := current_trace()) is not None:
        text = "in a graph, now() would be the time of publishing. Call it inside a task"
        trace.add_problem(None, f"{text}, or use @workflow(dynamic=True)")
    if (caller := current_caller()) is not None:
        return caller.now()
    return datetime.now(UTC)  # noqa: TID251
