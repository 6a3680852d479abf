"""How much a job of `grampus submit` keeps without being asked."""

from __future__ import annotations

from collections.abc import Mapping

from grampus.domain.workflow import Task

#: The variable in a task's `env` with the limit for each attempt, in bytes. It is no field of the
#: task, so that earlier workers still run the job, and leave its files in their folder.
MAX_KEPT = "_GRAMPUS_MAX_KEPT"
#: Among the kept files, the checkpoints are in this folder.
CHECKPOINTS = "_checkpoints"
#: Among the kept files, this folder stands for `..`.
PARENT = "_parent"
#: This kept file has a line `name==version` for each package that the job has installed by itself.
#: One from a folder or URL has only its name.
INSTALLED = "_installed/requirements.txt"
#: In an attempt that follows another: what a login says about the files of that one.
EARLIER_VARIABLE = "GRAMPUS_EARLIER_FILES"
#: The name of a job's only task.
JOB_TASK = "job"


def max_kept(env: Mapping[str, str]) -> int:
    text = env.get(MAX_KEPT, "")
    return int(text) if text.isdecimal() else 0


def splits_files(task: Task) -> bool:
    """Only these tasks tend to store the same weights as an artifact or a model too."""
    return bool(task.mlflow or max_kept(task.env))
