"""Tasks for Ray and Dask."""

import os
import shutil
from pathlib import Path

from jobs import ENGINE, connect, rank


def random_rows(seed):
    """Returns 25 MB."""
    import numpy as np
    import pandas as pd

    keys = np.random.default_rng(seed).integers(1 << 62, size=25_000)
    return pd.DataFrame({"key": keys, "text": [f"{key:020}" * 50 for key in keys.tolist()]})


def sort(gigabytes):
    """Sorts rows of a kilobyte, and returns their number and how many are out of order."""
    import numpy as np
    import pyarrow.parquet as pq

    engine, parts = connect(), 40 * gigabytes
    if ENGINE == "dask":
        import dask.dataframe as dd

        rows = dd.from_map(random_rows, range(parts)).sort_values("key")
        rows.to_parquet("sorted", name_function=lambda part: f"{part:05}.parquet")
    else:
        engine.data.DataContext.get_current().execution_options.preserve_order = True
        seeds = engine.data.range(parts, override_num_blocks=parts)
        rows = seeds.map_batches(lambda batch: random_rows(batch["id"][0]), batch_size=1)
        rows.sort("key").write_parquet("sorted")
    files = sorted(Path("sorted").glob("*.parquet"))
    keys = np.concatenate([pq.read_table(each, columns=["key"])["key"] for each in files])
    shutil.rmtree("sorted")
    return [len(keys), int((keys[1:] < keys[:-1]).sum())]


def own_gpu():
    rank()
    return [os.environ["GRAMPUS_GPUS"], os.environ["CUDA_VISIBLE_DEVICES"]]


def list_gpus():
    engine = connect()
    if ENGINE == "dask":
        return list(engine.run(own_gpu).values())
    return engine.get([engine.remote(num_gpus=1)(own_gpu).remote() for _ in range(2)])


def avoid_cluster():
    import dask
    import distributed

    dask.delayed(abs)(-1).compute()
    distributed.LocalCluster(n_workers=0, dashboard_address=None).close()
