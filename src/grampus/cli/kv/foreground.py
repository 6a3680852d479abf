"""Runs a command, or waits for a signal, while a lock or a registration is held."""

from __future__ import annotations

import os
import signal
import subprocess
import time
from collections.abc import Callable, Iterator, Sequence
from contextlib import contextmanager
from types import FrameType

from grampus.errors import UsageError
from grampus.system.portable import IS_LINUX, IS_WINDOWS
from grampus.system.syscalls import parent_death_hook

#: How often the lock and the command are checked.
POLL_INTERVAL_S = 0.05


#: Signals that end this process. SIGHUP comes when its terminal is closed.
_SIGNALS = (signal.SIGINT, signal.SIGTERM, *(() if IS_WINDOWS else (signal.SIGHUP,)))


def until_signal(report: Callable[[], None], check: Callable[[], None] = lambda: None) -> None:
    """Calls `report`, and then `check` again and again until a signal arrives.

    The signal handlers are set before the report, because its reader may send a signal
    immediately."""
    received: list[int] = []
    with _handling_signals(received.append):
        report()
        while not received:
            check()
            time.sleep(POLL_INTERVAL_S)


@contextmanager
def running(
    command: Sequence[str],
    variables: dict[str, str],
    *,
    dies_with_us: bool = False,
    send: Callable[[subprocess.Popen[bytes], int], None] = subprocess.Popen.send_signal,
) -> Iterator[subprocess.Popen[bytes]]:
    """Starts the command, and passes signals on to it during the block.

    `dies_with_us`: on Linux, the command is killed if this process is.
    `send`: passes a signal on to the command."""
    prepare = parent_death_hook() if dies_with_us and IS_LINUX else None
    process: subprocess.Popen[bytes] | None = None
    early: list[int] = []

    def pass_on(number: int) -> None:
        if process is None:
            early.append(number)
        elif number != signal.SIGINT:  # The terminal sends Ctrl-C to the command too.
            send(process, number)

    with _handling_signals(pass_on):
        try:
            process = subprocess.Popen(
                list(command), env=os.environ | variables, preexec_fn=prepare
            )
        except OSError as error:
            why = error.strerror or error
            raise UsageError(f"{command[0]} cannot be started: {why}") from None
        for number in early:
            send(process, number)
        yield process


def exit_code(process: subprocess.Popen[bytes]) -> int:
    """Waits for the process. Returns its exit code, or 128 plus the signal that ended it."""
    code = process.wait()
    return 128 - code if code < 0 else code


@contextmanager
def _handling_signals(received: Callable[[int], None]) -> Iterator[None]:
    """Calls `received` with the number of each signal that arrives inside the block, instead of
    ending this process."""

    def handle(number: int, frame: FrameType | None) -> None:
        received(number)

    before = {number: signal.signal(number, handle) for number in _SIGNALS}
    try:
        yield
    finally:
        for number, handler in before.items():
            signal.signal(number, handler)
