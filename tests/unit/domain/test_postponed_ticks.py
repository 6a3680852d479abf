"""Weekdays in `not_on`, and ticks that move to the next allowed day."""

import datetime

import pytest

from grampus.domain.schedules.planned_ticks import previous_tick
from grampus.domain.schedules.schedule import check_schedule, next_tick, ticks_between
from grampus.domain.schedules.words import describe_schedule
from grampus.domain.workflow import Schedule
from grampus.sdk.loading.yaml.file import read_yaml
from tests.support.worlds.deadline_world import PARIS, ms

FREE = ("sat", "sun", "2027-01-01", "2027-05-03")


@pytest.mark.parametrize(
    ("line", "postpone", "until", "expected"),
    [
        ("0 6 1 * *", True, "06-02", ["01-04", "02-01", "03-01", "04-01", "05-04", "06-01"]),
        ("0 6 1 * *", False, "06-02", ["02-01", "03-01", "04-01", "06-01"]),
        ("0 6 * * *", True, "01-06", ["01-04", "01-05"]),
        ("0 */12 2 1 *", True, "12-31", ["01-04", "01-04"]),
        ("0 6 * * 6", False, "12-31", []),
    ],
)
def test_all_ways_to_find_ticks_agree_on_free_days(line, postpone, until, expected):
    schedule = Schedule(line, tz="Europe/Paris", not_on=FREE, postpone=postpone)
    first, last = ms("2027-01-02T12:00"), ms(f"2027-{until}")
    count, ticks = ticks_between(schedule, first, last, 100)
    days = [f"{datetime.datetime.fromtimestamp(each / 1000, PARIS):%m-%d}" for each in ticks]
    assert (count, days) == (len(expected), expected)
    assert [next_tick(schedule, each) for each in (first, *ticks)][:-1] == list(ticks)
    assert [previous_tick(schedule, each) for each in (*ticks, last)][1:] == list(ticks)


def test_the_description_names_the_free_days():
    described = describe_schedule(Schedule("0 6 1 * *", not_on=FREE, postpone=True))
    assert described.endswith(", postponed on Sat, Sun, 2 dates")


@pytest.mark.parametrize(
    ("schedule", "field"),
    [
        (Schedule("0 6 1 * *", postpone=True), "postpone"),
        (Schedule(every=60_000, not_on=("2027-01-01",), postpone=True), "postpone"),
        (Schedule(every=60_000, not_on=("sat",)), "not_on"),
        (Schedule("0 6 1 * *", not_on=("saturday",)), "not_on"),
        (Schedule("0 6 1 * *", not_on=("mon", "tue", "wed", "thu", "fri", "sat", "sun")), "not_on"),
    ],
)
def test_free_days_that_make_no_sense_are_refused(schedule, field):
    assert [each.field for each in check_schedule(schedule)] == [f"schedule.{field}"]


def test_a_file_may_write_weekdays_in_any_case():
    schedule = "{cron: '0 6 * * *', not_on: [Sat, SUN, '2027-01-01']}"
    text = f"workflow: w\nschedule: {schedule}\ntasks: {{a: {{shell: x}}}}"
    (declared,), problems = read_yaml(text, "w.yaml")
    assert (problems, declared.workflow.schedule.not_on) == ([], ("sat", "sun", "2027-01-01"))
