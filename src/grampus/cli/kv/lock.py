"""`grampus kv lock`: holds a lock while a command runs, or until Ctrl-C.

Rule: the command ends before another client can get the lock. If no keep-alive of the session was
confirmed for 60 % of its time to live, the command gets SIGTERM, and at 80 % SIGKILL. Processes
that the command has started are not ended: the fencing token protects against them.
"""

from __future__ import annotations

import os
import signal
import subprocess
import time
from collections.abc import Callable, Iterator, Sequence
from contextlib import contextmanager
from types import FrameType

from grampus.cli.output import note
from grampus.errors import LockLost, UsageError
from grampus.sdk.sessions import Lock
from grampus.system.portable import IS_WINDOWS

#: The command gets SIGTERM and SIGKILL when these shares of the session's time to live are left.
TERM_LEFT, KILL_LEFT = 0.4, 0.2
#: How often the lock and the command are checked.
POLL_INTERVAL_S = 0.05


#: Signals that end this process. SIGHUP comes when its terminal is closed.
_SIGNALS = (signal.SIGINT, signal.SIGTERM, *(() if IS_WINDOWS else (signal.SIGHUP,)))


def hold(lock: Lock, report: Callable[[], None]) -> None:
    """Calls `report`, then holds the lock until a signal arrives. Raises LockLost.

    The signal handlers are set before the report, because its reader may send a signal
    immediately."""
    received: list[int] = []
    with _handling_signals(received.append):
        report()
        while not received:
            lock.check()
            time.sleep(POLL_INTERVAL_S)


def run(lock: Lock, ttl: float, command: Sequence[str]) -> int:
    """Runs the command and returns its exit code, or 128 plus the number of the signal that ended
    it. `ttl` is the time to live of the session, in seconds.

    Raises LockLost if the lock was lost before the command ended."""
    env = os.environ | {"GRAMPUS_LOCK": lock.name, "GRAMPUS_FENCING_TOKEN": str(lock.token)}
    process: subprocess.Popen[bytes] | None = None
    early: list[int] = []

    def pass_on(number: int) -> None:
        if process is None:
            early.append(number)
        elif number != signal.SIGINT:  # The terminal sends Ctrl-C to the command too.
            process.send_signal(number)

    with _handling_signals(pass_on):
        try:
            process = subprocess.Popen(list(command), env=env)
        except OSError as error:
            why = error.strerror or error
            raise UsageError(f"{command[0]} cannot be started: {why}") from None
        for number in early:
            process.send_signal(number)
        ended = _supervise(process, lock, ttl)
    if ended:
        raise LockLost(f"lock {lock.name} could not be kept: its command was stopped")
    if not lock.held:
        # This process was stopped for too long, so it could not end the command in time.
        raise LockLost(f"lock {lock.name} was lost before its command ended")
    code = process.wait()
    return 128 - code if code < 0 else code


def _supervise(process: subprocess.Popen[bytes], lock: Lock, ttl: float) -> bool:
    """Waits until the command ends, and ends it before the lock is lost. Returns True if it had to
    end the command."""
    asked = False
    while process.poll() is None:
        left = lock.session.left
        if left < KILL_LEFT * ttl:
            process.kill()
            process.wait()
            return True
        if left < TERM_LEFT * ttl and not asked:
            asked = True
            why = lock.session.refusal or "no server has confirmed it in time"
            note(f"lock {lock.name}: {why}; the command gets SIGTERM")
            process.terminate()
        time.sleep(POLL_INTERVAL_S)
    return asked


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
