"""Measures what many workers cost the leader of three servers with TLS.

- idle: processor time, memory and log entries, and the time of the requests that list workers;
- a new leader, by `cluster transfer` and by kill -9: its processor time until all workers have
  registered, and until what follows from that is over, the elections, and the attempts that ended.

The workers are those of `light_workers`. One in ten holds an attempt with the default lease. All
processes share this machine, so processor time says more than elapsed time.

    python -m benchmarks workers [--workers 1000]
"""

from __future__ import annotations

import argparse
import multiprocessing
import os
import signal
import ssl
import sys
import tempfile
import time
import urllib.request
from collections.abc import Callable, Sequence
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

import psutil

from benchmarks import light_workers
from benchmarks.kv_grampus import port_pairs
from benchmarks.kv_port import Processes
from benchmarks.light_workers import Counts
from benchmarks.node import cpu_seconds, pss_mib
from benchmarks.workflows import fan_out, timed
from grampus import Client
from grampus.clock import SystemClock
from grampus.config import load_config
from grampus.domain.cluster.pace import SMALL_CLUSTER
from grampus.errors import GrampusError
from grampus.sdk.loading.load import Loaded

SERVERS, PROCESSES = 3, 2
#: Join tokens that are requested at the same time, so that they share commits.
TOKEN_THREADS = 8
#: Loopback, in a spelling for which a cluster uses TLS.
HOST = "127.1"
#: Limits for 1,000 workers: part of a core, MB, and seconds of processor time.
MAX_IDLE_CORES, MAX_MEMORY_MB, MAX_RETURN_S = 0.15, 400, 5.0
#: Seconds of the idle measurement, seconds after the last registration that count for a change of
#: the leader, and limit of each wait.
IDLE, AFTERMATH, PATIENCE = 15.0, 6.0, 600.0


class Fleet:
    """Three servers, and the processes of the workers."""

    def __init__(self, folder: Path) -> None:
        self.folder = folder
        self.servers = Processes(folder)
        self.ports = port_pairs(SERVERS)
        self.workers = 0
        self.client: Client
        self._children: list[multiprocessing.process.BaseProcess] = []
        self._pipes: list[multiprocessing.connection.Connection] = []

    def found(self) -> None:
        self._start_server(0, "--init")
        self.token = (self.folder / "0" / "token").read_text().strip()
        self.ca = self.folder / "0" / "tls" / "ca.pem"
        urls = [f"https://{HOST}:{port}" for port in self.ports]
        own = {"XDG_STATE_HOME": f"{self.folder}/state", "XDG_CONFIG_HOME": str(self.folder)}
        config = load_config({"server": urls, "ca": str(self.ca)}, own)
        self.client = Client(token=self.token, timeout=30.0, config=config)
        for n in range(1, SERVERS):
            self.join(n)
        self.until("three voters", lambda: self.client.cluster().can_lose == 1)

    def join(self, n: int) -> None:
        token = self.folder / f"{n}.join"
        token.write_text(self.client.join_token().token)
        self._start_server(n, "--join", f"{HOST}:{self.ports[0]}", "--token-file", str(token))

    def _start_server(self, n: int, *more: str) -> None:
        self.launch(n, *more)
        self.servers.wait_for(n, "ready http", PATIENCE)

    def launch(self, n: int, *more: str) -> None:
        self.servers.start(
            n,
            [sys.executable, "-m", "grampus.cli.main", "server", "start", "--name", f"n{n}",
             "--data", f"{self.folder}/{n}", "--listen", f"{HOST}:{self.ports[n]}", *more],
            {"XDG_STATE_HOME": f"{self.folder}/state"},
        )  # fmt: skip

    def add_workers(self, count: int, are_instant: bool = False) -> None:
        """Starts the workers, and waits until all have registered."""
        context = multiprocessing.get_context("spawn")
        servers = [(HOST, port + 1) for port in self.ports]
        for first in range(PROCESSES):
            names = [f"w{n}" for n in range(first, count, PROCESSES)]
            with ThreadPoolExecutor(TOKEN_THREADS) as threads:
                made = threads.map(lambda _: self.client.join_token("worker").token, names)
                tokens = dict(zip(names, made, strict=True))
            mine, theirs = context.Pipe()
            child = context.Process(
                target=light_workers.serve, args=(self.folder, servers, tokens, theirs, are_instant)
            )
            child.start()
            theirs.close()
            self._children.append(child)
            self._pipes.append(mine)
        self.workers = count
        self.until("all workers", lambda: self.counts().registered == count)

    def counts(self, after: int = 0) -> Counts:
        """Returns the sums for all workers. `after` is a time in ms since boot."""
        for pipe in self._pipes:
            pipe.send(after)
        return Counts(*map(sum, zip(*[pipe.recv() for pipe in self._pipes], strict=True)))

    def leader(self) -> int:
        self.until("a leader", lambda: self.client.cluster().leader is not None)
        return int(str(self.client.cluster().leader)[1:])

    def cpu(self, server: int) -> float:
        return cpu_seconds([self.servers.pid(server)])

    def workers_cpu(self) -> float:
        return cpu_seconds([child.pid for child in self._children if child.pid])

    def connections(self, server: int) -> int:
        """Returns the number of connections to the node port of a server."""
        found = psutil.Process(self.servers.pid(server)).net_connections("tcp4")
        port = self.ports[server] + 1
        return sum(each.laddr.port == port and each.status == "ESTABLISHED" for each in found)

    def wait_for_standby(self) -> None:
        """Waits until nearly all workers of a large cluster are connected to every server, so that
        their handshakes do not count as idle time."""
        if self.workers > 2 * SMALL_CLUSTER:
            least = 0.99 * self.workers
            self.until("standby", lambda: min(map(self.connections, range(SERVERS))) >= least, 2)

    def get(self, server: int, path: str) -> None:
        request = urllib.request.Request(
            f"https://{HOST}:{self.ports[server]}{path}",
            headers={"Authorization": f"Bearer {self.token}"},
        )
        context = ssl.create_default_context(cafile=self.ca)
        with urllib.request.urlopen(request, timeout=30, context=context) as answer:
            answer.read()

    def until(self, what: str, holds: Callable[[], bool], pause: float = 0.2) -> None:
        deadline = time.monotonic() + PATIENCE
        while time.monotonic() < deadline:
            try:
                if holds():
                    return
            except GrampusError:
                pass  # There is no leader at the moment.
            time.sleep(pause)
        raise SystemExit(f"waited {PATIENCE:g} s in vain for {what}\n{self.servers.said()}")

    def stop(self) -> None:
        for child in self._children:
            child.kill()
            child.join(10)
        self.servers.stop()


def judge(name: str, value: float, unit: str, limit: float) -> None:
    verdict = "holds" if value <= limit else "MISSED"
    print(f"  {name:34} {value:.3g} {unit}; at most {limit:g}: {verdict}", flush=True)


def measure_idle(fleet: Fleet) -> None:
    fleet.wait_for_standby()
    leader, entries = fleet.leader(), fleet.client.cluster().applied
    before, workers_cpu = [fleet.cpu(n) for n in range(SERVERS)], fleet.workers_cpu()
    took = timed(lambda: time.sleep(IDLE))
    cores = [(fleet.cpu(n) - before[n]) / took for n in range(SERVERS)]
    workers_cores = (fleet.workers_cpu() - workers_cpu) / took
    entries = fleet.client.cluster().applied - entries
    print(f"idle for {IDLE:g} s")
    judge("leader", cores.pop(leader), "of a core", MAX_IDLE_CORES)
    memory = pss_mib([fleet.servers.pid(leader)]) * 2**20 / 1e6
    judge("memory of the leader", memory, "MB", MAX_MEMORY_MB)
    print(f"  {'busier follower':34} {max(cores):.3g} of a core")
    print(f"  {'all workers':34} {workers_cores:.3g} of a core")
    print(f"  {'log entries':34} {60 * entries / took:.0f} a minute")
    for path in ("/api/v1/workers", "/api/v1/cluster", "/api/v1/overview", "/metrics"):
        fleet.get(leader, path)
        cpu = fleet.cpu(leader)
        for _ in range(5):
            fleet.get(leader, path)
        print(f"  {'GET ' + path:34} {(fleet.cpu(leader) - cpu) / 5 * 1e3:.0f} ms of the leader")


def measure_change(fleet: Fleet, run: str, *, kill: bool) -> None:
    fleet.wait_for_standby()
    old, term, before = fleet.leader(), fleet.client.cluster().term, fleet.counts()
    others = [n for n in range(SERVERS) if n != old]
    cpu = {n: fleet.cpu(n) for n in (others if kill else range(SERVERS))}
    ticks, began, workers_cpu = SystemClock().ticks(), time.monotonic(), fleet.workers_cpu()
    if kill:
        os.kill(fleet.servers.pid(old), signal.SIGKILL)
        fleet.servers.gone(old)
    else:
        fleet.client.change_member(f"n{others[0]}", "transfer")
    fleet.until("registrations", lambda: fleet.counts(ticks).registered == fleet.workers, 0.1)
    registered, took = {n: fleet.cpu(n) - cpu[n] for n in cpu}, time.monotonic() - began
    new = fleet.leader()
    time.sleep(AFTERMATH)
    settled = fleet.cpu(new) - cpu[new]
    workers_cpu = fleet.workers_cpu() - workers_cpu
    after = fleet.counts()
    # An attempt that the ledger has ended counts before its worker knows it.
    lost = sum(each.state != "RUNNING" for t in fleet.client.tasks(run) for each in t.attempts)
    print("kill -9 of the leader" if kill else "cluster transfer")
    unit = "s of the new leader"
    judge(f"all registered, after {took:.1f} s", registered[new], unit, MAX_RETURN_S)
    judge(f"with the next {AFTERMATH:g} s", settled, unit, MAX_RETURN_S)
    judge("elections", fleet.client.cluster().term - term, "", 1)
    judge("attempts ended", max(after.ended, lost), f"of {after.attempts}", 0)
    print(f"  {'all workers':34} {workers_cpu:.3g} s")
    print(f"  {'registrations':34} {after.registrations - before.registrations}", flush=True)


def main(argv: Sequence[str] = ()) -> None:
    parser = argparse.ArgumentParser(description="Many workers on a cluster of three servers.")
    parser.add_argument("--workers", type=int, default=1000)
    count = parser.parse_args(argv).workers
    busy = max(1, count // 10)
    print(f"{SERVERS} servers with TLS, {count} workers, {busy} with an attempt; processor time")
    with tempfile.TemporaryDirectory(prefix="grampus-bench-") as folder:
        fleet = Fleet(Path(folder))
        try:
            fleet.found()
            took = timed(lambda: fleet.add_workers(count))
            print(
                f"joined in {took:.0f} s, with {fleet.cpu(0):.0f} s of the first server"
                f" and {fleet.workers_cpu():.0f} s of the workers",
                flush=True,
            )
            fleet.client.apply_loaded(Loaded(fan_out(busy), None, Path(__file__)))
            run = fleet.client.start("fan_out").id
            fleet.until("the attempts", lambda: fleet.counts().attempts >= busy)
            measure_idle(fleet)
            measure_change(fleet, run, kill=False)
            measure_change(fleet, run, kill=True)
        finally:
            fleet.stop()


if __name__ == "__main__":
    main(sys.argv[1:])
