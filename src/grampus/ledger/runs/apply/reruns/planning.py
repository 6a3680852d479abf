"""Reads an earlier run for the planner. Previews and `apply` both plan through this module."""

from __future__ import annotations

from functools import lru_cache
from typing import NamedTuple

import msgspec

from grampus.domain.flow.elements import element_name, task_index
from grampus.domain.flow.reused_results import changed_params
from grampus.domain.flow.rules import TaskEnd
from grampus.domain.reruns.dags import with_task_names
from grampus.domain.reruns.dynamic import (
    EarlierHistory,
    RecordedCall,
    find_stale_call,
    plan_dynamic,
)
from grampus.domain.reruns.graphs import EarlierGraph, Outcome, plan_graph
from grampus.domain.reruns.matching import Matches, match_tasks
from grampus.domain.reruns.plan import Obstacle, Plan, describe_cancelled
from grampus.domain.reruns.selection import Selection
from grampus.domain.run import FINAL_RUN, RunState, TaskState
from grampus.ledger.runs.apply.expired_inputs import read_expired
from grampus.ledger.runs.apply.flow import BY_EDIT, BY_HAND, BY_RULE
from grampus.ledger.runs.apply.rows.booking_rows import read_checkpoints
from grampus.ledger.runs.apply.rows.param_readers import find_readers
from grampus.ledger.runs.commands import Refusal
from grampus.ledger.runs.dataset_flow.ordering import (
    FindGraph,
    Ordering,
    plan_ordering,
    read_ordering,
)
from grampus.ledger.runs.graph import Graph
from grampus.storage.sqlite import Database

#: The tasks and elements in whose sub-run something has succeeded.
_ADVANCED_SUB_RUNS = """
SELECT idx FROM sub_run s WHERE run = ? AND (
    EXISTS (SELECT 1 FROM task_run WHERE run = s.child AND state = 'SUCCEEDED')
    OR EXISTS (SELECT 1 FROM element WHERE run = s.child AND state = 'SUCCEEDED')
)
"""


class Rerun(NamedTuple):
    """The earlier run with its graph, and what the new run is to be."""

    source: str
    before: Graph
    graph: Graph
    selection: Selection
    #: The params of the new run as JSON, or None if they stay the same.
    params: bytes | None = None
    #: It is a new round of the same run.
    in_place: bool = False
    #: It continues from the drafts of the earlier run.
    keeps_drafts: bool = False
    #: Why it can't, and the names that this has added to the selection.
    why_dropped: str = ""
    repeated: frozenset[str] = frozenset()


def ordering_of(db: Database, find_graph: FindGraph, rerun: Rerun) -> Ordering | None:
    if rerun.in_place and (own := read_ordering(db, rerun.graph, rerun.source)):
        return own
    return plan_ordering(db, find_graph, rerun.graph)


def plan_rerun(db: Database, find_graph: FindGraph, rerun: Rerun) -> Plan:
    """Changes nothing. The earlier run must exist."""
    source, before, graph, selection, _, in_place, *_ = rerun
    state = db.value("SELECT state FROM run WHERE id = ?", (source,))
    if state not in FINAL_RUN and (selection.unfinished or before.is_dynamic):
        text = f"run {source} is still {state}. Wait until it ends, or cancel it"
        return Plan(obstacle=Obstacle(text))
    if in_place and state == RunState.CANCELLED:
        return Plan(obstacle=Obstacle(describe_cancelled(source, ",".join(selection.names))))
    if (before.is_dynamic, before.is_airflow) != (graph.is_dynamic, graph.is_airflow):
        text = (
            f"{graph.workflow.name} has become another kind of workflow, so it can't reuse results"
        )
        return Plan(obstacle=Obstacle(f"{text}. Start over: grampus run start --like {source}"))
    selection = with_task_names(selection, graph.tasks)
    changed = read_changed_params(db, rerun)
    readers = find_readers(db, source) if changed else frozenset[int]()
    if graph.is_dynamic:
        history = read_history(db, source)._replace(in_place=in_place)
        plan = plan_dynamic(history, graph.tasks, selection)
        if plan.obstacle is None and not selection.keeps_results:
            names = {before.tasks[index].name for index in readers}
            plan = plan._replace(obstacle=find_stale_call(plan, source, names, changed))
    else:
        earlier = EarlierGraph(
            source,
            before.tasks,
            _read_outcomes(db, source),
            changed,
            in_place,
            readers,
        )
        ordering = ordering_of(db, find_graph, rerun)
        rules = graph.rules if ordering is None else ordering.rerun_rules
        matches = _matches(before, graph)
        plan = plan_graph(earlier, graph.tasks, rules, matches, selection)
    if plan.obstacle is not None and plan.obstacle.is_unknown_name:
        text = f"{f'run {source}' if in_place else graph.workflow.name} {plan.obstacle.text}"
        return Plan(obstacle=plan.obstacle._replace(text=text))
    return plan


def refusal_for(obstacle: Obstacle, prefix: str = "") -> Refusal:
    """`prefix` is the path of a sub-run."""
    code = "not-found" if obstacle.is_unknown_name else "conflict"
    return Refusal(code, obstacle.message(prefix))


@lru_cache(maxsize=8)
def _matches(before: Graph, graph: Graph) -> Matches:
    """All runs of a backfill compare the same few versions."""
    if before is graph:
        return Matches({index: index for index in range(len(graph.tasks))}, set(), {})
    return match_tasks(before.tasks, graph.tasks, graph.rules)


def read_changed_params(db: Database, rerun: Rerun) -> list[str]:
    if rerun.params is None:
        return []
    old = db.value("SELECT params FROM run WHERE id = ?", (rerun.source,))
    return changed_params(msgspec.json.decode(old), msgspec.json.decode(rerun.params))


def _read_outcomes(db: Database, run: str) -> list[Outcome]:
    results, files = (set(map(task_index, each)) for each in read_expired(db, run))
    saved = set(map(task_index, read_checkpoints(db, run)))
    advanced = {task_index(index) for (index,) in db.query(_ADVANCED_SUB_RUNS, (run,))}
    rows = db.query(
        "SELECT t.idx, t.state, t.started IS NOT NULL, t.mark, coalesce(m.total, 0), m.done"
        " FROM task_run t LEFT JOIN map m ON m.run = t.run AND m.idx = t.idx"
        " WHERE t.run = ? ORDER BY t.idx",
        (run,),
    )
    return [
        Outcome(
            TaskEnd(TaskState(state), bool(started)), mark == BY_RULE, mark in (BY_HAND, BY_EDIT),
            mark == BY_EDIT, elements, index in results, index in files, index in saved,
            bool(done) or index in advanced,
        )
        for index, state, started, mark, elements, done in rows
    ]  # fmt: skip


def read_history(db: Database, run: str) -> EarlierHistory:
    """Returns the calls of a dynamic run that has ended, in the order in which it made them."""
    state, cut = db.one(
        "SELECT state, cut FROM run LEFT JOIN call_history h ON h.run = id WHERE id = ?", (run,)
    )
    expired, _ = read_expired(db, run)
    saved = read_checkpoints(db, run)
    calls = []
    for task, element, stored, is_cancelled, made_after, end_order in db.query(
        "SELECT c.task, c.idx, e.state, c.cancelled, c.made_after, coalesce(c.end_order, ?2)"
        " FROM call c LEFT JOIN element e ON e.run = c.run AND e.idx = c.idx"
        " WHERE c.run = ?1 ORDER BY c.number",
        (run, cut or 0),
    ):
        ended = stored or (TaskState.CANCELLED if is_cancelled else TaskState.SUCCEEDED)
        is_gone = element is not None and (stored is None or element in expired)
        name = element_name(task, element or 0)
        calls.append(
            RecordedCall(
                name, task, element, ended, made_after, end_order, is_gone, element in saved
            )
        )
    return EarlierHistory(run, calls, None if state == RunState.SUCCEEDED else cut)
