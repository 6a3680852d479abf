"""Rules 1 and 6 of data: a dated workflow gets every tick, and a period waits for all ticks."""

import asyncio
from datetime import datetime
from unittest.mock import Mock

import pytest

from grampus.api.definitions.schedule_changes import describe_schedule_changes
from grampus.api.routes.runs.starts import StartRequest, submission
from grampus.domain.tracking.metric_lines import StreamReader
from grampus.domain.workflow import Param, Schedule, Shell, Task, Workflow
from grampus.ledger.date_states.states import read_states
from grampus.ledger.runs.queries.windows import find_window
from grampus.ledger.runs.tick_uses import read_tick_use
from grampus.ledger.tick_windows.dated import covered_by
from grampus.ledger.windows.commands import NoteTickRead
from grampus.protocol import Report
from grampus.scheduler.workers.reports import ReportWriter
from grampus.sdk.context import Context
from tests.support.worlds.coverage_world import Loads
from tests.support.worlds.dates_world import ADMIN, Dates, tick
from tests.support.worlds.deadline_world import HOUR
from tests.support.worlds.following_world import text
from tests.support.worlds.waiting_world import waiting

PLAIN, EXACT, DAY, WINDOW, COVERED = (
    Task("load", Shell(f"load {used}"))
    for used in ("", *(f"{{{{ tick.{x} }}}}" for x in ("end", "date", "start", "covered")))
)


def cron(line="0 */6 * * *", **more):
    return Schedule(line, tz="Europe/Paris", **more)


def per(period="day", *names, **more):
    return Schedule(
        after=names or ("load",), per=period, tz="Europe/Paris", overlap="queue", **more
    )


class Site(Dates):
    """Begins on Friday, November 20, at 12:00."""

    failing = ()

    def on_attempt(self, workflow, tick, task):
        return (workflow, text(tick)) not in self.failing

    def nights(self, until):
        while self.now < tick(until):
            self.go(self.now + HOUR, HOUR)
            self.finish()

    def outage(self, until):
        self.now = tick(until)
        self.work()

    def ticks(self, name="load"):
        return [text(run.tick) for run in self.of(name)]

    def remarks(self, name):
        workflow = self.queries().workflow(name).definition
        return describe_schedule_changes(self.queries(), workflow, self.now)

    def states(self):
        dates = read_states(self.queries(), self.now).dates
        return {(name, text(when)): each.state for (name, when), each in dates.items()}


@pytest.fixture
def site(monkeypatch):
    return Site(monkeypatch)


ALL = ["20 18:00", "21 00:00", "21 06:00", "21 12:00", "21 18:00", "22 00:00", "22 06:00"]


@pytest.mark.parametrize(
    ("task", "options", "after_slow_run", "after_outage"),
    [
        (EXACT, {}, ALL, ALL),
        (PLAIN, {"missed": "all"}, ALL, ALL),
        (DAY, {}, ["20 18:00", "21 18:00"], ["20 18:00", "21 18:00", "22 06:00"]),
        (PLAIN, {}, ALL[:1], ALL[-1:]),
        (COVERED, {}, ALL[:1], ALL[-1:]),
        (EXACT, {"overlap": "skip"}, ALL[:1], ALL),
        (EXACT, {"missed": "latest"}, ALL, ALL[-1:]),
    ],
)
def test_dates_queue_and_catch_up(monkeypatch, task, options, after_slow_run, after_outage):
    for move, expected in ((Site.until, after_slow_run), (Site.outage, after_outage)):
        site = Site(monkeypatch)
        site.add("load", cron(**options), task)
        move(site, "11-22T07:00")
        assert site.ticks() == expected
        assert len(site.attempts) == 1


def test_a_workflow_that_has_read_its_tick_stays_dated_under_a_new_name(site):
    site.deploy(Workflow("load", (PLAIN,), schedule=cron()))
    site.until("11-20T18:00")
    site.do(NoteTickRead(site.now, *next(iter(site.attempts)), has_window=True))
    site.finish()
    site.deploy(Workflow("fetch", (PLAIN,), schedule=cron(), renamed_from="load"))
    use = read_tick_use(site.ledger.database, site.queries().graph, "fetch")
    assert (use.is_dated, use.has_window) == (True, True)


@pytest.mark.parametrize("field", ["tick", "tick_start", "run", "__repr__"])
def test_a_task_that_reads_its_tick_from_the_context_makes_it_dated(
    site, field, monkeypatch, tmp_path
):
    site.add("load", cron(), PLAIN)
    site.until("11-20T18:00")
    monkeypatch.setenv("GRAMPUS_METRICS", str(stream := tmp_path / "metrics"))
    stream.touch()
    context = Context("r", "load", 1, "load", 1, 1, datetime(2026, 11, 20), {})
    repr(context) if field == "__repr__" else getattr(context, field)
    reader = StreamReader()
    assert not list(reader.points(stream.read_bytes().splitlines()))
    writer = ReportWriter(Mock(), Mock(now=lambda: site.now))
    report = Report(*next(iter(site.attempts)), "SUCCEEDED", 0, read_tick=reader.read_tick)
    if command := writer._tick_read(report):
        site.do(command)
    site.outage("11-22T07:00")
    assert site.ticks() == (ALL if field.startswith("tick") else [ALL[0], ALL[-1]])
    use = read_tick_use(site.ledger.database, site.queries().graph, "load")
    assert use.has_window == (field == "tick_start")


def test_a_schedule_catches_up_if_another_workflow_has_made_it_dated(site):
    site.add("load", cron(), PLAIN)
    site.add("report", cron(), *waiting("load"))
    site.add("load", cron(), EXACT)
    site.outage("11-22T07:00")
    assert site.ticks("report") == ALL


def test_dates_beyond_the_limit_of_a_catch_up_are_missing(site, monkeypatch):
    monkeypatch.setattr("grampus.scheduler.core.starts.schedules.MAX_CATCH_UP_TICKS", 5)
    site.add("load", cron(), EXACT)
    site.outage("11-22T07:00")
    site.finish()
    assert site.states() == {("load", each): "missing" for each in ALL[:2]}


@pytest.mark.parametrize(("task", "is_repeated"), [(DAY, False), (WINDOW, True)])
def test_a_daily_load_that_is_moved_to_later_runs_its_date_once(site, task, is_repeated):
    site.add("load", cron("0 2 * * *"), task)
    site.add("report", cron("0 7 * * *"), *waiting("load"))
    site.nights("11-21T03:00")
    site.add("load", cron("0 6 * * *"), task)
    (remark,) = site.remarks("load")
    assert ("second run" if is_repeated else "is skipped") in remark
    site.nights("11-22T08:00")
    assert site.ticks() == ["21 02:00", *["21 06:00"] * is_repeated, "22 06:00"]
    assert [run.state for run in site.of("report")] == ["SUCCEEDED"] * 2
    assert site.states() == {}


def test_a_poller_that_becomes_a_daily_load_still_finishes_its_day(site):
    site.add("load", cron(), DAY)
    site.nights("11-21T07:00")
    site.add("load", cron("0 20 * * *"), DAY)
    site.nights("11-21T21:00")
    assert site.ticks()[-2:] == ["21 06:00", "21 20:00"]


@pytest.mark.parametrize(
    ("line", "task", "options", "last"),
    [
        ("0 */6 * * *", WINDOW, {}, "22 00:00"),
        ("0 3,15 * * *", WINDOW, {}, "22 03:00"),
        ("0 */6 * * *", EXACT, {}, "21 18:00"),
        ("0 2 * * *", WINDOW, {}, "21 02:00"),
        ("0 */6 * * *", WINDOW, {"newest": True}, "21 18:00"),
    ],
)
def test_a_period_waits_for_the_tick_that_closes_it(site, line, task, options, last):
    site.add("load", cron(line), task)
    site.add("summary", per(**options))
    site.add("report", cron("0 5 1 1 *"), *waiting("load", period="2026-11-21", **options))
    site.nights("11-21T01:00")
    report = site.run_for("report", "11-22 05:00")
    site.nights("11-22T07:00")
    (summary,) = (run for run in site.of("summary") if text(run.tick) == "21 00:00")
    assert text(summary.created) == text(site.queries().run(report).ended) == last


def test_a_rerun_of_the_closing_tick_outdates_only_the_periods_that_used_it(site):
    site.add("load", cron(), WINDOW)
    site.add("crm", cron("0 0 * * *"), DAY)
    site.add("summary", per("day", "crm", "load"))
    site.nights("11-22T01:00")
    site.run("crm", "11-22 00:00")
    assert not site.outdated()
    site.run("load", "11-22 00:00")
    assert set(site.outdated()) == {("summary", tick("11-21T00:00"))}


def test_one_retry_starts_both_periods_that_need_its_tick(site):
    site.add("load", cron(), WINDOW)
    site.add("summary", per())
    site.failing = [("load", "22 00:00")]
    site.nights("11-23T07:00")
    assert site.ticks("summary") == []
    site.failing = ()
    site.run("load", "11-22 00:00")
    assert site.ticks("summary") == ["21 00:00", "22 00:00"]


@pytest.mark.parametrize("newest", [False, True])
def test_a_failed_tick_holds_back_its_period_unless_only_the_newest_counts(site, newest):
    site.add("load", cron("0 6,18 * * *"), EXACT)
    site.add("summary", per(newest=newest))
    site.add("report", cron("0 20 21 * *"), *waiting("load", period="today", newest=newest))
    site.failing = [("load", "21 06:00")]
    site.nights("11-21T21:00")
    assert ("21 00:00" in site.ticks("summary")) == newest
    assert site.of("report")[0].state == ("SUCCEEDED" if newest else "RUNNING")


@pytest.mark.parametrize(("failed", "is_date"), [("21 06:00", False), ("21 18:00", True)])
def test_a_failed_tick_of_a_poller_only_holds_back_its_period_if_it_is_a_date(
    site, failed, is_date
):
    site.add("load", cron(), DAY)
    site.add("summary", per())
    site.add("report", cron("0 1 22 * *"), *waiting("load", period="yesterday"))
    site.failing = [("load", failed)]
    site.nights("11-22T07:00")
    assert (("load", failed) in site.states()) == is_date
    assert ("21 00:00" not in site.ticks("summary")) == is_date
    assert site.of("report")[0].state == ("RUNNING" if is_date else "SUCCEEDED")


@pytest.mark.parametrize("task", [PLAIN, COVERED])
def test_a_period_goes_on_once_a_later_run_has_made_up_for_skipped_ticks(site, task):
    site.add("load", cron(), task)
    site.add("summary", per())
    site.add("report", cron("0 1 22 * *"), *waiting("load", period="yesterday"))
    site.nights("11-21T07:00")
    site.until("11-22T07:00")
    site.finish()
    assert (site.ticks("summary"), site.of("report")[0].state) == ([], "RUNNING")
    site.nights("11-22T13:00")
    assert (site.ticks("summary"), site.of("report")[0].state) == (["21 00:00"], "SUCCEEDED")


def test_a_follower_with_per_has_its_period_as_its_window(site):
    shown = "{{ tick.date }} {{ tick.start.date }} {{ tick.end.date }}"
    params = (Param("window", "str", default=shown),)
    site.add("load", cron("0 2 * * *"), DAY)
    site.add("summary", per(), params=params)
    site.add("mail", Schedule(after=("summary",), overlap="queue", inherits_tz=True), params=params)
    site.nights("11-21T03:00")
    request = StartRequest(workflow="summary", tick="2026-11-21")
    site.do(asyncio.run(submission(site.backend, "again", request, ADMIN)))
    runs = [*site.of("summary"), *site.of("mail")]
    assert [run.params["window"] for run in runs] == ["2026-11-21 2026-11-21 2026-11-22"] * 3
    assert {find_window(site.queries(), run.id).begin for run in runs} == {tick("11-21T00:00")}


def test_a_period_that_catches_up_covers_exactly_the_failed_one(site):
    site.add("load", cron("0 2 * * *"), DAY)
    site.add("summary", per(), COVERED)
    site.failing = [("summary", "22 00:00")]
    site.nights("11-24T03:00")
    since = [text(Loads.covered(site, run.id)) for run in site.of("summary")]
    assert since == ["21 00:00", "22 00:00", "22 00:00", "24 00:00"]
    found = [covered_by(site.ledger.database, "summary", run.tick) for run in site.of("summary")]
    assert found == [None, tick("11-23T00:00"), None, None]
    assert site.states() == {}
