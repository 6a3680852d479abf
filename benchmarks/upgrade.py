"""Measures the leader's processor time for a put before, during and after a rolling upgrade, and
then beside thousands of watches.

    python -m benchmarks.upgrade --old PYTHON [--puts 1000] [--watches 4096]

PYTHON has the last release. During the upgrade, only one follower still runs it.
"""

from __future__ import annotations

import argparse
import socket
import ssl
import statistics
import sys
import tempfile
import time
from contextlib import ExitStack
from pathlib import Path

import httpx
import psutil

from benchmarks.heavy_requests import connect_to_leader
from benchmarks.wide_data import cluster
from grampus.rpc.file_limits import raise_file_limit

#: Seconds for a restarted server to catch up, and for the cluster to raise its version.
SETTLING_S = 8


def put(http: httpx.Client, leader: psutil.Process, count: int) -> str:
    costs, durations = [], []
    for _ in range(5):
        before = sum(leader.cpu_times()[:2])
        for _ in range(count):
            began = time.monotonic()
            http.put("/kv/upgrade", content=b"x").raise_for_status()
            durations.append(time.monotonic() - began)
        costs.append((sum(leader.cpu_times()[:2]) - before) / count)
    return (
        f"{1000 * statistics.median(costs):.2f} ms of processor time,"
        f" p99 {1000 * statistics.quantiles(durations, n=100)[-1]:.0f} ms,"
        f" at most {1000 * max(durations):.0f} ms,"
        f" {leader.memory_info().rss >> 20} MiB"
    )


def watch(http: httpx.Client, tls: ssl.SSLContext, prefix: str) -> socket.socket:
    host, token = http.base_url.host, http.headers["authorization"]
    plain = socket.create_connection((host, http.base_url.port), 60)
    connection = tls.wrap_socket(plain, server_hostname=host)
    request = f"GET /api/v1/kv?watch=true&prefix={prefix} HTTP/1.1\r\nHost: {host}\r\n"
    connection.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
    connection.sendall(f"{request}Authorization: {token}\r\n\r\n".encode())
    if not (head := connection.recv(4096)).startswith(b"HTTP/1.1 200"):
        raise SystemExit(head.decode())
    return connection


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--old", required=True)
    parser.add_argument("--puts", type=int, default=1000)
    parser.add_argument("--watches", type=int, default=4096)
    given = parser.parse_args()
    raise_file_limit()
    with ExitStack() as stack:
        folder = Path(stack.enter_context(tempfile.TemporaryDirectory()))
        processes, client = stack.enter_context(cluster(folder, given.old, {}))
        for phase, upgraded in ("before", ()), ("during", (0, 1)), ("after", (2,)):
            for number in upgraded:
                server = psutil.Process(processes.pid(number))
                command, env = [sys.executable, *server.cmdline()[1:]], server.environ()
                server.terminate()
                processes.gone(number)
                processes.start(number, command, env)
                time.sleep(SETTLING_S)
            if client.cluster().leader != "n0":
                with connect_to_leader(folder, client) as http:
                    http.post("/cluster/members/n0/transfer").raise_for_status()
            http = stack.enter_context(connect_to_leader(folder, client))
            leader = psutil.Process(processes.pid(0))
            version = client.cluster().apply_version
            print(f"{phase} (version {version}): {put(http, leader, given.puts)}")
    # In a new cluster, because the upgraded servers are about to rewrite their ledgers.
    with ExitStack() as stack:
        folder = Path(stack.enter_context(tempfile.TemporaryDirectory()))
        processes, client = stack.enter_context(cluster(folder, sys.executable, {}))
        http = stack.enter_context(connect_to_leader(folder, client))
        leader = psutil.Process(processes.pid(int(str(client.cluster().leader).removeprefix("n"))))
        print(f"a new cluster: {put(http, leader, given.puts)}")
        tls, term = (
            ssl.create_default_context(cafile=folder / "0/tls/ca.pem"),
            client.cluster().term,
        )
        watches = [stack.enter_context(watch(http, tls, "members")) for _ in range(given.watches)]
        print(f"beside {len(watches)} watches: {put(http, leader, given.puts)}")
        began = time.monotonic()
        http.put("/kv/members", content=b"x").raise_for_status()
        for each in watches:
            while b"event: change" not in (data := each.recv(65536)):
                if not data or time.monotonic() - began > 60:
                    raise SystemExit("a watch has missed the change")
        took, elections = time.monotonic() - began, client.cluster().term - term
        print(f"a change reaches all of them in {took:.2f} s; {elections} elections")


if __name__ == "__main__":
    main()
