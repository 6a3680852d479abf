"""Backfills in the ledger, as the leader drives them: one run for each tick, and no others wait."""

from __future__ import annotations

import pytest

from grampus.domain.run import AttemptState
from grampus.domain.workflow import Schedule, Shell, StartWorkflow, Task, Workflow
from grampus.ledger.access.rows import run_authors
from grampus.ledger.actor import NO_STAMP, As
from grampus.ledger.backfills.commands import SteerBackfill
from grampus.ledger.backfills.queries import find_backfills
from grampus.ledger.runs.commands import (
    ApplyWorkflow2,
    CancelRun,
    DeleteWorkflow,
    PauseWorkflow,
    Retain,
    RetryRun,
    encode_command,
    pack_definition,
)
from grampus.ledger.runs.flow_commands import DecideTasks, Decision, NewRun
from grampus.ledger.runs.queries.gate import count_backfill_runs, find_active
from tests.support.worlds.backfill_world import DAY, BackfillWorld, day
from tests.support.worlds.runs_book import refused

FAILED = AttemptState.FAILED


def finish(world: BackfillWorld, *, limit: int = 1_000) -> list[int]:
    """Ends every run that is active, until none is left. Returns the ticks in the order in which
    their runs ended."""
    ended: list[int] = []
    for _ in range(limit):
        world.settle()
        running = world.runs("RUNNING")
        if not running:
            return ended
        for run, tick, _ in running:
            world.end(run)
            ended.append(tick)
    raise AssertionError("the runs do not come to an end")


def test_each_planned_tick_gets_one_run_and_the_oldest_comes_first() -> None:
    world = BackfillWorld()
    id, created = world.start("2026-11-01", "2026-11-05")
    assert created
    world.settle()
    assert [tick for _, tick, _ in world.runs()] == [day("2026-11-01")]
    assert world.show(id).reason == "max_parallel: 1 of 1 active"
    assert finish(world) == [day("2026-11-01") + n * DAY for n in range(5)]
    view = world.show(id)
    assert (view.state, view.succeeded, view.open, view.ended) == ("SUCCEEDED", 5, 0, world.now)


def test_a_backfill_that_is_typed_twice_makes_no_run_twice() -> None:
    world = BackfillWorld()
    first, _ = world.start("2026-11-01", "2026-11-05")
    world.settle()
    assert world.start("2026-11-01", "2026-11-05") == (first, False), "the same is not finished"
    reason = refused(world.start("2026-11-04", "2026-11-09"), "conflict")
    assert f"cancel it: grampus backfill cancel {first}" in reason
    finish(world)
    second, created = world.start("2026-11-01", "2026-11-06")
    assert created
    finish(world)
    assert len(world.runs()) == 6
    view = world.show(second)
    assert (view.passed, view.succeeded) == (5, 1)


def test_only_failed_and_all_choose_other_ticks() -> None:
    world = BackfillWorld()
    world.start("2026-11-02", "2026-11-03")
    for state in (FAILED, AttemptState.SUCCEEDED):
        world.settle()
        world.end(world.runs("RUNNING")[0][0], state)
    failed, _ = world.start("2026-11-01", "2026-11-04", selected="failed")
    assert finish(world) == [day("2026-11-02")]
    assert world.show(failed).passed == 3
    world.start("2026-11-01", "2026-11-04", selected="all")
    assert len(finish(world)) == 4


def test_a_backfill_pauses_itself_after_too_many_failures_and_retries_them() -> None:
    world = BackfillWorld()
    id, _ = world.start("2026-11-01", "2026-11-05", max_failed=2)
    for _ in range(2):
        world.settle()
        world.end(world.runs("RUNNING")[0][0], FAILED)
    world.settle()
    assert world.show(id).state == "PAUSED"
    assert world.show(id).reason == "paused by max_failed: 2 failed"
    assert world.runs("RUNNING") == []
    assert world.steer(id, "retry") == "RUNNING"
    assert finish(world) == [day("2026-11-01") + n * DAY for n in range(5)], "the failed ones first"
    assert world.show(id).state == "SUCCEEDED"
    assert len(world.runs()) == 5, "a retry is a new round of the same run"


def test_a_run_that_was_cancelled_by_hand_is_replaced_by_a_retry() -> None:
    world = BackfillWorld()
    id, _ = world.start("2026-11-01", "2026-11-01")
    world.settle()
    ((run, _, _),) = world.runs()
    world.propose(CancelRun(world.now, run, "ann"))
    assert world.show(id).state == "FAILED", "not every tick has succeeded"
    world.now += 1
    world.steer(id, "retry")
    finish(world)
    assert [state for _, _, state in world.runs()] == ["CANCELLED", "SUCCEEDED"]
    assert world.show(id).state == "SUCCEEDED"


def test_a_run_that_a_user_retries_counts_for_its_backfill() -> None:
    world = BackfillWorld()
    id, _ = world.start("2026-11-01", "2026-11-01")
    world.settle()
    ((run, _, _),) = world.runs()
    world.end(run, FAILED)
    assert world.show(id).state == "FAILED"
    world.propose(RetryRun(world.now, run, "", "ann"))
    assert world.show(id).state == "RUNNING"
    world.end(run)
    assert world.show(id).state == "SUCCEEDED"


def test_a_backfill_over_both_clock_changes_has_the_runs_of_the_schedule() -> None:
    """Interleaving 18, its first part."""
    tz = Schedule(cron="30 2 * * *", tz="Europe/Paris")
    world = BackfillWorld(schedule=tz)
    id, _ = world.start("2026-03-27", "2026-10-27", max_parallel=50)
    ticks = finish(world)
    assert len(set(ticks)) == len(ticks) == 215, "one a day"
    assert world.show(id).succeeded == 215


def test_a_backfill_keeps_its_version_through_pauses_and_leaders() -> None:
    """Interleaving 18, its second part."""
    world = BackfillWorld()
    id, _ = world.start("2026-11-01", "2026-11-09", max_parallel=4)
    # It is paused while its next run is proposed: the ledger refuses the run.
    commands = world.planner.next_commands(world.queries, world.now, world.epoch, id)
    world.steer(id, "pause")
    assert all(refused(world.propose(command), "conflict") for command in commands)
    world.settle()
    assert world.runs() == []
    assert world.show(id).reason == "paused by ann"
    world.lead()
    world.publish(description="new")
    world.steer(id, "resume")
    world.settle()
    assert len(world.runs("RUNNING")) == 4
    assert {run.version for run in world.queries.runs(9)} == {1}
    world.lead()
    assert world.steer(id, "cancel") == "CANCELLED"
    world.settle()
    assert [state for _, _, state in world.runs()] == ["CANCELLED"] * 4
    assert world.show(id).reason == "cancelled by ann"


def test_an_old_leader_and_a_new_one_start_one_run() -> None:
    world = BackfillWorld()
    id, _ = world.start("2026-11-01", "2026-11-09", max_parallel=2)
    old = world.planner.next_commands(world.queries, world.now, world.epoch, id)
    world.lead()
    assert refused(world.propose(old[0]), "stale-epoch")
    new = world.planner.next_commands(world.queries, world.now, world.epoch, id)
    assert world.propose(new[0]) == "run"
    assert refused(world.propose(new[0]), "conflict")
    world.settle()
    assert len(world.runs()) == 2


@pytest.mark.rotates("overlap")
@pytest.mark.parametrize("overlap", ["skip", "queue", "cancel_old", "allow"])
@pytest.mark.parametrize("own", ["skip", "queue", "cancel_old"])
def test_the_nightly_run_is_next_whatever_a_backfill_does(overlap: str, own: str) -> None:
    """Interleaving 19. `own` is the overlap policy of the workflow itself."""
    schedule = Schedule(cron="0 0 * * *", overlap=overlap)  # type: ignore[arg-type]
    world = BackfillWorld(schedule=schedule, max_active_runs=1, overlap=own)
    id, _ = world.start("2026-11-01", "2026-11-20", max_parallel=4)
    for night in ("2026-12-02", "2026-12-03"):
        world.settle()
        ((busy, _, _),) = world.runs("RUNNING")
        world.lead()
        world.pass_to(night)
        tick = day(night)
        ((nightly, queued, _),) = world.runs("QUEUED")
        assert queued == tick
        assert world.runs("RUNNING")[0][0] == busy, "the run of the backfill goes on"
        assert world.show(id).reason == f"run {nightly} is queued and comes first"
        world.end(busy)
        world.settle()
        ((next_, _, _),) = world.runs("RUNNING")
        assert next_ == nightly, "it is next"
        world.end(nightly)
    finish(world)
    assert {state for _, _, state in world.runs()} == {"SUCCEEDED"}
    assert len(world.runs()) == 20 + 2
    assert [tick.outcome for tick in world.queries.ticks("load", 9)] == ["run", "run"]


@pytest.mark.parametrize("overlap", ["skip", "queue", "cancel_old", "allow"])
def test_the_nightly_run_starts_at_once_beside_a_backfill_if_there_is_room(overlap: str) -> None:
    schedule = Schedule(cron="0 0 * * *", overlap=overlap)  # type: ignore[arg-type]
    world = BackfillWorld(schedule=schedule)
    world.start("2026-11-01", "2026-11-30", max_parallel=4)
    world.settle()
    world.pass_to("2026-12-02")
    assert len(world.runs("RUNNING")) == 5
    assert day("2026-12-02") in [tick for _, tick, _ in world.runs("RUNNING")]


def test_a_planned_tick_and_a_backfill_of_it_are_two_runs() -> None:
    """Interleaving 20."""
    world = BackfillWorld()
    world.now = day("2026-12-02") - 1
    tomorrow = day("2026-12-02")
    id, _ = world.start("2026-12-02", "2026-12-02")
    world.settle()
    world.pass_to("2026-12-02")
    runs = world.runs("RUNNING")
    assert [tick for _, tick, _ in runs] == [tomorrow, tomorrow]
    world.end(runs[0][0])
    rows = "SELECT name, tick, follows FROM data"
    assert world.ledger.database.query(rows) == [("load", tomorrow, 0)]
    world.end(runs[1][0])
    assert world.ledger.database.query(rows) == [("load", tomorrow, 1)], (
        "a planned run: others follow"
    )
    later, _ = world.start("2026-12-02", "2026-12-02")
    assert finish(world) == []
    assert (world.show(later).state, world.show(later).passed) == ("SUCCEEDED", 1)
    assert world.show(id).succeeded == 1


def test_a_finished_backfill_is_deleted_after_its_runs() -> None:
    world = BackfillWorld()
    id, _ = world.start("2026-11-01", "2026-11-02")
    finish(world)
    world.now += 1
    world.propose(Retain(world.now, world.now, 1))
    ((run, _, _),) = world.runs()
    world.propose(RetryRun(world.now, run, "a", "ann"))
    assert world.show(id).state == "RUNNING", "a run that is left can be retried"
    world.end(run)
    world.now += 1
    world.propose(Retain(world.now, world.now, 1))
    assert find_backfills(world.queries, id) == []
    assert world.ledger.database.query("SELECT * FROM backfill_tick") == []


def test_a_workflow_stays_until_its_backfill_has_ended() -> None:
    world = BackfillWorld()
    id, _ = world.start("2026-11-01", "2026-11-02")
    assert id in refused(world.propose(DeleteWorkflow(world.now, "load")), "conflict")
    world.steer(id, "cancel")
    assert world.propose(DeleteWorkflow(world.now, "load")) == "deleted"


def test_a_backfill_of_a_paused_workflow_waits() -> None:
    world = BackfillWorld()
    world.propose(PauseWorkflow(world.now, "load", True))
    id, _ = world.start("2026-11-01", "2026-11-02")
    world.settle()
    assert world.runs() == []
    assert world.show(id).reason == "workflow load is paused"


def test_one_of_several_schedules_has_its_own_ticks() -> None:
    daily = {name: Schedule(cron="0 0 * * *") for name in ("eu", "us")}
    world = BackfillWorld(schedule=None, schedules=daily)
    for schedule, count in (("load/eu", 2), ("load/us", 2), ("load/eu", 0)):
        id, _ = world.start("2026-11-01", "2026-11-02", schedule)
        assert len(finish(world)) == count
        assert world.show(id).state == "SUCCEEDED"
    names = world.ledger.database.query("SELECT name, ticks FROM data_name ORDER BY name")
    assert names == [("load", 2), ("load:eu", 2), ("load:us", 2)]


def test_what_the_runs_of_a_backfill_start_belongs_to_it() -> None:
    """So a planned run of that workflow is neither skipped nor does it cancel them."""
    world = BackfillWorld(tasks=(Task("clean", StartWorkflow("clean")),))
    clean = Workflow("clean", (Task("a", Shell("true")),))
    world.propose(ApplyWorkflow2(world.now, "clean", 4, pack_definition(clean.content())))
    world.start("2026-11-01", "2026-11-02")
    world.settle()
    db = world.ledger.database
    ((run, opened),) = db.query("SELECT run, opened FROM work")
    decision = Decision(run, 0, opened, "go", start=NewRun(1, b"{}"))
    assert world.propose(DecideTasks(world.now, world.epoch, (decision,))) == [True]
    assert len(find_active(db, "clean", "", 5, alone=False)) == 1
    assert find_active(db, "clean", "", 5, alone=True) == []
    assert count_backfill_runs(db, "clean") == 1


def test_a_backfill_of_a_deleted_workflow_is_not_retried() -> None:
    world = BackfillWorld()
    id, _ = world.start("2026-11-01", "2026-11-01")
    world.settle()
    world.end(world.runs()[0][0], FAILED)
    assert world.propose(DeleteWorkflow(world.now, "load")) == "deleted"
    reason = refused(world.steer(id, "retry"), "conflict")
    assert reason == "workflow load was deleted: apply it first"


@pytest.mark.parametrize("is_cancelled", [False, True])
def test_whoever_retries_a_backfill_counts_as_a_starter_of_its_runs(is_cancelled: bool) -> None:
    world = BackfillWorld()
    id, _ = world.start("2026-11-01", "2026-11-01")
    world.settle()
    ((first, _, _),) = world.runs()
    if is_cancelled:
        world.propose(CancelRun(world.now, first, "ann"))
    else:
        world.end(first, FAILED)
    world.settle()
    retry = encode_command(SteerBackfill(world.now, id, "retry", "ben"))
    world.propose(As(world.now, "ben", "ben", "", NO_STAMP, "", "steerBackfill", id, retry))
    world.settle()
    ((again, _, _),) = world.runs("RUNNING")
    assert (again != first) == is_cancelled
    assert run_authors(world.ledger.database, again) == [("ben", "ben", "")]


@pytest.mark.parametrize("selected", ["missing", "all"])
def test_a_retry_leaves_out_ticks_that_have_succeeded_since(selected) -> None:
    world = BackfillWorld()
    if selected == "all":  # A success from before the backfill doesn't count.
        world.start("2026-11-01", "2026-11-03")
        finish(world)
    old, _ = world.start("2026-11-01", "2026-11-03", selected=selected)
    for _ in range(3):
        world.settle()
        world.end(world.runs("RUNNING")[0][0], FAILED)
    world.now += 1
    world.start("2026-11-02", "2026-11-03", selected="all")
    finish(world)
    world.steer(old, "retry")
    assert finish(world) == [day("2026-11-01")]
    view = world.show(old)
    assert (view.state, view.succeeded, view.failed) == ("SUCCEEDED", 3, 0)
