"""Everything that shows a date shows the same state."""

import asyncio
from datetime import timedelta
from unittest.mock import Mock

import pytest

from grampus.api.metrics.run_metrics import render_dates
from grampus.domain.access.visible import Visible
from grampus.ledger.date_states.report import read_report
from grampus.ledger.date_states.summary import count_by_workflow
from grampus.scheduler.health.unfinished_dates import UnfinishedDates
from tests.support.worlds.pipeline_worker import Worker
from tests.support.worlds.pipelines import AFTER_LOAD, DAY, Flow, Source, Step, load, report
from tests.support.worlds.whole_leader import Refused, whole_leader

MARCH_4 = 1_772_582_400_000
FLOWS = [load(), report(**AFTER_LOAD), Flow("other", (Step("other"),), "0 2 1 1 *")]


@pytest.fixture
def site(tmp_path):
    """March 4 and 6 are done, and the load of March 5 has failed."""
    with whole_leader(MARCH_4, tmp_path) as site:
        site.worker = Worker(site, FLOWS, Source())
        for flow in FLOWS:
            site.apply(*flow.files())
        site.wait(2 * 3600)
        finish(site)
        site.wait(DAY.total_seconds())
        site.worker.fail(*site.attempts)
        site.wait(DAY.total_seconds())
        finish(site)
        yield site


def finish(site):
    while site.attempts:
        site.worker.finish(min(site.attempts))


def unfinished(site, **query):
    dates = site.ask("GET", "/dates", **query)["unfinished"]
    return [(each["schedule"], each["tick"][8:10], each["state"]) for each in dates]


def ticks(site, name):
    items = site.ask("GET", f"/schedules/{name}/ticks")["items"]
    return [(each["tick"][8:10], each["state"]) for each in items]


def tables(site):
    return {node["name"]: node["state"] for node in site.ask("GET", "/datasets:graph")["nodes"]}


def calendar(site, name):
    days = site.ask("GET", f"/schedules/{name}/calendar", days=3)["days"]
    states = ("succeeded", "failed", "running", "waiting", "missing", "outdated")
    return [[state for state in states if day[state]] for day in days]


def test_a_failed_date_and_its_follower_look_the_same_everywhere(site):
    assert unfinished(site) == [("load", "05", "failed"), ("report", "05", "waiting")]
    assert ticks(site, "load") == [("06", "done"), ("05", "failed"), ("04", "done")]
    assert ticks(site, "report") == [("06", "done"), ("05", "waiting"), ("04", "done")]
    assert calendar(site, "load") == [["succeeded"], ["failed"], ["succeeded"]]
    assert calendar(site, "report") == [["succeeded"], ["waiting"], ["succeeded"]]
    assert tables(site) == {"sales": "failed", "report": "updating", "other": "empty"}
    counts = Mock(named=["load", "report"])
    metrics = render_dates(counts, count_by_workflow(site.queries())).splitlines()
    assert [line for line in metrics if line.startswith("grampus_unfinished")] == [
        'grampus_unfinished_dates{workflow="load",state="failed"} 1',
        'grampus_unfinished_dates{workflow="report",state="waiting"} 1',
    ]


def test_the_list_has_a_pipeline_with_what_its_dates_wait_for(site):
    found = site.ask("GET", "/dates", workflow="report")
    assert {state: n for state, n in found["schedules"]["report"].items() if n} == {
        "done": 2,
        "waiting": 1,
    }
    (date,) = found["unfinished"]
    assert date["why"] == "waits for load of 2026-03-05 02:00, which has failed"
    assert date["waits_for"] == [{"schedule": "load", "tick": date["tick"]}]
    assert site.ask("GET", "/dates", workflow="load", limit=1)["more"] == 1
    assert unfinished(site, workflow="other") == []
    with pytest.raises(Refused, match="there is no workflow none"):
        unfinished(site, workflow="none")


def test_the_list_names_no_hidden_workflow(site):
    found = read_report(site.queries(), "", Visible(("report",)), 10)
    assert [*found.counts] == ["report"]
    assert "load" not in repr(found)


def test_the_failure_of_a_rerun_counts_although_the_date_has_succeeded_before(site):
    site.ask("POST", "/runs", {"workflow": "load", "tick": "2026-03-04"})
    assert calendar(site, "load")[0] == ["running"]
    site.worker.fail(*site.attempts)
    assert calendar(site, "load")[0] == ["failed"]
    assert site.ask("GET", "/dates")["schedules"]["load"]["done"] == 1


def test_ticks_has_the_dates_of_a_backfill(site):
    body = {"workflow": "load", "first": "2026-03-01", "last": "2026-03-02", "max_parallel": 2}
    site.ask("POST", "/backfills", body)
    finish(site)
    assert ticks(site, "load")[3:] == [("02", "done"), ("01", "done")]


def test_a_table_whose_newest_dates_are_missing_is_not_current(site):
    site.ask("POST", "/runs", {"workflow": "load", "tick": "2026-03-05"})
    finish(site)
    assert tables(site)["sales"] == "current"
    site.ask("POST", "/schedules/load/pause")
    site.wait(DAY.total_seconds())
    assert tables(site)["sales"] == "missing"
    assert ticks(site, "load")[0] == ("07", "missing")
    assert site.ask("GET", "/overview")["to_repair"] == {}  # The pause is intended.


def test_the_overview_and_a_condition_report_dates_that_stay_unfinished(site):
    assert site.ask("GET", "/overview")["to_repair"]["load"]["failed"] == 1

    def look(survey, listed=(), after=timedelta()):
        site.wait(after.total_seconds())
        return asyncio.run(survey.find(listed))

    survey = UnfinishedDates(site.reads, site.clock)
    assert look(survey) == look(survey, after=timedelta(minutes=59)) == []
    (found,) = look(survey, after=timedelta(minutes=1))
    assert found.cause == "dates of load have stayed unfinished for an hour: 1 failed"
    assert look(UnfinishedDates(site.reads, site.clock), [found]) == [found]  # A new leader's.
    site.ask("POST", "/runs", {"workflow": "load", "tick": "2026-03-05"})
    finish(site)
    assert look(survey, [found], after=timedelta(minutes=1)) == []
