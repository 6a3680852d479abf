"""Simulation of gangs that fail, are preempted and lose members, with the faults of `worker_fleet`.

`python -m tests.support.simulators.node.gangs --seed N` runs one seed.
"""

from __future__ import annotations

from collections import Counter
from pathlib import Path

from grampus.domain.flow.elements import task_index
from grampus.domain.run import AttemptState, TaskState
from grampus.domain.workflow import Retry, Shell, Task, Workflow
from grampus.ledger.ledger import Ledger
from grampus.ledger.runs.commands import ApplyWorkflow2, pack_definition
from grampus.ledger.runs.graph_cache import GraphCache
from grampus.ledger.versions import OLDEST_APPLIED, newest
from tests.support.simulators.node.invariants.node import NodeInvariants
from tests.support.simulators.node.worker_fleet import WorkerFleet
from tests.support.simulators.world.seed_runner import Outcome, play, report

MODULE = "tests.support.simulators.node.gangs"

_MEMBERS = """
SELECT a.run, r.version, a.task, a.attempt, a.state, a.ended IS NULL, b.stop, a.session
FROM attempt a JOIN run r ON r.id = a.run LEFT JOIN booking b ON b.session = a.session AND b.n = a.n
WHERE r.ended IS NULL
"""
_TASK = "SELECT state, attempt FROM task_run WHERE run = ? AND idx = ?"


class GangInvariants(NodeInvariants):
    """After each entry of the log, a gang is live whole, or all its live members have to end."""

    _graphs: GraphCache | None = None

    def on_applied(self, ledger: Ledger, new_events: list[object]) -> None:
        super().on_applied(ledger, new_events)
        if not new_events:
            return
        db, self._graphs = ledger.database, self._graphs or GraphCache()
        gangs: dict[tuple[str, int, int, int], list[tuple[str, int, str, int]]] = {}
        for run, version, index, attempt, *member in db.query(_MEMBERS):
            gangs.setdefault((run, version, task_index(index), attempt), []).append((*member,))
        for (run, version, index, attempt), members in gangs.items():
            graph, name = self._graphs.get(db, "w", version), f"{run} task {index}/{attempt}"
            assert graph is not None
            sessions = Counter(session for *_, session in members)
            assert len(sessions) == len(members) == graph.tasks[index].nodes, f"{name} is a part"
            stops = [stop for _, is_live, stop, _ in members if is_live]
            if stops:
                assert db.one(_TASK, (run, index)) == (TaskState.RUNNING, attempt), name
            if stops and any(not live and s != AttemptState.SUCCEEDED for s, live, *_ in members):
                assert all(stops), f"{name} has lost a member, and the others go on"

    def _count_success(self, run: str, task: str) -> None:
        """Members that have succeeded run again with their gang."""


class Gangs(WorkerFleet):
    make_invariants = GangInvariants
    runs, fault_period_s, recovery_timeout_s = 3, 50.0, 1_500.0
    durations = ((0.2, 4.0, 12.0),)

    def __init__(self, seed: int, folder: Path) -> None:
        super().__init__(seed, folder)
        self.disk.program_version = newest()

    def _apply(self) -> None:
        rng = self.world.rng
        tasks = tuple(
            Task(
                name=f"t{i}", action=Shell("true"), after=("t0",) if i == 2 else (),
                nodes=rng.choice([2, 3]), slots=rng.choice([2, 3]), priority=i,
                preemptible=rng.choice([None, 0, 5_000]), retry=Retry(max=2), max_lost=100,
                lease=rng.choice([10_000, 15_000, None]), grace=rng.choice([0, 10_000]),
            )
            for i in range(3)
        )  # fmt: skip
        packed = pack_definition(Workflow("w", tasks, on_failure="continue").content())
        self._send(
            lambda: ApplyWorkflow2(self.world.now(), "w", OLDEST_APPLIED, packed), self._submit
        )

    def _check_end(self) -> None:
        super()._check_end()
        assert self.disk.ledger.database.query("SELECT session, n FROM booking") == []


def run_seed(seed: int) -> Outcome:
    """Runs one seed until it ends or fails."""
    return play(Gangs, seed)


if __name__ == "__main__":
    raise SystemExit(report(MODULE, __doc__, run_seed))
