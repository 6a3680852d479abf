"""Which versions are kept for going back, and what that does to dates."""

from __future__ import annotations

import asyncio
from unittest.mock import AsyncMock, Mock

import pytest

from grampus.api.datasets.room import require_dataset_room
from grampus.api.reruns.dataset_notes import backfill_notes, rerun_notes, undone_notes
from grampus.domain.access.visible import ALL_NAMES
from grampus.domain.workflow import Schedule, StartWorkflow, Task
from grampus.errors import Refused
from grampus.ledger.datasets.commands import DeleteDataset, PutDataset, UndoWrites
from grampus.ledger.datasets.early_expiry import has_expired_early, next_early_expiries
from grampus.ledger.datasets.undo_plan import plan_undo, read_undone_runs
from grampus.ledger.links.commands import AcceptDates
from grampus.ledger.runs.commands import (
    DeleteRun,
)
from grampus.server.maintenance.disk_alert import DiskAlert
from tests.support.worlds.datasets_site import WRITES_SHOP, Site, change, writer
from tests.support.worlds.runs_book import refused
from tests.unit.ledger.test_dataset_flow import play, retry
from tests.unit.ledger.test_ledger_dataset_runs import PLAIN, from_task


@pytest.fixture
def site():
    site = Site()
    site.put("seed")
    site.publish("w", writer(), writer("more"), schedule=Schedule(cron="0 0 1 1 *"))
    return site


def load(site, *dates):
    """Date N leaves the version 2N + 1."""
    return [play(site, "w", date, f"raw{date}", f"done{date}") for date in dates]


def test_the_last_ten_runs_can_be_undone(site):
    load(site, *range(1, 13))
    site.expire()
    assert site.versions() == [*range(5, 24, 2), 24, 25]


def test_a_long_backfill_and_a_put_can_be_undone(site):
    site.put("upload")
    site.backfill("w", range(1, 13))
    for number in range(24):
        site.end(*site.running(), change(str(number)))
    site.expire()
    assert site.versions()[:3] == [1, 2, 6]


def test_going_back_outdates_dates_until_you_go_forward(site):
    site.publish("mail", PLAIN, schedule=Schedule(after=("w",)))
    runs = load(site, 1, 2, 3, 4)
    play(site, "mail", 3, None)
    site.do(DeleteRun(site.now, runs[3]))
    site.put("a folder")
    assert site.outdated() == []
    site.go_back(4)
    assert site.outdated() == [("mail", 3), ("w", 2), ("w", 3), ("w", 4)]
    assert site.repair_tasks("w") == {2: "more", 3: "load,more", 4: ""}
    site.go_back(9)
    assert site.outdated() == []
    site.do(DeleteDataset(site.now, "shop"))
    assert list(site.repair_tasks("w")) == [1, 2, 3, 4]


def test_a_rerun_that_reuses_an_undone_writer_stays_outdated(site):
    (run,) = load(site, 1)
    site.go_back(1)
    assert "has been undone" in retry(site, run, "more")
    assert "has been undone" in site.given(run)
    site.end(run, change("half"))
    assert site.repair_tasks("w") == {1: "load"}
    site.do(AcceptDates(site.now, "w", (1,), 2**60, ()))
    site.put("later")
    site.go_back(5)
    assert site.outdated() == []


def test_plans_name_the_version_to_go_back_to(site):
    runs, queries = load(site, 1, 2, 3), site.queries()
    assert rerun_notes(queries, runs[1], WRITES_SHOP)[0].endswith("put shop shop@3")
    note = backfill_notes(queries, "w", [2, 3, 4], WRITES_SHOP)[1]
    assert ("2 of these dates" in note, note[-6:]) == (True, "shop@3")
    site.go_back(3)
    assert rerun_notes(queries, runs[1], WRITES_SHOP) == []
    assert backfill_notes(queries, "w", [2, 3], WRITES_SHOP)[1].endswith(
        "later: grampus dataset put shop shop@8"
    )
    assert undone_notes(queries, "w", [1], WRITES_SHOP) == []
    assert "--only outdated" in undone_notes(queries, "w", [1, 2], WRITES_SHOP)[0]


@pytest.mark.parametrize("cause", ["low disk", "upload"])
def test_versions_expire_early_when_room_is_short(site, cause, monkeypatch):
    load(site, 1, 2, 3)
    site.expire()
    query = AsyncMock(side_effect=lambda read, *values: read(site.queries(), *values))
    reads, clock = Mock(query=query, query_with_retries=query), Mock(now=lambda: site.now)
    blobs = Mock(refusals=0, least_spare_bytes=AsyncMock(return_value=("a", 5)))
    server = Mock(reads=reads, clock=clock, blobs=blobs, propose=AsyncMock(side_effect=site.do))
    blobs.space.side_effect = [(150, 100), (149, 100)]
    alert = DiskAlert(blobs, reads, server, clock, "a")
    asyncio.run(alert.check())
    assert site.versions() == [1, 3, 5, 6, 7]
    if cause == "upload":
        monkeypatch.setattr(asyncio, "sleep", AsyncMock())
        blobs.least_spare_bytes.side_effect = [("a", 5)] * 70 + [("a", 6)]
        asyncio.run(require_dataset_room(server, 6))
        blobs.least_spare_bytes.side_effect = None
        with pytest.raises(Refused, match="almost full"):
            asyncio.run(require_dataset_room(server, 6))
    else:
        alert.on_shortage = Mock()
        asyncio.run(alert.check())
        alert.on_shortage.assert_called_once()
    assert (site.versions(), site.kept("seed")) == ([5, 6, 7], [])
    assert ["expired early" in str(site.warnings(run)) for run in load(site, 4, 5)] == [True, False]


def test_one_upload_is_told_of_an_early_expiry(site):
    load(site, 1, 2, 3)
    site.expire_all()
    site.go_back(5)
    assert has_expired_early(site.queries(), "shop")
    site.put("new")
    assert not has_expired_early(site.queries(), "shop")


def test_versions_that_take_no_room_do_not_expire_early(site):
    for text in ("a", "a b", "a b c", "a b c d"):
        site.put(f"seed {text}")
    assert next_early_expiries(site.queries(), site.now) == []


def write_both(site, date):
    run = site.start("both", date)
    site.end(run, change(f"rows{date}"))
    site.end(run, change(f"page{date}", "cursor"))
    return run


@pytest.fixture
def both(site):
    site.publish("both", writer(), writer("note", "cursor", after=("load",)))
    return [write_both(site, date) for date in (1, 2, 3)]


def undoing(site, run, sender=""):
    reversals = tuple(plan_undo(site.queries(), run))
    return UndoWrites(site.now, run, reversals, change("").content, "ann", sender)


def contents(site):
    return site.latest()[1], site.latest("cursor")[1]


def test_undoing_a_run_takes_back_all_its_datasets(site, both):
    command = undoing(site, both[1])
    planned = read_undone_runs(site.queries(), command.reversals, ALL_NAMES)
    site.do(command)
    assert (contents(site), site.outdated()) == (("rows1", "page1"), [("both", 2), ("both", 3)])
    assert planned == [(run, "both", []) for run in both[1:]]
    assert read_undone_runs(site.queries(), command.reversals, ALL_NAMES) == planned
    hidden = read_undone_runs(site.queries(), command.reversals, Mock(has=lambda _: False))
    assert hidden == [("", "", [])] * 2
    site.do(undoing(site, both[0]))
    assert (contents(site), plan_undo(site.queries(), both[0])) == (("seed", ""), [])


def test_a_rerun_is_undone_with_the_writers_it_reused_and_with_its_puts(site, both):
    rerun = site.rerun(both[2], "note")
    from_task(site, rerun, PutDataset(site.now, "log", change("line", "log"), "x", "r", rerun))
    site.end(rerun, change("again", "cursor"))
    site.do(undoing(site, rerun))
    assert (*contents(site), site.latest("log")[1]) == ("rows2", "page2", "")


@pytest.mark.parametrize("cause", ["is writing", "has just changed", "no longer kept", "a trial"])
def test_nothing_goes_back_unless_everything_can(site, both, cause):
    site.trial("t", PLAIN)
    command = undoing(site, both[0], "t" if cause == "a trial" else "")
    if cause == "is writing":
        site.start("w", 1)
    elif cause == "has just changed":
        site.put("newer")
    elif cause == "no longer kept":
        site.expire_all()
    assert cause in refused(site.do(command), "conflict")
    assert site.latest("cursor") == (3, "page3")


def test_only_a_whole_real_run_that_has_ended_can_be_undone(site):
    site.publish("outer", Task("sub", StartWorkflow("w")))
    outer, (inner,) = play(site, "outer", 1), site.running()
    site.trial("t", PLAIN)
    for run, cause in ((outer, "hasn't ended"), (inner, f"undo {outer}"), ("t", "a trial")):
        with pytest.raises(Refused, match=cause):
            plan_undo(site.queries(), run)
    for text in ("raw", "done"):
        site.end(inner, change(text))
    site.do(undoing(site, outer))
    assert site.latest()[1] == "seed"


def test_the_plan_for_a_trial_never_advises_changing_the_real_data(site):
    source = play(site, "w", 1, "raw", "done")
    site.trial("t", PLAIN)
    # A trial that reuses a real run's writers has copies of these rows.
    site.ledger.database.execute("UPDATE dataset_left SET run = 't' WHERE run = ?", (source,))
    (note,) = rerun_notes(site.queries(), "t", WRITES_SHOP)
    assert "grampus dataset" not in note
