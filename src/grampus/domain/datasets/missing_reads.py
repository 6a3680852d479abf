"""Explains the error of a task that has opened a dataset's folder without declaring it."""

from __future__ import annotations

import re

from grampus.domain.datasets.options import uses_of
from grampus.domain.workflow import Workflow

_MISSING = re.compile(r"no such file|no files found|FileNotFound|does not exist", re.IGNORECASE)


def lacks_a_file(error: str) -> bool:
    return _MISSING.search(error) is not None


def suggest_reads(workflow: Workflow, task: str, error: str) -> str:
    """Returns advice if the error names a folder in which only other tasks have a dataset."""
    own = {use.folder for each in workflow.tasks if each.name == task for use in uses_of(each)}
    for other in workflow.tasks:
        for use in uses_of(other):
            path = rf"""(^|[\s'"])(\./)?{re.escape(use.folder)}([/'":]|$)"""
            if use.folder and use.folder not in own and re.search(path, error):
                return (
                    f"{other.name} has the dataset {use.dataset} in {use.folder}/. To get it too,"
                    f" {task} needs `reads: {{{use.dataset}: {use.folder}}}`"
                )
    return ""
