"""When two dates may read one partition, and when they may not write one."""

from __future__ import annotations

from contextlib import nullcontext

import pytest

from grampus.domain.validation.dated_reads import check_together
from grampus.domain.workflow import DatasetRead, DatasetWrite, Schedule, Shell, Task, Workflow
from tests.support.worlds.reading_site import NIGHTLY, days, task
from tests.support.worlds.whole_leader import Refused

__all__ = ["days"]

MONTH, MONTHLY = "day={{ tick.date | floor('mo') }}", "0 1 1 * *"
HOUR = "hour={{ tick.end | strftime('%Y-%m-%dT%H') }}"
OWN_PARTITIONS = "each date must name its own partitions"


def test_every_day_reads_its_months_rates_and_a_correction_outdates_them(days):
    days.add("rates", task("rates", name=MONTH), MONTHLY)
    days.add("report", task("report", [f"rates/{MONTH}"]))
    days.start("rates", 1)
    days.until(12)
    assert days.table("report") == {11: 10, 12: 10}
    days.site.put_some({"day=2026-03-01": "7"}, dataset="rates")
    assert len(days.site.outdated()) == 2
    days.add("rates", task("rates", name=MONTH), NIGHTLY)
    days.start("report", 12)
    assert OWN_PARTITIONS in days.step("report", 12)


@pytest.mark.parametrize(
    ("name", "writers", "is_allowed"),
    [
        (MONTH, ["0 1 1 1,7 *"], True),
        ("day={{ tick.date | floor('w') }}", ["0 1 * * 1", MONTHLY], True),
        (MONTH, [MONTHLY, "0 1 1,15 * *"], False),
        (MONTH, [MONTHLY, {"event": "new"}], False),
        (MONTH, [None], False),
        ("day=2026-03-01", [MONTHLY], False),
    ],
)
def test_the_name_has_to_change_with_every_tick_of_each_writer(days, name, writers, is_allowed):
    days.add("inner", task("rates", name=name), None)
    for number, schedule in enumerate(writers):
        days.add(f"rates{number}", {"call": {"workflow": "inner"}}, schedule)
    with nullcontext() if is_allowed else pytest.raises(Refused, match=OWN_PARTITIONS):
        days.add("report", task("report", [f"rates/{name}"]))


def problems(name, schedule, *others):
    writer = Task("load", Shell("true"), writes={"sales": DatasetWrite("out", (name,))})
    found = check_together([Workflow("load", (writer,), schedule=schedule), *others])
    return [problem.message for _, problem in found]


def test_validating_files_together_knows_the_writers_too():
    reader = Task("sum", Shell("true"), reads={"sales": DatasetRead("in", partitions=(MONTH,))})
    report = Workflow("report", (reader,), schedule=Schedule(NIGHTLY))
    assert not problems(MONTH, Schedule(MONTHLY), report)
    assert problems(MONTH, Schedule(NIGHTLY), report)


@pytest.mark.parametrize(
    ("name", "cron", "tz", "shared"),
    [
        (HOUR, "0 * * * *", "Europe/Paris", "hour=2027-10-31T02"),
        (HOUR.replace("end", "start"), "0 * * * *", "America/Los_Angeles", "hour=2027-11-07T01"),
        (HOUR.replace("%H", "%H%M"), "*/15 * * * *", "Australia/Lord_Howe", "hour=2027-04-04T0130"),
        (HOUR, "20 */2 * * *", "Europe/Paris", "hour=2027-10-31T02"),
        (HOUR.replace("%H", "%H%z"), "0 * * * *", "Europe/Paris", None),
        (HOUR, "0 * * * *", "Asia/Kolkata", None),
        (HOUR, "0 9-17 * * *", "Europe/Paris", None),
        (HOUR, "30 2 * * *", "Europe/Paris", None),
        ("day={{ tick.date }}", "0 * * * *", "Europe/Paris", None),
        ("day={{ tick.date }}", "0 * * * *", "America/Santiago", None),
        ("day={{ tick.date }}", "0 * * * *", "Atlantic/Azores", None),
        ("run={{ run.id }}", "0 * * * *", "Europe/Paris", None),
    ],
)
def test_names_that_collide_when_the_clocks_go_back(name, cron, tz, shared):
    found = [text.partition(",")[0] for text in problems(name, Schedule(cron, tz=tz))]
    assert found == ([f"two ticks would both write sales/{shared}"] if shared else [])


def test_publishing_refuses_them_in_followers_and_sub_workflows_too(days):
    hourly = {"cron": "0 * * * *", "tz": "Europe/Paris"}
    days.add("poll", task(), hourly)
    days.add("inner", task("sales", name=HOUR), None)
    for tasks, schedule in (
        (task("sales", name=HOUR), hourly),
        (task("sales", name=HOUR), {"after": "poll"}),
        ({"call": {"workflow": "inner"}}, hourly),
    ):
        with pytest.raises(Refused, match="add %z to their format"):
            days.add("load", tasks, schedule)
