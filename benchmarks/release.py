"""Compares this checkout with another installation: start-up, commands and tiny tasks.

    python -m benchmarks.release PYTHON [--rounds 5]

PYTHON is the interpreter of the other installation, such as that of the previous release. The two
take turns, and each ratio compares values of the same round.
"""

from __future__ import annotations

import argparse
import os
import statistics
import subprocess
import sys
import tempfile
from functools import partial
from pathlib import Path

from benchmarks.commands import GRAMPUS
from benchmarks.cost import children, measure
from benchmarks.node import COMPILED, running
from benchmarks.workflows import run_to_end, spread

TASKS = 150
SOURCE = f"""\
from grampus import shell, task, workflow

@task
def add(n):
    return n + 1

@workflow
def python_chain():
    n = 0
    for _ in range({TASKS}):
        n = add(n)

@workflow
def shell_chain():
    last = []
    for _ in range({TASKS}):
        last = shell("true", after=last)
"""


def play(python: str, file: Path) -> dict[str, float]:
    """Returns the figures of one round, in ms."""
    with running(python=python) as node:
        env = {**os.environ, **COMPILED, "GRAMPUS_SERVER": node.url, "GRAMPUS_TOKEN": node.token}

        def cpu(*arguments: str) -> float:
            before = children()
            subprocess.run([python, *arguments], env=env, capture_output=True, check=True)
            return children() - before

        cpu(*GRAMPUS, "workflow", "apply", str(file))
        found = {"up, until ready": node.ready_after * 1000}
        for command in ("--help", "run list"):
            found[f"{command}, CPU"] = cpu(*GRAMPUS, *command.split()) - cpu("-c", "pass")
        run_to_end(node, "python_chain")  # Warms the worker up.
        for name in ("python_chain", "shell_chain"):
            cost = measure(node, partial(run_to_end, node, name), TASKS)
            del cost["switches"]
            found[f"{name}, elapsed"] = cost.pop("wall")
            found[f"{name}, CPU"] = sum(cost.values())
        cpu(*GRAMPUS, "workflow", "apply", str(file.with_name("project") / "flow.yaml"))
        one_run = partial(run_to_end, node, "project")
        one_run()
        runs = measure(node, lambda: [one_run() for _ in range(10)], 10)
        found["a run with 1,000 files"] = runs["wall"]
    return found


def write_project(folder: Path) -> None:
    """Writes one task beside 16 MiB of files, which a worker checks for each run."""
    (folder / "data").mkdir(parents=True)
    for number in range(1000):
        (folder / f"data/{number}.txt").write_text(f"{number:>16}" * 1024)
    (folder / "flow.yaml").write_text(
        "workflow: project\ninclude: [data]\ntasks: {t: {shell: 'true'}}\n"
    )


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("python")
    parser.add_argument("--rounds", type=int, default=5)
    given = parser.parse_args()
    with tempfile.TemporaryDirectory() as folder:
        file = Path(folder, "chains.py")
        file.write_text(SOURCE)
        write_project(file.with_name("project"))
        rounds = [
            (play(sys.executable, file), play(given.python, file)) for _ in range(given.rounds)
        ]
    for name in rounds[0][0]:
        ours = statistics.median(new[name] for new, _ in rounds)
        ratios = [new[name] / old[name] for new, old in rounds]
        print(f"{name:22} {ours:7.1f} ms, ratio {spread(ratios)}")


if __name__ == "__main__":
    main()
