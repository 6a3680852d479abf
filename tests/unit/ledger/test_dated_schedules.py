"""Which workflows are dated, and which of their ticks are dates."""

import pytest

from grampus.domain.flow.used_ticks import use_in
from grampus.domain.schedules.tick_use import Grain, TickUse
from grampus.domain.workflow import Param, Schedule, Shell, StartWorkflow, Task, Wait
from grampus.ledger.runs.tick_uses import read_tick_use
from tests.support.worlds.dates_world import Dates, tick

HOURLY = Schedule("0 * * * *", tz="Europe/Paris")
PLAIN, DATED = Task("a", Shell("poll")), Task("a", Shell("load {{ tick.end }}"))


@pytest.mark.parametrize(
    ("text", "expected"),
    [
        ("echo tick.date {{ params.tick }}", TickUse()),
        ("{% raw %}{{ tick.date }}{% endraw %} {{ tick.tz }} $GRAMPUS_TICK_TZ", TickUse()),
        ("{{ tick.year }}-{{ tick.month }}", TickUse(Grain.MONTH)),
        ("{{ tick.end | shift('-1mo') | strftime('%Y%m') }}", TickUse(Grain.MONTH)),
        ("{{ tick.end | shift('-1d') | floor('mo') }}", TickUse(Grain.DAY)),
        ("{{ (tick.end | shift('-3h')).date }}", TickUse(Grain.HOUR)),
        ("{% if tick.weekday == 1 %}x{% endif %}", TickUse(Grain.DAY)),
        ("load ${GRAMPUS_TICK_DATE}", TickUse(Grain.DAY)),
        ("{{ tick.date }}T{{ tick.hour }}", TickUse(Grain.HOUR)),
        ("{{ tick.end | strftime('%H%M') }}", TickUse(Grain.EXACT)),
        ("{{ tick['date'] }}", TickUse(Grain.EXACT)),
        ("{{ tick.start.date }}", TickUse(Grain.DAY, has_window=True)),
        ("load $GRAMPUS_TICK_START", TickUse(Grain.EXACT, has_window=True)),
        ("{{ tick.covered }}", TickUse(Grain.EXACT, has_window=True, catches_up=True)),
    ],
)
def test_a_text_shows_how_much_of_the_tick_it_uses(text, expected):
    assert use_in(text) == expected


@pytest.mark.parametrize(
    ("use", "hours"),
    [
        (TickUse(), []),
        (TickUse(Grain.DAY), [23]),
        (TickUse(Grain.DAY, has_window=True), [0, 23]),
        (TickUse(Grain.HOUR), list(range(24))),
        (TickUse(Grain.MONTH), []),
    ],
)
def test_of_ticks_that_render_the_same_only_the_last_is_a_date(use, hours):
    assert [x for x in range(24) if use.is_date(HOURLY, tick(f"12-02T{x:02}:00"))] == hours


def test_a_workflow_is_dated_through_all_that_it_follows_awaits_or_starts(monkeypatch):
    world = Dates(monkeypatch)
    world.add("plain", HOURLY, PLAIN)
    world.add("load", HOURLY, DATED)
    world.add("all", Schedule("0 * * * *", missed="all"), PLAIN)
    world.add("param", HOURLY, PLAIN, params=(Param("day", "str", default="{{ tick.date }}"),))
    for name in ("plain", "load"):
        world.add(f"follows_{name}", Schedule(after=(name,), overlap="queue"), PLAIN)
        world.add(f"awaits_{name}", HOURLY, Task("a", Wait(after=f"follows_{name}/a")))
        world.add(f"starts_{name}", HOURLY, Task("a", StartWorkflow(name)))
    world.add("starts_all", HOURLY, Task("a", StartWorkflow("all")))
    world.add("itself", HOURLY, Task("a", Wait(after="itself", tick="previous")))
    queries = world.queries()
    names = [name for (name,) in queries.database.query("SELECT name FROM workflow")]
    dated = {x for x in names if read_tick_use(queries.database, queries.graph, x).is_dated}
    assert dated == {"load", "all", "param", "follows_load", "awaits_load", "starts_load"}
