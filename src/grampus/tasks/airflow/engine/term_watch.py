"""Keeps an operator that was stopped from counting as a success, or from calling its callbacks.

Airflow handles TERM in every task, and carries on. The shim holds back the result of such a process
for half a second (`worker/process/interruption.py`), unless it catches URG too. So this process
does, and checks for itself whether TERM has arrived.

Only the servers know whether TERM means a failure, a retry or a cancellation. They have the next
try or the run's last task call the callback that fits, as for any task that was killed.
"""

from __future__ import annotations

import asyncio
import os
import signal
import sys
from collections.abc import Callable, Iterator
from contextlib import contextmanager, suppress

#: The process that is watched, the pipe with the numbers of its signals, and its `finish_output`.
_watch: tuple[int, int, Callable[[], None]] | None = None


@contextmanager
def ending_after_term(finish_output: Callable[[], None]) -> Iterator[None]:
    """If TERM arrives during the block, its handler runs, and TERM ends the process afterwards."""
    global _watch
    reading, writing = os.pipe2(os.O_NONBLOCK | os.O_CLOEXEC)
    signal.signal(signal.SIGURG, lambda *_: None)
    signal.set_wakeup_fd(writing, warn_on_full_buffer=False)
    # A pool of processes ends its children with TERM.
    os.register_at_fork(after_in_child=lambda: signal.set_wakeup_fd(-1))
    _watch = os.getpid(), reading, finish_output
    try:
        yield
    finally:
        signal.set_wakeup_fd(-1)
        end_if_terminated()
        _watch = None
        os.close(writing)
        os.close(reading)


def end_if_terminated() -> None:
    """Ends the process now if TERM has arrived."""
    if _watch is None or _watch[0] != os.getpid():
        return
    _, reading, finish_output = _watch
    with suppress(BlockingIOError):
        if signal.SIGTERM in os.read(reading, 65536):
            sys.stdout.flush()
            finish_output()
            signal.signal(signal.SIGTERM, signal.SIG_DFL)
            signal.raise_signal(signal.SIGTERM)


@contextmanager
def cancelling_on_term(prepare: Callable[[], None] = lambda: None) -> Iterator[None]:
    """Makes TERM cancel the current task of asyncio, whose own handlers would end the watch.
    The loop calls `prepare` first."""
    loop, waiting = asyncio.get_running_loop(), asyncio.current_task()
    assert waiting is not None

    def on_term(*_: object) -> None:
        loop.call_soon_threadsafe(prepare)
        loop.call_soon_threadsafe(waiting.cancel)

    before = signal.signal(signal.SIGTERM, on_term)
    try:
        yield
    finally:
        signal.signal(signal.SIGTERM, before)
