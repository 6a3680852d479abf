"""Chooses the attempt to end before the worker's container runs out of memory.

With `memory.oom.group`, which Kubernetes sets, the kernel kills every process of a cgroup v2 that
reaches its limit: the worker and all of its tasks. Without it, the kernel kills only the largest
process, and nothing has to be watched.
"""

from __future__ import annotations

import os
from collections.abc import Mapping
from typing import NamedTuple

from grampus.domain.scalars.size import describe_size
from grampus.worker.process.limits.cgroups import read
from grampus.worker.process.limits.tree_usage import memory_below

#: The memory that stays free is this part of the limit, within these bounds in bytes.
_RESERVE_PART, _MIN_RESERVE, _MAX_RESERVE = 20, 48 << 20, 512 << 20
#: The next check comes before tasks that allocate so many bytes per ms could reach the reserve.
_FASTEST_GROWTH = 8 << 20
_MIN_INTERVAL_MS, MAX_INTERVAL_MS = 10, 250
#: The kernel frees these before it kills anything.
_RECLAIMABLE = ("active_file", "inactive_file", "slab_reclaimable")


class Verdict(NamedTuple):
    next_check_ms: int
    #: The attempt to kill, if any, and its error.
    n: int | None = None
    error: str = ""


class ContainerMemory:
    def __init__(self, folders: list[str]) -> None:
        """`folders` are the cgroups whose limits would kill the worker."""
        self._folders = folders

    @classmethod
    def find(cls, own: str) -> ContainerMemory | None:
        """Returns None if no limit kills the cgroup v2 `own` as a whole."""
        chain = []
        while os.path.exists(f"{own}/cgroup.procs"):
            chain.append(own)
            own = os.path.dirname(own)
        limited, is_killed_whole = [], False
        has_swap = len(read("/proc/swaps").splitlines()) > 1
        for folder in chain:
            is_killed_whole |= read(f"{folder}/memory.oom.group").strip() == "1"
            has_swap &= read(f"{folder}/memory.swap.max").strip() != "0"
            if is_killed_whole and not has_swap and _number(f"{folder}/memory.max"):
                limited.append(folder)
        return cls(limited) if limited else None

    def check(self, shims: Mapping[int, int]) -> Verdict:
        """`shims` has the PID of the shim of each running attempt, by number."""
        room, limit, reserve = min(map(_measure, self._folders))
        if room >= 0:
            return Verdict(max(_MIN_INTERVAL_MS, min(MAX_INTERVAL_MS, room // _FASTEST_GROWTH)))
        sizes = {n: memory_below(shim) for n, shim in shims.items()}
        if sum(sizes.values()) < reserve:
            return Verdict(5 * _MIN_INTERVAL_MS)  # Something else has the memory.
        n = max(sizes, key=sizes.__getitem__)
        error = (
            f"ran out of memory: the worker's container may use {describe_size(limit)}, and this"
            f" was its largest task, with {describe_size(sizes[n])}. Give the worker more memory,"
            " or set `resources: {memory: …}` so that fewer tasks run at once"
        )
        return Verdict(_MIN_INTERVAL_MS, n, error)


def _measure(folder: str) -> tuple[int, int, int]:
    """Returns the bytes that are left before the reserve, the limit, and the reserve."""
    limit = _number(f"{folder}/memory.max") or 1 << 62  # It can be changed at any time.
    reserve = max(_MIN_RESERVE, min(_MAX_RESERVE, limit // _RESERVE_PART))
    stat = dict(line.partition(" ")[::2] for line in read(f"{folder}/memory.stat").splitlines())
    cache = sum(int(stat.get(name, 0)) for name in _RECLAIMABLE)
    return limit - reserve - (_number(f"{folder}/memory.current") - cache), limit, reserve


def _number(path: str) -> int:
    text = read(path).strip()
    return int(text) if text.isdigit() else 0
