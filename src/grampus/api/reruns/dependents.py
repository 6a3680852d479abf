"""Finds the runs of other workflows that waited for repaired runs, or were started by them."""

from __future__ import annotations

from bisect import bisect_left, bisect_right
from collections import defaultdict, deque
from collections.abc import Iterator, Sequence
from dataclasses import dataclass, field
from functools import cache, partial
from typing import NamedTuple

from grampus.api.backend import Backend
from grampus.api.reruns.preview import Preview, preview_repair
from grampus.domain.access.visible import Visible
from grampus.domain.flow.calls import DRIVER
from grampus.domain.reruns.selection import Selection
from grampus.domain.schedules.awaited_tick import awaited_tick
from grampus.domain.schedules.following import period_of
from grampus.domain.schedules.schedule_names import schedules_of, workflow_of
from grampus.domain.workflow import Wait, Workflow
from grampus.ledger.airflow.queries import find_readers
from grampus.ledger.backfills.repairs import find_source
from grampus.ledger.runs.apply.overlap import PUBLISHED
from grampus.ledger.runs.apply.rows.started_rows import read_started
from grampus.ledger.runs.queries.queries import RunQueries
from grampus.ledger.runs.queries.windows import find_window, newest_version
from grampus.ledger.runs.replacements import newest_repair
from grampus.ledger.succeeded_ticks.apply import last_deletion
from grampus.storage.sqlite import Database

#: The search stops when it has found more.
MAX_DEPENDENTS = 5_000
#: One query follows this many repairs.
_CHUNK = 200
#: A wait in another state hasn't let anything through, and will see the repaired data by itself.
_HAS_WAITED = ("SUCCEEDED", "FAILED", "TIMED_OUT")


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


@dataclass
class Dependent:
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

    @property
    def workflow(self) -> str:
        return workflow_of(self.schedule)


class _Use(NamedTuple):
    """A run, the tasks from which it has to run again, and the repair that makes this necessary."""

    run: str
    tasks: list[str]
    change: Repaired
    is_started: bool = False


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
        self.found: dict[str, Dependent] = {}
        self._add(workflow, repaired)

    @property
    def is_over(self) -> bool:
        return not self._left or len(self.found) > MAX_DEPENDENTS

    def _add(self, workflow: str, changes: Sequence[Repaired]) -> None:
        for begin in range(0, len(changes), _CHUNK):
            self._left.append((workflow, changes[begin : begin + _CHUNK]))

    def step(self, queries: RunQueries) -> None:
        upstream, changes = self._left.popleft()
        search, grown = _Search(queries), {}
        for use in search.uses_of(upstream, changes):
            new = search.describe(use, upstream)
            if new is None or new.workflow in (self._workflow, upstream):
                continue
            each = self.found.setdefault(new.run, new)
            if len(self.found) > MAX_DEPENDENTS:
                return
            each.needs.add((use.change.schedule, use.change.tick))
            each.is_started |= use.is_started
            if not each.tasks.issuperset(use.tasks):
                each.tasks.update(use.tasks)
                grown[each.run] = each
        following = defaultdict[str, list[Repaired]](list)
        for each in grown.values():
            preview = _preview(queries, each, self._visible)
            each.obstacle = preview.obstacle.text if preview.obstacle else ""
            is_planned = _is_planned(queries.database, each.run)
            following[each.workflow].append(
                Repaired(each.run, each.tick, preview.running(), each.schedule, is_planned)
            )
        for workflow, repaired in following.items():
            self._add(workflow, repaired)


def _preview(queries: RunQueries, each: Dependent, visible: Visible) -> Preview:
    if queries.database.value("SELECT ended FROM run WHERE id = ?", (each.run,)) is None:
        return Preview()  # It is planned once it has ended.
    selection = Selection(tuple(sorted(each.tasks)), unfinished=True)
    return preview_repair(queries, each.run, each.schedule, each.version, selection, {}, visible)


class _Search:
    """The newest version of each workflow tells which others it depends on."""

    def __init__(self, queries: RunQueries) -> None:
        self._queries, self._db = queries, queries.database
        self._newest = cache(partial(newest_version, queries))
        sql = "SELECT name, version FROM workflow WHERE deleted = 0 ORDER BY name"
        self._versions: dict[str, int] = {name: number for name, number in self._db.query(sql)}

    def describe(self, use: _Use, upstream: str) -> Dependent | None:
        row = self._db.one(
            "SELECT r.workflow, r.tick, t.schedule FROM run r LEFT JOIN run_tick t ON t.run = r.id"
            " WHERE r.id = ?",
            (use.run,),
        )
        if row is None or row[0] not in self._versions:
            return None
        schedule = row[2] or row[0]
        newest = use.run
        if not use.is_started:
            newest = find_source(self._db, schedule, row[1], use.run) or use.run
        return Dependent(newest, schedule, row[1], self._versions[row[0]], upstream)

    def uses_of(self, upstream: str, changes: Sequence[Repaired]) -> Iterator[_Use]:
        for change in changes:
            yield from self._started(change)
            yield from self._readers(upstream, change)
        changes = [change for change in changes if change.is_planned]
        for name in self._versions:
            if name == upstream or (workflow := self._newest(name)) is None:
                continue
            yield from self._followers(workflow, upstream, changes)
            for task in workflow.tasks:
                wait = task.action
                if isinstance(wait, Wait) and (wait.after or "").partition("/")[0] == upstream:
                    yield from self._waiters(name, task.name, wait, changes)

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
                if (workflow, params, tick) not in seen and workflow in self._versions:
                    seen.add((workflow, params, tick))
                    yield _Use(newest, self._roots(workflow), change, is_started=True)
            sender = self._db.value("SELECT source FROM rerun WHERE run = ?", (sender,))

    def _readers(self, upstream: str, change: Repaired) -> Iterator[_Use]:
        """Only Airflow's code knows which date a sensor waits for, so its attempts report that."""
        for name, run, reader, read in find_readers(self._queries, upstream, change.tick):
            if read and change.tasks is not None and read not in change.tasks:
                continue
            graph = self._queries.graph(name, self._versions.get(name, 0))
            if graph is not None and reader in graph.index:
                yield _Use((newest_repair(self._db, run) or (run,))[0], [reader], change)

    def _roots(self, workflow: str) -> list[str]:
        """Returns the selection that reruns all of a workflow."""
        graph = self._queries.graph(workflow, self._versions[workflow])
        assert graph is not None
        if graph.is_dynamic:
            return [graph.label(DRIVER)]
        return [task.name for index, task in enumerate(graph.tasks) if not graph.upstream[index]]

    def _followers(
        self, workflow: Workflow, upstream: str, changes: Sequence[Repaired]
    ) -> Iterator[_Use]:
        for name, schedule in schedules_of(workflow).items():
            if upstream not in schedule.after:
                continue
            roots = self._roots(workflow.name)
            for change in changes:
                tick = period_of(schedule, change.tick).begin if schedule.per else change.tick
                if run := find_source(self._db, name, tick):
                    yield _Use(run, roots, change)

    def _waiters(
        self, workflow: str, task: str, wait: Wait, changes: Sequence[Repaired]
    ) -> Iterator[_Use]:
        upstream, _, awaited = (wait.after or "").partition("/")
        by_tick = defaultdict[int, list[Repaired]](list)
        for change in changes:
            if not awaited or change.tasks is None or awaited in change.tasks:
                by_tick[change.tick].append(change)
        if not by_tick:
            return

        def tick_of(row: tuple[str, int, int]) -> int:
            window = find_window(self._queries, row[0])
            tz = window.tz if window else "UTC"
            return awaited_tick(upstream, row[2], tz, wait.tick, self._newest) or 0

        runs = list(
            self._db.query(
                "SELECT id, version, tick FROM run WHERE workflow = ? AND version > ?"
                f" AND {PUBLISHED} ORDER BY tick, seq DESC",
                (workflow, last_deletion(self._db, workflow)[0]),
            )
        )
        begin = bisect_left(runs, min(by_tick), key=tick_of)
        for row in runs[begin : bisect_right(runs, max(by_tick), key=tick_of)]:
            if self._has_waited(workflow, row[0], row[1], wait):
                run, path = self._top_run(row[0], task)
                yield from (_Use(run, [path], change) for change in by_tick.get(tick_of(row), ()))

    def _has_waited(self, workflow: str, run: str, version: int, wait: Wait) -> bool:
        graph = self._queries.graph(workflow, version)
        return graph is not None and any(
            self._queries.task_state(run, index) in _HAS_WAITED
            for index, task in enumerate(graph.tasks)
            if isinstance(task.action, Wait) and task.action.after == wait.after
        )

    def _top_run(self, run: str, path: str) -> tuple[str, str]:
        """A sub-run is repaired through its parent, which needs the new result."""
        sql = (
            "SELECT r.id, o.idx, r.workflow, r.version FROM origin o"
            " CROSS JOIN run r ON r.id = o.owner WHERE o.run = ?"
        )
        while (row := self._db.one(sql, (run,))) and (graph := self._queries.graph(*row[2:])):
            run, path = row[0], f"{graph.label(row[1])}/{path}"
        return run, path
