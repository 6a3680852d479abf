"""Measures what heavy requests to the leader do to a cluster and its other clients.

    python -m benchmarks.heavy_requests [--python PYTHON] [--seconds 8]

Each row shows the elections during one kind of request, and four clients' puts against their rate
in an idle cluster. The last lines are the servers' own reports of long blocks.
"""

from __future__ import annotations

import argparse
import json
import re
import ssl
import statistics
import sys
import tempfile
import threading
import time
from collections.abc import Callable
from concurrent.futures import ThreadPoolExecutor
from functools import partial
from pathlib import Path

import httpx

from benchmarks.wide_data import cluster
from grampus import Client
from grampus.domain.workflow import Shell, Task, Workflow

WRITERS, READERS, RUNS = 4, 3, 500
Work = Callable[[httpx.Client], object]


def publishing(name: str, tasks: int, variables: int = 0) -> Work:
    env = {f"VARIABLE_{n}": f"value number {n}" for n in range(variables)}
    listed = tuple(Task(f"t{n}", Shell(f"echo {n}"), env=env) for n in range(tasks))
    body = json.dumps({"definition": json.loads(Workflow(name, listed).content())}).encode()
    return lambda http: http.post("/workflows", content=body).raise_for_status()


def read(path: str, http: httpx.Client) -> None:
    with http.stream("GET", path) as response:
        for _ in response.raise_for_status().iter_raw():
            pass


def keep_listing(seconds: float, http: httpx.Client) -> None:
    def repeat(until: float) -> None:
        while time.monotonic() < until:
            read("/workflows", http)

    with ThreadPoolExecutor(READERS) as pool:
        list(pool.map(repeat, [time.monotonic() + seconds] * READERS))


def time_listing_runs(http: httpx.Client) -> float:
    durations = []
    for _ in range(5):
        began = time.monotonic()
        read(f"/runs?limit={RUNS}", http)
        durations.append(time.monotonic() - began)
    return statistics.median(durations)


def compare_listing_runs(http: httpx.Client) -> None:
    """The names make the two workflows neighbors in the ledger's tables."""
    publishing("near_a", 1)(http)
    http.post("/workflows/near_a/pause").raise_for_status()
    http.post("/runs:batch", json={"items": [{"workflow": "near_a"}] * RUNS}).raise_for_status()
    alone = time_listing_runs(http)
    publishing("near_b", 2400, 100)(http)
    print(
        f"listing {RUNS} runs beside a definition of 8 MB: {1000 * time_listing_runs(http):.0f} ms,"
        f" and {1000 * alone:.0f} ms without it"
    )


def connect_to_leader(folder: Path, client: Client) -> httpx.Client:
    output = (folder / f"{str(client.cluster().leader).removeprefix('n')}.out").read_text()
    port = re.findall(r"ready https://\S+:(\d+)", output)[0]
    return httpx.Client(
        base_url=f"https://127.0.0.1:{port}/api/v1",
        headers={"Authorization": f"Bearer {(folder / '0/token').read_text().strip()}"},
        verify=ssl.create_default_context(cafile=folder / "0/tls/ca.pem"),
        timeout=300,
        trust_env=False,
    )


def put_beside(work: Work, http: httpx.Client) -> tuple[float, list[float]]:
    """Returns how long the work took, and the durations of the puts meanwhile."""
    stop, durations = threading.Event(), list[float]()

    def put() -> None:
        began = time.monotonic()
        while not stop.is_set():
            if http.put("/kv/heavy", content=b"x").is_success:
                durations.append(time.monotonic() - began)
                began = time.monotonic()

    with ThreadPoolExecutor(WRITERS) as pool:
        writers, began = [pool.submit(put) for _ in range(WRITERS)], time.monotonic()
        try:
            work(http)
        except httpx.HTTPError as error:
            print(f"  failed: {error}")
        finally:
            stop.set()
        for writer in writers:
            writer.result()
    return time.monotonic() - began, durations


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--python", default=sys.executable)
    parser.add_argument("--seconds", type=float, default=8)
    given = parser.parse_args()
    works: dict[str, Work] = {
        "nothing": lambda http: time.sleep(given.seconds),
        "the first openapi.json": partial(read, "/openapi.json"),
        "publishing 10,000 tasks": publishing("many", 10_000),
        "three clients list them": partial(keep_listing, given.seconds),
        "publishing 2,000 tasks with 90 variables": publishing("large", 2000, 90),
        "showing that": partial(read, "/workflows/large"),
    }
    with (
        tempfile.TemporaryDirectory() as folder,
        cluster(Path(folder), given.python, {}) as (_, client),
    ):
        idle_rate = 0.0
        for name, work in works.items():
            client.kv.put("heavy", "x")  # It waits for a leader.
            term = client.cluster().term
            with connect_to_leader(Path(folder), client) as http:
                took, puts = put_beside(work, http)
            idle_rate = idle_rate or len(puts) / took
            p99 = statistics.quantiles(puts, n=100, method="inclusive")[-1]
            print(
                f"{name:42} {took:5.1f} s, {client.cluster().term - term} elections;"
                f" puts {len(puts) / took / idle_rate:.2f}, p99 {1000 * p99:.0f} ms"
            )
        with connect_to_leader(Path(folder), client) as http:
            compare_listing_runs(http)
        for output in sorted(Path(folder).glob("*.out")):
            for block in re.findall(r"held up for .*", output.read_text()):
                print(f"server {output.stem}: {block}")


if __name__ == "__main__":
    main()
