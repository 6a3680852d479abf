"""Measures what a cache hit costs, and how much watching adds to a miss.

    python -m benchmarks.cache [--megabytes 200] [--seconds 30] [--rounds 5]

All figures are the processor time of a whole run, in the node and its tasks.
"""

from __future__ import annotations

import argparse
import os
import statistics
import subprocess
import sys
import tempfile
from pathlib import Path

from benchmarks.cost import spent
from benchmarks.node import Running, running

#: The goals: a hit compared with `import pandas`, and a miss compared with an uncached task.
MAX_HIT, MAX_MISS = 0.1, 1.1
SOURCE = """\
from grampus import task, workflow

@task(cache={cache})
def work(rows: int, loops: int):
    import time
    import numpy as np
    import pandas as pd

    sample, began = pd.DataFrame(dict(n=np.arange(200_000) % 997, x=1.0)), time.process_time()
    for _ in range(loops):
        sample.groupby("n").x.sum().sort_values()
    return pd.DataFrame(dict(x=np.arange(rows))) if rows else time.process_time() - began

@workflow
def {name}(rows: int = 0, loops: int = 0):
    work(rows, loops)
"""


def play(node: Running, workflow: str, reason: str, **params: int) -> float:
    """Returns the processor time of one run in ms. Its task's reason must begin with `reason`."""
    before = spent(node)
    run = node.client.start(workflow, params, wait=True)
    after = spent(node)
    task = node.client.task(run, "work")
    if task.state != "SUCCEEDED" or not task.reason.startswith(reason):
        raise SystemExit(f"{workflow}: {task.state}: {task.reason}")
    return sum(ms - before.get(part, 0) for part, ms in after.items() if part != "switches")


def import_pandas() -> float:
    before = os.times()
    subprocess.run([sys.executable, "-c", "import pandas"], check=True)
    return (sum(os.times()[2:4]) - sum(before[2:4])) * 1e3


def main() -> None:
    parser = argparse.ArgumentParser(description=(__doc__ or "").partition("\n")[0])
    parser.add_argument("--megabytes", type=int, default=200)
    parser.add_argument("--seconds", type=float, default=30)
    parser.add_argument("--rounds", type=int, default=5)
    options = parser.parse_args()
    cold = statistics.median(import_pandas() for _ in range(options.rounds))
    print(f"import pandas: {cold:.0f} ms")
    with tempfile.TemporaryDirectory() as folder, running(warm=False) as node:
        for name in ("cached", "plain"):
            path = Path(folder, f"{name}.py")
            path.write_text(SOURCE.format(name=name, cache=name == "cached"))
            node.client.apply(path)
        for rows in (10, options.megabytes * 125_000):
            miss = play(node, "cached", "ran", rows=rows)
            hits = [play(node, "cached", "cached", rows=rows) for _ in range(options.rounds)]
            hit = statistics.median(hits)
            print(
                f"{rows:,} rows: miss {miss:.0f} ms, hit {hit:.0f} ms,"
                f" {hit / cold:.2f} of the import (goal {MAX_HIT})"
            )
        trial = node.client.start("plain", {"loops": 100}, wait=True)
        loops = round(100 * options.seconds / node.client.result(trial, "work"))
        plain, miss = play(node, "plain", "", loops=loops), play(node, "cached", "ran", loops=loops)
        print(f"uncached {plain:.0f} ms, miss {miss:.0f} ms: {miss / plain:.2f} (goal {MAX_MISS})")


if __name__ == "__main__":
    main()
