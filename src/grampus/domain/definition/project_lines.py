"""The lines in `requires` that hand a project in the bundle to uv.

`./uv.lock` and `./pyproject.toml` stand for a project's dependencies, and can end with `[extras]`
or `:group`. `./.` installs the project at the top of the bundle itself.
"""

from __future__ import annotations

import re
from collections.abc import Iterable
from typing import NamedTuple

LOCK, PYPROJECT = "uv.lock", "pyproject.toml"
#: The files that uv reads in the folder of a project.
PROJECT_FILES = (PYPROJECT, LOCK, "uv.toml")
ITSELF = "./."
#: An environment has this file if building its project has generated or compiled modules.
BUILT_MODULES = "has-built-modules"
_LINE = re.compile(
    r"\./((?:.*/)?)(uv\.lock|pyproject\.toml)\s*(?:\[([^\]]*)\]|:([\w.-]+))?(?:#sha256=\w*)?"
)


class ProjectLine(NamedTuple):
    #: Relative to the bundle: empty, or with a slash at its end.
    folder: str
    file: str
    extras: tuple[str, ...]
    group: str


def project_line(line: str) -> ProjectLine | None:
    if (match := _LINE.fullmatch(line)) is None:
        return None
    folder, file, extras, group = match.groups("")
    return ProjectLine(folder, file, tuple(re.findall(r"[^\s,]+", extras)), group)


def is_itself(line: str) -> bool:
    """Returns True for the line that installs the project itself, with or without extras."""
    return re.fullmatch(r"\./\.(\[[\w, .-]*\])?(#sha256=\w*)?", line) is not None


def has_project(requires: Iterable[str]) -> bool:
    return any(is_itself(line) or project_line(line) for line in requires)
