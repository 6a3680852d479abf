"""Dynamic runs in the ledger: replay, cancellation, retries, fencing and limits."""

import asyncio
import itertools

import pytest

import grampus
from grampus import Cancelled, TaskFailed, task, workflow
from grampus.domain.flow.calls import (
    CANCELLATION,
    CLEANUP_MS,
    DRIVERS_PER_DEPTH,
    TIMER,
    Call,
    Changes,
    NewCall,
)
from grampus.domain.flow.elements import element_index
from grampus.domain.run import AttemptState, TaskState
from grampus.ledger.calls import handlers
from grampus.ledger.calls.commands import AddCalls
from grampus.ledger.calls.queries import list_calls, read_page
from grampus.ledger.outputs.commands import ReleaseOutputs
from grampus.ledger.runs.commands import CancelRun, DeleteRun, DrainWorker, RetryRun
from grampus.ledger.runs.flow_commands import CancelTask, SetTask
from grampus.scheduler.core.waiting_reasons.explain import explain
from tests.support.worlds.dynamic_world import DynamicWorld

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


@workflow
def callee():
    step("inner")


@workflow(dynamic=True)
def may_call(calls: bool = False):
    return callee() if calls else step("outer")


def test_a_called_task_ends_with_its_last_call():
    world = DynamicWorld(may_call, callee)
    world.add(calls("step"))
    (call,) = (each for each in world.attempts.values() if each.index)
    world.report(call.session, call.n, AttemptState.SUCCEEDED)
    ended = world.value("SELECT ended FROM element")
    world.now += 60_000
    world.report(world.driver().session, world.driver().n, AttemptState.SUCCEEDED)
    assert world.value("SELECT ended FROM task_run WHERE state = 'SUCCEEDED' AND idx") == ended


def test_a_run_does_not_count_the_task_that_stores_arguments():
    world = DynamicWorld(may_call, callee)
    assert world.queries().run("top").tasks == 3
    world.drive()
    run = world.queries().run("top")
    assert (run.tasks, run.counts) == (3, {"SUCCEEDED": 2, "SKIPPED": 1})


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


@pytest.mark.rotates("boundary", every=3)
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
    assert "add --from step.1" in world.do(RetryRun(0, "top", "", "ann"))
    world.retry("top", "step.1")
    world.drive()
    assert (world.state(), world.ran) == ("SUCCEEDED", {"a": 1, "b": 1, "cleanup": 2})


@pytest.mark.rotates("seed")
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
    assert "no longer stored. To run it, add --from step.0" in world.retry("top", "step.2").reason
    world.retry("top", "step.2,step.0")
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


def test_drivers_leave_a_draining_worker():
    world = DynamicWorld(tidy)
    world.add(calls("step"))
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


def timers(*delays):
    return Changes(0, tuple(NewCall(Call(TIMER, "", 0), delay=delay) for delay in delays))


def page(world, calls=0, outcomes=0):
    return read_page(world.queries(), "top", world.driver().token, calls, outcomes)


def test_timers_end_on_time_in_the_order_of_their_ends_and_only_for_their_run():
    world = DynamicWorld(tidy)
    world.submit("tidy", "other")
    world.add(timers(1, 25), "other")
    start = world.now
    assert world.add(timers(30, 20, 10, 20)) == (0, start + 10)
    world.now = start + 20
    assert world.add(Changes(4)) == (3, start + 30)
    assert [each.number for each in page(world).outcomes] == [2, 1, 3]
    assert page(world).due == start + 30
    assert world.value("SELECT count(end_order) FROM call WHERE run = 'other'") == 0
    assert world.add(Changes(4, cancels=(0,))) == (4, None)
    assert [each.state for each in page(world, 4, 2).outcomes] == ["SUCCEEDED", "CANCELLED"]


def test_a_batch_that_overlaps_the_history_adds_only_its_new_calls():
    world = DynamicWorld(tidy)
    world.add(calls("step", TIMER))
    world.add(calls(TIMER, "step", first=1))
    assert [each.task for each in page(world).calls] == ["step", TIMER, "step"]
    assert [each.task for each in page(world, 1).calls] == [TIMER, "step"]
    assert read_page(world.queries(), "top", world.driver().token + 99, 0, 0) is None


@pytest.mark.parametrize(("known", "expected"), [(0, [0, CANCELLATION]), (1, [CANCELLATION])])
def test_a_cancellation_has_its_place_among_the_outcomes(known, expected):
    world = DynamicWorld(tidy)
    world.add(timers(0))
    world.do(CancelRun(0, "top", "ann"))
    assert [each.number for each in page(world, 1, known).outcomes] == expected


@pytest.mark.parametrize("limit", ["MAX_CALLS", "MAX_OPEN_CALLS", "MAX_ELEMENTS"])
def test_a_batch_may_reach_a_limit_but_not_cross_it(monkeypatch, limit):
    monkeypatch.setattr(handlers, limit, 3)
    world = DynamicWorld(tidy)
    world.add(calls("step"))
    assert "a run can" in world.add(calls(*["step"] * 3, first=1))
    assert world.add(calls(*["step"] * 2, first=1)) == (0, None)


def test_a_call_cannot_know_fewer_outcomes_than_the_one_before():
    world = DynamicWorld(tidy)
    world.add(timers(0))
    informed, ignorant = (NewCall(Call(TIMER, "", known), delay=9) for known in (1, 0))
    assert "out of order" in world.add(Changes(1, (informed, ignorant)))
    world.add(Changes(1, (informed,)))
    assert "out of order" in world.add(Changes(2, (ignorant,)))


@pytest.mark.parametrize(
    "params",
    [{"data": b"[]"}, {"data": b"{}", "encoding": "pickle"}, {"data": b"{}", "blob": "a" * 64}],
)
def test_the_params_of_a_called_workflow_are_a_small_json_object(params):
    world = DynamicWorld(parent, mapped)
    call = NewCall(Call("mapped", "", 0), **params)
    assert "must be a JSON object" in world.add(Changes(0, (call,)))


def test_large_arguments_last_as_long_as_their_own_run():
    world = DynamicWorld(tidy)
    world.submit("tidy", "top2")
    for run, hash in ("top", "a" * 64), ("top2", "b" * 64):
        world.add(Changes(0, (NewCall(Call("step", "", 0), blob=hash),)), run)
    world.end("top")
    for each in [each for each in world.attempts.values() if each.run == "top"]:
        world.report(each.session, each.n, AttemptState.CANCELLED)
    assert world.value("SELECT count(*) FROM blob_ref WHERE owner GLOB 'top*'") == 2
    world.do(DeleteRun(0, "top"))
    assert world.value("SELECT group_concat(hash) FROM blob_ref WHERE owner GLOB 't*'") == "b" * 64


@pytest.mark.parametrize(
    ("first", "limit", "numbers"),
    [(None, 2, [2, 3]), (None, 9, [0, 1, 2, 3]), (0, 2, [0, 1]), (3, 2, [3]), (4, 2, [])],
)
def test_calls_are_listed_from_a_number_on_or_from_the_end(first, limit, numbers):
    world = DynamicWorld(tidy)
    world.submit("tidy", "other")
    world.add(timers(*[9] * 5), "other")
    world.add(timers(*[9] * 4))
    found, total = list_calls(world.queries(), "top", first, limit)
    assert ([each.number for each in found], total) == (numbers, 4)


@pytest.mark.parametrize(
    ("second", "driver", "state", "reason"),
    [
        ("SUCCEEDED", "FAILED", "SUCCEEDED", ""),
        (
            "FAILED",
            "SUCCEEDED",
            "SUCCEEDED",
            "1 of 2 calls succeeded; the workflow handled the rest",
        ),
        ("FAILED", "FAILED", "FAILED", "1 of 2 calls succeeded"),
        ("TIMED_OUT", "FAILED", "FAILED", "1 of 2 calls succeeded"),
    ],
)
def test_a_task_fails_only_if_the_function_did_not_handle_its_failed_calls(
    second, driver, state, reason
):
    world = DynamicWorld(tidy)
    world.add(calls("step", "step"))
    function, *called = world.attempts.values()
    for attempt, end in zip([*called, function], ["SUCCEEDED", second, driver], strict=True):
        world.report(attempt.session, attempt.n, AttemptState(end))
    found = world.queries().tasks("top")[1]
    assert (world.state(), found.state, found.reason) == (driver, state, reason)


@workflow(dynamic=True)
def with_backup():
    try:
        step("main")
    except ValueError:
        step("backup")
    step("publish")
    raise ValueError("the function's own")


@pytest.mark.parametrize(
    ("broken", "call", "handled"),
    [({"main", "publish"}, "step.2", ["step.0"]), ({"main"}, "", ["step.0"])],
)
def test_a_failed_run_tells_its_fatal_call_from_those_it_handled(broken, call, handled):
    BROKEN.update(broken)
    world = DynamicWorld(with_backup)
    world.drive()
    failure = world.queries().run("top").failure
    assert (failure.task, failure.more) == ("with_backup", 0)
    assert failure.call == call
    found, _ = list_calls(world.queries(), "top", None, 9)
    assert [each.name for each in found if each.handled] == handled


def test_a_cancelled_run_has_not_failed_because_of_a_handled_call():
    BROKEN.add("main")
    world = DynamicWorld(with_backup)
    world.script[3] = lambda: world.do(CancelRun(0, "top", "ann"))
    world.drive()
    run = world.queries().run("top")
    assert (run.state, run.counts["FAILED"], run.failure) == ("CANCELLED", 1, None)


def test_a_timer_that_a_retry_reopens_gets_its_whole_duration():
    world = DynamicWorld(tidy)
    world.add(timers(500))
    world.report(world.session, world.driver().n, AttemptState.FAILED)
    world.now += 9_000
    world.retry("top")
    assert page(world).due == world.now + 500
