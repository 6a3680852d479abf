"""Workflows that wait for each other, with the planning that the API does for outdated dates."""

from __future__ import annotations

from datetime import datetime
from itertools import count
from types import SimpleNamespace

import msgspec

from grampus.api.reruns import dependent_backfills
from grampus.api.reruns.acceptance import plan_acceptance
from grampus.api.reruns.dependents import Repaired, find_dependents
from grampus.api.reruns.done_elsewhere import plan_done_elsewhere
from grampus.api.reruns.repair_plan import propose_repair
from grampus.api.rights.rights import Rights
from grampus.api.schemas.runs.backfills import AcceptRequest
from grampus.domain.access.caller import node_caller
from grampus.domain.access.roles import Role
from grampus.domain.access.visible import ALL_NAMES
from grampus.domain.definition.origin import Checkout
from grampus.domain.required_version import required_apply_version
from grampus.ledger.backfills.commands import StartRepair
from grampus.ledger.backfills.queries import list_backfills
from grampus.ledger.backfills.repair_commands import NO_END, BeginRepair, Scope
from grampus.ledger.date_states.states import read_states
from grampus.ledger.deployments.commands import Deployment, Outcome, deploy_commands
from grampus.ledger.deployments.history import read_earlier
from grampus.ledger.links.queries import read_outdated
from grampus.ledger.runs.commands import ApplyWorkflow2, pack_definition
from tests.support.worlds.deadline_world import ms
from tests.support.worlds.waiting_world import Waiting

ADMIN = Rights(node_caller(), Role.OPERATOR)


def tick(text):
    return ms(f"2026-{text}")


def by_date(answers):
    return {
        (x.schedule, round(datetime.fromisoformat(x.tick).timestamp() * 1000)): x for x in answers
    }


class Dates(Waiting):
    def __init__(self, patch):
        super().__init__()
        patch.setattr(dependent_backfills, "author_name", lambda: "ann")
        numbers = count(1)

        async def query(function, *arguments):
            return function(self.queries(), *arguments)

        self.backend = SimpleNamespace(
            reads=SimpleNamespace(query=query),
            clock=SimpleNamespace(now=lambda: self.now),
            entropy=lambda size: next(numbers).to_bytes(size, "little"),
        )
        #: The workflow, tick and task of each attempt that `finish` has ended.
        self.executed = []

    def on_attempt(self, workflow, tick, task):
        """Returns False if the attempt fails."""
        return True

    def finish(self, most=10_000):
        """Ends attempts until there are none, or `most` of them."""
        for _ in range(most):
            if not self.attempts:
                return
            order = next(iter(self.attempts.values()))
            run = self.queries().run(order.run)
            task = self.queries().graph(run.workflow, run.version).label(order.index)
            self.executed.append((run.workflow, run.tick, task))
            if self.on_attempt(run.workflow, run.tick, task):
                self.end_run(run.id)
            else:
                self.fail(run.id)

    def run(self, name, *ticks):
        for each in ticks:
            run = self.run_for(name, each)
            self.finish()
        return run

    def outdated(self):
        dates = read_outdated(self.queries()).dates()
        assert read_states(self.queries(), self.now).outdated_dates() == dates
        return dates

    def plan(self, name, dependents=False, first=-NO_END, last=NO_END, rights=ADMIN, **scope):
        view = self.queries().workflow(name.partition("/")[0])
        scope = Scope(name, first, last, dependents, **scope)
        return propose_repair(self.queries(), view, scope, rights, self.now)

    def planned(self, *scope, **more):
        return by_date(self.plan(*scope, **more).answer.dates)

    def update(self, name, dependents=False, without_run="stop", rights=ADMIN, **limits):
        """Starts a repair, and returns its ID if it has anything to do."""
        asks = without_run == "run"
        scope, ticks, _ = self.plan(name, dependents, rights=rights, asks_followers=asks)
        if not ticks:
            return None
        head = self.now, f"bf-{self.ledger.applied_index}", scope, "ann"
        return self.do(BeginRepair(*head, ticks[0], ticks[-1], len(ticks), **limits))[0]

    def acceptance(self, name, dependents=False):
        scope = Scope(name, dependents=dependents)
        return plan_acceptance(self.queries(), scope, ALL_NAMES, self.now).commands

    def accept(self, name, first, last):
        """Marks dates as done elsewhere, and returns the plan."""
        asked = AcceptRequest(workflow=name, first=first, last=last, only="missing")
        view = self.queries().workflow(name.partition("/")[0])
        plan, commands = plan_done_elsewhere(self.queries(), view, asked, self.now)
        for command in commands:
            self.do(command)
        return plan

    def deploy(self, *workflows, source="shop", **options):
        """Deploys and prunes. Returns the notes and refusals."""
        members = [
            ApplyWorkflow2(
                self.now, each.name, required_apply_version(each), pack_definition(each.content())
            )
            for each in workflows
        ]
        deployment = Deployment(
            source=source, checkout=Checkout(), members=members, files=[""] * len(members),
            **{"prune": True, "confirmed": True} | options,
        )  # fmt: skip
        outcome = msgspec.convert(self.do(*deploy_commands(self.now, "id", deployment)), Outcome)
        said = [[each] if isinstance(each, str) else each.changes for each in outcome.members]
        return [*outcome.refusals, *(text for each in said for text in each)]

    def roll_back(self):
        earlier = read_earlier(self.queries(), "shop").members
        versions = {name: each.version for name, each in earlier.items()}
        workflows = [self.queries().graph(*each).workflow for each in versions.items()]
        number = self.ledger.database.value("SELECT number FROM source WHERE name = 'shop'")
        return self.deploy(*workflows, restores=tuple(versions.values()), after=number)

    def repair(self, name, first, last=None, task="load", dependents=False, without_run="stop"):
        """Repairs a task for the ticks that have a run."""
        runs = {r.tick: r.id for r in self.of(name) if tick(first) <= r.tick <= tick(last or first)}
        version, id = self.queries().workflow(name).version, f"bf-{self.ledger.applied_index}"
        command = StartRepair(
            self.now, id, name, name, version, b"{}", "all", min(runs), max(runs), len(runs), 1,
            10, "ann", task, dependents=dependents,
        )  # fmt: skip
        if dependents:
            repaired = [Repaired(run, at, frozenset({task})) for at, run in sorted(runs.items())]
            found = find_dependents(self.queries(), name, repaired, ALL_NAMES)
            found, _ = dependent_backfills.split_new(found, without_run)
            command = dependent_backfills.with_dependents(self.backend, ADMIN, command, found)
        return self.do(command)[0]

    def backfill_states(self):
        return {each.schedule: each.state for each in list_backfills(self.queries(), 99)[::-1]}
