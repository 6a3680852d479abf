"""Who is late, and what is said about it: deadlines as the leader and the ledger decide them."""

from __future__ import annotations

import pytest

from grampus.domain.run import AttemptState
from grampus.domain.workflow import Deadline, Schedule, Shell, Task, Workflow
from grampus.ledger.runs.commands import (
    CancelRun,
    DeleteRun,
    DeleteWorkflow,
    PauseRun,
    PauseSchedule,
    PauseWorkflow,
    Refusal,
    ReportAttempt,
    Retain,
    RetryRun,
    SubmitTrial,
    pack_definition,
)
from grampus.ledger.runs.queries.measures import read_measures
from grampus.scheduler.core.deadlines import GRACE_MS, decide
from grampus.scheduler.core.waiting_reasons.explain import explain
from grampus.scheduler.starts.tick_calendar import TickCalendar
from tests.support.worlds.deadline_world import DAY, HOUR, MINUTE, SECOND, DeadlineWorld, ms


def night(deadline: Deadline = Deadline("06:30")) -> DeadlineWorld:  # noqa: B008
    """Returns the world at 02:00, when the run of the night has begun."""
    world = DeadlineWorld()
    world.publish(deadline)
    world.go("2026-11-21 02:00")
    assert len(world.attempts) == 1
    return world


def test_a_run_that_is_done_in_time_is_reported_to_nobody() -> None:
    world = night()
    world.finish()
    world.finish()
    world.go("2026-11-21 12:00")
    assert world.alerts() == []
    assert world.answers[-1] == "done"


def test_a_run_that_still_runs_is_late_once() -> None:
    world = night()
    world.finish()
    world.go("2026-11-21 12:00")
    assert world.alerts() == ["not done by 06:30: RUNNING since 02:00, at load"]


def test_a_run_that_failed_is_late_with_its_error() -> None:
    world = night()
    world.go("2026-11-21 02:14")
    world.finish(AttemptState.FAILED, error="no such table: orders")
    world.go("2026-11-21 12:00")
    (text,) = world.alerts()
    assert text == "not done by 06:30: FAILED at 02:14, pull: no such table: orders"


@pytest.mark.parametrize("by_hand", ["retry", "start"])
def test_a_failed_tick_that_was_run_again_by_hand_is_not_late(by_hand: str) -> None:
    world = night()
    world.finish(AttemptState.FAILED)
    world.go("2026-11-21 06:00")
    if by_hand == "retry":
        run = world.ledger.database.value("SELECT id FROM run")
        world.propose(RetryRun(world.now, run, "", "anna"))
        world.turn()
    else:
        world.start("again")
    world.finish()
    world.finish()
    world.go("2026-11-21 12:00")
    assert world.alerts() == []


def test_what_did_not_run_is_late() -> None:
    world = DeadlineWorld()
    world.publish()
    world.propose(PauseSchedule(world.now, "etl", True, "anna"))
    world.publish(name="other")
    world.propose(PauseWorkflow(world.now, "other", True))
    world.go("2026-11-21 12:00")
    assert world.alerts() == [
        "not done by 06:30: no run for 02:00, schedule paused by anna",
        "not done by 06:30: no run for 02:00, workflow other is paused",
    ]


def test_a_run_that_was_paused_or_cancelled_is_late() -> None:
    world = night()
    run = world.ledger.database.value("SELECT id FROM run")
    world.propose(PauseRun(world.now, run, "anna"))
    world.go("2026-11-21 12:00")
    world.propose(CancelRun(world.now, run, "anna"))
    world.turn()
    world.go("2026-11-22 02:00")
    run = world.ledger.database.value("SELECT id FROM run WHERE state = 'RUNNING'")
    world.propose(CancelRun(world.now, run, "anna"))
    world.turn()
    world.go("2026-11-22 12:00")
    assert world.alerts() == [
        "not done by 06:30: PAUSED since 02:00, paused by anna, at pull",
        "not done by 06:30: CANCELLED at 02:00: cancelled by anna",
    ]


@pytest.mark.parametrize("schedule", [None, Schedule(event="hook/orders")])
def test_a_workflow_without_ticks_has_to_run_between_two_moments(schedule: Schedule | None) -> None:
    world = DeadlineWorld()
    world.publish(Deadline("06:30", tz="Europe/Paris"), schedule)
    # Published in the middle of a day: this one does not count.
    world.go("2026-11-21 12:00")
    assert world.answers[-1] == "open"
    world.start("r1")
    world.finish()
    world.finish()
    world.go("2026-11-22 12:00")
    assert (world.answers[-1], world.alerts()) == ("done", [])
    world.go("2026-11-23 12:00")
    assert world.alerts() == ["not done by 06:30: did not run at all"]


def test_retention_forgets_no_success() -> None:
    world = night()
    world.finish()
    world.finish()
    world.go("2026-11-21 05:00")
    (deleted,) = world.propose(Retain(world.now, world.now - HOUR, 100))
    assert len(deleted) == 1
    world.go("2026-11-21 12:00")
    assert (world.answers[-1], world.alerts()) == ("done", [])


def test_retention_forgets_no_failure() -> None:
    world = night()
    world.finish(AttemptState.FAILED)
    world.go("2026-11-21 05:00")
    world.propose(Retain(world.now, world.now - HOUR, 100))
    world.go("2026-11-21 12:00")
    assert len(world.alerts()) == 1


def test_a_weekly_run_counts_until_the_next_one() -> None:
    world = DeadlineWorld("2026-11-20 12:00")
    world.publish(schedule=Schedule("0 2 * * 6", tz="Europe/Paris"))
    world.go("2026-11-21 02:00")
    world.finish()
    world.finish()
    world.propose(DeleteRun(world.now, world.ledger.database.value("SELECT id FROM run")))
    world.go("2026-11-28 12:00", HOUR)
    assert world.alerts() == ["not done by 06:30: RUNNING since 02:00, at pull"]


def test_a_deadline_counts_from_its_first_day_on() -> None:
    world = DeadlineWorld()
    world.publish(None)
    world.go("2026-11-21 02:00")
    world.finish()
    world.finish()
    world.go("2026-11-21 05:00")
    world.publish()
    world.go("2026-11-21 12:00")
    assert (world.answers[-1], world.alerts()) == ("done", [])
    # Also for a run that had failed before.
    world = DeadlineWorld()
    world.publish(None)
    world.go("2026-11-21 02:00")
    world.finish(AttemptState.FAILED)
    world.go("2026-11-21 05:00")
    world.publish()
    world.go("2026-11-21 12:00")
    assert len(world.alerts()) == 1


def test_a_new_version_neither_hides_nor_repeats_a_deadline() -> None:
    world = night()
    world.go("2026-11-21 05:00")
    world.publish(tasks=("pull", "load", "check"))
    world.go("2026-11-21 06:29")
    world.publish(tasks=("pull", "load"))
    world.go("2026-11-21 06:45")
    world.publish(tasks=("pull", "load", "mail"))
    world.go("2026-11-21 12:00")
    assert len(world.alerts()) == 1


def test_a_changed_schedule_expects_no_run_from_before_the_change() -> None:
    world = night()
    world.finish()
    world.finish()
    world.go("2026-11-21 05:00")
    world.publish(schedule=Schedule("0 4 * * *", tz="Europe/Paris"))
    world.go("2026-11-21 12:00")
    assert world.alerts() == []


def test_without_its_deadline_a_workflow_is_never_late() -> None:
    world = night()
    world.publish(None)
    world.go("2026-11-21 12:00")
    assert world.alerts() == []
    world.publish(name="gone")
    world.propose(DeleteWorkflow(world.now, "gone"))
    world.go("2026-11-22 12:00")
    assert world.alerts() == []


# -- clocks and outages ---------------------------------------------------------------------------


@pytest.mark.parametrize(
    ("start", "by", "tick", "end", "late"),
    [
        # 02:30 does not exist on this day. The tick and the deadline are at the jump or after it.
        ("2026-03-28 12:00", "02:45", "30 1 * * *", "2026-03-29 12:00", "not done by 03:00"),
        # 02:45 comes twice: the first one counts.
        ("2026-10-24 12:00", "02:45", "30 2 * * *", "2026-10-25 12:00", "not done by 02:45"),
        ("2026-10-24 12:00", "06:30", "30 2 * * *", "2026-10-25 12:00", "not done by 06:30"),
    ],
)
def test_deadlines_when_the_clocks_are_changed(
    start: str, by: str, tick: str, end: str, late: str
) -> None:
    world = DeadlineWorld(start)
    world.publish(Deadline(by), Schedule(tick, tz="Europe/Paris"))
    world.go(end)
    (text,) = world.alerts()
    assert text.startswith(f"{late}: RUNNING since")


def test_a_clock_that_was_far_ahead_or_goes_back_a_little() -> None:
    world = night()
    world.finish()
    world.finish()
    world.go(ms("2026-11-21 06:30") + GRACE_MS)
    moment = world.ledger.database.value("SELECT moment FROM deadline")
    assert moment == ms("2026-11-22 06:30")
    world.now -= MINUTE
    world.work()
    assert world.ledger.database.value("SELECT moment FROM deadline") == moment
    # A clock that is a month ahead is believed for a while, then it is corrected.
    world.now += 30 * DAY
    world.work()
    told = len(world.alerts())
    world.now -= 30 * DAY
    world.work()
    assert world.ledger.database.value("SELECT moment FROM deadline") == ms("2026-11-21 06:30")
    world.go("2026-11-21 12:00")
    assert world.ledger.database.value("SELECT moment FROM deadline") == moment
    assert len(world.alerts()) == told


def test_all_servers_down_at_the_deadline() -> None:
    """What was due is judged by the end of the run, which its worker could not report."""
    for ended, texts in (
        ("06:20", []),
        ("06:41", ["not done by 06:30: succeeded at 06:41"]),
    ):
        world = night()
        world.finish()
        world.is_down = True
        world.go("2026-11-21 08:00")
        world.is_down = False
        world.lead()
        world.finish(when=ms(f"2026-11-21 {ended}"))
        world.work()
        assert world.alerts() == texts


def test_a_long_outage_gives_two_alerts() -> None:
    world = DeadlineWorld()
    world.publish()
    world.work()
    world.is_down = True
    world.go("2026-11-25 12:00")
    world.is_down = False
    world.lead()
    world.work()
    first, last = world.alerts()
    assert first == "not done by 06:30: no run for 02:00, too late"
    assert last == "not done by 06:30: RUNNING since 12:00, at pull"


def test_a_success_in_the_entry_in_which_the_deadline_passes() -> None:
    for is_first in (True, False):
        for ended, answer in ((0, "done"), (1, "late")):
            world = night()
            world.finish()
            moment = ms("2026-11-21 06:30")
            world.now = moment + GRACE_MS
            session, n = next(iter(world.attempts))
            report = ReportAttempt(
                world.now, session, n, AttemptState.SUCCEEDED, moment + ended, 0, "", (), None, 0, 0
            )
            (due,) = decide(world.epoch, world.now, world.known(), TickCalendar()).commands
            entry = (report, due) if is_first else (due, report)
            answers = world.propose(*entry)
            # Reported after the grace, an end in time comes too late: nobody could know it.
            assert answers[entry.index(due)] == (answer if is_first else "late")


def test_a_leader_change_just_before_and_after() -> None:
    world = night()
    old = world.epoch
    world.now = ms("2026-11-21 06:30") + GRACE_MS
    (due,) = decide(old, world.now, world.known(), TickCalendar()).commands
    world.lead()
    (answer,) = world.propose(due)
    assert isinstance(answer, Refusal)
    assert answer.code == "stale-epoch"
    world.work()
    world.lead()
    world.work()
    assert len(world.alerts()) == 1


# -- how long a run may take ----------------------------------------------------------------------


def test_a_run_that_takes_too_long_is_reported_once_per_round() -> None:
    world = night(Deadline(after=2 * HOUR))
    world.go("2026-11-21 05:00")
    assert world.alerts() == ["longer than 2h: RUNNING since 02:00, at pull"]
    world.finish(AttemptState.FAILED)
    run = world.ledger.database.value("SELECT id FROM run")
    world.propose(RetryRun(world.now, run, "", "anna"))
    world.turn()
    world.go("2026-11-21 06:50")
    assert len(world.alerts()) == 1
    world.go("2026-11-21 09:00")
    assert world.alerts()[1:] == ["longer than 2h: RUNNING since 05:00, at pull"]


def test_a_run_that_took_too_long_while_no_server_ran() -> None:
    for took, texts in ((HOUR, []), (3 * HOUR, ["longer than 2h: SUCCEEDED after 3h"])):
        world = night(Deadline(after=2 * HOUR))
        began = world.now
        world.finish()
        world.is_down = True
        world.go("2026-11-21 08:00")
        world.is_down = False
        world.lead()
        world.finish(when=began + took)
        world.work()
        assert world.alerts() == texts


def test_the_last_success_outlasts_its_run() -> None:
    world = night(Deadline(after=2 * HOUR))
    world.finish()
    world.finish()
    at = world.now
    world.propose(DeleteRun(at + SECOND, world.ledger.database.value("SELECT id FROM run")))
    assert read_measures(world.queries(), at, [], []).successes == {"etl": at}


def test_the_story_of_a_run_says_that_it_was_late() -> None:
    world = night(Deadline("06:30", 2 * HOUR))
    world.go("2026-11-21 12:00")
    assert len(world.alerts()) == 2
    run = world.ledger.database.value("SELECT id FROM run")
    story = world.queries().story(run, None, None, 100)
    assert story is not None
    late = [line.text for line in story.lines if line.kind == "run.late"]
    assert late == [f"late: {text}" for text in world.alerts()]
    view, status = world.queries().run(run), world.queries().run_status(run, None)
    assert view is not None
    assert (view.late, view.deadline) == (world.alerts()[-1], None)
    assert status is not None
    codes = [reason.code for reason in explain(world.scheduler, status, world.now).reasons]
    assert codes == ["late"]
    world.finish()
    world.finish()
    world.propose(DeleteRun(world.now + SECOND, run))
    assert world.ledger.database.value("SELECT count(*) FROM run_deadline") == 0


def test_a_run_says_by_when_it_has_to_be_done() -> None:
    world = night(Deadline("06:30", 2 * HOUR))
    run = world.ledger.database.value("SELECT id FROM run")
    view = world.queries().run(run)
    assert view is not None
    assert view.deadline == ms("2026-11-21 04:00")
    world.finish()
    world.finish()
    view = world.queries().run(run)
    assert view is not None
    assert (view.deadline, view.late) == (None, "")


def test_trials_are_never_late_and_no_success() -> None:
    world = night(Deadline("06:30", 2 * HOUR))
    flow = Workflow("etl", (Task("try", Shell("x")),), deadline=Deadline(after=HOUR))
    packed = pack_definition(flow.content())
    world.propose(SubmitTrial(world.now, "t1", "etl", 4, packed, b"{}", "r", 0, world.now))
    world.turn()
    world.go("2026-11-21 03:30")
    assert world.alerts() == []
    while world.attempts:
        world.finish(AttemptState.FAILED if len(world.attempts) == 2 else AttemptState.SUCCEEDED)
    assert world.ledger.database.value("SELECT count(*) FROM last_success") == 0
    world.go("2026-11-21 12:00")
    (text,) = world.alerts()
    assert "pull" in text


def test_a_workflow_that_follows_events_is_late_like_one_without_a_schedule() -> None:
    texts = []
    for schedule in (None, Schedule(event="hook/orders", overlap="queue")):
        world = DeadlineWorld()
        world.publish(schedule=schedule)
        world.go("2026-11-21 09:00")
        world.start("one")
        world.finish()
        world.finish()
        world.go("2026-11-23 09:00")
        texts.append(world.alerts())
    assert texts[0] == texts[1]
    assert texts[0]
