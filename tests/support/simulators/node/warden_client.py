"""Simulates the worker's end of the connection to the warden.

It replaces `worker.warden_client`, and uses no files.

Each message is a call in the other process, in order. So either process may be dead, stopped or
suspended in the meantime.
"""

from __future__ import annotations

import asyncio
from collections.abc import Callable

from grampus.domain.definition.version import DEFINITIONS_VERSION
from grampus.worker.process import warden_messages
from grampus.worker.warden_client import WardenFailed
from tests.support.simulators.node.machine import Machine
from tests.support.simulators.node.warden import Warden
from tests.support.simulators.world.world import ProcessLoop


class SimWardenClient:
    """A replacement for `WardenClient` in the driver of the worker."""

    containment = "simulated"
    limits = "watched"
    cgroup = release = ""
    takes_mounts = False
    isolation = why_no_isolation = ""
    definitions = DEFINITIONS_VERSION

    def __init__(
        self,
        warden: Warden,
        notice: Callable[[list[warden_messages.WardenNotice]], None],
        gone: Callable[[], None],
    ) -> None:
        loop = asyncio.get_running_loop()
        assert isinstance(loop, ProcessLoop)
        self.loop = loop
        self.warden = warden
        self.instance = warden.instance
        self.slots = warden.slots
        self.endpoints = warden.machine.endpoints
        self.closed = asyncio.Event()
        self._on_notices = notice
        self._on_warden_lost = gone
        self._expects_close = False
        self._is_detached = False
        #: Arrival time of the newest message in each direction. Later messages must not arrive
        #: earlier.
        self._newest_to_warden = self._newest_from_warden = 0.0
        self.running = warden.accept(self).running
        loop.on_killed.append(self._on_process_ended)

    @classmethod
    async def attach(
        cls,
        machine: Machine,
        notice: Callable[[list[warden_messages.WardenNotice]], None],
        gone: Callable[[], None],
    ) -> SimWardenClient | None:
        """Connects to the running warden of the machine. Returns None if there is none."""
        await asyncio.sleep(machine.world.rng.uniform(0.0005, 0.01))
        for _ in range(100):
            found = [w for w in machine.wardens if isinstance(w, Warden) and w.is_running()]
            if not found:
                return None
            if not found[-1].has_worker:
                return cls(found[-1], notice, gone)
            await asyncio.sleep(0.05)
        return None

    @classmethod
    async def start(
        cls,
        machine: Machine,
        slots: int,
        notice: Callable[[list[warden_messages.WardenNotice]], None],
        gone: Callable[[], None],
    ) -> SimWardenClient:
        """Starts a new warden once nothing of an earlier one is left. Raises WardenFailed after 30
        s."""
        await asyncio.sleep(machine.world.rng.uniform(0.05, 0.3))
        for _ in range(3_000):
            if machine.is_idle:
                return cls(Warden(machine, slots), notice, gone)
            await asyncio.sleep(0.01)
        raise WardenFailed("another warden still has attempts in this folder")

    # -- to the warden ----------------------------------------------------------------------------

    def send(self, request: warden_messages.WardenRequest, *, at_once: bool = False) -> None:
        if self.loop.alive and not self.closed.is_set():
            self._call_warden(lambda: self.warden.on_request(self, request))

    def detach(self) -> None:
        self._is_detached = self._expects_close = True
        self.closed.set()
        if self.loop.alive:
            self._on_process_ended()

    def is_silent(self) -> bool:
        return False

    def is_hidden(self) -> bool:
        return False

    def shut_down(self) -> None:
        self.send(warden_messages.Shutdown(0))

    async def stop(self, grace: int) -> None:
        self._expects_close = True
        self.send(warden_messages.Shutdown(grace))
        try:
            async with asyncio.timeout(grace / 1000 + 5):
                await self.closed.wait()
        except TimeoutError:
            raise WardenFailed("the warden cannot end all its attempts") from None

    def _on_process_ended(self) -> None:
        self._call_warden(lambda: self.warden.on_worker_gone(self))

    def _call_warden(self, do: Callable[[], None]) -> None:
        world = self.warden.world
        self._newest_to_warden = max(
            self._newest_to_warden, world.time + world.rng.uniform(0.00002, 0.001)
        )
        world.call_after(self._newest_to_warden - world.time, do)

    # -- from the warden --------------------------------------------------------------------------

    def deliver(self, notice: warden_messages.WardenNotice) -> None:
        self._call_worker(lambda: self._on_notice(notice))

    def close(self) -> None:
        self._call_worker(self._on_closed)

    def _call_worker(self, do: Callable[[], None]) -> None:
        world = self.warden.world
        self._newest_from_warden = max(
            self._newest_from_warden, world.time + world.rng.uniform(0.00002, 0.001)
        )
        world.call_after(self._newest_from_warden - world.time, lambda: self._call_soon(do))

    def _call_soon(self, do: Callable[[], None]) -> None:
        if self.loop.alive:
            self.loop.call_soon(do)

    def _on_notice(self, notice: warden_messages.WardenNotice) -> None:
        if not self._is_detached:
            self._on_notices([notice])

    def _on_closed(self) -> None:
        self.closed.set()
        if not self._expects_close:
            self._on_warden_lost()
