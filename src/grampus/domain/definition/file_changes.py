"""Tells versions that differ only in their files from those with another definition."""

from __future__ import annotations

from msgspec.structs import replace

from grampus.domain.definition.requirements import local_path, with_digest
from grampus.domain.workflow import Workflow


def differs_beyond_files(old: Workflow, new: Workflow) -> bool:
    return _without_files(old) != _without_files(new)


def _without_files(workflow: Workflow) -> bytes:
    tasks = [
        replace(task, requires=tuple(map(_plain, task.requires))) if task.requires else task
        for task in workflow.tasks
    ]
    return replace(workflow, bundle=None, tasks=tuple(tasks)).content()


def _plain(line: str) -> str:
    """A line that installs from the bundle has a hash of those files."""
    return with_digest(line, "") if local_path(line) else line
