"""Dynamic runs in the ledger: replay, cancellation, retries, fencing and limits."""

import asyncio
import itertools

import pytest

import grampus
from grampus import Cancelled, TaskFailed, task, workflow
from grampus.domain.flow.calls import CLEANUP_MS, DRIVERS_PER_DEPTH, Call, Changes, NewCall
from grampus.domain.flow.elements import element_index
from grampus.domain.run import AttemptState, TaskState
from grampus.ledger.calls import handlers
from grampus.ledger.calls.commands import AddCalls
from grampus.ledger.outputs.commands import ReleaseOutputs
from grampus.ledger.runs.commands import CancelRun, DeleteRun, DrainWorker, RetryRun
from grampus.ledger.runs.flow_commands import CancelTask, SetTask
from grampus.scheduler.core.inputs import WorkerConnected
from grampus.scheduler.core.waiting_reasons.explain import explain
from tests.dynamic_world import DynamicWorld

BROKEN = set()


@pytest.fixture(autouse=True)
def _repair():
    BROKEN.clear()


@pytest.fixture(autouse=True)
def _stop_the_clock(monkeypatch):
    """A deadline becomes the time that is left, which would otherwise differ between runs."""
    monkeypatch.setattr(asyncio.BaseEventLoop, "time", lambda _: 0)


@task(keep="1h")
def step(name, *more):
    if name in BROKEN:
        raise ValueError(name)
    return name


@workflow(dynamic=True)
async def ranks():
    """What it calls depends on which call ends first."""
    places = iter(range(3))

    async def one(name):
        await asyncio.wait_for(step.submit(name), 60)
        return await step.submit(next(places), name)

    await asyncio.sleep(3600)
    return sorted(await asyncio.gather(*map(one, "abc")))


@workflow(dynamic=True)
def chains():
    ends = [step.submit(name * 2, step.submit(name)) for name in "ab"]
    grampus.sleep("1h")
    return step.options(max_parallel=2).map(range(3), ends, grampus.now())


@workflow(dynamic=True, timeout="1h")
def tidy():
    try:
        step("a")
        step("b")
    finally:
        step("cleanup")


@workflow(dynamic=True)
async def async_tidy():
    try:
        await step.submit("a")
        await asyncio.gather(asyncio.sleep(5), step.submit("b"))
    finally:
        await step.submit("cleanup")


@workflow(dynamic=True)
def mapped():
    return step.options(max_parallel=4).map(range(10))


@workflow(dynamic=True)
def parent():
    return mapped()


def calls(*names, first=0, made_after=0):
    return Changes(first, tuple(NewCall(Call(name, "", made_after), data=b"{}") for name in names))


def first_reason(world, run):
    status = world.queries().run_status(run, None)
    return explain(world.scheduler, status, world.now).tasks[0].reasons[0].code


@pytest.mark.parametrize(("flow", "count"), [(ranks, 6), (chains, 7)])
@pytest.mark.parametrize("boundary", range(1, 15))
def test_no_call_runs_twice_wherever_the_driver_and_the_leader_die(flow, count, boundary):
    world = DynamicWorld(flow, seed=boundary)
    world.script = {
        boundary: world.kill,
        boundary + 1: world.change_leader,
        boundary + 3: world.kill,
    }
    assert world.drive() == [0, 1, 2]
    assert (world.state(), list(world.ran.values())) == ("SUCCEEDED", [1] * count)
    assert world.now < 3_700_000  # It has slept once.


@pytest.mark.parametrize(("flow", "at"), [(tidy, 3), (async_tidy, 4)])
@pytest.mark.parametrize("kill_after", [1, 2, 99])
def test_a_cancellation_ends_open_calls_and_allows_cleanup(flow, at, kill_after):
    world = DynamicWorld(flow)
    world.script = {at: lambda: world.do(CancelRun(0, "top", "ann")), at + kill_after: world.kill}
    assert isinstance(world.drive(), Cancelled)
    assert (world.state(), world.task()) == ("CANCELLED", ("CANCELLED", "cancelled by ann"))
    assert world.ran == {"a": 1, "cleanup": 1}


@pytest.mark.parametrize("new_leader", [False, True])
def test_cleanup_has_a_time_limit(new_leader):
    world = DynamicWorld(tidy)
    world.do(CancelRun(0, "top", "ann"))
    world.add(calls("step"))  # The function hasn't heard of it yet.
    world.add(calls("step", first=1, made_after=1))
    assert [each.index for each in world.attempts.values()] == [0, element_index(1, 1)]
    if new_leader:
        world.change_leader()
    world.now += CLEANUP_MS
    world.turn()
    assert world.state() == "CANCELLED"


def test_a_run_that_timed_out_cleans_up_and_can_be_retried():
    def time_out():
        world.now += 3_600_000
        world.turn()

    world = DynamicWorld(tidy)
    world.script = {3: time_out}
    assert (str(world.drive()), world.state()) == ("timed out after 1h", "FAILED")
    assert "--from step.1 to resume" in world.do(RetryRun(0, "top", "", "ann"))
    world.retry("top", "step.1")
    world.drive()
    assert (world.state(), world.ran) == ("SUCCEEDED", {"a": 1, "b": 1, "cleanup": 2})


@pytest.mark.parametrize("seed", range(5))
def test_a_retry_repeats_only_what_failed(seed):
    world = DynamicWorld(mapped, seed=seed)
    BROKEN.update((1, 3))
    assert world.drive().args == (1,)
    BROKEN.clear()
    assert sorted(world.retry("top")[1]) == ["mapped", "step.1", "step.3"]
    assert world.drive() == list(range(10))
    assert world.ran == {number: 1 + (number in (1, 3)) for number in range(10)}


def test_a_run_that_succeeded_is_retried_from_a_call_or_from_its_start():
    world = DynamicWorld(tidy)
    world.drive()
    assert "--from CALL" in world.retry("top").reason
    assert "no call step.9" in world.retry("top", "step.9").reason
    for start in ("step.1", "tidy"):
        world.retry("top", start)
        world.drive()
    assert world.ran == {"a": 2, "b": 3, "cleanup": 3}
    world.do(DeleteRun(0, "top"))
    assert not world.value("SELECT run FROM call UNION SELECT run FROM call_history")


def test_a_retry_that_needs_an_expired_result_names_its_call():
    world = DynamicWorld(tidy)
    world.drive()
    large = "UPDATE output SET data = NULL, blob = ? WHERE task = ?"
    world.ledger.database.execute(large, ("a" * 64, element_index(1, 0)))
    world.now += 3_600_000
    world.do(ReleaseOutputs(0))
    assert "no longer stored. Use --from step.0" in world.retry("top", "step.2").reason
    world.retry("top", "step.0")
    world.drive()
    assert world.state() == "SUCCEEDED"


def test_a_user_can_cancel_a_call_but_set_no_task():
    world = DynamicWorld(tidy)
    assert "no graph" in world.do(SetTask(0, "top", "step", TaskState.SKIPPED, None, "ann"))
    assert "no unfinished call" in world.do(CancelTask(0, "top", "step", "ann"))
    world.script = {2: lambda: world.do(CancelTask(0, "top", "step.0", "ann"))}
    assert isinstance(world.drive(), TaskFailed)
    assert world.ran == {"cleanup": 1}


def test_only_the_live_driver_makes_calls_and_only_valid_ones(monkeypatch):
    world = DynamicWorld(tidy)
    world.add(calls("step"))
    old, called = world.attempts.values()
    world.report(old.session, old.n, AttemptState.LOST)
    for token in (old.token, called.token):
        assert "only the running driver" in world.do(AddCalls(0, "top", token, calls("step")))
    assert "no task other" in world.add(calls("step", "other", first=1))
    assert "no task tidy" in world.add(calls("tidy", first=1))
    assert "missing" in world.add(calls("step", first=2))
    assert "out of order" in world.add(calls("step", first=1, made_after=1))
    monkeypatch.setattr(handlers, "MAX_OPEN_CALLS", 1)
    assert "unfinished calls" in world.add(calls("step", first=1))
    monkeypatch.setattr(handlers, "MAX_CALLS", 1)
    assert "can make 1 calls" in world.add(calls("step", first=1))
    assert world.value("SELECT count(*) FROM call") == 1


def test_parents_cannot_block_their_children_and_cancel_them():
    world = DynamicWorld(parent, mapped)
    for number in range(DRIVERS_PER_DEPTH):
        world.submit("parent", f"r{number}")
    world.change_leader()
    assert first_reason(world, f"r{DRIVERS_PER_DEPTH - 1}") == "drivers-full"
    world.add(calls("mapped"))
    world.decide()
    child = world.child("top", element_index(1, 0))
    assert world.driver(child)
    world.do(CancelRun(0, "top", "ann"))
    world.pass_on()
    assert world.state(child) == "CANCELLING"


@pytest.mark.parametrize("start", ["mapped.0", "parent"])
def test_a_retry_from_a_call_of_a_workflow_starts_a_new_run_of_it(start):
    world = DynamicWorld(parent, mapped)

    def call():
        world.add(calls("mapped"))
        world.decide()
        sql = "SELECT idx FROM call WHERE run = 'top'"
        return world.child("top", world.value(sql))

    first = call()
    world.end(first)
    world.end("top")
    world.retry("top", start)
    second = call()
    assert second != first
    assert world.state(second) == "RUNNING"


def test_drivers_wait_for_a_new_worker_and_leave_a_draining_one():
    world = DynamicWorld(tidy)
    world.add(calls("step"))
    world.pending.append(WorkerConnected(world.session, definitions=8))
    world.submit("tidy", "second")
    assert first_reason(world, "second") == "worker-old"
    world.do(DrainWorker(0, "w1", True, "ann"))
    assert world.task()[0] == "READY"
    assert [each.index for each in world.attempts.values()] == [element_index(1, 0)]


@workflow(dynamic=True)
async def nap():
    await asyncio.sleep(3600)


def test_a_timer_is_as_long_as_written_on_a_slow_machine(monkeypatch):
    expected = DynamicWorld(nap)
    expected.drive()
    seconds = itertools.count()
    monkeypatch.setattr(asyncio.BaseEventLoop, "time", lambda _: next(seconds))
    slow = DynamicWorld(nap)
    slow.drive()
    assert slow.ledger.checksum() == expected.ledger.checksum()
