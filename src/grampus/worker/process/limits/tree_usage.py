"""Reads from `/proc` how much memory and processor time the processes below the shim use.

Memory is that of the processes and what they share, without the file cache. The sum of their RSS
counts a page that forks share once for each. PSS does not, but the kernel has to visit all pages
for it, so it is read only where it can make a difference, and for a small part of the time.
"""

from __future__ import annotations

import os
import time

from grampus.worker.process.limits.cgroups import read
from grampus.worker.process.process_tree import descendants

#: After reading PSS, so many times its duration pass before it is read again.
_PAUSE_FACTOR = 20


class TreeMemory:
    def __init__(self, limit: int) -> None:
        """`limit` is in bytes, or 0. No estimate is ever above it."""
        self._limit = limit
        self._last_pss = 0
        self._next_pss_at = 0.0

    def read_memory(self) -> tuple[int, int]:
        """Returns the used bytes, and the most that one process has mapped of files."""
        sizes, mapped = _read_rss()
        total, largest = sum(sizes.values()), max(sizes.values(), default=0)
        is_above = 0 < self._limit < total
        if 0 < self._limit < largest:
            return largest, mapped
        if total <= 1.1 * largest and not is_above:
            return total, mapped
        if (began := time.monotonic()) >= self._next_pss_at:
            self._last_pss = _sum_pss(sizes)
            if 0 < self._limit < self._last_pss:
                # A child of `vfork` counts all memory of its parent, until it executes a program.
                time.sleep(0.02)
                began = time.monotonic()
                self._last_pss = _sum_pss(_read_rss()[0])
            now = time.monotonic()
            self._next_pss_at = now + _PAUSE_FACTOR * (now - began)
        return max(largest, min(total, self._last_pss)), mapped


def tree_cpu_time() -> int:
    """Returns the ms that the processes have used, with the children for which they have waited."""
    ticks = 0
    for pid in descendants(os.getpid()):
        ticks += sum(map(int, read(f"/proc/{pid}/stat").rpartition(")")[2].split()[11:15]))
    return ticks * 1000 // os.sysconf("SC_CLK_TCK")


def memory_below(shim: int) -> int:
    """Returns the bytes of the processes below another shim. It is quick, because it counts shared
    pages once for each process."""
    return sum(_read_rss(shim)[0].values())


def _read_rss(shim: int | None = None) -> tuple[dict[int, int], int]:
    sizes, mapped = {}, 0
    for pid in descendants(shim) if shim else _own_processes():
        status = read(f"/proc/{pid}/status")
        sizes[pid] = _size(status, "RssAnon") + _size(status, "RssShmem")
        mapped = max(mapped, _size(status, "RssFile"))
    return sizes, mapped


def _own_processes() -> list[int]:
    """The init of a PID namespace also sees what visitors have started. That is below processes
    whose parents are outside, like its own."""
    if os.getpid() != 1:
        return descendants(os.getpid())
    pids = filter(str.isdigit, os.listdir("/proc"))
    roots = [int(pid) for pid in pids if "\nPPid:\t0\n" in read(f"/proc/{pid}/status")]
    return [pid for root in roots for pid in descendants(root)]


def _sum_pss(sizes: dict[int, int]) -> int:
    total = 0
    for pid, rss in sizes.items():
        rollup = read(f"/proc/{pid}/smaps_rollup")
        if "Pss_Anon" in rollup:
            total += _size(rollup, "Pss_Anon") + _size(rollup, "Pss_Shmem")
        elif "RssAnon" in read(f"/proc/{pid}/status"):
            total += rss  # It lives, but hides its pages.
    return total


def _size(text: str, name: str) -> int:
    """Returns the bytes of a line such as `RssAnon: 12 kB`; 0 if there is none."""
    rest = text.partition(f"\n{name}:")[2]
    return int(rest.split(None, 1)[0]) << 10 if rest else 0
