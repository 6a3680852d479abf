"""Logs when the disk of the log hangs, and when it answers again.

It runs on a thread of its own, because the event loop itself waits for a fast disk
(see `inline_sync`), and can log nothing while such a sync hangs.
"""

from __future__ import annotations

import logging
import threading
from collections.abc import Callable
from time import monotonic

from grampus.consensus.slow_disk import SlowDiskDetector
from grampus.system.side_work import contained

log = logging.getLogger("grampus.disk")

#: Seconds between two checks, and between two log lines about the same sync.
CHECK_INTERVAL_S, LOG_INTERVAL_S = 0.5, 60.0


class DiskHangLogger:
    """A thread that calls `check` every `CHECK_INTERVAL_S`, from `start` to `stop`. Each of these
    may be called once."""

    def __init__(
        self, detector: SlowDiskDetector, on_hanging: Callable[[float], None] = lambda seconds: None
    ) -> None:
        """`on_hanging` is called on the thread at each check while a sync hangs."""
        self._on_hanging = on_hanging
        self._detector = detector
        self._stopped = threading.Event()
        self._thread = threading.Thread(target=self._run, name="grampus-logger", daemon=True)
        #: Seconds for which the sync had hung at the last log line; 0: nothing was logged.
        self._logged_s = 0.0
        self._hung_before = False

    def start(self) -> None:
        self._thread.start()

    def stop(self) -> None:
        self._stopped.set()

    def _run(self) -> None:
        while not self._stopped.wait(CHECK_INTERVAL_S):
            with contained("watching the disk"):
                self.check(monotonic())

    def check(self, now: float) -> None:
        """Logs that the disk hangs, at most once in `LOG_INTERVAL_S`, and that it answers again.

        `now` is monotonic time in seconds."""
        hanging_s = self._detector.hanging_s(now)
        # The sync has to hang at two checks in a row: if the whole process was suspended, the sync
        # may have ended by the second one.
        hung, self._hung_before = self._hung_before, hanging_s > 0
        log_due = not self._logged_s or hanging_s - self._logged_s >= LOG_INTERVAL_S
        if hanging_s and hung and log_due:
            self._logged_s = hanging_s
            log.warning(
                "the disk of the log has not responded for %.0f s: until it does, this server"
                " accepts no writes and does not lead; check the disk and the messages of the"
                " kernel (dmesg)",
                hanging_s,
            )
        elif self._logged_s and not hanging_s:
            took = max(self._detector.last_hang_s, self._logged_s)
            log.warning("the disk of the log responds again, after %.0f s", took)
            self._logged_s = 0.0
        if hanging_s and hung:
            self._on_hanging(hanging_s)
