"""Refuses to run a task with datasets as a plain function inside a task that lacks them.

Its options would have no effect there, so whatever it wrote would be deleted with the folder.
"""

from __future__ import annotations

import json
import os
import posixpath
from collections.abc import Callable, Mapping
from contextvars import ContextVar
from pathlib import Path
from typing import Any

import msgspec

from grampus.domain.datasets.options import DATASET_OPTIONS, dataset_in, uses_of
from grampus.domain.workflow import Python, Task
from grampus.errors import UsageError
from grampus.sdk.tracing.resource_fields import dataset_reads, dataset_writes

#: The task that `local()` runs in this process.
LOCAL_TASK: ContextVar[Task | None] = ContextVar("grampus_local_task", default=None)


def check_plain_call(function: Callable[..., Any], options: Mapping[str, Any]) -> None:
    """Raises UsageError if the running task doesn't have the datasets in `options`."""
    running = _running_task()
    if running is None or _is_function_of(running, function):
        return
    own = [(use.option, use.dataset, use.folder) for use in uses_of(running)]
    for option, convert in (("reads", dataset_reads), ("writes", dataset_writes)):
        for name, given in convert(options.get(option, {})).items():
            dataset = dataset_in(name)
            folder = posixpath.normpath(given if isinstance(given, str) else given.folder)
            if (option, dataset, folder) in own or ("writes", dataset, folder) in own:
                continue
            raise UsageError(
                f"{function.__name__} {option} the dataset {dataset}, but the task {running.name}"
                " calls it as a plain function, which gets no dataset. Call it from the workflow,"
                f' or add {option}={{"{dataset}": "{folder}"}} to {running.name}'
            )


def _running_task() -> Task | None:
    """Returns None outside a task, as in a test or in the cells that you run by hand."""
    if (task := LOCAL_TASK.get()) is not None:
        return task
    try:
        spec = json.loads(Path(os.environ["GRAMPUS_SPEC"]).read_bytes())
        datasets = {option: spec.get(option, {}) for option in DATASET_OPTIONS}
        task = msgspec.convert(spec["task"] | datasets, Task)
    except (KeyError, OSError, ValueError):
        return None
    return task if task.endpoint is None else None


def _is_function_of(task: Task, function: Callable[..., Any]) -> bool:
    """A worker reaches a task's function through its decorators, whose options `options()` or a
    workflow file may have replaced."""
    if not isinstance(task.action, Python):
        return False
    return task.action.call == f"{function.__module__}:{function.__qualname__}"
