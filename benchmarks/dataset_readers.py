"""Measures the disk space and the start-up of tasks that read a large dataset.

    python -m benchmarks.dataset_readers [PYTHON] [--mb 750] [--rounds 3]

It compares four read-only readers with one. With PYTHON, the interpreter of another installation,
it also compares readers that get their own copies. Each ratio has values of the same round. It
needs room for seven times `--mb` in the temporary folder, and a worker that can mount.
"""

from __future__ import annotations

import argparse
import hashlib
import os
import statistics
import sys
import tempfile
import time
from collections import defaultdict
from collections.abc import Iterator
from pathlib import Path
from typing import NamedTuple

from benchmarks.large_datasets import MB, TIMEOUT_S, node_seconds, publish
from benchmarks.node import Running, running
from benchmarks.workflows import spread

STATES = ("first read", "next read")
READ_ONLY = {"folder": "data", "read_only": True}


class Cost(NamedTuple):
    #: The size of the worker's folder, and the times until all readers have started.
    disk_mb: float
    elapsed_s: float
    cpu_s: float


def disk_use(folder: Path) -> int:
    files = (Path(parent, name) for parent, _, names in os.walk(folder) for name in names)
    return sum(512 * file.lstat().st_blocks for file in files)


def start_readers(node: Running, name: str, entry: object, count: int) -> Cost:
    """Starts separate runs at once, and measures until each has its folder."""
    marks = Path(tempfile.mkdtemp(dir=node.data.parent))
    wait = f"until [ -e {marks}/go ]; do sleep 0.5; done"
    command = f"test -e data/0 && touch {marks}/$GRAMPUS_RUN && {wait}"
    publish(node, name, {"shell": command, "reads": {name: entry}})
    cpu, began = node_seconds(node), time.monotonic()
    runs = [node.client.submit(name) for _ in range(count)]
    while len(os.listdir(marks)) < count:
        assert time.monotonic() < began + TIMEOUT_S
        time.sleep(0.005)
    elapsed, cpu = time.monotonic() - began, node_seconds(node) - cpu
    disk = disk_use(node.data / "worker")
    (marks / "go").touch()
    assert all(node.client.wait(run, TIMEOUT_S).state == "SUCCEEDED" for run in runs)
    return Cost(disk / MB, elapsed, cpu)


def measure(top: Path, entry: object, count: int, python: str = sys.executable) -> list[Cost]:
    """Returns a cost for each of `STATES`, on a new node."""
    with running(python=python) as node:
        for name in ("small", "large"):
            node.client.datasets.put(name, top / name)
        start_readers(node, "small", entry, count)  # Warms the worker up.
        return [start_readers(node, "large", entry, count) for _ in STATES]


def hashing_seconds(folder: Path) -> float:
    began = time.process_time()
    for file in folder.iterdir():
        hashlib.sha256(file.read_bytes())
    return time.process_time() - began


def play(top: Path, python: str | None) -> Iterator[tuple[str, Cost, Cost]]:
    """Yields the comparisons of one round."""
    four, one = measure(top, READ_ONLY, 4), measure(top, READ_ONLY, 1)
    for state, cost, base in zip(STATES, four, one, strict=True):
        yield f"4 read-only against 1, {state} (goal: 1.2)", cost, base
    if python is None:
        return
    for count in (1, 4):
        ours, theirs = measure(top, "data", count), measure(top, "data", count, python)
        hashing = count * hashing_seconds(top / "large")
        for state, cost, old in zip(STATES, ours, theirs, strict=True):
            base = Cost(old.disk_mb, old.elapsed_s + hashing, old.cpu_s + hashing)
            yield f"{count} ordinary against PYTHON plus a hash each, {state} (goal: 1)", cost, base


def main(arguments: list[str] | None = None) -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("python", nargs="?")
    parser.add_argument("--mb", type=int, default=750)
    parser.add_argument("--rounds", type=int, default=3)
    options = parser.parse_args(arguments)
    results = defaultdict[str, list[tuple[Cost, Cost]]](list)
    with tempfile.TemporaryDirectory(prefix="grampus-readers-") as top:
        for name, files, size in (("small", 1, 100), ("large", options.mb, MB)):
            Path(top, name).mkdir()
            for number in range(files):
                Path(top, name, str(number)).write_bytes(os.urandom(size))
        for _ in range(options.rounds):
            for title, cost, base in play(Path(top), options.python):
                results[title].append((cost, base))
    for title, pairs in results.items():
        print(title)
        for at, name in enumerate(Cost._fields):
            median = statistics.median(cost[at] for cost, _ in pairs)
            ratios = [cost[at] / base[at] for cost, base in pairs if base[at]]
            print(f"  {name:10} {median:8.2f}, ratio {spread(ratios) if ratios else 'unknown'}")


if __name__ == "__main__":
    main()
