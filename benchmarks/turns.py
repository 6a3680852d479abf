"""Which free slot one task gets behind 10,000 of another team, and what turns cost the scheduler.

The scheduler's core runs on a simulated clock. A worker starts attempts in the order in which it
got them, so those that were assigned ahead of free slots count as starting earlier.
"""

from __future__ import annotations

import time
from collections import deque
from itertools import count

from grampus.domain.flow.elements import element_index
from grampus.domain.run import AttemptState, TaskState
from grampus.ledger.runs.commands import StartAttempts
from grampus.ledger.runs.events import AttemptFinished, AttemptStarted, TaskReady
from grampus.scheduler.core.inputs import (
    OwnerLoaded,
    SchedulerInput,
    StateLoaded,
    WorkerConnected,
    WorkerSession,
)
from grampus.scheduler.core.scheduler import Scheduler

SLOTS, WAITING, WARM_UP = 4, 10_000, 1_000


class Cluster:
    def __init__(self, task_ms: int) -> None:
        self.scheduler, self.task_ms, self.now = Scheduler(1), task_ms, 0.0
        self.revisions, self.numbers = count(1), count(1)
        #: The first SLOTS of them run.
        self.assigned: deque[AttemptStarted] = deque()
        session = WorkerSession(1, "w", "default", SLOTS, 1, 1)
        self.step([StateLoaded(0, (session,), (), (), ()), WorkerConnected(1, definitions=8)])

    def head(self) -> dict[str, int]:
        return {"revision": next(self.revisions), "at": int(self.now)}

    def step(self, inputs: list[SchedulerInput]) -> None:
        while inputs:
            inputs = [
                AttemptStarted(
                    run=command.run, task="t", index=index, attempt=1, session=1,
                    n=next(self.numbers), worker="w", slots=1, **self.head(),
                )
                for command in self.scheduler.step(int(self.now), inputs).commands
                if isinstance(command, StartAttempts)
                for index, _ in command.tasks
            ]  # fmt: skip
            self.assigned += inputs

    def add(self, run: str, owner: str, tasks: int, definitions: int = 0) -> None:
        ready = [
            TaskReady(
                run=run, task="t", index=element_index(0, number), attempt=1, due=int(self.now),
                state=TaskState.READY, group="default", slots=1, priority=0,
                definitions=definitions, **self.head(),
            )
            for number in range(tasks)
        ]  # fmt: skip
        self.step([OwnerLoaded(run, owner), *ready] if owner else [*ready])

    def free_slots(self, slots: int) -> None:
        for _ in range(slots):
            self.now += self.task_ms / SLOTS
            old = self.assigned.popleft()
            ended = AttemptFinished(
                run=old.run, task="t", index=old.index, attempt=1, session=1, n=old.n, worker="w",
                state=AttemptState.SUCCEEDED, **self.head(),
            )  # fmt: skip
            self.step([ended])


def measure_wait(task_ms: int) -> None:
    cluster = Cluster(task_ms)
    cluster.add("sweep", "ml_*", WARM_UP + WAITING, definitions=8)
    cluster.free_slots(WARM_UP)
    ahead, began = len(cluster.assigned) - SLOTS, cluster.now
    cluster.add("single", "etl_*", 1)
    slot = 0
    while cluster.assigned[SLOTS - 1].run != "single":
        cluster.free_slots(1)
        slot += 1
    print(f"{task_ms:9,} ms{ahead:16}{slot:16}{cluster.now - began:14,.0f} ms")


def measure_cost(name: str, owners: list[str]) -> None:
    times = []
    for _ in range(5):
        cluster, began = Cluster(100), time.process_time()
        for number, owner in enumerate(owners):
            cluster.add(f"r{number}", owner, 2_000 // len(owners))
        cluster.free_slots(2_000)
        times.append((time.process_time() - began) / 2_000)
    print(f"{name:12}{min(times) * 1e6:6.0f} µs of processor time for a task")


def main() -> None:
    print(f"{'tasks of':>12}{'assigned ahead':>16}{'gets free slot':>16}{'simulated wait':>17}")
    for task_ms in (1_000, 100, 30, 10, 2):
        measure_wait(task_ms)
    measure_cost("no users", [""])
    for owners in (1, 2, 20):
        measure_cost(f"owners: {owners}", [f"team{number}_*" for number in range(owners)])


if __name__ == "__main__":
    main()
