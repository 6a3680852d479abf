"""The task options `reads` and `writes`, which map datasets to folders."""

from __future__ import annotations

import posixpath
from collections.abc import Iterator, Mapping
from typing import Any, NamedTuple

from msgspec.structs import replace

from grampus.domain.datasets.latest import LATEST
from grampus.domain.workflow import Task, Workflow

DATASET_OPTIONS = ("reads", "writes")


class DatasetUse(NamedTuple):
    #: `reads` or `writes`.
    option: str
    dataset: str
    #: Relative to the task's working directory.
    folder: str

    @property
    def is_write(self) -> bool:
        return self.option == "writes"


def uses_of(task: Task) -> Iterator[DatasetUse]:
    for option in DATASET_OPTIONS:
        for dataset, folder in getattr(task, option).items():
            yield DatasetUse(option, dataset.removesuffix(LATEST), folder)


def has_datasets(workflow: Workflow) -> bool:
    return any(task.reads or task.writes for task in workflow.tasks)


def bundle_path(task: Task, folder: str) -> str:
    """Returns the path that a dataset's folder has among the workflow's files."""
    return posixpath.normpath(posixpath.join(task.cwd or "", folder))


def with_normal_folders(task: Task) -> Task:
    """Turns `./data` and `data/` into `data`."""
    if not task.reads and not task.writes:
        return task
    reads, writes = (
        {dataset: folder and posixpath.normpath(folder) for dataset, folder in given.items()}
        for given in (task.reads, task.writes)
    )
    return replace(task, reads=reads, writes=writes)


def override(inherited: Mapping[str, Any], own: Mapping[str, Any]) -> dict[str, Any]:
    """Merges two sets of task options. A dataset in its own `writes` leaves the inherited `reads`,
    and vice versa."""
    merged = {**inherited, **own}
    for option, other in (DATASET_OPTIONS, DATASET_OPTIONS[::-1]):
        named, kept = own.get(option), inherited.get(other)
        if other not in own and isinstance(named, Mapping) and isinstance(kept, Mapping):
            taken = {str(name).removesuffix(LATEST) for name in named}
            merged[other] = {
                name: kept[name] for name in kept if str(name).removesuffix(LATEST) not in taken
            }
    return merged
