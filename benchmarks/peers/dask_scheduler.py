"""Prints the tasks per second of the processor time of Dask's scheduler, for each round of
`benchmarks.leader_rate`. argv: tasks, rounds.

This process holds only the scheduler. The workers and the client are others.
"""

from __future__ import annotations

import multiprocessing
import sys
import time


def run_rounds(address: str, tasks: int, rounds: int) -> None:
    from distributed import Client, wait  # type: ignore[import-not-found]

    with Client(address) as client:
        kept = []  # Releasing results would cost the scheduler time in the next round.
        for _ in range(rounds):
            before = client.run_on_scheduler(lambda: time.process_time())
            kept.append(client.map(abs, range(tasks), pure=False))
            wait(kept[-1])
            print(tasks / (client.run_on_scheduler(lambda: time.process_time()) - before))


def main() -> None:
    from distributed import LocalCluster

    with LocalCluster(
        n_workers=2, threads_per_worker=64, dashboard_address=None, host="127.0.0.1"
    ) as cluster:
        arguments = cluster.scheduler_address, int(sys.argv[1]), int(sys.argv[2])
        client = multiprocessing.get_context("spawn").Process(target=run_rounds, args=arguments)
        client.start()
        client.join(900)
        client.kill()


if __name__ == "__main__":
    main()
