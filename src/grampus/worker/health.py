"""Reports the health of a worker: its load, why it cannot start attempts, and stuck attempts.

A problem is logged when it begins and when it ends. It is part of every load report, and the
scheduler assigns no attempts to the worker while it lasts.
"""

from __future__ import annotations

import asyncio
import logging
from collections.abc import Callable

from grampus.cluster.machine_load import LoadAverage
from grampus.domain.cluster.worker_trouble import STOPPING
from grampus.protocol import EnvironmentState, Load
from grampus.system.side_work import contained
from grampus.worker.warden_deaths import WardenDeaths

log = logging.getLogger("grampus.worker")

#: How often the load is measured, and after how many measurements it is reported.
SAMPLE_INTERVAL_S, SAMPLES_PER_REPORT = 1.0, 3
#: Maximum length of a reason, in characters.
MAX_REASON_LENGTH = 300


class WorkerHealth:
    """The load of a worker, and the problems that prevent it from starting or ending attempts."""

    def __init__(
        self, preparation_trouble: Callable[[], str], folder_trouble: Callable[[], str] = str
    ) -> None:
        """The arguments return why attempts cannot be prepared, and why the worker's folder can't
        be used, or ""."""
        self._folder_trouble = folder_trouble
        self._load = LoadAverage()
        self._preparation_trouble = preparation_trouble
        #: Why the warden cannot start attempts, or "".
        self.warden_trouble = ""
        self.warden_hangs = False
        self.warden_deaths = WardenDeaths()
        self._reported_trouble = ""
        self._is_stopping = False
        #: Numbers of the attempts that the warden cannot kill.
        self._stuck: set[int] = set()
        self._reported_stuck: tuple[int, ...] = ()

    async def run(
        self, send_report: Callable[[], None], repair: Callable[[], object] = bool
    ) -> None:
        """Reports changes within a second, and everything every few seconds, until cancelled.
        `repair` is called before each check."""
        count = 0
        while True:
            await asyncio.sleep(SAMPLE_INTERVAL_S)
            with contained("repairing the worker"):
                repair()
            changed = self.sample()
            count += 1
            if changed or count % SAMPLES_PER_REPORT == 0:
                with contained("reporting the load"):
                    send_report()

    def sample(self) -> bool:
        """Measures the load, and logs changes. Returns True if the reported problems have changed.
        Called once a second."""
        with contained("measuring the load"):
            self._load.sample()
        return self.check()

    def check(self) -> bool:
        """Looks for problems, and logs changes. Returns True if they have changed."""
        trouble = self.warden_trouble
        with contained("checking the disk"):
            trouble = self._trouble()
        if trouble == STOPPING:
            pass  # The stop was requested, so it is no problem to log.
        elif trouble and not self._reported_trouble:
            log.error("ALARM: this worker cannot start attempts, so that they wait: %s", trouble)
        elif self._reported_trouble and not trouble:
            log.warning("attempts can be started again")
        stuck = tuple(sorted(self._stuck))
        changed = trouble != self._reported_trouble or stuck != self._reported_stuck
        self._reported_trouble, self._reported_stuck = trouble, stuck
        return changed

    @property
    def trouble(self) -> str:
        """Why the worker takes no tasks, as of the last check, or ""."""
        return self._reported_trouble

    def set_stopping(self) -> None:
        """Makes all further reports say that the worker stops. Otherwise the scheduler would assign
        each attempt that the worker returns to it again, many times a second."""
        self._is_stopping = True
        self._reported_trouble = STOPPING

    def on_stuck(self, n: int) -> None:
        """Records that the warden cannot kill attempt `n`. The warden repeats this notice."""
        self._stuck.add(n)

    def on_ended(self, n: int) -> None:
        self._stuck.discard(n)

    def on_warden_missing(self, why: str = "") -> None:
        reason = f": {why}" if why else ""
        self.warden_trouble = f"its warden is gone, and the next one has not started yet{reason}"

    def on_warden_ready(self) -> None:
        """Forgets the problems of the previous warden. The new one reports all that still exist."""
        self.warden_trouble = ""
        self._stuck.clear()

    def capacity(self) -> tuple[float, int]:
        """Returns the number of processors and the bytes of memory that the worker may use."""
        return self._load.capacity()

    def report(
        self, session: int, environments: dict[str, EnvironmentState], preparing: dict[int, str]
    ) -> Load:
        """Returns the load report. `environments` and `preparing` are fields of `protocol.Load`."""
        load, stuck = self._load.average(), self._reported_stuck
        return Load(session, *load, self._reported_trouble, stuck, environments, preparing)

    def _trouble(self) -> str:
        if self._is_stopping:
            return STOPPING
        warden = "its warden doesn't respond" if self.warden_hangs else self.warden_trouble
        if not warden and self.warden_deaths.is_paused:
            warden = "its warden keeps dying (see worker/warden.log)"
        return (self._folder_trouble() or warden or self._preparation_trouble())[:MAX_REASON_LENGTH]
