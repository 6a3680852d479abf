"""Compares a call in a dynamic workflow with a step of a graph, and measures replay.

    python -m benchmarks.dynamic [--calls 200] [--rounds 5] [--replayed 10000] [--prefect PYTHON]

Each figure comes from a chain of tiny tasks. The time of a run with one task is subtracted, and
shown separately. `--prefect` is a Python with Prefect, which then persists its results. Prefect
tells its server about a call in the background, so it has two figures.
"""

from __future__ import annotations

import argparse
import os
import statistics
import subprocess
import tempfile
import time
from pathlib import Path

from benchmarks.cost import spent
from benchmarks.node import Running, running

#: The goals: a call compared with a graph step, and a replay compared with the first run.
MAX_CALL, MAX_REPLAY = 1.5, 0.02
SOURCE = """\
import os, time
from grampus import context, task, workflow

@task
def add(n):
    return n + 1

@task
def stopwatch(began=0):
    return time.monotonic() - began

def chain(calls):
    n = 0
    for _ in range(calls):
        n = add(n)

@workflow
def graph_one():
    chain(1)

@workflow
def graph():
    chain({calls} + 1)

@workflow(dynamic=True)
def dynamic_one():
    chain(1)
    return time.process_time()

@workflow(dynamic=True)
def dynamic():
    chain({calls} + 1)
    return time.process_time()

@workflow(dynamic=True)
def replayed():
    began = stopwatch()
    chain({replayed})
    first = stopwatch(began)
    if context().attempt == 1:
        os.kill(os.getpid(), 9)
    return first
"""
PREFECT = """\
import statistics, time, prefect

@prefect.task(persist_result=True)
def add(n):
    return n + 1

@prefect.flow
def chain():
    began, n = time.perf_counter(), 0
    for _ in range({calls}):
        n = add(n)
    return (time.perf_counter() - began) * 1000 / {calls}

def play():
    began, state = time.perf_counter(), chain(return_state=True)
    query = dict(
        flow_runs=dict(id=dict(any_=[str(state.state_details.flow_run_id)])),
        task_runs=dict(state=dict(type=dict(any_=["COMPLETED"]))),
    )
    with prefect.get_client(sync_client=True) as client:
        while client.request("POST", "/task_runs/count", json=query).json() < {calls}:
            time.sleep(0.1)
    return state.result(), (time.perf_counter() - began) * 1000 / {calls}

play()
print(*map(statistics.median, zip(*[play() for _ in range({rounds})])))
"""


def processor_ms(node: Running) -> float:
    return sum(ms for part, ms in spent(node).items() if part != "switches")


def play(node: Running, workflow: str) -> tuple[float, float]:
    """Returns the elapsed time and the processor time of one run, in ms."""
    used, began = processor_ms(node), time.perf_counter()
    run = node.client.start(workflow, wait=True)
    if run.state != "SUCCEEDED":
        raise SystemExit(f"{workflow}: {run.state}: {run.failure}")
    elapsed, used = (time.perf_counter() - began) * 1000, processor_ms(node) - used
    if workflow.startswith("dynamic"):  # A driver's shim ends with it, so `spent` misses its time.
        used += node.client.result(run, workflow) * 1000
    return elapsed, used


def compare(node: Running, calls: int, rounds: int) -> float:
    """Returns the ms of a dynamic call."""
    names = "graph_one", "graph", "dynamic_one", "dynamic"
    # The first round warms the worker up.
    played = [[play(node, name) for name in names] for _ in range(rounds + 1)][1:]
    for column, what in ((1, "processor time"), (0, "elapsed time")):
        graph_one, graph, dynamic_one, dynamic = (
            statistics.median(each[column] for each in runs) for runs in zip(*played, strict=True)
        )
        step, call = (graph - graph_one) / calls, (dynamic - dynamic_one) / calls
        print(
            f"{what}: graph step {step:.1f} ms, call {call:.1f} ms,"
            f" ratio {call / step:.2f} (goal {MAX_CALL})"
        )
        print(f"  a run with one task: graph {graph_one:.0f} ms, dynamic {dynamic_one:.0f} ms")
    return call


def replay(node: Running, calls: int) -> None:
    run = node.client.start("replayed", wait=True)
    first, attempt = (
        node.client.result(run, "replayed"),
        node.client.task(run, "replayed").attempts[1],
    )
    assert attempt.ended is not None
    again = (attempt.ended - attempt.started).total_seconds()
    print(f"{calls:,} calls: {first:.1f} s; replayed in a new process: {again:.2f} s")
    print(f"  ratio {again / first:.3f} (goal {MAX_REPLAY} for 10,000 calls)")


def prefect_call(python: str, folder: Path, source: str) -> list[float]:
    (script := folder / "chain.py").write_text(source)
    env = {name: value for name, value in os.environ.items() if not name.startswith("PREFECT_")}
    env |= {
        "PREFECT_HOME": str(folder / "prefect"),
        "PREFECT_LOGGING_LEVEL": "ERROR",
        "PREFECT_SERVER_ANALYTICS_ENABLED": "false",
        "PREFECT_SERVER_EPHEMERAL_STARTUP_TIMEOUT_SECONDS": "180",
        "DO_NOT_TRACK": "1",
    }
    printed = subprocess.check_output([python, script], env=env, timeout=900)
    return [float(each) for each in printed.split()[-2:]]


def main(arguments: list[str] | None = None) -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--calls", type=int, default=200)
    parser.add_argument("--rounds", type=int, default=5)
    parser.add_argument("--replayed", type=int, default=10_000)
    parser.add_argument("--prefect", metavar="PYTHON")
    given = parser.parse_args(arguments)
    with tempfile.TemporaryDirectory() as folder:
        (path := Path(folder, "chains.py")).write_text(SOURCE.format(**vars(given)))
        with running() as node:
            node.client.apply(path)
            call = compare(node, given.calls, given.rounds)
            replay(node, given.replayed)
        if given.prefect:
            theirs = prefect_call(given.prefect, Path(folder), PREFECT.format(**vars(given)))
            for what, ms in zip(("the call returns", "its server has it"), theirs, strict=True):
                print(f"Prefect, until {what}: {ms:.1f} ms, ratio {call / ms:.2f} (goal 1)")


if __name__ == "__main__":
    main()
