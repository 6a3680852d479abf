"""`NAME@latest` in a task's `reads` and `writes`."""

from __future__ import annotations

from collections.abc import Iterable

from msgspec.structs import replace

from grampus.domain.workflow import Task

#: After a name, it asks for the newest version, whatever the tasks before it have written.
LATEST = "@latest"


def latest_of(task: Task) -> set[str]:
    """Returns the datasets that a task names as `NAME@latest`. If it has one in both `reads` and
    `writes`, its `reads` count."""
    return _marked(task.reads) | (written_as_latest(task) - task.reads.keys())


def written_as_latest(task: Task) -> set[str]:
    return _marked(task.writes)


def has_latest(task: Task) -> bool:
    return bool(_marked(task.reads) or _marked(task.writes))


def _marked(names: Iterable[str]) -> set[str]:
    return {name.removesuffix(LATEST) for name in names if name.endswith(LATEST)}


def written_by(task: Task) -> list[str]:
    return [name.removesuffix(LATEST) for name in task.writes]


def with_plain_names(task: Task) -> Task:
    """Removes `@latest`, which only matters for selecting a version."""
    if not has_latest(task):
        return task
    reads = {name.removesuffix(LATEST): entry for name, entry in task.reads.items()}
    writes = {name.removesuffix(LATEST): folder for name, folder in task.writes.items()}
    return replace(task, reads=reads, writes=writes)
