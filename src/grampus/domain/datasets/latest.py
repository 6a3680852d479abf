"""`NAME@latest` in a task's `reads` and `writes`."""

from __future__ import annotations

from msgspec.structs import replace

from grampus.domain.workflow import Task

#: After a name, it asks for the newest version, whatever the tasks before it have written.
LATEST = "@latest"


def latest_of(task: Task) -> set[str]:
    """Returns the datasets that a task names as `NAME@latest`."""
    names = *task.reads, *task.writes
    return {name.removesuffix(LATEST) for name in names if name.endswith(LATEST)}


def written_by(task: Task) -> list[str]:
    return [name.removesuffix(LATEST) for name in task.writes]


def with_plain_names(task: Task) -> Task:
    """Removes `@latest`, which only matters for selecting a version."""
    if not latest_of(task):
        return task
    reads = {name.removesuffix(LATEST): entry for name, entry in task.reads.items()}
    writes = {name.removesuffix(LATEST): folder for name, folder in task.writes.items()}
    return replace(task, reads=reads, writes=writes)
