"""Gathers the facts about workers, groups, schedules and the bucket, and passes them to the rules.

Events say what to look at, so the cost on a healthy, idle cluster doesn't depend on its size.
"""

from __future__ import annotations

from collections.abc import Iterator, Sequence

from grampus.clock import Clock
from grampus.domain.health import work_rules as rules
from grampus.domain.health.condition import Condition, Unknown
from grampus.domain.health.crowding import judge_usage, usage_of
from grampus.domain.health.damage import judge_damage
from grampus.domain.health.settings import judge_look_ups, judge_settings
from grampus.ledger.apply_versions import CONVERTED_VERSION
from grampus.ledger.health import queries
from grampus.ledger.health.usage import read_usage
from grampus.ledger.notes.rights_queries import list_published_in_homes
from grampus.ledger.runs.events import (
    RunSubmitted,
    TickDone,
    WorkerDraining,
    WorkerMarkedSilent,
    WorkflowApplied,
    WorkflowDeleted,
)
from grampus.ledger.runs.queries.queries import RunQueries
from grampus.ledger.runs.queries.reader_pool import RunReaders
from grampus.protocol.visits import MAX_COMMANDS
from grampus.scheduler.core.placement.failing_workers import judge_failing
from grampus.scheduler.core.scheduler import Scheduler
from grampus.scheduler.core.unserved import find_unserved
from grampus.scheduler.health.floods import Floods
from grampus.scheduler.health.unfinished_dates import UnfinishedDates
from grampus.scheduler.workers.connections import WorkerConnections


class Survey:
    """Belongs to one leadership."""

    def __init__(self, reads: RunReaders, clock: Clock, workers: WorkerConnections) -> None:
        self._query, self._clock, self._workers = reads.query_with_retries, clock, workers
        self._dates = UnfinishedDates(reads, clock)
        self._floods = Floods(reads)
        self._may_have_silent = True
        #: The schedules that may be skipping ticks. None stands for all.
        self._schedules: set[str] | None = None
        #: The published workflows that run a private notebook. None stands for any.
        self._in_homes: list[str] | None = None
        #: Why each held workflow is held. None before the raise.
        self._held: dict[str, str] | None = None
        #: The workflows that were published or deleted since the last look at those.
        self._republished: set[str] = set()
        #: Since when each group has been without a worker for its work, in ms since boot.
        self._unserved: dict[str, int] = {}
        #: The workers that had a condition at the last call of `find`, by name.
        self.silent: dict[str, rules.SilentWorker] = {}
        self.reports: dict[str, rules.WorkerReport] = {}

    def on_commit(self, events: Sequence[object]) -> None:
        for event in events:
            if isinstance(event, WorkerMarkedSilent | WorkerDraining):
                self._may_have_silent = True
            elif isinstance(event, TickDone) and event.outcome == "skipped":
                if self._schedules is not None:
                    self._schedules.add(event.workflow)
            elif isinstance(event, WorkflowApplied | WorkflowDeleted):
                self._republished.add(event.workflow)
            elif isinstance(event, RunSubmitted):
                self._floods.on_submitted(event.workflow)

    async def find(self, listed: Sequence[Condition]) -> list[Condition | Unknown]:
        """`listed` is the list so far."""
        scheduler = self._workers.leadership.scheduler
        assert scheduler is not None
        return [
            *await self._find_silent(),
            *self._find_reported(scheduler),
            *judge_failing(scheduler.avoidance, listed),
            *self._find_unreported(scheduler, listed),
            *await self._find_unserved(scheduler, listed),
            *await self._find_skipping(),
            *await self._dates.find(listed),
            *await self._floods.find(listed),
            *await self._find_private_notebooks(),
            *rules.judge_bucket(await self._query(queries.read_bucket_problems)),
            *(each for usage in await self._query(read_usage) for each in judge_usage(usage)),
            *await self._find_held(),
        ]

    async def _find_held(self) -> list[Condition]:
        """A rollback can bring such a version back."""
        changed, self._republished = self._republished, set()
        if self._held is None:
            if not await self._query(RunQueries.has_version, CONVERTED_VERSION):
                return []
            self._held = await self._query(queries.read_held, None)
        elif changed:
            kept = {name: why for name, why in self._held.items() if name not in changed}
            self._held = kept | await self._query(queries.read_held, changed)
        return list(rules.judge_held(self._held))

    async def _find_silent(self) -> list[Condition]:
        if not (self._may_have_silent or self.silent):
            return []
        self._may_have_silent = False
        workers = {each.name: each for each in await self._query(queries.read_silent_workers)}
        found = [each for worker in workers.values() for each in rules.judge_silent(worker)]
        self.silent = {each.subject: workers[each.subject] for each in found}
        return found

    def _find_reported(self, scheduler: Scheduler) -> Iterator[Condition]:
        self.reports = {}
        for session, load in self._workers.loads_with_problems().items():
            worker = scheduler.workers.get(session)
            if worker is None or worker.draining:
                continue
            gpus = tuple((gpu.index, gpu.problem) for gpu in load.gpus if gpu.state == "broken")
            report = self.reports[worker.name] = rules.WorkerReport(
                worker.name,
                worker.group,
                session,
                load.trouble,
                len(load.stuck),
                gpus,
                load.short_of,
                load.largest,
            )
            yield from rules.judge_report(report)
            yield from judge_look_ups(worker.name, load.look_ups)
            yield from judge_usage(usage_of("commands", MAX_COMMANDS, load.commands), worker.name)
            yield from judge_damage("worker", worker.name, load.damage, self._clock.now())
        for each in self._workers.registrations.values():
            if each.misplaced_settings:
                yield from judge_settings(each.name, each.misplaced_settings)

    def _find_unreported(self, scheduler: Scheduler, listed: Sequence[Condition]) -> list[Unknown]:
        """A worker that this leader doesn't hear from may still have its problem."""
        unconfirmed = [
            each
            for each in listed
            if each.kind in rules.REPORTED_KINDS
            and rules.reporting_worker(each) not in self.reports
        ]
        if not unconfirmed:
            return []
        loads = self._workers.loads
        unheard = set(self.silent) | {
            worker.name
            for session, worker in scheduler.workers.items()
            if not worker.silent and loads.get(session) is None
        }
        return [
            Unknown(each.kind, each.subject)
            for each in unconfirmed
            if rules.reporting_worker(each) in unheard
        ]

    async def _find_unserved(
        self, scheduler: Scheduler, listed: Sequence[Condition]
    ) -> list[Condition]:
        ticks, unserved = self._clock.ticks(), find_unserved(scheduler)
        if unserved and (trials := await self._query(queries.read_live_trials)):
            unserved = find_unserved(scheduler, trials)  # Trials raise no alerts.
        self._unserved = {name: self._unserved.get(name, ticks) for name in unserved}
        if not unserved:
            return []
        # These have waited long enough, perhaps under an earlier leader.
        known = {each.subject for each in listed if each.kind == "no_worker"}
        found: list[Condition] = []
        for group in await self._query(queries.read_groups, list(unserved), self._clock.now()):
            waited = rules.PLANNED_MS if group.name in known else ticks - self._unserved[group.name]
            found += rules.judge_group(group, waited, unserved[group.name])
        return found

    async def _find_private_notebooks(self) -> list[Condition]:
        if self._in_homes != []:
            self._in_homes = await self._query(list_published_in_homes, self._in_homes)
        return list(rules.judge_private_notebooks(self._in_homes or ()))

    async def _find_skipping(self) -> list[Condition]:
        names = None if self._schedules is None else sorted(self._schedules)
        if names == []:
            return []
        self._schedules = set()
        found = list(rules.judge_schedules(await self._query(queries.read_skipping, names)))
        self._schedules.update(each.subject for each in found)
        return found
