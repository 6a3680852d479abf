"""Measures what waiting dynamic runs cost a node, and how a replay grows with its calls.

    python -m benchmarks.suspended [--runs 1000] [--calls 1000] [--rounds 9]

New runs alternate between an idle node and one whose runs wait for approval. The replays have
`--calls` calls and ten times as many, and are timed inside the function, without Python's start.
"""

from __future__ import annotations

import argparse
import statistics
import tempfile
import time
from contextlib import suppress
from pathlib import Path

from benchmarks.node import Running, pss_mib, running, tree

SOURCE = """\
import os, time
from grampus import approve, context, task, workflow

@task(reuse=True)
def add(n):
    return n + 1

@workflow
def ask():
    approve("Go on?")

@workflow(dynamic=True)
def waits():
    ask()

@workflow(dynamic=True)
def new():
    return add(0)

@workflow(dynamic=True)
def replayed(calls: int):
    began, n = time.perf_counter(), 0
    for _ in range(calls):
        n = add(n)
    if context().attempt > 1:
        print(time.perf_counter() - began)
    if context().attempt <= 5:
        os.kill(os.getpid(), 9)
"""


def add_waiting(node: Running, count: int) -> None:
    runs = [node.client.start("waits") for _ in range(count)]
    deadline = time.monotonic() + 60 + 3 * count
    for run in runs:
        while not any(call.sub_run for call in node.client.calls(run)):
            if time.monotonic() > deadline:
                raise SystemExit(f"run {run.id} has not asked its question")
            time.sleep(0.5)
    time.sleep(3)


def memory(node: Running) -> tuple[float, float]:
    """Returns the MiB of the node's own process, and of all that its worker has started."""
    own, *started = tree(node.process.pid)
    total = 0.0
    for pid in started:
        with suppress(OSError):
            total += pss_mib([pid])
    return pss_mib([own]), total


def time_new_run(node: Running) -> float:
    began = time.perf_counter()
    assert node.client.start("new", wait=True).state == "SUCCEEDED"
    return (time.perf_counter() - began) * 1000


def time_replay(node: Running, calls: int) -> float:
    run = node.client.start("replayed", {"calls": calls}, wait=True)
    printed = "".join(each.text for each in node.client.logs(run, "replayed", stream="stdout"))
    return statistics.median(map(float, printed.split())) * 1000


def main(arguments: list[str] | None = None) -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--runs", type=int, default=1000)
    parser.add_argument("--calls", type=int, default=1000)
    parser.add_argument("--rounds", type=int, default=9)
    given = parser.parse_args(arguments)
    with tempfile.TemporaryDirectory() as folder, running() as idle, running() as busy:
        (path := Path(folder, "waiting.py")).write_text(SOURCE)
        for node in (idle, busy):
            node.client.apply(path)
        waiting, totals = 0, []
        for count in (max(given.runs // 10, 20), given.runs):
            add_waiting(busy, count - waiting)
            waiting, (own, started) = count, memory(busy)
            totals.append(own + started)
            print(f"{count:,} runs wait: the node has {own:.0f} MiB, its processes {started:.0f}")
        print(f"  ratio {totals[1] / totals[0]:.2f} (goal 1)")
        # The first round warms the workers up.
        times = [(time_new_run(idle), time_new_run(busy)) for _ in range(given.rounds + 1)][1:]
        alone, beside = map(statistics.median, zip(*times, strict=True))
        print(f"a new run: {alone:.0f} ms on the idle node, {beside:.0f} ms beside them")
        print(f"  ratio {beside / alone:.2f} (goal 1)")
        few, many = time_replay(idle, given.calls), time_replay(idle, 10 * given.calls)
        print(f"replaying {given.calls:,} calls: {few:.0f} ms; ten times as many: {many:.0f} ms")
        print(f"  ratio {many / few:.1f} (goal 12)")


if __name__ == "__main__":
    main()
