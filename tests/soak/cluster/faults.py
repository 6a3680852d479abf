"""Faults of a cluster under a `Workload`. Each one waits for what it must cause, and is undone.

The servers are a, b and c. The workers x and y run everything but the long tasks, which are on z.
"""

from __future__ import annotations

import shutil
import signal
import time

from tests.soak.cluster.workload import Workload
from tests.support.processes.node import until

SERVERS, WORKERS = "abc", "xyz"
#: A successor needs half a minute for these files.
FILES_TO_FETCH, FILE_BYTES, SLOW_MBIT, FAST_MBIT = 40, 1_000_000, 10, 10_000


class Faults:
    def __init__(self, work: Workload) -> None:
        self.work, self.ground, self.lan = work, work.ground, work.ground.lan
        #: Seconds from each cut between the leader and its workers to the next leader.
        self.detours: list[float] = []

    def start_workers(self, names: str) -> None:
        for name in names:
            self.ground.launch_worker(name, "--group", "far" if name == "z" else "default")
        for name in names:
            self.ground.workers[name].ready(pattern=rf"ready {name}\n")

    def restart_servers(self, names: str) -> None:
        for name in names:
            self.ground.launch(name)
        for name in names:
            self.ground.ready(name)

    def heal(self) -> None:
        """Waits until all servers and workers are back, and the service answers."""
        self.ground.settled(len(SERVERS))

        def connected() -> int:
            workers = self.work.ask(lambda client: client.workers())
            return sum(each.state == "LIVE" and each.containment is not None for each in workers)

        until(lambda: connected() == len(WORKERS), every=0.2)
        until(self.work.is_served, every=0.2)

    def cut_leader_from_workers(self) -> None:
        """The servers reach each other, and the workers reach both followers."""
        old = self.ground.leader()
        until(lambda: self.work.request(old) == 200, every=0.2)
        for worker in WORKERS:
            self.lan.cut(old, worker)
        began = time.monotonic()
        assert self.work.is_served(self.ground.others(old))
        until(lambda: self._are_passed_on(WORKERS, old), every=0.2)
        self.detours.append(time.monotonic() - began)
        self.heal()
        self.lan.mend()
        until(lambda: self.work.request(old) == 200, every=0.2)

    def _are_passed_on(self, names: str, leader: str) -> bool:
        """On a busy machine, the lead can move first."""
        if self.work.ask(lambda client: client.cluster().leader) not in (leader, None):
            return True
        workers = self.work.ask(lambda client: client.workers())
        return set(names) <= {each.name for each in workers if "server" in (each.connection or "")}

    def cut_leader_from_one_worker(self) -> None:
        """The leader does not hand over for a minority, and a follower passes the worker on."""
        leader = self.ground.leader()
        said = self.ground.servers[leader].said
        before = said().count("hands over the lead")
        self.lan.cut(leader, "x")

        def is_named() -> bool:
            """This is all that happens for a worker of an earlier release."""
            advice = self.work.ask(lambda client: client.cluster().advice)
            return "reached by worker x" in " ".join(advice)

        until(lambda: self._are_passed_on("x", leader) or is_named(), every=0.2)
        time.sleep(2)
        assert said().count("hands over the lead") == before
        self.lan.mend()

    def wait_for_grown_lease(self, least_ms: int, within: float) -> None:
        def has_grown() -> bool:
            attempts = self.work.attempts(self.work.long, "grown")
            return bool(attempts) and attempts[-1].lease >= least_ms

        until(has_grown, within, 0.5)

    def long_outage(self) -> None:
        """Two workers are cut off, then the majority is lost. It lasts until the first lease of a
        task would have ended it. The grown lease survives that, and a success from meanwhile
        counts."""
        work, ground = self.work, self.ground
        late = work.submit("late", f"late-{len(work.keyed)}")
        until(lambda: any(each.running for each in work.attempts(late, "one")), every=0.2)
        until(lambda: work.attempts(work.long, "exact")[-1].state == "RUNNING", every=0.2)
        grown, log = work.attempts(work.long, "grown")[-1], ground.workers["z"].said
        fenced = f"ended {work.long}/exact.{work.attempts(work.long, 'exact')[-1].attempt}: fenced"
        for worker in "yz":
            self.lan.pull(worker)
        (work.place / f"{late}.go").touch()
        until(lambda: work.attempts(late, "one")[-1].state == "LOST", every=0.2)
        lost = work.attempts(late, "one")[-1].attempt
        warning = f"lost {late}/one.{lost} on worker z"
        until(lambda: any(warning in each.said() for each in ground.servers.values()))
        down = ground.others(ground.others(ground.leader())[0])
        for server in down:
            ground.kill(server)
        for worker in "yz":
            self.lan.plug(worker)
        until(lambda: fenced in log(), every=0.2)
        self.restart_servers(down)
        self.heal()
        until(lambda: work.ask(lambda client: client.run(late).final), every=0.2)
        last = work.attempts(late, "one")[-1]
        assert (last.attempt, last.state) == (lost, "SUCCEEDED"), "the late success did not count"
        until(lambda: work.attempts(work.long, "grown")[-1].state != "UNREACHABLE", every=0.2)
        after = work.attempts(work.long, "grown")[-1]
        assert (after.attempt, after.state) == (grown.attempt, "RUNNING"), (grown, after)

    def kill_leader(self) -> None:
        self.ground.kill(old := self.ground.leader())
        assert self.work.is_served(self.ground.others(old))
        self.ground.leader(among=self.ground.others(old))
        self.restart_servers(old)

    def kill_leader_and_name_server(self) -> None:
        is_dead = self.ground.name_servers[self.lan.host]
        is_dead.set()
        self.kill_leader()
        self.heal()
        is_dead.clear()

    def stop_leader(self) -> None:
        self.ground.hold(old := self.ground.leader())
        self.ground.leader(among=self.ground.others(old))
        self.ground.go_on(old)

    def isolate_leader(self) -> None:
        self.lan.pull(old := self.ground.leader())
        assert self.work.is_served(self.ground.others(old))
        self.ground.leader(among=self.ground.others(old))
        self.lan.plug(old)

    def cut_leader_from_follower(self) -> None:
        leader = self.ground.leader()
        self.lan.cut(leader, self.ground.others(leader)[0])
        time.sleep(5)
        self.lan.mend()

    def kill_worker(self) -> None:
        self.ground.kill("x")
        self.start_workers("x")

    def stop_worker(self) -> None:
        """For longer than the first lease."""
        self.ground.workers["y"].process.send_signal(signal.SIGSTOP)
        time.sleep(35)
        self.ground.workers["y"].process.send_signal(signal.SIGCONT)

    def replace_all_servers(self) -> None:
        """Over slow links, and each as soon as the cluster's own commands allow it."""
        ground = self.ground
        for _ in range(FILES_TO_FETCH):
            self.work.add_file(FILE_BYTES)
        for name in SERVERS:
            others = ground.others(name)
            assert self._command(SERVERS, "wait-to-stop", name, "--timeout", "5m") == 0
            ground.kill_machine(name)
            shutil.rmtree(ground.folder_of(name))
            until(lambda: self._command(others, "replace", name, "--yes") == 0)  # noqa: B023
            self.lan.limit(name, SLOW_MBIT)
            ground.join(name, others[0])
            ground.ready(name)
        assert self._command(SERVERS, "wait-to-stop", SERVERS[0], "--timeout", "5m") == 0
        for name in SERVERS:
            self.lan.limit(name, FAST_MBIT)

    def _command(self, servers: str, *words: str) -> int:
        ground, folder = self.ground, self.ground.folder_of(servers[0])
        done = ground.cli(
            "cluster", *words, "--token-file", f"{folder}/token", "--ca", f"{folder}/tls/ca.pem",
            "--server", ",".join(f"https://{ground.address(name)}" for name in servers),
            timeout=400,
        )  # fmt: skip
        print(done.stderr, end="")
        return done.returncode

    def kill_all_servers(self) -> None:
        for server in SERVERS:
            self.ground.kill(server)
        time.sleep(20)
        self.restart_servers(SERVERS)
