"""Rule 7 of data: each date has one state, and is done only if all that it has used is."""

from __future__ import annotations

from datetime import datetime
from itertools import product
from zoneinfo import ZoneInfo

import pytest

from grampus.domain.access.visible import ALL_NAMES
from grampus.domain.datasets.date_names import common_part
from grampus.domain.datasets.selector_index import SelectorIndex
from grampus.domain.workflow import Schedule, Shell, Task
from grampus.ledger.backfills.commands import SteerBackfill
from grampus.ledger.date_states.causes import Causes
from grampus.ledger.date_states.pipeline import read_pipeline
from grampus.ledger.date_states.states import read_states
from grampus.ledger.runs.commands import CancelRun, DeleteRun, PauseSchedule
from tests.support.worlds.dates_world import Dates, tick
from tests.support.worlds.waiting_world import at, waiting

DATED = Task("load", Shell("load {{ tick.time }}"))


def after(*names, **more):
    return Schedule(after=names, tz="Europe/Paris", overlap="allow", **more)


def shown(world):
    """Returns a state for each key such as `load 21`."""
    zone = ZoneInfo("Europe/Paris")
    return {
        f"{name} {datetime.fromtimestamp(when / 1000, zone).day}": each.state
        for (name, when), each in read_states(world.queries(), world.now).dates.items()
    }


def why(world, name, when):
    states = read_states(world.queries(), world.now)
    return Causes(world.queries(), states, ALL_NAMES).describe((name, tick(when)))


@pytest.fixture
def world(monkeypatch):
    world = Dates(monkeypatch)
    world.add("load", at(2), DATED)
    world.add("report", after("load"))
    world.add("mail", after("report"))
    return world


def test_a_night_goes_from_running_to_done_and_leaves_no_row(world):
    assert shown(world) == {}
    world.until("11-21 02:00")
    assert shown(world) == {"load 21": "running", "report 21": "waiting", "mail 21": "waiting"}
    world.finish()
    assert shown(world) == {}
    assert world.ledger.database.query("SELECT * FROM open_date") == []


def test_a_failed_date_outlives_later_dates_and_its_run(world):
    world.until("11-21 02:00")
    world.fail(run := world.of("load")[0].id)
    world.until("11-22 02:00")
    world.finish()
    world.do(DeleteRun(world.now, run))
    assert shown(world) == {"load 21": "failed", "report 21": "waiting", "mail 21": "waiting"}
    assert why(world, "report", "11-21 02:00") == (
        "waits for load of 2026-11-21 02:00, which has failed"
    )


def test_a_backfill_of_a_gap_leaves_its_followers_missing(world):
    world.fail(world.run_for("load", "11-03 02:00"))
    world.backfill("load", "11-03", "11-04")
    world.finish()
    assert shown(world) == {"report 3": "missing", "mail 3": "waiting"}


def test_what_a_backfill_has_yet_to_reach_is_due_until_it_is_cancelled(world):
    id = world.backfill("load", "11-03", "11-05", reverse=True)
    assert shown(world) == {"load 5": "running", "load 4": "waiting", "load 3": "waiting"}
    world.finish(1)
    world.do(SteerBackfill(world.now, id, "cancel", "ann"))
    world.finish()
    assert shown(world).keys() == {"load 4"}


def test_the_newest_run_decides_and_its_users_are_not_done(world):
    world.run("load", "11-03 02:00")
    world.fail(world.run_for("load", "11-03 02:00"))
    assert shown(world) == {"load 3": "failed", "report 3": "waiting", "mail 3": "waiting"}
    world.run("load", "11-03 02:00")
    assert shown(world) == {"report 3": "outdated", "mail 3": "outdated"}


def test_an_older_run_that_ends_later_decides_nothing(world):
    older, newer = (world.run_for("load", "11-03 02:00") for _ in range(2))
    world.end_run(newer)
    world.fail(older)
    world.finish()
    assert shown(world) == {}


def test_a_run_that_never_started_changes_nothing(world):
    world.add("one", at(3), DATED, max_active_runs=1)
    world.run("one", "11-03 03:00")
    world.fail(world.run_for("one", "11-04 03:00"))
    world.run_for("one", "11-05 03:00")
    for day in (3, 4, 6):
        world.do(CancelRun(world.now, world.run_for("one", f"11-0{day} 03:00"), "ann"))
    assert shown(world) == {"one 4": "failed", "one 5": "running", "one 6": "missing"}


def test_paused_ticks_are_missing_until_they_are_accepted(world):
    world.do(PauseSchedule(world.now, "load", True, "ann"))
    world.until("11-22 12:00")
    states = read_states(world.queries(), world.now).of("load")
    assert [(x.state, x.due.kind) for x in states.values()] == [("missing", "paused")] * 2
    for name in ("load", "report", "mail"):
        world.accept(name, "2026-11-21", "2026-11-22")
    assert shown(world) == {}


def test_a_schedule_that_was_never_resumed_has_no_dates(monkeypatch):
    world = Dates(monkeypatch)
    world.add("load", at(2, paused=True), DATED)
    world.until("11-22 12:00")
    assert shown(world) == {}


def test_each_tick_that_an_outage_has_left_out_is_missing(monkeypatch):
    world = Dates(monkeypatch)
    world.add("load", at(2, missed="latest"), DATED)
    world.now = tick("11-24 12:00")
    assert shown(world) == {f"load {day}": "waiting" for day in (21, 22, 23, 24)}
    world.work()
    world.turn()
    world.run("load", "11-22 02:00")
    states = read_states(world.queries(), world.now).of("load")
    assert {when: x.due.kind for when, x in states.items()} == {
        tick("11-21 02:00"): "excluded",
        tick("11-23 02:00"): "excluded",
    }


def test_a_later_run_makes_up_for_a_workflow_that_ignores_its_tick(monkeypatch):
    world = Dates(monkeypatch)
    world.add("poll", at(2))
    world.add("next", after("poll"))
    world.until("11-21 02:00")
    world.fail(world.of("poll")[0].id)
    assert shown(world) == {"poll 21": "failed", "next 21": "waiting"}
    world.until("11-22 02:00")
    world.finish()
    assert shown(world) == {}


def test_a_period_is_due_once_all_its_ticks_are(monkeypatch):
    world = Dates(monkeypatch)
    world.add("load", Schedule("0 6,18 * * *", tz="Europe/Paris", overlap="allow"), DATED)
    world.add("daily", after("load", per="day"))
    world.add("mail", after("daily"))
    world.until("11-21 06:00")
    world.fail(world.of("load")[-1].id)
    world.finish()
    assert shown(world) == {"load 21": "failed"}, "the 20th began before it went live"
    world.until("11-21 18:00")
    world.finish()
    assert shown(world) == {"load 21": "failed", "daily 21": "waiting", "mail 21": "waiting"}
    world.run("load", "11-21 06:00")
    assert shown(world) == {}
    assert not world.ledger.database.one(
        "SELECT 1 FROM open_date WHERE tick >= ?", (tick("11-21 00:00"),)
    )


def test_a_waiting_run_names_the_date_that_it_waits_for(world):
    world.add("sum", at(3), *waiting("load"))
    world.fail(world.run_for("load", "11-03 02:00"))
    world.run_for("sum", "11-03 03:00")
    assert why(world, "sum", "11-03 03:00").startswith("waits for load of 2026-11-03 02:00")
    assert read_pipeline(world.queries(), "load") == {"load", "report", "mail", "sum"}
    assert read_pipeline(world.queries(), "report") == {"report", "mail"}


def test_a_date_is_done_only_in_every_schedule(monkeypatch):
    world = Dates(monkeypatch)
    world.add("load", {"eu": at(2), "us": at(2)}, DATED)
    world.add("report", after("load"))
    world.until("11-21 02:00")
    world.fail(world.of("load")[1].id)
    world.finish()
    assert shown(world) == {"load/us 21": "failed", "report 21": "waiting"}
    world.until("11-21 03:00")
    world.run("load", "11-21 02:00")
    assert "load/us 21" not in shown(world), "a run by hand counts for all"


def test_the_index_of_selectors_finds_what_comparing_all_would():
    levels = ["d=1", "d=12", "d=1*", "d=*2", "d=2", "*"]
    selectors = [*levels, *map("/".join, product(levels, ["r=a", "r=*", "r=b"]))]
    index = SelectorIndex()
    for each in selectors:
        index.add(each, each)
    for each in selectors:
        assert sorted(index.overlapping(each)) == sorted(
            other for other in selectors if common_part(each, other)
        )
