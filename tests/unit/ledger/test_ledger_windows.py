"""Runs that other runs lead to work on the same days, in the same time zone."""

from __future__ import annotations

import pytest

from grampus.cli.hints import with_hint
from grampus.domain.workflow import Param, Schedule, StartWorkflow, Task
from grampus.ledger.runs.commands import DeleteRun
from grampus.ledger.runs.queries.windows import find_window
from grampus.server.api_backend.explain import read_advice
from tests.support.worlds.waiting_world import Waiting, at

SPAN = {"params": (Param("span", default="{{ tick.start }} {{ tick.end }} {{ tick.tz }}"),)}
TOKYO = "2026-11-20T02:00:00+09:00 2026-11-21T02:00:00+09:00 Asia/Tokyo"


def starting(name: str) -> Task:
    return Task("start", StartWorkflow(name))


def after(name: str, **more) -> Schedule:
    return Schedule(after=(name,), **({"overlap": "allow", "inherits_tz": True} | more))


def span(world: Waiting, run) -> str:
    """Returns the window of a run, which has to be the same for its params and its tasks."""
    tick = find_window(world.queries(), run.id).scope()
    assert run.params["span"] == f"{tick['start']} {tick['end']} {tick['tz']}"
    return run.params["span"]


def test_sub_runs_at_any_depth_keep_the_window_when_their_parents_change_or_go() -> None:
    world = Waiting()
    world.add("inner", Schedule("0 9 1 1 *", tz="America/New_York"), **SPAN)
    world.add("middle", None, starting("inner"), **SPAN)
    world.add("outer", at(2, tz="Asia/Tokyo"), starting("middle"))
    world.until("11-20 20:00")
    world.add("outer", at(7), starting("middle"))
    (outer,), (middle,), (inner,) = map(world.of, ("outer", "middle", "inner"))
    assert span(world, middle) == TOKYO
    world.fail(inner.id)
    for run in (outer, middle):
        world.do(DeleteRun(world.now, run.id))
    world.retry(inner.id)
    assert span(world, inner) == TOKYO
    assert world.ledger.database.query("SELECT run FROM run_window") == [(inner.id,)]


def test_a_sub_run_of_a_backfill_has_the_25_hours_of_a_clock_change() -> None:
    world = Waiting()
    world.add("inner", None, **SPAN)
    world.add("outer", {"eu": at(4), "asia": at(4, tz="Asia/Tokyo")}, starting("inner"))
    world.backfill("outer/eu", "10-25", "10-25")
    world.run_for("outer", "10-25 04:00")
    assert [span(world, run) for run in world.of("inner")] == [
        "2026-10-24T04:00:00+02:00 2026-10-25T04:00:00+01:00 Europe/Paris"
    ] * 2


def test_a_sub_run_uses_its_own_previous_tick_if_its_parent_has_none() -> None:
    world = Waiting()
    world.add("inner", at(2, tz="UTC"), **SPAN)
    world.add("outer", None, starting("inner"))
    world.run_for("outer", "11-10 01:00")
    assert span(world, world.of("inner")[0]) == (
        "2026-11-09T02:00:00+00:00 2026-11-10T00:00:00+00:00 UTC"
    )


def test_a_chain_of_followers_has_the_window_of_the_first_run() -> None:
    world = Waiting()
    world.add("second", after("first"), **SPAN)
    world.add("third", after("second"), **SPAN)
    world.add("local", after("first", inherits_tz=False, tz="Europe/Paris"), **SPAN)
    world.add("first", {"asia": at(2, tz="Asia/Tokyo"), "eu": at(9)})
    world.until("11-20 20:00")
    world.add("first", Schedule(every=3_600_000, start="2027-01-01"))
    world.end("first")
    world.end("second")
    assert [span(world, world.of(name)[0]) for name in ("second", "third", "local")] == [
        TOKYO, TOKYO, "2026-11-19T18:00:00+01:00 2026-11-20T18:00:00+01:00 Europe/Paris",
    ]  # fmt: skip


def test_a_follower_of_periods_passes_them_on() -> None:
    world = Waiting()
    world.add("first", at(2))
    world.add("daily", after("first", per="day", tz="Europe/Paris", inherits_tz=False), **SPAN)
    world.add("last", after("daily"), **SPAN)
    world.until("11-21 12:00")
    world.end("first")
    world.end("daily")
    assert {span(world, world.of(name)[0]) for name in ("daily", "last")} == {
        "2026-11-21T00:00:00+01:00 2026-11-22T00:00:00+01:00 Europe/Paris"
    }


@pytest.mark.parametrize("has_ended", [False, True])
def test_after_a_retry_of_a_sub_run_each_run_names_the_retry_that_is_left(has_ended) -> None:
    world = Waiting()
    world.add("inner")
    world.add("middle", None, starting("inner"))
    world.add("outer", None, starting("middle"))
    outer = world.run_for("outer", "11-10 01:00")
    runs = [world.of(name)[0].id for name in ("inner", "middle", "outer")]
    world.fail(runs[0])
    assert [world.advice(run) for run in runs] == [[], [], []]
    world.retry(runs[0])
    if has_ended:
        world.end_run(runs[0])
    for run in runs:
        (reason,) = read_advice(world.queries(), run, world.state(run))
        assert reason.code == "retry-left"
        assert with_hint(reason).endswith(f". To continue: grampus run retry {outer}")
    world.retry(outer)
    assert [world.advice(run) for run in runs] == [[], [], []]
