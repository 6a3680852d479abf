"""Tasks for Ray and Dask."""

import os
import shutil
import subprocess
import sys
import tempfile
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


def run_in_subfolder():
    """Returns the files that a script's executors have written next to it."""
    Path("moved").mkdir()
    script = f"import sys; sys.path[0] = {os.getcwd()!r}; import ray_dask; ray_dask.touch_files()"
    subprocess.run([sys.executable, "-c", script], cwd="moved", check=True)
    return sorted(os.listdir("moved"))


def touch_file():
    Path(f"part-{os.environ['GRAMPUS_RANK']}").touch()


def touch_in_child():
    import multiprocessing

    child = multiprocessing.get_context("spawn").Process(target=touch_file)
    child.start()
    child.join()


def touch_files():
    if ENGINE == "dask":
        from distributed import Client

        Client(n_workers=4).run(touch_in_child)
        return
    import ray

    ray.init(num_cpus=4, runtime_env={"working_dir": "."})
    hosts = [{f"node:{node['NodeManagerAddress']}": 0.1} for node in ray.nodes()]
    ray.get([ray.remote(touch_file).options(resources=each).remote() for each in hosts])


def save_checkpoint(config):
    from ray import tune

    with tempfile.TemporaryDirectory() as folder:
        Path(folder, "rank").write_text(os.environ.get("GRAMPUS_RANK", "0"))
        tune.report({"score": 1}, checkpoint=tune.Checkpoint.from_directory(folder))


def tune_on_each_node(storage_path=None):
    from ray import tune

    hosts = [node["NodeManagerAddress"] for node in connect().nodes()]
    trial = tune.with_resources(save_checkpoint, lambda config: {f"node:{config['host']}": 1})
    space, config = {"host": tune.grid_search(hosts)}, tune.RunConfig(storage_path=storage_path)
    results = tune.Tuner(trial, param_space=space, run_config=config).fit()
    folders = [each.checkpoint.path for each in results if not each.error]
    print("checkpoints:", sorted(Path(each, "rank").read_text() for each in folders))


class Holder:
    def wait(self):
        pass


def find_footer_readers():
    """Returns for each of those actors whether it ran on member 0."""
    import pandas as pd
    import ray

    ray.init()
    # While member 0's processor is taken, the helper lists the files.
    holder = ray.remote(num_cpus=1, resources={"node:__internal_head__": 0.001})(Holder).remote()
    ray.get(holder.wait.remote())
    for part in range(80):
        pd.DataFrame({"id": [part]}).to_parquet(f"{part}.parquet")
    paths = [os.path.abspath(f"{part}.parquet") for part in range(80)]
    assert len(ray.data.read_parquet(paths).take_all()) == 80
    for path in paths:
        os.remove(path)
    own = ray.get_runtime_context().get_node_id()
    actors = ray._private.state.actors().values()
    return [x["Address"]["NodeID"] == own for x in actors if x["ActorClassName"] == "FooterReader"]
