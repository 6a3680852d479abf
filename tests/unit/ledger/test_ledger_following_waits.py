"""A wait for another workflow passes only for a tick that has succeeded, or says why else."""

from __future__ import annotations

import pytest

from grampus.domain.workflow import Schedule
from grampus.ledger.runs.commands import DeleteRun, DeleteWorkflow, PauseSchedule, Retain
from tests.support.worlds.waiting_world import Waiting, at, waiting

PASSED = ("SUCCEEDED", "")
FIRST = ("SUCCEEDED", "did not wait: load is at its first tick")

ACCEPT = ". If it was done elsewhere, add --accept"


def pair(schedule=None, *wait, **more) -> Waiting:
    """`report` waits for `load`, and is started by hand."""
    world = Waiting()
    world.add("load", schedule or at(2))
    world.add("report", at(4, end="2026-11-19"), *waiting(*(wait or ["load"]), **more))
    return world


def test_a_backfill_waits_for_days_before_the_other_workflow_and_names_the_command() -> None:
    world = pair()
    world.backfill("report", "11-01", "11-03")
    (run,) = world.of("report")
    assert world.ready(run.id) == (
        "WAITING",
        "for load of 2026-11-01 02:00, which has no run (to run it: grampus backfill start load"
        " --from 2026-11-01 --to 2026-11-03)" + ACCEPT,
    )
    world.backfill("load", "11-01", "11-03")
    assert world.ready(run.id)[0] == "WAITING"
    world.end("load")
    assert world.ready(run.id) == PASSED


def test_the_advice_for_a_gap_does_not_repeat_the_days_that_have_succeeded() -> None:
    world = pair()
    for name in ("load", "report"):
        world.backfill(name, "11-01", "11-01" if name == "load" else "11-03")
        world.end(name)
    (run,) = [each for each in world.of("report") if each.state == "RUNNING"]
    assert world.ready(run.id)[1].endswith("load --from 2026-11-01 --to 2026-11-03)" + ACCEPT)


def test_allow_missing_passes_without_a_run_but_not_with_a_failed_or_coming_one() -> None:
    world = pair(allow_missing=True)
    assert world.ready(world.run_for("report", "11-01 04:00")) == (
        "SUCCEEDED", "did not wait (allow_missing): load of 2026-11-01 02:00 has no run",
    )  # fmt: skip
    assert world.ready(world.run_for("report", "11-21 04:00"))[0] == "WAITING"
    id = world.backfill("load", "11-05", "11-08")
    assert f"which {id} has not started" in world.ready(world.run_for("report", "11-07 04:00"))[1]
    failed = world.of("load")[0].id
    world.fail(failed)
    state, reason = world.ready(world.run_for("report", "11-05 04:00"))
    assert state == "WAITING"
    assert f"grampus run retry {failed}" in reason


@pytest.mark.parametrize(
    ("schedule", "moved", "reason"),
    [
        (at(2, not_on=("2026-11-22", "2026-11-23")), None, "that day is in `not_on`"),
        (at(2, end="2026-11-21"), None, "its schedule has ended"),
        (at(2, end="2026-11-21"), "previous", "its schedule has ended"),
        (at(2, start="2026-12-01"), None, "its schedule starts later"),
        (at(2, start="2026-12-01"), "previous", "its schedule starts later"),
    ],
)
@pytest.mark.parametrize("allowed", [False, True])
def test_an_older_success_does_not_stand_for_a_day_without_a_tick(
    schedule, moved, reason, allowed
) -> None:
    world = pair(schedule, "load", moved, allow_missing=allowed)
    world.until("11-23 12:00")
    for run in world.of("load"):
        world.end_run(run.id)
    state, text = world.ready(world.run_for("report", "11-23 04:00"))
    assert state == ("SUCCEEDED" if allowed else "FAILED")
    assert reason in text
    assert "allow_missing" in text


def test_a_weekly_success_stands_for_the_days_after_it() -> None:
    world = pair(Schedule("0 2 * * 6", tz="Europe/Paris"))
    world.until("11-23 12:00")
    world.end("load")
    assert world.ready(world.run_for("report", "11-23 04:00")) == PASSED


def test_a_paused_tick_fails_the_wait_until_a_backfill_has_run_it() -> None:
    world = pair(Schedule("0 * * * *", tz="Europe/Paris"))
    world.do(PauseSchedule(world.now, "load", True, "ann"))
    world.until("11-20 15:00")
    assert world.ready(world.run_for("report", "11-20 14:30")) == (
        "FAILED",
        "load of 2026-11-20 14:00 never comes: schedule paused by ann (to run it: grampus backfill"
        " start load --from 2026-11-20T14:00 --to 2026-11-20T14:00)" + ACCEPT,
    )


@pytest.mark.parametrize("target", ["load", "load/load"])
def test_a_failure_that_retention_has_deleted_does_not_pass(target) -> None:
    world = pair(None, target)
    world.until("11-21 12:00")
    world.fail(world.of("load")[0].id)
    world.do(Retain(world.now, world.now + 1, 100, None))
    assert world.of("load") == []
    assert world.ready(world.run_for("report", "11-21 04:00"))[0] == "WAITING"


@pytest.mark.parametrize("target", ["load", "load/load"])
def test_each_schedule_with_the_tick_has_to_succeed(target) -> None:
    world = pair({"eu": at(2), "us": at(2)}, target)
    world.backfill("load/eu", "11-01", "11-01")
    world.end("load")
    run = world.run_for("report", "11-01 04:00")
    assert "grampus backfill start load/us --from 2026-11-01" in world.ready(run)[1]
    world.do(DeleteRun(world.now, world.of("load")[0].id))
    assert world.ready(run)[0] == "WAITING"
    world.backfill("load/us", "11-01", "11-01")
    world.end("load")
    assert world.ready(run) == PASSED


@pytest.mark.parametrize("hour", [1, 3, 5])
def test_after_a_change_of_the_schedule_the_tick_that_was_planned_counts(hour) -> None:
    world = pair()
    world.until("11-22 12:00")
    first, second = world.of("load")
    world.end_run(first.id)
    world.fail(second.id)
    world.add("load", at(hour))
    assert world.ready(world.run_for("report", "11-21 04:00")) == PASSED
    state, reason = world.ready(world.run_for("report", "11-22 04:00"))
    assert state == "WAITING"
    assert f"FAILED in run {second.id}" in reason


def test_a_workflow_that_was_deleted_begins_without_successes() -> None:
    world = pair()
    world.until("11-21 12:00")
    world.end("load")
    world.do(DeleteWorkflow(world.now, "load"))
    world.add("load", at(2))
    run = world.run_for("report", "11-21 04:00")
    assert "which has no run" in world.ready(run)[1]
    world.backfill("load", "11-21", "11-21")
    world.end("load")
    assert world.ready(run) == PASSED


@pytest.mark.parametrize("start", [None, "2026-11-01", "2026-11-21"])
def test_previous_passes_at_the_first_tick_only(start) -> None:
    world = Waiting()
    world.add("load", at(2, start=start), *waiting("load", "previous"))
    world.until("11-22 12:00")
    first, second = world.of("load")
    assert world.ready(first.id) == FIRST
    assert world.ready(second.id)[0] == "WAITING"
    world.end_run(first.id)
    assert world.ready(second.id) == PASSED
    # A run that is started between two ticks follows the earlier one, which has not ended.
    assert second.id in world.ready(world.run_for("load", "11-22 11:00"))[1]


def test_previous_begins_with_the_oldest_tick_of_a_backfill_and_accepts_no_gap() -> None:
    world = Waiting()
    world.add("load", at(2), *waiting("load", "previous"))
    world.backfill("load", "11-01", "11-02")
    world.end("load")
    world.end("load")
    assert [world.ready(run.id) for run in world.of("load")] == [FIRST, PASSED]
    reason = world.ready(world.run_for("load", "11-10 02:00"))[1]
    assert "--from 2026-11-03 --to 2026-11-09" in reason


@pytest.mark.parametrize("target", ["load", "load/load"])
def test_the_command_for_a_gap_in_a_chain_begins_where_nothing_has_to_wait(target) -> None:
    world = Waiting()
    world.add("load", at(2, start="2026-11-01"), *waiting(target, "previous"))
    run = world.run_for("load", "11-04 02:00")
    assert "--from 2026-11-01 --to 2026-11-03" in world.ready(run)[1]
    world.backfill("load", "11-01", "11-03")
    for _ in range(3):
        world.end_run(world.of("load")[-1].id)
    assert world.ready(run) == PASSED
    assert "--from 2026-11-04" in world.ready(world.run_for("load", "11-09 02:00"))[1]


def test_a_workflow_without_ticks_cannot_be_awaited() -> None:
    world = Waiting()
    world.add("load")
    world.add("report", at(4), *waiting("load"))
    state, reason = world.ready(world.run_for("report", "11-01 04:00"))
    assert (state, "give it a schedule" in reason) == ("FAILED", True)


def test_previous_follows_the_last_run_of_the_earlier_schedule() -> None:
    world = Waiting()
    world.add("load", at(2), *waiting("load", "previous"))
    world.until("11-21 12:00")
    world.add("load", at(6), *waiting("load", "previous"))
    world.until("11-22 12:00")
    first, second = world.of("load")
    assert first.id in world.ready(second.id)[1]
    world.end_run(first.id)
    assert world.ready(second.id) == PASSED


def test_previous_of_another_workflow_passes_at_its_first_tick_and_not_before() -> None:
    world = pair(None, "load", "previous")
    world.until("11-21 12:00")
    assert world.ready(world.run_for("report", "11-21 04:00")) == FIRST
    assert world.ready(world.run_for("report", "11-20 04:00"))[0] == "WAITING"
