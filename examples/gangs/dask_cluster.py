"""A Dask cluster on two workers, for one task: `grampus run start dask_cluster.py`."""

import random

from grampus import task, workflow


def hits(seed: int, throws: int) -> int:
    point = random.Random(seed).random
    return sum(point() ** 2 + point() ** 2 <= 1 for _ in range(throws))


@task(engine="dask", nodes=2, resources={"cpu": 1, "memory": "1G"}, requires=["distributed"])
def estimate_pi(throws: int) -> float:
    from distributed import Client

    client = Client()
    found = client.gather(client.map(hits, range(100), throws=throws))
    return 4 * sum(found) / (100 * throws)


@workflow
def dask_cluster(throws: int = 100_000):
    estimate_pi(throws)
