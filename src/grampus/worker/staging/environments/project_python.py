"""Finds out whether a task runs with another Python than its project asks for."""

from __future__ import annotations

from functools import lru_cache
from pathlib import Path

from grampus.domain.definition.python_lines import is_python_line
from grampus.domain.workflow import Notebook, Python, Task
from grampus.system.python_request import THIS_PYTHON, unmet_pin, unmet_requirement
from grampus.worker.staging.environments.other_python import other_pythons


def python_warning(task: Task, bundle: str) -> str:
    """Returns a warning for the run, or "". `bundle` is the folder of the unpacked bundle."""
    uses_python = task.requires or isinstance(task.action, Python | Notebook)
    if not uses_python or task.image or task.python:
        return ""
    warning = _warning(bundle)
    if not warning or any(map(is_python_line, task.requires)):
        return ""
    if other_pythons(task.requires, Path(bundle)):
        return ""
    if task.airflow:
        return f"{warning}: set `python` in airflow.yaml to that version"
    return f"{warning}: to get that version, add it to `requires`, as in python==3.13"


@lru_cache(maxsize=64)
def _warning(bundle: str) -> str:
    wanted = unmet_requirement(Path(bundle)) or unmet_pin(Path(bundle))
    return wanted and f"runs with the worker's Python {THIS_PYTHON}, but {wanted}"
