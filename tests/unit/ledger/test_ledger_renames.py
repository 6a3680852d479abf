"""Dates survive a rename and a prune, and a workflow fails by its newest date."""

import pytest

from grampus.api.definitions.datasets import describe_other_writers
from grampus.api.definitions.named_rights import check_named
from grampus.api.definitions.old_names import check_renames, describe_uses
from grampus.domain.access.roles import Grant, Role
from grampus.domain.access.visible import ALL_NAMES
from grampus.domain.workflow import Deadline, Schedule, StartWorkflow, Task, Workflow
from grampus.errors import Forbidden
from grampus.ledger.alerts.commands import AddAlertRule
from grampus.ledger.alerts.queries import _read_alerts
from grampus.ledger.dates.pruning import HIDDEN_MS
from grampus.ledger.dates.queries import list_failed_backfills
from grampus.ledger.runs.commands import (
    CancelRun,
    DeleteRun,
    DeleteWorkflow,
    PauseSchedule,
    PauseWorkflow,
    SubmitTrial,
    pack_definition,
)
from grampus.server.alerts.message import Message
from grampus.server.alerts.pagerduty import make_events
from tests.support.worlds.datasets_site import Site, change, reader, writer
from tests.support.worlds.dates_world import Dates, tick
from tests.support.worlds.waiting_world import LOAD, at, waiting
from tests.unit.ledger.test_dataset_flow import play
from tests.unit.ledger.test_ledger_repairs import operator_of

DAYS = [f"11-0{day} 02:00" for day in range(1, 4)]
DAILY = at(2)


def flow(name, *tasks, schedule=DAILY, **more):
    more["schedules" if isinstance(schedule, dict) else "schedule"] = schedule
    return Workflow(name, tasks or (LOAD,), **more)


def after(name):
    return Schedule(after=(name,), tz="Europe/Paris", overlap="allow")


OLD, NEW, REPORT = flow("old"), flow("new", renamed_from="old"), flow("report", *waiting("old"))


@pytest.fixture
def world(monkeypatch):
    world = Dates(monkeypatch)
    world.deploy(OLD, REPORT)
    world.run("old", *DAYS[:2])
    world.run("report", *DAYS[:2])
    world.do(AddAlertRule(world.now, ("recovered",), "*", "team", "ann"))
    return world


def backfilled(world, name):
    """Returns how many of the three days run."""
    world.executed.clear()
    world.backfill(name, "11-01", "11-03")
    world.finish()
    return len(world.executed)


def failing(world):
    found = {x.name: x.failing.run.id for x in world.queries().overview().workflows if x.failing}
    assert world.queries().failing_workflows() == set(found)
    return found


def recovered(world):
    return [name for (name,) in world.ledger.database.query("SELECT workflow FROM alert")]


def test_a_rule_for_the_old_name_follows_until_that_is_used_again(world):
    def alerted(day):
        world.ledger.database.execute("DELETE FROM alert")
        world.fail(world.run_for("new", day))
        return world.ledger.database.query("SELECT channel FROM alert")

    world.do(AddAlertRule(world.now, ("failed",), "old", "pager", "ann"))
    world.deploy(NEW, REPORT)
    assert alerted(DAYS[2]) == [("pager",)]
    assert "rule" not in str(describe_uses(world.queries(), "old", "new", {}, ALL_NAMES))
    world.deploy(flow("new"), OLD, REPORT)
    assert alerted("11-04 02:00") == []


def test_a_rename_moves_dates_pauses_and_the_failure_there_and_back(world):
    world.fail(failed := world.run_for("old", DAYS[2]))
    world.do(PauseSchedule(world.now, "old", True, "ann"))
    world.do(PauseWorkflow(world.now, "old", True))
    said = world.deploy(NEW, REPORT, prune=False)
    assert said == ["takes over from old: 2 dates, its failure, its pause"]
    assert (failing(world), world.queries().workflow("old")) == ({"new": failed}, None)
    schedule = world.queries().schedule("new")
    assert (schedule.paused, schedule.workflow_paused) == (True, True)
    waiter = world.run_for("report", DAYS[2])
    assert "grampus run start new --tick 2026-11-03T02:00" in world.ready(waiter)[1]
    world.do(PauseWorkflow(world.now, "new", False))
    world.run("new", DAYS[0])
    assert world.outdated() == {("report", tick(DAYS[0]))}

    assert world.roll_back() == ["takes over from new: 2 dates, its failure, its pause"]
    world.retry(failed)
    world.finish()
    assert (world.state(waiter), recovered(world)) == ("SUCCEEDED", ["old"])
    assert world.deploy(NEW, REPORT) == ["takes over from old: 3 dates, its pause"]
    assert backfilled(world, "new") == 0


@pytest.mark.parametrize("schedule", [at(13, overlap="queue"), {"eu": at(13, overlap="queue")}])
def test_an_active_run_counts_for_the_new_name(world, schedule):
    world.deploy(flow("old", schedule=schedule), flow("mail", schedule=after("old")))
    world.until("11-20 13:00")
    world.now = tick("11-21 13:00") + 5
    world.deploy(
        flow(
            "post", *waiting("new/load", period="today"), schedule=after("new"), renamed_from="mail"
        ),
        flow("new", schedule=schedule, renamed_from="old"),
    )
    assert [each.state for each in world.of("new")] == ["QUEUED"]
    world.backfill("new/eu" if isinstance(schedule, dict) else "new", "11-20", "11-20")
    world.executed.clear()
    world.finish()
    assert sorted(name for name, *_ in world.executed) == ["new", "old", "post", "post"]


def test_a_running_balance_still_waits_for_its_gap(world):
    world.deploy(flow("old", *waiting("old", "previous"), schedule=at(13)))
    world.until("11-20 13:00")
    world.fail(failed := world.of("old")[-1].id)
    world.deploy(flow("new", *waiting("new", "previous"), schedule=at(13), renamed_from="old"))
    world.until("11-21 13:00")
    assert f"FAILED in run {failed}" in world.ready(world.of("new")[0].id)[1]


@pytest.mark.parametrize("prune", [False, True])
def test_the_field_can_be_added_late_and_counts_once(world, prune):
    world.deploy(flow("new"), REPORT, prune=prune)
    world.run("new", *DAYS[1:])
    world.deploy(NEW, REPORT)
    assert (backfilled(world, "new"), world.outdated()) == (0, {("report", tick(DAYS[1]))})
    (said,) = world.deploy(OLD, source="other")
    assert said.startswith("starts without dates, because they moved to new")
    assert world.deploy(flow("new")) + world.deploy(NEW) == []
    assert backfilled(world, "old") == 3


def test_a_reader_gets_the_version_of_its_date_across_a_rename():
    site = Site()
    site.publish("old", writer())
    play(site, "old", 1, "monday")
    tuesday = site.start("old", 2)
    site.publish("other", writer())
    site.publish("new", writer(), renamed_from="old")
    assert describe_other_writers(site.queries(), "new", ALL_NAMES) == []
    site.end(tuesday, change("tuesday"))
    play(site, "new", 3, "wednesday")
    site.publish("report", waiting("new")[0], reader(after=("ready",)))
    for date, text in ((1, "monday"), (2, "tuesday")):
        run = play(site, "report", date)
        assert (site.given(run), site.warnings(run)) == ([text], [])


@pytest.mark.parametrize("keeps", ["time", "rollback", "run", None])
def test_hidden_dates_expire_once_nothing_keeps_them(world, keeps):
    world.deploy(flow("other", schedule=None))
    for run in world.of("old")[keeps == "run" :]:
        world.do(DeleteRun(world.now, run.id))
    world.now += HIDDEN_MS * (keeps != "time")
    for number in range(9 if keeps == "rollback" else 11):
        world.deploy(flow(f"other{number}", schedule=None))
    assert world.deploy(OLD) == ["gets back its 2 dates"] * bool(keeps)


def test_what_prevents_a_rename(world):
    with pytest.raises(Forbidden, match="renamed from old"):
        check_named(operator_of("old", Grant(Role.AUTHOR, "new")), NEW)
    assert world.deploy(NEW, source="other")[0].endswith("to rename it, add --take-over")
    assert "there is no workflow odl" in world.deploy(flow("x", renamed_from="odl"), source="x")[0]
    assert [index for index, _ in check_renames({0: OLD, 1: NEW})] == [1]
    assert [index for index, _ in check_renames({0: NEW, 1: flow("x", renamed_from="old")})] == [1]
    world.do(PauseWorkflow(world.now, "old", True))
    assert world.run_for("old", DAYS[2]) in world.deploy(NEW)[0]
    assert world.backfill("old", "11-05", "11-06") in world.deploy(NEW)[0]


def test_a_pruned_workflow_hides_its_dates_which_still_become_outdated(world):
    world.deploy(OLD)
    world.run("old", DAYS[0], DAYS[2])
    assert (world.outdated(), world.planned("old", dependents=True)) == (set(), {})
    assert world.roll_back() == ["gets back its 2 dates"]
    assert (backfilled(world, "report"), world.outdated()) == (1, {("report", tick(DAYS[0]))})


@pytest.mark.parametrize("is_deleted", [False, True])
def test_a_deletion_or_another_project_forgets_hidden_dates(world, is_deleted):
    world.fail(world.run_for("old", DAYS[2]))
    world.deploy(REPORT)
    if is_deleted:
        world.do(DeleteWorkflow(world.now, "old"))
        assert world.deploy(OLD) == []
    else:
        assert world.deploy(OLD, source="other")[0].startswith("starts without the 2 dates")
    assert (failing(world), backfilled(world, "old"), recovered(world)) == ({}, 3, [])


@pytest.mark.parametrize("is_recorded", [False, True])
def test_only_the_newest_date_ends_a_failure(world, is_recorded):
    world.fail(older := world.run_for("old", "10-31 02:00"))
    assert failing(world) == {}
    world.fail(newest := world.run_for("old", DAYS[2]))
    world.ledger.database.execute("DELETE FROM newest_date WHERE NOT ?", (is_recorded,))
    world.do(CancelRun(world.now, world.run_for("old", "11-04 02:00"), "ann"))
    world.retry(older)
    world.run("old", DAYS[0])
    assert (failing(world), recovered(world)) == ({"old": newest}, [])
    assert (backfilled(world, "old"), failing(world), recovered(world)) == (1, {}, ["old"])


def test_a_run_for_a_future_date_hides_no_later_failure(world):
    world.run("old", "12-24 02:00")
    world.until("11-21 02:00")
    world.fail(failed := world.of("old")[-1].id)
    assert failing(world) == {"old": failed}


def test_a_failed_backfill_is_listed_until_its_dates_are_done(world):
    id = world.backfill("old", "11-02", "11-03", selected="all")
    for _ in range(2):
        world.fail(world.of("old")[-1].id)
    world.deploy(NEW)
    assert list_failed_backfills(world.queries(), ALL_NAMES, {}) == [(id, "new", 2, 2)]
    world.run("new", DAYS[1])
    assert list_failed_backfills(world.queries(), ALL_NAMES, {}) == [(id, "new", 1, 1)]
    world.accept("new", "2026-11-03", "2026-11-03")
    assert list_failed_backfills(world.queries(), ALL_NAMES, {}) == []


def test_a_date_counts_once_however_often_it_has_failed(world):
    ids = []
    for first, last in (("11-02", "11-03"), ("11-03", "11-04")):
        ids.append(world.backfill("old", first, last, selected="all"))
        for _ in range(2):
            world.fail(world.of("old")[-1].id)
    listed = list_failed_backfills(world.queries(), ALL_NAMES, {"old": world.of("old")[-1].tick})
    assert listed == [(ids[1], "old", 2, 1), (ids[0], "old", 2, 1)]


def test_a_date_that_its_schedule_ran_under_the_old_name_can_be_repaired(world):
    world.until("11-21 02:00")
    world.finish()
    world.deploy(OLD, flow("sums", *waiting("old"), renamed_from="report"))
    world.run("old", "11-21 02:00")
    world.update("sums")
    world.finish()
    assert (world.backfill_states(), world.outdated()) == ({"sums": "SUCCEEDED"}, set())


def test_a_run_under_the_old_name_meets_the_deadline_of_the_new_one(world):
    world.deploy(flow("old", deadline=Deadline("03:00")))
    world.do(AddAlertRule(world.now, ("late",), "*", "team", "ann"))
    world.until("11-21 02:00")
    world.deploy(flow("new", deadline=Deadline("03:00"), renamed_from="old"))
    world.finish()
    world.until("11-21 04:00")
    assert world.ledger.database.query("SELECT text FROM alert") == []
    assert world.ledger.database.query("SELECT workflow FROM last_success") == [("new",)]


def test_a_run_that_a_trial_starts_ends_no_failure(world):
    world.fail(failed := world.run_for("old", DAYS[2]))
    packed = pack_definition(Workflow("tried", (Task("all", StartWorkflow("old")),)).content())
    world.do(SubmitTrial(world.now, "trial", "tried", 5, packed, b"{}", "r", 0, world.now))
    world.finish()
    assert (world.state("trial"), failing(world)) == ("SUCCEEDED", {"old": failed})


def test_a_refused_deployment_moves_nothing_back(world):
    world.deploy(NEW)
    assert "starts itself" in world.deploy(flow("old", Task("all", StartWorkflow("old"))))[0]
    assert backfilled(world, "new") == 1


@pytest.mark.parametrize("failed_at", [DAYS[2], "11-03 23:30", "11-03 00:30"])
@pytest.mark.parametrize("schedule", [DAILY, Schedule(event="never", tz="Europe/Paris")])
def test_accepting_the_failed_date_ends_the_failure(world, schedule, failed_at):
    world.deploy(flow("old", schedule=schedule))
    world.fail(failed := world.run_for("old", failed_at))
    world.accept("old", "2026-10-01", "2026-11-02")
    assert (failing(world), recovered(world)) == ({"old": failed}, [])
    for _ in range(2):
        world.accept("old", "2026-11-03", "2026-11-03")
        assert (failing(world), recovered(world)) == ({}, ["old"])
    world.fail(again := world.run_for("old", "11-03 23:30"))
    assert failing(world) == {"old": again}


def test_a_recovery_resolves_the_incident_of_the_old_name(world):
    world.do(AddAlertRule(world.now, ("failed",), "*", "team", "ann"))
    world.fail(world.run_for("old", DAYS[2]))
    world.deploy(NEW)
    world.run("new", DAYS[2])
    world.ledger.database.execute("UPDATE alert SET notification = 1")
    message = Message("m", "title", "", "", False, tuple(_read_alerts(world.queries(), 1, 9)), 2)
    trigger, *rest = make_events(message, "c", "").values()
    assert {"event_action": "resolve", "dedup_key": trigger["dedup_key"]} in rest


def test_the_plan_names_settings_that_stay_with_the_old_name(world):
    for pattern, count in (("*", 0), ("ol*", 1)):
        world.ledger.database.execute("INSERT INTO quota (pattern) VALUES (?)", (pattern,))
        said = describe_uses(world.queries(), "old", "new", {"report": None}, ALL_NAMES)
        assert said == ["set for old, but not for new: a quota"] * count


@pytest.mark.parametrize("is_resumed", [False, True])
def test_a_prune_that_is_rolled_back_keeps_the_state_of_an_imported_schedule(world, is_resumed):
    world.deploy(flow("moved", schedule=at(2, paused=True)))
    if is_resumed:
        world.do(PauseSchedule(world.now, "moved", False, "ann"))
    world.deploy(OLD)
    world.roll_back()
    assert world.queries().schedule("moved").paused != is_resumed


@pytest.mark.parametrize(("name", "old"), [("job", ""), ("renamed", "job")])
def test_an_import_that_gains_a_schedule_begins_paused(world, name, old):
    world.deploy(flow("job", schedule=Schedule(event="never"), imported_from="x:1"))
    for hour, is_paused in ((2, True), (3, False)):
        world.deploy(
            flow(name, schedule=at(hour, paused=True), imported_from="x:1", renamed_from=old)
        )
        assert world.queries().schedule(name).paused == is_paused
        world.do(PauseSchedule(world.now, name, False, "ann"))


def test_the_plan_names_the_accepted_dates_of_a_placeholder(world):
    world.deploy(flow("ods", schedule=None))
    world.accept("ods", "2026-11-01", "2026-11-02")
    assert world.deploy(flow("new", renamed_from="ods")) == ["takes over from ods: accepted dates"]


def test_a_resumed_follower_without_dates_stays_active_through_a_rename(world):
    more = {"schedule": Schedule(after=("old",), paused=True), "imported_from": "x:1"}
    world.deploy(OLD, flow("mail", **more))
    world.do(PauseSchedule(world.now, "mail", False, "ann"))
    said = world.deploy(OLD, flow("post", renamed_from="mail", **more))
    assert (said, world.queries().schedule("post").paused) == (
        ["takes over from mail: no dates"],
        False,
    )


def test_accepting_another_date_reports_no_recovery(world):
    world.fail(world.run_for("old", "10-31 02:00"))
    world.accept("old", "2026-10-01", "2026-10-01")
    assert recovered(world) == []
