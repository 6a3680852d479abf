"""Placement of tasks that need an environment: who makes it, and when they start."""

from __future__ import annotations

from grampus.protocol import EnvironmentState
from grampus.scheduler.core.inputs import PartialLine, ReadyTask
from grampus.scheduler.core.placement.avoidance import Avoidance
from grampus.scheduler.core.placement.environment_placement import place_with_environment
from grampus.scheduler.core.placement.placement import WorkerCapacity
from grampus.scheduler.core.placement.teams import Teams
from grampus.scheduler.core.placement.worker_environments import PAUSE_MS
from grampus.scheduler.core.ready_queue import ReadyQueue

LINE = PartialLine("default", "", False, "duck")


class Ground:
    def __init__(self, workers: int, tasks: int) -> None:
        self.workers = [WorkerCapacity(n, f"w{n}", "default", 2, 1) for n in range(workers)]
        self.queue = ReadyQueue()
        for n in range(tasks):
            self.queue.put(0, ReadyTask(f"r{n}", 0, 1, 0, "default", 1, 0, environment="duck"))

    def report(self, *states: dict[str, EnvironmentState] | None, now: int = 0) -> None:
        for worker, found in zip(self.workers, states, strict=False):
            worker.environments.report(found, now)

    def place(self, now: int = 0) -> tuple[list[str], list[str]]:
        """Returns where tasks start, and which workers are asked to make the environment."""
        placed, asked = place_with_environment(
            self.queue, LINE, self.workers, Avoidance(Teams(), {}), 100, now
        )
        return [worker.name for worker, _ in placed], [worker.name for worker, _ in asked]


def test_one_task_makes_one_installation_and_waits_for_it() -> None:
    ground = Ground(workers=3, tasks=1)
    assert ground.place() == ([], [])  # No worker has said what it has.
    ground.report({}, {}, {})
    ground.workers[0].busy_slots = 1
    assert ground.place() == ([], ["w1"])
    assert ground.place() == ([], [])
    ground.report({}, {"duck": "making"}, {}, now=5)
    assert ground.place() == ([], [])
    assert ground.workers[1].environments.making_since("duck") == 0
    ground.report({}, {"duck": "ready"}, {})
    assert ground.place() == (["w1"], [])


def test_a_worker_that_has_lost_the_request_is_asked_again() -> None:
    ground = Ground(workers=1, tasks=1)
    ground.report({})
    assert ground.place() == ([], ["w0"])
    ground.report({})
    assert ground.place() == ([], ["w0"])


def test_many_tasks_use_many_workers() -> None:
    ground = Ground(workers=4, tasks=7)
    ground.report({"duck": "ready"}, {}, {}, {})
    started, asked = ground.place()
    assert started == ["w0", "w0"]
    # Five wait: two for the slots of w0, the others for two more workers.
    assert asked == ["w1", "w2"]


def test_a_task_that_is_too_large_for_the_worker_with_the_environment_gets_another_one() -> None:
    ground = Ground(workers=3, tasks=0)
    ground.workers[2].slots = 4
    ground.report({"duck": "ready"}, {}, {})
    ground.queue.put(0, ReadyTask("large", 0, 1, 0, "default", 4, 0, environment="duck"))
    assert ground.place() == ([], ["w2"])
    assert ground.place() == ([], [])
    ground.report({"duck": "ready"}, {}, {"duck": "ready"})
    assert ground.place() == (["w2"], [])


def test_tasks_start_where_the_installation_failed_because_they_fail_there_at_once() -> None:
    ground = Ground(workers=2, tasks=2)
    ground.report({"duck": "failed"}, {})
    assert ground.place() == (["w0", "w0"], [])


def test_a_worker_that_cannot_make_it_fails_nothing_while_another_can() -> None:
    ground = Ground(workers=2, tasks=6)
    ground.report({"duck": "failed"}, {"duck": "making"})
    assert ground.place() == ([], [])
    ground.report({"duck": "failed"}, {"duck": "ready"})
    assert ground.place() == (["w1", "w1"], [])
    ground.report({}, {"duck": "ready"}, now=1)
    ground.workers[1].busy_slots = 2
    assert ground.place(1) == ([], [])
    ground.report({}, {"duck": "ready"}, now=PAUSE_MS + 1)
    assert ground.place(PAUSE_MS + 1) == ([], ["w0"])


def test_lines_without_tasks_are_forgotten() -> None:
    """Each run that applies a model has an environment of its own."""
    queue = ReadyQueue()
    for n in range(5):
        queue.put(0, ReadyTask(f"r{n}", 0, 1, 0, "default", 1, 0, environment=f"model of r{n}"))
        assert [line for line in queue.slot_lines() if queue.peek(line)] != []
        queue.remove(f"r{n}", 0)
        assert queue.slot_lines() == []
    assert len(queue._lines) <= 1


def test_a_retry_waits_without_a_slot_for_another_installation() -> None:
    ground = Ground(workers=1, tasks=1)
    ground.report({"duck": "failed"}, now=100)
    ground.queue.put(200, ReadyTask("again", 0, 2, 200, "default", 1, 0, True, environment="duck"))
    ground.report({"duck": "failed"}, now=300)
    assert ground.place(300) == (["w0"], ["w0"])  # Only the task that has waited starts.
    ground.report({"duck": "making"}, now=310)
    assert ground.place(310) == ([], [])
    ground.report({"duck": "failed"}, now=400)
    assert ground.place(400) == (["w0"], [])
