"""Finds the project that a folder belongs to."""

from __future__ import annotations

import os
import re
from collections.abc import Iterable, Iterator
from contextlib import contextmanager
from contextvars import ContextVar
from functools import lru_cache
from pathlib import Path

PROJECT_FILE = "grampus.yaml"
_HEAD_BYTES = 64 * 1024
#: A file of that name can also declare a workflow or service.
_DECLARATION = re.compile(rb"""^\W{0,5}(workflow|service)["']?\s*:""", re.MULTILINE)
_is_job: ContextVar[bool] = ContextVar("is_job", default=False)
_previewed: ContextVar[tuple[Path, int] | None] = ContextVar("previewed", default=None)


@contextmanager
def as_job() -> Iterator[None]:
    """Within the block, format 2 doesn't apply: the paths of a job start at the submitted folder,
    even inside a project."""
    token = _is_job.set(True)
    try:
        yield
    finally:
        _is_job.reset(token)


@contextmanager
def as_format(root: Path, number: int) -> Iterator[None]:
    """Within the block, the project at `root` is in that format, whatever its file says."""
    token = _previewed.set((root, number))
    try:
        yield
    finally:
        _previewed.reset(token)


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


def format_2_root(folder: Path) -> Path | None:
    """Returns the root of the project around `folder`, if that project has `format: 2`, or
    `format: 3`, which includes it."""
    if _is_job.get() or (root := find_root(Path(os.path.abspath(folder)))) is None:
        return None
    return root if _format_of(root) in ("2", "3") else None


def is_in_format_3(path: Path) -> bool:
    """Returns True if a file or folder belongs to a project with `format: 3`. Unlike the layout of
    format 2, its data rules also apply to jobs."""
    root = find_root(Path(os.path.abspath(path)))
    return root is not None and _format_of(root) == "3"


def _format_of(root: Path) -> object:
    """Returns the project's `format` as it is written, or None."""
    if (previewed := _previewed.get()) and previewed[0] == root:
        return str(previewed[1])
    try:
        return _fields((root / PROJECT_FILE).read_bytes()).get("format")
    except OSError:
        return None


def reuses_processes(folder: Path) -> bool:
    """Returns True if the project around the absolute path `folder` has `reuse: run`."""
    if _is_job.get() or (root := find_root(folder)) is None:
        return False
    try:
        return _fields((root / PROJECT_FILE).read_bytes()).get("reuse") == "run"
    except OSError:
        return False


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


def base_of(folder: Path, names: Iterable[str]) -> Path:
    """Returns the folder in which a workflow of `folder` finds these relative paths: the root of
    its project in format 2 or if only that has any of them, and otherwise `folder`."""
    if top := format_2_root(folder):
        return top
    paths = [name for name in names if name.strip("./") and not os.path.isabs(name)]
    if any(os.path.exists(folder / name) for name in paths) or not (root := find_root(folder)):
        return folder
    return root if any(os.path.exists(root / name) for name in paths) else folder
