"""Follows what the ledger knows back from the task that has made a version."""

from __future__ import annotations

from collections import deque
from collections.abc import Iterator
from contextlib import suppress
from functools import partial
from typing import NamedTuple

import msgspec
from msgspec.structs import replace

from grampus.domain.flow.elements import element_index
from grampus.domain.lineage import MAX_RUNS, MAX_TASKS, Relation, SourceRun, SourceTask
from grampus.domain.model import ModelOrigin
from grampus.domain.note_path import HOME, area_of
from grampus.domain.reason_codes import ReasonCode
from grampus.domain.schedules.awaited_tick import awaited_tick
from grampus.domain.schedules.schedule_names import schedules_of
from grampus.domain.templates.references import TemplateError
from grampus.domain.workflow import Notebook, Wait
from grampus.ids import content_hash
from grampus.ledger.lineage.calls import contributing_calls, reused_calls
from grampus.ledger.lineage.commands import RecordLineage
from grampus.ledger.lineage.handlers import MAX_READS
from grampus.ledger.lineage.inputs import INPUT, DatasetUses, count_reads, read_inputs
from grampus.ledger.models.queries import read_version
from grampus.ledger.packages.queries import list_resolutions
from grampus.ledger.runs.commands import COMMAND_LIMIT
from grampus.ledger.runs.graph import Graph
from grampus.ledger.runs.queries.queries import RunQueries
from grampus.ledger.runs.queries.windows import find_window, newest_version
from grampus.ledger.succeeded_ticks.upstreams import read_follower_needs

_RUN = """
SELECT r.workflow, r.version, r.created, r.request, o.commit_id, o.branch, o.dirty FROM run r
LEFT JOIN version_origin o ON o.workflow = r.workflow AND o.version = r.version WHERE r.id = ?
"""
_OF_TASK = "run = ?1 AND ({0} = ?2 OR {0} >= ?3 AND {0} < ?4)"
#: The last run of each tick that had succeeded by some time.
_SUCCEEDED = """
SELECT r.id, max(r.seq) FROM run_tick t JOIN run r ON r.id = t.run
WHERE t.workflow = ?1 AND t.tick BETWEEN ?2 AND ?3 AND r.created <= ?4
    AND (r.state = 'SUCCEEDED' OR r.id IN (SELECT run FROM data WHERE name = ?5 AND tick = t.tick))
GROUP BY t.tick ORDER BY t.tick DESC LIMIT ?6
"""
_OF_PERIOD = """
SELECT p.run FROM run_link l JOIN period_run p ON p.name = l.used
WHERE l.run = ? AND l.via = ? AND p.tick BETWEEN l.first AND l.last AND p.state = 'done'
    AND p.run != '' ORDER BY p.tick DESC LIMIT ?
"""
_OF_SAME_ATTEMPT = """
SELECT data FROM lineage_run WHERE (model, version) = (
    SELECT model, version FROM lineage_run JOIN model_version USING (model, version)
    WHERE run = ? AND n = 0 AND origin = ? LIMIT 1
) ORDER BY n
"""


class _Link(NamedTuple):
    run: str
    relation: Relation
    #: The tasks that have contributed. Without any, all of them have.
    tasks: tuple[str, ...] = ()


def trace_next(queries: RunQueries, now: int, model: str = "") -> RecordLineage | None:
    """Returns the command for a version that hasn't been traced, of one model or of any."""
    with queries.database.transaction():
        row = queries.database.one(
            "SELECT model, version, origin FROM lineage_due CROSS JOIN model_version"
            " USING (model, version) WHERE ?1 IN ('', model) ORDER BY version DESC LIMIT 1",
            (model,),
        )
        if row is None:
            return None
        origin = msgspec.json.decode(row[2], type=ModelOrigin)
        runs = trace(queries, origin) or _remembered(queries, origin.run, row[2])
        return RecordLineage(now, row[0], row[1], _fitting(runs))


def _remembered(queries: RunQueries, run: str, origin: bytes) -> tuple[SourceRun, ...]:
    """Returns the runs of another version from the same attempt, whose run has been deleted."""
    rows = queries.database.query(_OF_SAME_ATTEMPT, (run, origin))
    return tuple(msgspec.json.decode(data, type=SourceRun) for (data,) in rows)


def _fitting(runs: tuple[SourceRun, ...]) -> tuple[SourceRun, ...]:
    """Leaves out the farthest runs, then packages and inputs, until the rest fits a command."""
    while len(msgspec.msgpack.encode(runs)) > COMMAND_LIMIT - 1024:
        *rest, last = runs
        if rest:
            runs = tuple(
                replace(each, is_cut=each.is_cut or each.run == last.feeds) for each in rest
            )
        elif last.inputs and not last.packages:
            runs = (replace(last, inputs=(), is_cut=True),)
        else:
            runs = (replace(last, packages=last.packages[: len(last.packages) // 2], is_cut=True),)
    return runs


def trace(queries: RunQueries, origin: ModelOrigin) -> tuple[SourceRun, ...]:
    """Returns the training run and the runs before it, the nearest first, as far as they exist."""
    found: dict[str, SourceRun] = {}
    calls: dict[str, set[int]] = {}
    todo = deque([(_Link(origin.run, "trained", (origin.task,)), "")])
    while todo:
        link, feeds = todo.popleft()
        names = link.tasks if link.tasks and feeds else ("", *link.tasks)
        if known := found.get(link.run):
            if known.is_cut or not known.feeds:
                continue
            # Another way to the same run can add tasks, and the runs before those.
            tasks = link.tasks and (*(task.name for task in known.tasks), *link.tasks)
            link, feeds = _Link(link.run, known.relation, tasks), known.feeds
        earlier = calls.get(link.run, set())
        run = _read_run(queries, link, feeds, "" if feeds else origin.task, names, earlier)
        if run is None or (known and (len(known.tasks), earlier) == (run.count_tasks(), run.calls)):
            continue
        if not known and len(found) == MAX_RUNS:
            found[feeds] = replace(found[feeds], is_cut=True)
            continue
        found[link.run] = run.describe() if feeds else run.describe_training(origin)
        calls[link.run] = run.calls
        todo.extend((before, link.run) for before in run.links())
    return tuple(found.values())


def _read_run(
    queries: RunQueries,
    link: _Link,
    feeds: str,
    trainer: str,
    names: tuple[str, ...],
    calls: set[int],
) -> _Run | None:
    """In a dynamic run, `names` add to the `calls` that are known to have contributed."""
    if (row := queries.database.one(_RUN, (link.run,))) is None:
        return None
    workflow, version, created, request, commit, branch, dirty = row
    if (graph := queries.graph(workflow, version)) is None:
        return None
    source = SourceRun(
        link.run, workflow, version, created, link.relation, feeds, commit or "", branch or "",
        bool(dirty), homes=_find_homes(queries, workflow, version),
    )  # fmt: skip
    tasks = _contributing(graph, link.tasks)
    if graph.is_dynamic:
        calls = calls | contributing_calls(queries.database, link.run, graph, names)
    labels = set(map(graph.label, calls if graph.is_dynamic else tasks))
    datasets = DatasetUses(queries, link.run, labels, trainer)
    return _Run(queries, graph, source, request, tasks, calls, datasets)


def _find_homes(queries: RunQueries, workflow: str, version: int) -> tuple[str, ...]:
    """Returns the homes that make a trial private. Its definition is deleted with its run."""
    view = queries.workflow(workflow, version)
    if view is None or not view.trial:
        return ()
    actions = (task.action for task in view.definition.tasks)
    paths = (each.path for each in actions if isinstance(each, Notebook) and each.path)
    return tuple(sorted({area_of(path) for path in paths if path.startswith(f"{HOME}/")}))


def _contributing(graph: Graph, names: tuple[str, ...]) -> list[int]:
    """Returns these tasks and all that ran before them, the nearest first."""
    named = [graph.index[task] for name in names if (task := name.partition(".")[0]) in graph.index]
    everything = reversed(range(len(graph.tasks)))
    # The calls of a dynamic workflow have no edges.
    tasks = list(dict.fromkeys([*named, *(everything if graph.is_dynamic or not named else ())]))
    seen = set(tasks)
    for index in tasks:
        before = [up for up in graph.upstream[index] if up not in seen]
        seen.update(before)
        tasks += before
    return tasks


class _Run:
    def __init__(
        self,
        queries: RunQueries,
        graph: Graph,
        source: SourceRun,
        request: str,
        tasks: list[int],
        calls: set[int],
        datasets: DatasetUses,
    ) -> None:
        self._queries, self._db, self._graph = queries, queries.database, graph
        self._source, self._request, self._tasks = source, request, tasks
        self._datasets = datasets
        #: The elements that have contributed, if the run is dynamic.
        self.calls = calls

    def count_tasks(self) -> int:
        return len(self._tasks)

    def describe(self) -> SourceRun:
        sql = "SELECT task, model || '@' || version FROM run_model WHERE run = ?"
        applied = self._db.query(sql, (self._source.run,))
        models = dict.fromkeys(model for task, model in applied if task in self._tasks)
        models |= dict.fromkeys(self._read_versions())
        read, wrote = self._datasets.read(), self._datasets.wrote()
        inputs = read_inputs(self._queries, self._source.run)
        longest = max(map(len, (self._tasks, models, read, wrote, inputs)))
        return replace(
            self._source,
            tasks=tuple(map(self._describe_task, self._tasks[:MAX_TASKS])),
            models=tuple(models)[:MAX_TASKS],
            datasets=read[:MAX_TASKS],
            wrote=wrote[-MAX_TASKS:],
            inputs=tuple(inputs[:MAX_TASKS]),
            is_cut=longest > MAX_TASKS or count_reads(self._queries, self._source.run) >= MAX_READS,
        )

    def _read_versions(self) -> list[str]:
        sql = "SELECT source FROM run_read WHERE run = ? AND instr(source, '@')"
        return [source for (source,) in self._db.query(sql, (self._source.run,))]

    def _describe_task(self, index: int) -> SourceTask:
        name = self._graph.tasks[index].name
        sql = "SELECT size, blob, data FROM output WHERE run = ? AND task = ?"
        if (row := self._db.one(sql, (self._source.run, index))) is None:
            return SourceTask(name)
        return SourceTask(name, row[0], row[1] or content_hash(row[2] or b""))

    def describe_training(self, origin: ModelOrigin) -> SourceRun:
        source, task = self._source, origin.task.partition(".")[0]
        pins = [
            f"{pin.name}=={pin.version}" if pin.version else f"{pin.name} {pin.commit}".strip()
            for each in list_resolutions(self._queries, source.workflow, source.version, source.run)
            if task in each.tasks
            for resolution in each.resolutions[:1]
            for pin in resolution.pins
        ]
        image = self._db.value(
            "SELECT image FROM attempt WHERE run = ? AND task = ? AND attempt = ?",
            (source.run, self._graph.find(origin.task), origin.attempt),
        )
        # An attempt reports the digest of its image only when it ends.
        named = self._graph.tasks[self._tasks[0]].image
        return replace(self.describe(), packages=tuple(pins), image=image or named or "")

    def links(self) -> Iterator[_Link]:
        db, run = self._db, self._source.run
        read: dict[str, list[str]] = {}
        for source, task in db.query("SELECT source, task FROM run_read WHERE run = ?", (run,)):
            read.setdefault(source, []).append(task)
        read.pop(INPUT, None)
        for name in self._read_versions():
            del read[name]
            model, _, number = name.partition("@")
            found = read_version(self._queries, model, int(number))
            if found is not None and found.origin is not None:
                read.setdefault(found.origin.run, []).append(found.origin.task)
        for source, tasks in read.items():
            yield _Link(source, "read", tuple(tasks))
        for source, task in self._datasets.writers():
            yield _Link(source, "read", (task,) if task else ())
        for index in self._tasks:
            yield from self._links_of_task(index)
        for (source,) in db.query("SELECT source FROM rerun WHERE run = ?", (run,)):
            if self._graph.is_dynamic:
                for earlier, names in reused_calls(db, run, self.calls).items():
                    yield _Link(earlier, "reused", tuple(names))
            elif reused := list(filter(self._is_reused, self._tasks)):
                yield _Link(source, "reused", tuple(map(self._graph.label, reused)))
        yield from self._starters()

    def _is_reused(self, index: int) -> bool:
        """Returns True if a rerun has taken over any of a task's results, or may have continued
        from its checkpoints."""
        where = f"{_OF_TASK.format('idx')} AND {ReasonCode.REUSED.sql('reason')}"
        sql = f"SELECT 1 FROM task_run WHERE {where} UNION ALL SELECT 1 FROM element WHERE {where}"
        has_results = self._db.one(f"{sql} LIMIT 1", self._key_of(index))
        return bool(has_results or self._graph.tasks[index].checkpoints)

    def _key_of(self, index: int) -> tuple[str, int, int, int]:
        """Returns the values for `_OF_TASK`."""
        return self._source.run, index, element_index(index, 0), element_index(index + 1, 0)

    def _links_of_task(self, index: int) -> Iterator[_Link]:
        task = self._graph.tasks[index]
        for child in self._find_runs("sub_run", "idx", "child", index):
            yield _Link(child, "called")
        if task.cache:
            for source in self._find_runs("attempt", "task", "cached_from", index):
                yield _Link(source, "reused", (task.name,))
        if isinstance(task.action, Wait) and task.action.period:
            awaited = (task.action.after or "").partition("/")[2]
            for (run,) in self._db.query(_OF_PERIOD, (self._source.run, task.name, MAX_RUNS)):
                yield _Link(run, "awaited", (awaited,) if awaited else ())
        elif isinstance(task.action, Wait) and task.action.after:
            yield from self._awaited(index, task.action.after, task.action.tick)

    def _find_runs(self, table: str, key: str, column: str, index: int) -> list[str]:
        """Returns the runs that a column names for a task, or for its contributing elements."""
        sql = f"SELECT {key}, {column} FROM {table} WHERE {_OF_TASK.format(key)}"
        rows = self._db.query(sql, self._key_of(index))
        runs = (run for each, run in rows if not self._graph.is_dynamic or each in self.calls)
        return list(dict.fromkeys(runs))[:MAX_RUNS]

    def _awaited(self, index: int, target: str, moved: str | None) -> Iterator[_Link]:
        run, queries = self._source.run, self._queries
        sql = "SELECT ended FROM task_run WHERE run = ? AND idx = ? AND state = 'SUCCEEDED'"
        ended, window = self._db.value(sql, (run, index)), find_window(queries, run)
        if ended is None or window is None:
            return
        with suppress(TemplateError):
            find = partial(newest_version, queries)
            tick = awaited_tick(target.partition("/")[0], window.end, window.tz, moved, find)
            if tick is not None:
                yield from self._succeeded(target, tick, tick, ended)

    def _starters(self) -> Iterator[_Link]:
        db, source = self._db, self._source
        for (sender,) in db.query("SELECT sender FROM started_run WHERE run = ?", (source.run,)):
            yield _Link(sender, "started")
        row = db.one("SELECT owner, idx, schedule FROM origin WHERE run = ?", (source.run,))
        owner, index, _ = row or ("", 0, "")
        if inputs := owner and self._queries.run_inputs(owner):
            graph = self._queries.graph(*inputs[:2])
            yield _Link(owner, "started", () if graph is None else (graph.task(index).name,))
        if self._request.startswith("after:"):
            name, _, tick = self._request.removeprefix("after:").rpartition(":")
            if schedule := schedules_of(self._graph.workflow).get(name):
                for need in read_follower_needs(self._queries, schedule, int(tick)):
                    yield from self._succeeded(*need, source.created)

    def _succeeded(self, target: str, first: int, last: int, by: int) -> Iterator[_Link]:
        workflow, _, task = target.partition("/")
        for run, _ in self._db.query(_SUCCEEDED, (workflow, first, last, by, target, MAX_RUNS)):
            yield _Link(run, "awaited", (task,) if task else ())
