"""A `TableSite` whose leader runs repairs, and whose workflows compute their own partitions."""

from __future__ import annotations

from grampus.api.reruns.repair_plan import propose_repair
from grampus.domain.run import AttemptState
from grampus.domain.workflow import Task, Wait
from grampus.ledger.backfills.queries import list_backfills
from grampus.ledger.backfills.repair_commands import NO_END, BeginRepair, Scope
from grampus.scheduler.starts.repair_planner import RepairPlanner
from tests.support.worlds.dates_world import ADMIN
from tests.support.worlds.table_site import TableSite, reads, writes


def part(name, day):
    return f"of={name}/day={day}"


class RepairSite(TableSite):
    def __init__(self, compute):
        """`compute` gets a workflow, a day and the values that it has read. None fails the task."""
        super().__init__()
        self.compute, self.read, self.ran = compute, {}, []

    def add(self, name, *inputs, waits_for=None):
        """Each input is a workflow, and how many days before its own a date reads of it."""
        selectors = [part(other, f"{{{{ params.date - {back} }}}}") for other, back in inputs]
        wait = [Task("ready", Wait(after=waits_for))] if waits_for else []
        reader = reads(*selectors, name="read", after=tuple(task.name for task in wait))
        writer = writes(part(name, "{{ params.date }}"), name="write", after=("read",))
        self.publish(name, *wait, reader, writer)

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
            head = self.queries(), self.now, self.scheduler.epoch
            if commands := RepairPlanner().next_commands(*head):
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

    def repair(self, name, first=-NO_END, last=NO_END, dependents=True, max_parallel=1):
        """Returns the repair once the leader has nothing more to do."""
        view, scope = self.queries().workflow(name), Scope(name, first, last, dependents)
        scope = propose_repair(self.queries(), view, scope, ADMIN, self.now).scope
        self.ran = []
        self.do(
            BeginRepair(self.now, f"bf-{len(self.log)}", scope, "ann", max_parallel=max_parallel)
        )
        self.finish()
        return list_backfills(self.queries(), 1)[0]
