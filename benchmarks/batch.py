"""Measures what a batch adds to a tiny function, in processor time for each element.

Each element returns the processor time of its process, so the difference between the first and the
last one of a batch leaves out the start of the attempt. `benchmarks.reuse` measures whole runs.

    python -m benchmarks.batch
"""

from __future__ import annotations

import statistics
import tempfile
from pathlib import Path

from benchmarks.node import Running, running
from benchmarks.workflows import spread

ROUNDS, BATCHES, BATCH = 5, 4, 2_000
TIMEOUT = 600.0
SOURCE = f"""\
import time
from grampus import task, workflow

@task
def numbers() -> list[int]:
    return list(range({BATCHES * BATCH}))

@task
def clock(number: int) -> float:
    return time.process_time()

@workflow(reuse=False)
def separate():
    clock.options(batch={BATCH}).map(numbers())

@workflow(reuse="run")
def shared():
    clock.options(batch={BATCH}).map(numbers())
"""


def measure(node: Running, workflow: str) -> float:
    """Returns the µs of an element in the median batch of one run."""
    run = node.client.wait(node.client.start(workflow).id, timeout=TIMEOUT)
    if run.state != "SUCCEEDED":
        raise SystemExit(f"{workflow}: {run.reason}")
    times = node.client.result(run.id, "clock")
    spans = [times[first + BATCH - 1] - times[first] for first in range(0, len(times), BATCH)]
    return float(statistics.median(spans) / (BATCH - 1) * 1e6)


def main() -> None:
    with tempfile.TemporaryDirectory(prefix="grampus-bench-") as folder, running(1) as node:
        (path := Path(folder, "clocks.py")).write_text(SOURCE)
        node.client.apply(path)
        for name in ("separate", "shared"):
            found = [measure(node, name) for _ in range(ROUNDS)]
            print(f"{name:9} {spread(found, 1)} µs of processor time for each element")


if __name__ == "__main__":
    main()
