"""Passes the `reuse` of a workflow or a project on to its Python tasks."""

from __future__ import annotations

from collections.abc import Container, Iterable
from pathlib import Path
from typing import Any, Literal

from msgspec.structs import replace

from grampus.domain.workflow import Python, Task
from grampus.system.project_root import project_field


def workflow_reuse(value: Any) -> Literal["run", False]:
    """The converter for a workflow's `reuse`."""
    if value is False:
        return False
    if value != "run":
        raise ValueError("run or false; only a task can have true")
    return "run"


def project_reuse(folder: Path) -> Literal["run", False]:
    """Returns the default for the workflows in `folder`, which only their project can turn off."""
    return False if str(project_field(folder, "reuse")).lower() == "false" else "run"


def with_sharing(tasks: Iterable[Task], decided: Container[str]) -> list[Task]:
    """Gives `reuse: run` to the Python tasks, except those whose names are in `decided`."""
    return [
        replace(task, reuse="run") if _takes_default(task) and task.name not in decided else task
        for task in tasks
    ]


def without_sharing(tasks: Iterable[Task]) -> list[Task]:
    return [replace(task, reuse=False) if task.reuse == "run" else task for task in tasks]


def _takes_default(task: Task) -> bool:
    return isinstance(task.action, Python) and task.dynamic != "driver"
