"""Simulation of services on several workers, with faults that are chosen by a seed.

Users apply, scale, restart, roll back and stop services, and drain workers, while replicas crash or
hang and all faults of `worker_fleet` happen. Then the faults end, and within some virtual time
each service must have as many replicas as are wanted: each with a key that leads to it, and none
besides. Two replicas of an exclusive service never run at once.

`python -m tests.support.simulators.node.service_fleet --seed N` runs one seed.
"""

from __future__ import annotations

import random
from collections.abc import Callable
from pathlib import Path

import msgspec

from grampus.domain.cluster.lease import KEEP
from grampus.domain.service import SERVICE_KEYS
from grampus.domain.workflow import Endpoint, Service, Shell, StepwiseUpdate, Task, Workflow
from grampus.ledger.commands import Command
from grampus.ledger.keys.limits import end_of_prefix
from grampus.ledger.keys.queries import KeyQueries
from grampus.ledger.runs import events
from grampus.ledger.runs.commands import DrainWorker, pack_definition
from grampus.ledger.runs.graph_cache import GraphCache
from grampus.ledger.runs.queries.queries import RunQueries
from grampus.ledger.services.commands import (
    ApplyService,
    RestartService,
    RollBackService,
    ScaleService,
    StopService,
)
from grampus.ledger.services.queries.services import read_service
from grampus.ledger.versions import newest
from tests.support.simulators.node.invariants.node import Execution, NodeInvariants
from tests.support.simulators.node.warden import BROKEN
from tests.support.simulators.node.worker_fleet import FAULT_PERIOD_S, WORKERS, WorkerFleet
from tests.support.simulators.world.seed_runner import Outcome, play, report
from tests.support.simulators.world.world import World

MODULE = "tests.support.simulators.node.service_fleet"
#: Names of the services. The second one is exclusive.
WEB, LOCK = "web", "lock"
#: Kinds of requests of users. `crash` and `hang` are faults of replicas instead.
REQUEST_KINDS = (
    "apply", "apply-broken", "scale", "restart", "roll-back", "stop", "drain", "undrain", "crash",
    "hang",
)  # fmt: skip
#: Limit of each worker. All replicas that run during an update fit on two workers.
ENDPOINTS_PER_WORKER = 4
MAX_REPLICAS = 4
#: Settings of an update in steps. The replicas get no requests in the simulation, so each step
#: takes 10 s, during which its replica has to answer health checks.
STEPS = StepwiseUpdate(steps=(10, 50, 100), each=1_000, least=1)
#: Virtual seconds at the end during which the replicas must not change.
REST_S = 30.0


class ServiceInvariants(NodeInvariants):
    """The invariants of a node, and two more: two replicas of an exclusive service never run at
    once, and a rejected version does not start before it is applied again."""

    def __init__(self, world: World) -> None:
        super().__init__(world)
        #: Runs of the exclusive service.
        self._exclusive: set[str] = set()
        #: Service and version of each replica.
        self._versions: dict[str, tuple[str, int]] = {}
        #: The version of each service that was rejected.
        self._rejected: dict[str, int] = {}

    def _check_event(self, event: events.Event) -> None:
        super()._check_event(event)
        match event:
            case events.RunSubmitted():
                self._versions[event.run] = event.workflow, event.version
                if event.workflow == LOCK:
                    self._exclusive.add(event.run)
            case events.AttemptStarted():
                name, version = self._versions[event.run]
                assert self._rejected.get(name) != version, f"{name} {version} was rejected"
            case events.ServiceChanged(change="rejected"):
                self._rejected[event.service] = event.version
                self.counts["rejected version"] += 1
            case events.ServiceChanged(change="applied"):
                self._rejected.pop(event.service, None)

    def on_processes_started(
        self, attempt: Execution, is_running: Callable[[], bool], was_asleep: Callable[[], bool]
    ) -> None:
        super().on_processes_started(attempt, is_running, was_asleep)
        if attempt.run in self._exclusive:
            others = [
                other
                for (run, _), other in self.running.items()
                if run in self._exclusive and run != attempt.run
                and other not in self._presumed_lost
            ]  # fmt: skip
            assert not others, f"{attempt} starts while {others} run, but the service is exclusive"


class ServiceFleet(WorkerFleet):
    """Two servers, three workers, and two services."""

    make_invariants = ServiceInvariants

    def __init__(self, seed: int, folder: Path) -> None:
        super().__init__(seed, folder)
        self.disk.program_version = newest()
        for machine in self.machines.values():
            machine.endpoints = ENDPOINTS_PER_WORKER
        self._rng = random.Random(f"services {seed}")
        self.world.message_fault_rate = self._rng.choice([0.0, 0.05, 0.3])
        self._versions = 0
        #: True in some seeds: then the service `web` is updated in steps.
        self._has_steps = seed % 4 == 2
        self._unanswered = 0
        #: Number of replicas that each service must have at the end.
        self._wanted = {WEB: self._rng.randint(1, MAX_REPLICAS), LOCK: 1}
        self._is_asked = False
        self._next_check = 0.0
        self._difference = ""

    # -- requests ---------------------------------------------------------------------------------

    def _apply(self) -> None:
        """Applies both services, and plans the other requests."""
        for name in self._wanted:
            self._request("apply", name)
        kinds = self._rng.sample(REQUEST_KINDS, self._rng.randint(1, 5))
        at = self._rng.uniform(1, 20)
        while at < FAULT_PERIOD_S - 1:
            kind = self._rng.choice(kinds)
            name = self._rng.choice((WEB, WEB, LOCK))
            self.world.call_after(at, lambda kind=kind, name=name: self._request(kind, name))  # type: ignore[misc]
            at += self._rng.uniform(0, self._rng.choice([1.0, 15.0, 40.0]))

    def _request(self, kind: str, name: str) -> None:
        now, rng = self.world.now, self._rng
        self.world.record(f"request: {kind} {name}")
        self.invariants.counts[f"request {kind}"] += 1
        match kind:
            case "apply" | "apply-broken":
                self._apply_service(name, BROKEN if kind == "apply-broken" else "serve")
            case "scale":
                count = rng.randint(0, 1 if name == LOCK else MAX_REPLICAS)
                self._ask(lambda: self._scale(name, count))
            case "restart":
                self._ask(lambda: RestartService(now(), name, "ann"))
            case "roll-back":
                self._ask(lambda: RollBackService(now(), name, "ann"))
            case "stop":
                self._ask(lambda: StopService(now(), name, "ann"))
            case "drain" | "undrain":
                self._drain(rng.choice(WORKERS), kind == "drain")
            case _:
                silence = 0.0 if kind == "crash" else rng.choice([1.0, 20.0, 100.0])
                for warden in self.machines[rng.choice(WORKERS)].wardens:
                    if warden.alive:
                        warden.disturb_endpoint(silence)

    def _apply_service(self, name: str, text: str, replicas: int | None = None) -> None:
        self._versions += 1
        task = Task(
            "main", Shell(f"{text} {self._versions}"), slots=0, endpoint=Endpoint(),
            lease=None if name == LOCK else KEEP, grace=self._rng.choice([0, 10_000]),
        )  # fmt: skip
        update = STEPS if self._has_steps and name == WEB else None
        service = Service(exclusive=name == LOCK, update=update)
        definition = Workflow(name, (task,), service=service)
        packed = pack_definition(definition.content())
        self._ask(lambda: ApplyService(self.world.now(), name, 3, packed, replicas, "ann"))

    def _drain(self, worker: str, draining: bool) -> None:
        self._ask(lambda: DrainWorker(self.world.now(), worker, draining, "ann"))

    def _ask(self, command: Callable[[], Command]) -> None:
        self._unanswered += 1
        self._send(command, self._on_answered)

    def _on_answered(self) -> None:
        self._unanswered -= 1

    # -- the end ----------------------------------------------------------------------------------

    def _end_faults(self) -> None:
        super()._end_faults()
        self.world.message_fault_rate = 0.0
        for worker in WORKERS:
            self._drain(worker, False)
        self._ask_for_replicas()

    def _ask_for_replicas(self) -> None:
        """Requests the wanted number of replicas as soon as all requests are answered. Existing
        replicas are kept, unless their version is broken, because new ones could hide an error."""
        if self._unanswered:
            self.world.call_after(1.0, self._ask_for_replicas)
            return
        queries = RunQueries(self.disk.ledger.database, GraphCache())
        for name, wanted in self._wanted.items():
            service = read_service(queries, name)
            assert service is not None, f"{name} was applied, but is not there"
            graph = queries.graph(name, service.version)
            assert graph is not None
            if service.stopped or BROKEN in str(graph.tasks[0].action):
                self._apply_service(name, "serve", wanted)
            else:
                self._ask(lambda name=name, wanted=wanted: self._scale(name, wanted))  # type: ignore[misc]
        self._is_asked = True

    def _scale(self, name: str, wanted: int) -> ScaleService:
        return ScaleService(self.world.now(), name, wanted, "ann")

    def _find_unfinished(self) -> str:
        """Returns a difference between the present and the wanted state, or "". The state is
        checked at most once in a virtual second."""
        if self.world.time >= self._next_check:
            self._difference = self._find_difference()
            self._next_check = self.world.time + 1.0
        return self._difference

    def _find_difference(self) -> str:
        if self._unanswered or not self._is_asked or len(self.workers) < len(WORKERS):
            return "not all requests are answered, or not all workers run"
        if self.disk.ledger.applied_index < len(self.disk.entries):
            return "an entry of the log is not applied"
        queries = RunQueries(self.disk.ledger.database, GraphCache())
        keys = KeyQueries(self.disk.ledger.database)
        runs: set[str] = set()
        for name, wanted in self._wanted.items():
            service = read_service(queries, name)
            if service is None or len(service.members) != wanted or service.ready != wanted:
                return f"{name} needs {wanted} replicas: {service}"
            runs.update(member.run for member in service.members)
            prefix = SERVICE_KEYS + name.encode() + b"/"
            found = keys.range(prefix, end_of_prefix(prefix), 100).items
            if {prefix + member.run.encode() for member in service.members} != {
                key.key for key in found
            }:
                return f"{name} has the keys {found}"
            for key in found:
                where = msgspec.json.decode(key.value)
                if problem := self.machines[where["worker"]].probe(where["port"]):
                    return f"{key.key.decode()} leads nowhere: {problem}"
        running = {run for run, _ in self.invariants.running}
        return "" if running == runs else f"{running} run, but {runs} are replicas"

    def _check_end(self) -> None:
        """Checks that the replicas do not change for `REST_S`."""
        before = self.invariants.counts["AttemptStarted"]
        self.world.run(self.world.time + REST_S)
        if self.disk.ledger.applied_index < len(self.disk.entries):
            self.world.run(self.world.time + 0.5)  # the leader deletes old runs every 3 s
        left = self._find_difference()
        assert not left, f"{REST_S:g} s after everything was well: {left}"
        assert self.invariants.counts["AttemptStarted"] == before, "replicas start for no reason"


def run_seed(seed: int) -> Outcome:
    """Runs one seed until it ends or fails."""
    return play(ServiceFleet, seed)


if __name__ == "__main__":
    raise SystemExit(report(MODULE, __doc__, run_seed))
