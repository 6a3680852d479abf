"""Two workers on one machine, whose members meet on loopback."""

import json
import subprocess
import sys
from pathlib import Path

import pytest

from tests.acceptance.training.test_gangs import two_workers
from tests.engines.machines import ENV, finish

pytestmark = [pytest.mark.peers, pytest.mark.engines, pytest.mark.timeout(900)]
MODULE = "tests.engines.test_engines_one_machine"
#: Each returns the ranks of the members that work for it.
RANKS = """
import os, time

def rank(*_):
    time.sleep(1)
    return os.environ["GRAMPUS_RANK"]

def dask():
    from distributed import Client

    return sorted(Client().run(rank).values())

def ray():
    import ray

    ray.init()
    class Holder:
        def rank(self):
            return rank()
    holders = [ray.remote(num_cpus=1)(Holder).remote() for _ in range(2)]
    return sorted(ray.get([each.rank.remote() for each in holders]))

def spark():
    from pyspark.sql import SparkSession

    both = SparkSession.builder.getOrCreate().sparkContext.parallelize(range(2), 2).barrier()
    return sorted(both.mapPartitions(lambda _: [rank()]).collect())
"""


def run_on_both(folder, engine):
    subprocess.run(["ip", "link", "set", "lo", "up"], check=True)
    task = {"python": f"ranks:{engine}", "engine": engine, "nodes": 2, "env": ENV}
    task["resources"] = {"cpu": 1, "memory": "3G"}
    with two_workers(folder) as ground, ground.client(60) as client:
        ground.wait_for_version()
        ground.write("ranks.py", RANKS)
        file = ground.write("ranks.yaml", json.dumps({"workflow": "ranks", "tasks": {"job": task}}))
        run = client.start(file).id
        assert (finish(client, run), client.result(run, "job")) == ([], ["0", "1"])


@pytest.mark.parametrize("engine", ["dask", "spark", "ray"])
def test_both_workers_take_part(tmp_path, engine):
    command = ["unshare", "--net", sys.executable, "-m", MODULE, tmp_path, engine]
    subprocess.run(command, check=True, cwd=Path(__file__).parents[2])


if __name__ == "__main__":
    run_on_both(Path(sys.argv[1]), sys.argv[2])
