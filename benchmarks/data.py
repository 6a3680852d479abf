"""Measures the processor time of a pipeline that makes a data frame, changes it and aggregates it.

    python -m benchmarks.data [--megabytes 200] [--peers-python PATH]

For Grampus, it counts the node and all its processes during the first run after the workflow is
applied. For the others, it counts the launcher and its children, but not Prefect's server.
"""

from __future__ import annotations

import argparse
import math
import os
import tempfile
from collections.abc import Mapping
from contextlib import suppress
from pathlib import Path
from typing import Any

from benchmarks import nightly_peers
from benchmarks.node import running, tree

#: Ten columns of eight bytes.
ROW_BYTES = 80
#: Prefect's server is still running at this point, so it isn't among the finished children.
_TIMES = "sum(__import__('os').times()[:4])"


def steps_for(rows: int) -> dict[str, str]:
    numbers = f"__import__('numpy').random.default_rng(0).random(({rows}, 10))"
    return {
        "make": f"pd.DataFrame({numbers}, columns=list('abcdefghij'), copy=False)",
        "change": "df.assign(a=df.a * 2)",
        "report": f"[float(df.a.mean()), {_TIMES}]",
    }


def used_seconds(pid: int) -> float:
    """Returns the processor time of a process and its descendants, including the finished ones."""
    ticks = 0
    for each in tree(pid):
        with suppress(OSError):
            fields = Path(f"/proc/{each}/stat").read_text().rsplit(")", 1)[1].split()
            ticks += sum(map(int, fields[11:15]))
    return ticks / os.sysconf("SC_CLK_TCK")


def measure_grampus(steps: Mapping[str, str]) -> tuple[float, float, float]:
    """Returns the result, the processor seconds, and the bytes on disk for each byte of results."""
    source, chain = "import pandas as pd\nfrom grampus import task, workflow\n", ""
    for name, expression in steps.items():
        source += f"@task\ndef {name}({'df' if chain else ''}):\n    return {expression}\n"
        chain = f"{name}({chain})"
    with tempfile.TemporaryDirectory() as folder, running(slots=2) as node:
        file, client = Path(folder, "pipeline.py"), node.client
        file.write_text(f"{source}@workflow\ndef pipeline():\n    {chain}\n")
        before = used_seconds(node.process.pid)
        client.apply(file)
        run = client.start("pipeline", wait=True)
        seconds = used_seconds(node.process.pid) - before
        if run.state != "SUCCEEDED":
            raise SystemExit(run.reason)
        files = [*node.data.glob("blobs/*/*"), *node.data.glob("worker/attempts/*/*")]
        on_disk = sum({each.stat().st_ino: each.stat().st_size for each in files}.values())
        size = sum(client.result_info(run, name).size for name in steps)
        return client.result(run, "report")[0], seconds, on_disk / size


def measure_peer(python: str, peer: str, steps: Mapping[str, str]) -> tuple[float, float]:
    """Returns the result and the processor seconds."""
    before = sum(os.times()[2:4])
    report: Any = nightly_peers.measure(python, peer, steps)[0]
    return report[0], report[1] if peer == "Prefect" else sum(os.times()[2:4]) - before


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--megabytes", type=int, default=200)
    parser.add_argument(
        "--peers-python", help="a Python with pandas, Dagster, Metaflow and Prefect"
    )
    options = parser.parse_args()
    rows = options.megabytes * 10**6 // ROW_BYTES
    print(f"Grampus, ten rows: {measure_grampus(steps_for(10))[1]:.1f} s")
    result, seconds, disk = measure_grampus(steps_for(rows))
    print(f"Grampus, {options.megabytes} MB: {seconds:.1f} s; disk: {disk:.2f} x the results")
    larger = measure_grampus(steps_for(10 * rows))[1]
    print(f"Grampus, ten times the data: {larger:.1f} s, {larger / seconds:.1f} x as much")
    for peer in nightly_peers.PEERS if options.peers_python else ():
        found, theirs = measure_peer(options.peers_python, peer, steps_for(rows))
        if not math.isclose(found, result):
            raise SystemExit(f"{peer} computed {found} instead of {result}")
        print(f"{peer}: {theirs:.1f} s; Grampus takes {seconds / theirs:.2f} of that")


if __name__ == "__main__":
    main()
