"""The tasks of the tests. Each works with any engine, which $ENGINE names."""

import os
import shutil
import socket
import tempfile
import time
from collections import Counter
from contextlib import suppress
from pathlib import Path

ENGINE, ROWS, PARTS = os.environ["ENGINE"], 8_000, 8


def connect():
    if ENGINE == "spark":
        from pyspark.sql import SparkSession

        return SparkSession.builder.config("spark.sql.files.maxPartitionBytes", "4m").getOrCreate()
    if ENGINE == "dask":
        from distributed import Client

        return Client()
    import ray

    ray.init()
    return ray


def rank():
    """Runs in executors, and holds them until every member has one."""
    own = int(os.environ.get("GRAMPUS_RANK", "0"))
    print(f"member {own} works.", flush=True)
    Path(f"mark-{own}").touch()
    deadline, nodes = time.monotonic() + 90, int(os.environ.get("GRAMPUS_NODES", "1"))
    while len(list(Path().glob("mark-*"))) < nodes and time.monotonic() < deadline:
        time.sleep(0.1)
    if own and "HANG" in os.environ:
        print("the helper is stuck.", flush=True)
        time.sleep(900)
    return own


def with_rank(frame):
    return frame.assign(rank=rank())


def rows_with_rank(rows):
    own = rank()
    return ((row.id, row.day, own) for row in rows)


def write(engine, target):
    if ENGINE == "spark":
        rows = engine.read.parquet("in").rdd.mapPartitions(rows_with_rank)
        writer = rows.toDF("id long, day long, rank long").write.mode("overwrite")
        writer.option("partitionOverwriteMode", "dynamic").partitionBy("day").parquet(target)
        return engine.read.parquet(target).count()
    if ENGINE == "dask":
        import dask.dataframe as dd

        meta = dict.fromkeys(("id", "day", "rank"), "i8")
        frame = dd.read_parquet("in").map_partitions(with_rank, meta=meta)
        frame.to_parquet(target, partition_on=["day"], overwrite=True, write_index=False)
        return len(dd.read_parquet(target))
    shutil.rmtree(target, ignore_errors=True)
    rows = engine.data.read_parquet("in").repartition(PARTS)
    rows.map_batches(with_rank, batch_format="pandas").write_parquet(target, partition_cols=["day"])
    return engine.data.read_parquet(target).count()


def write_twice():
    engine = connect()
    first = write(engine, "out/table")
    if "HANG" not in os.environ:
        for mark in Path().glob("mark-*"):
            mark.unlink()
    return [first, write(engine, "out/table")]


def negate(number):
    return -number


def with_shipped_file(number):
    from pyspark import SparkFiles

    assert os.path.exists(SparkFiles.get("jobs.py"))
    return negate(number)


def compute(engine):
    if ENGINE == "spark":
        engine.sparkContext.addFile("jobs.py")
        return engine.sparkContext.parallelize(range(4), 4).map(with_shipped_file).sum()
    if ENGINE == "dask":
        return sum(engine.gather(engine.map(negate, range(4))))
    return sum(engine.get([engine.remote(negate).remote(each) for each in range(4)]))


def add_up():
    return compute(connect())


def stay():
    engine = connect()
    for _ in range(200):
        print(f"the sum is {compute(engine)}.", flush=True)
        time.sleep(3)


def open_pages(addresses):
    """Returns the pages that answer without a login."""
    found = []
    for host, port in addresses:
        for path in ("/", "/metrics", "/json/", "/health", "/api/jobs/"):
            with suppress(OSError), socket.create_connection((host, port), 1) as peer:
                peer.sendall(f"GET {path} HTTP/1.0\r\n\r\n".encode())
                if peer.recv(12)[:10] in (b"HTTP/1.0 2", b"HTTP/1.1 2"):
                    found.append(f"{host}:{port}{path}")
    return found


def sort(gigabytes):
    """Sorts rows of a kilobyte with Spark, and returns their number and those out of order."""
    rows = connect().range(gigabytes * 1_000_000, numPartitions=24)
    rows = rows.selectExpr("xxhash64(id) AS key", "repeat(md5(string(id)), 32) AS text")
    rows.sparkSession.conf.set("spark.sql.shuffle.partitions", 4)
    rows.sort("key").write.parquet("sorted")
    import numpy as np
    import pyarrow.parquet as pq

    files = sorted(Path("sorted").glob("*.parquet"))
    keys = np.concatenate([pq.read_table(each, columns=["key"])["key"] for each in files])
    shutil.rmtree("sorted")
    return [len(keys), int((keys[1:] < keys[:-1]).sum())]


def through_bucket():
    ray, table = connect(), "s3://lake/table?region=us-east-1"
    rows = ray.data.read_parquet("in").repartition(PARTS)
    rows.map_batches(with_rank, batch_format="pandas").write_parquet(table)
    found = ray.data.read_parquet(table).to_pandas()
    return [sorted(found.id) == list(range(ROWS)), sorted(set(found["rank"].tolist()))]


def write_everywhere():
    client, path = connect(), Path("new/rows").absolute()
    print("inputs:", list(client.run(lambda: len(os.listdir("in"))).values()))
    client.run(lambda: path.mkdir(parents=True, exist_ok=True))


def write_elsewhere():
    client = connect()
    client.run(lambda: os.write(tempfile.mkstemp()[0], b"scratch"))
    client.run(lambda: Path("/tmp/rows").write_text("tea"))
    try:
        Path("in/0.parquet").unlink()
    except OSError as error:
        print(error.strerror)


def append_lines():
    def append():
        line = f"{rank()}" * 3000 + "\n"
        with open("lines", "ab", buffering=0) as file:
            for _ in range(500):
                file.write(line.encode())
                time.sleep(0.002)

    connect().run(append)
    return sorted(Counter(Path("lines").read_text().splitlines()).values())


def write_sales(rows):
    spread = connect().sparkContext.parallelize(rows, 2).map(lambda row: [*row, rank()])
    frame = spread.toDF("day int, city string, amount long, rank int")
    frame.write.partitionBy("day", "city").mode("overwrite").parquet("sales")


def read_sales():
    spark, columns = connect(), ["day", "city", "amount"]
    day, some = (spark.read.parquet(folder).select(columns) for folder in ("in", "some"))
    rows, ranks = zip(*day.rdd.map(lambda row: (list(row), rank())).collect(), strict=True)
    return [list(rows), list(map(list, some.collect())), sorted(set(ranks))]


def write_after_a_signal():
    engine = connect()
    with socket.create_server(("", 7000)) as listener:
        print("waiting for the signal.", flush=True)
        listener.settimeout(600)
        listener.accept()[0].close()
    Path("out").mkdir(exist_ok=True)
    engine.run(lambda: Path(f"out/part-{rank()}").write_text("tea"))


def gather_with_jax():
    import jax
    from jax.experimental.multihost_utils import process_allgather

    own = int(os.environ["GRAMPUS_RANK"])
    jax.distributed.initialize(
        num_processes=2, process_id=own, cluster_detection_method="deactivate"
    )
    return process_allgather(jax.numpy.array(own + 1)).tolist()


def write_from_java():
    connect().range(4)._jdf.toJavaRDD().pipe("tee rows.txt").count()
