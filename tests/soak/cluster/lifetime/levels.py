"""Measures the memory, descriptors and disk space of machines and processes, and compares them."""

from __future__ import annotations

import os
import re
import subprocess
from collections import Counter
from collections.abc import Iterator
from contextlib import suppress
from pathlib import Path
from typing import NamedTuple

import psutil

from tests.soak.cluster.lifetime.hosts import Hosts
from tests.soak.cluster.lifetime.journal import Journal

MIB = 1 << 20


#: Replicas and tasks move between x and y, so only the sum of these two has a level.
MACHINES = ("a", "b", "c", "xy", "z")


class Subject(NamedTuple):
    """Some machines, or one process on a machine."""

    machines: str
    pid: int = 0
    program: str = ""

    def __str__(self) -> str:
        return f"{self.machines}: {self.program} {self.pid}" if self.pid else self.machines


class Level(NamedTuple):
    memory_mib: float
    descriptors: int
    disk_mib: float = 0
    files: int = 0


Levels = dict[Subject, Level]

#: How far a level may rise. Caches fill, SQLite keeps its free pages, the log is deleted by whole
#: segments, connections open on demand, and notebooks and datasets keep some versions.
PROCESS_RISE = Level(memory_mib=20, descriptors=10)
MACHINE_RISE = Level(memory_mib=40, descriptors=30, disk_mib=15, files=200)


class Process(NamedTuple):
    pid: int
    command: str
    #: Resident memory that no file backs.
    mib: float
    descriptors: int
    threads: int
    cpu_s: float


def measure(hosts: Hosts, journal: Journal) -> Levels:
    levels = {}
    for names in MACHINES:
        parts = []
        for name in names:
            processes = list(_processes(hosts.lan.space(name)))
            parts.append(_measure_machine(hosts, journal, name, processes))
            for each in processes:
                subject = Subject(name, each.pid, _program(each.command))
                levels[subject] = Level(each.mib, each.descriptors)
        levels[Subject(names)] = Level(*map(sum, zip(*parts, strict=True)))
    return levels


def _program(command: str) -> str:
    found = re.search(r"(?:-m|\.py) (\S+)", command)
    return found[1] if found else "task"


def _measure_machine(hosts: Hosts, journal: Journal, name: str, processes: list[Process]) -> Level:
    sizes, counts = Counter[str](), Counter[str]()
    for path, status in files_of(hosts, name):
        part = "/".join(path.relative_to(hosts.folder).parts[:2])
        sizes[part] += status.st_blocks * 512
        counts[part] += 1
    level = Level(
        memory_mib=sum(each.mib for each in processes),
        descriptors=sum(each.descriptors for each in processes),
        disk_mib=sizes.total() / MIB,
        files=counts.total(),
    )
    details = {"processes": processes, "sizes": sizes, "counts": counts}
    journal.record("samples", machine=name, **level._asdict(), **details)
    return level


def _processes(namespace: str) -> Iterator[Process]:
    for pid in map(int, subprocess.check_output(["ip", "netns", "pids", namespace]).split()):
        with suppress(psutil.Error):
            found = psutil.Process(pid)
            memory, command = found.memory_info(), " ".join(found.cmdline()[1:])[:120]
            mib, cpu_s = (memory.rss - memory.shared) / MIB, sum(found.cpu_times()[:4])
            yield Process(pid, command, mib, found.num_fds(), found.num_threads(), cpu_s)


def files_of(hosts: Hosts, name: str) -> Iterator[tuple[Path, os.stat_result]]:
    """Yields files and folders, and only one of several hard links. It leaves out the damaged files
    that a server sets aside for its admin, and the worker's copy of its release."""
    seen = set()
    for top in (hosts.folder_of(name), hosts.home_of(name)):
        for parent, folders, files in os.walk(top):
            folders[:] = sorted(set(folders) - {"damaged", "grampus-releases"}, reverse=True)
            # A store of blobs gradually creates up to 256 folders, and keeps them.
            for entry in files if parent.endswith("/blobs") else folders + files:
                with suppress(FileNotFoundError):
                    status = (path := Path(parent, entry)).lstat()
                    if status.st_ino not in seen:
                        seen.add(status.st_ino)
                        yield path, status


def lowest(samples: list[Levels]) -> Levels:
    """Leaves out what short tasks and requests use."""
    return {
        subject: Level(*map(min, zip(*(sample[subject] for sample in samples), strict=True)))
        for subject in samples[0]
        if all(subject in sample for sample in samples)
    }


def rises(before: Levels, after: Levels) -> Iterator[str]:
    for subject in sorted(before.keys() & after.keys()):
        rise = PROCESS_RISE if subject.pid else MACHINE_RISE
        columns = zip(Level._fields, before[subject], after[subject], rise, strict=True)
        for what, first, last, allowed in columns:
            if last > first + allowed * len(subject.machines):
                yield f"{what} of {subject} has risen from {first:.0f} to {last:.0f}"


def table(before: Levels, after: Levels) -> str:
    """Leaves out the processes that haven't changed."""
    rows = [" " * 42 + "".join(f"{field:>14}" for field in Level._fields)]
    for subject in sorted(before.keys() & after.keys()):
        pairs = list(zip(before[subject], after[subject], strict=True))
        if not subject.pid or any(abs(last - first) >= 1 for first, last in pairs):
            cells = (f"{first:.0f} -> {last:.0f}" for first, last in pairs if first or last)
            rows.append(f"  {subject!s:40}" + "".join(f"{cell:>14}" for cell in cells))
    return "\n".join(rows)
