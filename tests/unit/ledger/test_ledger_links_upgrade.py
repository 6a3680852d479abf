"""After a migration, the leader works out what the runs from before version 11 have used."""

from __future__ import annotations

import pytest

from grampus.api.reruns.dependents import dependents_of_run
from grampus.domain.access.visible import ALL_NAMES
from grampus.domain.workflow import Shell, StartWorkflow, Task
from grampus.errors import Refused
from grampus.ledger.earlier_links import filling
from grampus.ledger.links.queries import require_links
from grampus.ledger.links.unknown_dates import count_unknown
from grampus.ledger.runs.commands import DeleteRun, RetryRun
from grampus.scheduler.starts import link_driver
from tests.support.worlds.dates_world import Dates, tick
from tests.support.worlds.waiting_world import LOAD, at, waiting
from tests.unit.ledger.test_ledger_airflow import task as operator
from tests.unit.ledger.test_ledger_links import (
    DAYS,
    HOURLY,
    HOURS,
    dates,
    following,
    read_in_airflow,
)

USERS = ("dag", "mail", "of_run", "of_task", "outer")


@pytest.fixture
def world(monkeypatch):
    return Dates(monkeypatch)


@pytest.fixture
def used(world):
    """Each of USERS has used the first date of `load` in another way."""
    free = Task("free", Shell("x"))
    world.add("load", at(2), LOAD, free)
    world.add("mail", following("load"))
    world.add("of_run", at(2), *waiting("load"), free)
    world.add("of_task", at(2), *waiting("load/load"))
    world.add("inner", None, *waiting("load"))
    world.add("outer", at(2), Task("load", StartWorkflow("inner")))
    sensor = operator("read", operator="ExternalTaskSensor")
    world.add("dag", at(2), sensor, operator("load", "read"))
    for name in ("load", "of_run", "of_task", "outer"):
        world.run(name, DAYS[0])
    read_in_airflow(world, world.run_for("dag", DAYS[0]), "read", "load")
    world.finish()
    world.executed.clear()
    return world


def unknown_of(world, name, dependents=False):
    return count_unknown(world.queries(), name, 0, 2**60, dependents)


def forget_links(world):
    """Leaves what the script of version 11 makes of runs that have recorded no links."""
    world.ledger.database.script(
        "DELETE FROM run_link; DELETE FROM tick_link; UPDATE data SET stamp = 0;"
        " INSERT INTO unlinked SELECT max(seq) + 1 FROM run"
    )


def upgrade(world):
    forget_links(world)
    world.work()
    return {name for name, _ in world.outdated()}


def repeat(world, how, name, task="load"):
    if how == "start":
        world.run(name, DAYS[0])
    elif how == "retry":
        world.do(RetryRun(world.now, world.of(name)[-1].id, task, "ann"))
    else:
        world.repair(name, DAYS[0], task=task)
    world.finish()


@pytest.mark.parametrize("how", ["start", "retry", "repair"])
def test_dates_that_were_wrong_before_the_upgrade_are_outdated(used, how):
    repeat(used, how, "load")
    repeat(used, "repair", "of_run", "free")
    assert upgrade(used) == set(USERS)
    used.do(*used.acceptance("of_run"))
    repeat(used, "repair", "of_run", "free")
    assert not dates("of_run", 1) & used.outdated()
    used.update("load", dependents=True)
    used.finish()
    assert used.outdated() == set()


@pytest.mark.parametrize("how", ["retry", "repair"])
def test_dates_that_were_repaired_before_the_upgrade_are_current(used, how):
    for name in ("load", *USERS):
        repeat(used, how, name)
    assert upgrade(used) == set()


def test_a_task_that_was_reused_before_the_upgrade_outdates_nothing(used):
    repeat(used, "repair", "load", "free")
    assert upgrade(used) == {"mail", "of_run", "outer"}


def test_an_earlier_wait_has_used_the_schedule_of_its_time(used):
    repeat(used, "start", "load")
    used.add("load", at(1))
    assert upgrade(used) == set(USERS)


def test_the_cause_names_the_tick_of_a_period_that_ran_again(world):
    world.add("hourly", HOURLY)
    world.add("daily", following("hourly", per="day"))
    world.run("hourly", "11-01 00:00", *HOURS, HOURS[0])
    upgrade(world)
    assert HOURS[0] in world.planned("daily")["daily", tick("11-01 00:00")].cause


@pytest.mark.parametrize(("deleted", "unknown"), [("load", USERS), ("mail", ["mail"])])
def test_the_plan_counts_the_dates_that_deleted_runs_leave_in_doubt(used, deleted, unknown):
    used.do(DeleteRun(used.now, used.of(deleted)[0].id))
    assert upgrade(used) == set()
    assert unknown_of(used, "load", dependents=True) == dict.fromkeys(unknown, 1)
    used.run("mail", DAYS[0])
    assert unknown_of(used, "mail") == unknown_of(used, "load") == {}


def test_an_earlier_sensor_that_found_no_run_leaves_its_date_in_doubt(used):
    used.run("dag", DAYS[1])
    upgrade(used)
    used.run("dag", DAYS[2])
    assert unknown_of(used, "dag") == {"dag": 1}


@pytest.mark.parametrize(("kind", "unknown"), [("PythonOperator", {"dag": 1}), ("MySensor", {})])
def test_an_input_that_ran_again_while_an_earlier_operator_worked(world, kind, unknown):
    world.add("load", at(2))
    world.add("dag", at(2), operator("read", operator=kind))
    world.run("load", DAYS[0])
    run = world.run_for("dag", DAYS[0])
    world.end_run(world.run_for("load", DAYS[0]))
    read_in_airflow(world, run, "read")
    world.finish()
    assert upgrade(world) == set()
    assert unknown_of(world, "dag") == unknown


@pytest.fixture
def balance(world):
    world.add("balance", at(2), *waiting("balance", "previous"))
    return world


def test_retained_runs_get_their_links_in_several_commands(balance, monkeypatch):
    monkeypatch.setattr(filling, "MAX_RUNS", 2)
    balance.add("mail", following("balance", per="day"))
    balance.run("balance", *DAYS)
    balance.do(DeleteRun(balance.now, balance.of("balance")[0].id))
    forget_links(balance)
    with pytest.raises(Refused, match="Try again in a minute"):
        dependents_of_run(balance.queries(), balance.of("balance")[0].id, None, ALL_NAMES)
    (repeated,) = link_driver.next_commands(balance.queries(), balance.now)
    balance.work()
    require_links(balance.queries())
    assert balance.outdated() == set()
    assert balance.propose(repeated)[0].code == "conflict"
    balance.run("balance", DAYS[3])
    mails = {("mail", tick(f"11-0{day} 00:00")) for day in (4, 5)}
    assert balance.outdated() == dates("balance", 5) | mails
    assert unknown_of(balance, "balance") == {"balance": 2}


def test_a_repair_right_after_the_upgrade_gets_the_links_of_its_source(balance, monkeypatch):
    balance.run("balance", *DAYS[:2])
    forget_links(balance)
    with monkeypatch.context() as patch:
        patch.setattr(link_driver, "fill_links", lambda *_: ())
        for _ in range(2):
            balance.repair("balance", DAYS[1])
            balance.finish()
    balance.work()
    assert balance.outdated() == set()
    balance.run("balance", DAYS[0])
    assert balance.outdated() == dates("balance", 2)
