"""Calls the user's functions from the client's threads."""

from __future__ import annotations

import logging
from collections.abc import Callable
from typing import ParamSpec

P = ParamSpec("P")
log = logging.getLogger("grampus.kv")


def check_callback(callback: object) -> None:
    """Raises TypeError for a callback that a thread would call without any effect."""
    import inspect

    if inspect.iscoroutinefunction(callback):
        raise TypeError("an async callback needs an event loop: use client.aio.kv")


def call_back(callback: Callable[P, object] | None, *args: P.args, **kwargs: P.kwargs) -> None:
    """Calls the user's function. Its exception is logged, so that the recipe keeps running."""
    try:
        if callback is not None:
            callback(*args, **kwargs)
    except SystemExit:
        log.error(
            "sys.exit() in the callback %r cannot end the program, because it runs in another"
            " thread: set a threading.Event that the main thread waits for", callback,
        )  # fmt: skip
    except Exception:
        log.exception("the callback %r has failed", callback)
