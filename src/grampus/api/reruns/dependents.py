"""Finds the runs and dates that have used repaired runs, or were started by them."""

from __future__ import annotations

from collections import defaultdict, deque
from collections.abc import Iterator, Sequence
from dataclasses import dataclass, field
from functools import cache, partial
from typing import NamedTuple

from grampus.api.backend import Backend
from grampus.api.reruns.preview import Preview, preview_repair
from grampus.domain.access.visible import Visible
from grampus.domain.reruns.selection import Selection
from grampus.domain.schedules.needs import find_dependencies, follower_tick
from grampus.domain.schedules.outdated import Date
from grampus.domain.schedules.schedule_names import (
    find_schedule,
    name_range,
    workflow_of,
)
from grampus.domain.workflow import StartWorkflow, Wait
from grampus.ledger.backfills.follower_inputs import read_inputs
from grampus.ledger.backfills.repairs import find_source
from grampus.ledger.backfills.ticks import tick_results
from grampus.ledger.links.queries import read_partition_users, read_users, require_links
from grampus.ledger.repairs.tasks import selection_for
from grampus.ledger.runs.apply.rows.started_rows import read_started
from grampus.ledger.runs.queries.queries import RunQueries
from grampus.ledger.runs.queries.windows import newest_version
from grampus.ledger.runs.replacements import newest_repair
from grampus.ledger.succeeded_ticks.apply import last_deletion
from grampus.ledger.succeeded_ticks.run_links import head_of, is_in_sub_run
from grampus.storage.sqlite import Database

#: The search stops when it has found more.
MAX_DEPENDENTS = 5_000
#: One query follows this many repairs.
_CHUNK = 200


class Repaired(NamedTuple):
    #: The run that is repaired, or "" if the tick has none.
    run: str
    tick: int
    #: The tasks that run again, or None if any may.
    tasks: frozenset[str] | None
    #: Set for a dependent, and "" for the repair that the user has asked for.
    schedule: str = ""
    #: False if other workflows can't wait for it, because it stands for no planned tick.
    is_planned: bool = True
    #: As in `Dependent`.
    is_new: bool = False


@dataclass
class Dependent:
    #: "" if the date has none, so that the whole workflow runs.
    run: str
    schedule: str
    tick: int
    version: int
    #: The workflow whose data it has used.
    upstream: str
    tasks: set[str] = field(default_factory=set)
    #: Schedules and ticks, as in `Repaired`.
    needs: set[tuple[str, int]] = field(default_factory=set)
    obstacle: str = ""
    #: A task or an event of `upstream` has started it.
    is_started: bool = False
    #: It follows `upstream`, but has never had a run for this tick.
    is_new: bool = False

    @property
    def workflow(self) -> str:
        return workflow_of(self.schedule)


class _Use(NamedTuple):
    """A dependent, the tasks from which it has to run again, and the repair that causes this."""

    dependent: Dependent
    tasks: list[str]
    change: Repaired


def dependents_of_run(
    queries: RunQueries, run: str, tasks: frozenset[str] | None, visible: Visible
) -> list[Dependent]:
    db = queries.database
    if (row := db.one("SELECT workflow, tick FROM run WHERE id = ?", (run,))) is None:
        return []
    repaired = Repaired(run, row[1], tasks, is_planned=_is_planned(db, run))
    return find_dependents(queries, row[0], [repaired], visible)


def _is_planned(db: Database, run: str) -> bool:
    return db.one("SELECT 1 FROM run_tick WHERE run = ?", (run,)) is not None


def find_dependents(
    queries: RunQueries, workflow: str, repaired: Sequence[Repaired], visible: Visible
) -> list[Dependent]:
    """Returns direct and indirect dependents, each once. Some may be hidden from the caller."""
    walk = _Walk(workflow, repaired, visible)
    while not walk.is_over:
        walk.step(queries)
    return list(walk.found.values())


async def dependents_of_range(
    backend: Backend, workflow: str, repaired: Sequence[Repaired], visible: Visible
) -> list[Dependent]:
    """Like `find_dependents`, in many short queries, so that other requests get their turn."""
    walk = _Walk(workflow, repaired, visible)
    while not walk.is_over:
        await backend.reads.query(walk.step)
    return list(walk.found.values())


class _Walk:
    """Follows repairs from one workflow to the next."""

    def __init__(self, workflow: str, repaired: Sequence[Repaired], visible: Visible) -> None:
        self._workflow, self._visible = workflow, visible
        self._left = deque[tuple[str, Sequence[Repaired]]]()
        #: The repairs that the user has asked for, by tick.
        self._own = {each.tick: each for each in repaired}
        self.found: dict[str | Date, Dependent] = {}
        self._add(workflow, repaired)

    @property
    def is_over(self) -> bool:
        return not self._left or len(self.found) > MAX_DEPENDENTS

    def _add(self, workflow: str, changes: Sequence[Repaired]) -> None:
        for begin in range(0, len(changes), _CHUNK):
            self._left.append((workflow, changes[begin : begin + _CHUNK]))

    def step(self, queries: RunQueries) -> None:
        upstream, changes = self._left.popleft()
        grown = {}
        for new, tasks, change in _Search(queries, upstream).uses_of(changes):
            if self._is_covered(queries, new, tasks, change):
                continue
            key = new.run or (new.schedule, new.tick)
            is_first, each = key not in self.found, self.found.setdefault(key, new)
            if len(self.found) > MAX_DEPENDENTS:
                return
            each.needs.add((change.schedule, change.tick))
            each.is_started |= new.is_started
            if is_first or not each.tasks.issuperset(tasks):
                each.tasks.update(tasks)
                grown[key] = each
        following = defaultdict[str, list[Repaired]](list)
        for each in grown.values():
            preview = _preview(queries, each, self._visible)
            each.obstacle = preview.obstacle.text if preview.obstacle else ""
            is_planned = not each.run or _is_planned(queries.database, each.run)
            following[each.workflow].append(
                Repaired(
                    each.run, each.tick, preview.running(), each.schedule, is_planned, each.is_new
                )
            )
        for workflow, repaired in following.items():
            self._add(workflow, repaired)

    def _is_covered(
        self, queries: RunQueries, new: Dependent, tasks: list[str], change: Repaired
    ) -> bool:
        """Returns True if the dependent needs no rerun of its own."""
        # Workflows that start each other would never end, and before links a workflow couldn't
        # have a backfill of dependents beside its own.
        if new.is_started:
            return new.workflow in (self._workflow, new.upstream)
        own = self._own.get(new.tick) if new.workflow == self._workflow else None
        if own is None or own.run != new.run or change.schedule or change.tick > new.tick:
            return False
        # The repair takes its dates in order, so it only has to repeat what follows the wait.
        graph = queries.graph(new.workflow, new.version)
        assert graph is not None
        heads = [graph.index[head_of(task)] for task in tasks]
        after = {graph.label(down) for head in heads for down in graph.downstream[head] or [head]}
        after.update(graph.label(head) for head in heads if graph.task(head).reads)
        return own.tasks is None or own.tasks >= after


def _preview(queries: RunQueries, each: Dependent, visible: Visible) -> Preview:
    if queries.database.value("SELECT ended FROM run WHERE id = ?", (each.run,)) is None:
        return Preview()  # It is planned once it has ended, or it runs completely.
    selection = Selection(tuple(sorted(each.tasks)), unfinished=True)
    return preview_repair(queries, each.run, each.schedule, each.version, selection, {}, visible)


def followers_without_run(queries: RunQueries, workflow: str, tick: int) -> Iterator[Date]:
    """Yields the dates that follow a tick, but have neither run nor succeeded."""
    db = queries.database
    sql = "SELECT schedule FROM follower_name WHERE name = ? ORDER BY schedule"
    for (name,) in db.query(sql, (workflow,)):
        follower = newest_version(queries, workflow_of(name))
        schedule = None if follower is None else find_schedule(follower, name)
        if schedule is None or schedule.order_only:
            continue
        own = follower_tick(schedule, tick)
        if find_source(db, name, own) or tick_results(db, name, own, own):
            continue
        if schedule.per is None or read_inputs(queries, schedule, own).state == "done":
            yield name, own


class _Search:
    """Finds what has used the runs of one workflow."""

    def __init__(self, queries: RunQueries, upstream: str) -> None:
        self._queries, self._db, self._upstream = queries, queries.database, upstream
        self._newest = cache(partial(newest_version, queries))
        self._order_only = cache(self._read_order_only)
        sql = "SELECT name FROM data_name WHERE name > ?2 AND name < ?3 UNION ALL SELECT ?1"
        self._names: list[str] = [name for (name,) in self._db.query(sql, name_range(upstream))]

    def uses_of(self, changes: Sequence[Repaired]) -> Iterator[_Use]:
        require_links(self._queries)
        for change in changes:
            yield from self._started(change)
            yield from self._linked(change)
            if change.is_planned:
                yield from self._new_followers(change)
                yield from self._partition_readers(change)

    def _uses_any_run(self, name: str, used: str) -> bool:
        """Only Airflow's tasks and waits with a `period` use a run without a planned tick."""
        workflow = self._newest(name)
        return workflow is not None and any(
            task.airflow is not None
            or (isinstance(task.action, Wait) and task.action.period and task.action.after == used)
            for task in workflow.tasks
        )

    def _dependent(self, run: str, schedule: str, tick: int) -> Dependent:
        sql = "SELECT version FROM workflow WHERE name = ?"
        version = self._db.value(sql, (workflow_of(schedule),))
        return Dependent(run, schedule, tick, version, self._upstream)

    def _date_of(self, run: str) -> Date | None:
        """Returns None if its workflow has been deleted since."""
        workflow, version, tick, schedule = self._db.one(
            "SELECT r.workflow, r.version, r.tick, t.schedule FROM run r"
            " LEFT JOIN run_tick t ON t.run = r.id WHERE r.id = ?",
            (run,),
        )
        is_gone = self._newest(workflow) is None or version <= last_deletion(self._db, workflow)[0]
        return None if is_gone else (schedule or workflow, tick)

    def _read_order_only(self, name: str) -> set[str]:
        workflow = self._newest(name)
        return set() if workflow is None else find_dependencies(workflow)[1]

    def _linked(self, change: Repaired) -> Iterator[_Use]:
        for name in self._names:
            task = name.partition("/")[2]
            if task and change.tasks is not None and task not in change.tasks:
                continue
            runs, links = read_users(self._db, name, change.tick)
            users = [(date, run, via) for run, via in runs if (date := self._date_of(run))]
            users += [((link.schedule, link.tick), "", link.via) for link in links]
            for (schedule, tick), run, via in sorted(users):
                workflow = workflow_of(schedule)
                if not (change.is_planned or self._uses_any_run(workflow, name)):
                    continue
                tasks = selection_for(self._newest(workflow), via, name)
                if tasks and (is_in_sub_run(via) or name not in self._order_only(workflow)):
                    known, _ = newest_repair(self._db, run) or (run, "")
                    newest = find_source(self._db, schedule, tick, known) or known
                    yield _Use(self._dependent(newest, schedule, tick), tasks, change)

    def _partition_readers(self, change: Repaired) -> Iterator[_Use]:
        """A date is expected to write the same partitions again."""
        workflow = self._newest(self._upstream)
        if workflow is None or not any(
            task.writes or task.dynamic or isinstance(task.action, StartWorkflow)
            for task in workflow.tasks
            if change.tasks is None or task.name in change.tasks
        ):
            return
        for link in sorted(read_partition_users(self._db, self._upstream, [change.tick])):
            reader = workflow_of(link.schedule)
            tasks = selection_for(self._newest(reader), link.via, link.used)
            if tasks and (reader, link.tick) != (self._upstream, change.tick):
                run = find_source(self._db, link.schedule, link.tick) or ""
                yield _Use(self._dependent(run, link.schedule, link.tick), tasks, change)

    def _new_followers(self, change: Repaired) -> Iterator[_Use]:
        """The first success of a tick starts its followers anyway."""
        sql = "SELECT 1 FROM data WHERE name = ? AND tick = ?"
        if change.is_new or self._db.one(sql, (self._upstream, change.tick)):
            for date in followers_without_run(self._queries, self._upstream, change.tick):
                dependent = self._dependent("", *date)
                dependent.is_new = True
                yield _Use(dependent, [], change)

    def _started(self, change: Repaired) -> Iterator[_Use]:
        """A rerun may have reused the task that sent the request, so the runs before it count too.
        Of those that were started with the same params, the newest has replaced the others."""
        sender, seen = change.run, set[tuple[object, ...]]()
        while sender:
            for run in read_started(self._db, sender):
                newest, _ = newest_repair(self._db, run) or (run, "")
                workflow, params, tick = self._db.one(
                    "SELECT r.workflow, r.params, t.tick FROM run r"
                    " LEFT JOIN run_tick t ON t.run = r.id WHERE r.id = ?",
                    (run,),
                )
                if (workflow, params, tick) not in seen and (date := self._date_of(newest)):
                    seen.add((workflow, params, tick))
                    dependent = self._dependent(newest, *date)
                    dependent.is_started = True
                    yield _Use(dependent, selection_for(self._newest(workflow), "", ""), change)
            sender = self._db.value("SELECT source FROM rerun WHERE run = ?", (sender,))
