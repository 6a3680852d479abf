"""Simulation of workers on separate machines, with faults that are chosen by a seed.

An unreachable worker must end its attempts when their leases expire, before the attempts start on
another worker. There are two servers, of which one leads; the leader changes, and the old leader
may not know it for a while. `NodeInvariants` checks every start and end of an attempt: two
executions of one task never overlap, unless a user has declared one of them lost or its machine was
suspended. Then the faults end, and within a limit of virtual time every run must reach a final
state.

`python -m tests.support.simulators.node.worker_fleet --seed N` runs one seed.
"""

from __future__ import annotations

import random
from collections.abc import Callable, Sequence
from pathlib import Path

from grampus.domain.cluster.lease import KEEP
from grampus.domain.workflow import Retry, Shell, Task, Workflow
from grampus.errors import GrampusError
from grampus.ledger.commands import Command
from grampus.ledger.runs.commands import ApplyWorkflow, SubmitRun, pack_definition
from grampus.scheduler.workers.blob_handler import BlobHandler
from grampus.worker.link.routes import Routes
from tests.support.simulators.node.invariants.node import (
    NodeInvariants,
    at_rest,
    check_end,
    equal_to_replay,
)
from tests.support.simulators.node.machine import Machine
from tests.support.simulators.node.processes import NODE_PORT, SimServer, SimWorker, simulated
from tests.support.simulators.node.replaced_leader import ElectedLog, Election, ElectionDirectory
from tests.support.simulators.node.replicated_log import Disk
from tests.support.simulators.world.seed_runner import Outcome, play, report
from tests.support.simulators.world.versions import initial_version
from tests.support.simulators.world.world import World, current

MODULE = "tests.support.simulators.node.worker_fleet"
#: Duration of the faults, and of the phase in which everything must finish, in virtual seconds.
FAULT_PERIOD_S, RECOVERY_TIMEOUT_S = 120.0, 900.0
SERVERS, WORKERS = ("s1", "s2"), ("w1", "w2", "w3")
#: - cut, oneway: no connection between a worker and the servers, in both directions or one.
#: - stop, sleep: the worker's process is stopped, as by SIGSTOP, or its machine is suspended.
#: - worker, warden, both: SIGKILL of the worker, the warden or both. machine: reboot.
#: - server-stop, usurp, usurp-stop: the leader is stopped, replaced, or both. split: `_split`.
#: - break: resets a connection. clock: the wall clock is set.
FAULT_KINDS = (
    "cut", "oneway", "stop", "sleep", "worker", "warden", "both", "machine", "server-stop",
    "usurp", "usurp-stop", "split", "split", "break", "clock",
)  # fmt: skip
RUNS = 12
#: Durations of attempts in seconds. A seed has either many attempts that take longer than a fault,
#: or mostly short ones. Then more attempts are assigned in advance, and wait for the end of a long
#: one.
DURATIONS = ((0.2, 15.0, 60.0), (0.002, 0.01, 0.01, 40.0))


class WorkerFleet:
    """Two servers and three workers, each on its own machine."""

    make_invariants: Callable[[World], NodeInvariants] = NodeInvariants
    fault_period_s, recovery_timeout_s, runs = FAULT_PERIOD_S, RECOVERY_TIMEOUT_S, RUNS
    durations: Sequence[Sequence[float]] = DURATIONS
    leases: Sequence[int | None] = (10_000, 10_000, 15_000, None, KEEP)
    #: Durations of faults in seconds, and the time before which none happens.
    fault_durations: Sequence[float] = (0.5, 4.0, 9.0, 12.0, 20.0, 35.0, 60.0)
    calm_s = 0.0
    #: The longest time between two runs.
    run_pause_s = 12.0

    def __init__(self, seed: int, folder: Path) -> None:
        self.world = World(seed)
        self.invariants = self.make_invariants(self.world)
        self.disk = Disk(self.world, self.invariants)
        self.disk.program_version = initial_version(seed)
        self.election = Election(self.disk)
        self.folder = folder
        duration = self.world.rng.choice(self.durations)
        self.machines = {
            name: Machine(self.world, self.invariants, folder / name / "worker", duration)
            for name in WORKERS
        }
        self.servers: dict[str, SimServer] = {}
        self.workers: dict[str, SimWorker] = {}
        self._runs = 0

    def run(self) -> None:
        world = self.world
        with simulated(world, lambda: self.machines[current().name], self.invariants):
            try:
                for number, name in enumerate(SERVERS):
                    self._start_server(name, NODE_PORT + number)
                for name in WORKERS:
                    self._start_worker(name)
                world.call_after(1.0, self._apply)
                self._schedule_faults()
                world.run(self.fault_period_s)
                world.record("no more faults")
                self._end_faults()
                until = self.fault_period_s + self.recovery_timeout_s
                world.run(until, lambda: not self._find_unfinished())
                left = self._find_unfinished()
                assert not left, f"after {self.recovery_timeout_s:g} s without faults: {left}"
                self.invariants.counts[f"ended at version {self.disk.ledger.apply_version}"] += 1
                self._check_end()
                equal_to_replay(self.disk.ledger, self.disk.entries)
            finally:
                world.close()

    # -- processes --------------------------------------------------------------------------------

    def _start_server(self, name: str, port: int) -> None:
        loop = self.world.start_process(name)
        log = ElectedLog(loop, self.disk, self.election, f"127.0.0.1:{port}")
        server = self.servers[name] = SimServer(
            loop, self.disk, self.folder / name, name,
            log=log, port=port, directory=ElectionDirectory(self.election),
            blob_handler=self._blob_handler(name),
        )  # fmt: skip
        loop.start_task(server.run())

    def _blob_handler(self, name: str) -> BlobHandler | None:
        """Returns a server's handler, if it is to replicate blobs."""
        return None

    def _make_routes(self, name: str) -> Routes | None:
        """Returns a worker's routes, if servers are to pass its connections on."""
        return None

    def _start_worker(self, name: str) -> None:
        if name in self.workers:
            return
        self.world.record(f"{name} starts")
        loop = self.world.start_process(name)
        ports = [server.port for server in self.servers.values()]
        if (routes := self._make_routes(name)) is not None:
            loop.start_task(routes.run())
        worker = self.workers[name] = SimWorker(
            loop, self.folder / name, name, ports, leased=True, routes=routes
        )
        loop.start_task(worker.run())

    def _kill(self, name: str, again: float) -> None:
        if worker := self.workers.pop(name, None):
            self.world.kill(worker.loop)
        self.world.call_after(again, lambda: self._start_worker(name))

    # -- requests ---------------------------------------------------------------------------------

    def _apply(self) -> None:
        rng = self.world.rng
        tasks = tuple(
            Task(
                name=f"t{i}", action=Shell("true"),
                after=(f"t{i - 1}",) if i and rng.random() < 0.5 else (),
                retry=Retry(max=1), slots=rng.choice([1, 1, 2, 3]), max_lost=100,
                lease=rng.choice(self.leases),
                grace=rng.choice([0, 10_000, 60_000]),
            )
            for i in range(rng.randint(2, 5))
        )  # fmt: skip
        packed = pack_definition(Workflow("w", tasks).content())
        self._send(lambda: ApplyWorkflow(self.world.now(), "w", packed), self._submit)

    def _submit(self) -> None:
        self._runs += 1
        run = f"run{self._runs}"
        self._send(
            lambda: SubmitRun(self.world.now(), run, "w", 1, b"{}", "r", 0, self.world.now()),
            lambda: None,
        )
        if self._runs < self.runs:
            self.world.call_after(self.world.rng.uniform(0, self.run_pause_s), self._submit)

    def _send(self, command: Callable[[], Command], then: Callable[[], None]) -> None:
        """Sends a command to the leading server until it is answered, then calls `then`."""
        answered: list[bool] = []

        async def ask(server: SimServer) -> None:
            try:
                await server.proposer.propose(command())
            except GrampusError:
                return
            if not answered:
                answered.append(True)
                then()

        def attempt() -> None:
            if answered:
                return
            self.world.call_after(3.0, attempt)
            for server in self.servers.values():
                if server.leading.is_set():
                    server.loop.start_task(ask(server))

        attempt()

    # -- faults -----------------------------------------------------------------------------------

    def _schedule_faults(self) -> None:
        world = self.world
        rng = random.Random(f"plan {world.seed}")
        fault_kinds = rng.sample(FAULT_KINDS, rng.randint(1, 3))
        at = self.calm_s + rng.uniform(3, 15)
        while at < self.fault_period_s:
            kind = rng.choice(fault_kinds)
            world.call_after(at, lambda kind=kind: self.inject(kind))  # type: ignore[misc]
            at += rng.uniform(0, rng.choice([0.5, 10.0, 40.0]))

    def inject(self, kind: str) -> None:
        """Causes a fault of one of FAULT_KINDS."""
        world, rng = self.world, self.world.rng
        name = rng.choice(WORKERS)
        machine = self.machines[name]
        duration = rng.choice(self.fault_durations)
        world.record(f"fault: {kind} {name} {duration}")
        self.invariants.counts[f"fault {kind}"] += 1
        match kind:
            case "cut":
                pairs = {frozenset((name, server)) for server in SERVERS}
                world.partition |= pairs
                world.call_after(duration, lambda: world.partition.difference_update(pairs))
            case "oneway":
                ways = {(name, s) if rng.random() < 0.5 else (s, name) for s in SERVERS}
                world.one_way_partition |= ways
                world.call_after(duration, lambda: world.one_way_partition.difference_update(ways))
            case "stop":
                self._stop_process(name, duration)
            case "sleep":
                # It can't wake early, because its wardens' timers wait for the end they were given.
                duration = max(duration, machine.asleep_until - world.time)
                self._stop_process(name, duration)
                machine.asleep_until = world.time + duration
            case "worker":
                self._kill(name, duration)
            case "warden":
                self._kill_warden(machine)
            case "both":
                self._kill_warden(machine)
                self._kill(name, duration)
            case "machine":
                machine.reboot()
                self._kill(name, duration)
            case "break":
                if world.connections:
                    rng.choice(world.connections).reset()
            case "clock":
                world.clock_error = rng.choice([-60_000, 0, 60_000])
            case "split":
                self._split(name, duration)
            case _:
                self._disturb_servers(kind, min(duration, 20.0))

    def _disturb_servers(self, kind: str, duration: float) -> None:
        leader = self.election.leader
        if leader is not None and kind != "usurp":
            leader.process.stopped_until = self.world.time + duration
        if kind != "server-stop":
            self.election.replace_leader()

    def _split(self, name: str, duration: float) -> None:
        """Isolates the leader together with one worker. The leader notices it only after some
        seconds."""
        world, leader = self.world, self.election.leader
        if leader is None:
            return
        pairs = {frozenset((name, s)) for s in SERVERS if s != leader.process.name}
        world.partition |= pairs
        world.call_after(duration, lambda: world.partition.difference_update(pairs))
        self.election.replace_leader(unaware=world.rng.uniform(2.0, 9.0))

    def _stop_process(self, name: str, duration: float) -> None:
        if worker := self.workers.get(name):
            worker.loop.stopped_until = self.world.time + duration

    def _kill_warden(self, machine: Machine) -> None:
        for warden in machine.wardens:
            warden.kill()

    # -- the end ----------------------------------------------------------------------------------

    def _end_faults(self) -> None:
        world = self.world
        world.clock_error = 0
        world.partition.clear()
        world.one_way_partition.clear()
        for loop in world.loops:
            loop.stopped_until = 0.0

    def _find_unfinished(self) -> str:
        """Returns why the workers have not reached their final state, or "" if they have."""
        if self._runs < self.runs or len(self.workers) < len(WORKERS):
            return "not all runs are submitted, or not all workers run"
        if self.invariants.running:
            return f"processes of {sorted(self.invariants.running)} are left"
        ledger = self.disk.ledger
        if ledger.applied_index < len(self.disk.entries):
            return "an entry of the log is not applied"
        count = ledger.database.value("SELECT count(*) FROM run")
        return at_rest(ledger) or ("" if count == self.runs else f"{count} runs of {self.runs}")

    def _check_end(self) -> None:
        check_end(self.disk.ledger)


def run_seed(seed: int) -> Outcome:
    """Runs one seed until it ends or fails."""
    return play(WorkerFleet, seed)


if __name__ == "__main__":
    raise SystemExit(report(MODULE, __doc__, run_seed))
