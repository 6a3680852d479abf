"""Turns the plan of a retry into the changes with which the next round of its run begins."""

from __future__ import annotations

from typing import NamedTuple

from grampus.domain.flow.calls import DRIVER
from grampus.domain.flow.elements import task_index
from grampus.domain.reruns.dags import with_task_names
from grampus.domain.reruns.plan import Plan
from grampus.domain.reruns.selection import Selection
from grampus.domain.run import RunState, TaskState
from grampus.ledger.runs.apply.calls.rewinding import Cut
from grampus.ledger.runs.apply.reruns.drafts import with_drafts
from grampus.ledger.runs.apply.reruns.planning import Rerun, plan_rerun, refusal_for
from grampus.ledger.runs.apply.rows.rerun_rows import read_children
from grampus.ledger.runs.apply.rows.run_rows import RunRow
from grampus.ledger.runs.apply.transaction import RunTransaction
from grampus.ledger.runs.commands import Refusal
from grampus.ledger.runs.dataset_flow.drafts import line_of
from grampus.ledger.runs.graph import Graph


class Round(NamedTuple):
    #: The tasks that wait again, in ascending order, with their present states.
    reset: dict[int, TaskState]
    #: The reset tasks that lose their elements, sub-runs and checkpoints.
    renewed: set[int]
    #: The elements of a graph that run again even if they have succeeded.
    elements: list[int]
    #: Where a dynamic run resumes.
    cut: Cut | None
    #: The sub-runs that paths such as `etl/load` lead into, each with its own selection.
    children: dict[int, tuple[str, Selection]]
    keeps_drafts: bool = False


def plan_round(tx: RunTransaction, row: RunRow, graph: Graph, names: str) -> Round | Refusal:
    """Changes nothing. `names` are the selected tasks, separated by commas."""
    selection = Selection(Selection.parse(names).names, unfinished=True)
    selection = with_task_names(selection, graph.tasks)
    rerun = Rerun(row.id, graph, graph, selection, in_place=True)
    rerun = with_drafts(tx.db, tx.find_graph, rerun, line_of(tx.db, row.id, above=True))
    plan, selection = plan_rerun(tx.db, tx.find_graph, rerun), rerun.selection
    if plan.obstacle is not None:
        return refusal_for(plan.obstacle)
    sql = "SELECT idx, state FROM task_run WHERE run = ? ORDER BY idx"
    states = {index: TaskState(state) for index, state in tx.db.query(sql, (row.id,))}
    children = _selected_children(tx, row.id, graph, selection, plan)
    if graph.is_dynamic:
        if plan.cut is None:
            start_over = f"--from {graph.label(DRIVER)} to start over"
            return Refusal("conflict", f"run {row.id} succeeded. Use --from CALL, or {start_over}")
        calls = (step.earlier for step in plan.steps if step.is_selected)
        cut = Cut(plan.cut, frozenset(filter(None, calls)))
        return Round(states, set(), [], cut, children, rerun.keeps_drafts)
    reset = {index: states[index] for index in states if plan.steps[index].action != "reuse"}
    if not reset and (refusal := refuse_empty_round(tx, row, graph)):
        return refusal
    heads = [index for index in map(graph.find, selection.heads()) if index is not None]
    # A path into a task renews it as well, because its next sub-runs are reruns of the last ones.
    renewed = {index for index in reset if plan.steps[index].starts_over} | (reset.keys() & heads)
    elements = [index for index in heads if index != task_index(index)]
    return Round(reset, renewed, elements, None, children, rerun.keeps_drafts)


def _selected_children(
    tx: RunTransaction, run: str, graph: Graph, selection: Selection, plan: Plan
) -> dict[int, tuple[str, Selection]]:
    return {
        index: (child, inside)
        for step in plan.steps
        if step.action == "continue" and step.is_selected and step.earlier is not None
        for index, child in read_children(tx.db, run, step.earlier).items()
        if (inside := selection.inside(graph.label(index))) is not None and inside.names
    }


def refuse_empty_round(tx: RunTransaction, row: RunRow, graph: Graph) -> Refusal | None:
    """Returns why a round without tasks is refused. It is allowed if users have set the states of
    all tasks that had failed: then the run succeeds."""
    failed = "SELECT idx FROM task_run WHERE run = ? AND state = 'FAILED' ORDER BY idx"
    for (index,) in tx.db.query(failed, (row.id,)) if row.ruled else ():
        if graph.rules.breaks(index, TaskState.FAILED):
            name = graph.tasks[index].name
            text = f"a user has set {name} to FAILED: to run it again, say --from {name}"
            return Refusal("conflict", text)
    if row.ruled and row.state == RunState.FAILED:
        return None
    if (element := tx.db.value(
        "SELECT min(idx) FROM element WHERE run = ? AND state IN ('FAILED', 'TIMED_OUT')", (row.id,)
    )):  # fmt: skip
        name = graph.label(element)
        text = f"run {row.id} succeeded although {name} failed. To rerun it, add --from {name}"
        return Refusal("conflict", text)
    text = f"every task of run {row.id} succeeded: say from which task on, as --from TASK"
    return Refusal("conflict", text)
