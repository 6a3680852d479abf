"""Finds the runs of other workflows that waited for repaired ticks, or started after them."""

from __future__ import annotations

from bisect import bisect_left, bisect_right
from collections import defaultdict, deque
from collections.abc import Iterator, Sequence
from dataclasses import dataclass, field
from functools import cache, partial
from typing import NamedTuple

from grampus.api.reruns.preview import Preview, preview_repair
from grampus.domain.access.visible import Visible
from grampus.domain.reruns.selection import Selection
from grampus.domain.schedules.awaited_tick import awaited_tick
from grampus.domain.schedules.following import period_of
from grampus.domain.schedules.schedule_names import schedules_of, workflow_of
from grampus.domain.workflow import Wait, Workflow
from grampus.ledger.backfills.repairs import find_source
from grampus.ledger.runs.apply.overlap import PUBLISHED
from grampus.ledger.runs.queries.queries import RunQueries
from grampus.ledger.runs.queries.windows import find_window, newest_version
from grampus.ledger.succeeded_ticks.apply import last_deletion

#: The search stops when it has found more.
MAX_DEPENDENTS = 5_000
#: A wait in another state hasn't let anything through, and will see the repaired data by itself.
_HAS_WAITED = ("SUCCEEDED", "FAILED", "TIMED_OUT")


class Repaired(NamedTuple):
    tick: int
    #: The tasks that run again, or None if any may.
    tasks: frozenset[str] | None
    #: Set for a dependent, and "" for the repair that the user has asked for.
    schedule: str = ""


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

    @property
    def workflow(self) -> str:
        return workflow_of(self.schedule)


#: A run, the tasks from which it has to run again, and the repair that makes this necessary.
_Use = tuple[str, list[str], Repaired]


def dependents_of_run(
    queries: RunQueries, run: str, tasks: frozenset[str] | None, visible: Visible
) -> list[Dependent]:
    """Other workflows only wait for runs that stand for a tick."""
    row = queries.database.one("SELECT workflow, tick FROM run_tick WHERE run = ?", (run,))
    if row is None:
        return []
    return find_dependents(queries, row[0], [Repaired(row[1], tasks)], visible)


def find_dependents(
    queries: RunQueries, workflow: str, repaired: Sequence[Repaired], visible: Visible
) -> list[Dependent]:
    """Returns direct and indirect dependents, each once. Some may be hidden from the caller."""
    search, found = _Search(queries), dict[tuple[str, int], Dependent]()
    left = deque([(workflow, repaired)] if repaired else [])
    while left:
        upstream, changes = left.popleft()
        grown = {}
        for run, tasks, change in search.uses_of(upstream, changes):
            new = search.describe(run, upstream)
            if new is None or new.workflow in (workflow, upstream):
                continue
            each = found.setdefault((new.schedule, new.tick), new)
            if len(found) > MAX_DEPENDENTS:
                return list(found.values())
            each.needs.add((change.schedule, change.tick))
            if not each.tasks.issuperset(tasks):
                each.tasks.update(tasks)
                grown[each.schedule, each.tick] = each
        following = defaultdict[str, list[Repaired]](list)
        for each in grown.values():
            preview = _preview(queries, each, visible)
            each.obstacle = preview.obstacle.text if preview.obstacle else ""
            following[each.workflow].append(Repaired(each.tick, preview.running(), each.schedule))
        left.extend(following.items())
    return list(found.values())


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

    def describe(self, run: str, upstream: str) -> Dependent | None:
        row = self._db.one(
            "SELECT r.workflow, r.tick, t.schedule FROM run r LEFT JOIN run_tick t ON t.run = r.id"
            " WHERE r.id = ?",
            (run,),
        )
        if row is None or row[0] not in self._versions:
            return None
        schedule = row[2] or row[0]
        newest = find_source(self._db, schedule, row[1], run) or run
        return Dependent(newest, schedule, row[1], self._versions[row[0]], upstream)

    def uses_of(self, upstream: str, changes: Sequence[Repaired]) -> Iterator[_Use]:
        for name in self._versions:
            if name == upstream or (workflow := self._newest(name)) is None:
                continue
            yield from self._followers(workflow, upstream, changes)
            for task in workflow.tasks:
                wait = task.action
                if isinstance(wait, Wait) and (wait.after or "").partition("/")[0] == upstream:
                    yield from self._waiters(name, task.name, wait, changes)

    def _followers(
        self, workflow: Workflow, upstream: str, changes: Sequence[Repaired]
    ) -> Iterator[_Use]:
        for name, schedule in schedules_of(workflow).items():
            if upstream not in schedule.after:
                continue
            graph = self._queries.graph(workflow.name, self._versions[workflow.name])
            assert graph is not None
            roots = [task.name for i, task in enumerate(graph.tasks) if not graph.upstream[i]]
            for change in changes:
                tick = period_of(schedule, change.tick).begin if schedule.per else change.tick
                if run := find_source(self._db, name, tick):
                    yield run, [graph.tasks[0].name] if graph.is_dynamic else roots, change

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
                yield from ((run, [path], change) for change in by_tick.get(tick_of(row), ()))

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
