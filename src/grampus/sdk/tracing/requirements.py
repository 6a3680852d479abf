"""Reads the option `requires` of workflows and tasks: requirements, or files with them.

Files are read when the workflow is loaded, so that a change of one is a new version of the
workflow.
"""

from __future__ import annotations

import os
import re
from collections.abc import Iterable, Iterator
from functools import partial
from pathlib import Path
from typing import Any

from msgspec.structs import replace

from grampus.domain.definition.canonical_forms import index_first, split_option
from grampus.domain.definition.project_lines import (
    ITSELF,
    LOCK,
    project_line,
)
from grampus.domain.definition.requirements import (
    FILE_NAME,
    MAX_LINES,
    canonical_lines,
    is_archive,
)
from grampus.domain.workflow import Notebook, Python, Shell, Task
from grampus.errors import InvalidInput, Problem
from grampus.sdk.tracing.field_reader import FieldReader
from grampus.sdk.tracing.requirement_files import (
    Locate,
    as_itself,
    read_requirements,
    without_selection,
)
from grampus.sdk.tracing.uv_projects import (
    check_project,
    is_package,
    is_uv_project,
    workspace_lock,
)
from grampus.system.portable import relative_name
from grampus.system.project_root import find_root, project_of

#: These names mean a file if there is one. A script called `dbt` does not hide that package.
_MAY_BE_FILE = re.compile(r"[./]|^(requirements|constraints)")
_ALLOWED = "requirements such as duckdb==1.4, or a file such as requirements.txt"


def read_requires(
    reader: FieldReader,
    raw: Any,
    field: str,
    folder: Path | None,
    *,
    has_bundle: bool = True,
    locate: Locate | None = None,
) -> tuple[str, ...]:
    """Returns the requirements in canonical form. `raw` is one, a list of them, or a file:
    `requirements.txt`, `pyproject.toml` or `conda.yaml`. Problems go to `reader`.

    `folder` is that of the workflow; None is the working directory. Without `has_bundle`, workers
    get no files, so a project is turned into a list of packages."""
    lines = [raw] if isinstance(raw, str | os.PathLike) else raw
    if isinstance(lines, list | tuple):
        lines = [os.fspath(line) if isinstance(line, os.PathLike) else line for line in lines]
    if not isinstance(lines, list | tuple) or not all(isinstance(line, str) for line in lines):
        reader.add_problem(field, "cannot be used", raw, _ALLOWED)
        return ()
    try:
        expanded = _expand(lines, folder or Path(), reader.notes, has_bundle, locate)
        return canonical_lines(index_first(canonical_lines(_limited(expanded))))
    except InvalidInput as error:
        reader.problems += [each for each in error.problems if each not in reader.problems]
    except ValueError as error:
        reader.add_problem(field, str(error))
    return ()


def _limited(lines: Iterable[str]) -> Iterator[str]:
    """Yields `lines`, and raises ValueError once they are far more than a task can have. The exact
    limit applies to the canonical form, in which different lines can become one."""
    seen: set[str] = set()
    for line in lines:
        seen.add(line)
        if len(seen) > 4 * MAX_LINES:
            raise ValueError(f"the list is too long: a task has at most {MAX_LINES} requirements")
        yield line


def default_requires(folder: Path | None) -> str | None:
    """Returns `requires` for a workflow in `folder` that sets none: in a project, the lock file."""
    root = project_of(folder) if folder else None
    return LOCK if root and os.path.isfile(root / LOCK) else None


def _expand(
    lines: Iterable[str],
    folder: Path,
    notes: list[Problem],
    has_bundle: bool,
    locate: Locate | None,
) -> Iterator[str]:
    """Yields requirements, with the content of files in place of their names."""
    root = project_of(folder)
    for line in map(as_itself, lines):
        name = _named_file(line.strip(), root or folder)
        if name is None:
            yield line
            continue
        file = without_selection(name)
        base = root or folder
        if not os.path.exists(base / file):
            base = find_root(folder) or folder  # A job can name a file of its project.
        if not os.path.isfile(base / file):
            where = "in the project's root" if root else "beside the workflow's"
            raise ValueError(f"there is no file {file} {where}")
        for_uv = partial(_line_for_uv, base, root is not None, notes) if has_bundle else None
        yield from read_requirements(
            base / name, with_paths=True, notes=notes, for_uv=for_uv, locate=locate
        )
        project = project_line(f"./{relative_name(base / name, base)}") if has_bundle else None
        if root and project and not project.folder and not project.group and is_package(root):
            yield ITSELF


def _line_for_uv(base: Path, has_all_files: bool, notes: list[Problem], file: Path) -> str | None:
    """Returns the line that hands a project below `base` to uv, if `file` belongs to one."""
    path = relative_name(file, base)
    if path.startswith("../") or not (project := project_line(f"./{path}")):
        return None
    home = base / project.folder
    if not (home / LOCK).exists() and (lock := workspace_lock(home)):
        notes.append(Problem(f"{lock} isn't used: require it from the root of the workspace"))
    if not is_uv_project(home, has_all_files=has_all_files):
        return None
    notes += map(Problem, check_project(home, project))
    return f"./{path}"


def _named_file(line: str, folder: Path) -> str | None:
    """Returns the file with requirements that a line names; None if it is a requirement itself."""
    option, value = split_option(line)
    if option in ("-r", "--requirement") and value:
        return value
    if option == "--group" and value:
        return value if ":" in value else f"pyproject.toml:{value}"
    file = without_selection(line)
    is_source_folder = line.startswith(".") and os.path.isdir(folder / line)
    if option or "://" in line or is_archive(line) or is_source_folder:
        return None
    is_there = _MAY_BE_FILE.search(file) and os.path.isfile(folder / file)
    is_folder = file == "requirements" and os.path.isdir(folder / file)
    return line if is_there or is_folder or FILE_NAME.fullmatch(file) else None


def with_default(task: Task, requires: tuple[str, ...]) -> Task:
    """Returns the task with the requirements of its workflow. Tasks that run no code of users do
    not need them, and `python=` and `image` name an environment that exists already."""
    has_own = task.python is not None or task.image is not None
    if has_own or not isinstance(task.action, Shell | Python | Notebook):
        return task
    return replace(task, requires=requires)
