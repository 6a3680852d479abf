"""Turns the plan of a rerun into the `Part` with which `create_run` begins."""

from __future__ import annotations

from grampus.domain.reruns.selection import Selection
from grampus.ledger.apply_versions import READ_PARAMS_VERSION
from grampus.ledger.runs.apply.datasets.publishing import (
    take_over_drafts,
    warn_of_replaced,
)
from grampus.ledger.runs.apply.reruns.drafts import with_drafts
from grampus.ledger.runs.apply.reruns.offers import offer_calls
from grampus.ledger.runs.apply.reruns.planning import (
    Rerun,
    plan_rerun,
    read_changed_params,
    refusal_for,
)
from grampus.ledger.runs.apply.reruns.reused_tasks import reuse_tasks
from grampus.ledger.runs.apply.rows.rerun_rows import path_of
from grampus.ledger.runs.apply.rows.run_rows import read_run
from grampus.ledger.runs.apply.rows.warning_rows import add_warning
from grampus.ledger.runs.apply.runs import Part
from grampus.ledger.runs.apply.transaction import RunTransaction
from grampus.ledger.runs.commands import Refusal
from grampus.ledger.runs.dataset_flow.drafts import line_of
from grampus.ledger.runs.dataset_rows import trial_of
from grampus.ledger.runs.graph import Graph
from grampus.ledger.runs.previous_release.unseen_params import describe_unseen_params


def prepare_rerun(
    tx: RunTransaction,
    at: int,
    run: str,
    source: str,
    graph: Graph,
    selection: Selection,
    params: bytes,
    prefix: str = "",
    outer: str | None = None,
) -> Part | Refusal:
    """Plans the new `run`, and changes nothing yet. `prefix` is the path of a sub-run. `outer` is
    the line of its parent or of its own trial, if it has one."""
    row = read_run(tx, source)
    if row is None:
        return Refusal("not-found", f"there is no run {source}")
    if row.workflow != graph.workflow.name:
        text = f"run {source} is one of {row.workflow}, not of {graph.workflow.name}"
        return Refusal("conflict", text)
    rerun = Rerun(source, tx.graph(row.workflow, row.version), graph, selection, params)
    outer = trial_of(tx.db, source) if outer is None else outer
    rerun = with_drafts(tx.db, tx.find_graph, rerun, outer)
    plan = plan_rerun(tx.db, tx.find_graph, rerun)
    if plan.obstacle is not None:
        return refusal_for(plan.obstacle, prefix)

    def take_over() -> None:
        tx.db.execute("INSERT INTO rerun VALUES (?, ?, ?)", (run, source, rerun.selection.text()))
        if rerun.keeps_drafts:
            take_over_drafts(tx, run, source)
        elif rerun.why_dropped and trial_of(tx.db, run) == trial_of(tx.db, source):
            warn_of_replaced(tx, run, source)
        if graph.is_dynamic:
            offer_calls(tx.db, run, rerun, plan)
        else:
            reuse_tasks(tx, at, run, rerun, plan)
        if tx.version < READ_PARAMS_VERSION:
            changed = read_changed_params(tx.db, rerun)
            if text := describe_unseen_params(graph, plan, source, changed):
                add_warning(tx, run, text)

    running = (step.name for step in plan.steps if step.action in ("run", "continue"))
    return Part(",".join(selection.names) or next(running, graph.tasks[0].name), source, take_over)


def prepare_child(
    tx: RunTransaction, at: int, owner: tuple[str, int], run: str, graph: Graph, params: bytes
) -> Part | Refusal | None:
    """Plans the sub-run of a task or element. Returns None if it starts from the beginning."""
    sql = "SELECT source, selection FROM rerun_child WHERE run = ? AND idx = ? AND selection != ''"
    if (link := tx.db.one(sql, owner)) is None:
        return None
    parent = read_run(tx, owner[0])
    assert parent is not None
    path = path_of(tx, parent.id) + tx.graph(parent.workflow, parent.version).label(owner[1])
    if read_run(tx, link[0]) is None:
        text = f"its earlier run {link[0]} was deleted. To start it over, add --from {path}"
        return Refusal("not-found", text)
    selection = Selection.parse(link[1])
    outer = line_of(tx.db, parent.id)
    return prepare_rerun(tx, at, run, link[0], graph, selection, params, f"{path}/", outer)
