"""Measures how many tasks the leader of three servers handles per second of its processor time.

    python -m benchmarks.leader_rate [--workers 16] [--tasks 2000] [--dask PYTHON]

The workers are those of `light_workers`, with eight slots each. They report success at once. With
`--dask`, Dask's scheduler runs as many empty functions. It keeps its state only in memory.
"""

from __future__ import annotations

import argparse
import subprocess
import tempfile
from pathlib import Path

from benchmarks.workers import PATIENCE, Fleet
from benchmarks.workflows import fan_out, spread
from grampus.sdk.loading.load import Loaded

ROUNDS = 9


def rate(fleet: Fleet, tasks: int) -> float:
    leader = fleet.leader()
    before = fleet.cpu(leader)
    run = fleet.client.wait(fleet.client.start("fan_out").id, PATIENCE)
    if run.state != "SUCCEEDED" or fleet.leader() != leader:
        raise SystemExit(f"the run is {run.state}, and server {fleet.leader()} leads")
    return tasks / (fleet.cpu(leader) - before)


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--workers", type=int, default=16)
    parser.add_argument("--tasks", type=int, default=2000)
    parser.add_argument("--dask", metavar="PYTHON")
    given = parser.parse_args()
    with tempfile.TemporaryDirectory(prefix="grampus-bench-") as folder:
        fleet = Fleet(Path(folder))
        try:
            fleet.found()
            fleet.add_workers(given.workers, are_instant=True)
            fleet.client.apply_loaded(Loaded(fan_out(given.tasks), None, Path(__file__)))
            rates = [rate(fleet, given.tasks) for _ in range(ROUNDS)]
        finally:
            fleet.stop()
    print(f"tasks per second of the leader's processor time: {spread(rates)}", flush=True)
    if given.dask:
        script = Path(__file__).with_name("peers") / "dask_scheduler.py"
        output = subprocess.check_output([given.dask, "-P", script, str(given.tasks), str(ROUNDS)])
        print(f"the same for Dask's scheduler: {spread([*map(float, output.split())])}")


if __name__ == "__main__":
    main()
