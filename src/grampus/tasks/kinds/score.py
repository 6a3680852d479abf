"""Runs `score` tasks: applies a model to the rows of Parquet and CSV files."""

from __future__ import annotations

import os
import signal
import sys
from collections.abc import Mapping
from pathlib import Path
from typing import Any

from msgspec.structs import replace

from grampus.domain.templates.template import evaluate, render
from grampus.domain.workflow import Score, Task
from grampus.tasks.failure import TaskFailure
from grampus.tasks.installer.extras import missing_on_worker
from grampus.tasks.scoring.replaced_target import check_target
from grampus.tasks.spec import Spec


def run(action: Score, scope: Mapping[str, Any], spec: Spec) -> dict[str, int]:
    """Returns how many rows and files this task has scored, and how many were done before.

    Raises TaskFailure, after all files that have no fault are done."""
    folder, task = os.environ.get("GRAMPUS_MODEL"), spec.task
    if folder is None:
        raise TaskFailure(
            f"there was no model {action.model} when the run was created: register it (grampus"
            " model add), then retry the run"
        )
    try:
        from grampus.tasks.scoring.table_scoring import score_tables
    except ModuleNotFoundError as error:
        text = missing_on_worker(error.name, "score tasks need", "serving")
        raise TaskFailure(text) from None
    # An exception deletes the unfinished result. The signal alone would leave it there.
    signal.signal(signal.SIGTERM, lambda *_: sys.exit(128 + signal.SIGTERM))
    source = [render(text, scope, quote=False) for text in action.source]
    target = render(action.target, scope, quote=False)
    if task.reads or task.writes:
        _check_kept(target, task)
    elif task.cwd is None:
        for path in map(os.path.expanduser, (*source, target)):
            if not os.path.isabs(path):
                raise TaskFailure(
                    f"{path!r} is relative to the folder of this attempt, which is deleted: give a"
                    " full path, or the task a `cwd`"
                )
    workflow = os.environ.get("GRAMPUS_WORKFLOW", "")
    # These are the names that `model score` gives.
    has_name = workflow.startswith("score_") or workflow.endswith("_score")
    check_target(target, is_command=has_name and task.name == f"part_{action.part + 1}")
    action = replace(action, params=evaluate(action.params, scope))
    version = "@".join(os.environ.get(f"GRAMPUS_MODEL_{each}", "") for each in ("NAME", "VERSION"))
    arguments = action, folder, source, target, scope["run"]["id"], task.name, version
    return score_tables(*arguments, _find_copies(spec))


def _find_copies(spec: Spec) -> dict[str, str]:
    """Returns names for the folders whose paths differ from one attempt to the next."""
    from grampus.domain.datasets.options import uses_of

    copies = {os.path.abspath(use.folder): use.dataset for use in uses_of(spec.task)}
    if copies:
        copies.setdefault(os.getcwd(), "the workflow's files")
    return copies | ({spec.scratch: "the task's inputs"} if spec.scratch else {})


def _check_kept(target: str, task: Task) -> None:
    from grampus.domain.datasets.options import write_folders

    path = Path(os.path.normpath(os.path.expanduser(target)))
    if not path.is_absolute() and not any(map(path.is_relative_to, write_folders(task).values())):
        raise TaskFailure(
            f"the results in {target} would be deleted with this attempt's folder. Name a folder of"
            " `writes`, or give a full path"
        )
