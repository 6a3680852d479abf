"""Queries about the tasks of a run, with their attempts."""

from __future__ import annotations

from typing import Any

from msgspec.structs import replace

from grampus.domain.airflow.tasks import operator_of
from grampus.domain.flow.elements import FIRST_ELEMENT, element_index, task_index
from grampus.domain.graph import rules_of, upstream_of
from grampus.domain.run import AttemptState, TaskState, Value
from grampus.domain.training.outcome import Outcome
from grampus.domain.workflow import Shell
from grampus.ledger.runs.graph import Graph
from grampus.ledger.runs.queries.attempt_outcomes import (
    explain_cache,
    explain_cached_map,
    read_outcomes,
)
from grampus.ledger.runs.queries.element_processes import read_sharing
from grampus.ledger.runs.queries.restarts import describe_restarts
from grampus.ledger.runs.queries.sub_runs import read_child
from grampus.ledger.runs.queries.workers.task_workers import read_map_workers
from grampus.ledger.runs.views import (
    AttemptView,
    ElementCounts,
    TaskColumnsView,
    TaskView,
    describe_elements,
)
from grampus.storage.sqlite import Database

_ATTEMPT = """
SELECT a.task, a.attempt,
    CASE WHEN a.ended IS NULL AND s.silent IS NOT NULL THEN 'UNREACHABLE' ELSE a.state END,
    a.session, a.n, s.name, a.started, a.running, a.ended, a.exit,
    a.error, a.stdout, a.stderr, a.lease, CASE WHEN a.ended IS NULL THEN s.silent END
    FROM attempt a JOIN session s ON s.id = a.session
"""
_NO_OUTCOME = Outcome()


def implicit_output(graph: Graph, index: int) -> Value | None:
    """Returns the output of a task that succeeded without a stored output: an empty object for a
    shell task, else None. It is not stored, because most shell tasks have no output."""
    is_shell = isinstance(graph.task(index).action, Shell)
    return Value("json", b"{}", None, 2) if is_shell else None


def read_tasks(db: Database, graph: Graph, run: str, index: int | None = None) -> list[TaskView]:
    """Returns all tasks, or only the one with this index, which may be that of an element of a
    `map`. An element that has never started has no row."""
    if index is not None and graph.is_member(index):
        return read_members(db, graph, run, task_index(index), index)
    which, limit = ("<", FIRST_ELEMENT) if index is None else ("=", index)
    first, end = (0, FIRST_ELEMENT) if index is None else (index, index + 1)
    attempts = _read_attempts(db, graph, run, first, end)
    outputs = {
        found
        for (found,) in db.query(
            f"SELECT task FROM output WHERE run = ? AND task {which} ?", (run, limit)
        )
    }
    table = "task_run" if index is None or index < FIRST_ELEMENT else "element"
    rows = db.query(
        f"SELECT idx, state, reason, due, started, ended, failures FROM {table}"
        f" WHERE run = ? AND idx {which} ? ORDER BY idx",
        (run, limit),
    )
    return [
        _task_view(db, run, graph, row, tuple(attempts.get(row[0], ())), row[0] in outputs)
        for row in rows
    ]


def read_members(
    db: Database, graph: Graph, run: str, task: int, only: int | None = None
) -> list[TaskView]:
    """Returns the members of a gang from 1 on, or `only` the one with this index. Each is shown as
    a task that has the state of the gang, and its own attempts."""
    first, end = element_index(task, 1), element_index(task, graph.tasks[task].nodes)
    if only is not None:
        first, end = only, only + 1
    attempts = _read_attempts(db, graph, run, first, end)
    return [
        replace(
            gang, name=graph.label(index), index=index, attempts=tuple(attempts.get(index, ())),
            output=False, members=(),
        )
        for gang in read_tasks(db, graph, run, task)
        for index in range(first, end)
    ]  # fmt: skip


def _read_attempts(
    db: Database, graph: Graph, run: str, first: int, end: int, since: int = 0
) -> dict[int, list[AttemptView]]:
    """Returns the attempts from number `since` on, of the indexes `first` to before `end`."""
    outcomes, attempts = read_outcomes(db, run, first, end), dict[int, list[AttemptView]]()
    for row in db.query(
        f"{_ATTEMPT} WHERE a.run = ? AND a.task >= ? AND a.task < ? AND a.attempt >= ?"
        " ORDER BY a.task, a.attempt",
        (run, first, end, since),
    ):
        view = _attempt_view(graph.label(row[0]), row, outcomes.get(row[:2], _NO_OUTCOME))
        attempts.setdefault(row[0], []).append(view)
    return attempts


def read_attempts_downward(
    db: Database, graph: Graph, run: str, first: tuple[int, int], limit: int
) -> list[tuple[int, AttemptView]]:
    rows = db.query(
        f"{_ATTEMPT} WHERE a.run = ? AND (a.task, a.attempt) <= (?, ?)"
        " ORDER BY a.task DESC, a.attempt DESC LIMIT ?",
        (run, *first, limit),
    )
    return [(row[0], _attempt_view(graph.label(row[0]), row, _NO_OUTCOME)) for row in rows]


def _newest_members(
    db: Database, graph: Graph, run: str, task: int, own: AttemptView
) -> tuple[AttemptView, ...]:
    first, end = element_index(task, 0), element_index(task + 1, 0)
    others = _read_attempts(db, graph, run, first, end, own.attempt).values()
    return (replace(own, task=f"{own.task}.0"), *(attempts[0] for attempts in others))


def _task_view(
    db: Database,
    run: str,
    graph: Graph,
    row: tuple[Any, ...],
    attempts: tuple[AttemptView, ...],
    has_output: bool,
) -> TaskView:
    index, state, reason, due, started, ended, failures = row
    task = graph.task(index)
    counts = None
    if index in graph.maps:
        counts = db.one(
            "SELECT total, done, failed, open, places FROM map WHERE run = ? AND idx = ?",
            (run, index),
        )
        if counts is not None and state == TaskState.RUNNING:
            reason = describe_elements(ElementCounts(*counts))
    if task.cache and state == TaskState.SUCCEEDED and not reason:
        explain = explain_cached_map if index in graph.maps else explain_cache
        reason = explain(db, run, index)
    # Crashes of an endpoint count against no limit.
    tries = 0 if index in graph.endpoints else failures
    is_try = state in (TaskState.RUNNING, TaskState.SUCCEEDED) and index not in graph.maps
    # A driver's retries only follow kills, so showing them would promise too much.
    allowed = max(tries + is_try, 1) if task.dynamic == "driver" else task.retry.max + 1
    return TaskView(
        name=graph.label(index), index=index, kind=str(task.action.__struct_config__.tag),
        after=upstream_of(task, graph.index), state=TaskState(state), reason=reason, due=due,
        started=started, ended=ended, max_attempts=allowed, tries=tries + is_try,
        attempts=attempts, output=has_output,
        elements=None if counts is None else ElementCounts(*counts),
        workers=read_map_workers(db, run, index, has_failed=state == TaskState.FAILED)
        if counts else (),
        sharing=read_sharing(db, run, index) if counts and task.reuse == "run" else (),
        restarted=describe_restarts(db, run, graph, index, attempts),
        sub_run=read_child(db, run, index) if task_index(index) in graph.starts else "",
        optional=task.optional, cleanup=task.cleanup or "", rules=rules_of(task),
        task_group=task.task_group, operator=operator_of(task),
        members=_newest_members(db, graph, run, index, attempts[-1])
        if attempts and index in graph.gangs else (),
    )  # fmt: skip


def read_task_columns(db: Database, run: str) -> TaskColumnsView | None:
    """Returns the tasks of the run without their attempts, or None if there is no such run."""
    version = db.value("SELECT version FROM run WHERE id = ?", (run,))
    rows = db.query(
        "SELECT state, started, ended, failures + (state IN ('RUNNING', 'SUCCEEDED')), attempt"
        " FROM task_run WHERE run = ? ORDER BY idx",
        (run,),
    )
    if version is None or not rows:
        return None
    states, started, ended, tries, attempts = zip(*rows, strict=True)
    return TaskColumnsView(
        version=version, states=states, started=started, ended=ended, tries=tries,
        attempts=attempts,
    )  # fmt: skip


def _attempt_view(name: str, row: tuple[Any, ...], outcome: Outcome) -> AttemptView:
    return AttemptView(
        task=name, attempt=row[1], state=AttemptState(row[2]), session=row[3], n=row[4],
        worker=row[5], started=row[6], running=row[7], ended=row[8], exit=row[9], error=row[10],
        stdout=row[11], stderr=row[12], lease=row[13], unreachable=row[14], outcome=outcome,
    )  # fmt: skip
