"""Backfills that rerun a part of each date's run."""

from grampus.ledger.backfills.commands import StartRepair
from grampus.ledger.backfills.queries import read_results
from grampus.ledger.backfills.selection import BAD, DONE, LIVE
from grampus.ledger.commands import Refusal
from tests.backfill_world import DAY, BackfillWorld, day
from tests.unit.deadline_world import ms
from tests.unit.waiting_world import Waiting, at, waiting


def repair(now, first, days, task, id="bf-r"):
    last = first + (days - 1) * DAY
    return StartRepair(
        now, id, "load", "load", 1, b"{}", "missing", first, last, days, 40, 9, "ann", task
    )


def test_new_leaders_repair_each_day_of_a_year_once():
    world, first = BackfillWorld(), day("2025-01-01")

    def finish(id):
        for _ in range(12):
            commands = world.planner.next_commands(world.queries, world.now, world.epoch, id)
            for command in commands[:7] * 2:
                world.propose(command)
            world.lead()
            assert all(isinstance(world.propose(each), Refusal) for each in commands[7:9])
            world.settle()
            for run, *_ in world.runs("RUNNING"):
                world.end(run)
        assert world.show(id).state == "SUCCEEDED"

    finish(world.start("2025-01-01", "2025-12-31", max_parallel=40)[0])
    assert world.propose(repair(world.now, first, 365, "a")) == ("bf-r", True)
    again = repair(world.now, first, 365, "a", "bf-s")
    assert world.propose(again) == ("bf-r", False)
    finish("bf-r")
    finish(world.propose(again)[0])
    assert [tick for _, tick, _ in world.runs()] == [first + n * DAY for n in range(365)] * 2


def test_a_date_counts_only_once_its_repair_has_succeeded():
    world, tick = Waiting(), ms("2026-11-10 02:00")
    world.add("load", at(2))
    world.add("report", at(4), *waiting("load"))
    active = world.run_for("load", "11-10 02:00")
    world.do(repair(world.now, tick, 1, "load"))
    assert len(world.of("load")) == 1
    world.end_run(active)
    world.work()
    rerun, report = world.of("load")[1].id, world.run_for("report", "11-10 04:00")

    def seen():
        world.work()
        result = read_results(world.queries(), "load", tick, tick)[tick]
        return result, world.ready(report)[0] == "SUCCEEDED"

    assert seen() == (LIVE, False)
    world.fail(rerun)
    assert seen() == (BAD, False)
    assert f"grampus run retry {rerun}" in world.ready(report)[1]
    world.retry(rerun)
    world.end_run(rerun)
    assert seen() == (DONE, True)
