"""Finds the project that a folder belongs to."""

from __future__ import annotations

import os
import re
from collections.abc import Iterator
from contextlib import contextmanager
from contextvars import ContextVar
from functools import lru_cache
from pathlib import Path

PROJECT_FILE = "grampus.yaml"
_HEAD_BYTES = 64 * 1024
#: A file of that name can also declare a workflow or service.
_DECLARATION = re.compile(rb"""^\W{0,5}(workflow|service)["']?\s*:""", re.MULTILINE)
_is_job: ContextVar[bool] = ContextVar("is_job", default=False)


@contextmanager
def as_job() -> Iterator[None]:
    """Within the block, `project_of` finds nothing: the paths of a job start at the submitted
    folder, even inside a project."""
    token = _is_job.set(True)
    try:
        yield
    finally:
        _is_job.reset(token)


def is_project(folder: Path) -> bool:
    """Returns True if `folder` has a project file, even a broken one."""
    path = folder / PROJECT_FILE
    if not os.path.isfile(path):
        return False
    try:
        with path.open("rb") as file:
            head = file.read(_HEAD_BYTES).replace(b"\0", b"")
    except OSError:
        return True
    return b"\nproject:" in b"\n" + head or not _DECLARATION.search(head)


def find_root(folder: Path) -> Path | None:
    """Returns the nearest folder with a project file: the absolute path `folder`, or one above."""
    return next(filter(is_project, (folder, *folder.parents)), None)


def project_of(folder: Path) -> Path | None:
    """Returns the root of the project that gives the workflows in `folder` their files."""
    return None if _is_job.get() else find_root(Path(os.path.abspath(folder)))


def project_field(folder: Path, field: str) -> object:
    """Returns a field of the project around `folder`, unchecked and with text for scalars."""
    try:
        root = project_of(folder)
        return root and _fields((root / PROJECT_FILE).read_bytes()).get(field)
    except OSError:
        return None


def listed_in(root: Path, field: str) -> list[str]:
    """Returns the patterns in a field of a project file, without checking them. Raises OSError."""
    value = _fields((root / PROJECT_FILE).read_bytes()).get(field) or []
    return list(map(str, value if isinstance(value, list) else [value]))


@lru_cache(maxsize=8)
def _fields(content: bytes) -> dict[str, object]:
    import yaml  # Imported here, because most commands don't need it.

    try:
        fields = yaml.load(content, yaml.BaseLoader)
    except (yaml.YAMLError, RecursionError):
        return {}  # Loading the project reports the error.
    return fields if isinstance(fields, dict) else {}
