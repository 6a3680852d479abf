"""The task options `reads` and `writes`, which map datasets to folders."""

from __future__ import annotations

import posixpath
from collections.abc import Iterator, Mapping
from pathlib import PurePath
from typing import Any, NamedTuple, TypeVar

from msgspec.structs import replace

from grampus.domain.datasets.latest import LATEST, written_by
from grampus.domain.datasets.partition_names import takes_all
from grampus.domain.datasets.versions import use_key
from grampus.domain.workflow import DatasetRead, DatasetWrite, Task, Workflow

DATASET_OPTIONS = ("reads", "writes")
Entry = TypeVar("Entry", DatasetRead, DatasetWrite)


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
    #: True for a read of a dataset that the task also writes.
    is_also_written: bool = False
    allows_empty: bool = False
    is_shared: bool = False

    @property
    def key(self) -> str:
        """Tells it from the task's other uses."""
        return use_key(self.dataset, self.is_also_written)

    @property
    def is_write(self) -> bool:
        return self.option == "writes"

    @property
    def writes_partitions(self) -> bool:
        """True for a writer that leaves the other partitions to others."""
        return self.is_write and not takes_all(self.partitions)


def uses_of(task: Task) -> Iterator[DatasetUse]:
    for dataset, read_entry in task.reads.items():
        name, read = dataset.removesuffix(LATEST), in_full(read_entry)
        # Each member of an engine has its own copy, so the others wouldn't see a change.
        is_read_only = read.read_only or task.engine is not None
        yield DatasetUse(
            "reads", name, read.folder, is_read_only, read.partitions, read.allow_missing,
            is_also_written=name in written_by(task),
        )  # fmt: skip
    for dataset, write_entry in task.writes.items():
        name, write = dataset.removesuffix(LATEST), write_in_full(write_entry)
        yield DatasetUse(
            "writes", name, write.folder, partitions=write.partitions, replaces=write.replace,
            allows_empty=write.allow_empty, is_shared=write.shared,
        )  # fmt: skip


def read_key(task: Task, dataset: str) -> str:
    """Returns what tells a task's `reads` entry from its other entries. That is the dataset's
    name, unless the task also writes the dataset."""
    return use_key(dataset, dataset in written_by(task))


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


def has_write_options(task: Task) -> bool:
    return any(isinstance(entry, DatasetWrite) for entry in task.writes.values())


def has_allow_empty(task: Task) -> bool:
    return any(write_in_full(entry).allow_empty for entry in task.writes.values())


def has_shared_writes(task: Task) -> bool:
    return any(write_in_full(entry).shared for entry in task.writes.values())


def without_ledger_options(task: Task) -> Task:
    """Only the ledger checks `allow_empty` and `shared`, so workers needn't know them."""
    if not (has_allow_empty(task) or has_shared_writes(task)):
        return task
    writes = {
        key: replace(write_in_full(entry), allow_empty=False, shared=False)
        for key, entry in task.writes.items()
    }
    return replace(task, writes=_normal_entries(writes))


def partition_templates(task: Task) -> list[str]:
    """Returns the selectors of all its datasets, which the leader has to render."""
    if not task.reads and not task.writes:
        return []
    return [template for use in uses_of(task) for template in use.partitions]


def partly_written(task: Task) -> list[str]:
    """Returns the datasets of which a task writes only the partitions that it names."""
    return sorted(use.dataset for use in uses_of(task) if use.writes_partitions)


def wholly_written(task: Task) -> list[str]:
    return sorted(x.dataset for x in uses_of(task) if x.is_write and not x.writes_partitions)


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
    """Turns `./data` and `data/` into `data`, and moves partitions from keys into entries."""
    if not task.reads and not task.writes:
        return task
    reads = _normal_entries({key: in_full(entry) for key, entry in task.reads.items()})
    writes = _normal_entries({key: write_in_full(entry) for key, entry in task.writes.items()})
    return replace(task, reads=reads, writes=writes)


def _normal_entries(entries: Mapping[str, Entry]) -> dict[str, str | Entry]:
    normal = {key: replace(x, folder=_normal_folder(x.folder)) for key, x in entries.items()}
    return {
        name: entry.folder if entry == type(entry)(entry.folder) else entry
        for name, entry in _with_plain_keys(normal).items()
    }


def dataset_in(key: str) -> str:
    return key.partition("/")[0].removesuffix(LATEST)


def _with_plain_keys(entries: Mapping[str, Entry]) -> dict[str, Entry]:
    """Keys of one dataset merge if only their partitions differ. A key that contradicts another,
    or its own entry, stays as it is, for the validation to report."""
    merged: dict[str, Entry] = {}
    for key, entry in entries.items():
        name, slash, selector = key.partition("/")
        if selector.endswith(LATEST):
            name, selector = dataset_in(key) + LATEST, selector.removesuffix(LATEST)
        first: Entry = merged.get(name, entry)
        if not slash or name in entries or replace(first, partitions=()) != entry:
            merged[key] = entry
        else:
            merged[name] = replace(
                first, partitions=(*first.partitions, selector.removesuffix("/"))
            )
    return merged


def _normal_folder(folder: str) -> str:
    return folder and posixpath.normpath(folder)


def override(inherited: Mapping[str, Any], own: Mapping[str, Any]) -> dict[str, Any]:
    """Merges two sets of task options. A dataset in its own `writes` leaves the inherited `reads`,
    and vice versa. A task can have both, so that only goes for the same folder."""

    def identify(key: object, entry: object) -> tuple[str, str]:
        return dataset_in(str(key)), _folder_in(entry)

    merged = {**inherited, **own}
    for option, other in (DATASET_OPTIONS, DATASET_OPTIONS[::-1]):
        named, kept = own.get(option), inherited.get(other)
        if other not in own and isinstance(named, Mapping) and isinstance(kept, Mapping):
            taken = {identify(key, entry) for key, entry in named.items()}
            merged[other] = {key: x for key, x in kept.items() if identify(key, x) not in taken}
    return merged


def _folder_in(entry: object) -> str:
    """Takes an entry as its author wrote it, or as it is stored."""
    folder = entry.get("folder") if isinstance(entry, Mapping) else getattr(entry, "folder", entry)
    return _normal_folder(str(folder)) if isinstance(folder, str | PurePath) else ""
