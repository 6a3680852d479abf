"""Reports to the server what a gateway has seen: requests, loads, and replicas that are idle."""

from __future__ import annotations

import asyncio
import contextlib
from collections.abc import Callable, Mapping

from grampus.gateway.core.tally import Counts
from grampus.gateway.messages import Counted
from grampus.gateway.router import GatewayRouter

#: Interval in s at which the counts of requests are sent to the server.
COUNT_INTERVAL_S = 1.0
#: How often loads and retiring replicas are checked in that interval.
SAMPLES = 10


class Reporter:
    def __init__(self, send: Callable[[Counted], None]) -> None:
        self._send = send
        self._retiring: Mapping[str, int] = {}
        self._has_changed = asyncio.Event()
        self._idle: tuple[tuple[str, int, int], ...] = ()

    def on_table(self, retiring: Mapping[str, int]) -> None:
        """`retiring` comes from `messages.Endpoints`."""
        self._retiring = retiring
        self._has_changed.set()

    async def run(self, router: GatewayRouter) -> None:
        """Runs until it is cancelled."""
        last: list[Counts] = []
        while True:
            await self._wait(router)
            loads = tuple(meter.read() for meter in router.meters.values())
            counts = router.endpoints.counts()
            if loads or self._retiring or counts != last:
                last = counts
                self._send(Counted(tuple(counts), loads, self._idle))

    async def _wait(self, router: GatewayRouter) -> None:
        """Samples the loads until the next report is due. An update waits for idle replicas, so
        these are reported early."""
        if not (router.meters or self._retiring):
            self._has_changed.clear()
            with contextlib.suppress(TimeoutError):
                async with asyncio.timeout(COUNT_INTERVAL_S):
                    await self._has_changed.wait()
            self._idle = self._find_idle(router)
            for meter in router.meters.values():
                meter.sample()
            return
        for _ in range(SAMPLES):
            await asyncio.sleep(COUNT_INTERVAL_S / SAMPLES)
            for meter in router.meters.values():
                meter.sample()
            before, self._idle = self._idle, self._find_idle(router)
            if self._idle != before:
                return

    def _find_idle(self, router: GatewayRouter) -> tuple[tuple[str, int, int], ...]:
        return tuple(
            (run, since, websockets)
            for run, since in self._retiring.items()
            if (websockets := router.endpoints.count_websockets(run)) is not None
        )
