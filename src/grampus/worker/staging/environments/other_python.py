"""Chooses another Python than the worker's, if a list of requirements or its project needs one."""

from __future__ import annotations

import sys
import tomllib
from collections.abc import Sequence
from pathlib import Path

from grampus.domain.airflow.versions import GENERATED, NEWEST_PYTHON
from grampus.domain.definition.project_lines import is_itself, project_line
from grampus.domain.definition.python_lines import python_versions
from grampus.domain.definition.requirements import local_path
from grampus.system.python_request import THIS_PYTHON, fits, pinned_python, required_python


def other_pythons(requires: Sequence[str], source: Path | None) -> list[str]:
    """Returns the versions that uv should look for, the best choice first, or nothing if the
    worker's own Python fits. `source` is the folder of the bundle."""
    wanted, preferred = python_versions(requires), python_versions(requires, is_preference=True)
    if not wanted and (for_dags := _for_dags(requires, source)):
        return [for_dags]
    if not wanted and source is not None:
        names = {line.folder for line in map(project_line, requires) if line}
        names.update("" for line in requires if is_itself(line))
        folders = [source / name for name in sorted(names)]
        wanted = ",".join(filter(None, map(required_python, folders)))
        preferred = preferred or next(filter(None, map(pinned_python, [*folders, source])), "")
    if fits(wanted):
        return []
    return [f"{wanted},{preferred}", wanted] if preferred else [wanted]


def describe_missing(versions: str, reason: str) -> str:
    return (
        f"it needs Python {versions}, but its worker has {THIS_PYTHON}, and uv can't find or"
        " download another one. Install it on the worker's PATH, set UV_PYTHON_INSTALL_MIRROR for"
        f" the worker, or use a container image. {reason}"
    )


def _for_dags(requires: Sequence[str], source: Path | None) -> str:
    if source is None or GENERATED not in map(local_path, requires):
        return ""
    try:
        wanted = tomllib.loads((source / GENERATED).read_text())["tool"]["grampus"]
        if python := str(wanted.get("python", "")):
            return "" if python == "{}.{}".format(*sys.version_info) else f"=={python}.*"
        major, minor = NEWEST_PYTHON[wanted["airflow"]]
    except (OSError, ValueError, KeyError, TypeError, AttributeError):
        return ""
    return f">=3.11,<{major}.{minor + 1}" if sys.version_info[:2] > (major, minor) else ""
