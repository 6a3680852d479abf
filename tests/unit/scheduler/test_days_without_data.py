"""No data isn't missing data, and a total never starts from nothing a second time."""

from __future__ import annotations

import pytest

from tests.support.worlds.reading_site import NIGHTLY, TODAY, YESTERDAY, days, march, task

__all__ = ["days"]

SALES, TWO_DAYS = f"sales/{TODAY}", "sales/day={{ tick.date | trailing('2d') }}"
FOLLOWS = {"after": "load"}
TOTAL = task("total", [SALES], [f"total/{YESTERDAY}"])


def not_on(day):
    return {"when": f"{{{{ tick.date | strftime('%d') | int != {day} }}}}"}


SKIPPED_WRITERS = {
    "by its condition": task("sales", **not_on(12)),
    "with a star": task("sales", name="*", **not_on(12)),
    "after a skipped task": {"first": task(**not_on(12)), "step": task("sales", after=["first"])},
    "in a skipped call": {"call": {"workflow": "always", **not_on(12)}},
    "in a sub-workflow": {"call": {"workflow": "sometimes"}},
    "for an empty list": task(
        "sales",
        name=TODAY + "/part={{ item }}",
        map="{{ [] if tick.date | strftime('%d') == '12' else [1] }}",
    ),
}


@pytest.mark.parametrize("writer", SKIPPED_WRITERS)
def test_the_readers_of_a_skipped_writer_are_skipped_until_its_data_comes(days, writer):
    days.add("always", task("sales"), None)
    days.add("sometimes", task("sales", **not_on(12)), None)
    days.add("load", SKIPPED_WRITERS[writer])
    days.add("report", task("report", [SALES]), FOLLOWS)
    days.add("summary", task("summary", [f"report/{TODAY}"]))
    days.until(13)
    assert days.step("report", 12) == (
        "SKIPPED there is no data in sales/day=2026-03-12, because its writer was skipped or"
        " wrote nothing"
    )
    assert days.step("summary", 12).startswith("SKIPPED there is no data in report/day=2026-03-12")
    assert days.table("summary") == {11: 10, 13: 10}
    depth = 1 + ("list" in writer)
    days.site.put_some({"day=2026-03-12" + "/part=1" * (depth - 1): "7"}, depth)
    assert days.site.outdated() == [("report", march(12))]


def test_a_reader_with_other_data_or_with_allow_missing_runs_without_the_empty_day(days):
    days.add("load", task("sales", **not_on(12)))
    days.add("window", task("window", [TWO_DAYS]), FOLLOWS)
    days.add("optional", task("optional", optional=[SALES]), FOLLOWS)
    days.add("total", TOTAL, FOLLOWS)
    days.until(13)
    assert "dataset sales has no day=2026-03-10." in days.step("window", 11)
    assert days.table("window") == {12: 10, 13: 10}
    assert days.table("optional") == {11: 10, 12: 0, 13: 10}
    assert days.table("total") == {11: 10, 12: 10, 13: 20}


@pytest.mark.parametrize("replace", [False, True])
def test_a_day_that_is_emptied_takes_away_what_its_readers_wrote(days, replace):
    load = task("sales")
    load["writes"][SALES] |= {"allow_empty": True, "replace": replace}
    days.add("load", load)
    days.add("report", {"step": task("report", [SALES]), "then": task("more", after=["step"])})
    days.until(12)
    days.without_rows = {("load", 11)}
    days.start("load", 11)
    days.start("report", 11)
    assert days.step("report", 11).startswith("SKIPPED there is no data")
    assert days.table("report") == days.table("more") == {12: 10}
    days.site.put_some({"day=2026-03-11": "7"})
    assert days.site.outdated() == [("report", march(11))]


def test_a_table_can_begin_with_a_day_without_data(days):
    days.add("other", task("other"))
    days.add("load", {"step": task("sales", **not_on(11)), "below": task(reads=[SALES])})
    days.add("both", task("both", [SALES, f"other/{TODAY}"]))
    days.add("total", TOTAL, FOLLOWS)
    days.until(12)
    assert days.step("load", 11, "below").startswith("SKIPPED there is no data")
    assert (days.table("both"), days.table("total")) == ({11: 10, 12: 20}, {12: 10})
    days.site.put_some({"day=2026-03-11": "7"})
    assert ("both", march(11)) in days.site.outdated()


def test_an_empty_day_does_not_excuse_a_missing_one(days):
    days.add("load", task("sales", **not_on(11)))
    days.add("window", task("window", [TWO_DAYS]), FOLLOWS)
    days.until(11)
    assert days.step("window", 11).startswith("FAILED dataset sales has no day=2026-03-10.")


def test_a_writer_that_is_skipped_because_its_run_fails_leaves_its_day_missing(days):
    days.add("load", {"bad": task(), "first": task(), "step": task("sales", after=["first"])})
    days.add("report", task("report", [SALES]))
    days.broken = {("load", 11)}
    days.until(11)
    assert days.step("load", 11).startswith("SKIPPED")
    assert days.step("report", 11).startswith("WAITING")
    days.backfill("load", 11, 11, ":accept", only="missing")
    assert days.step("report", 11).startswith("FAILED")


def test_a_day_that_got_its_data_and_was_dropped_is_missing(days):
    days.add("load", task("sales", **not_on(11)))
    days.add("report", task("report", [SALES]), None)
    days.until(12)
    days.add("load", task("sales"))
    days.start("load", 11)
    days.site.drop("day=2026-03-11")
    days.start("report", 11)
    assert days.step("report", 11).startswith("FAILED dataset sales has no day=2026-03-11")


@pytest.mark.parametrize(
    ("before", "totals"),
    [
        (f"total/{YESTERDAY}", {11: 10}),
        ("total/day={{ tick.start.date }}", {11: 10, 13: 20}),
        ("total/day={{ tick.yesterday | trailing('7d') }}", {11: 10, 13: 20}),
        (f"total@latest/{YESTERDAY}", {11: 10, 13: 10}),
    ],
)
def test_a_total_does_not_restart_after_a_day_that_is_left_out(days, before, totals):
    days.add("load", task("sales"))
    days.add("total", task("total", [SALES], [before]), {"cron": NIGHTLY, "not_on": ["2026-03-12"]})
    days.until(13)
    assert days.table("total") == totals
    if 13 not in totals:
        assert days.step("total", 13).startswith(
            "FAILED it would start again from nothing: total has no day=2026-03-12, although it has"
            " day=2026-03-11."
        )
        assert days.step("total", 13).endswith("read total@latest")


def test_each_series_has_a_first_day_and_it_can_run_again(days):
    for region, start in ("eu", "2026-03-11"), ("us", "2026-03-13"):
        name, before = (f"{day}/region={region}" for day in (TODAY, YESTERDAY))
        total = task("total", optional=[f"total/{before}"], name=name)
        days.add(region, total, {"cron": NIGHTLY, "start": start})
    days.until(14)
    days.start("eu", 11)
    assert [days.step(*date) for date in (("eu", 11), ("us", 13), ("us", 14))] == ["SUCCEEDED"] * 3


def test_a_restart_is_found_across_levels(days):
    name = "{{ tick.%s | strftime('month=%%m/day=%%-d') }}"
    days.add("total", task("total", optional=[f"total/{name % 'yesterday'}"], name=name % "date"))
    days.site.put_some({"month=02/day=27": "5"}, depth=2, dataset="total")
    days.start("total", 2)
    assert "has no month=03/day=1, although it has month=02/day=27" in days.step("total", 2)
