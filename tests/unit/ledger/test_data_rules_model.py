"""Plays generated histories of the usual shapes of pipelines under the rules of `format: 3`.

The model knows nothing about versions or links. It has the source's amount for each day, and
computes from that what each date should end with. Each task adds up what it is given, and writes
that to its own table. After a repair, the tables must be the model's.
"""

from __future__ import annotations

import random
from collections.abc import Callable
from typing import NamedTuple

import pytest

from grampus.domain.datasets.partitions import decode_partitions
from grampus.domain.run import AttemptState
from grampus.domain.workflow import DatasetRead, DatasetWrite, Schedule, Shell, StartWorkflow, Task
from grampus.ledger.runs.commands import RetryRun
from grampus.ledger.runs.dataset_rows import read_selectors
from grampus.scheduler.workers.given_datasets import read_datasets
from tests.support.examples import examples
from tests.support.worlds.table_site import TODAY, YESTERDAY, TableSite

NIGHTS, LOOKBACK, MONTH = 14, 3, 5
WINDOW, MONTH_TO_DATE = "day={{ params.window }}", "day={{ params.month }}"
REGIONS = ("east", "west")
AFTER_LOAD = {"schedule": Schedule(after=("load",))}


def window(date):
    return range(max(1, date - LOOKBACK + 1), date + 1)


def month_to_date(date):
    return range(date - (date - 1) % MONTH, date + 1)


def task(table, *written, name="", **reads):
    """Without `reads`, it loads from the source."""
    entries = {
        dataset: DatasetRead(f"in/{dataset}", partitions=(selector,), allow_missing=True)
        for dataset, selector in reads.items()
    }
    write = DatasetWrite("out", written or (TODAY,), replace=True)
    return Task(name or table, Shell("true"), reads=entries, writes={table: write})


def workflow(*tasks, **options):
    return tasks, options


LOAD, LOOKBACK_LOAD = workflow(task("sales")), workflow(task("sales", WINDOW))
REGIONAL_LOAD = workflow(task("sales", *(f"{TODAY}/region={each}" for each in REGIONS)))
FOLLOWER = workflow(task("report", sales=TODAY), **AFTER_LOAD)
BALANCE = workflow(task("report", sales=TODAY, report=YESTERDAY))


class Shape(NamedTuple):
    #: By name, with inputs first.
    workflows: dict
    #: The days whose amounts a date's report adds up.
    days: Callable
    #: The workflows that only run as a task of another.
    called: dict = {}  # noqa: RUF012


SHAPES = {
    "lookback load, day follower": Shape(
        {"load": LOOKBACK_LOAD, "report": FOLLOWER}, lambda date: [date]
    ),
    "trailing window": Shape(
        {"load": LOOKBACK_LOAD, "report": workflow(task("report", sales=WINDOW))}, window
    ),
    "month to date": Shape(
        {"load": LOAD, "report": workflow(task("report", sales=MONTH_TO_DATE), **AFTER_LOAD)},
        month_to_date,
    ),
    "running balance": Shape(
        {"load": LOOKBACK_LOAD, "report": BALANCE}, lambda date: range(1, date + 1)
    ),
    "regions by folder": Shape({"load": REGIONAL_LOAD, "report": FOLLOWER}, lambda date: [date]),
    "regions by pattern": Shape(
        {"load": REGIONAL_LOAD, "report": workflow(task("report", sales=f"{WINDOW}/region=*"))},
        window,
    ),
    "load and report together": Shape(
        {"load": workflow(task("sales", WINDOW), task("report", sales=WINDOW))}, window
    ),
    "atomic load and report": Shape(
        {"load": workflow(task("sales", WINDOW), task("report", sales=WINDOW), atomic=True)}, window
    ),
    "report as a sub-workflow": Shape(
        {"load": LOOKBACK_LOAD, "report": workflow(Task("call", StartWorkflow("sum")))},
        window,
        {"sum": workflow(task("report", sales=WINDOW))},
    ),
    "three chained workflows": Shape(
        {
            "load": LOOKBACK_LOAD,
            "clean": workflow(task("clean", sales=TODAY)),
            "weekly": workflow(task("weekly", clean=WINDOW)),
            "report": workflow(task("report", weekly=TODAY)),
        },
        window,
    ),
}


class DaySite(TableSite):
    def params_of(self, date):
        lists = {"window": list(window(date)), "month": list(month_to_date(date))}
        return super().params_of(date) | lists


class History:
    def __init__(self, shape, seed):
        self.shape, self.random, self.site = shape, random.Random(seed), DaySite()
        for name, (tasks, options) in (shape.called | shape.workflows).items():
            self.site.publish(name, *tasks, **options)
        self.source = {}
        #: The newest run of each workflow and date.
        self.runs = {}

    def play(self):
        """The first nights are missing at first, and are backfilled in parallel at some point."""
        missing = range(1, self.random.choice([1, 1, 4]))
        self.source = {date: self.amount() for date in missing}
        backfill_at = self.random.randrange(missing.stop, NIGHTS + 1)
        for date in range(missing.stop, NIGHTS + 1):
            self.source[date] = self.amount()
            self.deliver_late(date)
            self.night(date, is_orderly=self.random.random() < 0.5)
            if date == backfill_at and missing:
                self.backfill(list(missing))
            steps = [self.correct, self.correct, self.put, self.site.change_leader, self.site.tidy]
            self.random.choice([*steps, self.repair, self.retry_all])()
        self.repair()
        self.check()
        for date in (NIGHTS + 1, NIGHTS + 2):
            self.source[date] = self.amount()
            self.night(date, is_orderly=True, may_fail=False)
            assert self.site.outdated() == [], "a quiet night has outdated something"
        self.check()

    def check(self):
        expected = {
            f"day={date}": str(sum(self.source[day] for day in self.shape.days(date)))
            for date in self.source
        }
        assert self.site.table(dataset="report") == expected

    # -- what users do

    def amount(self):
        return 2 * self.random.randrange(1, 10**6)

    def deliver_late(self, date):
        """Only a load with a lookback finds late files by itself."""
        if self.shape.workflows["load"][0][0].writes["sales"].partitions == (WINDOW,):
            self.source[self.random.choice(window(date))] += self.amount()

    def night(self, date, is_orderly, may_fail=True):
        """In a night that isn't orderly, readers start before their inputs are there."""
        for name in self.shape.workflows:
            self.start(name, date)
            if is_orderly:
                self.work(may_fail)
        self.work(may_fail, steps=self.random.choice([0, 2, 99]))

    def start(self, name, date):
        self.runs[name, date] = self.site.start(name, date)

    def backfill(self, dates):
        for name in self.random.sample([*self.shape.workflows], len(self.shape.workflows)):
            runs = self.site.backfill(name, dates)
            self.runs.update({(name, date): run for date, run in zip(dates, runs, strict=True)})

    def finished_date(self):
        dates = [date for (name, date), run in self.runs.items() if name == "load"]
        done = [date for date in dates if self.site.state(self.runs["load", date]) == "SUCCEEDED"]
        return self.random.choice(done) if done else None

    def correct(self):
        if date := self.finished_date():
            self.source[date] = self.amount()
            self.start("load", date)

    def put(self):
        self.retry_all()  # A put is refused while a task writes that partition.
        if date := self.finished_date():
            self.source[date] = self.amount()
            parts = [part for part in self.site.table() if part.split("/")[0] == f"day={date}"]
            texts = {part: self.loaded(part) for part in parts}
            self.site.put_some(texts, depth=parts[0].count("/") + 1)

    def retry_all(self):
        self.work(may_fail=False)
        for run in self.runs.values():
            if self.site.state(run) == "FAILED":
                self.site.do(RetryRun(self.site.now, run, "", "ann"))
        self.work(may_fail=False)

    def repair(self):
        """It takes the dates in a random order, so none of the rules can rely on a good one."""
        self.retry_all()
        for _ in range(NIGHTS * 10):
            if not (outdated := self.site.outdated()):
                return
            name = self.random.choice(outdated)[0]
            for date, tasks in self.site.repair_tasks(name).items():
                if (name, date) in outdated:
                    self.runs[name, date] = self.site.rerun(
                        self.runs[name, date], tasks or "report"
                    )
            self.work(may_fail=False)
        raise AssertionError("the repair doesn't end")

    # -- what workers do

    def work(self, may_fail, steps=10_000):
        site = self.site
        for _ in range(steps):
            site.lead()
            if not site.attempts:
                return
            key = self.random.choice(sorted(site.attempts))
            if may_fail and self.random.random() < 0.1:
                site.attempts.pop(key)
                site.report_on(key, state=AttemptState.FAILED)
            else:
                self.succeed(key)

    def succeed(self, key):
        site, order = self.site, self.site.attempts[key]
        graph = site.graph_of(order.run)
        (table,), blobs = graph.task(order.index).writes, {}
        parts = read_selectors(site.db, order.run, order.index, table)
        given, refusal = read_datasets(site.queries(), graph, order.run, order.index, blobs)
        assert not refusal
        if not graph.task(order.index).reads:
            return site.succeed(key, {part: self.loaded(part) for part in parts}, table)
        lists = [each.partitions for each in given if each.dataset != table or each.is_also_written]
        rows = [each for x in lists if x for each in decode_partitions(x.data or blobs[x.hash])]
        total = sum(int(site.texts[each.hash]) for each in rows)
        return site.succeed(key, {parts[0]: str(total)}, table)

    def loaded(self, part):
        day, *region = part.split("/")
        return str(self.source[int(day.removeprefix("day="))] // (len(REGIONS) if region else 1))


@pytest.mark.rotates("shape", every=3)
@pytest.mark.parametrize("seed", range(examples(2)))
@pytest.mark.parametrize("shape", SHAPES)
def test_each_date_ends_with_its_own_rows(shape, seed):
    History(SHAPES[shape], seed).play()
