"""Measures one attempt in its shim, and says when it has broken one of its limits.

The peak is the greater of two figures: the greatest sample of all processes together, and the
largest process according to `wait4`, which also sees what happens between two samples. The
kernel's own peak of a cgroup is of no use, because it includes the file cache.

An attempt without limits gets its meter at its first check, so that short ones never pay for it.
Times are in monotonic ms.
"""

from __future__ import annotations

import resource
import time
from typing import Literal

from grampus.domain.scalars.duration import format_duration
from grampus.domain.scalars.size import describe_size
from grampus.worker.process.limits.cgroups import AttemptCgroup
from grampus.worker.process.limits.samples import METRICS, SAMPLE_INTERVAL_MS, append_sample
from grampus.worker.process.limits.stall import StallWatch
from grampus.worker.process.limits.tree_usage import TreeMemory, tree_cpu_time
from grampus.worker.process.warden_messages import Launch, Limits

#: The usage of a shorter attempt without limits is not reported.
MIN_MEASURED_MS = 1_000

#: The cause of the end, and the error.
Breach = tuple[Literal["memory", "stall"], str]


class Meter:
    def __init__(
        self, launch: Launch, began: int, streams: tuple[str, str], cgroup: AttemptCgroup | None
    ) -> None:
        """`streams` are the paths of stdout and stderr."""
        self._limits = limits = launch.limits or Limits()
        self._is_booked = launch.limits is not None
        self._began = began
        self._cgroup = cgroup
        self._memory: AttemptCgroup | TreeMemory = (
            cgroup if cgroup is not None and cgroup.limits_memory else TreeMemory(limits.memory)
        )
        self._metrics = launch.env.get(METRICS, "")
        self._stall = (
            StallWatch(limits.stall, streams, self._metrics, began) if limits.stall else None
        )
        self.watches_stall = not limits.defers_stall
        #: A process that runs one attempt after another has the figures of all of them.
        self._is_shared = launch.reuse is not None or launch.step is not None
        #: Processor time of the children that have ended, less that of earlier attempts.
        self._ended_cpu = -tree_cpu_time() if self._is_shared else 0
        #: In bytes: the last sample, the greatest one, the largest process, and its mapped files.
        self._used = self._peak = self._largest = self._mapped = 0
        self._next_read_at = began + (0 if self._is_booked else MIN_MEASURED_MS // 2)
        self._next_sample_at = began + SAMPLE_INTERVAL_MS
        #: Time and processor time of the last sample in the metrics.
        self._sampled = began, 0

    def on_reaped(self, usage: resource.struct_rusage) -> None:
        self._ended_cpu += round(1000 * (usage.ru_utime + usage.ru_stime))
        self._largest = max(self._largest, usage.ru_maxrss << 10)

    def check(self, now: int) -> Breach | None:
        """Takes the samples that are due. Returns why the attempt has to end, if it has to."""
        limit = self._limits.memory
        is_sampled = bool(self._metrics) and now >= self._next_sample_at
        if limit or is_sampled or now >= self._next_read_at:
            self._used, mapped = self._memory.read_memory()
            self._peak, self._mapped = max(self._peak, self._used), max(self._mapped, mapped)
            longest = MIN_MEASURED_MS if self._is_booked else SAMPLE_INTERVAL_MS
            self._next_read_at = now + min(now - self._began, longest)
        if is_sampled:
            self._append_sample(now)
        if self._memory is not self._cgroup and 0 < limit < self._used:
            return "memory", self._describe_limit()
        if breach := self.oom_kill():
            return breach
        if self._stall is not None and not self.watches_stall:
            self._stall.excuse(now)
        elif self._stall is not None and self._stall.has_stalled(now):
            silence = format_duration(self._limits.stall)
            return "stall", f"stalled: it wrote no output and no metric for {silence}"
        return None

    def _append_sample(self, now: int) -> None:
        (before, cpu_before), cpu = self._sampled, self._ended_cpu + tree_cpu_time()
        values = {"memory": self._used, "cpu": round(max(0, cpu - cpu_before) / (now - before), 2)}
        wait = append_sample(self._metrics, time.time_ns() // 1_000_000, values)
        self._sampled, self._next_sample_at = (now, cpu), now + wait

    def oom_kill(self) -> Breach | None:
        """Returns the breach if the kernel has killed one of the processes for lack of memory."""
        if self._cgroup is None or not self._cgroup.has_oom_kill():
            return None
        if not self._cgroup.has_reached_limit():
            allowed = describe_size(self._limits.memory)
            return "memory", f"its machine ran out of memory, before it used its own {allowed}"
        self._peak = self._limits.memory
        return "memory", self._describe_limit()

    def _describe_limit(self) -> str:
        text = f"ran out of memory: it may use {describe_size(self._limits.memory)}"
        return f"{text}; {self._limits.advice}" if self._limits.advice else text

    def finish(self, now: int) -> tuple[int | None, int]:
        """Removes the cgroup, unless it is shared. Returns `Ended.peak` and `Ended.cpu`."""
        if self._cgroup is not None and not self._is_shared:
            self._cgroup.remove()
        if not self._is_booked and now - self._began < MIN_MEASURED_MS:
            return None, 0
        if self._is_shared:
            peak = max(self._peak, self._memory.read_memory()[0] if self._is_booked else 0)
            return peak, max(0, self._ended_cpu + tree_cpu_time())
        peak = self._peak
        # A child begins with the size of the shim, which says nothing about the program.
        if self._largest > (resource.getrusage(resource.RUSAGE_SELF).ru_maxrss + 1024) << 10:
            peak = max(peak, self._largest - self._mapped)
        if self._memory is self._cgroup:
            peak = min(peak, self._limits.memory)
        return peak, self._ended_cpu
