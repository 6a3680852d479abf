"""Which dates are outdated after something runs again, and how they are repaired or accepted."""

from __future__ import annotations

import pytest

from grampus.api.definitions.partial_waits import complete_waits
from grampus.api.reruns.dependents import dependents_of_run
from grampus.api.reruns.former_ticks import describe_former_ticks
from grampus.api.routes.runs.runs import _read_run
from grampus.domain.access.roles import Grant, Role
from grampus.domain.access.visible import ALL_NAMES, Visible
from grampus.domain.airflow.requests import Declare, Input
from grampus.domain.run import TaskState
from grampus.domain.schedules.outdated import Link, find_outdated, without_deadlocks
from grampus.domain.workflow import Schedule, Shell, StartWorkflow, Task, Wait, Workflow
from grampus.errors import Forbidden
from grampus.ledger.airflow.commands import DeclareEnding
from grampus.ledger.backfills.commands import StartBackfill, SteerBackfill
from grampus.ledger.backfills.queries import list_backfills
from grampus.ledger.cache.queries import why_fresh
from grampus.ledger.links.queries import (
    count_outdated_by,
    read_causes,
    read_outdated,
    read_users,
)
from grampus.ledger.runs.commands import DeleteRun, DeleteWorkflow, RetryRun, SubmitRun
from grampus.ledger.runs.flow_commands import SetTask
from tests.support.worlds import deadline_world
from tests.support.worlds.dates_world import Dates, by_date, tick
from tests.support.worlds.waiting_world import at, waiting
from tests.unit.ledger.test_ledger_airflow import task as operator
from tests.unit.ledger.test_ledger_repairs import operator_of

DAYS = [f"11-0{day} 02:00" for day in range(1, 6)]
HOURLY = Schedule("0 */8 * * *", tz="Europe/Paris", overlap="allow")
HOURS = ["11-01 08:00", "11-01 16:00", "11-02 00:00"]


def following(name, **more):
    return Schedule(after=(name,), tz="Europe/Paris", overlap="allow", **more)


def dates(name, *days):
    return {(name, tick(DAYS[day - 1])) for day in days}


def ran(world):
    executed, world.executed = world.executed, []
    return [(name, (at - tick(DAYS[0])) // deadline_world.DAY + 1) for name, at, _ in executed]


@pytest.fixture
def world(monkeypatch):
    return Dates(monkeypatch)


@pytest.fixture
def balance(world):
    """A running balance over five days, and a mail that follows it from the third day on."""
    world.add("balance", at(2), *waiting("balance", "previous"))
    world.run("balance", *DAYS[:2])
    world.add("mail", following("balance"))
    world.run("balance", *DAYS[2:])
    world.executed.clear()
    return world


def test_a_repair_outdates_the_later_dates_and_their_followers(balance):
    assert balance.outdated() == set()
    backfill = balance.repair("balance", DAYS[1])
    assert balance.outdated() == set()
    balance.finish()
    assert balance.outdated() == dates("balance", 3, 4, 5) | dates("mail", 3, 4, 5)
    assert count_outdated_by(balance.queries(), backfill, ALL_NAMES) == 6
    assert count_outdated_by(balance.queries(), backfill, Visible(("balance",))) == 3
    causes = list(read_causes(balance.queries(), "balance", ALL_NAMES).values())
    assert causes[:2] == [("balance", tick(DAYS[1]), True), ("balance", tick(DAYS[2]), False)]
    hidden = read_causes(balance.queries(), "mail", Visible(("mail",)))
    assert {cause.used for cause in hidden.values()} == {""}


def test_outdated_inputs_come_first_and_dependents_only_on_request(balance):
    balance.run("balance", DAYS[2])
    balance.executed.clear()
    balance.update("balance")
    balance.finish()
    assert (ran(balance), balance.outdated()) == (
        [("balance", 4), ("balance", 5)],
        dates("mail", 3, 4, 5),
    )
    balance.run("balance", DAYS[3])
    balance.executed.clear()
    balance.update("mail", max_parallel=3)
    balance.finish()
    order = ran(balance)
    assert sorted(order) == [("balance", 5), ("mail", 3), ("mail", 4), ("mail", 5)]
    assert (order[-1], balance.outdated()) == (("mail", 5), set())


def test_repairing_a_range_in_order_outdates_none_of_it(balance):
    balance.repair("balance", DAYS[1], DAYS[4])
    balance.finish()
    assert balance.outdated() == dates("mail", 3, 4, 5)


@pytest.mark.parametrize("last", [2, 3])
def test_a_repair_with_dependents_includes_its_own_later_dates_once(balance, last):
    balance.repair("balance", DAYS[1], DAYS[last - 1], dependents=True)
    balance.finish()
    order = ran(balance)
    assert [day for name, day in order if name == "balance"] == [2, 3, 4, 5]
    assert [day for name, day in order if name == "mail"] == [3, 4, 5]
    assert balance.outdated() == set()


@pytest.mark.parametrize("through", ["update", "repair"])
def test_followers_without_a_run_start_only_on_request(balance, through):
    if through == "update":
        balance.run("balance", DAYS[0])
        left_out = balance.plan("balance", dependents=True).answer.without_run
        assert by_date(left_out).keys() == dates("mail", 2)
        balance.update("balance", dependents=True, without_run="run")
    else:
        balance.repair("balance", DAYS[1], dependents=True, without_run="run")
    balance.finish()
    order = ran(balance)
    assert order.count(("mail", 2)) == 1
    assert order.index(("mail", 2)) > order.index(("balance", 2))


@pytest.mark.parametrize("through", ["update", "repair"])
def test_links_outlive_their_runs(balance, through):
    for run in balance.of("mail") + balance.of("balance")[3:]:
        balance.do(DeleteRun(balance.now, run.id))
    balance.repair("balance", DAYS[2], dependents=through == "repair")
    balance.finish()
    if through == "update":
        assert balance.outdated() == dates("balance", 4, 5) | dates("mail", 3, 4, 5)
        balance.update("balance", dependents=True)
        balance.finish()
    assert (len(ran(balance)), balance.outdated()) == (6, set())


def test_a_failed_repair_leaves_the_later_dates_outdated_until_it_is_retried(balance):
    balance.run("balance", DAYS[1])
    balance.executed.clear()
    balance.on_attempt = lambda name, at, task: (name, at) not in dates("balance", 4)
    balance.update("balance", dependents=True)
    balance.finish()
    assert sorted(ran(balance)) == [("balance", 3), ("balance", 4), ("mail", 3)]
    assert balance.outdated() == dates("balance", 4, 5) | dates("mail", 4, 5)
    assert balance.backfill_states() == {"balance": "FAILED"}
    del balance.on_attempt
    backfills = list_backfills(balance.queries(), 9)
    balance.propose(*(SteerBackfill(balance.now, each.id, "retry", "ann") for each in backfills))
    balance.turn()
    balance.work()
    balance.finish()
    assert (balance.outdated(), set(balance.backfill_states().values())) == (set(), {"SUCCEEDED"})


def test_an_input_that_changes_during_a_repair_is_noticed(balance):
    balance.run("balance", DAYS[3])
    balance.update("balance")
    balance.end_run(balance.run_for("balance", DAYS[3]))
    balance.finish()
    assert ran(balance).count(("balance", 5)) == 2
    assert not dates("balance", 5) & balance.outdated()


def test_a_date_that_became_current_meanwhile_is_not_run_again(balance):
    balance.run("balance", DAYS[2])
    backfill = balance.update("balance")
    balance.do(SteerBackfill(balance.now, backfill, "pause", "ann"))
    balance.finish()
    balance.run("balance", DAYS[4])
    balance.executed.clear()
    balance.do(SteerBackfill(balance.now, backfill, "resume", "ann"))
    assert (balance.attempts, balance.backfill_states()) == ({}, {"balance": "SUCCEEDED"})


def test_an_outdated_date_satisfies_a_wait_with_a_warning(balance):
    def warnings(run):
        sql = "SELECT text FROM run_warning WHERE run = ?"
        return [text for (text,) in balance.ledger.database.query(sql, (run,))]

    assert warnings(balance.run("balance", DAYS[2])) == []
    (text,) = warnings(run := balance.run("balance", "11-06 02:00"))
    assert text.startswith("balance of 2026-11-05 02:00 is outdated")
    assert balance.state(run) == "SUCCEEDED"
    assert ("balance", tick("11-06 02:00")) in balance.outdated()


def test_accepted_dates_are_current_until_an_input_runs_again(balance):
    balance.run("balance", DAYS[2])
    balance.do(*balance.acceptance("balance"))
    assert balance.outdated() == dates("mail", 3)
    balance.do(*balance.acceptance("balance", dependents=True))
    assert (balance.outdated(), balance.attempts) == (set(), {})
    balance.run("balance", DAYS[1])
    assert balance.outdated() == dates("balance", 3, 4, 5) | dates("mail", 3, 4, 5)


def test_accepting_leaves_other_workflows_and_later_changes_outdated(balance):
    balance.run("balance", DAYS[2])
    commands = balance.acceptance("mail")
    balance.run("balance", DAYS[3])
    balance.propose(*commands)
    assert balance.outdated() == dates("balance", 5) | dates("mail", 4)


def test_an_accepted_date_stays_current_when_a_rerun_reuses_its_wait(world):
    world.add("load", at(2))
    world.add("report", at(2), *waiting("load"), Task("send", Shell("x"), after=("load",)))
    for name in ("load", "report", "load"):
        world.run(name, DAYS[0])
    world.repair("report", DAYS[0], task="send")
    world.finish()
    assert world.outdated() == dates("report", 1)
    world.do(*world.acceptance("report"))
    world.repair("report", DAYS[0], task="send")
    world.finish()
    assert world.outdated() == set()


def test_order_only_also_covers_the_runs_before_it(balance):
    balance.add("late", at(2), *waiting("balance"))
    balance.run("late", DAYS[4])
    balance.run("balance", DAYS[4])
    assert balance.outdated() == dates("mail", 5) | dates("late", 5)
    balance.add("mail", following("balance", order_only=True))
    balance.add("late", at(2), *waiting("balance", order_only=True))
    assert balance.outdated() == set()
    balance.executed.clear()
    balance.repair("balance", DAYS[4], dependents=True, without_run="run")
    balance.finish()
    assert (ran(balance), balance.outdated()) == ([("balance", 5)], set())


def test_a_reused_task_keeps_its_stamp(world):
    world.add("load", at(2), Task("a", Shell("x")), Task("b", Shell("x"), after=("a",)))
    for task in "ab":
        world.add(f"uses_{task}", at(2), *waiting(f"load/{task}"))
    for name in ("load", "uses_a", "uses_b"):
        world.run(name, DAYS[0])
    world.repair("load", DAYS[0], task="b")
    world.finish()
    assert world.outdated() == dates("uses_b", 1)


def test_a_task_is_outdated_only_by_the_waits_before_it(world):
    world.add("source", at(2))
    world.add("load", at(2), *waiting("source"), Task("free", Shell("x")))
    world.run("source", DAYS[0])
    world.run("load", DAYS[0])
    for task in ("load", "free"):
        world.add(f"uses_{task}", at(2), *waiting(f"load/{task}"))
        world.run(f"uses_{task}", DAYS[0])
    world.run("source", DAYS[0])
    assert world.outdated() == dates("load", 1) | dates("uses_load", 1)


def test_a_retry_renews_a_wait_if_everything_after_it_runs_again(world):
    world.add("load", at(2))
    world.add("report", at(2), *waiting("load"))
    world.run("load", DAYS[0])
    world.fail(run := world.run_for("report", DAYS[0]))
    world.run("load", DAYS[0])
    world.do(RetryRun(world.now, run, "", "ann"))
    world.finish()
    assert (world.state(run), world.outdated()) == ("SUCCEEDED", set())


def test_the_wait_of_a_sub_run_outdates_its_parent(world):
    world.add("load", at(2))
    world.add("inner", None, *waiting("load"))
    world.add("outer", at(2), Task("etl", StartWorkflow("inner")))
    for name in ("load", "outer", "load"):
        world.run(name, DAYS[0])
    (planned,) = world.planned("outer").values()
    assert planned.tasks == ["etl/ready"]
    world.executed.clear()
    world.update("outer")
    world.finish()
    assert (ran(world), world.outdated()) == ([("inner", 1)], set())


def test_order_only_does_not_cover_the_wait_of_a_sub_run(world):
    world.add("load", at(2))
    world.add("inner", None, *waiting("load"))
    tasks = waiting("load", order_only=True)[0], Task("etl", StartWorkflow("inner"))
    world.add("outer", at(2), *tasks)
    for name in ("load", "outer", "load"):
        world.run(name, DAYS[0])
    world.add("outer", at(3), *tasks)
    assert world.outdated() == dates("outer", 1)
    world.repair("load", DAYS[0], dependents=True)
    world.finish()
    assert world.outdated() == set()


def test_a_sub_run_that_runs_again_alone_does_not_renew_its_parent(world):
    world.add("load", at(2))
    world.add("inner", None, *waiting("load"))
    send = Task("send", Shell("x"), after=("etl",))
    world.add("outer", at(2), Task("etl", StartWorkflow("inner")), send, Task("free", Shell("x")))
    for name in ("load", "outer", "load"):
        world.run(name, DAYS[0])
    world.do(RetryRun(world.now, world.of("inner")[0].id, "ready", "ann"))
    world.finish()
    world.do(RetryRun(world.now, world.of("outer")[0].id, "free", "ann"))
    world.finish()
    assert world.outdated() == dates("outer", 1)


@pytest.mark.parametrize("failing", ["ready", "check"])
def test_rerunning_an_unrelated_task_leaves_a_date_outdated(world, failing):
    """An optional task has given up or failed, and the tasks behind it stay as they are."""
    world.add("load", at(2))
    ready = Task("ready", Wait(after="load"), optional=True, timeout=1)
    check = Task("check", Shell("x"), after=("ready",), optional=True)
    send, free = Task("send", Shell("x"), after=("check",)), Task("free", Shell("x"))
    world.add("report", at(2), ready, check, send, free)
    world.on_attempt = lambda name, at, task: task != failing
    if failing == "check":
        world.run("load", DAYS[0])
    run = world.run_for("report", DAYS[0])
    world.go(world.now + 10)
    world.finish()
    world.run("load", DAYS[0])
    assert (world.state(run), world.outdated()) == ("SUCCEEDED", dates("report", 1))
    world.executed.clear()
    world.do(RetryRun(world.now, run, "free", "ann"))
    world.finish()
    assert (world.state(run), len(world.executed)) == ("SUCCEEDED", 1)
    assert world.outdated() == dates("report", 1)


@pytest.mark.parametrize("through", ["update", "repair"])
def test_a_date_that_runs_completely_takes_nothing_from_the_cache(balance, through):
    (first, *_) = balance.of("mail")
    assert why_fresh(balance.ledger.database, first.id) == ""
    balance.do(DeleteRun(balance.now, first.id))
    balance.repair("balance", DAYS[2], dependents=through == "repair")
    balance.finish()
    balance.update("mail")
    balance.finish()
    repairs = balance.of("mail")[2:]
    assert [why_fresh(balance.ledger.database, run.id) != "" for run in repairs] == [True] * 3


def read_in_airflow(world, run, task, used=""):
    """The live attempt of a task says that it has read the first date of `load`."""
    label = world.queries().graph("dag", 1).label
    (live,) = (x for x in world.attempts.values() if x.run == run and label(x.index) == task)
    ending = Declare("success", inputs=(Input("load", tick(DAYS[0]), used),))
    world.do(DeclareEnding(world.now, run, task, live.attempt, ending))


@pytest.mark.parametrize(
    ("kind", "had_succeeded", "is_outdated"),
    [
        ("PythonOperator", True, True),
        ("WaitForLoad", False, False),
        ("ExternalTaskSensor", True, False),
    ],
)
def test_an_input_that_runs_again_while_an_operator_works(world, kind, had_succeeded, is_outdated):
    world.add("load", at(2))
    world.add("dag", at(2), operator("read", operator=kind))
    if had_succeeded:
        world.run("load", DAYS[0])
    run = world.run_for("dag", DAYS[0])
    world.end_run(world.run_for("load", DAYS[0]))
    read_in_airflow(world, run, "read")
    world.finish()
    assert world.outdated() == (dates("dag", 1) if is_outdated else set())


@pytest.mark.parametrize("used", ["", "load"])
@pytest.mark.parametrize("kind", ["ExternalTaskSensor", "PythonOperator"])
def test_only_a_reused_sensor_is_renewed_by_the_tasks_after_it(world, kind, used):
    world.add("load", at(2))
    world.add("dag", at(2), operator("read", operator=kind), operator("send", "read"))
    world.run("load", DAYS[0])
    read_in_airflow(world, world.run_for("dag", DAYS[0]), "read", used)
    world.finish()
    assert world.outdated() == set()
    world.run("load", DAYS[0])
    assert world.outdated() == dates("dag", 1)
    world.repair("dag", DAYS[0], task="send")
    world.finish()
    assert world.outdated() == (set() if kind == "ExternalTaskSensor" else dates("dag", 1))


def test_waiting_for_a_task_of_a_deleted_workflow_revives_none_of_its_dates(balance):
    balance.do(DeleteWorkflow(balance.now, "mail"))
    balance.add("late", at(2), *waiting("mail/load"))
    balance.run("balance", DAYS[4])
    assert balance.outdated() == set()


def test_a_run_says_that_its_date_is_outdated(balance):
    balance.run("balance", DAYS[3])
    runs = balance.of("mail")
    causes = [_read_run(balance.queries(), run.id, ALL_NAMES)[1]["outdated"] for run in runs]
    assert causes[:2] == ["", "used balance of 2026-11-04 02:00, which ran again"]
    hidden = _read_run(balance.queries(), runs[1].id, Visible(("mail",)))[1]["outdated"]
    assert hidden.startswith("used ")
    assert "balance" not in hidden


@pytest.mark.parametrize("tasks", [(Task("load", Shell("y")),), waiting("other")])
def test_a_date_whose_wait_is_gone_is_repaired_for_good(world, tasks):
    world.add("load", at(2))
    world.add("other", at(2))
    world.add("report", at(2), *waiting("load"))
    for name in ("load", "other", "report", "load"):
        world.run(name, DAYS[0])
    world.add("report", at(2), *tasks)
    world.update("report")
    world.finish()
    assert world.outdated() == set()


def test_data_that_arrives_after_allow_missing_outdates_the_date(world):
    world.add("load", at(2))
    world.add("report", at(2), *waiting("load", allow_missing=True))
    world.run("report", DAYS[0])
    world.run("load", DAYS[0])
    assert world.outdated() == dates("report", 1)


def test_data_that_arrives_after_a_wait_was_ended_by_hand_outdates_the_date(world):
    world.add("load", at(2))
    world.add("report", at(2), *waiting("load"))
    run = world.run_for("report", DAYS[0])
    assert read_users(world.ledger.database, "load", tick(DAYS[0])) == ([], [])
    world.do(SetTask(world.now, run, "ready", TaskState.SUCCEEDED, None, "ann"))
    world.finish()
    assert (world.state(run), world.outdated()) == ("SUCCEEDED", set())
    world.run("load", DAYS[0])
    assert world.outdated() == dates("report", 1)
    world.update("report")
    world.finish()
    assert world.outdated() == set()


def test_a_wait_that_moves_to_another_tick_has_not_used_the_first(world):
    world.add("load", at(1))
    world.add("report", at(2), *waiting("load"))
    run = world.run_for("report", DAYS[0])
    world.add("load", at(2))
    world.run("load", DAYS[0], "11-01 01:00")
    assert (world.state(run), world.outdated()) == ("SUCCEEDED", set())


def test_a_deleted_workflow_has_no_outdated_dates(balance):
    balance.run("balance", DAYS[4])
    balance.do(DeleteWorkflow(balance.now, "mail"))
    assert balance.outdated() == set()


def test_a_plan_beyond_your_role_is_refused_and_reveals_nothing(balance):
    balance.run("balance", DAYS[2])
    for name, dependents in (("mail", False), ("balance", True)):
        with pytest.raises(Forbidden) as refusal:
            balance.plan(name, dependents, rights=operator_of(name))
        assert not {"mail", "balance"} & set(str(refusal.value).split())
        with pytest.raises(Forbidden, match="operator"):
            balance.plan(name, dependents, rights=operator_of(name, Grant(Role.VIEWER, "*")))
        assert balance.planned(name, dependents, rights=operator_of("*"))


@pytest.mark.parametrize("hour", [1, 3])
def test_a_backfill_names_the_used_ticks_that_its_schedule_no_longer_has(world, hour):
    def notes(day, visible=ALL_NAMES):
        sales = world.queries().workflow("sales").definition
        ticks = [tick(f"{day} 0{hour}:00")]
        return describe_former_ticks(world.queries(), sales, ticks, "Europe/Paris", visible)

    world.add("sales", at(2))
    world.add("report", at(4), *waiting("sales"))
    world.run("sales", *DAYS[:2])
    world.run("report", "11-01 04:00")
    assert notes("11-01") == []
    world.add("sales", at(hour))
    assert notes("11-02") == notes("11-01", Visible(("sales",))) == []
    assert notes("11-01")[0].endswith("grampus run start sales --tick 2026-11-01T02:00:00+01:00")
    world.run("sales", DAYS[0])
    assert world.outdated() == {("report", tick("11-01 04:00"))}


def test_a_wait_for_all_ticks_needs_each_one_of_its_window(world):
    world.add("hourly", HOURLY)
    world.add("daily", at(2), *waiting("hourly", "all"))
    world.run("hourly", HOURS[0], HOURS[2])
    run = world.run_for("daily", DAYS[1])
    assert "hourly of 2026-11-01 16:00, which has no run" in world.ready(run)[1]
    world.run("hourly", HOURS[1], "11-01 00:00", "11-02 08:00")
    assert (world.state(run), world.outdated()) == ("SUCCEEDED", set())
    world.run("hourly", HOURS[0])
    (cause,) = read_causes(world.queries(), "daily", ALL_NAMES).values()
    assert cause == ("hourly", tick(HOURS[0]), True)


@pytest.mark.parametrize(
    ("schedule", "after", "moved", "meant"),
    [
        (at(2), "hourly", None, "all"),
        (at(2), "beside", None, "all"),
        (at(2), "unknown", None, None),
        (at(2), "hourly", "0h", "0h"),
        (HOURLY, "hourly", None, None),
        (Schedule("0 2 * * 1-5", tz="Europe/Paris"), "daily", None, None),
        (None, "hourly", None, None),
    ],
)
def test_a_wait_for_a_more_frequent_workflow_gets_all_ticks(world, schedule, after, moved, meant):
    world.add("hourly", HOURLY)
    world.add("daily", at(1))
    workflow = Workflow("report", waiting(after, moved), schedule=schedule)
    beside = {"beside": Workflow("beside", (), schedule=HOURLY)}
    assert complete_waits(world.queries(), workflow, beside, world.now).tasks == waiting(
        after, meant
    )


def test_a_backfill_of_a_follower_runs_the_dates_that_its_upstream_has(world):
    world.add("sales", at(2))
    world.run("sales", DAYS[0], DAYS[2])
    world.add("mail", following("sales"))
    world.backfill("sales", "11-04", "11-04")
    ends = tick(DAYS[0]), tick(DAYS[4])
    world.do(
        StartBackfill(world.now, "bf-m", "mail", "mail", 1, b"{}", "missing", *ends, 5, 5, 9, "")
    )
    assert [run.tick for run in world.of("mail")] == [tick(DAYS[0]), tick(DAYS[2])]
    assert "sales has to succeed" in list_backfills(world.queries(), 1)[0].reason
    world.finish()
    assert [run.tick for run in world.of("mail")] == [tick(DAYS[day]) for day in (0, 2, 3)]
    view = list_backfills(world.queries(), 1)[0]
    assert (view.state, view.succeeded, view.passed) == ("SUCCEEDED", 3, 2)


def test_the_search_follows_ranges_in_any_order_and_ends_in_a_circle():
    def link(name, tick, used, first, last):
        return Link(name, tick, name, "", used, first, last)

    windows = [link("b", last, "a", last - 2, last) for last in (9, 3, 12, 6)]
    links = {"a": windows, "b": [link("a", 1, "b", 3, 3)]}
    found = find_outdated([link("a", 1, "x", 1, 1)], links.__getitem__)
    assert found.successes == {("a", 1), ("b", 3)}


def test_an_outdated_hour_outdates_only_the_day_whose_window_has_it(world):
    world.add("source", HOURLY)
    world.add("hourly", HOURLY, *waiting("source"))
    world.add("daily", at(2), *waiting("hourly", "all"))
    for name in ("source", "hourly"):
        world.run(name, *HOURS, "11-02 08:00", "11-02 16:00", "11-03 00:00")
    world.run("daily", *DAYS[1:3])
    world.run("source", HOURS[0])
    assert world.outdated() == {("hourly", tick(HOURS[0]))} | dates("daily", 2)


def test_a_follower_with_a_period_has_used_each_tick_in_it(world):
    world.add("hourly", HOURLY)
    world.add("daily", following("hourly", per="day"))
    world.run("hourly", "11-01 00:00", *HOURS[:2])
    world.run("hourly", HOURS[2])
    assert (len(world.of("daily")), world.outdated()) == (1, set())
    world.run("hourly", HOURS[1])
    assert world.outdated() == {("daily", tick("11-01 00:00"))}
    world.update("daily")
    world.finish()
    assert world.outdated() == set()


def test_order_only_also_covers_a_retry_of_an_earlier_run(world):
    world.add("load", at(2))
    world.add("report", at(2), *waiting("load"), Task("free", Shell("x")))
    world.run("load", DAYS[0])
    run = world.run("report", DAYS[0])
    world.add("report", at(2), *waiting("load", order_only=True))
    world.run("load", DAYS[0])
    world.do(RetryRun(world.now, run, "free", "ann"))
    world.finish()
    assert (world.state(run), world.outdated()) == ("SUCCEEDED", set())


def test_a_task_that_has_failed_has_no_links(world):
    world.add("source", at(2))
    optional = Task("load", Shell("x"), after=("ready",), optional=True)
    world.add("load", at(2), waiting("source")[0], optional)
    world.add("report", at(2), *waiting("load/load"))
    world.run("source", DAYS[0])
    world.fail(run := world.run_for("load", DAYS[0]))
    world.run("source", DAYS[0])
    assert world.state(run) == "SUCCEEDED"
    assert read_outdated(world.queries()).successes == {("load", tick(DAYS[0]))}


def test_no_date_waits_for_a_later_one_of_its_own_or_in_a_circle():
    a1, a2, b1, c1 = ("a", 1), ("a", 2), ("b", 1), ("c", 1)
    assert without_deadlocks({a1: {a2}, a2: {a1}}) == {a1: set(), a2: {a1}}
    kept = without_deadlocks({a1: {b1}, b1: {c1}, c1: {b1}})
    assert (kept[a1], len(kept[b1] | kept[c1])) == ({b1}, 1)
    chain = {a1: set(), b1: {a1}, a2: {b1, a1}}
    assert without_deadlocks(chain) == chain


@pytest.mark.parametrize("order_only", [False, True])
@pytest.mark.parametrize("state", ["running", "succeeded", "deleted"])
def test_a_backfilled_follower_does_not_rerun_by_itself(world, order_only, state):
    world.add("sales", at(2))
    world.add("mail", following("sales", order_only=order_only))
    world.backfill("sales", "11-01", "11-01")
    world.finish()
    day = tick(DAYS[0])
    world.do(
        StartBackfill(world.now, "bf-m", "mail", "mail", 1, b"{}", "missing", day, day, 1, 1, 9, "")
    )
    (mail,) = world.of("mail")
    if state != "running":
        world.finish()
    if state == "deleted":
        world.do(DeleteRun(world.now, mail.id))
    world.end_run(world.run_for("sales", DAYS[0]))
    world.finish()
    assert [name for name, _ in ran(world)].count("mail") == 1
    assert world.outdated() == (set() if order_only else dates("mail", 1))


def test_a_repair_goes_back_to_a_date_that_it_has_passed(balance):
    balance.run("balance", DAYS[1])
    backfill = balance.update("balance")
    balance.finish(most=1)
    balance.end_run(balance.run_for("balance", DAYS[1]))
    assert balance.update("balance") == backfill
    balance.finish()
    assert balance.outdated() == dates("mail", 3, 4, 5)


def test_a_repair_pauses_after_too_many_failures(balance):
    balance.run("balance", DAYS[0])
    balance.on_attempt = lambda *_: False
    balance.update("balance", dependents=True, max_failed=1)
    balance.finish()
    assert balance.backfill_states() == {"balance": "PAUSED"}


def test_a_follower_is_not_repaired_from_half_repaired_data(balance):
    balance.run("balance", DAYS[4])
    balance.repair("balance", DAYS[4])
    balance.update("mail")
    assert (len(balance.attempts), balance.backfill_states()["mail"]) == (1, "RUNNING")
    for _ in range(2):  # The repair tries its failed input once more.
        balance.fail(balance.of("balance")[-1].id)
    assert (balance.outdated(), balance.backfill_states()["mail"]) == (dates("mail", 5), "FAILED")


@pytest.mark.parametrize("through", ["update", "repair"])
def test_followers_without_a_run_start_once_and_only_with_their_inputs(balance, through):
    balance.add("missing", at(2))
    followed = {"a": ("z",), "z": ("balance",), "x": ("balance", "missing"), "y": ("x",)}
    for name, after in followed.items():
        balance.add(name, Schedule(after=after, per="day" if name == "x" else None))
    if through == "update":
        balance.run("balance", DAYS[3])
        balance.update("balance", dependents=True, without_run="run")
    else:
        balance.repair("balance", DAYS[4], dependents=True, without_run="run")
    balance.finish()
    assert [name for name, _ in ran(balance) if name in followed] == ["z", "a"]


def test_a_run_by_hand_keeps_what_a_named_schedule_has_followed(world):
    world.add("load", at(2))
    world.add("report", {"early": following("load"), "late": at(9)})
    for name in ("load", "report"):
        world.run(name, DAYS[0])
    for _ in range(2):
        assert world.outdated() == set()
        world.run("load", DAYS[0])
        assert world.outdated() == dates("report", 1)
        world.update("report")
        world.finish()


def test_a_repair_uses_what_the_newest_version_follows(balance):
    balance.add("rates", at(2))
    balance.run("rates", DAYS[4])
    balance.add("mail", following("rates"))
    balance.repair("mail", DAYS[4])
    balance.finish()
    balance.run("rates", DAYS[4])
    assert balance.outdated() == dates("mail", 5)


@pytest.mark.parametrize(
    ("name", "moved", "day"),
    [("load", "previous", 3), ("report", "previous", 3), ("report", None, 2), ("report", "all", 2)],
)
def test_dates_before_a_former_start_outdate_what_did_without_them(world, name, moved, day):
    tasks = waiting("load", moved, allow_missing=name != "load")
    world.add("report", at(2), *tasks)
    world.add("load", at(2, start="2026-11-03"), *waiting("load", "previous"))
    world.run(name, DAYS[day - 1])
    world.add("load", at(2, start="2026-11-02"), *waiting("load", "previous"))
    world.run("load", DAYS[1])
    assert world.outdated() == dates(name, day)


@pytest.mark.parametrize("hour", [1, 3])
def test_backfilled_dates_are_repaired_after_their_schedule_has_moved(balance, hour):
    balance.add("balance", at(hour), *waiting("balance", "previous"))
    for _ in range(2):
        balance.run("balance", DAYS[3])
        assert dates("balance", 5) <= balance.outdated()
        balance.update("balance", dependents=True)
        balance.finish()
        assert balance.outdated() == set()


@pytest.mark.parametrize("cron", ["15 */8 * * *", "0 */4 * * *", "0 0 * * *"])
def test_a_wait_for_all_ticks_needs_those_that_were_planned_at_the_time(world, cron):
    world.add("hourly", HOURLY)
    world.run("hourly", *HOURS)
    world.add("daily", at(2, start="2026-11-22"), *waiting("hourly", "all"))
    world.on_attempt = lambda name, at, task: at != tick("11-21 08:00")
    world.until("11-21 11:00")
    world.finish()
    failed = world.of("hourly")[-1].id
    world.add("hourly", Schedule(cron, tz="Europe/Paris", overlap="allow"))
    world.until("11-22 03:00")
    world.finish()
    (run,) = world.of("daily")
    assert f"FAILED in run {failed}" in world.ready(run.id)[1]
    world.retry(failed)
    world.end_run(failed)
    assert world.ready(run.id) == ("SUCCEEDED", "")
    # A backfilled day counts too, unless it has only some of today's ticks.
    state, _ = world.ready(world.run_for("daily", DAYS[1]))
    assert state == ("WAITING" if "*/4" in cron else "SUCCEEDED")


def test_a_range_limits_the_dates_but_not_their_inputs_and_dependents(balance):
    def planned(name, day, dependents=False):
        return set(balance.planned(name, dependents, *[tick(DAYS[day - 1])] * 2))

    balance.run("balance", DAYS[2])
    assert planned("mail", 4) == dates("balance", 4) | dates("mail", 4)
    assert planned("balance", 3) == set()
    assert planned("balance", 5, dependents=True) == dates("balance", 4, 5) | dates("mail", 5)
    assert planned("balance", 3, dependents=True) == balance.outdated()
    assert planned("balance", 4, dependents=True) == balance.outdated() - dates("mail", 3)


def test_the_plan_lists_indirect_followers_and_periods_without_a_run(balance):
    balance.run("balance", DAYS[3])
    balance.add("daily", following("balance", per="day"))
    balance.add("copy", following("daily"))
    balance.add("monthly", following("balance", per="month"))
    new = balance.plan("balance", dependents=True).answer.without_run
    assert list(by_date(new)) == [(name, tick("11-05 00:00")) for name in ("copy", "daily")]


def test_a_retry_leaves_out_the_dates_that_were_accepted_meanwhile(balance):
    balance.run("balance", DAYS[2])
    backfill = balance.update("balance")
    balance.fail(balance.of("balance")[-1].id)
    balance.accept("balance", "2026-11-04", "2026-11-04")
    balance.do(*balance.acceptance("balance"))
    balance.do(SteerBackfill(balance.now, backfill, "retry", "ann"))
    assert (balance.attempts, balance.backfill_states()) == ({}, {"balance": "SUCCEEDED"})


@pytest.mark.parametrize("why", ["deleted", "new_version", ""])
@pytest.mark.parametrize("name", ["source", "last"])
def test_a_repair_includes_the_users_of_other_tasks_that_it_runs_again(world, name, why):
    world.add("source", at(2))
    world.add("load", at(2), *waiting("source"), Task("free", Shell("x")))
    world.add("user", at(2), *waiting("load/free"))
    world.add("last", at(2), *waiting("user"), Task("also", Wait(after="load/load")))
    for each in ("source", "load", "user", "last", "source"):
        world.run(each, DAYS[0])
    if why == "deleted":
        world.do(DeleteRun(world.now, world.of("load")[0].id))
    elif why:
        world.add("load", at(2), *waiting("source"), Task("free", Shell("x"), after=("load",)))
    assert (world.planned("user"), set(world.planned("load"))) == ({}, dates("load", 1))
    world.update(name, dependents=name == "source")
    world.finish()
    assert world.outdated() == set()


def test_a_chain_of_deleted_runs_is_repaired_at_once(world):
    world.add("load", at(2), *waiting("load/free", "previous"), Task("free", Shell("x")))
    world.run("load", *DAYS, DAYS[0])
    for run in world.of("load"):
        world.do(DeleteRun(world.now, run.id))
    assert world.outdated() == dates("load", 2)
    world.update("load", max_parallel=3)
    world.finish()
    assert (len(world.of("load")), world.outdated()) == (4, set())


def test_an_operator_depends_on_a_run_that_has_no_planned_tick(world):
    world.add("load")
    world.add("dag", None, operator("read"))
    for name in ("load", "dag"):
        world.now += 1
        world.propose(SubmitRun(world.now, name, name, 1, b"{}", "r", 0, world.now))
    world.turn()
    assert not world.ledger.database.one("SELECT 1 FROM run_tick")
    ending = Declare("success", inputs=(Input("load", world.of("load")[0].tick, "load"),))
    world.do(DeclareEnding(world.now, "dag", "read", 1, ending))
    world.finish()
    assert [x.run for x in dependents_of_run(world.queries(), "load", None, ALL_NAMES)] == ["dag"]
