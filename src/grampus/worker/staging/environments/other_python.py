"""Chooses another Python than the worker's for DAGs, if their project or their Airflow needs it."""

from __future__ import annotations

import sys
import tomllib
from collections.abc import Sequence
from pathlib import Path

from grampus.domain.airflow.versions import GENERATED, NEWEST_PYTHON
from grampus.domain.definition.requirements import local_path

#: The worker's copies of these are compiled for its own Python.
RUNNER_PACKAGES = ("msgspec",)


def other_python(requires: Sequence[str], source: Path | None) -> str:
    """Returns the versions from which uv may choose, or "" if the worker's own Python fits.
    `source` is the folder of the bundle."""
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
