"""The usual shapes of pipelines, and the tables that a fresh run of them gives.

A step says in Python what it reads and writes, and also has the templates that say so to Grampus.
`fresh_run` uses only the Python, and nothing of Grampus. A partition is a tuple of numbers, and a
dataset without partitions has the one name "".
"""

from __future__ import annotations

import json
from collections import Counter, defaultdict
from collections.abc import Callable
from datetime import timedelta
from typing import NamedTuple

DAY, QUARTER = timedelta(days=1), timedelta(hours=6)


class Source:
    """The world outside. Each change of a day gives it other rows."""

    def __init__(self):
        self.changes = Counter()

    def rows(self, tick):
        return (1000 * tick.day + 10 * tick.hour + self.changes[tick.date()],)


class Names(NamedTuple):
    template: str
    #: Returns the names for a tick. Each also stands for all below it.
    of: Callable
    allow_missing: bool = False


def day(tick):
    return f"day={tick.date()}"


def last_days(tick, count):
    return [tick - back * DAY for back in reversed(range(count))]


def hour(tick):
    return f"day={tick.date()}/hour={tick:%H}"


TODAY = Names("/day={{ tick.date }}", lambda tick: [day(tick)])
YESTERDAY = Names("/day={{ tick.yesterday }}", lambda tick: [day(tick - DAY)], True)
THREE_DAYS = Names(
    "/day={{ tick.date | trailing('3d') }}", lambda tick: [*map(day, last_days(tick, 3))], True
)
MONTH_SO_FAR = Names(
    "/day={{ tick.date | floor('mo') | through(tick.date) }}",
    lambda tick: [*map(day, last_days(tick, tick.day))],
    True,
)
WINDOW = Names(
    "/{{ tick.start | strftime('day=%Y-%m-%d/hour=%H') }}", lambda tick: [hour(tick - QUARTER)]
)
WHOLE, STAR = Names("", lambda tick: [""]), Names("/*", lambda tick: [])


def region(name):
    return Names(f"{TODAY.template}/region={name}", lambda tick: [f"{day(tick)}/region={name}"])


def own_day(tick, inputs, source):
    return {day(tick): source.rows(tick)}


def total(tick, inputs, source):
    return {day(tick): (sum(map(sum, inputs)),)}


class Step(NamedTuple):
    """A task. `make` gets the tick, the partitions that it has read, and the source."""

    table: str
    make: Callable = total
    reads: dict = {}  # noqa: RUF012
    writes: Names = TODAY
    #: False if it adds its rows to those that it finds.
    replace: bool = True
    options: dict = {}  # noqa: RUF012
    #: Says whether the `when` in its options holds.
    has_data: Callable = lambda tick: True

    def as_task(self):
        reads = {
            table + names.template: {"folder": f"in_{table}", "allow_missing": names.allow_missing}
            for table, names in self.reads.items()
        }
        writes = {self.table + self.writes.template: {"folder": "out", "replace": self.replace}}
        task = {"shell": "echo {{ tick.end }}", "reads": reads, "writes": writes}
        return task | self.options


class Flow(NamedTuple):
    name: str
    steps: tuple
    schedule: object = "0 2 * * *"
    hours: tuple = (2,)
    options: dict = {}  # noqa: RUF012
    #: The workflow for whose tick it waits first.
    waits_for: str = ""
    #: True if a sub-workflow has its steps.
    calls: bool = False

    def files(self):
        """Returns YAML for each workflow, in the order in which to publish them."""
        tasks, inner = {step.table: step.as_task() for step in self.steps}, []
        if self.calls:
            inner = [{"workflow": f"{self.name}_inner", "tasks": tasks}]
            tasks = {"call": {"workflow": f"{self.name}_inner"}}
        if self.waits_for:
            tasks = {name: task | {"after": ["ready"]} for name, task in tasks.items()}
            tasks["ready"] = {"wait": {"after": self.waits_for}, "timeout": "30d"}
        own = {"workflow": self.name, "schedule": self.schedule, "tasks": tasks} | self.options
        return [json.dumps(each) for each in (*inner, own)]


def below(table, names):
    return [x for x in sorted(table) if any(x == y or x.startswith(f"{y}/") for y in names)]


def fresh_run(flows, dates, source):
    """Runs the steps upstream first, each in the order of its dates. Returns the tables, and the
    date that has written each partition last."""
    tables, writers = defaultdict(dict), {}
    versions = {}
    for flow in flows:
        for step in flow.steps:
            for tick in sorted(dates[flow.name]):
                inputs = []
                for table, names in step.reads.items():
                    if names is WHOLE:
                        inputs.append(versions[table, tick])
                    else:
                        inputs += (tables[table][x] for x in below(tables[table], names.of(tick)))
                needs_data = not all(names.allow_missing for names in step.reads.values())
                if not step.has_data(tick) or (needs_data and not any(inputs)):
                    made = dict.fromkeys(step.writes.of(tick), ())
                else:
                    made = step.make(tick, inputs, source)
                for name, rows in made.items():
                    old = () if step.replace else tables[step.table].get(name, ())
                    tables[step.table][name] = versions[step.table, tick] = old + rows
                    writers[step.table, name] = flow.name, tick
    return tables, writers


def live_lookback(tick, inputs, source):
    return {day(each): source.rows(each) for each in last_days(tick, 3)}


def exported_lookback(tick, inputs, source):
    """Each night's export has its own view of three days."""
    return {day(each): (each.day, *source.rows(tick)) for each in last_days(tick, 3)}


def changing_regions(tick, inputs, source):
    names = ("eu", "us")[: 2 - source.changes[tick.date()] % 2]
    return {f"{day(tick)}/region={name}": source.rows(tick) for name in names}


def with_late_rows(tick, inputs, source):
    late = {day(tick - DAY): (tick.day,)} if (tick.day + source.changes[tick.date()]) % 2 else {}
    return late | own_day(tick, inputs, source)


def one_region(name):
    return lambda tick, inputs, source: {f"{day(tick)}/region={name}": source.rows(tick)}


def window(tick, inputs, source):
    return {hour(tick - QUARTER): source.rows(tick)}


def window_into_day(tick, inputs, source):
    return {day(tick - QUARTER): source.rows(tick)}


def snapshot(tick, inputs, source):
    return {"": (tick.day, *map(sum, inputs))}


def load(make=own_day, writes=TODAY, **more):
    return Flow("load", (Step("sales", make, writes=writes, **more),))


def report(names=TODAY, **more):
    return Flow("report", (Step("report", reads={"sales": names}),), **more)


AFTER_LOAD = {"schedule": {"after": "load"}}
EVERY_QUARTER = {"schedule": "0 */6 * * *", "hours": (0, 6, 12, 18)}
DAILY_SUMMARY = report(schedule={"after": "load", "per": "day"}, hours=(0,))
LIVE = Step("sales", live_lookback, writes=THREE_DAYS)
WEEKLY = Step("report", reads={"sales": THREE_DAYS})
RUNNING = Step("total", reads={"sales": TODAY, "total": YESTERDAY})
STOCK = Step("sales", lambda tick, inputs, source: {"": source.rows(tick)}, writes=WHOLE)
DAY_OF_WINDOW = Names(
    "/{{ tick.start | strftime('day=%Y-%m-%d') }}", lambda tick: [day(tick - QUARTER)]
)
NOT_ON_THIRD_DAYS = {
    "options": {"when": "{{ tick.date | strftime('%d') | int % 3 != 0 }}"},
    "has_data": lambda tick: tick.day % 3 != 0,
}
EACH_REGION = Names(
    TODAY.template + "/region={{ item }}",
    lambda tick: [f"{day(tick)}/region={name}" for name in ("eu", "us")],
)


def both_regions(tick, inputs, source):
    return dict.fromkeys(EACH_REGION.of(tick), source.rows(tick))


#: Each has its workflows upstream first.
SHAPES = {
    "follower by after": [load(), report(**AFTER_LOAD)],
    "follower by wait": [load(), report(waits_for="load")],
    "follower by cron": [load(), report()],
    "lookback, exports": [load(exported_lookback, THREE_DAYS), report()],
    "lookback, live": [Flow("load", (LIVE,)), report(**AFTER_LOAD)],
    "trailing window": [load(), report(THREE_DAYS)],
    "month to date": [load(), report(MONTH_SO_FAR, **AFTER_LOAD)],
    "running total": [load(), Flow("total", (RUNNING,), **AFTER_LOAD)],
    "running total by cron": [load(), Flow("total", (RUNNING,))],
    "snapshot": [
        load(),
        Flow("top", (Step("top", snapshot, {"sales": TODAY}, WHOLE),), **AFTER_LOAD),
    ],
    "reader of a snapshot": [Flow("load", (STOCK,)), report(WHOLE, **AFTER_LOAD)],
    "appends to its day": [load(replace=False), report()],
    "several runs a day": [
        load(window_into_day, DAY_OF_WINDOW, replace=False)._replace(**EVERY_QUARTER),
        DAILY_SUMMARY,
    ],
    "six-hourly, daily": [load(window, WINDOW)._replace(**EVERY_QUARTER), DAILY_SUMMARY],
    "star, late rows": [load(with_late_rows, STAR, replace=False), report()],
    "vanished region": [load(changing_regions), report()],
    "vanished region, star": [load(changing_regions, STAR), report()],
    "two workflows, one table": [
        load(one_region("eu"), region("eu")),
        load(one_region("us"), region("us"))._replace(name="load_us"),
        report(),
    ],
    "chain of three": [
        load(),
        Flow("weekly", (WEEKLY._replace(table="weekly"),)),
        Flow("report", (Step("report", reads={"weekly": TODAY}),)),
    ],
    "no data today": [load(**NOT_ON_THIRD_DAYS), Flow("total", (RUNNING,), **AFTER_LOAD), report()],
    "several tasks": [Flow("load", (Step("sales", own_day), WEEKLY, RUNNING))],
    "atomic run": [Flow("load", (LIVE, WEEKLY), options={"atomic": True})],
    "atomic total": [load(), Flow("total", (RUNNING, WEEKLY), options={"atomic": True})],
    "lookback and window together": [Flow("load", (LIVE, WEEKLY))],
    "map": [load(both_regions, EACH_REGION, options={"map": ["eu", "us"]}), report(THREE_DAYS)],
    "sub-workflows": [load()._replace(calls=True), report(THREE_DAYS, calls=True)],
}
