"""Reads the GPUs of a worker every few seconds, and records what each attempt does with its own.

A worker without the setting `gpus` never calls a driver. It only counts the device files, so that
`explain` can name the option.
"""

from __future__ import annotations

import asyncio
import logging
import os
from collections.abc import Callable, Sequence
from contextlib import suppress
from dataclasses import dataclass
from typing import NamedTuple

from msgspec.structs import replace

from grampus.clock import Clock
from grampus.domain.training.booking import Gpu
from grampus.system.worker_settings import NONE, PROCESSES
from grampus.worker.core.inputs import GpuOutcome
from grampus.worker.gpus.devices import Cuda, Reading, amd_nodes, count_nvidia
from grampus.worker.gpus.inventory import GpuInventory, describe_fault
from grampus.worker.gpus.reader_process import ReaderProcess
from grampus.worker.process.limits.samples import SAMPLE_INTERVAL_MS, append_sample

log = logging.getLogger("grampus.worker")

INTERVAL_S = 5.0
#: While CUDA works, it is tried again after this many readings.
_READINGS_PER_TRY = 12
#: How long a worker waits for its first reading before it registers.
FIRST_READING_S = 5.0


class GpuUser(NamedTuple):
    """An attempt that has GPUs."""

    n: int
    uuids: tuple[str, ...]
    is_running: bool
    #: Path of its metrics; "" if it has none.
    metrics: str


@dataclass(slots=True)
class _Use:
    #: When the next sample is due, in ms since boot.
    sample_at: int
    readings: int = 0
    busy: float = 0
    peak: int = 0


class GpuMonitor:
    def __init__(
        self,
        setting: str,
        machine: str,
        clock: Clock,
        users: Callable[[], list[GpuUser]],
        on_change: Callable[[], None],
        sysfs: str = "/sys",
        in_use: str = PROCESSES,
    ) -> None:
        """`on_change` is called when a GPU has appeared, or its state has changed."""
        self.is_on = setting != NONE
        self.inventory = GpuInventory(setting, os.environ, machine, in_use)
        self._clock, self._users, self._on_change = clock, users, on_change
        self._reader, self._prober = ReaderProcess(sysfs), ReaderProcess(sysfs)
        #: The last try of CUDA, and the number of its reading.
        self._cuda, self._tried = Cuda(), 0
        nvidia, amd = count_nvidia(), len(amd_nodes(sysfs))
        self._is_amd = amd > 0 and not nvidia
        #: Number of the machine's GPUs, if none is offered.
        self.unoffered = 0 if self.is_on else nvidia or amd
        self._uses: dict[int, _Use] = {}
        #: The one reader is used in turn. Readings are counted when they begin.
        self._turn = asyncio.Lock()
        self._begun = 0
        self._is_read = asyncio.Event()

    def hiding_variables(self) -> dict[str, str]:
        """Returns the variables of tasks that have asked for no GPU."""
        names = ["CUDA", *(["ROCR", "HIP"] if self._is_amd else [])] if self.is_on else []
        return {f"{name}_VISIBLE_DEVICES": "" for name in names}

    async def run(self) -> None:
        """Reads the GPUs until it is cancelled."""
        try:
            while self.is_on:
                await self._refresh()
                await asyncio.sleep(INTERVAL_S)
        finally:
            self._reader.close()

    async def first_reading(self) -> None:
        """Returns when the GPUs are known, or if that takes long."""
        if self.is_on:
            with suppress(TimeoutError):
                await asyncio.wait_for(self._is_read.wait(), FIRST_READING_S)

    async def outcome(self, n: int, uuids: Sequence[str], has_failed: bool) -> GpuOutcome:
        """Returns what is known about the GPUs of an attempt that has ended. After a failure they
        are read again, because a program notices a broken GPU before the next regular reading."""
        use, fault = self._uses.pop(n, None), ""
        if has_failed:
            await self.check()
            offered = (each for each in self.inventory.gpus if each.uuid in uuids)
            fault = next((describe_fault(each) for each in offered if each.state == "broken"), "")
        if use is None or not use.readings:
            return GpuOutcome(fault)
        return GpuOutcome(fault, round(use.busy / use.readings), use.peak)

    async def check(self) -> None:
        """Updates the inventory now, including whether a new process can use CUDA."""
        if self.is_on:
            await self._refresh(must_try=True)

    async def _read(self, must_try: bool) -> Reading:
        reading = await self._reader.read()
        if must_try or not self._cuda.uuids or self._begun - self._tried >= _READINGS_PER_TRY:
            self._cuda, self._tried = await self._prober.try_cuda(reading), self._begun
        return replace(reading, cuda=self._cuda)

    async def _refresh(self, must_try: bool = False) -> None:
        """Returns after a reading that has begun after the call."""
        asked = self._begun
        async with self._turn:
            if (self._tried if must_try else self._begun) > asked:
                return
            before, notes, users = self.inventory.gpus, self.inventory.notes, self._users()
            self._begun += 1
            try:
                reading = await self._read(must_try)
            except asyncio.CancelledError:
                self._begun -= 1
                self._reader.close()  # Its answer would be taken for that to the next request.
                raise
            held = {uuid for user in (*users, *self._users()) for uuid in user.uuids}
            self.inventory.update(reading, held)
            self._is_read.set()
            self._record_use()
            for note in self.inventory.notes:
                if note not in notes:
                    log.warning("%s", note)
            if _states(before) != _states(self.inventory.gpus):
                _log_changes(before, self.inventory.gpus)
                self._on_change()

    def _record_use(self) -> None:
        now, uses = self._clock.ticks(), {}
        for user in self._users():
            use = uses[user.n] = self._uses.get(user.n) or _Use(now + SAMPLE_INTERVAL_MS // 2)
            own = [g for g in self.inventory.gpus if g.uuid in user.uuids and g.state != "broken"]
            if not (own and user.is_running):
                continue
            busy, used = sum(g.busy for g in own) / len(own), sum(g.used for g in own)
            use.readings, use.busy, use.peak = (
                use.readings + 1,
                use.busy + busy,
                max(use.peak, used),
            )
            if user.metrics and now >= use.sample_at:
                values = {"gpu": round(busy), "gpu_memory": used}
                use.sample_at = now + append_sample(user.metrics, self._clock.now(), values)
        self._uses = uses


def _states(gpus: Sequence[Gpu]) -> dict[str, tuple[str, str]]:
    return {each.uuid: (each.state, each.problem) for each in gpus}


def _log_changes(before: Sequence[Gpu], after: Sequence[Gpu]) -> None:
    states = _states(before)
    for gpu in after:
        if states.get(gpu.uuid) == (gpu.state, gpu.problem):
            continue
        if gpu.state == "broken":
            log.error("ALARM: %s", describe_fault(gpu))
        elif gpu.state == "foreign":
            log.warning("GPU %d is not given to tasks while it is %s", gpu.index, gpu.problem)
        else:
            log.info("GPU %d is offered to tasks: %s", gpu.index, gpu.name)
