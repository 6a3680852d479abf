"""Waits for the resource tracker of `multiprocessing`, which deletes shared memory that a task has
left.

The tracker is a process that does so after its parent has ended. But all processes that remain
after that of an attempt are killed immediately, and the shared memory would stay until the machine
restarts. So the attempt waits for the tracker, which takes a few ms.
"""

from __future__ import annotations

import os
import sys
import time
from typing import Any

#: How long to wait, in seconds. The tracker does not end while other processes of the task use it.
MAX_WAIT_S = 1.0


def find_tracker() -> Any:
    module = sys.modules.get("multiprocessing.resource_tracker")
    return getattr(module, "_resource_tracker", None)


def wait_for_tracker() -> None:
    """Tells the tracker to finish, and waits for its end. Has to be the last step before the
    process ends: anything that uses the tracker later would start a new one."""
    tracker = find_tracker()
    fd, pid = getattr(tracker, "_fd", None), getattr(tracker, "_pid", None)
    if tracker is None or fd is None or pid is None:
        return
    tracker._fd = tracker._pid = None
    os.close(fd)
    until = time.monotonic() + MAX_WAIT_S
    try:
        while os.waitpid(pid, os.WNOHANG)[0] == 0 and time.monotonic() < until:
            time.sleep(0.002)
    except ChildProcessError:
        return  # After a fork, the tracker is the child of another process.
