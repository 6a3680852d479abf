"""Measures tiny remote functions of Ray for `benchmarks.reuse`. argv: elements, worker processes.

Ray has its defaults, without a dashboard or usage reports. It has run a short list before the clock
starts. All state is in memory.
"""

from __future__ import annotations

import json
import os
import runpy
import sys
import time
from pathlib import Path


def double(number: int) -> int:
    return 2 * number


def main() -> None:
    os.environ["RAY_USAGE_STATS_ENABLED"] = "0"
    import ray  # type: ignore[import-not-found]

    cpu_seconds = runpy.run_path(str(Path(__file__).with_name("dask_map.py")))["cpu_seconds"]
    count, processes = int(sys.argv[1]), int(sys.argv[2])
    with ray.init(num_cpus=processes, include_dashboard=False, _node_ip_address="127.0.0.1"):
        remote = ray.remote(double)
        ray.get([remote.remote(number) for number in range(-200, 0)])
        cpu, began = cpu_seconds(), time.perf_counter()
        results = ray.get([remote.remote(number) for number in range(count)])
        took, cpu = time.perf_counter() - began, cpu_seconds() - cpu
    if results != list(range(0, 2 * count, 2)):
        raise SystemExit("wrong results")
    print(json.dumps({"rate": count / took, "cpu": cpu / count * 1e3}))


if __name__ == "__main__":
    main()
