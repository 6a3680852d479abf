"""Compares what your programs get from the key-value store with etcd, on three servers each.

Grampus is called through its HTTP API with an author's token, so it checks rights and writes the
audit log. etcd runs without authentication. Neither uses TLS. 64 connections are spread over the
servers, and the stores take turns. `kv_members` measures service discovery on the same servers.

Needs `etcd`, `wrk`, `h2load` (Debian: nghttp2-client) and the `bench` extra.

    python -m benchmarks.kv_api [--rounds 5] [--seconds 2] [--works put get members]
"""

from __future__ import annotations

import argparse
import base64
import json
import re
import shutil
import subprocess
import sys
from collections.abc import Sequence
from pathlib import Path
from typing import NamedTuple

import grampus
from benchmarks import kv_members
from benchmarks.kv import running
from benchmarks.kv_load import VALUE
from benchmarks.kv_port import Cluster
from benchmarks.node import cpu_seconds
from benchmarks.peers import etcd
from benchmarks.workflows import spread

#: The number of connections to each server.
CONNECTIONS = (22, 21, 21)
KEYS = [f"/bench/{number}" for number in range(100)]
GRAMPUS, ETCD_HTTP, ETCD_GRPC = "Grampus, HTTP", "etcd, HTTP", "etcd, gRPC"
#: Makes wrk send the requests of the list `calls` in turn.
_SCRIPT = """
local requests, sent = {}, 0
function init()
  for n, call in ipairs(calls) do requests[n] = wrk.format(call[1], call[2], nil, call[3]) end
end
function request()
  sent = sent + 1
  return requests[sent % #requests + 1]
end
"""


class Load(NamedTuple):
    cluster: Cluster
    #: The load generator, without the number of connections and the URL.
    command: list[str]
    path: str = ""


class Result(NamedTuple):
    rate: float
    #: CPU time of all servers for one request, in µs.
    cost: float


def urls_of(cluster: Cluster) -> list[str]:
    return [f"http://{endpoint.rpartition('@')[2]}" for endpoint in cluster.endpoints]


def leader_first(cluster: Cluster) -> list[str]:
    urls, leader = urls_of(cluster), cluster.leader()
    return urls[leader:] + urls[:leader]


def admin_token(cluster: Cluster) -> str:
    return (cluster.processes.folder / "0" / "token").read_text().strip()


def create_token(cluster: Cluster) -> str:
    """Adds an author, and returns their token."""
    with grampus.Client(urls_of(cluster)[0], token=admin_token(cluster)) as client:
        client.users.add("anna", "author", "team_*", login=False)
        return client.tokens.create("bench", user="anna").token


def _wrk(script: Path, calls: Sequence[Sequence[str]], seconds: int) -> list[str]:
    """Each call has a method, a path, and possibly a body."""
    rows = ("{" + ", ".join(map(json.dumps, call)) + "}" for call in calls)
    script.write_text("local calls = {" + ",\n".join(rows) + "}" + _SCRIPT)
    return ["wrk", "-t1", f"-d{seconds}s", "--timeout", "10s", "-s", str(script)]


def grampus_load(cluster: Cluster, work: str, seconds: int, token: str) -> Load:
    body = [VALUE.decode()] if work == "put" else []
    calls = [[work.upper(), f"/api/v1/kv/{key}", *body] for key in KEYS]
    command = _wrk(cluster.processes.folder / f"{work}.lua", calls, seconds)
    return Load(cluster, [*command, "-H", f"Authorization: Bearer {token}"])


def etcd_http_load(cluster: Cluster, work: str, seconds: int) -> Load:
    path = "/v3/kv/put" if work == "put" else "/v3/kv/range"
    value = {"value": base64.b64encode(VALUE).decode()} if work == "put" else {}
    bodies = [{"key": base64.b64encode(key.encode()).decode(), **value} for key in KEYS]
    calls = [["POST", path, json.dumps(body)] for body in bodies]
    return Load(cluster, _wrk(cluster.processes.folder / f"{work}.lua", calls, seconds))


def etcd_grpc_load(cluster: Cluster, work: str, seconds: int) -> Load:
    """h2load can only repeat one message, so this load uses a single key."""
    key = KEYS[0].encode()
    message = etcd.put_request(key, VALUE) if work == "put" else etcd.range_request(key, True)
    body = cluster.processes.folder / f"{work}.grpc"
    body.write_bytes(b"\0" + len(message).to_bytes(4, "big") + message)
    headers = ["-H", "content-type: application/grpc", "-H", "te: trailers"]
    path = "/etcdserverpb.KV/Put" if work == "put" else "/etcdserverpb.KV/Range"
    return Load(cluster, ["h2load", f"-D{seconds}", "-d", str(body), *headers], path)


def read_report(text: str) -> tuple[int, float]:
    """Returns the number and the rate of requests from wrk or h2load. Exits if any failed."""
    if found := re.search(r"(\d+) requests in.*Requests/sec: +([\d.]+)", text, re.DOTALL):
        if "Non-2xx" not in text and "Socket errors" not in text:
            return int(found[1]), float(found[2])
    elif found := re.search(
        r"([\d.]+) req/s.* (\d+) succeeded, 0 failed.*\((\d+)\) data", text, re.DOTALL
    ):
        # A gRPC error has the status 200 too, but no message. A message has over 20 bytes.
        count, size = int(found[2]), int(found[3])
        if size > 20 * count:
            return count, float(found[1])
    raise SystemExit(f"requests have failed:\n{text}")


def measure(load: Load) -> Result:
    servers = [load.cluster.processes.pid(number) for number in range(len(CONNECTIONS))]
    before = cpu_seconds(servers)
    generators = [
        subprocess.Popen([*load.command, f"-c{count}", url + load.path], stdout=subprocess.PIPE)
        for url, count in zip(urls_of(load.cluster), CONNECTIONS, strict=True)
    ]
    reports = [each.communicate(timeout=120)[0].decode() for each in generators]
    counts, rates = zip(*map(read_report, reports), strict=True)
    return Result(sum(rates), (cpu_seconds(servers) - before) * 1e6 / sum(counts))


def compare(loads: dict[str, Load], rounds: int) -> None:
    results: dict[str, list[Result]] = {name: [] for name in loads}
    for turn in range(rounds):
        for name in sorted(loads, reverse=bool(turn % 2)):
            results[name].append(measure(loads[name]))
    for name, found in results.items():
        rate = spread([each.rate for each in found], 0)
        cost = spread([each.cost for each in found], 0)
        print(f"  {name:14} {rate:>26} a second, {cost} µs of the servers' CPU time each")
    for name in (ETCD_HTTP, ETCD_GRPC):
        pairs = zip(results[GRAMPUS], results[name], strict=True)
        ratio = spread([ours.rate / theirs.rate for ours, theirs in pairs])
        print(f"  Grampus is {ratio} times as fast as {name}", flush=True)


def main(argv: Sequence[str] = ()) -> None:
    parser = argparse.ArgumentParser(description="Compare the HTTP API for keys with etcd.")
    parser.add_argument("--rounds", type=int, default=5)
    parser.add_argument("--seconds", type=int, default=2, help="length of one measurement")
    works = ["put", "get", "members"]
    parser.add_argument("--works", nargs="+", choices=works, default=works)
    options = parser.parse_args(argv)
    missing = [f"{name} is not on PATH" for name in ("wrk", "h2load") if not shutil.which(name)]
    if why := etcd.missing() or ", ".join(missing):
        print(f"not measured: {why}")
        return
    print(subprocess.check_output(["etcd", "--version"], text=True).splitlines()[0], flush=True)
    with running("grampus", 3, None) as ours, running("etcd", 3, None) as theirs:
        token = create_token(ours)
        # This warms both up, and creates the keys.
        measure(grampus_load(ours, "put", 2, token))
        measure(etcd_http_load(theirs, "put", 2))
        for work, title in (("put", "puts"), ("get", "linearizable gets")):
            if work in options.works:
                print(f"{title}, {sum(CONNECTIONS)} connections")
                loads = {
                    GRAMPUS: grampus_load(ours, work, options.seconds, token),
                    ETCD_HTTP: etcd_http_load(theirs, work, options.seconds),
                    ETCD_GRPC: etcd_grpc_load(theirs, work, options.seconds),
                }
                compare(loads, options.rounds)
        if "members" in options.works:
            urls = leader_first(ours)
            kv_members.compare(urls, token, leader_first(theirs), options.rounds)
            kv_members.count_keep_alive_entries(urls[1], token, admin_token(ours))


if __name__ == "__main__":
    main(sys.argv[1:])
