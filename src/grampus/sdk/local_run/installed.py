"""Checks whether the packages that tasks require are installed in this Python."""

from __future__ import annotations

import re
from collections.abc import Iterable
from importlib import metadata

from grampus.domain.definition.python_lines import without_python
from grampus.domain.workflow import Task
from grampus.errors import UsageError

_NAME = re.compile(r"[a-z0-9-]+")


def check_installed(tasks: Iterable[Task]) -> None:
    """Raises UsageError with the requirements whose packages are missing here. Versions are not
    compared, and requirements with a condition or a path are not checked."""
    lines = dict.fromkeys(line for task in tasks for line in without_python(task.requires))
    missing = [line for line in lines if not line.startswith(("-", ".")) and not _is_there(line)]
    if missing:
        listed = " ".join(f"'{line.partition(' --hash')[0]}'" for line in missing)
        raise UsageError(
            "local() runs all tasks in this Python, which lacks packages that they require:"
            f" pip install {listed}"
        )


def _is_there(line: str) -> bool:
    name = _NAME.match(line)
    if name is None or ";" in line:
        return True
    try:
        metadata.distribution(name[0])
    except metadata.PackageNotFoundError:
        return False
    return True
