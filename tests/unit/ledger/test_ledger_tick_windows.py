"""Windows meet across a change of schedule, and `tick.covered` stops at the first gap."""

import asyncio
from datetime import datetime

import msgspec
import pytest

from grampus import cron, shell, task, template, workflow
from grampus.api.routes.runs.starts import StartRequest, submission
from grampus.domain.reruns.selection import Selection
from grampus.domain.validation.workflow import finish
from grampus.domain.workflow import Param, Python, Schedule, StartWorkflow, Task, Wait, Workflow
from grampus.errors import UsageError
from grampus.ledger.runs.commands import (
    DeleteWorkflow,
    Refusal,
    RetryRun,
    SubmitTrial,
    pack_definition,
)
from grampus.ledger.runs.flow_commands import SubmitPart
from grampus.ledger.runs.previous_release.worker_needs import needed_for_task
from grampus.ledger.tick_windows import rows
from grampus.ledger.tick_windows.rows import covered_before
from tests.support.worlds.coverage_world import CATCHING_UP, Loads
from tests.support.worlds.dates_world import ADMIN, tick
from tests.support.worlds.deadline_world import DAY
from tests.support.worlds.waiting_world import LOAD, at


@pytest.fixture
def world(monkeypatch):
    made = Loads(monkeypatch)
    made.plan_by(at(2))
    return made


def load(world, first, last=None, name="load", **more):
    """Backfills dates, and returns the starts of their windows."""
    before = len(world.of("load"))
    world.backfill(name, first, last or first, **more)
    world.finish()
    return sorted(world.start_of(run.id) for run in world.of("load")[before:])


def covered_at(world, day):
    run = world.by_hand(f"2026-{day}")
    world.fail(run)
    return world.covered(run)


@pytest.mark.parametrize("reverse", [False, True])
@pytest.mark.parametrize("hour", [1, 5])
def test_a_backfill_continues_where_the_old_schedule_has_stopped(world, hour, reverse):
    load(world, "11-01", "11-02")
    world.plan_by(at(hour), LOAD)
    starts = [tick("11-02 02:00"), tick(f"11-03 0{hour}:00")]
    assert load(world, "11-03", "11-04", reverse=reverse) == starts
    assert load(world, "11-03", "11-04", selected="all") == starts
    world.plan_by(at(hour))
    assert covered_at(world, "11-06") == tick(f"11-04 0{hour}:00")


@pytest.mark.parametrize("day", ["11-02", "11-05"])
def test_a_date_within_or_long_after_the_old_ones_has_its_usual_window(world, day):
    load(world, "11-01", "11-03")
    world.plan_by(at(5))
    assert load(world, day) == [tick(f"{day} 05:00") - DAY]


def test_repeating_all_dates_under_a_coarser_schedule_leaves_out_no_hour(world):
    world.plan_by(Schedule("0 2,14 * * *", tz="Europe/Paris"))
    load(world, "11-01", "11-03")
    world.plan_by(at(2))
    starts = load(world, "11-02", "11-03", selected="all")
    assert starts == [tick("11-01 02:00"), tick("11-02 02:00")]


def test_repeating_all_dates_under_a_finer_schedule_leaves_out_no_hour(world):
    load(world, "11-01", "11-03")
    world.plan_by(Schedule("0 2,14 * * *", tz="Europe/Paris"))
    assert load(world, "11-02", selected="all") == [tick("11-01 02:00"), tick("11-02 02:00")]


def test_a_time_that_a_user_chose_is_no_previous_tick(world):
    world.until("11-21 12:00")
    world.by_hand("2026-11-21T09:30")
    world.plan_by(None)
    world.until("11-23 12:00")
    world.plan_by({"late": at(5)})
    world.until("11-24 12:00")
    assert world.start_of(world.last()) == tick("11-21 02:00")


def test_renamed_schedules_are_told_apart_by_their_params(world):
    def plan(**hours):
        schedules = {x: at(hour, params={"region": x[:2]}) for x, hour in hours.items()}
        world.add("load", schedules, LOAD, params=(Param("region", default=""),))

    plan(eu=2, us=8, jp=9)
    world.until("11-21 12:00")
    plan(eu2=8, us2=2)
    plan(eu2=8, us2=2, br=10)
    world.until("11-22 12:00")
    starts = {run.params["region"]: world.start_of(run.id) for run in world.of("load")[3:]}
    assert starts == {
        region: tick(f"11-21 {hour:02}:00") for region, hour in {"eu": 2, "us": 8, "br": 10}.items()
    }
    assert world.start_of(world.by_hand("2026-11-21T08:00")) == tick("11-20 08:00")


def test_a_queued_run_gets_its_value_when_it_starts(world):
    world.plan_by(at(2, overlap="queue"))
    world.until("11-22 12:00")
    world.finish()
    assert world.covered(world.last()) == tick("11-21 02:00")


def test_repairs_keep_both_values(world):
    load(world, "11-01")
    load(world, "11-03")
    load(world, "11-02")
    world.plan_by(at(2, start="2026-11-03"))
    world.repair("load", "11-03 02:00")
    world.finish()
    for run in (world.last(), world.by_hand(like=world.last(), **{"from": "load"})):
        assert world.start_of(run) == tick("11-02 02:00")
        assert world.covered(run) == tick("11-01 02:00")


def test_accepted_dates_count_once_they_leave_no_gap(world):
    load(world, "11-01")
    world.accept("load", "2026-11-04", "2026-11-05")
    assert covered_at(world, "11-08") == tick("11-01 02:00")
    active = world.by_hand("2026-11-03")
    world.accept("load", "2026-11-02", "2026-11-03")
    assert covered_before(world.ledger.database, "load", tick("11-08 02:00")) == tick("11-02 02:00")
    world.end_run(active)
    assert covered_at(world, "11-08") == tick("11-05 02:00")


def test_trials_and_backfills_of_earlier_dates_dont_move_it(world):
    load(world, "11-10")
    load(world, "11-01")
    packed = pack_definition(Workflow("load", (CATCHING_UP,), schedule=at(2)).content())
    world.do(SubmitTrial(world.now, "t", "load", 13, packed, b"{}", "t", 0, tick("11-12 02:00")))
    world.finish()
    assert world.covered("t") == covered_at(world, "11-14") == tick("11-10 02:00")


def test_sub_runs_inherit_it_and_followers_have_their_own(world):
    world.add("inner", None, CATCHING_UP)
    world.add("next", Schedule(after=("load",), overlap="allow"), CATCHING_UP)
    world.plan_by(at(2), Task("start", StartWorkflow("inner")))
    world.on_attempt = lambda workflow, *_: workflow != "next"
    for day in ("01", "03", "05"):
        world.by_hand(f"2026-11-{day}")
        world.finish()
    assert world.covered(world.of("inner")[-1].id) == tick("11-03 02:00")
    assert world.covered(world.of("next")[-1].id) == tick("10-31 02:00")


def test_a_follower_that_is_started_by_hand_has_the_followed_window(world):
    load(world, "11-01")
    world.plan_by(at(5))
    load(world, "11-02")
    world.name = "next"
    world.plan_by(Schedule(after=("load",), inherits_tz=True))
    assert world.start_of(world.by_hand("2026-11-02")) == tick("11-01 02:00")


def test_old_ticks_are_forgotten_but_not_the_gap(world, monkeypatch):
    monkeypatch.setattr(rows, "MAX_TICKS", 2)
    world.plan_by(at(2), LOAD)
    load(world, "11-01", "11-02")
    load(world, "11-04", "11-09")
    world.plan_by(at(2))
    assert covered_at(world, "11-10") == tick("11-02 02:00")
    assert world.ledger.database.value("SELECT count(*) FROM tick_window") == 4


def test_a_deleted_workflow_begins_anew(world):
    load(world, "11-01")
    world.do(DeleteWorkflow(world.now, "load"))
    world.plan_by(at(5))
    assert covered_at(world, "11-02") == tick("11-01 05:00")


def test_only_current_workers_get_the_template():
    assert needed_for_task(CATCHING_UP) == 13


@pytest.mark.parametrize(
    "fields",
    [
        {"params": (Param("p", default="{{ tick.covered }}"),)},
        {"params": (Param("p", default=""),), "schedule": at(2, params={"p": "{{tick.covered}}"})},
        {"tasks": (Task("t", Wait(until="{{ tick.covered }}")),)},
        {"tasks": (Task("t", Wait(after="x", period="{{ tick.covered.date }}")),)},
    ],
)
def test_it_is_refused_where_it_has_no_value(fields):
    (problem,) = finish(Workflow("w", **{"tasks": (LOAD,)} | fields))[1]
    assert "covered" in problem.message


@task
def since(time: datetime):
    return time.day


@workflow(schedule=cron("0 2 * * *"))
def nightly():
    since(template("{{ tick.covered }}"))
    shell("test {{ tick.covered.day }} = 4", name="check", when="{{ tick.covered.day == 4 }}")


def test_a_local_run_is_covered_up_to_its_window():
    run = nightly.local(tick="2026-11-05")
    assert (run.outputs["since"], run.states["check"]) == (4, "SUCCEEDED")


def test_a_schedule_that_replaces_two_continues_the_later_one(world):
    world.plan_by({"early": at(2), "late": at(8)})
    world.until("11-21 12:00")
    world.plan_by(at(5))
    world.until("11-22 12:00")
    assert world.start_of(world.last()) == tick("11-21 08:00")


def test_a_tick_that_no_schedule_has_any_more_keeps_its_window(world):
    world.plan_by({"early": at(2), "late": at(8)})
    world.until("11-21 12:00")
    world.plan_by({"early": at(2), "late": at(9)})
    assert world.start_of(world.by_hand("2026-11-21T08:00")) == tick("11-20 08:00")


def test_missed_ticks_keep_their_windows_and_are_not_covered(world):
    world.plan_by(at(2, missed="none"))
    world.until("11-21 12:00")
    world.finish()
    world.go(tick("11-24 12:00"), 9 * DAY)
    world.plan_by(at(5))
    world.until("11-25 12:00")
    assert world.start_of(world.last()) == tick("11-24 02:00")
    assert world.covered(world.last()) == tick("11-21 02:00")


@pytest.mark.parametrize("action", [Python("m:f"), StartWorkflow("inner")])
def test_a_success_without_the_template_closes_no_gap(world, action):
    world.add("inner")
    world.plan_by(at(2), Task("load", action))
    load(world, "11-01")
    load(world, "11-03")
    world.plan_by(at(2))
    assert covered_at(world, "11-04") == tick("11-01 02:00")


def test_a_repair_that_reuses_a_nested_load_closes_the_gap(world):
    world.add("inner", None, CATCHING_UP)
    world.add("middle", None, Task("call", StartWorkflow("inner")))
    mail = Task("mail", LOAD.action, after=("call",))
    world.add("load", at(2), Task("call", StartWorkflow("middle")), mail)
    load(world, "11-01")
    world.on_attempt = lambda workflow, tick, task: task != "mail"
    load(world, "11-03")
    world.on_attempt = lambda *_: True
    world.by_hand(like=world.last(), **{"from": "mail"})
    world.finish()
    world.plan_by(at(2))
    assert covered_at(world, "11-04") == tick("11-03 02:00")


def test_the_template_is_refused_where_nothing_would_render_it():
    with pytest.raises(UsageError, match="env="):
        template("{{ tick.covered }}")


@pytest.fixture(params=[CATCHING_UP, Task("call", StartWorkflow("inner"))], ids=["own", "nested"])
def failed(world, request):
    """The failed run of 2 November, which follows a success."""
    world.add("inner", None, CATCHING_UP)
    world.plan_by(at(2), request.param)
    load(world, "11-01")
    world.on_attempt = lambda *_: False
    run = world.by_hand("2026-11-02")
    world.finish()
    world.on_attempt = lambda *_: True
    return run


def refusal(world, command):
    (answer,) = world.propose(command)
    return answer.reason if isinstance(answer, Refusal) else ""


def repeat(world, failed, how):
    """Returns the command that runs the date of a failed run again."""
    if how == "retry":
        return RetryRun(world.now, failed, "", "ann")
    if how == "latest":
        run = world.queries().run(failed)
        fields = "load", run.version, msgspec.json.encode(run.params), "again", 0, run.tick
        return SubmitPart(world.now, "again", *fields, failed, Selection((), True).text())
    request = StartRequest(workflow="load", tick="2026-11-02")
    return asyncio.run(submission(world.backend, "again", request, ADMIN))


each_repeat = pytest.mark.parametrize("how", ["retry", "latest", "by hand"])


@each_repeat
def test_a_date_that_a_later_one_has_covered_cannot_run_again(world, failed, how):
    load(world, "11-03")
    reason = refusal(world, repeat(world, failed, how))
    assert "is done, because the tick of 2026-11-03T01:00:00Z" in reason
    assert world.covered(world.by_hand("2026-11-03")) == tick("11-01T02:00")


@pytest.mark.parametrize("selected", ["missing", "failed", "all"])
def test_a_backfill_passes_over_a_covered_date(world, failed, selected):
    load(world, "11-03")
    assert load(world, "11-02", selected=selected) == []


@each_repeat
@pytest.mark.parametrize("failed", [CATCHING_UP], indirect=True)
def test_a_date_cannot_run_while_a_later_one_is_loading_it(world, failed, how):
    later = world.by_hand("2026-11-03")
    assert f"grampus run wait {later}" in refusal(world, repeat(world, failed, how))
    world.fail(later)
    assert not refusal(world, repeat(world, failed, how))


@pytest.mark.parametrize("loader", [CATCHING_UP, LOAD])
def test_ticks_that_load_from_it_take_turns(world, loader):
    world.plan_by(at(2), loader)
    world.backfill("load", "11-01", "11-03", max_parallel=3)
    assert len(world.attempts) == (1 if loader is CATCHING_UP else 3)
    world.finish()
    if loader is CATCHING_UP:
        runs = [run.id for run in world.of("load")]
        assert [*map(world.covered, runs)] == [*map(world.start_of, runs)]


def test_a_parent_of_other_workflows_can_repeat_its_dates(world):
    world.add("inner")
    world.plan_by(at(2), Task("call", StartWorkflow("inner")))
    load(world, "11-01", "11-03")
    world.plan_by(at(5), Task("call", StartWorkflow("inner")))
    assert load(world, "11-02", selected="all")


@pytest.mark.parametrize("successor", [CATCHING_UP, LOAD])
def test_a_version_from_before_the_template_is_refused_too(world, successor):
    world.plan_by(at(2), LOAD)
    load(world, "11-01")
    world.fail(run := world.by_hand("2026-11-02"))
    world.plan_by(at(2), successor)
    load(world, "11-03")
    assert bool(refusal(world, repeat(world, run, "retry"))) == (successor is CATCHING_UP)


def test_a_covered_date_runs_again_once_no_version_in_use_catches_up(world, failed):
    load(world, "11-03")
    world.plan_by(at(2), Task("call", StartWorkflow("inner")))
    world.add("inner")
    assert not refusal(world, repeat(world, failed, "by hand"))
