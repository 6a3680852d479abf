"""Implements `--timeout` for the commands that wait."""

from __future__ import annotations

import signal
from collections.abc import Iterator
from contextlib import contextmanager
from types import FrameType
from typing import Annotated

import typer

from grampus.cli.times import parse_timeout
from grampus.errors import UsageError
from grampus.system.portable import IS_WINDOWS

WaitTimeout = Annotated[
    str | None,
    typer.Option(
        "--timeout",
        metavar="TIME",
        help="Stop waiting after this time, in seconds or as 10m or 1h30m, and exit with 130. The"
        " work continues (default: no limit).",
    ),
]


class TimeoutReached(BaseException):
    """Raised when the timeout has passed. Like KeyboardInterrupt, it can be raised at any point."""


def wait_limit(timeout: str | None, wait: bool = True, option: str = "--wait") -> int | None:
    """Returns `--timeout` in ms, or None without it. `wait` is the value of `option`, which makes
    the command wait. Raises UsageError or InvalidInput, so call it before anything is changed."""
    if timeout is None:
        return None
    if not wait:
        raise UsageError(
            f"--timeout needs {option}: it limits how long this command waits, not how long tasks"
            " may run"
        )
    return parse_timeout(timeout)


@contextmanager
def deadline(ms: int | None) -> Iterator[None]:
    """Raises TimeoutReached inside the block after `ms` milliseconds. Only for the main thread."""
    if ms is None:
        yield
        return
    if IS_WINDOWS:
        with _without_alarm(ms):
            yield
        return

    def on_alarm(number: int, frame: FrameType | None) -> None:
        raise TimeoutReached

    before = signal.signal(signal.SIGALRM, on_alarm)
    try:
        signal.setitimer(signal.ITIMER_REAL, max(ms, 1) / 1000)
        yield
    finally:
        signal.setitimer(signal.ITIMER_REAL, 0)
        signal.signal(signal.SIGALRM, before)


@contextmanager
def _without_alarm(ms: int) -> Iterator[None]:
    """Uses a signal that Windows has. It takes effect when the current read or sleep has ended."""
    import threading

    def on_signal(number: int, frame: FrameType | None) -> None:
        raise TimeoutReached

    before = signal.signal(signal.SIGTERM, on_signal)
    timer = threading.Timer(ms / 1000, signal.raise_signal, [signal.SIGTERM])
    try:
        timer.start()
        yield
    finally:
        timer.cancel()
        timer.join()
        signal.signal(signal.SIGTERM, before)
