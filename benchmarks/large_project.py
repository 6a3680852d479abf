"""Measures how much a project of 5,000 files slows a chain of warm Python tasks.

A small and a large project take turns on one node. The goal is a ratio of at most 1.2.
"""

from __future__ import annotations

import statistics
import tempfile
from functools import partial
from pathlib import Path

from benchmarks.node import running
from benchmarks.workflows import run_to_end, spread, timed
from tests.support.samples.checkouts import write_files

ROUNDS, CHAIN, FILES = 7, 50, 5000
SOURCE = """\
from grampus import task, workflow

@task
def nothing(before=None):
    return None

@workflow
def {name}():
    last = None
    for _ in range({count}):
        last = nothing(last)
"""


def main() -> None:
    sizes = {"small": 0, "large": FILES}
    times: dict[str, list[float]] = {name: [] for name in sizes}
    with tempfile.TemporaryDirectory() as folder, running(warm=True) as node:
        for name, count in sizes.items():
            files = {f"lib/d{n // 10}/m{n}.py": f"x = {n}\n" * 100 for n in range(count)}
            files["grampus.yaml"] = f"project: {name}\nformat: 3\nworkflows: [flow.py]"
            files["flow.py"] = SOURCE.format(name=name, count=CHAIN)
            write_files(Path(folder, name), files)
            took = timed(partial(node.client.deploy, Path(folder, name)))
            print(f"deploying {len(files):,} files: {took:.1f} s", flush=True)
            run_to_end(node, name)
        for _ in range(ROUNDS):
            for name, each in times.items():
                each.append(timed(partial(run_to_end, node, name)) / CHAIN * 1e3)
    for name, each in times.items():
        print(f"{name} project: {spread(each)} ms per task")
    print(f"ratio: {statistics.median(times['large']) / statistics.median(times['small']):.2f}")


if __name__ == "__main__":
    main()
