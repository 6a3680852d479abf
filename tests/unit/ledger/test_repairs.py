"""The server's repair and `repair: auto`, with the real leader and API."""

from __future__ import annotations

from datetime import UTC, datetime, timedelta
from unittest.mock import Mock

import pytest

from grampus import shell, workflow
from grampus.domain.run import AttemptState
from grampus.domain.workflow import AutoRepair
from grampus.errors import InvalidInput
from grampus.ledger.backfills import reporting
from grampus.ledger.backfills.repair_commands import BeginRepair, Scope
from grampus.ledger.commands import Refusal
from grampus.ledger.repairs import automatic
from grampus.ledger.repairs.automatic import RETRY_DELAYS
from grampus.scheduler.starts.repair_planner import RepairPlanner
from grampus.sdk.loading.load import load
from grampus.sdk.loading.yaml.dump import dump
from tests.support.worlds.datasets_site import change
from tests.support.worlds.whole_leader import Refused, whole_leader

DAY_S = 86_400
LOAD = """
workflow: load
schedule: {cron: "0 2 * * *"}
tasks: {fetch: {shell: "fetch {{ tick.date }}"}}
"""
TOTAL = """
workflow: total
schedule: {after: load}
tasks: {add: {shell: "add {{ tick.date }}"}}
"""
APPENDS = LOAD.replace('}}"}}', '}}", writes: {shop: out}}}')
ALL = {"workflow": "load", "only": "outdated", "dependents": True}


class Leader:
    """It begins at noon on February 28. Dates are named like `load 3`, for a day in March."""

    def __init__(self, site):
        self.site, self.ran, self.failing = site, [], set()

    def publish(self, *texts):
        for text in texts:
            self.site.apply(text)

    def date_of(self, run):
        view = self.site.queries().run(run)
        return f"{view.workflow} {datetime.fromtimestamp(view.tick / 1000, UTC).day}"

    def active(self):
        return sorted(self.date_of(order.run) for order in self.site.attempts.values())

    def work(self, most=100):
        """Ends attempts until the leader starts no more, and returns their dates."""
        self.ran = []
        for _ in range(most):
            for seconds in (1, 5):
                self.site.wait(0 if self.site.attempts else seconds)
            if not self.site.attempts:
                break
            run = next(iter(self.site.attempts.values())).run
            self.ran.append(date := self.date_of(run))
            if date in self.failing:
                self.site.end(run, state=AttemptState.FAILED)
            elif self.site.graph_of(run).tasks[0].writes:
                self.site.end(run, change(f"rows {len(self.site.log)}"))
            else:
                self.site.end(run)
        return self.ran

    def nights(self, count, failing=()):
        self.failing = set(failing)
        for _ in range(count):
            self.site.wait(DAY_S - (self.site.now / 1000 - 7_200) % DAY_S)
            self.work()
        self.failing = set()

    def start(self, body):
        return self.site.ask("POST", "/backfills", body)["id"]

    def show(self, id):
        return self.site.ask("GET", f"/backfills/{id}")

    def progress(self, id):
        return {
            f"{x['schedule']} {int(x['tick'][8:10])}": x["state"] for x in self.show(id)["dates"]
        }

    def unfinished(self):
        dates = self.site.ask("GET", "/dates")["unfinished"]
        return {f"{x['schedule']} {int(x['tick'][8:10])}": x["state"] for x in dates}


@pytest.fixture
def leader(tmp_path):
    with whole_leader(
        round(datetime(2026, 2, 28, 12, tzinfo=UTC).timestamp() * 1000), tmp_path
    ) as x:
        yield Leader(x)


def march(first, last):
    return {"first": f"2026-03-0{first}", "last": f"2026-03-0{last}"}


def february(first, last, name="load"):
    return {"workflow": name, "first": f"2026-02-{first}", "last": f"2026-02-{last}"}


def test_a_repair_runs_failed_dates_and_their_followers_under_any_leader(leader):
    leader.publish(LOAD, TOTAL)
    leader.nights(3, failing={"load 1", "load 2", "total 3"})
    id = leader.start(ALL)
    assert leader.progress(id) == {
        "load 1": "RUNNING", "total 1": "WAITING", "load 2": "WAITING", "total 2": "WAITING",
        "total 3": "RUNNING",
    }  # fmt: skip
    ran = []
    while step := leader.work(most=1):
        ran += step
        leader.site.elect()
    assert sorted(ran) == ["load 1", "load 2", "total 1", "total 2", "total 3"]
    shown = leader.show(id)
    assert (shown["state"], shown["succeeded"], shown["ticks"]) == ("SUCCEEDED", 5, 5)
    assert leader.unfinished() == {}
    with pytest.raises(Refused, match="no date of load is failed"):
        leader.start(ALL)


def test_a_second_failure_stops_only_what_depends_on_it(leader, monkeypatch):
    monkeypatch.setattr(reporting, "raise_alert", alert := Mock())
    leader.publish(LOAD, TOTAL)
    leader.nights(2, failing={"load 1", "load 2"})
    leader.failing = {"load 1"}
    id = leader.start(ALL)
    assert leader.work() == ["load 1", "load 2", "total 2"]
    shown = leader.show(id)
    assert (shown["state"], shown["failed"]) == ("FAILED", 2)
    assert "waits for load of 2026-03-01 02:00, which has failed" in {
        each["reason"] for each in shown["failures"]
    }
    assert [(call.args[2], call.kwargs["workflow"]) for call in alert.call_args_list] == [
        ("failed", "load"),
        ("failed", "total"),
    ]
    leader.failing = set()
    leader.site.ask("POST", f"/backfills/{id}/retry")
    assert (leader.work(), leader.show(id)["state"]) == (["load 1", "total 1"], "SUCCEEDED")


def test_asking_again_during_a_repair_retries_what_has_failed_in_it(leader):
    leader.publish(LOAD)
    leader.nights(2, failing={"load 1", "load 2"})
    leader.failing = {"load 1"}
    id = leader.start(ALL)
    leader.work(most=1)
    leader.failing = set()
    assert leader.start(ALL) == id
    assert (leader.work(), leader.show(id)["state"]) == (["load 2", "load 1"], "SUCCEEDED")


def test_cancelling_a_repair_cancels_its_runs_and_starts_no_more(leader):
    leader.publish(LOAD)
    leader.nights(2, failing={"load 1", "load 2"})
    id = leader.start(ALL)
    leader.site.ask("POST", f"/backfills/{id}/cancel")
    runs = leader.site.ask("GET", "/runs", backfill=id)["items"]
    assert [run["state"] in ("CANCELLING", "CANCELLED") for run in runs] == [True]
    leader.site.wait(10)
    assert len(leader.site.ask("GET", "/runs", backfill=id)["items"]) == 1


def test_a_run_that_waits_for_a_failed_date_simply_goes_on(leader):
    waiter = """
    workflow: sum
    schedule: {cron: "0 2 * * *"}
    tasks: {ready: {wait: {after: load}, timeout: 9d}, add: {shell: x, after: ready}}
    """
    leader.publish(LOAD, waiter)
    leader.nights(1, failing={"load 1"})
    id = leader.start(ALL)
    leader.work(most=1)
    leader.site.wait(5)
    assert leader.show(id)["reason"].startswith("sum of 2026-03-01 02:00 has to end first")
    leader.work()
    assert (leader.progress(id), leader.unfinished()) == ({"load 1": "SUCCEEDED"}, {})


def test_a_repair_leaves_the_workflows_that_its_author_may_not_run(leader):
    leader.publish(LOAD, TOTAL)
    leader.nights(1, failing={"load 1"})
    scope = Scope("load", dependents=True, pipeline=("load", "total"), allowed=("load",))
    leader.site.do(BeginRepair(leader.site.now, id := "bf-aaaaaaaaaaaa", scope, "ann"))
    assert leader.work() == ["load 1"]
    assert leader.progress(id) == {"load 1": "SUCCEEDED", "total 1": "FAILED"}


def test_a_step_is_refused_if_the_date_has_had_another_run_since(leader):
    site = leader.site
    leader.publish(LOAD)
    leader.nights(1, failing={"load 1"})
    site.kill()
    site.propose(BeginRepair(site.now, "bf-aaaaaaaaaaaa", Scope("load", allowed=("load",)), "ann"))
    (step,) = RepairPlanner().next_commands(site.queries(), site.now, site.scheduler.epoch)
    site.end(site.start("load", step.tick))
    assert site.propose(step) == [Refusal("conflict", "the date has another run")]


def test_a_repair_leaves_later_ticks_to_their_schedule(leader):
    leader.publish(LOAD)
    leader.nights(1, failing={"load 1"})
    id = leader.start(ALL)
    leader.nights(1, failing={"load 2"})
    assert (leader.show(id)["state"], leader.unfinished()) == ("SUCCEEDED", {"load 2": "failed"})


def test_a_backfill_names_the_followers_that_it_leaves_behind_or_runs_them(leader):
    leader.publish(LOAD, TOTAL)
    id = leader.start(february(10, 11))
    assert leader.work() == ["load 10", "load 11"]
    assert (leader.show(id)["left_behind"], leader.unfinished()) == ({"total": 2}, {})
    leader.failing = {"load 13"}
    id = leader.start(february(11, 13) | {"dependents": True})
    assert leader.work() == ["load 12", "load 13", "total 11", "total 12"]
    assert leader.show(id)["dependents"]
    assert leader.unfinished() == {"load 13": "failed", "total 13": "waiting"}


def test_a_follower_fails_the_dates_whose_input_has_failed(leader):
    leader.publish(LOAD, TOTAL)
    leader.failing = {"load 11"}
    leader.start(february(10, 11))
    leader.work()
    id = leader.start(february(10, 12, "total"))
    assert leader.work() == ["total 10"]
    shown = leader.show(id)
    assert (shown["state"], shown["failed"], shown["passed"]) == ("FAILED", 1, 1)
    leader.failing = set()
    leader.start(ALL)
    assert leader.work() == ["load 11", "total 11"]


def test_a_repair_asks_before_it_adds_an_older_date_to_a_dataset(leader):
    leader.publish(APPENDS)
    leader.nights(3, failing={"load 1", "load 3"})
    with pytest.raises(Refused, match=r"load of 2026-03-01 02:00 on top of .* dataset shop"):
        leader.start(ALL)
    leader.start(ALL | march(3, 3))
    assert leader.work() == ["load 3"]
    leader.start(ALL | {"confirmed": True})
    assert leader.work() == ["load 1"]


def test_a_reader_of_a_replaced_dataset_is_repaired_after_its_writer(leader):
    reader = LOAD.replace("load", "sum").replace('}}"}}', '}}", reads: {shop: in}}}')
    leader.publish(APPENDS.replace("shop: out", "shop: {folder: out, replace: true}"), reader)
    leader.nights(2, failing={"load 2", "sum 2"})
    leader.start(ALL)
    assert leader.active() == ["load 2"]
    assert leader.work() == ["load 2", "sum 2"]


def test_dates_repair_themselves_and_start_their_followers(leader):
    leader.publish(LOAD + "repair: auto", TOTAL + "repair: auto")
    leader.nights(1, failing={"load 1"})
    assert leader.work() == []
    leader.site.wait(60)
    assert leader.work() == ["load 1", "total 1"]
    leader.site.ask("POST", "/runs", {"workflow": "load", "tick": "2026-03-01"})
    assert (leader.work(), leader.unfinished()) == (["load 1", "total 1"], {})


def test_a_failing_date_is_tried_five_times(leader):
    leader.publish(LOAD + "repair: auto")
    leader.nights(1, failing={"load 1"})
    leader.failing = {"load 1"}
    for delay in RETRY_DELAYS:
        leader.site.wait(delay / 1000 - 30)
        assert leader.work() == []
        leader.site.wait(30)
        assert leader.work() == ["load 1"]
    leader.site.wait(DAY_S)
    assert leader.work() == ["load 2"]


@pytest.mark.parametrize("why", ["old", "paused", "excluded", "cancelled", "appends", "manual"])
def test_some_dates_never_repair_themselves(leader, why):
    text = APPENDS if why == "appends" else LOAD
    leader.publish(text.replace('* *"', '* *", missed: none') if why == "excluded" else text)
    if why == "paused":
        leader.site.ask("POST", "/schedules/load/pause")
        leader.nights(1)
        leader.site.ask("POST", "/schedules/load/resume")
    elif why == "excluded":
        leader.site.kill()
        leader.site.wait(DAY_S)
        leader.site.elect()
    elif why == "cancelled":
        leader.site.wait(14 * 3_600)
        run = next(iter(leader.site.attempts.values())).run
        leader.site.ask("POST", f"/runs/{run}/cancel")
    else:
        leader.nights(1, failing={"load 1"})
    leader.nights(2, failing={"load 3"})
    option = {"old": "{within: 1d}", "manual": "manual"}.get(why, "auto")
    leader.publish(f"{text}repair: {option}")
    leader.site.wait(3_600)
    assert leader.work() == ["load 3"] * (why != "manual")
    assert "load 1" in leader.unfinished()


def test_a_cancelled_automatic_repair_has_no_successor_for_an_hour(leader):
    leader.publish(LOAD)
    leader.nights(2, failing={"load 1", "load 2"})
    leader.site.wait(60)
    leader.publish(LOAD + "repair: auto")
    leader.site.wait(5)
    leader.site.ask("POST", "/backfills/last/cancel")
    leader.site.wait(3_500)
    assert leader.work() == []
    leader.site.wait(100)
    assert leader.work() == ["load 2"]


def test_a_date_that_keeps_becoming_outdated_is_left_for_the_day(leader, monkeypatch):
    monkeypatch.setattr(automatic, "MAX_DAILY_RUNS", 2)
    leader.publish(LOAD, TOTAL + "repair: auto")
    leader.nights(1)
    for is_repaired in (True, True, False):
        leader.site.ask("POST", "/runs", {"workflow": "load", "tick": "2026-03-01"})
        assert ("total 1" in leader.work()) == is_repaired


@pytest.mark.parametrize("reverse", [False, True])
def test_a_backfill_below_the_latest_date_repairs_it_once(leader, monkeypatch, reverse):
    """Each older date outdates the latest one, which must not use up its runs for the day."""
    monkeypatch.setattr(automatic, "MAX_DAILY_RUNS", 2)
    leader.publish(APPENDS.replace("out", "{folder: out, replace: true}") + "repair: auto")
    leader.nights(1)
    leader.start(
        {"workflow": "load", "first": "2026-02-11", "last": "2026-02-16", "reverse": reverse}
    )
    ran = []
    for _ in range(12):
        leader.site.wait(10)
        ran += leader.work(most=1)
    assert not leader.unfinished()
    assert ran.count("load 1") == 1


def test_an_automatic_repair_shows_the_range_that_it_has_reached(leader):
    wait = (
        "ready: {wait: {after: load, tick: previous, allow_missing: true}}, fetch: {after: ready,"
    )
    leader.publish(LOAD.replace("fetch: {", wait + " ") + "repair: auto")
    leader.nights(4)
    leader.site.ask("POST", "/runs", {"workflow": "load", "tick": "2026-03-01"})
    leader.work()
    shown = leader.show("last")
    assert (shown["first"][:10], shown["last"][:10]) == ("2026-03-02", "2026-03-04")


def test_an_automatic_repair_leaves_a_place_for_the_schedule(leader):
    leader.publish(LOAD)
    leader.nights(4, failing={f"load {day}" for day in range(1, 5)})
    leader.site.wait(60)
    leader.publish(LOAD + "max_active_runs: 3\nrepair: {max_parallel: 9}")
    leader.site.wait(5)
    assert leader.active() == ["load 1", "load 2"]


@pytest.mark.parametrize(
    ("own", "expected"),
    [
        ("", AutoRepair(7 * DAY_S * 1000, 2)),
        ("repair: manual", None),
        ("repair: auto", AutoRepair()),
    ],
)
def test_a_workflow_takes_the_option_of_its_project(tmp_path, own, expected):
    project = "project: shop\nformat: 3\nworkflows: [.]\nrepair: {within: 7d, max_parallel: 2}"
    (tmp_path / "grampus.yaml").write_text(project)
    (tmp_path / "load.yaml").write_text(LOAD + own)
    assert load(tmp_path / "load.yaml")[0].workflow.repair == expected


@pytest.mark.parametrize(("within", "repaired"), [("3650d", []), ("all", ["load 1"])])
def test_a_date_of_any_age_can_be_repaired(leader, tmp_path, within, repaired):
    (file := tmp_path / "load.yaml").write_text(f"{LOAD}repair: {{within: {within}}}")
    leader.publish(dump(load(file)[0].workflow))
    leader.site.ask("POST", "/runs", {"workflow": "load", "tick": "2013-03-01"})
    leader.failing = {"load 1"}
    leader.work()
    leader.site.wait(100)
    assert leader.work() == repaired


def test_a_function_takes_the_option_too():
    @workflow(schedule="0 2 * * *", repair={"within": timedelta(days=2)})
    def nightly():
        shell("fetch", name="fetch")

    assert nightly.trace().workflow.repair == AutoRepair(2 * DAY_S * 1000, 1)


@pytest.mark.parametrize("value", ["true", "{within: soon}", "{max_parallel: 0}", "{age: 3d}"])
def test_a_wrong_option_is_refused(tmp_path, value):
    (tmp_path / "load.yaml").write_text(f"{LOAD}repair: {value}")
    with pytest.raises(InvalidInput, match="repair"):
        load(tmp_path / "load.yaml")
