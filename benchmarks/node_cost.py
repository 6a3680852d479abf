"""Compares the CPU time that the node's process needs for a shell task with that of a commit.

    python -m benchmarks.node_cost 09e5bd91 [--rounds 15]

Both nodes run on this interpreter and take turns, and each ratio compares values of the same round.
Every round publishes a new chain and a new fan-out, and runs each twice, because the first run of a
version also fills caches. The warden, the shims and the tasks themselves aren't counted.
"""

from __future__ import annotations

import argparse
import shlex
import statistics
import subprocess
import sys
import tempfile
from functools import partial
from pathlib import Path

from msgspec.structs import replace

from benchmarks.cost import measure
from benchmarks.node import Running, running
from benchmarks.workflows import chain, fan_out, run_to_end, spread
from grampus.domain.workflow import Workflow
from grampus.sdk.loading.load import Loaded

TASKS = 150


def python_of(commit: str, folder: Path) -> str:
    """Returns a program that runs this interpreter with the sources of a commit."""
    sources = subprocess.check_output(["git", "archive", commit, "src"])
    subprocess.run(["tar", "-x", "-C", folder], input=sources, check=True)
    command = shlex.join(["env", f"PYTHONPATH={folder}/src", sys.executable])
    program = folder / "python"
    program.write_text(f'#!/bin/sh\nexec {command} "$@"\n')
    program.chmod(0o700)
    return str(program)


def cost(node: Running, workflow: Workflow) -> float:
    """Returns the CPU time of all threads in ms per task."""
    spent = measure(node, partial(run_to_end, node, workflow.name), TASKS)
    return spent["loop"] + spent["log"]


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("commit")
    parser.add_argument("--rounds", type=int, default=15)
    given = parser.parse_args()
    rows: dict[str, list[list[float]]] = {}
    with (
        tempfile.TemporaryDirectory() as folder,
        running() as ours,
        running(python=python_of(given.commit, Path(folder))) as theirs,
    ):
        for shape in (chain(TASKS), fan_out(TASKS)):
            for turn in range(given.rounds + 1):
                workflow = replace(shape, name=f"{shape.name}_{turn}")
                step = 1 if turn % 2 else -1
                nodes = (ours, theirs)[::step]
                for node in nodes:
                    node.client.apply_loaded(Loaded(workflow, None, Path(__file__)))
                for run in ("first", "second"):
                    costs = [cost(node, workflow) for node in nodes][::step]
                    if turn:  # The first round warms the nodes up.
                        rows.setdefault(f"{shape.name}, {run} run", []).append(costs)
    for name, pairs in rows.items():
        new, old = map(statistics.median, zip(*pairs, strict=True))
        ratios = spread([a / b for a, b in pairs])
        print(f"{name:20} {new:.2f} ms, {given.commit} {old:.2f} ms, ratio {ratios}")


if __name__ == "__main__":
    main()
