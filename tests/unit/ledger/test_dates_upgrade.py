"""What a cluster shows of its dates while it is upgraded, and of the changes that follow."""

from __future__ import annotations

import asyncio
from datetime import UTC, datetime
from unittest.mock import Mock

import msgspec
import pytest

from grampus.ledger.apply_versions import DATES_VERSION
from grampus.ledger.commands import RaiseVersion
from grampus.ledger.date_states.summary import left_behind
from grampus.scheduler.health.survey import Survey
from grampus.sdk.loading.load import load
from tests.support.worlds.whole_leader import whole_leader

LOAD = """
workflow: load
schedule: {cron: "0 2 * * *"}
tasks: {fetch: {shell: fetch, writes: {"sales/day={{ tick.date }}": {folder: out, replace: true}}}}
"""
TOTAL = """
workflow: total
schedule: {after: load}
tasks:
  add:
    shell: add
    reads: {"sales/day={{ tick.date }}": in}
    writes: {"total/day={{ tick.date }}": out}
"""
PAGES = (
    "/overview", "/workflows", "/workflows/total", "/workflows/total/grid",
    "/schedules/total/ticks", "/schedules/load/calendar", "/schedules/total/calendar", "/backfills",
    "/datasets", "/datasets:graph", "/datasets/total", "/datasets/total/strip",
)  # fmt: skip
ADDS = """
workflow: adds
tasks: {add: {shell: add, writes: {"a/day={{ tick.date }}": a, "b/day={{ tick.date }}": b}}}
"""


@pytest.fixture
def site(tmp_path):
    now = round(datetime(2026, 3, 5, 12, tzinfo=UTC).timestamp() * 1000)
    with whole_leader(now, tmp_path, DATES_VERSION - 1) as leader:
        yield leader


def test_dates_can_be_shown_before_the_last_server_is_upgraded(site):
    def finish(dataset, rows):
        site.wait(1)
        site.succeed(min(site.attempts), {"day=2026-03-06": rows}, dataset)
        site.wait(5)

    site.apply(LOAD)
    site.apply(TOTAL)
    site.wait(14 * 3600)
    finish("sales", "first")
    finish("total", "1")
    site.ask("POST", "/runs", {"workflow": "load", "tick": "2026-03-06T02:00:00Z"})
    finish("sales", "corrected")
    assert [name for name, _ in left_behind(site.queries()).dates] == ["total"]
    (date,) = site.ask("GET", "/dates")["unfinished"]
    assert (date["schedule"], date["state"]) == ("total", "outdated")
    for path in PAGES:
        site.ask("GET", path)


def test_one_condition_names_all_that_will_change(site):
    site.apply(LOAD)
    site.apply(ADDS)
    site.do(RaiseVersion(site.now, DATES_VERSION))
    found = asyncio.run(Survey(site.reads, site.clock, Mock())._find_earlier_rules())
    texts = {each.subject: f"{each.cause} {each.remedy}" for each in found}
    assert "allow_empty" in texts["load"]
    assert "the ticks of load queue" in texts["load"]
    assert "a@latest and b@latest" in texts["adds"]


def test_the_plan_says_which_options_the_writers_lose(site, tmp_path):
    def plan(text):
        (file := tmp_path / "planned.yaml").write_text(text)
        item = {"definition": msgspec.to_builtins(load(file)[0].workflow), "file": file.name}
        (change,) = site.ask("POST", "/deployments:plan", {"items": [item]})["items"]
        return "\n".join(change["notes"])

    site.apply(ADDS)
    assert "before" not in plan(ADDS.replace("shell: add", "shell: more"))
    site.do(RaiseVersion(site.now, DATES_VERSION))
    notes = plan(ADDS)
    assert "(`a@latest` before)" in notes
    assert "(`b@latest` before)" in notes
    assert "(`allow_empty` before)" in notes
    assert "hidden values" not in notes
    kept = ADDS.replace('"a/', '"a@latest/').replace(": a,", ": {folder: a, allow_empty: true},")
    notes = plan(kept.replace(": b}", ": {folder: b, replace: true, allow_empty: true}}"))
    assert "before" not in notes
    site.apply(ADDS)
    assert "before" not in plan(ADDS.replace("shell: add", "shell: more"))
