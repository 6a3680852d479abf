"""Work is unserved exactly if placement would leave it waiting on an empty cluster."""

import pytest

from grampus.domain.resources.needs import Needs
from grampus.scheduler.core.inputs import (
    GpusReported,
    ReadyTask,
    StateLoaded,
    WorkerConnected,
    WorkerSession,
)
from grampus.scheduler.core.scheduler import Scheduler
from grampus.scheduler.core.unserved import find_unserved

ABLE = {"definitions": 11, "lacks_jupyter": False}
#: What a task needs, and how a worker that can't take it differs from ABLE.
NEEDS = {
    "a newer worker": ({"definitions": 11}, {"definitions": 10}),
    "jupyter": ({"notebook": True}, {"lacks_jupyter": True}),
}


def session(number, **state):
    return WorkerSession(number, f"w{number}", "g", 2, 1, memory=8 << 30, processors=8_000, **state)


def waiting(task, workers, **second):
    """`workers` has the abilities of those that are connected. `second` is the state of w2."""
    scheduler = Scheduler(1)
    inputs = [StateLoaded(1, (session(1), session(2, **second)), (), (), ())]
    for number, abilities in enumerate(workers, 1):
        inputs += [WorkerConnected(number, **abilities), GpusReported(number)]
    scheduler.step(0, inputs)
    scheduler.queue.put(0, ReadyTask("r", 0, 1, 0, "g", 1, 0, **task))
    return scheduler


@pytest.mark.parametrize("booking", [{}, {"needs": Needs(cpu=1_000)}], ids=["plain", "booked"])
@pytest.mark.parametrize(("task", "lack"), NEEDS.values(), ids=NEEDS)
def test_work_that_only_an_absent_worker_can_take(task, lack, booking):
    task, unable = task | booking, ABLE | lack
    for scheduler in (
        waiting(task, [unable, ABLE], draining=True),
        waiting(task, [unable], silent=True),
    ):
        assert find_unserved(scheduler) == {"g": True}
        assert not scheduler.step(1, []).commands
    assert find_unserved(waiting(task, [unable])) == {}, "w2 may be able once it connects"
    scheduler = waiting(task, [unable, ABLE])
    assert find_unserved(scheduler) == {}
    assert scheduler.step(1, []).commands


def test_a_notebook_does_not_wait_in_a_group_without_jupyter():
    scheduler = waiting({"notebook": True}, [{"lacks_jupyter": True}] * 2)
    assert find_unserved(scheduler) == {}
    assert scheduler.step(1, []).commands, "it fails with the names of the missing packages"


@pytest.mark.parametrize("booking", [{}, {"needs": Needs(cpu=1_000)}], ids=["plain", "booked"])
def test_a_spark_service_may_still_be_starting(booking):
    task = {"spark": "s", "definitions": 11} | booking
    assert find_unserved(waiting(task, [ABLE, ABLE])) == {}
    assert find_unserved(waiting(task, [{}, {}])) == {"g": True}


def test_a_plain_task_takes_any_live_worker():
    assert find_unserved(waiting({}, [{}], silent=True)) == {}


@pytest.mark.parametrize("booking", [{}, {"needs": Needs(cpu=8_000)}], ids=["plain", "booked"])
def test_full_workers_still_count(booking):
    scheduler = waiting(booking, [ABLE, ABLE])
    for index in range(1, 9):
        scheduler.queue.put(0, ReadyTask("r", index, 1, 0, "g", 1, 0, **booking))
    assert scheduler.step(1, []).commands
    assert len(scheduler.queue)
    assert find_unserved(scheduler) == {}
