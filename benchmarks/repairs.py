"""Measures how long the plan of a repair takes, and how other requests fare meanwhile.

    python -m benchmarks.repairs [--runs 365] [--tasks 50] [--dependents]

It first checks how much a rerun stores when it reuses a large result. Then it plans `--runs` daily
runs and ten times as many. To save time, the runs are cancelled while their first task waits for a
worker group that doesn't exist. With `--dependents`, a second workflow of the same size follows
each run, and is planned too.
"""

from __future__ import annotations

import argparse
import json
import statistics
import time
from concurrent.futures import ThreadPoolExecutor
from datetime import date, timedelta

from benchmarks.node import Running, running

FIRST = date(2000, 1, 1)
LARGE = """
import os
from grampus import task, workflow

@task
def make(): return os.urandom(100_000_000)

@task
def size(data): return len(data)

@workflow
def large(): return size(make())
"""


def add_runs(node: Running, workflow: str, days: range) -> None:
    for day in days:
        node.client.cancel(node.client.submit(workflow, tick=FIRST + timedelta(day)).id)


def measure(node: Running, runs: int) -> None:
    last, waits, began = FIRST + timedelta(runs - 1), [], time.perf_counter()
    with ThreadPoolExecutor(1) as pool:
        plan = pool.submit(node.client.backfills.preview, "daily", FIRST, last, tasks="t1")
        while not waits or not plan.done():
            asked = time.perf_counter()
            node.client.run("last")
            waits.append(1000 * (time.perf_counter() - asked))
            time.sleep(0.02)
    took = time.perf_counter() - began
    if [(each.action, each.count) for each in plan.result().groups] != [("repair", runs)]:
        raise SystemExit(f"unexpected plan: {plan.result()}")
    print(
        f"{runs} runs and {len(plan.result().dependents)} dependents planned in {took:.2f} s;"
        f" other requests took {statistics.median(waits):.0f} ms (median),"
        f" at most {max(waits):.0f} ms",
        flush=True,
    )


def measure_reuse(node: Running) -> None:
    def stored() -> int:
        return sum(each.stat().st_size for each in (node.data / "blobs").glob("??/*"))

    path = node.data.with_name("large") / "large.py"
    path.parent.mkdir()
    path.write_text(LARGE)
    run = node.client.start(path, wait=True)
    before = stored()
    again = node.client.wait(node.client.rerun(run, "size").id)
    size = node.client.result(again, "size")
    print(f"a rerun that reuses {size:,} bytes stores {stored() - before:,} more", flush=True)


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--runs", type=int, default=365)
    parser.add_argument("--tasks", type=int, default=50)
    parser.add_argument("--dependents", action="store_true")
    args = parser.parse_args()
    tasks = {
        f"t{n}": {"shell": f"echo {n}", "group": "absent", "after": [f"t{n - 1}"] if n else []}
        for n in range(args.tasks)
    }
    schedules: dict[str, object] = {"daily": "0 0 * * *"}
    if args.dependents:
        schedules["following"] = {"after": ["daily"]}
    with running() as node:
        measure_reuse(node)
        for name, schedule in schedules.items():
            path = node.data.with_name(f"{name}.yaml")
            path.write_text(json.dumps({"workflow": name, "schedule": schedule, "tasks": tasks}))
            node.client.apply(path)
        for days in (range(args.runs), range(args.runs, 10 * args.runs)):
            for name in schedules:
                add_runs(node, name, days)
            measure(node, days.stop)


if __name__ == "__main__":
    main()
