"""A period waits for all of its runs, unless only the newest counts."""

import pytest

from grampus.domain.validation.workflow import finish
from grampus.domain.workflow import Param, Schedule, Shell, StartWorkflow, Task, Workflow
from grampus.ledger.runs.commands import CancelRun, DeleteRun
from tests.support.worlds.coverage_world import CATCHING_UP, Loads
from tests.support.worlds.waiting_world import LOAD, waiting

TWICE = Schedule("0 6,18 * * *", tz="Europe/Paris", overlap="allow")


@pytest.fixture
def world(monkeypatch):
    return Loads(monkeypatch)


def report(world, tick=None, after="load", day="11-03", **more):
    more = {"period": "yesterday"} | more
    world.add("report", None, *waiting(after, tick, **more))
    return world.run_for("report", f"{day} 07:00")


def obstacle(world, **more):
    """Returns why a new wait doesn't succeed, or ""."""
    state, reason = world.ready(report(world, **more))
    return "" if state == "SUCCEEDED" else reason


def fail_morning(world, *tasks):
    world.add("load", TWICE, *tasks)
    world.fail(failed := world.by_hand("2026-11-02T06:00"))
    world.end_run(world.by_hand("2026-11-02T18:00"))
    return failed


@pytest.mark.parametrize("after", ["load", "load/load"])
@pytest.mark.parametrize("repair", ["retry", "again", "accept"])
def test_a_failed_tick_counts_until_it_is_repaired(world, after, repair):
    failed = fail_morning(world)
    assert f"grampus run retry {failed}" in obstacle(world, after=after)
    assert not obstacle(world, after=after, newest=True)
    patient = report(world, "all", after)
    assert failed in world.ready(patient)[1]
    if repair == "retry":
        world.retry(failed)
        assert f"{failed} is RUNNING" in obstacle(world, after=after)
    elif repair == "again":
        world.by_hand("2026-11-02T06:00")
    else:
        world.accept("load", "2026-11-02", "2026-11-02")
    world.finish()
    assert world.state(patient) == "SUCCEEDED"
    assert not obstacle(world, after=after)


def test_a_failure_outlasts_its_run(world):
    failed = fail_morning(world)
    report(world)
    world.do(DeleteRun(world.now, failed))
    assert "run start load --tick 2026-11-02T05:00:00+00:00)" in obstacle(world)


def test_a_tick_that_has_caught_up_is_a_repair(world):
    fail_morning(world, CATCHING_UP)
    world.run("load", "11-03 06:00")
    assert not obstacle(world)
    assert not obstacle(world, tick="all")


def test_only_the_awaited_task_counts(world):
    world.add("load", TWICE, LOAD, Task("mail", Shell("x"), after=("load",)))
    world.on_attempt = lambda workflow, tick, task: task != "mail"
    world.run("load", "11-02 06:00", "11-02 18:00")
    assert not obstacle(world, after="load/load")


@pytest.mark.parametrize("by", ["ann", "overlap: x is newer"])
def test_a_cancelled_run_counts_unless_overlap_has_replaced_it(world, by):
    world.add("load", TWICE)
    world.do(CancelRun(world.now, world.by_hand("2026-11-02T06:00"), by))
    world.run("load", "11-02 18:00")
    assert bool(obstacle(world)) == (by == "ann")


def test_an_allowed_missing_tick_does_not_excuse_a_failed_run(world):
    world.add("load", TWICE, params=(Param("region", default="eu"),))
    world.fail(failed := world.by_hand(params={"region": "us"}))
    world.run("load", "11-20 18:00")
    state, reason = world.ready(report(world, "all", day="11-21", allow_missing=True))
    assert state != "SUCCEEDED"
    assert failed in reason


def test_all_waits_for_a_planned_tick_without_a_run(world):
    world.add("load", TWICE)
    world.run("load", "11-02 18:00")
    run = report(world, "all")
    assert "06:00 Europe/Paris, which has no run" in world.ready(run)[1]
    assert not obstacle(world, tick="all", allow_missing=True)
    world.run("load", "11-02 06:00")
    assert world.state(run) == "SUCCEEDED"


@pytest.mark.parametrize("repair", ["retry", "again"])
def test_one_call_of_a_sub_workflow_does_not_repair_another(world, repair):
    world.add("load")
    calls = (Task(name, StartWorkflow("load")) for name in ("eu", "us"))
    world.add("parent", None, *calls, on_failure="continue")
    parent = world.run_for("parent", "11-02 06:00")
    eu, us = (run.id for run in world.of("load"))
    world.fail(eu)
    world.end_run(us)
    world.run("parent", "11-02 18:00")
    assert eu in obstacle(world)
    patient = report(world, "all")
    assert eu in world.ready(patient)[1]
    if repair == "retry":
        world.retry(parent)
    else:
        world.run_for("parent", "11-02 06:00")
    world.finish()
    assert world.state(patient) == "SUCCEEDED"
    assert not obstacle(world)


def test_all_waits_for_a_parent_between_two_calls(world):
    world.add("load")
    world.add("middle", None, Task("call", StartWorkflow("load")))
    first, second = StartWorkflow("middle"), Task("us", StartWorkflow("middle"), after=("load",))
    world.add("parent", None, Task("eu", first), LOAD, second)
    parent = world.run_for("parent", "11-02 06:00")
    world.end_run(world.last())
    run = report(world, "all")
    assert world.ready(run)[1].endswith(f"run {parent}, which may still start load")
    world.finish()
    assert world.state(run) == "SUCCEEDED"


def test_a_run_without_a_tick_is_repaired_by_one_with_its_params(world):
    world.add("load", params=(Param("region"),))
    world.end_run(world.by_hand(params={"region": "eu"}))
    world.fail(failed := world.by_hand(params={"region": "eu"}))
    world.end_run(world.by_hand(params={"region": "us"}))
    assert failed in obstacle(world, day="11-21")
    world.end_run(world.by_hand(params={"region": "eu"}))
    assert not obstacle(world, day="11-21")


def test_both_options_exclude_each_other():
    for option in ({"tick": "all"}, {"newest": True}):
        flow = Workflow("w", waiting("load", period="today", **option))
        assert finish(flow)[1] == []
    for others in ({}, {"tick": "all", "period": "today"}):
        (problem,) = finish(Workflow("w", waiting("load", newest=True, **others)))[1]
        assert problem.field.endswith("wait.newest")


def skip_noon(world, task):
    world.add("load", Schedule("0 6,12,18 21 * *", tz="Europe/Paris", overlap="skip"), task)
    for time in ("13:00", "19:00"):
        world.until(f"11-21 {time}")
        world.finish()


def test_a_skipped_tick_counts_until_it_has_run(world):
    skip_noon(world, Task("load", Shell("load {{ tick.end }}")))
    assert "--from 2026-11-21T12:00 --to 2026-11-21T12:00)" in obstacle(world, day="11-22")
    assert not obstacle(world, day="11-22", allow_missing=True)
    assert not obstacle(world, day="11-22", newest=True)
    world.run("load", "11-21 12:00")
    assert not obstacle(world, day="11-22")


@pytest.mark.parametrize("tick", [None, "all"])
def test_a_later_tick_can_load_a_skipped_one(world, tick):
    skip_noon(world, CATCHING_UP)
    world.run("load", "12-21 06:00")
    assert not obstacle(world, day="11-22", tick=tick)


@pytest.mark.parametrize("on_failure", ["stop", "continue"])
@pytest.mark.parametrize("repair", ["retry", "again", "accept"])
def test_a_parent_counts_if_it_fails_before_its_call(world, repair, on_failure):
    world.add("load")
    call = Task("call", StartWorkflow("load"), after=("load",))
    mail = Task("mail", Shell("x"), after=("call",))
    world.add(
        "parent", Schedule("0 6 * * *", tz="Europe/Paris"), LOAD, call, mail, on_failure=on_failure
    )
    world.fail(parent := world.run_for("parent", "11-02 06:00"))
    world.on_attempt = lambda workflow, tick, task: task != "mail"
    world.run("parent", "11-02 18:00")
    assert f"grampus run retry {parent}" in obstacle(world)
    patient = report(world, "all")
    assert parent in world.ready(patient)[1]
    if repair == "retry":
        world.retry(parent)
    elif repair == "accept":
        world.accept("parent", "2026-11-02", "2026-11-02")
    else:
        world.run_for("parent", "11-02 06:00")
    world.finish()
    assert world.state(patient) == "SUCCEEDED"
    assert not obstacle(world)
