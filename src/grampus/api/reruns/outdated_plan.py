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
from grampus.domain.schedules.date_flow import DateFlow, date_of
from grampus.domain.schedules.outdated import (
    ANY_DATE,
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
from grampus.ledger.links.flow_queries import read_flow, read_reruns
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

    def names(self, schedule: str) -> bool:
        return self.name == (schedule if is_named(self.name) else workflow_of(schedule))

    def covers(self, date: Date) -> bool:
        return self.names(date[0]) and self.first <= date[1] <= self.last


@dataclass
class PlannedDate:
    schedule: str
    tick: int
    cause: str
    #: It runs again from these tasks. Without any, it runs completely.
    tasks: set[str] = field(default_factory=set)
    #: The dates of the plan that have to be repaired first.
    needs: set[Date] = field(default_factory=set)
    #: The needs that it has only because they write partitions that it reads.
    writers: set[Date] = field(default_factory=set)
    #: True for a follower that has never had a run for this tick.
    is_new: bool = False
    #: True if it is current, and only runs if the repair changes its inputs.
    is_expected: bool = False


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
    #: A date whose own rerun has outdated it again, and the dates in between.
    circle: list[Success] = field(default_factory=list)

    def drop_new(self) -> list[PlannedDate]:
        """Takes out the followers without a run, and returns them."""
        new = [each for each in self.dates.values() if each.is_new]
        self.dates = {date: each for date, each in self.dates.items() if not each.is_new}
        return new


async def plan_outdated(
    backend: Backend,
    wanted: Wanted,
    visible: Visible,
    *,
    looks_ahead: bool = False,
    since: str | None = None,
) -> OutdatedPlan:
    """Some of its dates may be hidden from the caller. A plan with more than MAX_DATES is left
    unfinished. `since` is the first backfill of a repair that this plan continues."""
    plan = await _plan_fully(backend, wanted, visible, ())
    if (looks_ahead or since) and 0 < len(plan.dates) <= MAX_DATES:
        workflows = {workflow for workflow, _ in _by_workflow(plan)}
        flow = await backend.reads.query(lambda queries: read_flow(queries.database, workflows))
        if looks_ahead:
            plan = await _look_ahead(backend, wanted, visible, plan, flow)
        if since:
            plan.circle = await backend.reads.query(_find_circle, plan, flow, since)
    plan.unknown = await backend.reads.query(count_unknown, workflow_of(wanted.name), *wanted[1:])
    await asyncio.to_thread(order_dates, plan)
    return plan


async def _look_ahead(
    backend: Backend, wanted: Wanted, visible: Visible, certain: OutdatedPlan, flow: DateFlow
) -> OutdatedPlan:
    """Adds the dates that the plan may outdate through partitions. The ledger skips each of them
    unless it is outdated when its turn comes."""
    _, expected = await asyncio.to_thread(flow.follow, _by_workflow(certain))
    if not expected:
        return certain
    plan = await _plan_fully(backend, wanted, visible, expected)
    if len(plan.dates) > MAX_DATES:
        return certain
    for date, each in plan.dates.items():
        each.is_expected = date not in certain.dates
        each.cause = certain.dates.get(date, each).cause
    await asyncio.to_thread(_put_writers_first, plan, flow, expected)
    return plan


def _by_workflow(plan: OutdatedPlan) -> dict[Success, Date]:
    return {(workflow_of(schedule), tick): (schedule, tick) for schedule, tick in plan.dates}


def _put_writers_first(plan: OutdatedPlan, flow: DateFlow, links: Iterable[Link]) -> None:
    planned = _by_workflow(plan)
    for link in links:
        if each := plan.dates.get((link.schedule, link.tick)):
            writers = {planned[writer] for writer in flow.writers_first(link, planned)}
            each.writers |= writers - each.needs
            each.needs |= writers


def _find_circle(
    queries: RunQueries, plan: OutdatedPlan, flow: DateFlow, since: str
) -> list[Success]:
    stale = (x for x in read_outdated(queries).stale if (x.schedule, x.tick) in plan.dates)
    return flow.find_circle(stale, read_reruns(queries.database, since))


async def _plan_fully(
    backend: Backend, wanted: Wanted, visible: Visible, expected: Sequence[Link]
) -> OutdatedPlan:
    plan = await _plan_once(backend, wanted, visible, {}, expected)
    while plan.replaced.keys() - plan.considered and len(plan.dates) <= MAX_DATES:
        plan = await _plan_once(backend, wanted, visible, plan.replaced, expected)
    return plan


async def _plan_once(
    backend: Backend,
    wanted: Wanted,
    visible: Visible,
    replaced: dict[Success, Date],
    expected: Sequence[Link],
) -> OutdatedPlan:
    plan = await backend.reads.query(find_dates, wanted, visible, replaced, expected)
    todo = list(plan.dates.values())
    while todo and len(plan.dates) <= MAX_DATES:
        some, todo = todo[:_CHUNK], todo[_CHUNK:]
        todo += await backend.reads.query(complete_dates, plan, some, wanted.dependents, visible)
    return plan


def find_dates(
    queries: RunQueries,
    wanted: Wanted,
    visible: Visible,
    replaced: dict[Success, Date],
    expected: Sequence[Link] = (),
) -> OutdatedPlan:
    """Returns the wanted dates, their outdated inputs, and with `dependents` what follows them."""
    db = queries.database
    with db.transaction():
        as_of_now = read_outdated(queries)
        outdated = read_outdated(queries, replaced, expected) if replaced or expected else as_of_now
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
    beyond = cache(partial(_follow_range, queries.database, wanted))
    for link in outdated.stale:
        first, last = (link.tick, link.tick) if link.first == ANY_DATE else (link.first, link.last)
        if workflow_of(link.used) not in downstream:
            continue
        if not link.used.startswith(PARTITIONS):
            is_chosen = first <= wanted.last and last >= wanted.first
        elif wanted.names(link.schedule):
            is_chosen = False  # Its own dates end at `last`, although each may read the one before.
        else:
            is_in_range = link.tick <= wanted.last and last >= wanted.first
            is_chosen = is_in_range or date_of(link) in beyond()
        if is_chosen:
            chosen.add((link.schedule, link.tick))
    users = defaultdict[Date, list[Date]](list)
    for date, used in inputs.items():
        for each in used:
            users[each].append(date)
    return reach(chosen, users)


def _follow_range(db: Database, wanted: Wanted) -> set[Success]:
    """Returns the dates that depend on the wanted ones, for example through a trailing window."""
    workflow = workflow_of(wanted.name)
    sql = "SELECT name, tick FROM data WHERE name = ? AND tick BETWEEN ? AND ?"
    starts = db.query(sql, (workflow, wanted.first, wanted.last))
    return read_flow(db, [workflow]).follow(starts)[0]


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
