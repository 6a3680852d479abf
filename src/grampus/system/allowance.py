"""Stops work that turns out to be too large for a server's own process.

Costs are estimates in microseconds. They follow from sizes and not from a clock, so the same
request always runs in the same place. `api.offloading` starts the work again elsewhere.
"""

from __future__ import annotations

import asyncio
import math
from collections.abc import Iterator
from contextlib import contextmanager, suppress
from contextvars import ContextVar

#: The cost of a byte that Python code looks at, and of one that only a compiled decoder reads.
JSON_BYTE, DECODED_BYTE = 0.1, 0.02
#: The cost of an item in a response.
ITEM = 20


class TooHeavy(Exception):
    """The work has used up its allowance."""


class Allowance:
    def __init__(self, cost: float) -> None:
        self.left = cost
        self.task = asyncio.current_task()

    def spend(self, cost: float) -> None:
        self.left -= cost
        if self.left < 0:
            raise TooHeavy


_CURRENT: ContextVar[Allowance | None] = ContextVar("grampus_allowance", default=None)


@contextmanager
def allowing(cost: float) -> Iterator[None]:
    """Applies to the current task, its queries, and what it passes to `asyncio.to_thread`."""
    token = _CURRENT.set(Allowance(cost))
    try:
        yield
    finally:
        lift_allowance()
        _CURRENT.reset(token)


def current_allowance() -> Allowance | None:
    if (allowance := _CURRENT.get()) is None or allowance.left == math.inf:
        return None
    with suppress(RuntimeError):  # This thread has no loop.
        if asyncio.current_task() is not allowance.task:
            return None  # A task that has inherited it may serve other requests too.
    return allowance


def spend(cost: float) -> None:
    """Call it before work that doesn't grow with what queries return. Raises TooHeavy."""
    if allowance := current_allowance():
        allowance.spend(cost)


def extend_allowance(cost: float) -> None:
    """For a page that shouldn't wait for a work process to start. Its work has to be in queries,
    which don't run on the loop."""
    if allowance := current_allowance():
        allowance.left += cost


@contextmanager
def extra_allowance(cost: float) -> Iterator[None]:
    """Like `extend_allowance`, for one part of a query. What that part leaves over expires."""
    allowance = current_allowance()
    before = allowance.left if allowance else 0
    extend_allowance(cost)
    yield
    if allowance:
        allowance.left = min(allowance.left, before)


def lift_allowance() -> None:
    """Call it before an effect, after which the work must not start again."""
    if allowance := _CURRENT.get():
        allowance.left = math.inf
