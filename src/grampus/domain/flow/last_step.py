"""Finds the step after which a run needs no shared process."""

from __future__ import annotations

from grampus.domain.graph import topological_order
from grampus.domain.workflow import Workflow


def find_last_step(workflow: Workflow) -> str:
    """Returns the task with `reuse: run` that runs once, after all the others; or ""."""
    tasks = topological_order(workflow.tasks)
    sharing = [task for task in tasks if task.reuse == "run"]
    if not sharing or sharing[-1].map is not None or sharing[-1].dynamic:
        return ""
    before = {sharing[-1].name}
    for task in reversed(tasks):
        if task.name in before:
            before.update(task.after)
    return sharing[-1].name if all(task.name in before for task in sharing) else ""
