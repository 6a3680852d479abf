"""Plans how to bring the outdated dates of a workflow up to date, or to accept them."""

from __future__ import annotations

import asyncio
from collections import defaultdict
from collections.abc import Iterable, Sequence
from dataclasses import dataclass, field
from functools import cache, partial
from typing import NamedTuple

from grampus.api.backend import Backend
from grampus.api.reruns.dependents import followers_without_run, selection_for
from grampus.api.reruns.preview import preview_repair
from grampus.domain.access.visible import Visible
from grampus.domain.reruns.selection import Selection
from grampus.domain.schedules.outdated import (
    PARTITIONS,
    Date,
    Link,
    Outdated,
    Success,
    find_outdated,
    reach,
    without_deadlocks,
)
from grampus.domain.schedules.schedule_names import is_named, time_zone_of, workflow_of
from grampus.domain.schedules.tick_names import describe_cause, describe_tick
from grampus.ledger.backfills.repairs import find_source
from grampus.ledger.links.commands import AcceptDates
from grampus.ledger.links.queries import (
    dates_of_successes,
    find_causes,
    read_downstream,
    read_outdated,
    read_users,
)
from grampus.ledger.links.unknown_dates import count_unknown
from grampus.ledger.runs.queries.queries import RunQueries
from grampus.ledger.runs.queries.windows import newest_version
from grampus.ledger.succeeded_ticks.tick_links import names_of
from grampus.storage.sqlite import Database

#: The most dates of one plan. They have to fit into one command.
MAX_DATES = 15_000
#: One query looks at the runs of this many dates, and then lets other requests have the reader.
_CHUNK = 100


class Wanted(NamedTuple):
    #: A workflow, or the full name of one of its schedules.
    name: str
    first: int
    last: int
    dependents: bool

    def covers(self, date: Date) -> bool:
        schedule = date[0] if is_named(self.name) else workflow_of(date[0])
        return schedule == self.name and self.first <= date[1] <= self.last


@dataclass
class PlannedDate:
    schedule: str
    tick: int
    cause: str
    #: It runs again from these tasks. Without any, it runs completely.
    tasks: set[str] = field(default_factory=set)
    #: The dates of the plan that have to be repaired first.
    needs: set[Date] = field(default_factory=set)
    #: True for a follower that has never had a run for this tick.
    is_new: bool = False


class ScheduleFacts(NamedTuple):
    version: int
    tz: str


@dataclass
class OutdatedPlan:
    dates: dict[Date, PlannedDate] = field(default_factory=dict)
    schedules: dict[str, ScheduleFacts] = field(default_factory=dict)
    #: How many old dates of each workflow may be outdated without anything to show it.
    unknown: dict[str, int] = field(default_factory=dict)
    #: The successes whose users the plan has considered.
    considered: set[Success] = field(default_factory=set)
    #: Current tasks that run again with their date, and have users.
    replaced: dict[Success, Date] = field(default_factory=dict)

    def drop_new(self) -> list[PlannedDate]:
        """Takes out the followers without a run, and returns them."""
        new = [each for each in self.dates.values() if each.is_new]
        self.dates = {date: each for date, each in self.dates.items() if not each.is_new}
        return new


async def plan_outdated(backend: Backend, wanted: Wanted, visible: Visible) -> OutdatedPlan:
    """Some of its dates may be hidden from the caller. A plan with more than MAX_DATES is left
    unfinished."""
    plan = await _plan_once(backend, wanted, visible, {})
    while plan.replaced.keys() - plan.considered and len(plan.dates) <= MAX_DATES:
        plan = await _plan_once(backend, wanted, visible, plan.replaced)
    plan.unknown = await backend.reads.query(count_unknown, workflow_of(wanted.name), *wanted[1:])
    await asyncio.to_thread(order_dates, plan)
    return plan


async def _plan_once(
    backend: Backend, wanted: Wanted, visible: Visible, replaced: dict[Success, Date]
) -> OutdatedPlan:
    plan = await backend.reads.query(find_dates, wanted, visible, replaced)
    todo = list(plan.dates.values())
    while todo and len(plan.dates) <= MAX_DATES:
        some, todo = todo[:_CHUNK], todo[_CHUNK:]
        todo += await backend.reads.query(complete_dates, plan, some, wanted.dependents, visible)
    return plan


def find_dates(
    queries: RunQueries, wanted: Wanted, visible: Visible, replaced: dict[Success, Date]
) -> OutdatedPlan:
    """Returns the wanted dates, their outdated inputs, and with `dependents` what follows them."""
    db = queries.database
    with db.transaction():
        as_of_now = read_outdated(queries)
        outdated = read_outdated(queries, replaced) if replaced else as_of_now
        plan = OutdatedPlan(considered=outdated.successes, replaced=replaced)
        inputs = _inputs_by_date(outdated, replaced)
        chosen = reach(_choose(queries, outdated, inputs, wanted), inputs)
        newest = cache(partial(newest_version, queries))
        for date, cause in find_causes(db, outdated, chosen, visible).items():
            tz = _facts(queries, plan, date[0]).tz
            text = describe_cause(cause.used, cause.tick, tz, ran_again=cause.ran_again)
            if not cause.ran_again and cause[:2] not in as_of_now.successes and cause.used:
                text = f"used {describe_tick(cause.used, cause.tick, tz)}, which has to run again"
            plan.dates[date] = PlannedDate(*date, text, needs=inputs.get(date, set()))
        whole = set[Date]()
        for link in _links(outdated):
            if each := plan.dates.get((link.schedule, link.tick)):
                tasks = selection_for(newest(workflow_of(link.schedule)), link.via, link.used)
                each.tasks.update(tasks)
                if not (link.via and tasks):
                    whole.add((link.schedule, link.tick))
        for date in whole:
            plan.dates[date].tasks.clear()
    return plan


def _links(outdated: Outdated) -> Iterable[Link]:
    return (*outdated.stale, *(link for link, _ in outdated.passed_on))


def _inputs_by_date(outdated: Outdated, replaced: dict[Success, Date]) -> dict[Date, set[Date]]:
    owners, inputs = dates_of_successes(outdated), defaultdict[Date, set[Date]](set)
    for success, date in replaced.items():
        owners[success].add(date)
    for link, tick in outdated.passed_on:
        inputs[link.schedule, link.tick] |= owners[link.used, tick]
    return inputs


def _choose(
    queries: RunQueries, outdated: Outdated, inputs: dict[Date, set[Date]], wanted: Wanted
) -> set[Date]:
    chosen = set(filter(wanted.covers, outdated.dates()))
    if not wanted.dependents:
        return chosen
    downstream = read_downstream(queries.database, workflow_of(wanted.name))
    chosen.update(
        (link.schedule, link.tick)
        for link in outdated.stale
        if workflow_of(link.used) in downstream
        and (link.first <= wanted.last or link.used.startswith(PARTITIONS))
        and link.last >= wanted.first
    )
    users = defaultdict[Date, list[Date]](list)
    for date, used in inputs.items():
        for each in used:
            users[each].append(date)
    return reach(chosen, users)


def _facts(queries: RunQueries, plan: OutdatedPlan, schedule: str) -> ScheduleFacts:
    if schedule not in plan.schedules:
        view = queries.workflow(workflow_of(schedule), None)
        assert view is not None  # Deleting a workflow deletes its links.
        plan.schedules[schedule] = ScheduleFacts(
            view.version, time_zone_of(view.definition, schedule)
        )
    return plan.schedules[schedule]


def complete_dates(
    queries: RunQueries,
    plan: OutdatedPlan,
    dates: Sequence[PlannedDate],
    dependents: bool,
    visible: Visible,
) -> list[PlannedDate]:
    """Checks that the runs of these dates can be reused. Adds their followers that have no run to
    the plan, and returns those."""
    added = []
    for each in dates:
        running = _choose_tasks(queries, each, plan.schedules[each.schedule].version, visible)
        if not each.is_new:
            _add_replaced(queries.database, plan, (each.schedule, each.tick), running)
        workflow = workflow_of(each.schedule)
        for date in followers_without_run(queries, workflow, each.tick) if dependents else ():
            if date not in plan.dates:
                _facts(queries, plan, date[0])
                name = workflow if visible.has(workflow) else "another workflow"
                plan.dates[date] = PlannedDate(*date, f"follows {name}", is_new=True)
                added.append(plan.dates[date])
            plan.dates[date].needs.add((each.schedule, each.tick))
    return added


def _choose_tasks(
    queries: RunQueries, date: PlannedDate, version: int, visible: Visible
) -> frozenset[str] | None:
    """Adds the tasks whose results can't be reused, or leaves none if the whole run has to be new.
    Returns the tasks that run again, or None if any may."""
    source = find_source(queries.database, date.schedule, date.tick) if date.tasks else None
    while source is not None:
        if queries.database.value("SELECT ended FROM run WHERE id = ?", (source,)) is None:
            return frozenset(date.tasks)
        selection = Selection(tuple(sorted(date.tasks)), unfinished=True)
        preview = preview_repair(queries, source, date.schedule, version, selection, {}, visible)
        if preview.obstacle is None:
            return preview.running()
        if date.tasks.issuperset(preview.obstacle.add):
            break
        date.tasks.update(preview.obstacle.add)
    date.tasks.clear()
    return None


def _add_replaced(
    db: Database, plan: OutdatedPlan, start: Date, running: frozenset[str] | None
) -> None:
    """Finds the current tasks that the repair of a date runs again. It goes on to their users that
    have no run left, so that a chain of those doesn't take a round of planning for each date."""
    todo = [(start, running)]
    while todo:
        date, tasks = todo.pop()
        for name in names_of(db, workflow_of(date[0])):
            success = name, date[1]
            if success in plan.considered or success in plan.replaced:
                continue
            if tasks is None or name.partition("/")[2] in tasks:
                for user in {(link.schedule, link.tick) for link in read_users(db, *success)[1]}:
                    plan.replaced[success] = date
                    if find_source(db, *user) is None:
                        todo.append((user, None))


def order_dates(plan: OutdatedPlan) -> None:
    needs = without_deadlocks({date: each.needs for date, each in plan.dates.items()})
    plan.dates = dict(sorted(plan.dates.items()))
    for date, each in plan.dates.items():
        each.needs = needs[date]


class Acceptance(NamedTuple):
    plan: OutdatedPlan
    commands: list[AcceptDates]


def plan_acceptance(queries: RunQueries, wanted: Wanted, visible: Visible, now: int) -> Acceptance:
    """Inputs in other workflows stay outdated, because nobody has accepted them."""
    db, plan = queries.database, OutdatedPlan()
    with db.transaction():
        revision = db.value("SELECT value FROM meta WHERE key = 'revision'")
        outdated = read_outdated(queries)
        chosen = _choose(queries, outdated, _inputs_by_date(outdated, {}), wanted)
        for date, cause in find_causes(db, outdated, chosen, visible).items():
            tz = _facts(queries, plan, date[0]).tz
            text = describe_cause(cause.used, cause.tick, tz, ran_again=cause.ran_again)
            plan.dates[date] = PlannedDate(*date, text)
    others = defaultdict[str, set[Link]](set)
    for link, _ in outdated.passed_on:
        if (link.schedule, link.tick) not in chosen:
            others[link.used].add(link)
    stale = [link for link in outdated.stale if (link.schedule, link.tick) not in chosen]
    left = find_outdated(stale, lambda name: others.get(name, ())).successes
    ticks, overruled = (
        defaultdict[str, list[int]](list),
        defaultdict[str, set[tuple[int, str]]](set),
    )
    for schedule, tick in plan.dates:
        ticks[schedule].append(tick)
    for link, tick in outdated.passed_on:
        if (link.schedule, link.tick) in chosen and (link.used, tick) in left:
            overruled[link.schedule].add((link.tick, link.used))
    commands = []
    for name, own in ticks.items():
        commands += _in_pieces(now, name, own, revision, sorted(overruled[name]))
    return Acceptance(plan, commands)


def _in_pieces(
    now: int, name: str, ticks: list[int], revision: int, overruled: list[tuple[int, str]]
) -> list[AcceptDates]:
    """Each piece fits into a command. Links are overruled once they are no longer stale."""
    size = 1_000
    cleared = [tuple(ticks[at : at + size]) for at in range(0, len(ticks), size)]
    blocked = [tuple(overruled[at : at + size]) for at in range(0, len(overruled), size)]
    return [
        *(AcceptDates(now, name, some, revision, ()) for some in cleared),
        *(AcceptDates(now, name, (), revision, some) for some in blocked),
    ]
