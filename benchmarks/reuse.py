"""Measures a `map` of tiny Python functions with and without `reuse`, beside Dask's `client.map`.

All have 4 processes for the functions, take turns, and have run a short list before the clock
starts. The time ends when the client has all results. Grampus has synced each one to the disk by
then, while Dask keeps them in memory. Processor time is that of all processes, the client included.

    python -m benchmarks.reuse [--elements 10000] [--rounds 3] [--dask PYTHON] [--isolated]

`--dask` names an interpreter that has `distributed`; by default that is installed from PyPI into a
temporary environment, and `none` leaves Dask out. `--isolated` also measures without `reuse`.
`--ray PYTHON` adds Ray, which opens ports without authentication: use a network namespace.
"""

from __future__ import annotations

import argparse
import json
import statistics
import subprocess
import sys
import tempfile
import time
from collections.abc import Sequence
from pathlib import Path

from benchmarks import peers
from benchmarks.cost import spent
from benchmarks.node import Running, running
from benchmarks.workflows import spread

PROCESSES, WARM_UP = 4, 200
#: The goal for the rate, as a multiple of Dask's.
MIN_RATIO = 2.5
TIMEOUT = 600.0
SOURCE = """\
from grampus import task, workflow

@task
def numbers(count: int) -> list[int]:
    return list(range(count))

@task
def double(number: int) -> int:
    return 2 * number

@workflow
def reuse(count: int = 0):
    double.options(reuse=True).map(numbers.options(reuse=True)(count))

@workflow
def isolated(count: int = 0):
    double.map(numbers(count))
"""


def play_grampus(node: Running, workflow: str, count: int) -> dict[str, float]:
    """Returns the elements per second, and the processor time of each in ms, in all and by part."""
    before, own, began = spent(node), time.process_time(), time.perf_counter()
    run = node.client.wait(node.client.start(workflow, {"count": count}).id, timeout=TIMEOUT)
    results = node.client.result(run.id, "double") if run.state == "SUCCEEDED" else run.reason
    took, own = time.perf_counter() - began, time.process_time() - own
    if results != list(range(0, 2 * count, 2)):
        raise SystemExit(f"{workflow}: {str(results)[:200]}")
    parts = {part: ms - before.get(part, 0.0) for part, ms in spent(node).items()}
    parts = {**parts, "client": own * 1e3}
    del parts["switches"]
    each = {part: ms / count for part, ms in parts.items()}
    return {"rate": count / took, "cpu": sum(each.values()), **each}


def play_peer(name: str, python: str, count: int) -> dict[str, float]:
    """Starts a cluster for this round, so that it takes no processor time in those of Grampus."""
    script = Path(peers.__file__).with_name(f"{name}_map.py")
    done = subprocess.run(
        [python, "-P", str(script), str(count), str(PROCESSES)], timeout=TIMEOUT,
        capture_output=True, text=True, check=False,
    )  # fmt: skip
    if done.returncode:
        raise SystemExit(f"{name}: {done.stderr[-1000:]}")
    found: dict[str, float] = json.loads(done.stdout.splitlines()[-1])
    return found


def report(rows: dict[str, list[dict[str, float]]]) -> None:
    for name, found in rows.items():
        rates, cpu = ([row[key] for row in found] for key in ("rate", "cpu"))
        print(f"{name:9} {spread(rates, 0)} elements/s; {spread(cpu)} ms of processor time each")
        parts = [part for part in found[-1] if part not in ("rate", "cpu")]
        medians = {part: statistics.median(row.get(part, 0.0) for row in found) for part in parts}
        if text := ", ".join(f"{part} {ms:.2f}" for part, ms in medians.items() if ms >= 0.005):
            print(f"{'':9} {text}")
    if "dask" in rows:
        pairs = zip(rows["reuse"], rows["dask"], strict=True)
        ratios = [ours["rate"] / theirs["rate"] for ours, theirs in pairs]
        print(f"reuse has {spread(ratios)} times the rate of Dask; the goal is {MIN_RATIO}")


def main(argv: Sequence[str] = ()) -> None:
    parser = argparse.ArgumentParser(prog="python -m benchmarks.reuse")
    parser.add_argument("--elements", type=int, default=10_000)
    parser.add_argument("--rounds", type=int, default=3)
    parser.add_argument("--dask", metavar="PYTHON")
    parser.add_argument("--ray", metavar="PYTHON")
    parser.add_argument("--isolated", action="store_true")
    options = parser.parse_args(argv)
    rows: dict[str, list[dict[str, float]]] = {}
    with tempfile.TemporaryDirectory(prefix="grampus-bench-") as text, running(PROCESSES) as node:
        python = options.dask or peers.prepare("dask", Path(text, "dask"))
        path = Path(text, "maps", "maps.py")
        path.parent.mkdir()
        path.write_text(SOURCE)
        node.client.apply(path)
        for _ in range(options.rounds):
            for name in ("reuse", "isolated") if options.isolated else ("reuse",):
                play_grampus(node, name, WARM_UP)
                rows.setdefault(name, []).append(play_grampus(node, name, options.elements))
            if python not in (None, "none"):
                rows.setdefault("dask", []).append(play_peer("dask", python, options.elements))
            if options.ray:
                rows.setdefault("ray", []).append(play_peer("ray", options.ray, options.elements))
    print(f"map of {options.elements}, {PROCESSES} processes; medians of {options.rounds} rounds")
    report(rows)


if __name__ == "__main__":
    main(sys.argv[1:])
