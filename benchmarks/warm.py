"""Measures cold and warm starts of Python tasks that do nothing: a chain, a fan-out and the memory.

Cold starts, warm starts and `reuse` have a node each, one after the other. Each round also measures
bare spawns of `sh -c true`. For comparison, the benchmark measures a fork of a Python process, and
`python -c pass`, which is the lower limit of a cold start.

First, it compares a pandas task that writes a dataset with one that doesn't. With `--datasets`, it
stops after that.
"""

from __future__ import annotations

import os
import subprocess
import sys
import tempfile
import time
from functools import partial
from pathlib import Path

from benchmarks.node import Running, pss_mib, running, tree
from benchmarks.workflows import run_to_end, spawns, spread, timed

ROUNDS = 3
CHAIN = {"cold": 10, "warm": 100, "reuse": 100}
FAN_OUT = {"cold": 24, "warm": 600, "reuse": 600}
SPAWNS = 200
SOURCE = """\
from grampus import task, workflow
{imports}

@task(reuse={reuse})
def nothing(before=None):
    return None

@workflow(reuse=False)
def chain_{count}():
    last = nothing()
    for _ in range({count} - 1):
        last = nothing(last)

@workflow(reuse=False)
def fan_{wide}():
    for _ in range({wide}):
        nothing()
"""
PANDAS_SOURCE = """\
import pandas
from grampus import task, workflow

@task(reuse={reuse!r}, {option})
def step():
    pandas.DataFrame({{"n": range(100)}}).to_csv({path!r})

@workflow(reuse=False)
def {name}():
    step()
"""
#: The task's option and where it writes, by the name of its workflow.
PANDAS_TASKS = {
    "plain": ("", "/dev/null"),
    "with_dataset": ('writes={"rows": "rows"}', "rows/rows.csv"),
}
PANDAS_ROUNDS = 9


def workflows(folder: Path, kind: str, imports: str) -> Path:
    path = folder / f"{kind}.py"
    sizes = {"count": CHAIN[kind], "wide": FAN_OUT[kind]}
    path.write_text(SOURCE.format(imports=imports, reuse=kind == "reuse", **sizes))
    return path


def play_round(node: Running, kind: str) -> tuple[float, float, float]:
    """Returns the time per task of the chain in ms and in bare spawns, and the tasks per second of
    the fan-out."""
    spawn = timed(lambda: spawns(SPAWNS)) / SPAWNS * 1e3
    chain = timed(lambda: run_to_end(node, f"chain_{CHAIN[kind]}")) / CHAIN[kind] * 1e3
    return (
        chain,
        chain / spawn,
        FAN_OUT[kind] / timed(lambda: run_to_end(node, f"fan_{FAN_OUT[kind]}")),
    )


def forks(count: int) -> None:
    for _ in range(count):
        pid = os.fork()
        if pid == 0:
            os._exit(0)
        os.waitpid(pid, 0)


def pythons(count: int) -> None:
    for _ in range(count):
        subprocess.run([sys.executable, "-c", "pass"], check=True)


def compare_datasets() -> None:
    """Runs one pandas task with a dataset and one without, in turns."""
    print("a whole run of one pandas task")
    for kind, reuse in (("cold", False), ("warm", False), ("warm", "run")):
        with tempfile.TemporaryDirectory(prefix="grampus-bench-") as folder:
            with running(warm=kind == "warm") as node:
                for name, (option, path) in PANDAS_TASKS.items():
                    file = Path(folder, name, f"{name}.py")
                    file.parent.mkdir()
                    text = PANDAS_SOURCE.format(name=name, reuse=reuse, option=option, path=path)
                    file.write_text(text)
                    node.client.apply(file)
                rounds = [
                    [timed(partial(run_to_end, node, name)) * 1e3 for name in PANDAS_TASKS]
                    for _ in range(3 + PANDAS_ROUNDS)
                ][3:]  # The first ones start the fork servers.
        print(
            f"  {kind}, reuse={reuse}: {spread([r[0] for r in rounds], 0)} ms without a dataset,"
            f" {spread([r[1] for r in rounds], 0)} ms with one,"
            f" ratio {spread([r[1] / r[0] for r in rounds])}"
        )


def main() -> None:
    compare_datasets()
    if "--datasets" in sys.argv:
        return
    for imports in ("", "import numpy, pandas"):
        print(f"one node, 4 slots, no-op Python tasks; module imports {imports[7:] or 'nothing'}")
        with tempfile.TemporaryDirectory(prefix="grampus-bench-") as folder:
            results = {}
            for kind in CHAIN:
                with running(warm=kind != "cold") as node:
                    before = pss_mib(tree(node.process.pid))
                    node.client.apply(workflows(Path(folder), kind, imports))
                    run_to_end(node, f"fan_{FAN_OUT[kind]}")
                    time.sleep(1)
                    rounds = [play_round(node, kind) for _ in range(ROUNDS)]
                    results[kind] = rounds, pss_mib(tree(node.process.pid)) - before
        for kind, (rounds, memory) in results.items():
            print(
                f"  {kind}: chain {spread([r[0] for r in rounds])} ms per task, "
                f"{spread([r[1] for r in rounds], 1)} bare spawns; fan-out "
                f"{spread([r[2] for r in rounds], 0)} tasks/s; afterwards {memory:+.0f} MiB PSS"
            )
    print(f"fork of this process       {timed(lambda: forks(200)) / 200 * 1e3:.2f} ms")
    print(f"python -c pass             {timed(lambda: pythons(20)) / 20 * 1e3:.1f} ms")


if __name__ == "__main__":
    main()
