"""Makes the health checks that the core requests, each in a background task.

There is at most one check of an endpoint at a time, so the number of endpoints limits them.
"""

from __future__ import annotations

import asyncio
import logging
from collections.abc import Awaitable, Callable, Coroutine
from typing import Any

from grampus.domain.reason_codes import ReasonCode
from grampus.system.side_work import log_failure
from grampus.worker.core.inputs import EndpointChecked
from grampus.worker.core.journal_state import EndpointRecord
from grampus.worker.endpoints.listeners import Listener
from grampus.worker.endpoints.probe import CannotCheck, ForeignListener, probe

log = logging.getLogger("grampus.worker")

#: Checks at shorter intervals do not search for the reason of a failure, because most programs only
#: need more time to start.
EXPLAIN_INTERVAL_S = 0.5
#: A check for which this process lacks a resource is repeated after this time.
RETRY_INTERVAL_S = 2.0


class HealthChecks:
    def __init__(
        self,
        start_task: Callable[[Coroutine[Any, Any, None]], asyncio.Task[None] | None],
        on_checked: Callable[[EndpointChecked], None],
        ticks: Callable[[], int],
    ) -> None:
        """`start_task` returns None if the worker is not running any more. `ticks` returns the time
        since boot in ms."""
        self._start_task = start_task
        self._on_checked = on_checked
        self._ticks = ticks
        #: Returns why no gateway can reach the endpoints, or "".
        self.check_relay: Callable[[], Awaitable[str]] | None = None
        self._tasks: dict[int, asyncio.Task[None]] = {}
        self._listeners: dict[int, Listener] = {}

    def on_started(self, n: int, shim: int) -> None:
        """Records that endpoint `n` runs below the process `shim`, 0 if unknown."""
        self._listeners[n] = Listener(shim)

    def schedule(self, n: int, endpoint: EndpointRecord, after: int) -> None:
        """Checks endpoint `n` after this many ms, and passes the result on."""
        task = self._start_task(self._check(n, endpoint, after / 1000))
        if task is not None:
            self._tasks[n] = task

    async def _check(self, n: int, endpoint: EndpointRecord, wait_s: float) -> None:
        listener = self._listeners.setdefault(n, Listener(0))
        problem: str | None = None
        is_foreign = is_logged = False
        while problem is None:
            await asyncio.sleep(wait_s)
            try:
                problem = await probe(endpoint, listener, explain=wait_s >= EXPLAIN_INTERVAL_S)
                if not problem and endpoint.listens and self.check_relay is not None:
                    problem = await self.check_relay()
            except ForeignListener as error:
                problem, is_foreign = str(error), True
            except CannotCheck as error:
                wait_s = RETRY_INTERVAL_S
                if not is_logged:
                    log.warning("endpoints cannot be checked now, trying again: %s", error)
                    is_logged = True
            except Exception as error:
                problem = f"its health check failed: {log_failure('a health check', error)}"
        if self._tasks.get(n) is asyncio.current_task():
            exposure = ReasonCode.EXPOSED.text() if listener.is_exposed else ""
            warnings = exposure, "" if problem else listener.warning
            warning = "; ".join(filter(None, warnings))
            self._on_checked(EndpointChecked(n, problem, self._ticks(), is_foreign, warning))

    def cancel(self, n: int) -> None:
        """Ends the checks of `n`, if there are any."""
        self._listeners.pop(n, None)
        task = self._tasks.pop(n, None)
        if task is not None:
            task.cancel()

    def close(self) -> None:
        for n in list(self._tasks):
            self.cancel(n)
