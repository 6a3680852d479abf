"""Waits that name a period, and dates that were done elsewhere."""

import re

import msgspec
import pytest
from msgspec.structs import replace

from grampus.api.reruns.done_elsewhere import describe_needed, plan_carry_over
from grampus.api.reruns.former_ticks import describe_repeated_days
from grampus.domain.access.visible import ALL_NAMES
from grampus.domain.schedules.periods import spans_of
from grampus.domain.validation.workflow import finish
from grampus.domain.workflow import Schedule, Shell, StartWorkflow, Task, Workflow
from grampus.errors import InvalidInput
from grampus.ledger.dates import period_runs
from grampus.ledger.dates.commands import AcceptTicks
from grampus.ledger.runs.commands import (
    DeleteRun,
    PauseSchedule,
    SubmitRun,
    SubmitTrial,
    pack_definition,
)
from grampus.ledger.runs.flow_commands import DecideWaits
from grampus.ledger.runs.queries.work.waits import waits_for_workflows
from grampus.ledger.succeeded_ticks.events import DataWritten
from grampus.scheduler.work.awaited_waits import look_at_workflows
from tests.support.worlds.datasets_site import Site, change, reader, writer
from tests.support.worlds.dates_world import Dates, tick
from tests.support.worlds.waiting_world import LOAD, at, waiting
from tests.unit.ledger.test_dataset_flow import play
from tests.unit.ledger.test_ledger_dataset_runs import from_task

HOURLY = Schedule("0 */8 * * *", tz="Europe/Paris", overlap="allow")


@pytest.fixture
def world(monkeypatch):
    return Dates(monkeypatch)


def follow_advice(world, text):
    world.accept(*re.search(r"start (\S+) --from (\S+) --to ([^ )]+).* --accept", text).groups())


@pytest.mark.parametrize(
    ("period", "moved", "first", "last", "count"),
    [
        ("today", None, "10-27", "10-27", 1),
        ("yesterday", "-1d", "10-25", "10-25", 1),
        ("last_3_days", None, "10-24", "10-26", 3),
        ("this_week", None, "10-26", "10-27", 2),
        ("last_2_weeks", None, "10-12", "10-25", 14),
        ("this_month", None, "10-01", "10-27", 27),
        ("last_month", None, "09-01", "09-30", 30),
        ("this_hour", None, "10-27T00:00", "10-27T00:00", 1),
        ("last_48_hours", None, "10-25T01:00", "10-26T23:00", 48),
        (
            "last_24_hours",
            "{{ tick.end | floor('d') | shift('1h') }}",
            "10-26T01:00",
            "10-27T00:00",
            24,
        ),
        ("{{ tick.date | floor('w') | shift('-5d') }}", None, "10-21", "10-21", 1),
        ("2026-02-03", None, "02-03", "02-03", 1),
    ],
)
def test_the_days_and_hours_of_a_period(period, moved, first, last, count):
    spans = spans_of(period, tick("10-27 00:30"), "Europe/Paris", moved)
    assert (spans[0].name, spans[-1].name, len(spans)) == (f"2026-{first}", f"2026-{last}", count)


@pytest.mark.parametrize(
    ("after", "period", "moved", "said"),
    [
        ("ods", "this_3_days", None, "is not a period"),
        ("ods", "last_0_days", None, "is not a period"),
        ("ods", "", None, "is not a period"),
        ("ods", "last_33_months", None, "the limit is 32 months"),
        ("ods", "9999-12-31", None, "out of range"),
        ("ods", "{{ params.day }}", None, "can only use `tick`"),
        ("ods", "{{ tick.end }}", None, "start from `tick.date`"),
        ("ods", "today", "previous", "can't move a `period`"),
        ("report", "this_week", None, "waits for its own run"),
    ],
)
def test_a_wrong_period_is_refused(after, period, moved, said):
    (problem,) = finish(Workflow("report", waiting(after, moved, period=period)))[1]
    assert said in problem.message
    assert not finish(Workflow("report", waiting(after, period="yesterday")))[1]


@pytest.mark.parametrize("target", ["ods", "ods/load"])
def test_the_newest_run_of_each_day_decides_even_after_retention(world, target):
    world.add("ods", HOURLY)
    world.fail(world.run_for("ods", "11-01 08:00"))
    world.run("ods", "11-01 16:00", "11-02 08:00")
    world.add("report", at(3), *waiting(target, period="last_2_days", newest=True))
    world.fail(failed := world.run_for("ods", "11-02 16:00"))
    world.run("ods", "11-02 00:00")
    for each in world.of("ods"):
        if each.id != failed:
            world.do(DeleteRun(world.now, each.id))
    run = world.run_for("report", "11-03 03:00")
    assert f"is FAILED (to run it again: grampus run retry {failed})" in world.ready(run)[1]
    world.retry(failed)
    assert world.ready(run)[1].endswith("is RUNNING")
    world.finish()
    assert (world.state(run), world.outdated()) == ("SUCCEEDED", set())


@pytest.mark.parametrize("target", ["ods", "ods/load"])
def test_sub_runs_and_manual_runs_count_and_outdate(world, target):
    world.add("ods")
    world.add("night", at(1), Task("all", StartWorkflow("ods")))
    world.add("report", at(3), *waiting(target, period="last_2_days"))
    world.run("night", "11-19 01:00")
    run = world.run_for("report", "11-21 03:00")
    assert f"{target} of 2026-11-20, which has no run" in world.ready(run)[1]
    world.do(SubmitRun(world.now, "manual", "ods", 1, b"{}", "r", 0, world.now))
    world.finish()
    assert (world.state(run), world.outdated()) == ("SUCCEEDED", set())
    world.run("night", "11-19 01:00")
    (date,) = world.planned("report").values()
    assert date.cause == f"used {target} of 2026-11-19 01:00, which ran again"


def test_a_task_is_enough_and_later_runs_of_today_outdate_nothing(world):
    world.add("ods", HOURLY, LOAD, Task("slow", Shell("x"), after=("load",)))
    world.add("report", at(9), *waiting("ods/load", period="today", newest=True))
    run = world.run_for("report", "11-02 09:00")
    world.end_run(ods := world.run_for("ods", "11-02 08:00"))
    assert (world.state(ods), world.ready(run)[0]) == ("RUNNING", "SUCCEEDED")
    world.run("ods", "11-02 16:00")
    assert world.outdated() == set()
    world.run("ods", "11-02 00:00")
    assert world.outdated() == {("report", tick("11-02 09:00"))}


def test_a_day_is_not_done_in_the_middle_of_its_backfill(world):
    world.add("ods", HOURLY)
    world.add("report", at(3), *waiting("ods", period="yesterday"))
    run = world.run_for("report", "11-03 03:00")
    world.backfill("ods", "11-02", "11-02")
    world.finish(2)
    assert world.ready(run)[0] == "WAITING"
    world.finish()
    assert world.state(run) == "SUCCEEDED"


@pytest.mark.parametrize("target", ["ods", "dwd"])
def test_allow_missing_still_waits_for_a_run_that_is_coming(world, target):
    world.add("ods", at(14))
    world.add("dwd", Schedule(after=("ods",), tz="Europe/Paris", overlap="allow"))
    world.add(
        "report", at(3), *waiting(target, period="this_week", newest=True, allow_missing=True)
    )
    run = world.run_for("report", "11-20 03:00")
    world.until("11-20 14:00")
    world.finish()
    assert world.executed[-1][0] == "report"
    assert world.ready(run)[1].endswith(f"{target} of 2026-11-16 has no run")


@pytest.mark.parametrize("target", ["ods", "ods/load"])
@pytest.mark.parametrize(
    ("schedule", "wait"),
    [
        (at(1), {"period": "last_week"}),
        (at(23, tz="America/New_York"), {"period": "last_3_days"}),
        (HOURLY, {"period": "last_month"}),
        ({"eu": at(1), "us": at(1)}, {"period": "yesterday"}),
        (at(1), {"tick": "-3d"}),
        (HOURLY, {"tick": "all"}),
    ],
)
def test_nothing_hangs_after_following_the_advice_of_resume(world, target, schedule, wait):
    world.add("ods", schedule)
    world.add("report", at(9), *waiting(target, **wait))
    moved = world.now
    for note in describe_needed(world.queries(), "report", ALL_NAMES, world.now):
        follow_advice(world, note)
    assert describe_needed(world.queries(), "report", ALL_NAMES, world.now) == []
    world.until("11-23 10:00")
    world.finish()
    assert [each.state for each in world.of("report")] == ["SUCCEEDED"] * 3
    assert min(each.tick for each in world.of("ods")) > moved


@pytest.mark.parametrize("tz", ["Asia/Kolkata", "America/New_York"])
@pytest.mark.parametrize("period", ["last_3_days", "last_2_hours"])
def test_a_placeholder_is_accepted_on_the_clock_of_the_waiting_run(world, tz, period):
    world.add("ods")
    world.add("report", at(3, tz=tz), *waiting("ods/unknown", period=period))
    runs = [world.run_for("report", f"11-{day} 12:00") for day in (10, 11, 12)]
    follow_advice(world, world.ready(runs[1])[1])
    assert [world.ready(run)[0] for run in runs] == ["WAITING", "SUCCEEDED", "WAITING"]


def test_accepted_dates_are_not_run_and_start_no_followers(world):
    world.add("ods", at(1))
    world.add("mail", Schedule(after=("ods",), tz="Europe/Paris", overlap="allow"))
    world.fail(world.run_for("ods", "11-02 01:00"))
    active = world.run_for("ods", "11-03 01:00")
    plan = world.accept("ods", "2026-11-01", "2026-11-03")
    assert [each.cause for each in plan.dates] == ["hasn't run here", "has failed here"]
    world.fail(active)
    world.backfill("ods", "11-01", "11-03")
    world.finish()
    assert world.executed == [("ods", tick("11-03 01:00"), "load")]
    for name, wait in (("a", {}), ("b", {"period": "today"})):
        world.add(name, at(3), *waiting("ods/load", **wait))
        assert world.state(world.run(name, "11-02 03:00")) == "SUCCEEDED"
    assert world.outdated() == set()
    world.run("ods", "11-02 01:00")
    assert {name for name, _ in world.outdated()} == {"a", "b"}


def test_a_wait_outlasts_a_schedule_that_has_not_moved_yet(world):
    world.add("ods", at(13, paused=True))
    world.add("report", at(14), *waiting("ods"))
    world.until("11-20 14:00")
    (run,) = world.of("report")
    follow_advice(world, world.ready(run.id)[1])
    assert world.ready(run.id)[0] == "SUCCEEDED"
    world.do(PauseSchedule(world.now, "ods", False, "ann"))
    world.now = tick("11-21 13:30")
    world.accept("ods", "2026-11-21", None)
    world.until("11-21 15:00")
    assert (world.of("ods"), world.queries().ticks("ods", 1, None)[0].outcome) == ([], "skipped")


def test_a_date_of_several_schedules_needs_all_of_them(world):
    world.add("ods", {"eu": at(1), "us": at(1)})
    world.add("report", at(3), *waiting("ods"))
    run = world.run_for("report", "11-02 03:00")
    for name, state in (("ods/eu", "WAITING"), ("ods/us", "SUCCEEDED")):
        world.accept(name, "2026-11-02", "2026-11-02")
        assert world.ready(run)[0] == state


@pytest.mark.parametrize(
    ("schedule", "first", "last", "said"),
    [
        (at(1), None, None, "is required"),
        (at(13), "2026-11-20", "2026-11-20", "isn't due yet"),
        (at(1), "1950-01-01", None, "more than 10,000"),
        (None, "2026-11-01", None, "is required"),
        (None, "2026-11-01", "2026-11-22", "in the future"),
        (None, "2026-11-01T03:00+08:00", "2026-11-02", "without an offset"),
    ],
)
def test_dates_that_cannot_be_accepted(world, schedule, first, last, said):
    world.add("ods", schedule)
    with pytest.raises(InvalidInput, match=said):
        world.accept("ods", first, last)


def test_a_trial_does_not_count(world):
    world.add("ods")
    world.add("report", at(3), *waiting("ods", period="today"))
    packed = pack_definition(Workflow("ods", (LOAD,), description="new").content())
    world.do(SubmitTrial(world.now, "trial", "ods", 1, packed, b"{}", "r", 0, world.now))
    assert "has no run" in world.ready(world.run("report", "11-20 03:00"))[1]


@pytest.mark.parametrize("hour", ["00", "23"])
def test_a_schedule_takes_over_what_its_placeholder_has_accepted(world, hour):
    world.add("ods")
    world.accept("ods", "2026-11-02", "2026-11-03")
    world.accept("ods", f"2026-11-05T{hour}:00", f"2026-11-05T{hour}:00")
    world.accept("ods", "2026-11-20T14:00", "2026-11-20")  # This hasn't happened yet.
    world.add("ods", at(int(hour), paused=True))
    world.fail(world.run_for("ods", f"11-03 {hour}:00"))
    world.until("11-22 12:00")
    (command,) = plan_carry_over(world.queries(), "ods", world.now)
    assert command.ticks == (tick(f"11-02 {hour}:00"), tick(f"11-05 {hour}:00"))
    world.do(command)
    assert plan_carry_over(world.queries(), "ods", world.now) == []


@pytest.mark.parametrize("target", ["ods", "ods/load"])
@pytest.mark.parametrize("atomic", [False, True])
def test_a_reader_gets_what_the_sub_run_of_its_day_has_published(target, atomic):
    site = Site()
    site.publish("ods", writer())
    check = Task("check", Shell("x"), after=("all",))
    site.publish("night", Task("all", StartWorkflow("ods")), check, atomic=atomic)
    site.publish(
        "report", waiting(target, period="today", newest=True)[0], reader(after=("ready",))
    )
    report, outcomes = site.start("report", tick("11-01 09:00")), []
    for day in ("11-01", "11-02"):
        night = play(site, "night", tick(f"{day} 03:00"))
        site.end(site.running()[0], change(day))
        (found,) = look_at_workflows(site.queries(), waits_for_workflows(site.queries()), site.now)
        outcomes.append(found.decision.outcome)
        site.end(night)
    assert outcomes == ["later" if atomic else "done", "done"]
    site.do(found.link, DecideWaits(site.now, site.scheduler.epoch, (found.decision,)))
    assert (site.given(report), site.warnings(report)) == (["11-01"], [])


def test_a_trial_accepts_no_dates():
    site = Site()
    site.publish("ods", LOAD)
    site.trial("trial", LOAD)
    assert (
        "a trial can't" in from_task(site, "trial", AcceptTicks(site.now, "ods", 1, 1, (1,))).reason
    )


def test_a_day_that_is_done_does_not_wait_for_a_backfill_that_will_skip_it(world):
    world.add("ods", at(1))
    world.add("report", at(3), *waiting("ods", period="today"))
    world.run("ods", "11-05 01:00")
    world.backfill("ods", "11-01", "11-06")
    assert world.ready(world.run_for("report", "11-05 03:00"))[0] == "SUCCEEDED"


@pytest.mark.parametrize("was_placeholder", [False, True])
def test_a_day_needs_the_last_report_of_a_workflow_that_has_not_moved(world, was_placeholder):
    paused = replace(HOURLY, paused=True)
    world.add("ods", None if was_placeholder else paused)
    world.accept("ods", "2026-11-01", "2026-11-02T08:00")
    world.add("ods", paused)
    world.add("report", at(3), *waiting("ods", period="last_2_days", newest=True))
    run = world.run_for("report", "11-03 03:00")
    assert "--from 2026-11-02T16:00 " in world.ready(run)[1]
    follow_advice(world, world.ready(run)[1])
    assert world.ready(run)[0] == "SUCCEEDED"


def test_accepting_one_schedule_hides_no_failure_of_another(world):
    world.add("ods", {"eu": at(1), "us": at(2)})
    world.add("report", at(3), *waiting("ods", period="today"))
    world.backfill("ods/us", "11-02", "11-02")
    world.fail(world.of("ods")[0].id)
    run = world.run_for("report", "11-02 03:00")
    with pytest.raises(InvalidInput, match="ods/eu has no planned ticks"):
        world.accept("ods/eu", "2026-11-02T05:00", "2026-11-02")
    for name, state, failing in (("ods/eu", "WAITING", {"ods"}), ("ods", "SUCCEEDED", set())):
        world.accept(name, "2026-11-02", "2026-11-02")
        assert (world.ready(run)[0], world.queries().failing_workflows()) == (state, failing)


def test_accepting_a_date_leaves_it_to_an_active_sub_run(world):
    world.add("ods", at(1))
    world.add("night", at(1), Task("all", StartWorkflow("ods")))
    world.add("report", at(3), *waiting("ods", period="today"))
    world.run_for("night", "11-02 01:00")
    world.accept("ods", "2026-11-02", "2026-11-02")
    assert world.ready(world.run_for("report", "11-02 03:00"))[1].endswith("is RUNNING")


def test_accepting_wakes_the_waits():
    site = Site()
    site.publish("ods", LOAD)
    command = msgspec.msgpack.encode(AcceptTicks(site.now, "ods", 1, 1, ()))
    _, events = site.ledger.apply(site.ledger.applied_index + 1, 1, [command])
    assert [(type(each), each.name) for each in events] == [(DataWritten, "ods")]


def test_a_workflow_without_periods_is_not_searched_for_them_again(world):
    world.add("other", at(3), *waiting("ods", period="today"))
    world.add("plain", at(1), LOAD, Task("second", Shell("x"), after=("load",)))
    run, seen = world.run_for("plain", "11-02 01:00"), []
    world.ledger.database._connection.exec_trace = lambda _, sql, __: seen.append(sql) or True
    world.finish()
    assert (world.state(run), seen.count(period_runs._ASKED)) == ("SUCCEEDED", 0)


def test_a_backfill_names_the_days_that_were_done_before_its_time_changed(world):
    world.add("ods", at(1))
    world.run("ods", "11-02 01:00", "11-03 01:00", "11-05 01:00")
    world.add("ods", at(2))
    ticks = [tick(f"11-0{day} 02:00") for day in range(1, 6)]
    asked = world.queries().workflow("ods").definition, ticks, "Europe/Paris"
    for _ in range(2):
        follow_advice(world, *describe_repeated_days(world.queries(), *asked))
    assert describe_repeated_days(world.queries(), *asked) == []
    assert world.accept("ods", "2026-11-01", "2026-11-05").ticks == 2
