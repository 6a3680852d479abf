"""The folders of its bundle from which a task imports modules."""

from __future__ import annotations

from collections.abc import Mapping

#: The variable in a task's `env` that lists the folders, separated by colons. Names that begin with
#: GRAMPUS_ describe an attempt, and aren't set yet when a warm process imports the task's module.
IMPORT_PATH = "_GRAMPUS_IMPORT_PATH"


def import_path(bundle: str, env: Mapping[str, str]) -> list[str]:
    """Returns the first entries of `sys.path` for a task whose files are in `bundle`."""
    names = env.get(IMPORT_PATH, ".").split(":")
    return [bundle if name == "." else f"{bundle}/{name}" for name in names]
