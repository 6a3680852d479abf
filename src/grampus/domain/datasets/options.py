"""The task options `reads` and `writes`, which map datasets to folders."""

from __future__ import annotations

import posixpath
from collections.abc import Iterator, Mapping
from typing import Any, NamedTuple

from msgspec.structs import replace

from grampus.domain.datasets.latest import LATEST
from grampus.domain.workflow import DatasetRead, DatasetWrite, Task, Workflow

DATASET_OPTIONS = ("reads", "writes")


class DatasetUse(NamedTuple):
    #: `reads` or `writes`.
    option: str
    dataset: str
    #: Relative to the task's working directory.
    folder: str
    is_read_only: bool = False
    partitions: tuple[str, ...] = ()
    allows_missing: bool = False
    replaces: bool = False

    @property
    def is_write(self) -> bool:
        return self.option == "writes"


def uses_of(task: Task) -> Iterator[DatasetUse]:
    for dataset, read_entry in task.reads.items():
        name, read = dataset.removesuffix(LATEST), in_full(read_entry)
        yield DatasetUse(
            "reads", name, read.folder, read.read_only, read.partitions, read.allow_missing
        )
    for dataset, write_entry in task.writes.items():
        name, write = dataset.removesuffix(LATEST), write_in_full(write_entry)
        yield DatasetUse(
            "writes", name, write.folder, partitions=write.partitions, replaces=write.replace
        )


def in_full(entry: str | DatasetRead) -> DatasetRead:
    return DatasetRead(entry) if isinstance(entry, str) else entry


def write_in_full(entry: str | DatasetWrite) -> DatasetWrite:
    return DatasetWrite(entry) if isinstance(entry, str) else entry


def write_folders(task: Task) -> dict[str, str]:
    """Returns `task.writes` without the options."""
    return {dataset: write_in_full(entry).folder for dataset, entry in task.writes.items()}


def read_folders(task: Task) -> dict[str, str]:
    """Returns `task.reads` without the options."""
    return {dataset: in_full(entry).folder for dataset, entry in task.reads.items()}


def has_read_options(task: Task) -> bool:
    return any(isinstance(entry, DatasetRead) for entry in task.reads.values())


def describe_read_only(dataset: str, changed: str) -> str:
    """Returns the error of a task that has changed files where no mount could prevent it."""
    return (
        f"it changed {changed}, but the dataset {dataset} is read-only for it. To give it a copy"
        " that it can change, remove `read_only`"
    )


def has_datasets(workflow: Workflow) -> bool:
    return any(task.reads or task.writes for task in workflow.tasks)


def bundle_path(task: Task, folder: str) -> str:
    """Returns the path that a dataset's folder has among the workflow's files."""
    return posixpath.normpath(posixpath.join(task.cwd or "", folder))


def with_normal_folders(task: Task) -> Task:
    """Turns `./data` and `data/` into `data`."""
    if not task.reads and not task.writes:
        return task
    reads = {dataset: _normal_read(in_full(entry)) for dataset, entry in task.reads.items()}
    writes = {name: _normal_write(write_in_full(entry)) for name, entry in task.writes.items()}
    return replace(task, reads=reads, writes=writes)


def _normal_read(entry: DatasetRead) -> str | DatasetRead:
    folder = _normal_folder(entry.folder)
    return folder if entry == DatasetRead(entry.folder) else replace(entry, folder=folder)


def _normal_write(entry: DatasetWrite) -> str | DatasetWrite:
    folder = _normal_folder(entry.folder)
    return folder if entry == DatasetWrite(entry.folder) else replace(entry, folder=folder)


def _normal_folder(folder: str) -> str:
    return folder and posixpath.normpath(folder)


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
