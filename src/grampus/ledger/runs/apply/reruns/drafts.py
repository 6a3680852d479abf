"""Decides whether a rerun continues from an atomic run's drafts, or repeats its writers."""

from __future__ import annotations

from dataclasses import replace

from grampus.domain.flow.calls import DRIVER
from grampus.domain.flow.elements import element_index
from grampus.domain.reruns.plan import Plan, Step
from grampus.domain.reruns.selection import Selection
from grampus.domain.run import RunState
from grampus.ledger.runs.apply.flow import BY_EDIT, BY_HAND
from grampus.ledger.runs.apply.reruns.planning import Rerun, ordering_of, plan_rerun
from grampus.ledger.runs.apply.rows.rerun_rows import read_children
from grampus.ledger.runs.dataset_flow.drafts import find_conflict, read_drafts
from grampus.ledger.runs.dataset_flow.inputs import has_later_element
from grampus.ledger.runs.dataset_flow.ordering import FindGraph, Ordering
from grampus.ledger.runs.dataset_rows import outer_line
from grampus.ledger.runs.gate import run_limit
from grampus.ledger.runs.queries.gate import active_runs
from grampus.storage.sqlite import Database

#: With more failed sub-runs behind one task, the writers are repeated without looking at each.
_MAX_SUB_RUNS = 20
_FIRST_UNFINISHED = """
SELECT min(idx) FROM element WHERE run = ? AND idx >= ? AND idx < ? AND state != 'SUCCEEDED'
"""
_PENDING = "SELECT idx, name FROM dataset_left WHERE run = ? AND draft NOT IN ('', ?)"


def with_drafts(db: Database, find_graph: FindGraph, rerun: Rerun, outer: str) -> Rerun:
    """Returns the rerun as it has to be. `outer` is the line that it will publish to."""
    if not (rerun.before.has_datasets or rerun.before.starts):
        return rerun
    if not (read_drafts(db, rerun.source) or db.one(_PENDING, (rerun.source, outer))):
        return rerun
    if (ordering := ordering_of(db, find_graph, rerun)) is None:
        return rerun
    why = _why_unusable(db, rerun, ordering, outer)
    if not why and _disturbs_drafts(db, find_graph, rerun, outer):
        why = "a writer runs again"
    if not why:
        return rerun._replace(keeps_drafts=True)
    names = _find_repeated(db, rerun, ordering, plan_rerun(db, find_graph, rerun), outer)
    added = [name for name in dict.fromkeys(names) if not rerun.selection.has(name)]
    selection = replace(rerun.selection, names=(*rerun.selection.names, *added))
    return rerun._replace(selection=selection, why_dropped=why, repeated=frozenset(added))


def _why_unusable(db: Database, rerun: Rerun, ordering: Ordering, outer: str) -> str:
    if not (drafts := read_drafts(db, rerun.source)):
        return "the run no longer has them"
    if not rerun.graph.workflow.atomic:
        return "the workflow is no longer atomic"
    if outer_line(drafts[0].line) != outer:
        return "the new run has its own copy of the data"
    if db.value("SELECT ended FROM run WHERE id = ?", (rerun.source,)) is None:
        return "the run is still using them"
    limit = run_limit(rerun.graph)
    if limit is not None and active_runs(db, rerun.graph.workflow.name) >= limit:
        return "another run of the workflow comes first"
    return find_conflict(db, rerun.source, ordering.writes)


def _disturbs_drafts(db: Database, find_graph: FindGraph, rerun: Rerun, outer: str) -> bool:
    """Returns True if the drafts have writes that the rerun would repeat, drop, or come before."""
    written: dict[int | None, set[str]] = {}
    for index, name in db.query(_PENDING, (rerun.source, outer)):
        written.setdefault(index, set()).add(name)
    ordering, graph = ordering_of(db, find_graph, rerun), rerun.graph
    if not written or ordering is None or not (steps := plan_rerun(db, find_graph, rerun).steps):
        return False
    #: The datasets that the steps so far are going to write.
    ahead = set[str]()
    for step in steps if graph.is_dynamic else (steps[i] for i in graph.rules.order()):
        if names := written.pop(step.earlier, None):
            if names & ahead or not _keeps_writes(db, find_graph, rerun, step, outer):
                return True
        index = graph.index.get(step.name)
        if step.action != "reuse" and index in ordering.usages:
            ahead.update(ordering.usages[index].writes)
    return bool(written)


def _keeps_writes(
    db: Database, find_graph: FindGraph, rerun: Rerun, step: Step, outer: str
) -> bool:
    if step.action != "continue" or step.is_selected or step.earlier is None:
        return step.action == "reuse"
    elements = element_index(step.earlier, 0), element_index(step.earlier + 1, 0)
    first = db.value(_FIRST_UNFINISHED, (rerun.source, *elements))
    if first is not None and has_later_element(db, rerun.source, first):
        return False
    failed = []
    for child in read_children(db, rerun.source, step.earlier).values():
        row = db.one("SELECT workflow, version, state FROM run WHERE id = ?", (child,))
        if row is None or row[2] == RunState.CANCELLED or not (graph := find_graph(*row[:2])):
            return False
        if row[2] != RunState.SUCCEEDED and not graph.workflow.atomic:
            failed.append(Rerun(child, graph, graph, Selection(unfinished=True), in_place=True))
    if len(failed) > _MAX_SUB_RUNS:
        return False
    return not any(_disturbs_drafts(db, find_graph, each, outer) for each in failed)


def _find_repeated(
    db: Database, rerun: Rerun, ordering: Ordering, plan: Plan, outer: str
) -> list[str]:
    """Returns the tasks or calls that have used the drafts or their bases."""
    graph, key = rerun.graph, (rerun.source, outer)
    if db.one("SELECT 1 FROM dataset_left WHERE run = ? AND draft IN ('', ?)", key):
        # It was a rerun of a success, whose writes stay.
        pending = {index for index, _ in db.query(_PENDING, key)}
        names = [x.name for x in plan.steps if x.earlier in pending and x.action != "drop"]
    else:
        written = set(ordering.writes)
        names = [
            graph.label(index)
            for index, usage in sorted(ordering.usages.items())
            if written.intersection((*usage.reads, *usage.writes, *graph.datasets_of(index)))
        ]
    if graph.is_dynamic:
        called = {name for step in plan.steps for name in (step.name, step.name.partition(".")[0])}
        return [x for x in names if x in called or not rerun.in_place] or [graph.label(DRIVER)]
    # Whoever has overruled a check hasn't seen the new data.
    sql = "SELECT idx FROM task_run WHERE run = ? AND mark IN (?, ?)"
    by_hand = {index for (index,) in db.query(sql, (rerun.source, BY_HAND, BY_EDIT))}
    after = ordering.rerun_rules.follow(graph.index[name] for name in names)
    return names + [x.name for i, x in enumerate(plan.steps) if i in after and x.earlier in by_hand]
