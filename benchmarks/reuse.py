"""Measures a `map` of tiny functions with `reuse` and in batches, beside Dask's `Client.map`.

All have 4 processes for the functions, take turns, and have run a short list before the clock
starts. The time ends when the client has all results. Grampus has synced each one to the disk by
then, while Dask keeps them in memory. Processor time is that of all processes, the client included.
`batches` has `batch=100` and `reuse: run`, so it starts new processes within the measured time.
`dask-100` gives Dask the same batches, split and joined by hand.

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

PROCESSES, WARM_UP, BATCH = 4, 200, 100
#: The rows that are compared, each with the goal for the ratio of their rates.
RATIOS = (("reuse", "dask", 2.5), ("batches", "dask", 10), ("batches", "dask-100", None))
TIMEOUT = 600.0
SOURCE = f"""\
from grampus import task, workflow

@task
def numbers(count: int) -> list[int]:
    return list(range(count))

@task
def double(number: int) -> int:
    return 2 * number

@workflow(reuse=False)
def reuse(count: int = 0):
    double.options(reuse=True).map(numbers.options(reuse=True)(count))

@workflow(reuse="run")
def batches(count: int = 0):
    double.options(batch={BATCH}).map(numbers(count))

@workflow(reuse=False)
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


def play_peer(name: str, python: str, count: int, *more: str) -> dict[str, float]:
    """Starts a cluster for this round, so that it takes no processor time in those of Grampus."""
    script = Path(peers.__file__).with_name(f"{name}_map.py")
    done = subprocess.run(
        [python, "-P", str(script), str(count), str(PROCESSES), *more], timeout=TIMEOUT,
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
    for name, peer, goal in RATIOS if "dask" in rows else ():
        pairs = zip(rows[name], rows[peer], strict=True)
        ratios = [ours["rate"] / theirs["rate"] for ours, theirs in pairs]
        text = f"{name}: {spread(ratios)} times the rate of {peer}"
        print(f"{text}; the goal is {goal}" if goal else text)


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
            for name in ("reuse", "batches", *(["isolated"] if options.isolated else [])):
                play_grampus(node, name, WARM_UP)
                rows.setdefault(name, []).append(play_grampus(node, name, options.elements))
            if python not in (None, "none"):
                rows.setdefault("dask", []).append(play_peer("dask", python, options.elements))
                batched = play_peer("dask", python, options.elements, str(BATCH))
                rows.setdefault("dask-100", []).append(batched)
            if options.ray:
                rows.setdefault("ray", []).append(play_peer("ray", options.ray, options.elements))
    print(f"map of {options.elements}, {PROCESSES} processes; medians of {options.rounds} rounds")
    report(rows)


if __name__ == "__main__":
    main(sys.argv[1:])
