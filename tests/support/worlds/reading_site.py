"""Daily workflows on a `WholeLeader`, whose tasks add up what they read. A load writes 10."""

from __future__ import annotations

import json
from datetime import UTC, datetime

import pytest

from grampus.domain.datasets.options import uses_of
from grampus.domain.datasets.partitions import decode_partitions
from grampus.domain.run import AttemptState
from grampus.scheduler.workers.given_datasets import read_assigned
from tests.support.worlds.whole_leader import whole_leader

TODAY, YESTERDAY = "day={{ tick.date }}", "day={{ tick.yesterday }}"
NIGHTLY, HOUR_S = "0 2 * * *", 3600


def task(table="", reads=(), optional=(), name=TODAY, replace=True, **options):
    entries = {
        each: {"folder": f"in{number}", "allow_missing": each in optional}
        for number, each in enumerate((*reads, *optional))
    }
    writes = {f"{table}/{name}": {"folder": "out", "replace": replace}} if table else {}
    return {"shell": "true", "reads": entries, "writes": writes} | options


def march(day, hour=2):
    return round(datetime(2026, 3, day, hour, tzinfo=UTC).timestamp() * 1000)


class Days:
    """It begins on March 10 at noon. Dates are named by their day in March."""

    def __init__(self, site):
        self.site, self.db = site, site.db
        #: The workflows and days whose attempts fail, and those whose attempts go on running.
        self.broken, self.slow = set(), set()
        #: Those whose writers find nothing to write.
        self.without_rows = set()
        #: The most attempts that each workflow has had at once.
        self.most = {}

    def add(self, name, tasks, schedule=NIGHTLY, **options):
        tasks = {"step": tasks} if "shell" in tasks else tasks
        options |= {"schedule": schedule} if schedule else {}
        self.site.apply(json.dumps({"workflow": name, "tasks": tasks} | options))

    def until(self, day, hour=3):
        while self.site.now < march(day, hour):
            self.site.wait(HOUR_S - self.site.now / 1000 % HOUR_S)
            self.work()

    def work(self):
        for _ in range(1000):
            self.site.wait(0 if self._ready() else 2)
            workflows = [self._date(key)[0] for key in self.site.attempts]
            for name in workflows:
                self.most[name] = max(self.most.get(name, 0), workflows.count(name))
            if not (ready := self._ready()):
                return
            self._finish(ready[0])
        raise AssertionError("the runs don't end")

    def _ready(self):
        return [key for key in sorted(self.site.attempts) if self._date(key) not in self.slow]

    def _date(self, key):
        run = self.site.queries().run(self.site.attempts[key].run)
        return run.workflow, datetime.fromtimestamp(run.tick / 1000, UTC).day

    def _finish(self, key):
        site, order = self.site, self.site.attempts[key]
        graph = site.graph_of(order.run)
        assigned = read_assigned(site.queries(), graph, order.run, order.index)
        if error := assigned.refusal or (self._date(key) in self.broken and "broken"):
            del site.attempts[key]
            site.report_on(key, state=AttemptState.FAILED, error=error)
            return site.lead()
        given, uses = {x.key: x for x in assigned.given}, list(uses_of(graph.task(order.index)))
        amount = 10 if all(use.is_write for use in uses) else 0
        for use in uses:
            listed = None if use.replaces else given[use.key].partitions
            found = listed and decode_partitions(listed.data or assigned.new_blobs[listed.hash])
            amount += sum(int(site.text_of(each) or 0) for each in found or ())
        for use in (use for use in uses if use.is_write):
            own = f"day=2026-03-{self._date(key)[1]:02}"
            names = [own if each == "*" else each for each in given[use.key].selectors]
            # Like a worker, it replaces a partition that it names with one that has no files.
            nothing = "" if use.replaces else None
            text = nothing if self._date(key) in self.without_rows else str(amount)
            return site.succeed(key, dict.fromkeys(names, text), use.dataset)
        return site.succeed(key)

    def start(self, workflow, day):
        self.site.ask("POST", "/runs", {"workflow": workflow, "tick": f"2026-03-{day:02}"})
        self.work()

    def backfill(self, workflow, first, last, action="", **options):
        days = {"first": f"2026-03-{first:02}", "last": f"2026-03-{last:02}"}
        self.site.ask("POST", f"/backfills{action}", {"workflow": workflow} | days | options)
        self.work()

    def table(self, dataset):
        found = self.site.table(dataset=dataset)
        return {int(name[12:14]): int(text) for name, text in found.items() if text}

    def run(self, workflow, day):
        sql = "SELECT id FROM run WHERE workflow = ? AND tick BETWEEN ? AND ? ORDER BY seq DESC"
        return self.db.value(sql, (workflow, march(day, 0), march(day, 23)))

    def step(self, workflow, day, name="step"):
        """Returns the state and the reason of a task in the date's newest run."""
        found = self.site.queries().task(self.run(workflow, day), name)
        return f"{found.state} {found.reason}".strip()


@pytest.fixture
def days(tmp_path):
    with whole_leader(march(10, 12), tmp_path) as site:
        yield Days(site)
