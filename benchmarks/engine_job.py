"""The program that `benchmarks.engines` runs on both clusters.

Its arguments are the engine, the time of the start, and the megabytes to write. With 0, it ends
after its first result. The last line has its times.
"""

import json
import os
import shutil
import sys
import time

PART_ROWS, PART_MB = 780_000, 25


def write_bytes(folder, megabytes):
    block, path = os.urandom(1_000_000), f"{folder}/part-{os.urandom(8).hex()}"
    with open(path, "wb") as file:
        for _ in range(megabytes):
            file.write(block)
    os.remove(path)


def numbers(seed):
    import numpy as np
    import pandas as pd

    return pd.DataFrame(np.random.default_rng(seed).random((PART_ROWS, 4)), columns=list("abcd"))


class Dask:
    def __init__(self):
        from distributed import Client

        self.client = Client()
        self.client.wait_for_workers(2)
        self.client.submit(abs, 1).result()

    def join(self, path):
        import dask.dataframe as dd

        rows = dd.read_parquet(path)
        names = rows[rows.id % 100 == 0][["id", "day"]].rename(columns={"id": "key", "day": "name"})
        return rows.merge(names, on="key", broadcast=False).groupby("name").amount.sum().compute()

    def write_parquet(self, parts):
        import dask.dataframe as dd

        dd.from_map(numbers, range(parts)).to_parquet("out")

    def write_on_both(self, folder, megabytes):
        self.client.run(write_bytes, folder, megabytes)


class Spark:
    def __init__(self):
        from pyspark.sql import SparkSession

        self.spark = SparkSession.builder.getOrCreate()
        self.spark.range(2, numPartitions=2).count()

    def join(self, path):
        rows = self.spark.read.parquet(path)
        names = rows.where("id % 100 = 0").selectExpr("id AS key", "day AS name")
        return rows.join(names.hint("merge"), "key").groupBy("name").sum("amount").collect()

    def write_parquet(self, parts):
        rows = self.spark.range(parts * PART_ROWS, numPartitions=parts)
        rows.selectExpr(*(f"rand() AS {name}" for name in "abcd")).write.parquet("out")

    def write_on_both(self, folder, megabytes):
        halves = self.spark.sparkContext.parallelize([megabytes] * 2, 2)
        halves.foreach(lambda half: write_bytes(folder, half))


class Ray:
    def __init__(self):
        import ray

        ray.init()
        deadline = time.monotonic() + 120
        while len(ray.nodes()) < 2:
            assert time.monotonic() < deadline, "the second node hasn't joined"
            time.sleep(0.05)
        ray.get(ray.remote(lambda: 1).remote())

    def join(self, path):
        """Ray Data's join needs more than two processors, so this joins with plain calls."""
        import pandas as pd
        import ray

        @ray.remote
        def read_names(file):
            rows = pd.read_parquet(file, columns=["id", "day"])
            return rows[rows.id % 100 == 0].rename(columns={"id": "key", "day": "name"})

        @ray.remote
        def totals(file, names):
            return pd.read_parquet(file).merge(names, on="key").groupby("name").amount.sum()

        files = [each.path for each in os.scandir(path)] if os.path.isdir(path) else [path]
        names = ray.put(pd.concat(ray.get([read_names.remote(file) for file in files])))
        return sum(ray.get([totals.remote(file, names) for file in files]))

    def write_parquet(self, parts):
        import ray

        os.mkdir("out")
        save = ray.remote(lambda part, path: numbers(part).to_parquet(path))
        ray.get([save.remote(x, os.path.abspath(f"out/{x}.parquet")) for x in range(parts)])

    def write_on_both(self, folder, megabytes):
        import ray

        write = ray.remote(scheduling_strategy="SPREAD")(write_bytes)
        ray.get([write.remote(folder, megabytes) for _ in range(2)])


def seconds(work, *arguments):
    began = time.monotonic()
    work(*arguments)
    return time.monotonic() - began


def measure(name, began, megabytes):
    engine = {"dask": Dask, "spark": Spark, "ray": Ray}[name]()
    first = time.time() - began
    if not megabytes:
        return [first]
    engine.join(os.path.abspath("in/0.parquet"))  # The executors load their code.
    joining = seconds(engine.join, os.path.abspath("in"))
    saving = seconds(engine.write_parquet, megabytes // PART_MB)
    shutil.rmtree("out")
    engine.write_on_both(os.getcwd(), 1)
    writing = seconds(engine.write_on_both, os.getcwd(), megabytes // 2)
    return [joining, first + joining, saving, writing]


if __name__ == "__main__":
    print("seconds", json.dumps(measure(sys.argv[1], float(sys.argv[2]), int(sys.argv[3]))))
