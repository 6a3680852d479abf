"""Sets the folder from which the relative paths of `score` tasks start.

The files to score and their results are on a disk that the workers share, not in the bundle. So a
relative path is one beside the file that declares the workflow, unless the task has a `cwd` or
datasets.
"""

from __future__ import annotations

import os
from pathlib import Path

import msgspec

from grampus.domain.workflow import Score, Task, Workflow


def with_folder(workflow: Workflow, folder: Path) -> Workflow:
    """Returns `workflow` with `folder` as `cwd` of the `score` tasks that need one."""
    if not any(map(_needs_folder, workflow.tasks)):
        return workflow
    tasks = tuple(
        msgspec.structs.replace(task, cwd=str(folder)) if _needs_folder(task) else task
        for task in workflow.tasks
    )
    return msgspec.structs.replace(workflow, tasks=tasks)


def _needs_folder(task: Task) -> bool:
    """Returns True if a path is relative, or may be because it begins with a template."""
    action = task.action
    if not isinstance(action, Score) or task.cwd is not None or task.reads or task.writes:
        return False
    paths = map(os.path.expanduser, (*action.source, action.target))
    return not all(map(os.path.isabs, paths))
