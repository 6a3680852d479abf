"""Measures what large results cost the leader when they pass between two workers.

    python -m benchmarks.wide_data 09e5bd91 [--results 8] [--megabytes 250] [--only bucket]

Three servers and two workers use TLS on loopback. One worker makes the results, and the other reads
them. This checkout and the given commit each run once with the servers' disks, and once with
SeaweedFS as their bucket if `weed` is found. Processor time is counted until every copy is stored.
"""

from __future__ import annotations

import argparse
import os
import secrets
import shutil
import statistics
import subprocess
import sys
import tempfile
import threading
import time
from collections.abc import Iterator
from contextlib import ExitStack, contextmanager
from dataclasses import dataclass
from pathlib import Path

from benchmarks.kv_grampus import port_pairs
from benchmarks.kv_port import Processes
from benchmarks.node import cpu_seconds
from benchmarks.node_cost import python_of
from grampus import Client
from grampus.config import load_config
from tests.acceptance import seaweed

#: A spelling of the loopback address that makes the nodes use TLS.
HOST = "127.1"
SERVERS, GROUPS = 3, ("make", "read")
TIMEOUT_S = 900.0
SOURCE = """\
import os
from grampus import task, workflow

@task(group="make")
def make(size):
    return os.urandom(1_000_000) * size

@task(group="read")
def read(data):
    return len(data)

@workflow
def wide(results: int = 1, size: int = 1):
    return read.map(make.map(sizes(results, size)))

@task(group="make")
def sizes(results, size):
    return [size] * results
"""


@dataclass(frozen=True)
class Figures:
    """All in seconds."""

    run: float
    leader: float
    busiest_follower: float
    put_p99: float


@contextmanager
def cluster(folder: Path, python: str, env: dict[str, str]) -> Iterator[tuple[Processes, Client]]:
    processes, command = Processes(folder), [python, "-m", "grampus.cli.main"]
    # The gateway and the Workbench would take further ports, but they aren't started.
    addresses = [f"{HOST}:{port}" for port in port_pairs(SERVERS)]
    env = {**env, "XDG_STATE_HOME": f"{folder}/state"}
    (folder / "groups").mkdir()
    for file in (folder / "secret", *(folder / "groups" / group for group in GROUPS)):
        file.touch(0o600)
        file.write_text(secrets.token_hex(32))
    try:
        for n, address in enumerate(addresses):
            options = [
                f"--data={folder}/{n}", f"--listen={address}", f"--name=n{n}",
                f"--peers={','.join(addresses)}", f"--secret-file={folder}/secret",
                f"--worker-secrets={folder}/groups", "--tls-name=127.0.0.1",
            ]  # fmt: skip
            processes.start(n, [*command, "server", "start", *options], env)
        for n in range(SERVERS):
            processes.wait_for(n, "ready http", TIMEOUT_S)
        for n, group in enumerate(GROUPS, SERVERS):
            options = [
                f"--data={folder}/{n}", f"--name={group}", f"--group={group}", "--slots=2",
                f"--join={','.join(addresses)}", f"--secret-file={folder}/groups/{group}",
            ]  # fmt: skip
            processes.start(n, [*command, "worker", "start", *options], env)
            processes.wait_for(n, "ready", TIMEOUT_S)
        urls = [f"https://{address.replace(HOST, '127.0.0.1')}" for address in addresses]
        config = load_config({"ca": f"{folder}/0/tls/ca.pem"})
        token = (folder / "0" / "token").read_text().strip()
        publish(python, urls[0], folder)
        with Client(urls, token=token, timeout=60, config=config) as client:
            yield processes, client
    finally:
        processes.stop()


def put_until(client: Client, stop: threading.Event, latencies: list[float]) -> None:
    while not stop.wait(0.1):
        began = time.perf_counter()
        client.kv.put("wide-data", "x")
        latencies.append(time.perf_counter() - began)


def run_wide(client: Client, results: int, megabytes: int) -> None:
    run = client.wait(client.start("wide", {"results": results, "size": megabytes}).id, TIMEOUT_S)
    if run.state != "SUCCEEDED" or client.result(run, "read") != [megabytes * 10**6] * results:
        raise SystemExit(f"the run is {run.state}: {run.reason}")


def wait_for_copies(folder: Path, size: int) -> None:
    """A server that was slower than the majority fetches its copies later."""
    deadline = time.monotonic() + TIMEOUT_S
    for n in range(SERVERS):
        while sum(each.stat().st_size for each in folder.glob(f"{n}/blobs/??/*")) < size:
            if time.monotonic() > deadline:
                raise SystemExit(f"server {n} doesn't get its copies")
            time.sleep(0.2)


def measure(python: str, has_bucket: bool, results: int, megabytes: int) -> Figures:
    with ExitStack() as stack:
        folder, env = Path(stack.enter_context(tempfile.TemporaryDirectory())), {}
        if has_bucket:
            store = seaweed.Seaweed(folder / "seaweed")
            stack.callback(store.stop)
            store.start()
            (folder / "bucket.toml").touch(0o600)
            (folder / "bucket.toml").write_text(store.credentials())
            env["GRAMPUS_BUCKET_CREDENTIALS"] = str(folder / "bucket.toml")
        processes, client = stack.enter_context(cluster(folder, python, env))
        if has_bucket:
            client.set_storage("s3://team/grampus")
        run_wide(client, 1, 2)  # Warms up the workers and the bucket's client.
        leader = client.cluster().leader
        before = [cpu_seconds([processes.pid(n)]) for n in range(SERVERS)]
        stop, latencies = threading.Event(), list[float]()
        writer = threading.Thread(target=put_until, args=(client, stop, latencies))
        writer.start()
        began = time.perf_counter()
        try:
            run_wide(client, results, megabytes)
            took = time.perf_counter() - began
        finally:
            stop.set()
            writer.join()
        if not has_bucket:
            wait_for_copies(folder, results * megabytes * 10**6)
        spent = {f"n{n}": cpu_seconds([processes.pid(n)]) - before[n] for n in range(SERVERS)}
        if leader is None or client.cluster().leader != leader:
            raise SystemExit("the leader has changed: measure again on a quiet machine")
        p99 = statistics.quantiles(latencies, n=100, method="inclusive")[98]
        return Figures(took, spent.pop(leader), max(spent.values()), p99)


def publish(python: str, url: str, folder: Path) -> None:
    """Each version publishes the workflow itself, because an older server may refuse ours."""
    (folder / "wide.py").write_text(SOURCE)
    env = {
        **os.environ,
        "GRAMPUS_CA": f"{folder}/0/tls/ca.pem",
        "GRAMPUS_TOKEN_FILE": f"{folder}/0/token",
        "GRAMPUS_SERVER": url,
    }
    command = [python, "-m", "grampus.cli.main", "workflow", "apply", str(folder / "wide.py")]
    subprocess.run(command, env=env, check=True, stdout=subprocess.DEVNULL)


def copy_seconds(results: int, megabytes: int) -> float:
    """Returns how long it takes to copy files of the same size once, and to sync them."""
    with tempfile.TemporaryDirectory() as folder:
        source = Path(folder, "source")
        source.write_bytes(os.urandom(1_000_000) * megabytes)
        began = time.perf_counter()
        for n in range(results):
            with open(shutil.copyfile(source, Path(folder, str(n))), "rb") as copy:
                os.fsync(copy.fileno())
        return time.perf_counter() - began


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("commit")
    parser.add_argument("--results", type=int, default=8)
    parser.add_argument("--megabytes", type=int, default=250)
    parser.add_argument("--only", choices=("disks", "bucket"))
    given = parser.parse_args()
    size = given.results, given.megabytes
    copy = copy_seconds(*size)
    print(f"{given.results} results of {given.megabytes} MB; copying them once: {copy:.1f} s")
    with tempfile.TemporaryDirectory() as folder:
        pythons = {given.commit: python_of(given.commit, Path(folder)), "this": sys.executable}
        for storage in [given.only] if given.only else ["disks", "bucket"]:
            if storage == "bucket" and not seaweed.WEED:
                print("bucket: skipped; put SeaweedFS's `weed` on PATH, or its path in WEED")
                continue
            found = {}
            for name, python in pythons.items():
                each = found[name] = measure(python, storage == "bucket", *size)
                print(
                    f"{storage:6} {name:9} run {each.run:5.1f} s ({each.run / copy:.1f} x copying);"
                    f" CPU: leader {each.leader:5.2f} s, busiest follower"
                    f" {each.busiest_follower:5.2f} s; kv put p99 {each.put_p99 * 1e3:.0f} ms",
                    flush=True,
                )
            ratio = found["this"].leader / found[given.commit].leader
            print(f"{storage:6} the leader needs {ratio:.2f} of its time at {given.commit}")


if __name__ == "__main__":
    main()
