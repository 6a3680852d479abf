"""Checks that a cluster with very little processor time survives a large transfer.

    python -m benchmarks.starved [--cores 0.125] [--megabytes 500]

It starts the cluster of `wide_data`, and then moves all of its processes into one new cgroup with a
processor limit. That needs root.
"""

from __future__ import annotations

import argparse
import os
import sys
import tempfile
import time
from collections.abc import Iterator
from contextlib import contextmanager, suppress
from pathlib import Path

import psutil

from benchmarks.wide_data import cluster, run_wide

PERIOD_US, TIMEOUT_S = 100_000, 3600.0


@contextmanager
def limited(cores: float) -> Iterator[None]:
    """Limits all descendants of this process together."""
    version_1, quota = Path("/sys/fs/cgroup/cpu"), round(cores * PERIOD_US)
    root = version_1 if version_1.is_dir() else version_1.parent
    group = root / f"grampus-starved-{os.getpid()}"
    group.mkdir()
    try:
        (group / ("cpu.cfs_quota_us" if root == version_1 else "cpu.max")).write_text(str(quota))
        _move([str(each.pid) for each in psutil.Process().children(recursive=True)], group)
        yield
    finally:
        _move((group / "cgroup.procs").read_text().split(), root)
        group.rmdir()


def _move(pids: list[str], group: Path) -> None:
    for pid in pids:
        with suppress(ProcessLookupError):
            (group / "cgroup.procs").write_text(pid)


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--cores", type=float, default=0.125)
    parser.add_argument("--megabytes", type=int, default=500)
    given = parser.parse_args()
    with (
        tempfile.TemporaryDirectory() as folder,
        cluster(Path(folder), sys.executable, {}) as (_, client),
    ):
        run_wide(client, 1, 2)
        term, began = client.cluster().term, time.monotonic()
        with limited(given.cores):
            run = client.wait(client.start("wide", {"size": given.megabytes}).id, TIMEOUT_S)
        print(f"{run.state} after {time.monotonic() - began:.0f} s")
        print(f"elections: {client.cluster().term - term}; advice: {client.cluster().advice}")
        for task in ("make.0", "read.0"):
            print(f"attempts of {task}: {len(client.task(run.id, task).attempts)}")
        print(f"bytes read: {client.result(run, 'read')}")


if __name__ == "__main__":
    main()
