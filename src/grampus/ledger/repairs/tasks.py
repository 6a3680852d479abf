"""Chooses the tasks that run when a repair runs a date."""

from __future__ import annotations

from collections.abc import Iterable

from grampus.domain.flow.calls import DRIVER
from grampus.domain.flow.rules import FlowRules
from grampus.domain.reruns.selection import MAX_SELECTION, Selection
from grampus.domain.schedules.outdated import Link
from grampus.domain.workflow import Wait, Workflow
from grampus.ledger.date_states.states import DateState
from grampus.ledger.repairs.appending import Appending
from grampus.ledger.runs.apply.reruns.planning import Rerun, plan_rerun
from grampus.ledger.runs.queries.queries import RunQueries
from grampus.ledger.runs.views import WorkflowView
from grampus.ledger.succeeded_ticks.run_links import head_of


def choose_tasks(
    queries: RunQueries, view: WorkflowView, state: DateState, source: str
) -> Selection | None:
    """Returns what is repeated of the date's newest run, `source`, or None if every task runs.

    An outdated date runs from the tasks whose inputs have changed. A failed one starts over,
    because an earlier task may have fetched what made it fail. But it must not add rows twice."""
    row = queries.run_inputs(source) if source else None
    before, graph = row and queries.graph(row[0], row[1]), queries.graph(view.name, view.version)
    if not row or not before or graph is None:
        return None
    if state.due is not None and not Appending(queries).datasets_of(view.name):
        return None
    if (names := first_tasks(view.definition, state.stale)) is None:
        return None
    if row[1] != view.version:  # It may call a sub-workflow whose results can't be reused.
        names = {name.partition("/")[0] for name in names}
    while len((selection := Selection(tuple(sorted(names)), True)).text()) <= MAX_SELECTION:
        rerun = Rerun(source, before, graph, selection)
        if (obstacle := plan_rerun(queries.database, queries.graph, rerun).obstacle) is None:
            return selection
        if names.issuperset(obstacle.add):
            break
        names.update(obstacle.add)
    return None


def first_tasks(workflow: Workflow, links: Iterable[Link]) -> set[str] | None:
    """Returns the tasks that have used what these links name, or None if the whole run has."""
    names = set[str]()
    for link in links:
        if not link.via or not (tasks := selection_for(workflow, link.via, link.used)):
            return None
        names.update(tasks)
    return names


def selection_for(workflow: Workflow | None, via: str, used: str) -> list[str]:
    """Returns the tasks from which a run has to be repeated if `via` has waited for `used`. They
    are those of the newest version, which may have renamed or removed that wait."""
    if workflow is None:
        return []
    if not via:
        return _roots(workflow)
    if any(task.name == head_of(via) for task in workflow.tasks):
        return [via]
    return [
        task.name
        for task in workflow.tasks
        if isinstance(task.action, Wait) and task.action.after == used
    ]


def _roots(workflow: Workflow) -> list[str]:
    """Returns the selection that reruns all of a workflow."""
    if workflow.tasks[DRIVER].dynamic:
        return [workflow.tasks[DRIVER].name]
    upstream = FlowRules(workflow.tasks).upstream
    return [task.name for task, ups in zip(workflow.tasks, upstream, strict=True) if not ups]
