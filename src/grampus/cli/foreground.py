"""Runs a node or worker in the foreground until a signal stops it."""

from __future__ import annotations

import asyncio
import atexit
import os
import signal
from collections.abc import Callable, Coroutine
from typing import Any

from grampus.cli.output import note
from grampus.config import Config, load_config
from grampus.system.process_log import write_counts


def print_hints(config: Config, url: str) -> None:
    """Prints the variable GRAMPUS_STATE if other commands need it to find this node, and a message
    if the configured certificate is not used. `url` is that of the API."""
    if load_config().state != config.state:
        note(f"other commands need the variable GRAMPUS_STATE={config.state} to find it")
    if config.tls_certificate is not None and url.startswith("http:"):
        note("the setting tls_certificate has no effect, because the API uses HTTP on this machine")


def run_node(main: Coroutine[Any, Any, None]) -> None:
    """Runs a node or a worker. If it fails, the error is the last line of its log."""
    try:
        asyncio.run(main)
    finally:
        write_counts()


def detach_event(is_set: bool) -> asyncio.Event:
    """Returns the event that leaves running tasks to the next start. `is_set` is `--detach`."""
    event = asyncio.Event()
    if is_set:
        event.set()
    return event


async def run_until_signal(
    process: Coroutine[Any, Any, None],
    *,
    detach: asyncio.Event,
    can_detach: bool = True,
    intercept: Callable[[int], bool] = lambda number: False,
) -> None:
    """Runs `process` until it ends or SIGINT, SIGTERM or SIGUSR1 arrives, which cancels it.

    Returns normally after a signal. SIGUSR1 also sets `detach`, which `process` has too. A signal
    for which `intercept` returns True cancels nothing."""
    me = asyncio.current_task()
    assert me is not None
    cancel = me.cancel
    stopped = False

    def stop(number: int) -> None:
        nonlocal stopped
        if stopped:
            why = "" if detach.is_set() else ": running tasks have their grace period to end"
            note(f"still stopping{why}")
            return
        if intercept(number):
            return
        stopped = True
        if number == signal.SIGUSR1 and can_detach:
            detach.set()
        cancel()
        note(
            "stopping: running tasks continue, and the next start takes them over"
            if detach.is_set()
            else "stopping: running tasks are asked to end"
        )

    loop = asyncio.get_running_loop()
    for number in (signal.SIGINT, signal.SIGTERM, signal.SIGUSR1):
        loop.add_signal_handler(number, stop, number)
    try:
        await process
    except asyncio.CancelledError:
        if not stopped:
            raise
    if stopped:
        note_stopped()


def note_stopped() -> None:
    """Says that the process has stopped, but only after its threads have ended: one of them may
    still wait for the disk."""
    atexit.register(note, "stopped")


def note_variables(config: Config) -> None:
    """Prints what tasks get of the environment of this process, where that may surprise."""
    from grampus.worker.staging.worker_variables import describe_variables

    for line in describe_variables(os.environ, config.pass_env):
        if config.gpus == "none" or "_VISIBLE_DEVICES=" not in line:  # Else each task gets its own.
            note(line)
