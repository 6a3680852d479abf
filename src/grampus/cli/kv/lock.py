"""`grampus kv lock`: holds a lock while a command runs, or until Ctrl-C.

Rule: the command ends before another client can get the lock. If no keep-alive of the session was
confirmed for 60 % of its time to live, the command gets SIGTERM, and at 80 % SIGKILL. If the lock
is broken, SIGTERM comes at once. Only the fencing token protects against detached processes.
"""

from __future__ import annotations

import signal
import subprocess
import time
from collections.abc import Sequence
from contextlib import suppress

import psutil

from grampus.cli.kv.foreground import POLL_INTERVAL_S, exit_code, running
from grampus.cli.output import note
from grampus.errors import LockLost
from grampus.sdk.sessions import Lock

#: The command gets SIGTERM and SIGKILL when these shares of the session's time to live are left.
TERM_LEFT, KILL_LEFT = 0.4, 0.2
#: More than other sessions send, because one interval and the replacement of a frozen leader have
#: to fit into the time before SIGTERM.
KEEP_ALIVES_PER_TTL = 20


def run(lock: Lock, ttl: float, command: Sequence[str]) -> int:
    """Runs the command and returns its exit code, or 128 plus the number of the signal that ended
    it. `ttl` is the time to live of the session, in seconds.

    Raises LockLost if the lock was lost before the command ended."""
    lock.session._keep_alive_every(ttl / KEEP_ALIVES_PER_TTL)
    variables = {"GRAMPUS_LOCK": lock.name, "GRAMPUS_FENCING_TOKEN": str(lock.token)}
    stopping: list[psutil.Process] = []

    def send(process: subprocess.Popen[bytes], number: int) -> None:
        if process.poll() is None:
            with suppress(psutil.Error):
                stopping.extend(_signal(psutil.Process(process.pid), number))

    with running(command, variables, dies_with_us=True, send=send) as process:
        ended = _supervise(process, lock, ttl)
        _stop(stopping, lock, ttl)
    if ended:
        raise LockLost(f"lock {lock.name} could not be kept: its command was stopped")
    if not lock.held:
        # This process was stopped for too long, so it could not end the command in time.
        raise LockLost(f"lock {lock.name} was lost before its command ended")
    return exit_code(process)


def _supervise(process: subprocess.Popen[bytes], lock: Lock, ttl: float) -> bool:
    """Waits until the command ends, and ends it before the lock is lost. Returns True if it had to
    end the command."""
    session = lock.session
    while process.poll() is None:
        if session.left < TERM_LEFT * ttl:
            if session._is_revoked:
                note(f"somebody broke lock {lock.name}; the command gets SIGTERM")
            elif session.left >= KILL_LEFT * ttl:
                why = session.refusal or "no server has confirmed it in time"
                note(f"lock {lock.name}: {why}; the command gets SIGTERM")
            with suppress(psutil.Error):
                _stop([psutil.Process(process.pid)], lock, ttl)
            process.kill()
            process.wait()
            return True
        time.sleep(POLL_INTERVAL_S)
    return False


def _stop(left: list[psutil.Process], lock: Lock, ttl: float) -> None:
    """Ends processes and their descendants. A parent may want to stop its children itself, so they
    get SIGTERM only when it has ended."""
    asked: set[psutil.Process] = set()
    while (left := _with_descendants(left)) and lock.session._time_to_stop() >= KILL_LEFT * ttl:
        for each in list(left):
            with suppress(psutil.Error):
                if each not in asked and each.parent() not in left:
                    asked.add(each)
                    left += _signal(each, signal.SIGTERM)
        time.sleep(POLL_INTERVAL_S)
    for each in left:
        with suppress(psutil.Error):
            each.kill()


def _signal(process: psutil.Process, number: int) -> list[psutil.Process]:
    """Sends a signal, and returns the descendants that the process had at that moment.

    A shell that dies of the signal leaves its children running, and they can't be found afterwards.
    It is suspended while they are listed, so that it can't start another one."""
    process.suspend()
    try:
        return process.children(recursive=True)
    finally:
        with suppress(psutil.Error):
            process.send_signal(number)
            process.resume()


def _with_descendants(processes: list[psutil.Process]) -> list[psutil.Process]:
    """Returns the processes that are still running, and all below them."""
    found: list[psutil.Process] = []
    for each in processes:
        with suppress(psutil.Error):
            if each not in found and each.is_running() and each.status() != psutil.STATUS_ZOMBIE:
                found += [each, *each.children(recursive=True)]
    return found
