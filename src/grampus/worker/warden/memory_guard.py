"""Kills the largest attempt before the kernel would kill the worker's whole container."""

from __future__ import annotations

from collections.abc import Callable, Mapping

from grampus.worker.process.event_loop import EventLoop, monotonic_ms
from grampus.worker.process.limits.container import ContainerMemory
from grampus.worker.process.slot import Slot
from grampus.worker.process.stderr_log import log

#: How long a killed attempt may take to free its memory before the next one is chosen.
_FREE_MS = 2_000
_SOON_MS = 10


class MemoryGuard:
    def __init__(
        self,
        loop: EventLoop,
        container: ContainerMemory | None,
        running: Mapping[int, Slot],
        kill: Callable[[int], None],
    ) -> None:
        """It does nothing without a `container`. `kill` ends an attempt without a grace period."""
        self._loop, self._container, self._running, self._kill = loop, container, running, kill
        self._is_watching = False
        #: The errors of the killed attempts that still run, and when the last one was killed.
        self._errors: dict[int, str] = {}
        self._killed_at = 0

    def watch(self) -> None:
        """Checks the memory for as long as attempts run."""
        if self._container is not None and not self._is_watching:
            self._is_watching = True
            self._loop.call_later(_SOON_MS, self._check)

    def take_error(self, n: int) -> str:
        """Returns why an attempt that has ended was killed, or ""."""
        return self._errors.pop(n, "")

    def _check(self) -> None:
        assert self._container is not None
        if not self._running:
            self._is_watching = False
            return
        if self._errors and monotonic_ms() - self._killed_at < _FREE_MS:
            self._loop.call_later(_SOON_MS, self._check)
            return
        shims = {n: slot.shim for n, slot in self._running.items() if n not in self._errors}
        verdict = self._container.check({n: shim for n, shim in shims.items() if shim})
        if verdict.n is not None:
            self._errors[verdict.n], self._killed_at = verdict.error, monotonic_ms()
            self._kill(verdict.n)
            log(f"attempt {verdict.n} {verdict.error}")
        self._loop.call_later(verdict.next_check_ms, self._check)
