"""The dates that a table is missing, and the backfills that load them."""

import asyncio
from datetime import datetime, timedelta
from zoneinfo import ZoneInfo

import pytest

from grampus.domain.access.visible import ALL_NAMES, Visible
from grampus.domain.flow import dataset_gaps as gaps
from grampus.domain.workflow import Schedule
from grampus.ledger.dataset_overview.gaps import read_gaps
from grampus.ledger.dataset_overview.graph import read_graph
from grampus.ledger.dataset_overview.strip import read_strip
from grampus.ledger.dates.commands import AcceptTicks
from grampus.system.allowance import TooHeavy, allowing, spend
from tests.support.worlds.table_site import TableSite, writes

WEEKDAYS = [9, 10, 11, 12, 13, 16, 17, 18, 19, 20, 23, 24, 25, 26, 27]


def table_of(names):
    site = TableSite()
    site.put_some(dict.fromkeys(names, "rows"), depth=names[0].count("/") + 1)
    return site


def listed(site, visible=ALL_NAMES):
    found = read_gaps(site.queries(), visible).get("sales")
    return found.newest if found else []


def dates(site):
    return [" to ".join(dict.fromkeys((gap.first, gap.last))) for gap in listed(site)]


@pytest.mark.parametrize(
    ("names", "expected"),
    [
        ("day=2024-02-28 day=2024-03-02", ["2024-02-29 to 2024-03-01"]),
        ("day=2026-03-01 day=2026-03-03 day=2026-03-05", ["2026-03-04", "2026-03-02"]),
        ("year=2026/month=3/day=11 year=2026/month=3/day=9", ["2026-03-10"]),
        ("dt=20260301 dt=20260303 dt=__HIVE_DEFAULT_PARTITION__", ["2026-03-02"]),
        ("city=a/day=2026-03-01 city=b/day=2026-03-01 city=a/day=2026-03-03", ["2026-03-02"]),
        ("day=2026-03-01/shop=5 day=2026-03-02/shop=7", []),
        ("day=2026-03-01/hour=23 day=2026-03-02/hour=1", ["2026-03-02 00:00"]),
        ("at=2026-03-01T05:00 at=2026-03-01T07:00", ["2026-03-01 06:00"]),
        ("2025/12 2026/02", ["2026-01"]),
        ("day=2026-01-01 day=2026-02-01 day=2026-04-01", ["2026-03"]),
        ("day=2026-01-31 day=2026-02-28 day=2026-04-30", ["2026-03"]),
        ("day=2026-01-15 day=2026-02-15", ["2026-01-16 to 2026-02-14"]),
        ("shop=2001 shop=2005 shop=20269999", []),
        ("id=20260301 id=20260303 id=5 id=6", []),
    ],
)
def test_the_names_show_which_dates_are_missing(names, expected):
    assert dates(table_of(names.split())) == expected


def test_a_table_of_weekdays_is_not_missing_its_weekends():
    site = table_of([f"day=2026-03-{day}" for day in [*WEEKDAYS, 30] if day not in (13, 16)])
    assert dates(site) == ["2026-03-13 to 2026-03-16"]
    assert read_strip(site.queries(), "sales", ALL_NAMES).missing == ["2026-03-13", "2026-03-16"]


def test_an_hourly_table_is_not_missing_its_nights_and_weekends():
    names = [f"day=2026-03-{day}/hour={hour}" for day in WEEKDAYS for hour in (9, 10, 11)]
    names.remove("day=2026-03-18/hour=10")
    assert dates(table_of(names)) == ["2026-03-18 10:00"]


def test_only_the_newest_dates_are_examined(monkeypatch):
    monkeypatch.setattr(gaps, "MAX_ABSENT", 2)
    assert dates(table_of(["day=2026-03-01", "day=2026-03-09"])) == ["2026-03-07 to 2026-03-08"]


def test_the_search_has_an_allowance_of_its_own_which_nothing_else_gets():
    site = table_of([f"day=1999-03-{day}" for day in WEEKDAYS])

    async def request():
        with allowing(1):
            listed(site)
            spend(1)
            with pytest.raises(TooHeavy):
                spend(1)

    asyncio.run(request())


def test_a_dropped_partition_is_no_gap():
    site = table_of([f"day=2026-03-0{day}" for day in (1, 3, 4, 6)])
    site.drop("day=2026-03-01", "day=2026-03-04")
    assert dates(site) == ["2026-03-05"]


class Loaded(TableSite):
    def __init__(self, cron="0 2 * * *", tz="Asia/Tokyo", **options):
        super().__init__()
        self.zone = ZoneInfo(tz)
        self.publish("load", writes("*"), schedule=Schedule(cron=cron, tz=tz, **options))

    def tick(self, day, hour=2):
        return int(datetime(2026, 3, day, hour, tzinfo=self.zone).timestamp()) * 1000

    def load(self, *days, lag=0):
        for day in days:
            name = f"day={datetime(2026, 3, day) - timedelta(days=lag):%Y-%m-%d}"
            self.play("load", self.tick(day), {name: "rows"})
        return self

    def commands(self):
        gaps = listed(self)
        for gap in gaps:
            assert (gap.backfill or ()) == tuple(gap.command.split()[3::2])
        return [gap.command.removeprefix("grampus backfill start load ") for gap in gaps]


def test_the_graph_has_the_gaps_until_they_are_loaded():
    site = Loaded().load(2, 5)
    (node,) = read_graph(site.queries(), ALL_NAMES)
    assert (node.state, node.gaps.unit, node.gaps.missing) == ("current", "day", 2)
    assert site.commands() == ["--from 2026-03-03 --to 2026-03-04"]
    assert dates(site.load(3)) == ["2026-03-04"]
    assert read_graph(site.load(4).queries(), ALL_NAMES)[0].gaps is None


def test_a_tick_that_loads_the_day_before_fills_the_gap_of_the_day_before():
    site = Loaded().load(2, 4, lag=1)
    site.play("load", site.tick(7), {})
    assert dates(site) == ["2026-03-04 to 2026-03-05", "2026-03-02"]
    assert site.commands()[0] == "--from 2026-03-05 --to 2026-03-06"


def test_a_date_that_has_succeeded_or_was_accepted_is_no_gap():
    site = Loaded().load(1, 6)
    site.play("load", site.tick(3), {})
    site.do(AcceptTicks(site.now, "load", site.tick(5), site.tick(5), (site.tick(5),)))
    assert dates(site) == ["2026-03-04", "2026-03-02"]


def test_a_day_without_a_tick_belongs_to_the_next_tick():
    site = Loaded("0 2 1,4,7,10 * *").load(1, 4, 10)
    assert dates(site) == ["2026-03-05 to 2026-03-07"]
    assert site.commands() == ["--from 2026-03-07 --to 2026-03-07"]
    assert dates(site.load(7)) == []


def test_a_gap_outside_the_schedule_has_no_backfill():
    site = Loaded(start="2026-03-05", end="2026-03-07").load(5, 7)
    site.put_some({"day=2026-03-03": "rows", "day=2026-03-09": "rows"})
    assert dates(site) == ["2026-03-08", "2026-03-06", "2026-03-04"]
    assert site.commands() == ["", "--from 2026-03-06 --to 2026-03-06", ""]


@pytest.mark.parametrize(
    ("tz", "commands"),
    [("Europe/Berlin", []), ("UTC", ["--from 2026-03-29T02:00 --to 2026-03-29T02:59"])],
)
def test_an_hour_is_missing_unless_the_clocks_have_skipped_it(tz, commands):
    site = Loaded("0 * * * *", tz)
    site.put_some({"2026-03-29/1": "rows", "2026-03-29/3": "rows"}, depth=2)
    assert site.commands() == commands


def test_roles_hide_the_schedule_but_not_the_dates():
    site = Loaded().load(1, 4)
    site.play("load", site.tick(2), {})
    assert listed(site, Visible(("sales",))) == [("2026-03-03", "2026-03-03", "", None)]
    assert listed(site, Visible(("load",))) == []


def test_each_schedule_has_the_gaps_of_its_own_region():
    site = Loaded()
    site.publish("west", writes("*"), schedule=Schedule(cron="0 2 * * *", tz="Asia/Tokyo"))

    def load(workflow, region, *days):
        for day in days:
            site.play(workflow, site.tick(day), {f"day=2026-03-0{day}/region={region}": "rows"})

    def next_backfill():
        strip = read_strip(site.queries(), "sales", ALL_NAMES)
        return strip.missing, strip.loader.schedule

    load("load", "eu", 1, 3)
    load("west", "us", 1, 3)
    assert next_backfill() == (["2026-03-02"], "west")
    load("west", "us", 2)
    assert next_backfill() == (["2026-03-02"], "load")
    assert site.commands() == ["--from 2026-03-02 --to 2026-03-02"]
    load("load", "eu", 2, 4)
    assert dates(site) == [], "one schedule may be ahead of the other"
