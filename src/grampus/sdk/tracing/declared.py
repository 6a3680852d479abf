"""Records the workflows and services that a file creates while it is imported, so that those made
in a loop or by a factory are found even if no variable holds them."""

from __future__ import annotations

import contextlib
import sys
from collections.abc import Iterator
from contextvars import ContextVar
from typing import Any, NamedTuple, TypeVar

T = TypeVar("T")


class Declared(NamedTuple):
    value: Any
    #: The variables of the module whose top-level code has created it, and the line of that code.
    namespace: dict[str, Any]
    line: int


_recorded: ContextVar[list[Declared] | None] = ContextVar("declared", default=None)


@contextlib.contextmanager
def recording() -> Iterator[list[Declared]]:
    recorded: list[Declared] = []
    token = _recorded.set(recorded)
    try:
        yield recorded
    finally:
        _recorded.reset(token)


def record(value: T) -> T:
    """Returns `value`, and adds it to the list of the `recording` around this call."""
    if (recorded := _recorded.get()) is not None:
        frame = sys._getframe()
        while frame.f_code.co_name != "<module>" and frame.f_back is not None:
            frame = frame.f_back
        recorded.append(Declared(value, frame.f_globals, frame.f_lineno))
    return value
