"""The module of a workflow, which a worker imports before that of a task, as a script would.

What the top of the workflow's file sets then also reaches the tasks of other files.
"""

from __future__ import annotations

from collections.abc import Mapping

from msgspec.structs import replace

from grampus.domain.workflow import Python, Task, Workflow

#: The variable in a task's `env` that names the module. As a variable, it is in the key of every
#: shared process and cached result. Versions that were published without it keep their meaning.
WORKFLOW_MODULE = "_GRAMPUS_WORKFLOW_MODULE"
#: Lists the modules of the tasks that have other packages, which this task may be unable to import.
FOREIGN_MODULES = "_GRAMPUS_FOREIGN_MODULES"


def first_module(call: str, env: Mapping[str, str]) -> str:
    """Returns the module whose import begins an attempt of `module:function`."""
    return env.get(WORKFLOW_MODULE) or call.partition(":")[0]


def with_workflow_module(workflow: Workflow, module: str) -> Workflow:
    """Returns the workflow with tasks that import `module` first, unless that defines them all."""
    homes = {(_home_of(task), _packages_of(task)) for task in workflow.tasks if _home_of(task)}
    if workflow.service is not None or all(home == module for home, _ in homes):
        return workflow
    tasks = []
    for task in workflow.tasks:
        if isinstance(task.action, Python):
            # Even the module's own tasks get it, because only equal variables share a process.
            variables = {WORKFLOW_MODULE: module}
            native = {home for home, packages in homes if packages == _packages_of(task)}
            foreign = {home for home, _ in homes} - native - {module}
            if foreign and _home_of(task) != module:
                variables[FOREIGN_MODULES] = " ".join(sorted(foreign))
            task = replace(task, env=variables | task.env)
        tasks.append(task)
    return replace(workflow, tasks=tuple(tasks))


def _home_of(task: Task) -> str:
    """Returns "" unless the task is one of the user's functions."""
    module = task.action.call.partition(":")[0] if isinstance(task.action, Python) else ""
    return "" if module.partition(".")[0] == "grampus" else module


def _packages_of(task: Task) -> object:
    """Workers of another group, or with other labels, may have other packages installed."""
    return task.requires, task.python, task.image, task.group, str(task.labels)
