"""Starts and stops the node of a benchmark, and measures the memory and CPU time of processes."""

from __future__ import annotations

import os
import resource
import subprocess
import sys
import tempfile
import time
from collections.abc import Iterator
from contextlib import contextmanager, suppress
from dataclasses import dataclass
from pathlib import Path

from grampus import Client

READY_TIMEOUT = 30.0
#: Environment in which Python stores compiled modules, as for an installed package.
COMPILED = {"PYTHONDONTWRITEBYTECODE": ""}


@dataclass
class Running:
    client: Client
    process: subprocess.Popen[str]
    #: From exec to the ready line, in seconds.
    ready_after: float
    data: Path
    url: str
    token: str


@contextmanager
def running(
    slots: int = 4,
    warm: bool = True,
    folder: Path | None = None,
    listen: str = "127.0.0.1:0",
    containment: str = "auto",
    python: str = sys.executable,
) -> Iterator[Running]:
    """Runs a node on free ports, and stops it at the end. Its data are in `folder`, which is kept,
    or in a temporary folder."""
    with tempfile.TemporaryDirectory(prefix="grampus-bench-") as own:
        folder = folder or Path(own)
        env = {
            **os.environ,
            **COMPILED,
            "XDG_STATE_HOME": f"{folder}/state",
            "GRAMPUS_WARM": str(warm),
            "GRAMPUS_CONTAINMENT": containment,
        }
        began = time.perf_counter()
        process = subprocess.Popen(
            [python, "-m", "grampus.cli.main", "up", "--data", f"{folder}/data",
             "--listen", listen, "--slots", str(slots)],
            stdout=subprocess.PIPE, stderr=subprocess.DEVNULL, text=True, env=env,
        )  # fmt: skip
        try:
            assert process.stdout is not None
            line = process.stdout.readline()
            if not line.startswith("ready "):
                raise SystemExit("the node did not become ready")
            ready_after = time.perf_counter() - began
            url = line.split()[1]
            token = Path(folder, "data", "token").read_text().strip()
            with Client(url, token=token) as client:
                yield Running(client, process, ready_after, Path(folder, "data"), url, token)
        finally:
            process.terminate()
            process.wait(30)


def tree(pid: int) -> list[int]:
    """Returns the ids of the process and its descendants."""
    found, stack = [], [pid]
    while stack:
        pid = stack.pop()
        found.append(pid)
        try:
            for task in os.listdir(f"/proc/{pid}/task"):
                text = Path(f"/proc/{pid}/task/{task}/children").read_text()
                stack.extend(int(child) for child in text.split())
        except OSError:
            pass
    return found


def pss_mib(pids: list[int]) -> float:
    total = 0
    for pid in pids:
        for line in Path(f"/proc/{pid}/smaps_rollup").read_text().splitlines():
            if line.startswith("Pss:"):
                total += int(line.split()[1])
    return total / 1024


def cpu_seconds(pids: list[int]) -> float:
    ticks = 0
    for pid in pids:
        with suppress(FileNotFoundError, ProcessLookupError):  # It has just ended.
            fields = Path(f"/proc/{pid}/stat").read_text().rsplit(")", 1)[1].split()
            ticks += int(fields[11]) + int(fields[12])
    return ticks / os.sysconf("SC_CLK_TCK")


def children_seconds() -> float:
    """Returns the CPU time of the child processes that have ended."""
    usage = resource.getrusage(resource.RUSAGE_CHILDREN)
    return usage.ru_utime + usage.ru_stime


def tree_seconds(pid: int) -> float:
    """Returns the CPU time of a process and its descendants, including those that were reaped."""
    ticks = 0
    for each in tree(pid):
        with suppress(FileNotFoundError, ProcessLookupError):
            fields = Path(f"/proc/{each}/stat").read_text().rsplit(")", 1)[1].split()
            ticks += sum(map(int, fields[11:15]))
    return ticks / os.sysconf("SC_CLK_TCK")
