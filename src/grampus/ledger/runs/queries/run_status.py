"""Reads the status of a run, which explanations are derived from.

The result is limited in size. It contains at most MAX_TASKS tasks, those with live attempts first;
`tasks_left` counts the other unfinished ones. For a finished run it contains the failed tasks, and
those that rules have skipped. Call it within one transaction, so that the result is consistent.
"""

from __future__ import annotations

from collections.abc import Iterable, Iterator
from functools import partial
from typing import Any

import msgspec
from msgspec import Struct

from grampus.domain.airflow.tasks import operator_of
from grampus.domain.definition.polling import describe_wait
from grampus.domain.flow.calls import DRIVER
from grampus.domain.flow.elements import FIRST_ELEMENT, element_index, element_number, task_index
from grampus.domain.run import FINAL_RUN, FINAL_TASK, AttemptState, RunState, TaskState
from grampus.domain.training.gangs import declared_lease
from grampus.domain.workflow import Approve, Wait
from grampus.ledger.runs.airflow_rows import read_element
from grampus.ledger.runs.airflow_waits import current_task, pool_claims, waiting_reason
from grampus.ledger.runs.dataset_flow.ordering import graph_of_run
from grampus.ledger.runs.dataset_flow.rivals import find_rival
from grampus.ledger.runs.dataset_flow.turns import Turns
from grampus.ledger.runs.dataset_rows import scheduler_claims
from grampus.ledger.runs.graph import Graph
from grampus.ledger.runs.graph_cache import GraphCache
from grampus.ledger.runs.queries.flow_status import read_flow_status
from grampus.ledger.runs.queries.gate import find_active, read_gate, schedule_of_alone
from grampus.ledger.runs.queries.parking import read_parking
from grampus.ledger.runs.queries.sub_runs import read_sub_run
from grampus.ledger.runs.run_status import (
    Health,
    LastAttempt,
    Occupant,
    RivalStatus,
    RunStatus,
    TaskStatus,
    Upstream,
)
from grampus.ledger.runs.views import ElementCounts, RunView
from grampus.storage.sqlite import Database

MAX_TASKS = 50
MAX_UPSTREAM = 20
MAX_LIVE_ATTEMPTS = 200
MAX_ACTIVE_RUNS = 10


def read_run_status(db: Database, graphs: GraphCache, view: RunView, task: str | None) -> RunStatus:
    """Reads the status of a run; with `task`, only of that task."""
    graph = graphs.get(db, view.workflow, view.version)
    assert graph is not None
    tasks, left = _tasks(db, graphs, graph, view, task)
    queued = db.value(
        "SELECT count(*) FROM run WHERE workflow = ? AND state = 'QUEUED'"
        " AND (priority > ? OR (priority = ? AND seq < ?))",
        (view.workflow, view.priority, view.priority, view.seq),
    )
    expires, alone = db.one("SELECT expires, alone FROM run WHERE id = ?", (view.id,))
    schedule = schedule_of_alone(db, view.id, alone)
    return RunStatus(
        run=view, tasks=tasks, tasks_left=left, occupants=_occupants(db, graphs),
        gate=read_gate(db, graphs, view.workflow, schedule), alone=bool(alone),
        active=tuple(find_active(db, view.workflow, schedule, MAX_ACTIVE_RUNS, alone=bool(alone))),
        queued_before=queued if view.state == RunState.QUEUED else 0, expires=expires,
        event=_event(db, view),
    )  # fmt: skip


class Submission(Struct):
    """Fields of the event `run.submitted`."""

    by: str = ""
    event: int | None = None
    topic: str = ""


def read_submission(db: Database, run: str) -> Submission:
    """Returns the user or the published event that started the run."""
    data = db.value(
        "SELECT data FROM event WHERE run = ? AND kind = 'run.submitted' ORDER BY revision LIMIT 1",
        (run,),
    )
    return Submission() if data is None else msgspec.json.decode(data, type=Submission)


def _event(db: Database, view: RunView) -> tuple[int, str] | None:
    origin = read_submission(db, view.id)
    return None if origin.event is None else (origin.event, origin.topic)


_TASKS = """
SELECT idx, state, reason, attempt, due, started, ended, waits FROM task_run WHERE run = ?
"""
_ELEMENTS = """
SELECT idx, state, reason, attempt, due, started, ended, 0 FROM element WHERE run = ?
"""
#: The member for which a gang waits most likely.
_LIVE_MEMBER = """
SELECT a.attempt, a.state, a.session, a.n, s.name, a.started, a.running
FROM attempt a INDEXED BY attempt_live JOIN session s ON s.id = a.session
WHERE a.ended IS NULL AND a.run = ? AND (a.task = ? OR a.task >= ? AND a.task < ?)
ORDER BY s.silent IS NULL, a.state != 'STARTING', a.task LIMIT 1
"""
_FAILED = " AND state IN ('FAILED', 'TIMED_OUT') ORDER BY ended, idx LIMIT ?"
#: SQL condition that also selects tasks whose states were set by rules or users.
_DECIDED = """
 AND (state IN ('FAILED', 'TIMED_OUT') OR mark != '')
 ORDER BY state NOT IN ('FAILED', 'TIMED_OUT'), ended, idx LIMIT ?
"""
_UNFINISHED = """
 AND state IN ('RUNNING', 'RETRYING', 'READY', 'WAITING') ORDER BY CASE state WHEN 'RUNNING' THEN 0
 WHEN 'RETRYING' THEN 1 WHEN 'READY' THEN 2 ELSE 3 END, idx LIMIT ?
"""


def _tasks(
    db: Database, graphs: GraphCache, graph: Graph, view: RunView, task: str | None
) -> tuple[tuple[TaskStatus, ...], int]:
    """Returns the tasks to show, and the number of unfinished tasks that are left out."""
    if task is not None:
        index = graph.find(task)
        assert index is not None
        index = task_index(index) if graph.is_member(index) else index
        sql = _TASKS if index < FIRST_ELEMENT else _ELEMENTS
        rows = db.query(sql + " AND idx = ?", (view.id, index))
        rows = list(_with_waiting_elements(db, graph, view.id, rows))
        return tuple(_read_task(db, graphs, graph, view, row) for row in rows), 0
    if graph.is_dynamic:
        chosen = _FAILED if view.state in FINAL_RUN else _UNFINISHED
        rows = db.query(_TASKS + " AND idx = ?" + chosen, (view.id, DRIVER, 1))
        calls = db.query(_ELEMENTS + chosen, (view.id, MAX_TASKS - 1))
        unfinished = db.value("SELECT sum(open) FROM map WHERE run = ?", (view.id,)) or 0
        found = tuple(_read_task(db, graphs, graph, view, row) for row in (*rows, *calls))
        return found, max(unfinished - len(calls), 0)
    if view.state in FINAL_RUN:
        rows = db.query(_TASKS + (_DECIDED if graph.is_ruled else _FAILED), (view.id, MAX_TASKS))
        return tuple(_read_task(db, graphs, graph, view, row) for row in rows), 0
    rows = db.query(_TASKS + _UNFINISHED, (view.id, MAX_TASKS))
    unfinished = db.value(
        "SELECT count(*) FROM task_run WHERE run = ?"
        " AND state IN ('RUNNING', 'RETRYING', 'READY', 'WAITING')",
        (view.id,),
    )
    shown = _with_waiting_elements(db, graph, view.id, rows)
    return tuple(_read_task(db, graphs, graph, view, row) for row in shown), unfinished - len(rows)


def _with_waiting_elements(
    db: Database, graph: Graph, run: str, rows: Iterable[Any]
) -> Iterator[Any]:
    """Yields the rows of tasks. A `map` whose elements wait for a condition, a pool or room, or
    of which none runs, is followed by the first element that waits, because the task's counts do
    not show the reason."""
    for row in rows:
        yield row
        index, task = row[0], graph.task(row[0])
        claims = task.claims + scheduler_claims(db, graph, run, index)
        may_wait = claims or task.writes or task.poll or task.airflow or graph.needs_of(index)
        is_grouped = index in graph.group_upstream
        if index in graph.maps and (
            may_wait or is_grouped or isinstance(task.action, Wait) or _is_idle(db, run, index)
        ):
            yield from db.query(
                _ELEMENTS + " AND idx >= ? AND idx < ?"
                " AND state IN ('WAITING', 'READY', 'RETRYING') ORDER BY idx LIMIT 1",
                (run, element_index(index, 0), element_index(index + 1, 0)),
            )


def _read_rival(
    db: Database, graphs: GraphCache, graph: Graph, run: str, index: int
) -> RivalStatus | None:
    if (rival := find_rival(db, run, graph, index)) is None:
        return None
    theirs = graphs.get(db, *db.one("SELECT workflow, version FROM run WHERE id = ?", (rival.run,)))
    assert theirs is not None
    task = f"{rival.run}/{theirs.label(rival.idx)}"
    return RivalStatus(rival.cause, rival.dataset, rival.partition, task)


def _is_idle(db: Database, run: str, index: int) -> bool:
    """Returns True if no element of the `map` has a live attempt."""
    return not db.one(
        "SELECT 1 FROM attempt INDEXED BY attempt_live"
        " WHERE ended IS NULL AND run = ? AND task >= ? AND task < ? LIMIT 1",
        (run, element_index(index, 0), element_index(index + 1, 0)),
    )


def _read_task(
    db: Database,
    graphs: GraphCache,
    graph: Graph,
    view: RunView,
    row: tuple[int, str, str, int, int, int, int, int],
) -> TaskStatus:
    """Returns the status of the task of a row of `task_run`."""
    index, state, reason, attempt, due, started, ended, waits = row
    task = current_task(db, graph, view.id, index)
    upstream: list[Upstream] = []
    if state == TaskState.WAITING and index < FIRST_ELEMENT:
        for up in graph_of_run(db, graph, view.id).upstream[index]:
            up_state = db.value(
                "SELECT state FROM task_run WHERE run = ? AND idx = ?", (view.id, up)
            )
            if up_state not in FINAL_TASK:
                upstream.append(Upstream(graph.tasks[up].name, TaskState(up_state)))
                if len(upstream) == MAX_UPSTREAM:
                    break
    elif state == TaskState.WAITING:
        upstream = _unfinished_in_group(db, graph, view.id, index)
        upstream, waits = upstream[:MAX_UPSTREAM], len(upstream)
    row_of_last = db.one(
        "SELECT a.attempt, a.state, a.session, a.n, s.name, a.started, a.running FROM attempt a"
        " JOIN session s ON s.id = a.session WHERE a.run = ? AND a.task = ? AND a.attempt = ?",
        (view.id, index, attempt),
    )
    if index in graph.gangs and state == TaskState.RUNNING:
        row_of_last = db.one(
            _LIVE_MEMBER, (view.id, index, element_index(index, 0), element_index(index + 1, 0))
        )
    last = None
    if row_of_last is not None:
        number, last_state, session, n, worker, began, running = row_of_last
        health = _read_health(db, session, n) if index in graph.endpoints else None
        last = LastAttempt(
            number, AttemptState(last_state), session, n, worker, began, running, health
        )
    waits_for = ""
    if state == TaskState.WAITING and task_index(index) in graph.decided:
        waiting = db.one(
            "SELECT due, reason FROM work WHERE run = ? AND idx = ? AND kind = 'wait'",
            (view.id, index),
        )
        if waiting is not None:
            due, waits_for = waiting[0], waiting[1] or describe_wait(task)
    return TaskStatus(
        name=graph.label(index), index=index, state=TaskState(state), reason=reason,
        attempt=attempt + 1, due=due, started=started, ended=ended, group=task.group,
        slots=task.slots,
        priority=view.priority + task.priority, timeout=task.timeout, grace=task.grace,
        lease=declared_lease(task), upstream=tuple(upstream), waits=waits,
        last=last,
        endpoint=graph.endpoints.get(index),
        spark=task.spark,
        notebook=task_index(index) in graph.notebooks,
        environment=graph.environment_of(index, view.id),
        secrets=bool(graph.secrets_of(index).names),
        elements=_read_counts(db, view.id, index) if index in graph.maps else None,
        definitions=graph.definitions_of(index),
        gives_up=db.value("SELECT due FROM look WHERE run = ? AND idx = ?", (view.id, index))
        if graph.is_looking(index)
        else None,
        sub_run=read_sub_run(db, graphs, view.id, index)
        if task_index(index) in graph.starts
        else None,
        waits_for=waits_for,
        handed_over=waiting_reason(db, graph, view.id, index),
        is_waiter=task.airflow is not None and not task.slots,
        approve=task.action if isinstance(task.action, Approve) else None,
        flow=read_flow_status(db, graph, view, index, TaskState(state)),
        claims=task.claims + scheduler_claims(db, graph, view.id, index),
        call=_describe_call(db, view.id, index) if graph.is_dynamic else "",
        parking=read_parking(db, view.id) if graph.is_dynamic and index == DRIVER else None,
        turns=tuple(Turns(db, partial(graphs.get, db)).blockers(view.id, graph, index)),
        rival=_read_rival(db, graphs, graph, view.id, index),
        is_uncalled=graph.is_dynamic and index in graph.maps and state == TaskState.WAITING,
    )  # fmt: skip


def _unfinished_in_group(db: Database, graph: Graph, run: str, element: int) -> list[Upstream]:
    """Returns the elements that an element in a mapped task group waits for."""
    found = []
    for up in sorted(graph.group_upstream.get(task_index(element), ())):
        before = element_index(up, element_number(element) or 0)
        each = read_element(db, run, before)
        if each.state not in FINAL_TASK:
            state = TaskState(each.state) if each.idx == before else TaskState.WAITING
            found.append(Upstream(graph.label(before), state))
    return found


def _describe_call(db: Database, run: str, index: int) -> str:
    row = db.one("SELECT line, task, preview FROM call WHERE run = ? AND idx = ?", (run, index))
    return "" if row is None else "{} called {}({})".format(*row)


def _read_counts(db: Database, run: str, index: int) -> ElementCounts | None:
    row = db.one(
        "SELECT total, done, failed, open, places FROM map WHERE run = ? AND idx = ?", (run, index)
    )
    return None if row is None else ElementCounts(*row)


def _read_health(db: Database, session: int, n: int) -> Health | None:
    """Returns what the worker has reported about an endpoint, or None."""
    row = db.one(
        "SELECT ready, has_answered, reason, since FROM endpoint WHERE session = ? AND n = ?",
        (session, n),
    )
    return None if row is None else Health(bool(row[0]), bool(row[1]), row[2], row[3])


def _occupants(db: Database, graphs: GraphCache) -> tuple[Occupant, ...]:
    """Returns the live attempts of all runs. Endpoints come last, because they use no slot."""
    found = []
    for session, n, run, index, attempt, slots, started, workflow, version in db.query(
        "SELECT a.session, a.n, a.run, a.task, a.attempt, a.slots, a.started, r.workflow, r.version"
        " FROM attempt a JOIN run r ON r.id = a.run"
        " WHERE a.ended IS NULL ORDER BY a.slots = 0, a.session, a.n LIMIT ?",
        (MAX_LIVE_ATTEMPTS,),
    ):
        graph = graphs.get(db, workflow, version)
        assert graph is not None
        claims = pool_claims(db, graph, run, index) + scheduler_claims(db, graph, run, index)
        pools = tuple(claim.pool for claim in claims)
        label, operator = graph.label(index), operator_of(graph.task(index))
        found.append(Occupant(session, n, run, label, attempt, slots, started, pools, operator))
    return tuple(found)
