"""`grampus kv lock`: holds a lock while a command runs, or until Ctrl-C.

Rule: the command ends before another client can get the lock. If no keep-alive of the session was
confirmed for 60 % of its time to live, the command gets SIGTERM, and at 80 % SIGKILL. Processes
that the command has started are not ended: the fencing token protects against them.
"""

from __future__ import annotations

import subprocess
import time
from collections.abc import Sequence

from grampus.cli.kv.foreground import POLL_INTERVAL_S, exit_code, running
from grampus.cli.output import note
from grampus.errors import LockLost
from grampus.sdk.sessions import Lock

#: The command gets SIGTERM and SIGKILL when these shares of the session's time to live are left.
TERM_LEFT, KILL_LEFT = 0.4, 0.2


def run(lock: Lock, ttl: float, command: Sequence[str]) -> int:
    """Runs the command and returns its exit code, or 128 plus the number of the signal that ended
    it. `ttl` is the time to live of the session, in seconds.

    Raises LockLost if the lock was lost before the command ended."""
    variables = {"GRAMPUS_LOCK": lock.name, "GRAMPUS_FENCING_TOKEN": str(lock.token)}
    with running(command, variables) as process:
        ended = _supervise(process, lock, ttl)
    if ended:
        raise LockLost(f"lock {lock.name} could not be kept: its command was stopped")
    if not lock.held:
        # This process was stopped for too long, so it could not end the command in time.
        raise LockLost(f"lock {lock.name} was lost before its command ended")
    return exit_code(process)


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
