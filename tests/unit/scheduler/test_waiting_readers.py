"""A reader of partitions waits for the due dates that have yet to create or add to them."""

from __future__ import annotations

import pytest

from grampus.scheduler.core.waiting_reasons.explain import explain
from tests.support.worlds.datasets_site import change
from tests.support.worlds.reading_site import NIGHTLY, TODAY, YESTERDAY, days, task

__all__ = ["days"]

SALES, WEEK = f"sales/{TODAY}", "sales/day={{ tick.date | trailing('7d') }}"
TOTAL = task("total", [SALES], [f"total/{YESTERDAY}"])
REPORT = task("report", optional=[WEEK])


@pytest.mark.parametrize("is_called", [False, True])
@pytest.mark.parametrize(
    "order", [{"reverse": True}, {"max_parallel": 4}, {"reverse": True, "max_parallel": 2}]
)
def test_a_running_total_can_be_backfilled_in_any_order(days, order, is_called):
    days.add("load", task("sales"))
    if is_called:
        days.add("add", TOTAL, None, max_active_runs=1, overlap="queue")
    tasks = {"call": {"workflow": "add"}} if is_called else TOTAL
    days.add("total", tasks, max_active_runs=1, overlap="queue")
    days.backfill("load", 1, 5)
    days.backfill("total", 1, 5, **order)
    assert days.table("total") == {1: 10, 2: 20, 3: 30, 4: 40, 5: 50}
    assert days.most["add" if is_called else "total"] == 1


@pytest.mark.parametrize("is_atomic", [False, True])
def test_a_run_that_writes_before_it_waits_keeps_no_dataset_from_earlier_dates(days, is_atomic):
    again = task("sales", after=["step"])
    days.add("total", {"load": task("sales"), "step": TOTAL, "again": again}, atomic=is_atomic)
    days.backfill("total", 1, 3, reverse=True)
    assert days.table("total") == {1: 10, 2: 20, 3: 30}


@pytest.mark.parametrize("is_atomic", [False, True])
def test_a_reader_does_not_wait_for_what_its_own_run_has_replaced(days, is_atomic):
    window = "day={{ tick.date | trailing('2d') }}"
    tasks = {"load": task("sales", name=window), "step": task("report", [f"sales/{window}"])}
    days.add("load", tasks, atomic=is_atomic)
    days.broken = {("load", 11)}
    days.until(12)
    assert days.table("report") == {12: 20}


def test_an_atomic_run_sees_the_partitions_below_its_drafts(days):
    days.add("load", {"load": task("sales"), "step": REPORT}, atomic=True)
    days.until(11)
    days.broken = {("load", 11)}
    days.start("load", 11)
    days.until(12)
    assert days.table("report") == {11: 10, 12: 20}


def test_a_reader_waits_until_an_atomic_run_has_published(days):
    check = task(reads=[f"nothing/{TODAY}"], after=["step"])
    days.add("load", {"step": task("sales"), "check": check}, atomic=True)
    days.add("report", REPORT)
    days.until(11)
    assert days.step("report", 11).startswith("WAITING to read")


def test_an_atomic_run_that_has_a_dataset_already_fails_instead_of_waiting(days):
    first = {"shell": "true", "writes": {"log": "log"}}
    step = task("total", optional=[f"total/{YESTERDAY}"], after=["first"])
    days.add("total", {"first": first, "step": step}, atomic=True)
    days.slow = {("total", 1), ("total", 2)}
    days.backfill("total", 1, 2, reverse=True)
    days.site.end(days.run("total", 2), change("rows", "log"))
    days.work()
    assert "which can't write it until this atomic run has ended" in days.step("total", 2)


def test_a_reader_waits_for_a_writer_whose_tick_is_due_at_the_same_moment(days):
    days.add("a_report", REPORT)
    days.add("load", task("sales"))
    days.until(12)
    assert days.table("report") == {11: 10, 12: 20}


@pytest.mark.parametrize(
    "load", [task("sales"), task("sales", name="*"), task("sales", replace=False)]
)
def test_a_failed_day_holds_its_readers_until_somebody_makes_up_for_it(days, load):
    days.add("load", load)
    days.add("report", REPORT)
    days.broken = {("load", 12)}
    days.until(12)
    run, site = days.run("report", 12), days.site
    (reason,) = (
        explain(site.scheduler, site.queries().run_status(run, None), site.now).tasks[0].reasons
    )
    assert reason.text.startswith(
        "step waits to read sales/day=2026-03-12 from load of 2026-03-12 02:00, which has failed in"
        f" run {days.run('load', 12)}. To make up for it, run `grampus backfill start load --from"
        " 2026-03-12 --to 2026-03-12`, or add `--accept` to do without it: 2"
    )
    site.elect()
    days.broken = set()
    days.backfill("load", 12, 12)
    assert days.table("report") == {11: 10, 12: 20}


def test_accepting_the_failed_day_or_putting_its_partition_ends_the_wait(days):
    days.add("load", task("sales"))
    days.add("report", REPORT)
    days.broken = {("load", 11), ("load", 12)}
    days.until(11)
    days.backfill("load", 11, 11, ":accept", only="missing")
    days.until(12)
    assert days.table("report") == {11: 0}
    days.site.put_some({"day=2026-03-12": "7"})
    days.site.wait(30)
    days.work()
    assert days.table("report") == {11: 0, 12: 7}


@pytest.mark.parametrize("overlap", ["skip", "queue", "latest", "cancel_old"])
def test_a_waiting_run_holds_back_no_other_tick_and_goes_on_when_there_is_room(days, overlap):
    days.add("load", task("sales"))
    days.add("report", task("report", [SALES]), {"cron": NIGHTLY, "overlap": overlap})
    days.slow = {("load", 11), ("report", 12)}
    days.add("load", task("sales"), {"cron": NIGHTLY, "overlap": "allow"})
    days.until(12)
    assert days.step("report", 12) == "RUNNING"
    days.slow = {("report", 12)}
    days.work()
    assert days.step("report", 11).endswith("as soon as other runs of its workflow leave room")
    days.slow = set()
    days.work()
    assert (days.table("report"), days.most["report"]) == ({11: 10, 12: 10}, 1)


def test_a_run_keeps_its_place_while_another_of_its_tasks_works(days):
    days.add("load", task("sales"))
    tasks = {"step": task("report", [SALES]), "other": task()}
    days.add("report", tasks, max_active_runs=1, overlap="queue")
    days.broken, days.slow = {("load", 1)}, {("report", 1)}
    days.backfill("load", 1, 2)
    days.start("report", 1)
    days.start("report", 2)
    assert days.site.state(days.run("report", 2)) == "QUEUED"
    days.slow = set()
    days.work()
    assert days.table("report") == {2: 10}


def test_waiting_runs_go_on_one_at_a_time_in_a_backfill(days):
    days.add("load", task("sales"))
    days.add("report", REPORT)
    days.broken = {("load", 1)}
    days.backfill("load", 1, 4)
    days.backfill("report", 1, 4)
    days.broken = set()
    days.start("load", 1)
    assert (days.table("report"), days.most["report"]) == ({1: 10, 2: 20, 3: 30, 4: 40}, 1)


def test_the_wait_ends_after_a_day_without_help_and_after_a_week_in_any_case(days):
    for name in ("failed", "slow"):
        days.add(name, task(name), {"cron": NIGHTLY, "end": "2026-03-11"})
        days.add(f"of_{name}", task(reads=[f"{name}/{TODAY}"], timeout="1m"), None)
    days.broken, days.slow = {("failed", 11)}, {("slow", 11)}
    days.until(11)
    days.start("of_failed", 11)
    days.start("of_slow", 11)
    days.until(12, 2)
    assert days.step("of_failed", 11).startswith("WAITING to read")
    days.until(12, 4)
    assert days.step("of_failed", 11).startswith("FAILED it has waited 1d to read failed/day=")
    assert days.step("of_slow", 11).startswith("WAITING to read")
    days.site.wait(6 * 24 * 3600)
    assert days.step("of_slow", 11).startswith("FAILED it has waited 7d to read slow/day=")


def test_nothing_waits_for_a_correction_for_latest_or_without_a_date(days):
    days.add("load", task("sales", name="day={{ tick.date | trailing('2d') }}"))
    days.add("report", task("report", [SALES]), None)
    days.add("newest", task("newest", optional=[f"sales@latest/{TODAY}"]), None)
    days.add("by_hand", task("by_hand", optional=[SALES]), None)
    days.broken = {("load", 12)}
    days.until(12)
    days.start("report", 11)
    days.start("newest", 12)
    days.site.ask("POST", "/runs", {"workflow": "by_hand"})
    days.work()
    assert [days.table(x) for x in ("report", "newest", "by_hand")] == [{11: 10}, {12: 0}, {12: 0}]


def test_a_reader_waits_for_every_date_that_adds_to_its_partition(days):
    days.add("load", task("sales", replace=False), "0 1,2 * * *")
    days.add("report", task("report", [SALES]))
    days.until(11, 1)
    days.broken = {("load", 11)}
    days.until(11)
    assert "from load of 2026-03-11 02:00, which has failed" in days.step("report", 11)


def test_a_day_needs_the_regions_of_every_workflow_and_all_elements_of_a_map(days):
    days.add("eu", task("sales", name=f"{TODAY}/region=eu"))
    each = task("sales", name=f"{TODAY}/region={{{{ item }}}}", map=["us", "ca"], max_parallel=1)
    days.add("america", each)
    days.add("report", task("report", optional=[SALES]))
    days.broken = {("america", 11)}
    days.until(11)
    assert "from america of 2026-03-11" in days.step("report", 11)
    days.broken = set()
    days.start("america", 11)
    assert days.table("report") == {11: 30}


def test_a_map_waits_for_the_partitions_of_all_its_elements(days):
    days.add("load", task("sales"))
    entry = {"sales/day={{ item }}": {"folder": "in", "dated": True}}
    days.add("report", task(map=["2026-03-01", "2026-03-02"]) | {"reads": entry}, None)
    days.broken = {("load", 2)}
    days.backfill("load", 1, 2)
    days.start("report", 2)
    assert days.step("report", 2).startswith("WAITING to read sales/day=2026-03-02")
    days.broken = set()
    days.start("load", 2)
    assert days.step("report", 2) == "SUCCEEDED"


def test_only_the_writing_task_of_a_date_matters(days):
    check = task(reads=[f"nothing/{TODAY}"], after=["step"])
    days.add("load", {"step": task("sales", replace=False), "check": check})
    days.add("report", task("report", [SALES]))
    days.until(11)
    assert days.site.state(days.run("load", 11)) == "FAILED"
    assert days.table("report") == {11: 10}


def test_a_reader_does_not_wait_for_its_own_follower(days):
    days.add("load", {"first": task("sales"), "step": task("report", [SALES])})
    days.add("more", task("sales", replace=False), {"after": "load"})
    days.until(11)
    assert (days.table("report"), days.table("sales")) == ({11: 10}, {11: 20})


def test_dates_that_wait_for_each_other_fail_and_say_so(days):
    days.add("hen", task("hen", optional=[f"egg/{TODAY}"]))
    days.add("egg", task("egg", optional=[f"hen/{TODAY}"]))
    days.until(11)
    reasons = sorted(days.step(name, 11) for name in ("hen", "egg"))
    assert reasons[0].startswith("FAILED these dates would wait for each other forever: it reads")
    assert "from hen of 2026-03-11 02:00" in reasons[0]
    assert "from egg of 2026-03-11 02:00" in reasons[0]
