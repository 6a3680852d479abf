"""Measures a worker and a laptop that are 80 ms from the servers, behind NAT.

    python -m benchmarks.remote_workers [requests] [failover] [transfers] [gap] [--mb 200]

It needs root and iptables. `benchmarks.gateway` and `benchmarks.failover` cover direct links.
"""

from __future__ import annotations

import argparse
import contextlib
import json
import os
import statistics
import subprocess
import tempfile
import time
from collections.abc import Callable
from functools import partial
from pathlib import Path

from tests.acceptance.network.test_behind_nat import Visitor
from tests.support.processes.lan import SeparateMachines, machines
from tests.support.processes.node import COMMAND
from tests.support.waiting import until

WORKER, LAPTOP = "w", "l"
DELAY_MS, UP_MBIT, DOWN_MBIT, GAP_S, TIMEOUT_S = 80, 20, 100, 40, 900
ROWS = "requests", "transfers", "gap", "failover"


def seconds(work: Callable[[], object]) -> float:
    began = time.monotonic()
    work()
    return time.monotonic() - began


def compare(what: str, *ways: Callable[[], object], times: int = 30, pause_s: float = 0) -> None:
    """The first way takes a gateway that is called back, and the second one that dials."""
    rounds = []
    for _ in range(times):
        time.sleep(pause_s)
        rounds.append([1000 * seconds(way) for way in ways])
    called_back, direct = map(statistics.median, zip(*rounds, strict=True))
    print(f"{what}: {called_back:.0f} ms by callback, {direct:.0f} ms direct")


class NamedMachines(SeparateMachines):
    """The servers know each other, and are known to workers, by name."""

    def launch(self, name: str, *options: str):
        names = "--advertise", f"{name}.test", "--tls-name", self.lan.hosts[name]
        return super().launch(name, *options, *names)

    def ready(self, name: str) -> None:
        self.servers[name].ready(TIMEOUT_S, pattern=r"ready https://\S+\n")


class Bench:
    def __init__(self, site: SeparateMachines, mb: int) -> None:
        self.site, self.lan, self.client, self.mb = site, site.lan, site.client(60), mb

    def run(self, **task: object) -> None:
        file = self.site.folder / "project/flow.yaml"
        file.parent.mkdir(exist_ok=True)
        file.write_text(json.dumps({"workflow": "flow", "tasks": {"t": task}}))
        run = self.client.wait(self.client.start(file), TIMEOUT_S)
        assert run.state == "SUCCEEDED", run.reason

    def on_laptop(self, mb: int, *arguments: str) -> subprocess.Popen[bytes]:
        """Starts a command in a folder with so many new megabytes."""
        site, disk = self.site, self.site.disk_of(LAPTOP)
        folder = Path(tempfile.mkdtemp(dir=disk))
        for number in range(mb):
            (folder / f"part-{number}").write_bytes(os.urandom(1_000_000))
        (disk / "ca.pem").write_bytes((site.folder_of("a") / "tls/ca.pem").read_bytes())
        env = site.env | {
            "GRAMPUS_SERVER": f"https://{site.address('a')}",
            "GRAMPUS_TOKEN": (site.folder_of("a") / "token").read_text().strip(),
            "GRAMPUS_CA": str(disk / "ca.pem"),
        }
        return subprocess.Popen([*site.inside(LAPTOP), *COMMAND, *arguments], cwd=folder, env=env)

    def requests(self) -> None:
        os.environ["WEBSOCKET_CLIENT_CA_BUNDLE"] = str(self.site.folder_of("a") / "tls/ca.pem")
        self.lan.let_in(WORKER, "c")
        visitor = Visitor(self.site, self.client)
        until(lambda: visitor.is_served("b") and visitor.is_served("c"))
        predictions = [partial(visitor.predict, server) for server in "bc"]
        compare("a prediction", *predictions)
        with visitor.open_notebook("b") as called_back, visitor.open_notebook("c") as direct:
            compare("a cell", partial(called_back.run, "1"), partial(direct.run, "1"))
        compare("a prediction after a pause", *predictions, times=3, pause_s=17)

    def transfers(self) -> None:
        self.lan.limit(LAPTOP, UP_MBIT)
        self.lan.limit(WORKER, DOWN_MBIT)
        put = self.on_laptop(self.mb, "dataset", "put", "far", ".")
        read = partial(self.run, shell="test -s in/part-0", reads={"far": "in"})
        for what, work, mbit in (("putting", put.wait, UP_MBIT), ("reading", read, DOWN_MBIT)):
            took, least = seconds(work), 8 * self.mb / mbit
            assert put.returncode == 0
            print(f"{what} {self.mb} MB: {took:.1f} s, {took / least:.2f} times the link's time")

    def gap(self, mb: int = 60) -> None:
        """The excess includes the headers of all packets, and the acknowledgements."""
        self.lan.limit(LAPTOP, UP_MBIT)
        before = self.lan.traffic(LAPTOP)
        submit = self.on_laptop(mb, "submit", "--", "test", "-s", "part-0")
        until(lambda: self.lan.traffic(LAPTOP) - before > 0.75e6 * mb or submit.poll() is not None)
        self.lan.pull(LAPTOP)
        time.sleep(GAP_S)
        self.lan.plug(LAPTOP)
        assert submit.wait(TIMEOUT_S) == 0
        excess = (self.lan.traffic(LAPTOP) - before) / 1e6 - mb
        print(f"a bundle of {mb} MB with a gap of {GAP_S} s: {excess:.1f} MB more on the link")

    def failover(self) -> None:
        self.run(shell="true")
        healthy, dead = zip(*((self._fail(False), self._fail(True)) for _ in range(3)), strict=True)
        for what, times in (("both name servers", healthy), ("a dead name server", dead)):
            listed = ", ".join(f"{each:.2f}" for each in times)
            print(f"from killing the leader to the end of the next task, with {what}: {listed} s")

    def _fail(self, is_dead: bool) -> float:
        silence = self.site.name_servers[self.lan.host]
        if is_dead:
            silence.set()
        self.site.kill(leader := self.site.leader())
        took = seconds(partial(self.run, shell="true"))
        silence.clear()
        self.site.launch(leader)
        self.site.ready(leader)
        self.site.settled(3)
        return took


def main() -> None:
    parser = argparse.ArgumentParser(prog="python -m benchmarks.remote_workers")
    parser.add_argument("rows", nargs="*", help=f"any of {', '.join(ROWS)}; by default all")
    parser.add_argument("--mb", type=int, default=200)
    options = parser.parse_args()
    if unknown := set(options.rows) - set(ROWS):
        parser.error(f"there is no row {min(unknown)}")
    os.environ["no_proxy"] = "*"
    with (
        tempfile.TemporaryDirectory() as folder,
        contextlib.chdir(folder),
        machines(Path(folder), workers=WORKER + LAPTOP, kind=NamedMachines) as site,
    ):
        for name in (WORKER, LAPTOP):
            site.lan.move_away(name, DELAY_MS, nat=True)
        site.grow()
        site.worker(WORKER)
        bench = Bench(site, options.mb)
        for row in ROWS:
            if row in (options.rows or ROWS):
                getattr(bench, row)()


if __name__ == "__main__":
    main()
