"""A task's own Dask cluster, against one started by hand on a shared disk.

It needs sshfs and `make needs-engines`. Both clusters have two workers with one thread each, on
this machine. The one started by hand has no TLS. The first result is timed without an input. The
join is timed from the start, because each worker first checks its copy of the input.
"""

from __future__ import annotations

import argparse
import json
import os
import statistics
import subprocess
import sys
import tempfile
import time
from contextlib import ExitStack
from pathlib import Path

from grampus import Client
from tests.acceptance.test_gangs import two_workers
from tests.ports import free_port
from tests.requirements import ENGINES

JOB = """
import json, os, shutil, sys, time
from distributed import Client

def write(folder, megabytes):
    block, path = os.urandom(1_000_000), f"{folder}/part-{os.urandom(8).hex()}"
    with open(path, "wb") as file:
        for _ in range(megabytes):
            file.write(block)
    os.remove(path)

def numbers(seed):  # 25 MB
    import numpy as np, pandas as pd
    return pd.DataFrame(np.random.default_rng(seed).random((780_000, 4)), columns=list("abcd"))

def join(rows):
    names = rows[rows.id % 100 == 0][["id", "day"]].rename(columns={"id": "key", "day": "name"})
    joined = rows.merge(names, on="key", broadcast=False)
    return joined.groupby("name").amount.sum().compute()

def seconds(work):
    began = time.monotonic()
    work()
    return time.monotonic() - began

with Client() as client:
    client.wait_for_workers(2)
    client.submit(abs, 1).result()
    first, half = time.time() - float(sys.argv[1]), int(sys.argv[2]) // 2
    if not half:
        print("seconds", [first])
        sys.exit()
    import dask.dataframe as dd

    join(dd.read_parquet("in/0.parquet"))  # The workers import pandas.
    joining = first + seconds(lambda: join(dd.read_parquet("in")))
    writing = seconds(lambda: client.run(write, os.getcwd(), half))
    rows = dd.from_map(numbers, range(2 * half // 25))
    saving = seconds(lambda: rows.to_parquet("out"))
    shutil.rmtree("out")
print("seconds", json.dumps([joining, saving, writing]))
"""
PART_ROWS, PART_MB = 1_000_000, 25


def make_input(folder: Path, megabytes: int) -> None:
    import numpy as np
    import pandas as pd

    folder.mkdir(parents=True)
    parts, random = max(1, megabytes // PART_MB), np.random.default_rng(0)
    for part in range(parts):
        ids = np.arange(part * PART_ROWS, (part + 1) * PART_ROWS)
        keys = 100 * random.integers(parts * PART_ROWS // 100, size=PART_ROWS)
        rows = {"id": ids, "key": keys, "day": ids % 7, "amount": random.random(PART_ROWS)}
        path = folder / f"{part}.parquet"
        pd.DataFrame(rows).to_parquet(path, compression=None, use_dictionary=["day"])


def read_times(output: str) -> list[float]:
    assert "seconds [" in output, output
    return [float(x) for x in output.rpartition("seconds [")[2].partition("]")[0].split(",")]


def by_hand(folder: Path, megabytes: int) -> list[float]:
    address, began = f"127.0.0.1:{free_port()}", time.time()
    env = os.environ | {"PYTHONPATH": str(ENGINES), "DASK_SCHEDULER_ADDRESS": address}
    common = "--no-dashboard --dashboard-address=127.0.0.1:0"
    worker = f"distributed.cli.dask_worker {address} --nthreads=1 --memory-limit=4G {common}"
    with ExitStack() as stack:
        for line in (f"distributed.cli.dask_scheduler --host={address} {common}", worker, worker):
            command = [sys.executable, "-m", *line.split()]
            daemon = subprocess.Popen(command, env=env, cwd=folder, stderr=subprocess.DEVNULL)
            stack.callback(stack.enter_context(daemon).terminate)
        command = [sys.executable, "-c", JOB, str(began), str(megabytes)]
        return read_times(subprocess.check_output(command, env=env, cwd=folder, text=True))


def start(client: Client, file: Path, **options: object) -> str:
    task = {"nodes": 2, "reads": {"rows": "in"}, **options}
    file.write_text(json.dumps({"workflow": "engine", "tasks": {"job": task}}))
    run = client.wait(client.start(file), timeout=1800)
    return "".join(piece.text for piece in client.logs(run)) + run.reason


def in_a_task(client: Client, file: Path, megabytes: int) -> list[float]:
    output = start(
        client,
        file,
        shell=f'{sys.executable} -c "$JOB" {time.time()} {megabytes}',
        engine="dask",
        reads={"rows": "in"} if megabytes else {},
        resources={"cpu": 1, "memory": "6G", "enforce": False},
        env={"JOB": JOB, "PYTHONPATH": str(ENGINES), "ENGINE_DASHBOARD": "off"},
    )
    return read_times(output)


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--input-mb", type=int, default=2000)
    parser.add_argument("--output-mb", type=int, default=1000)
    parser.add_argument("--rounds", type=int, default=3)
    options = parser.parse_args()
    with tempfile.TemporaryDirectory() as name:
        shared, file = Path(name, "shared"), Path(name, "project/engine.yaml")
        make_input(shared / "in", options.input_mb)
        file.parent.mkdir()
        with two_workers(Path(name, "nodes")) as ground, ground.client(60) as client:
            ground.wait_for_version()
            client.datasets.put("rows", shared / "in")
            start(client, file, shell="true")  # Both workers fetch the input.
            starts = [(by_hand(shared, 0), in_a_task(client, file, 0)) for _ in range(5)]
            rounds = [
                (by_hand(shared, options.output_mb), in_a_task(client, file, options.output_mb))
                for _ in range(options.rounds)
            ]
    writes = (f"write {options.output_mb} MB {form}" for form in ("as Parquet", "of raw bytes"))
    report(["first result"], starts)
    report([f"start and join {options.input_mb} MB", *writes], rounds)


def report(works: list[str], rounds: list[tuple[list[float], list[float]]]) -> None:
    for at, work in enumerate(works):
        hand, task = (statistics.median(each[side][at] for each in rounds) for side in (0, 1))
        print(
            f"{work:<28} by hand {hand:6.2f} s   in a task {task:6.2f} s   {task / hand:.2f} times"
        )


if __name__ == "__main__":
    main()
