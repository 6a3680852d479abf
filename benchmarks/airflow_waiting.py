"""Measures how much waiting Airflow tasks slow down another DAG, and how much memory they take.

    python -m benchmarks.airflow_waiting [--airflow PYTHON] [--waiting 200] [--tasks 50]
                                         [--rounds 5] [--interval 60] [--kinds sensors deferred]

The node has 4 slots. `--airflow` is a Python with Airflow 2 or 3; without it, Grampus installs
Airflow. The rounds go on for at least one `--interval`, so they include a check by every task.
Memory is the growth of the proportional set size of the node and all its processes.
"""

from __future__ import annotations

import argparse
import statistics
import tempfile
import time
from contextlib import suppress
from pathlib import Path

from benchmarks.airflow import (
    DEFAULT_VERSION,
    PATIENCE_S,
    in_grampus,
    version_of,
    wait_for,
    write_project,
)
from benchmarks.node import Running, running
from grampus.worker.process.process_tree import descendants

MAX_SLOWDOWN = 1.5
KINDS = ("sensors", "deferred")
SOURCE = """\
import asyncio
from pathlib import Path

from airflow import DAG
from airflow.models import BaseOperator
from airflow.sensors.base import BaseSensorOperator
from airflow.triggers.base import BaseTrigger, TriggerEvent

def is_delivered(kind, name):
    Path({marks!r}, kind, name).touch()
    return Path({marks!r}, kind + ".done").exists()

class Sensor(BaseSensorOperator):
    def poke(self, context):
        return is_delivered("sensors", self.task_id)

class Trigger(BaseTrigger):
    def serialize(self):
        return "waiting.Trigger", dict()

    async def run(self):
        while not is_delivered("deferred", self.task_instance.task_id):
            await asyncio.sleep({interval})
        yield TriggerEvent(True)

class Deferring(BaseOperator):
    def execute(self, context, event=None):
        if not event:
            self.defer(trigger=Trigger(), method_name="execute")

for kind, operator, options in [
    ("sensors", Sensor, dict(poke_interval={interval})), ("deferred", Deferring, dict())
]:
    with DAG(kind, schedule=None, max_active_tasks={count}):
        for number in range({count}):
            operator(task_id="wait_" + str(number), **options)
"""


def memory_of(node: Running) -> float:
    """Returns MiB."""
    total = 0
    for pid in {node.process.pid, *descendants(node.process.pid)}:
        with suppress(OSError):
            lines = Path(f"/proc/{pid}/smaps_rollup").read_text().splitlines()
            total += sum(int(line.split()[1]) for line in lines if line.startswith("Pss:"))
    return total / 1024


def measure(node: Running, marks: Path, options: argparse.Namespace) -> None:
    """`marks` is a new folder with the name of the DAG that waits."""
    marks.mkdir()
    idle = statistics.mean(in_grampus(node) for _ in range(options.rounds))
    before, began = memory_of(node), time.monotonic()
    run = node.client.submit(marks.name)
    wait_for(lambda: len(list(marks.iterdir())) == options.waiting)
    checked, times = time.monotonic(), list[float]()
    while len(times) < options.rounds or time.monotonic() < checked + options.interval:
        times.append(in_grampus(node))
    grown, busy = memory_of(node) - before, statistics.mean(times)
    live = sum(task.state == "RUNNING" for task in node.client.tasks(run))
    print(f"{options.waiting} {marks.name}: all have checked once after {checked - began:.0f} s")
    print(f"  chain of {options.tasks} tasks: {idle:.2f} s alone, {busy:.2f} s beside them")
    print(f"  {busy / idle:.2f} times as long (goal: at most {MAX_SLOWDOWN})")
    print(f"  slowest of {len(times)} rounds: {max(times):.2f} s")
    print(f"  {grown / options.waiting:.0f} MiB for each waiting task")
    print(f"  {grown / live:.0f} MiB for each of the {live} that have a process", flush=True)
    marks.with_suffix(".done").touch()
    if (ended := node.client.wait(run, timeout=PATIENCE_S)).state != "SUCCEEDED":
        raise SystemExit(f"{marks.name} failed: {ended.failure}")


def main(arguments: list[str] | None = None) -> None:
    parser = argparse.ArgumentParser(prog="python -m benchmarks.airflow_waiting")
    parser.add_argument("--airflow", metavar="PYTHON")
    parser.add_argument("--waiting", type=int, default=200)
    parser.add_argument("--tasks", type=int, default=50)
    parser.add_argument("--rounds", type=int, default=5)
    parser.add_argument("--interval", type=int, default=60, help="seconds between two checks")
    parser.add_argument("--kinds", nargs="+", choices=KINDS, default=KINDS)
    options = parser.parse_args(arguments)
    version = version_of(options.airflow) if options.airflow else DEFAULT_VERSION
    with tempfile.TemporaryDirectory(prefix="grampus-bench-") as own, running(slots=4) as node:
        project = write_project(Path(own, "project"), ["chain"], options.tasks, version)
        source = SOURCE.format(marks=own, interval=options.interval, count=options.waiting)
        (project / "dags/waiting.py").write_text(source)
        if options.airflow:
            python = Path(options.airflow).absolute()
            (project / "airflow.yaml").write_text(f"airflow: {version[0]}\npython: {python}\n")
        node.client.deploy(project)
        in_grampus(node)
        for kind in options.kinds:
            measure(node, Path(own, kind), options)


if __name__ == "__main__":
    main()
