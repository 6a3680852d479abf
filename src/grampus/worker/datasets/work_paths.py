"""Chooses the path at which an attempt with datasets sees its working directory.

Tools such as dlt write absolute paths into their files, so that path should never change. With
mounts, it is the same everywhere. Without them, the worker has a fixed folder for each dataset,
which only one attempt can use at a time.
"""

from __future__ import annotations

import os
import re

from grampus.datasets.absolute_paths import WORK_PATH as WORK_PATH
from grampus.domain.datasets.options import uses_of
from grampus.domain.datasets.versions import GivenDataset, version_name
from grampus.domain.workflow import Task

#: In the worker's folder: the parent of its fixed folders.
FIXED_FOLDERS = "datasets/work"
_WORK = re.compile(rf"{WORK_PATH}(?=/)|.*/{FIXED_FOLDERS}/[^/]+")


def folders_of(task: Task) -> dict[str, str]:
    """Returns the folder of each use in the attempt's own, by key, beginning with the writes."""
    uses = sorted(uses_of(task), key=lambda use: (not use.is_write, use.key))
    return {use.key: os.path.normpath(os.path.join(task.cwd or "", use.folder)) for use in uses}


def work_path_of(path: str) -> str:
    """Returns the working directory in a `Content.path`."""
    found = _WORK.match(path)
    return path if found is None else found[0]


def fixed_name(given: GivenDataset) -> str:
    """Returns the name of a writer's fixed folder. A trial doesn't hold up the real writers."""
    return f"{given.dataset}.{given.trial}" if given.trial else given.dataset


def describe_move(given: GivenDataset, file: str, path: str) -> str:
    """Returns the warning for a version whose `file` names a path that the attempt doesn't have."""
    assert given.content is not None
    before = given.content.path
    advice = "Give the dataset the same folder in all tasks"
    if work_path_of(before) != work_path_of(path):
        advice = (
            "The path is only the same on workers whose containment is pid-namespace (see grampus"
            " doctor). Use those, or always the same worker"
        )
    return (
        f"{version_name(given.dataset, given.version)} was written at {before}, and its file {file}"
        f" names that place, but this task has it at {path}. {advice}"
    )
