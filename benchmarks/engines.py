"""A task's own Dask, Spark or Ray cluster, against one started by hand on a shared disk.

It needs root, sshfs, Java and `make needs-engines`. Both clusters have two workers with one thread
each, in a network namespace without a route out. The one started by hand has no login and no
encryption. The first result is timed without an input. With one, each worker first checks its copy,
so the join is also timed from the start.
"""

from __future__ import annotations

import argparse
import json
import os
import signal
import socket
import statistics
import subprocess
import sys
import tempfile
import time
from collections.abc import Callable
from contextlib import ExitStack
from functools import partial
from pathlib import Path

from grampus import Client
from tests.acceptance.training.test_gangs import two_workers
from tests.support.ports import free_port
from tests.support.requirements import ENGINES
from tests.support.waiting import until

JOB = Path(__file__).with_name("engine_job.py").read_text()
PART_ROWS, PART_MB = 1_000_000, 25
ENV = {"PYTHONPATH": str(ENGINES), "RAY_USAGE_STATS_ENABLED": "0"}
#: Starts a daemon, given the words of its command.
Start = Callable[..., object]
#: The times of one round, by hand and in a task.
Pair = tuple[list[float], list[float]]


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


def start_dask(start: Start, env: dict[str, str], port: int) -> None:
    address = env["DASK_SCHEDULER_ADDRESS"] = f"127.0.0.1:{port}"
    common = "--no-dashboard", "--dashboard-address=127.0.0.1:0"
    start(sys.executable, "-m", "distributed.cli.dask_scheduler", f"--host={address}", *common)
    worker = sys.executable, "-m", "distributed.cli.dask_worker", address, *common
    for _ in range(2):
        start(*worker, "--nthreads=1", "--memory-limit=4G")


def start_spark(start: Start, env: dict[str, str], port: int) -> None:
    master = f"spark://127.0.0.1:{port}"
    env |= {
        "SPARK_HOME": str(ENGINES / "pyspark"),
        "SPARK_LOCAL_IP": "127.0.0.1",
        "PYSPARK_PYTHON": sys.executable,
        "PYSPARK_SUBMIT_ARGS": f"--master {master} --executor-memory 2304m -c spark.cores.max=2"
        " -c spark.scheduler.minRegisteredResourcesRatio=1 -c spark.ui.enabled=false pyspark-shell",
    }
    java, package = ENGINES / "pyspark/bin/spark-class", "org.apache.spark.deploy"
    start(java, f"{package}.master.Master", "--host", "127.0.0.1", "--port", str(port))
    until(partial(is_listening, port), every=0.05)
    for number in range(2):
        size = "--cores", "1", "--memory", "6g"
        start(java, f"{package}.worker.Worker", *size, "--work-dir", f"work{number}", master)


def start_ray(start: Start, env: dict[str, str], port: int) -> None:
    host = "127.0.0.2"  # Ray would replace 127.0.0.1 with an outside address.
    address = env["RAY_ADDRESS"] = f"{host}:{port}"
    env["RAY_AUTH_MODE"] = "disabled"
    node = sys.executable, "-m", "ray.scripts.scripts", "start", "--block", "--num-cpus=1"
    node += (f"--node-ip-address={host}", f"--object-store-memory={1 << 30}")
    node += ("--min-worker-port=0", "--max-worker-port=0", "--dashboard-agent-listen-port=0")
    start(*node, "--head", f"--port={port}", "--include-dashboard=false")
    until(partial(is_listening, port), every=0.05)
    start(*node, f"--address={address}")


def is_listening(port: int) -> bool:
    with socket.socket() as probe:
        return probe.connect_ex(("127.0.0.1", port)) == 0


STARTERS = {"dask": start_dask, "spark": start_spark, "ray": start_ray}


def by_hand(engine: str, folder: Path, megabytes: int) -> list[float]:
    env, began = os.environ | ENV, time.time()
    quiet = {"stdout": subprocess.DEVNULL, "stderr": subprocess.DEVNULL}
    with ExitStack() as stack:

        def start(*command: str | Path) -> None:
            daemon = subprocess.Popen(command, env=env, cwd=folder, process_group=0, **quiet)
            stack.callback(os.killpg, stack.enter_context(daemon).pid, signal.SIGKILL)

        STARTERS[engine](start, env, free_port())
        command = [sys.executable, "-c", JOB, engine, str(began), str(megabytes)]
        job = subprocess.run(command, env=env, cwd=folder, capture_output=True, timeout=1800)
        return read_times((job.stderr + job.stdout).decode())


def run_task(client: Client, file: Path, **options: object) -> str:
    task = {"nodes": 2, "reads": {"rows": "in"}, **options}
    file.write_text(json.dumps({"workflow": "engine", "tasks": {"job": task}}))
    run = client.wait(client.start(file), timeout=1800)
    return "".join(piece.text for piece in client.logs(run)) + run.reason


def in_a_task(engine: str, client: Client, file: Path, megabytes: int) -> list[float]:
    output = run_task(
        client,
        file,
        shell=f'{sys.executable} -c "$JOB" {engine} {time.time()} {megabytes}',
        engine=engine,
        reads={"rows": "in"} if megabytes else {},
        resources={"cpu": 1, "memory": "6G", "enforce": False},
        env=ENV | {"JOB": JOB, "ENGINE_DASHBOARD": "off"},
    )
    return read_times(output)


def leave_the_network() -> None:
    """Ray and Spark probe outside addresses by themselves."""
    if [name for _, name in socket.if_nameindex()] != ["lo"]:
        alone = ["unshare", "--net", "--pid", "--fork", "--kill-child", "--mount-proc"]
        os.execvp(alone[0], [*alone, "sh", "-c", '"$@"; exit', "sh", *sys.orig_argv])
    subprocess.run(["ip", "link", "set", "lo", "up"], check=True)


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--engines", nargs="+", choices=STARTERS, default=list(STARTERS))
    parser.add_argument("--input-mb", type=int, default=2000)
    parser.add_argument("--output-mb", type=int, default=1000)
    parser.add_argument("--starts", type=int, default=5)
    parser.add_argument("--rounds", type=int, default=3)
    options = parser.parse_args()
    leave_the_network()
    joins = [f"{work} {options.input_mb} MB" for work in ("join", "start and join")]
    writes = [f"write {options.output_mb} MB {form}" for form in ("as Parquet", "of raw bytes")]
    with tempfile.TemporaryDirectory() as name:
        shared, file = Path(name, "shared"), Path(name, "project/engine.yaml")
        make_input(shared / "in", options.input_mb)
        file.parent.mkdir()
        with two_workers(Path(name, "nodes")) as ground, ground.client(60) as client:
            ground.wait_for_version()
            client.datasets.put("rows", shared / "in")
            run_task(client, file, shell="true")  # Both workers fetch the input.

            def compare(engine: str, megabytes: int, rounds: int) -> list[Pair]:
                return [
                    (by_hand(engine, shared, megabytes), in_a_task(engine, client, file, megabytes))
                    for _ in range(rounds)
                ]

            for engine in options.engines:
                report(engine, ["first result"], compare(engine, 0, options.starts))
                report(engine, joins + writes, compare(engine, options.output_mb, options.rounds))


def report(engine: str, works: list[str], rounds: list[Pair]) -> None:
    for at, work in enumerate(works if rounds else ()):
        hand, task = (statistics.median(each[side][at] for each in rounds) for side in (0, 1))
        times = f"by hand {hand:6.2f} s   in a task {task:6.2f} s   {task / hand:.2f} times"
        print(f"{engine:<6} {work:<28} {times}", flush=True)


if __name__ == "__main__":
    main()
