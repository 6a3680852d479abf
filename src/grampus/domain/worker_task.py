"""Selects the parts of a task definition that a worker gets, and the workers that can decode it.

A worker of an older release cannot decode a new field, and does not know a new filter. So a task is
only assigned to workers that know the apply version of all its features. This version is derived
from the entries of `required_version.NEW_FEATURES`, so this module contains no list of its own.
"""

from __future__ import annotations

import msgspec

from grampus.domain.datasets.options import without_ledger_options
from grampus.domain.graph import otherwise_named
from grampus.domain.required_version import NEW_FEATURES, newest_used
from grampus.domain.task_options import PLAIN_TASK, TASK_OPTIONS
from grampus.domain.training.gangs import declared_lease
from grampus.domain.workflow import Task, Workflow

_UNSENT = {name: getattr(PLAIN_TASK, name) for name, each in TASK_OPTIONS.items() if not each.sent}


def for_worker(task: Task) -> Task:
    """Returns `task` without the fields that only ledger and leader use, which are the rules for
    its start. Its templates can use all upstream tasks, so all of them are in `after`."""
    others = sorted(otherwise_named(task))
    # A batch counts its own failed elements.
    unsent = _UNSENT if task.batch is None else _UNSENT | {"max_failed": task.max_failed}
    return msgspec.structs.replace(
        without_ledger_options(task),
        after=(*task.after, *others) if others else task.after,
        lease=declared_lease(task),
        endpoint=task.endpoint and msgspec.structs.replace(task.endpoint, prefers="", leans_to=""),
        **unsent,
    )


def needed_definitions(task: Task) -> int:
    """Returns the apply version whose definitions a worker must know for `task`; 0 if every worker
    that can connect knows enough."""
    return newest_used(NEW_FEATURES, Workflow("", (for_worker(task),)))
