"""What `--dependents` adds to a range of dates."""

from __future__ import annotations

import pytest

from tests.support.worlds.reading_site import YESTERDAY, days, task
from tests.unit.ledger.test_repairs import ALL, LOAD, TOTAL, february, leader, march

__all__ = ["days", "leader"]

WAITS = """
workflow: report
schedule: {cron: "0 1 * * *"}
tasks: {loaded: {wait: {after: load}, timeout: 1h}, send: {shell: send, after: loaded}}
"""


def follower(name, schedule):
    return TOTAL.replace("total", name).replace("after: load", schedule)


@pytest.mark.parametrize(
    ("uses", "last_day", "expected"),
    [
        ("tick.date", 15, ["load 15", "daily 15", "mail 15", "weekly 9"]),
        # Monday's window closes the week before.
        ("tick.start", 16, ["load 16", "daily 16", "mail 16", "weekly 9"]),
    ],
)
def test_dependents_include_the_periods_that_began_before_the_range(
    leader, uses, last_day, expected
):
    leader.publish(
        LOAD.replace("tick.date", uses),
        follower("daily", "after: load, per: day"),
        follower("mail", "after: daily"),
        follower("weekly", "after: load, per: week"),
    )
    leader.start(february("09", last_day - 1) | {"dependents": True})
    leader.work()
    leader.start(february(last_day, last_day) | {"dependents": True})
    assert sorted(leader.work()) == sorted(expected)
    assert leader.unfinished() == {}


def test_a_backfill_with_dependents_leaves_it_to_its_repair_to_say_what_has_failed(leader):
    before = "before: {wait: {after: total, tick: previous, allow_missing: true}}"
    leader.publish(LOAD, TOTAL.replace("{add:", f"{{{before}, add:"))
    leader.failing = {"total 10"}
    id = leader.start(february(10, 11) | {"dependents": True})
    leader.work()
    assert leader.show(id)["left_behind"] == {}
    repair = leader.site.ask("GET", "/backfills")["items"][0]["id"]
    assert leader.show(repair)["dates"][0]["cause"].startswith("add failed")


def test_dependents_include_a_later_date_that_gave_up_waiting(leader):
    leader.publish(LOAD, WAITS)
    leader.nights(4, failing={"load 2"})
    leader.start(ALL | march(2, 2))
    assert leader.work() == ["load 2", "report 3"]
    assert leader.unfinished() == {"report 1": "failed"}  # It waits for February 28.


def test_dependents_include_a_failed_reader_of_their_partitions(days):
    days.add("load", task("sales"))
    days.add("report", task("report", [f"sales/{YESTERDAY}"]))
    days.broken = {("load", 11), ("report", 13)}
    days.until(14)
    assert days.step("report", 12).startswith("FAILED")
    days.broken = set()
    days.backfill("load", 11, 11, only="outdated", dependents=True)
    assert 12 in days.table("report")
    assert 13 not in days.table("report")
