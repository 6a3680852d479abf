"""Fills in the default of `folder` for notebook tasks."""

from __future__ import annotations

import posixpath

from msgspec.structs import replace

from grampus.domain.workflow import Notebook, Task, Workflow


def with_notebook_folders(workflow: Workflow) -> Workflow:
    """Returns the workflow with `folder: read` in the notebook tasks that do not say where they
    start. Stored definitions have no `folder`, and start where they always did."""
    return replace(workflow, tasks=tuple(map(_with_folder, workflow.tasks)))


def _with_folder(task: Task) -> Task:
    action = task.action
    if not isinstance(action, Notebook) or action.folder is not None or task.cwd is not None:
        return task
    if task.reads or task.writes:
        return task  # Its datasets are in the working directory, so the cells start there.
    if action.file is not None and "/" not in posixpath.normpath(action.file):
        return task  # It starts in its folder anyway.
    return replace(task, action=replace(action, folder="read"))
