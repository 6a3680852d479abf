"""Three programs coordinate through three servers, under kills, freezes and partitions."""

from __future__ import annotations

import signal
import subprocess
import sys
from contextlib import ExitStack, suppress
from itertools import islice, pairwise
from pathlib import Path

import pytest

from grampus.errors import GrampusError
from tests.support.processes.lan import machines
from tests.support.waiting import until

pytestmark = pytest.mark.raft
PROGRAM = Path(__file__).parent.with_name("coordinated.py")


class Programs:
    def __init__(self, site, stack):
        self.folder = site.folder
        self.processes = {}
        for name, servers in (("x", "abc"), ("y", "bca"), ("z", "cab")):
            env = site.env | {
                "GRAMPUS_SERVER": ",".join(f"https://{site.address(each)}" for each in servers),
                "GRAMPUS_TOKEN": (site.folder_of("a") / "token").read_text().strip(),
                "GRAMPUS_CA": str(site.folder_of("a") / "tls/ca.pem"),
            }
            inside = ["ip", "netns", "exec", site.lan.space(name)]
            command = [*inside, sys.executable, PROGRAM, name, self.folder]
            self.processes[name] = stack.enter_context(subprocess.Popen(command, env=env))
            stack.callback(self.processes[name].kill)

    def lines(self, name, suffix):
        path = self.folder / f"{name}.{suffix}"
        return path.read_text().split("\n")[:-1] if path.exists() else []

    def checks(self):
        """Each check that has passed: token, the times before and after it, and the program."""
        return sorted(
            (*map(float, line.split()), name)
            for name in self.processes
            for line in self.lines(name, "checks")
        )

    def converge(self, without=""):
        """Returns the leader, once all others list exactly each other and one of them leads."""
        names = "xyz".replace(without, "")
        before = len(self.checks())
        until(lambda: all(self.lines(name, "members")[-1:] == [names] for name in names))
        until(lambda: any(check[-1] in names for check in self.checks()[before:]), every=0.2)
        return self.checks()[-1][-1]


def can_read(client):
    with suppress(GrampusError):
        return client.kv.snapshot("/none")


def test_one_leader_one_list_and_each_write_once(tmp_path):
    with machines(tmp_path, "abc", "xyz") as site, ExitStack() as stack:
        site.grow()
        lan, programs = site.lan, Programs(site, stack)
        leader = programs.converge()

        # The leading program freezes, and the leading server dies.
        programs.processes[leader].send_signal(signal.SIGSTOP)
        site.kill(server := site.leader())
        site.launch(server)
        programs.converge(without=leader)
        programs.processes[leader].send_signal(signal.SIGCONT)
        site.settled(3)
        leader = programs.converge()

        # The leading program is cut off, and the leading server freezes with requests in it.
        lan.pull(leader)
        site.hold(server := site.leader())
        programs.converge(without=leader)
        site.go_on(server)
        lan.plug(leader)
        programs.converge()

        # No server reaches another. Each must drop the connections that TCP has almost given up.
        for pair in ("ab", "ac", "bc"):
            lan.cut(*pair)
        for name in "abc":
            log = tmp_path / f"{name}.log"
            until(lambda log=log: log.read_text().count("its machine does not respond") >= 4)
        lan.mend()
        for name in "abc":
            with site.client(servers=name) as client:
                until(lambda client=client: can_read(client))
                client.kv.put("/first", name)

        (tmp_path / "stop").touch()
        client = stack.enter_context(site.client())
        for name in "xyz":
            count = int(until(lambda name=name: programs.lines(name, "counted"))[0])
            assert client.kv.get(f"/count/{name}").version == count > 10
            with client.kv.watch(f"/count/{name}", first=1) as watch:
                values = [int(each.changes[0].value) for each in islice(watch, count)]
            assert values == list(range(1, count + 1))

        programs.processes[leader := programs.converge()].kill()
        programs.converge(without=leader)

    handovers = [(old, new) for old, new in pairwise(programs.checks()) if old[0] != new[0]]
    assert len(handovers) >= 3
    for (_, last_began, _, _), (_, _, first_ended, _) in handovers:
        assert last_began < first_ended
    assert len({(check[0], check[-1]) for check in programs.checks()}) == len(handovers) + 1
