"""Ends a process that does not stop by itself, because its disk hangs."""

from __future__ import annotations

import os
import threading
from collections.abc import Callable
from typing import Literal

from grampus.errors import Refused

#: Maximum time in seconds from the beginning of a stop to the end of the process, without the grace
#: period of its attempts. It is above the sum of the timeouts of all steps of a stop. Work on
#: threads has none: it may wait for the disk, or copy a large model.
STOP_TIMEOUT_S = 30.0

ProcessKind = Literal["server", "node", "worker"]
#: What the operator has to know after such an exit.
_CONSEQUENCES: dict[ProcessKind, str] = {
    "server": "acknowledged writes are safe on a majority of the servers",
    "node": "acknowledged writes were synced before. Check the disk, then start the node again",
    "worker": "tasks whose results were not reported run again when their leases end",
}


class ExitTimer:
    """Ends the process a fixed time after `start`, unless `cancel` is called before.

    It runs on a daemon thread, because the event loop may wait for the disk, too. A normal exit
    would wait without limit for other threads that do."""

    def __init__(
        self,
        report: Callable[[str], None],
        end: Callable[[int], object] = os._exit,
        *,
        kind: ProcessKind = "server",
        grace: int = 0,
    ) -> None:
        """`report` gets the reason before `end` ends the process with an exit code. `grace` is the
        time in ms that attempts of this process get to end."""
        self._kind = kind
        self._timeout_s = min(STOP_TIMEOUT_S + grace / 1000, threading.TIMEOUT_MAX / 2)
        self._report = report
        self._end = end
        self._timer: threading.Timer | None = None

    def start(self, cause: str = "") -> None:
        """Starts the timer. `cause` is the failure that makes the process stop, or ""."""
        self._timer = threading.Timer(self._timeout_s, self._exit, [cause])
        self._timer.daemon = True
        self._timer.start()

    def cancel(self) -> None:
        if self._timer is not None:
            self._timer.cancel()

    def _exit(self, cause: str) -> None:
        begin = f"{cause}. " if cause else ""
        self._report(
            f"{begin}The {self._kind} has not stopped within {self._timeout_s:g} s, probably"
            f" because its disk does not respond. It exits now; {_CONSEQUENCES[self._kind]}"
        )
        self._end(Refused.exit_code)
