"""Removes the output of runs that were deleted while this worker was away.

A server sends `Forget` only to workers that are connected. So after each registration the worker
asks which of the runs in its folder do not exist any more.
"""

from __future__ import annotations

import asyncio
import logging
from collections.abc import Awaitable, Callable

from grampus.errors import GrampusError, ProtocolError
from grampus.protocol import MAX_RUNS_TO_CHECK, FindDeleted, Forget, Message
from grampus.worker.output.logs import AttemptLogs

log = logging.getLogger("grampus.worker")

#: Time from a registration to the first request, and between two requests, in seconds. After an
#: election the servers have more urgent work.
PAUSE_S = 5.0
#: How long a server may take to answer, in seconds.
RESPONSE_TIMEOUT_S = 30.0


class DeletedRuns:
    def __init__(
        self,
        logs: AttemptLogs,
        request: Callable[[Message, float], Awaitable[Message]],
    ) -> None:
        """`request` sends a request to the server and waits this many seconds for the answer."""
        self._logs = logs
        self._request = request
        self._has_registered = asyncio.Event()

    def on_registered(self) -> None:
        """Called after each registration."""
        self._has_registered.set()

    async def run(self) -> None:
        """Runs until it is cancelled."""
        has_failed = False
        while True:
            await self._has_registered.wait()
            self._has_registered.clear()
            try:
                await self._remove_all()
                has_failed = False
            except (GrampusError, OSError) as error:
                if not has_failed:
                    log.info("output of deleted runs is removed later: %s", error)
                has_failed = True
                self._has_registered.set()

    async def _remove_all(self) -> None:
        """Removes the output of all runs that do not exist any more. Raises GrampusError, OSError.

        The runs are listed first. Each of them was in the ledger before its first attempt was
        assigned, so the server knows all that still exist."""
        await asyncio.sleep(PAUSE_S)
        runs = await asyncio.to_thread(self._logs.runs)
        for start in range(0, len(runs), MAX_RUNS_TO_CHECK):
            some = runs[start : start + MAX_RUNS_TO_CHECK]
            answer = await self._request(FindDeleted(some), RESPONSE_TIMEOUT_S)
            if not isinstance(answer, Forget):
                raise ProtocolError(
                    f"FindDeleted got the unexpected response {type(answer).__name__}"
                )
            await asyncio.to_thread(self._logs.remove_runs, answer.runs)
            await asyncio.sleep(PAUSE_S)
