"""Lets the readers of a skipped writer do without its partitions, as they would in a cluster.

A local run knows no other dates, so only the writers in its own workflow count.
"""

from __future__ import annotations

from collections.abc import Collection, Mapping
from pathlib import Path

from msgspec.structs import replace

from grampus.datasets.named_folders import split_folder
from grampus.domain.datasets.no_data import describe_no_data
from grampus.domain.datasets.options import dataset_in, in_full, uses_of
from grampus.domain.datasets.selectors import Selectors
from grampus.domain.run import TaskState
from grampus.domain.workflow import Task, Workflow


def find_empty(task: Task, workflow: Workflow, states: Mapping[str, TaskState]) -> set[str]:
    """Returns the datasets of which a task needs partitions, and whose writer was skipped."""
    needed = {
        use.dataset
        for use in uses_of(task)
        if use.partitions and not (use.is_write or use.allows_missing)
    }
    skipped = (x for x in workflow.tasks if states.get(x.name) == TaskState.SKIPPED and needed)
    return {use.dataset for each in skipped for use in uses_of(each) if use.is_write} & needed


def why_skipped(task: Task, empty: Collection[str], selectors: Selectors, cwd: Path) -> str:
    """Returns "" unless the task reads nothing but empty partitions."""
    folders = {use.key: use.folder for use in uses_of(task)}
    lacking = []
    for use in (use for use in uses_of(task) if not use.is_write):
        names = selectors.get(use.key, ())
        # A task that also writes the dataset reads from the folder in which it writes.
        if not names or split_folder(cwd / folders[use.dataset], names).named:
            return ""
        if not use.allows_missing:
            if use.dataset not in empty:
                return ""
            lacking += [f"{use.dataset}/{name}" for name in names]
    return describe_no_data(lacking)


def allowing_missing(task: Task, empty: Collection[str]) -> Task:
    reads = {
        name: replace(in_full(entry), allow_missing=True) if dataset_in(name) in empty else entry
        for name, entry in task.reads.items()
    }
    return replace(task, reads=reads) if empty else task
