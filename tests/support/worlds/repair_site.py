"""A `TableSite` whose leader runs backfills, and whose workflows compute their own partitions."""

from __future__ import annotations

import asyncio
from itertools import count
from types import SimpleNamespace

from grampus.api.reruns import outdated_backfills
from grampus.api.reruns.outdated_plan import Wanted, plan_outdated
from grampus.api.schemas.runs.backfills import BackfillRequest
from grampus.domain.access.visible import ALL_NAMES
from grampus.domain.run import AttemptState
from grampus.domain.workflow import Task, Wait
from grampus.ledger.backfills.queries import list_backfills, running_backfills
from grampus.scheduler.starts.backfill_planner import BackfillPlanner
from tests.support.worlds.table_site import TableSite, reads, writes


def part(name, day):
    return f"of={name}/day={day}"


class RepairSite(TableSite):
    def __init__(self, patch, compute):
        """`compute` gets a workflow, a day and the values that it has read. None fails the task."""
        super().__init__()
        patch.setattr(outdated_backfills, "author_name", lambda: "ann")
        self.compute, self.read, self.ran, self.rounds = compute, {}, [], []
        numbers = count(1)

        async def query(function, *arguments):
            return function(self.queries(), *arguments)

        self.backend = SimpleNamespace(
            reads=SimpleNamespace(query=query),
            clock=SimpleNamespace(now=lambda: self.now),
            entropy=lambda size: next(numbers).to_bytes(size, "little"),
        )

    def add(self, name, *inputs, waits_for=None):
        """Each input is a workflow, and how many days before its own a date reads of it."""
        selectors = [part(other, f"{{{{ params.date - {back} }}}}") for other, back in inputs]
        wait = [Task("ready", Wait(after=waits_for))] if waits_for else []
        reader = reads(*selectors, name="read", after=tuple(task.name for task in wait))
        writer = writes(part(name, "{{ params.date }}"), name="write", after=("read",))
        self.publish(name, *wait, reader, writer, data_rules=3)

    def correct(self, name, values):
        self.put_some({part(name, day): str(value) for day, value in values.items()}, depth=2)

    def fill(self, name, days):
        for day in days:
            self.start(name, day)
            self.finish()

    def finish(self):
        """Runs until nothing is left to do. The newest attempt ends first."""
        entries = None
        while entries != len(self.log):
            entries = len(self.log)
            for id in running_backfills(self.queries()):
                head = self.queries(), self.now, self.scheduler.epoch, id
                if commands := BackfillPlanner().next_commands(*head):
                    self.do(*commands)
            self.lead()
            if self.attempts:
                self._attempt(next(reversed(self.attempts)))

    def _attempt(self, key):
        order = self.attempts[key]
        run = self.queries().run(order.run)
        date = run.workflow, run.tick
        if self.graph_of(run.id).label(order.index) == "read":
            self.read[date] = [int(text) for text in self.seen_by(key)[0].values()]
            self.succeed(key)
            return
        self.ran.append(date)
        if (value := self.compute(*date, self.read[date])) is None:
            self.end(run.id, state=AttemptState.FAILED)
        else:
            self.succeed(key, {part(*date): str(value)})

    def repair(self, name, first=0, last=2**60, dependents=True, max_parallel=1):
        """Repeats as `--only outdated --wait` does. Returns the circle, if there is one."""
        wanted, self.ran, self.rounds = Wanted(name, first, last, dependents), [], []
        request = BackfillRequest(workflow=name, max_parallel=max_parallel)
        while len(self.rounds) < 30:
            options = {"looks_ahead": True, "since": next(iter(self.rounds), None)}
            plan = asyncio.run(plan_outdated(self.backend, wanted, ALL_NAMES, **options))
            if plan.circle or not plan.dates:
                return plan.circle
            self.rounds.append(id := f"bf-{len(self.log)}")
            self.do(outdated_backfills.make_repair(self.backend, plan, wanted, request, id))
            self.finish()
            if {each.state for each in self.backfills()} != {"SUCCEEDED"}:
                return []
        raise AssertionError("the repair never ends")

    def backfills(self):
        """Returns those of the last round."""
        found = list_backfills(self.queries(), 99)
        return [each for each in found if self.rounds[-1] in (each.id, each.cause)]
