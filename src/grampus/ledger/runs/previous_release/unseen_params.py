"""Apply version 15 doesn't know which tasks have read `context().params`, so it only warns."""

from __future__ import annotations

from grampus.domain.reruns.plan import Plan
from grampus.domain.workflow import Notebook, Python
from grampus.ledger.runs.graph import Graph


def describe_unseen_params(graph: Graph, plan: Plan, source: str, changed: list[str]) -> str:
    """Returns the warning of a run that reuses results with the `changed` params, or ""."""
    if graph.is_dynamic:
        calls = (step for step in plan.steps if step.action == "reuse" and step.earlier)
        tasks = list(dict.fromkeys(step.name.partition(".")[0] for step in calls))
    else:
        tasks = [
            step.name
            for step, task in zip(plan.steps, graph.tasks, strict=False)
            if step.action in ("reuse", "continue") and step.earlier is not None
            if not step.warning and isinstance(task.action, Python | Notebook)
        ]
    if not (tasks and changed):
        return ""
    names = ", ".join(tasks[:5]) + (", …" if len(tasks) > 5 else "")
    return (
        f"reuses the results of {names} from run {source}, which had a different"
        f" {', '.join(changed)}. This only matters if they read it from context().params"
    )
