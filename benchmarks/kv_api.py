"""Compares what your programs get from the key-value store with etcd, on three servers each.

Grampus is called through its HTTP API with an author's token, so it checks rights and writes the
audit log. etcd runs without authentication. Neither uses TLS. 64 connections are spread over the
servers, and the stores take turns. On the same servers, `kv_watchers` measures the events of
many watches, `kv_members` service discovery, and `kv_coordination` conditional puts, transactions,
locks and ranges.

Needs the `bench` extra and `etcd`, and for `put` and `get` also `wrk` and etcd's `benchmark` tool.
The Go modules are `go.etcd.io/etcd/server/v3` and `go.etcd.io/etcd/v3/tools/benchmark`.

    python -m benchmarks.kv_api [--rounds 5] [--seconds 2] [--works put get lock members ...]
"""

from __future__ import annotations

import argparse
import asyncio
import json
import re
import shutil
import subprocess
import sys
from collections.abc import Sequence
from pathlib import Path
from typing import NamedTuple

import grampus
from benchmarks import kv_coordination, kv_members, kv_watchers
from benchmarks.kv import running
from benchmarks.kv_load import VALUE
from benchmarks.kv_port import Cluster
from benchmarks.node import cpu_seconds
from benchmarks.peers import etcd
from benchmarks.workflows import spread

#: The number of connections to each server.
CONNECTIONS = (22, 21, 21)
KEYS = [f"/bench/{number}" for number in range(100)]
GRAMPUS, ETCD = "Grampus, HTTP", "etcd, gRPC"
#: etcd's tool sends a number of requests. This many take about a second.
ETCD_REQUESTS = 8_000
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
    #: The load generators, which run at the same time.
    commands: list[list[str]]


class Result(NamedTuple):
    rate: float
    #: CPU time of all servers for one request, in µs.
    cost: float


def urls_of(cluster: Cluster) -> list[str]:
    addresses = [endpoint.rpartition("@")[2] for endpoint in cluster.endpoints]
    return [each if "://" in each else f"http://{each}" for each in addresses]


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
    command += ["-H", f"Authorization: Bearer {token}"]
    shares = zip(urls_of(cluster), CONNECTIONS, strict=True)
    return Load(cluster, [[*command, f"-c{count}", url] for url, count in shares])


def etcd_load(cluster: Cluster, work: str, seconds: int) -> Load:
    """The tool can only read a single key."""
    if work == "put":
        command = ["put", f"--key-space-size={len(KEYS)}", f"--val-size={len(VALUE)}"]
    else:
        command = ["range", KEYS[0], "--consistency=l"]
    options = [
        f"--endpoints={','.join(cluster.endpoints)}", f"--total={ETCD_REQUESTS * seconds}",
        f"--conns={sum(CONNECTIONS)}", f"--clients={sum(CONNECTIONS)}",
    ]  # fmt: skip
    return Load(cluster, [["benchmark", *command, *options]])


async def create_etcd_key(cluster: Cluster) -> None:
    there = await etcd.open(cluster.endpoints, 1)
    await there.put(KEYS[0].encode(), VALUE)
    await there.close()


def read_report(text: str) -> tuple[int, float]:
    """Returns the number and the rate of requests from wrk or etcd's tool. Exits if any failed."""
    if found := re.search(r"(\d+) requests in.*Requests/sec: +([\d.]+)", text, re.DOTALL):
        if "Non-2xx" not in text and "Socket errors" not in text:
            return int(found[1]), float(found[2])
    elif found := re.search(r"Total:\s+([\d.]+) secs.*Requests/sec:\s+([\d.]+)", text, re.DOTALL):
        if "Error distribution" not in text:
            return round(float(found[1]) * float(found[2])), float(found[2])
    raise SystemExit(f"requests have failed:\n{text}")


def measure(load: Load) -> Result:
    servers = [load.cluster.processes.pid(number) for number in range(len(CONNECTIONS))]
    before = cpu_seconds(servers)
    generators = [
        subprocess.Popen(command, stdout=subprocess.PIPE, stderr=subprocess.STDOUT)
        for command in load.commands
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
    pairs = list(zip(results[GRAMPUS], results[ETCD], strict=True))
    elapsed = spread([ours.rate / theirs.rate for ours, theirs in pairs])
    processor = spread([theirs.cost / ours.cost for ours, theirs in pairs])
    print(f"  Grampus has {elapsed} of etcd's rate, and {processor} per CPU second", flush=True)


def compare_puts_and_gets(
    ours: Cluster, theirs: Cluster, token: str, options: argparse.Namespace
) -> None:
    # This warms both up, and creates the keys.
    measure(grampus_load(ours, "put", 2, token))
    measure(etcd_load(theirs, "put", 1))
    asyncio.run(create_etcd_key(theirs))
    for work, title in (("put", "puts"), ("get", "linearizable gets")):
        if work in options.works:
            print(f"{title}, {sum(CONNECTIONS)} connections")
            loads = {
                GRAMPUS: grampus_load(ours, work, options.seconds, token),
                ETCD: etcd_load(theirs, work, options.seconds),
            }
            compare(loads, options.rounds)


def missing(needs_tools: bool = True) -> str:
    names = ("wrk", "benchmark") if needs_tools else ()
    tools = [f"{name} is not on PATH" for name in names if not shutil.which(name)]
    return etcd.missing() or ", ".join(tools)


def main(argv: Sequence[str] = ()) -> None:
    parser = argparse.ArgumentParser(description="Compare the HTTP API for keys with etcd.")
    parser.add_argument("--rounds", type=int, default=5)
    parser.add_argument("--seconds", type=int, default=2, help="length of one measurement")
    works = ["put", "get", *kv_coordination.WORKS, "watch", "members"]
    parser.add_argument("--works", nargs="+", choices=works, default=works)
    options = parser.parse_args(argv)
    needs_tools = "put" in options.works or "get" in options.works
    if why := missing(needs_tools):
        print(f"not measured: {why}")
        return
    print(subprocess.check_output(["etcd", "--version"], text=True).splitlines()[0], flush=True)
    with running("grampus", 3, None) as ours, running("etcd", 3, None) as theirs:
        token = create_token(ours)
        if needs_tools:
            compare_puts_and_gets(ours, theirs, token, options)
        chosen = [each for name, each in kv_coordination.WORKS.items() if name in options.works]
        if chosen:
            our_store = kv_coordination.grampus_store(ours, leader_first(ours), token)
            their_store = kv_coordination.etcd_store(theirs, leader_first(theirs))
            asyncio.run(kv_coordination.compare(our_store, their_store, chosen, options.rounds))
        if "watch" in options.works:
            kv_watchers.compare(ours, urls_of(ours), token, theirs)
        if "members" in options.works:
            urls = leader_first(ours)
            kv_members.compare(urls, token, leader_first(theirs), options.rounds)
            kv_members.count_keep_alive_entries(urls[1], token, admin_token(ours))


if __name__ == "__main__":
    main(sys.argv[1:])
