"""A retry warns if a later run has succeeded for its group, or for the date of a DAG."""

import pytest

from grampus.api.reruns.preview import warn_of_later_run
from grampus.domain.run import AttemptState
from grampus.domain.workflow import Shell, Task
from grampus.ledger.runs.commands import RetryRun
from tests.support.worlds.datasets_site import Site
from tests.unit.ledger.test_kept_events import Shop, run_of

FAILED, SUCCEEDED = AttemptState.FAILED, AttemptState.SUCCEEDED


@pytest.fixture(autouse=True)
def as_for_a_dag(monkeypatch):
    """Other workflows can't be retried after a later success of their date."""
    for module in "api.reruns.preview", "ledger.runs.apply.control", "ledger.runs.apply.parts":
        monkeypatch.setattr(f"grampus.{module}.why_superseded", lambda *_: "")


def with_load():
    site = Site()
    site.publish("load", Task("it", Shell("true")))
    return site


def play(site, date, state):
    run = site.start("load", date)
    site.now += 1
    site.end(run, state=state)
    return run


def retry(site, run, in_place=True, state=SUCCEEDED):
    """Returns the warnings that the plan has shown, and that the run has."""
    shown = warn_of_later_run(site.queries(), run)
    if in_place:
        site.do(RetryRun(site.now, run, "it", "ann"))
    else:
        run = site.rerun(run, "it,+unfinished")
    site.now += 1
    site.end(run, state=state)
    return shown, site.warnings(run)


@pytest.mark.parametrize("in_place", [True, False])
@pytest.mark.parametrize("state", [FAILED, SUCCEEDED])
def test_it_names_the_newest_success_of_its_date(state, in_place):
    site = with_load()
    old, _, newest = (play(site, 1, each) for each in (state, SUCCEEDED, SUCCEEDED))
    play(site, 1, FAILED)
    play(site, 2, SUCCEEDED)
    shown, recorded = retry(site, old, in_place)
    assert shown == recorded
    assert shown[0].startswith(f"the later run {newest} has succeeded for the same date")


@pytest.mark.parametrize("in_place", [True, False])
@pytest.mark.parametrize("state", [FAILED, SUCCEEDED])
def test_the_newest_run_gets_none(state, in_place):
    site = with_load()
    play(site, 1, SUCCEEDED)
    assert retry(site, play(site, 1, state), in_place) == ([], [])


def test_a_run_is_the_newest_once_its_retry_has_succeeded():
    site = with_load()
    old, new = play(site, 1, FAILED), play(site, 1, SUCCEEDED)
    retry(site, old, state=FAILED)
    assert [len(each) for each in retry(site, old)] == [1, 1]
    assert warn_of_later_run(site.queries(), old) == []
    assert old in warn_of_later_run(site.queries(), new)[0]


@pytest.mark.parametrize(("schedule", "count"), [("load/eu", 1), ("load/us", 0), ("", 1)])
def test_each_named_schedule_has_its_own_dates(schedule, count):
    site = with_load()
    old, new = play(site, 1, FAILED), play(site, 1, SUCCEEDED)
    for row in ("load/eu", old), (schedule, new):
        site.ledger.database.execute("UPDATE run_tick SET schedule = ? WHERE run = ?", row)
    assert len(warn_of_later_run(site.queries(), old)) == count


def test_a_run_of_an_event_only_minds_its_own_group():
    shop = Shop(overlap="allow")
    ann, bob, later_ann, later_bob = map(run_of, map(shop.order, ["ann", "bob"] * 2))
    shop.lead()
    for run in ann, bob, later_ann, later_bob:
        state = "SUCCEEDED" if run == later_ann else "FAILED"
        shop.query("UPDATE run SET state = ?, ended = 50 WHERE id = ?", (state, run))
    (text,) = warn_of_later_run(shop.queries, ann)
    assert f"{later_ann} has succeeded for the same `overlap_by` group" in text
    assert warn_of_later_run(shop.queries, bob) == warn_of_later_run(shop.queries, later_ann) == []
