"""Carries `--strict`, which refuses values that are frozen at publishing, to the tracer."""

from __future__ import annotations

import contextlib
from collections.abc import Iterator
from contextvars import ContextVar

_is_strict: ContextVar[bool] = ContextVar("grampus_strict", default=False)


@contextlib.contextmanager
def tracing_with(*, strict: bool) -> Iterator[None]:
    """Applies to the workflows that are traced within the block."""
    token = _is_strict.set(strict)
    try:
        yield
    finally:
        _is_strict.reset(token)


def is_strict() -> bool:
    return _is_strict.get()
