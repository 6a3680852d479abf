"""Measures `client.map` of Dask for `benchmarks.reuse`. argv: elements, processes, [batch size].

The cluster has Dask's defaults, one thread in each process, and no dashboard. It has run a short
list before the clock starts. All state is in memory.
"""

from __future__ import annotations

import json
import sys
import time


def double(number: int) -> int:
    return 2 * number


def double_all(numbers: range) -> list[int]:
    return [double(number) for number in numbers]


def cpu_seconds() -> float:
    """Returns the processor time of client, scheduler and workers."""
    import psutil  # type: ignore[import-not-found,import-untyped,unused-ignore]

    me = psutil.Process()
    return float(sum(sum(each.cpu_times()[:2]) for each in (me, *me.children(recursive=True))))


def main() -> None:
    from distributed import Client, LocalCluster  # type: ignore[import-not-found]

    count, processes = int(sys.argv[1]), int(sys.argv[2])
    with (
        LocalCluster(
            n_workers=processes, threads_per_worker=1, dashboard_address=None, host="127.0.0.1"
        ) as cluster,
        Client(cluster) as client,
    ):
        client.gather(client.map(double, range(-200, 0)))
        cpu, began = cpu_seconds(), time.perf_counter()
        if sys.argv[3:]:
            size = int(sys.argv[3])
            batches = [range(count)[first : first + size] for first in range(0, count, size)]
            parts = client.gather(client.map(double_all, batches))
            results = [result for part in parts for result in part]
        else:
            results = client.gather(client.map(double, range(count)))
        took, cpu = time.perf_counter() - began, cpu_seconds() - cpu
    if results != list(range(0, 2 * count, 2)):
        raise SystemExit("wrong results")
    print(json.dumps({"rate": count / took, "cpu": cpu / count * 1e3}))


if __name__ == "__main__":
    main()
