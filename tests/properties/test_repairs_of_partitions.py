"""One repair gives dates that are linked by partitions the same values as computing them afresh."""

from functools import cache

import pytest
from hypothesis import given, settings
from hypothesis import strategies as st

from grampus.api.reruns.latest_readers import describe_latest_readers
from grampus.domain.access.visible import ALL_NAMES
from grampus.domain.workflow import Schedule
from grampus.ledger.links.queries import find_repair_starts
from grampus.ledger.repairs.plan import MAX_RUNS
from tests.support.examples import examples
from tests.support.worlds.repair_site import RepairSite, part
from tests.support.worlds.table_site import reads

DAYS = range(11, 16)


def total(name, day, values):
    return sum(values)


def rounded(name, day, values):
    """Small corrections often change nothing."""
    return sum(values) // 3


@st.composite
def pipelines(draw):
    """Returns the inputs of each workflow, and the one that it waits for."""
    flows = {}
    for name in "abc"[: draw(st.integers(1, 3))]:
        earlier = st.tuples(st.sampled_from(["raw", *flows]), st.integers(0, 2))
        inputs = draw(st.sets(earlier, min_size=1, max_size=3))
        inputs |= draw(st.sets(st.just((name, 1))))
        flows[name] = sorted(inputs), draw(st.sampled_from([None, None, *flows]))
    return flows


@settings(max_examples=examples(6), deadline=None)
@given(
    pipelines(),
    st.dictionaries(st.sampled_from(DAYS), st.integers(2, 9), min_size=1, max_size=3),
    st.integers(1, 3),
)
def test_each_date_gets_its_rows_in_one_run_at_most(flows, corrections, max_parallel):
    def model(raw):
        @cache
        def value(name, day):
            if day not in DAYS or name == "raw":
                return raw.get(day, 0)
            return rounded(name, day, [value(other, day - back) for other, back in flows[name][0]])

        return {(name, day): value(name, day) for name in ("raw", *flows) for day in DAYS}

    raw = dict.fromkeys(DAYS, 1)
    before, after = model(raw), model(raw | corrections)
    site = RepairSite(rounded)
    site.correct("raw", raw)
    for name, (inputs, waits_for) in flows.items():
        site.add(name, *inputs, waits_for=waits_for)
        site.fill(name, DAYS)
    assert site.outdated() == []
    site.correct("raw", corrections)
    for name in find_repair_starts(site.queries(), "sales", ALL_NAMES):
        assert site.repair(name, max_parallel=max_parallel).state == "SUCCEEDED"

    assert site.table() == {part(*date): str(value) for date, value in after.items()}
    assert site.outdated() == []
    needed = []
    for name, (inputs, waits_for) in flows.items():
        for day in DAYS:
            used = [(other, day - back) for other, back in inputs]
            if (waits_for, day) in needed or any(before.get(x) != after.get(x) for x in used):
                needed.append((name, day))
    assert sorted(site.ran if needed else ()) == needed


@pytest.fixture
def site():
    site = RepairSite(total)
    site.correct("raw", dict.fromkeys(DAYS, 1))
    return site


def with_balance(site):
    site.add("balance", ("raw", 0), ("balance", 1))
    site.add("report", ("balance", 0), ("balance", 1))
    site.fill("balance", DAYS)
    site.fill("report", DAYS)


@pytest.mark.parametrize("dependents", [False, True])
def test_it_only_goes_beyond_its_range_for_dependents(site, dependents):
    with_balance(site)
    site.correct("raw", {12: 5, 15: 5})
    assert site.repair("balance", 12, 13, dependents).state == "SUCCEEDED"
    if dependents:
        assert (len(site.ran), site.outdated()) == (8, [])
    else:
        assert site.ran == [("balance", 12), ("balance", 13)]
        assert {("balance", 14), ("balance", 15)} <= set(site.outdated())


def test_later_dependents_are_left_alone_unless_they_read_the_range(site):
    site.add("load", ("raw", 0))
    site.add("report", ("load", 0), ("load", 1))
    site.fill("load", DAYS)
    site.fill("report", DAYS)
    site.correct("raw", {12: 5, 15: 5})
    site.repair("load", dependents=False)
    site.repair("load", last=12)
    assert site.ran == [("report", 12), ("report", 13)]


def test_a_failure_leaves_the_dates_after_it_for_the_next_repair(site):
    with_balance(site)
    site.correct("raw", {11: 5, 14: 5})
    site.compute = lambda name, day, values: None if day == 13 else sum(values)
    assert site.repair("balance").state == "FAILED"
    assert sorted(site.ran) == [("balance", day) for day in (11, 12, 13)] + [
        ("report", day) for day in (11, 12)
    ]
    site.compute = total
    site.repair("balance")
    assert (site.table()[part("balance", 15)], site.outdated()) == ("13", [])


def test_dates_that_read_later_ones_run_newest_first():
    site = RepairSite(total)
    site.correct("raw", dict.fromkeys(DAYS, 1))
    site.add("rest", ("raw", 0), ("rest", -1))
    site.fill("rest", reversed(DAYS))
    site.correct("raw", {12: 5, 14: 5})
    assert site.repair("rest").state == "SUCCEEDED"
    assert site.ran == [("rest", day) for day in (14, 13, 12, 11)]
    assert (site.table()[part("rest", 11)], site.outdated()) == ("13", [])


@pytest.mark.parametrize("waits_for", [None, "a"])
def test_two_workflows_that_change_each_other_are_a_circle(site, waits_for):
    site.add("a", ("raw", 0), ("b", 0))
    site.add("b", ("raw" if waits_for else "a", 0), waits_for=waits_for)
    site.compute = lambda *_: len(site.log)
    site.fill("a", [11])
    site.fill("b", [11])
    assert site.repair("a").state == "FAILED"
    assert site.ran.count(("a", 11)) == MAX_RUNS


def test_workflows_that_read_each_other_are_no_circle_if_one_changes_nothing(site):
    site.add("a", ("raw", 0), ("b", 0))
    site.add("b", ("raw", 0), ("a", 0))
    site.compute = lambda name, day, values: 0 if name == "a" else sum(values)
    site.fill("a", [11])
    site.fill("b", [11])
    site.correct("raw", {11: 5})
    assert (site.repair("a").state, site.outdated()) == ("SUCCEEDED", [])


def test_a_plan_points_out_readers_of_the_latest(site):
    site.add("load", ("raw", 0))
    site.publish("train", reads(name="fit", dataset="sales@latest"))
    site.publish("other", reads(dataset="stock@latest"))
    (text,) = describe_latest_readers(site.queries(), ["load"], ALL_NAMES)
    assert text.startswith("train reads sales@latest in fit, so ")
    assert "never outdates" in text
    follows = Schedule(after=("load",))
    site.publish("train", reads(name="fit", dataset="sales@latest"), schedule=follows)
    (text,) = describe_latest_readers(site.queries(), ["load"], ALL_NAMES)
    assert "never outdates" not in text


def test_earlier_dependents_count_if_they_read_the_range():
    site = RepairSite(lambda workflow, day, values: sum(values))
    site.add("load", ("source", 0))
    site.add("report", ("load", -1), ("load", 0), ("load", 1))
    site.correct("source", dict.fromkeys(range(1, 9), 1))
    for name in "load", "report":
        site.fill(name, range(1, 9))
    site.correct("source", {5: 7})
    site.repair("load", 5, 5)
    assert site.outdated() == []
