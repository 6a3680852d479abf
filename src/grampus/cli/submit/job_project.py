"""Gives a job what its command has in the checkout: the locked packages, the project itself, and
the commit."""

from __future__ import annotations

import re
from collections.abc import Mapping, Sequence
from typing import Any

from msgspec.structs import replace

from grampus.cli.submit.sent_files import SentFiles
from grampus.domain.definition.project_lines import (
    BUILT_MODULES,
    ITSELF,
    LOCK,
    PROJECT_FILES,
    PYPROJECT,
    is_itself,
    project_line,
)
from grampus.domain.definition.python_lines import (
    PYTHON,
    is_python_line,
    without_python,
)
from grampus.domain.definition.requirements import CONSTRAINT
from grampus.domain.workflow import Shell, Task
from grampus.errors import UsageError
from grampus.sdk.checkout.file_rule import FileRule
from grampus.sdk.checkout.git import read_checkout
from grampus.sdk.tracing.uv_projects import is_package, local_paths, reader_of, workspace_lock
from grampus.system.portable import normal_name
from grampus.system.python_request import pinned_python, required_python


def with_packages(
    task: Mapping[str, Any], sent: SentFiles, program: str, python: str | None = None
) -> tuple[dict[str, Any], list[str]]:
    """Returns the fields of the task with the project and its Python in `requires`, and notes for
    the user. `python` is the value of --python."""
    given = task.get("requires", ())
    pythons = [_python_line(python)] if python else list(filter(is_python_line, given))
    requires, notes = without_python(given), list[str]()
    if "image" in task and python:
        raise UsageError("an image has its own Python: remove --python or --image")
    if sent.folder is not None and "image" not in task:
        requires, notes = _with_project(requires, sent, program)
        if not pythons and program != "uv":
            pythons = _python_of_project(requires, sent)
    lines = [*requires, *pythons]
    return {**task, "requires": lines} if lines else dict(task), notes


def _python_line(versions: str) -> str:
    if not re.fullmatch(r"(([<>]=?|[=!~]=)?3\.\d+(\.(\d+|\*))?(,(?=[<>=!~])|$))+", versions):
        raise UsageError(f"--python {versions}: write a version such as 3.13, or '>=3.12'")
    return f"{PYTHON}=={versions}" if versions[0].isdigit() else PYTHON + versions


def _python_of_project(requires: Sequence[str], sent: SentFiles) -> list[str]:
    """A worker that installs the project reads these files itself."""
    assert sent.folder is not None
    is_installed = any(project_line(f"./{normal_name(name)}") for name in requires)
    if is_installed or PYPROJECT not in sent.sizes or not (wanted := required_python(sent.folder)):
        return []
    pinned = pinned_python(sent.folder)
    return [PYTHON + wanted, f"{CONSTRAINT} {PYTHON}{pinned}"] if pinned else [PYTHON + wanted]


def _with_project(
    requires: list[str], sent: SentFiles, program: str
) -> tuple[list[str], list[str]]:
    assert sent.folder is not None
    notes = []
    if not requires and program != "uv" and PYPROJECT in sent.sizes:
        if LOCK in sent.sizes:
            requires = [LOCK]
            notes.append(f"installing {LOCK}; to use the worker's packages, add --exclude {LOCK}")
        elif (sent.folder / LOCK).is_file() and FileRule(sent.folder).is_ignored(
            sent.folder / LOCK
        ):
            notes.append(f"git ignores {LOCK}: to install it, add --include {LOCK}")
        elif lock := workspace_lock(sent.folder):
            notes.append(f"{lock} isn't used: to install it, submit from its folder")
        elif is_package(sent.folder):
            notes.append(f"to install this project for the job, add --requires {PYPROJECT}")
    named = [line for name in requires if (line := project_line(f"./{normal_name(name)}"))]
    if any(not line.folder and not line.group for line in named):
        if PYPROJECT in sent.sizes and is_package(sent.folder):
            requires.append(ITSELF)
    elif requires and not named and LOCK in sent.sizes:
        notes.append(f"{LOCK} isn't used: to install it too, add --requires {LOCK}")
    return requires, notes


def with_checkout(task: Task, sent: SentFiles) -> Task:
    """Returns the task with the variables that describe its files. Raises UsageError if a file that
    uv needs isn't sent."""
    _check_sent(task.requires, sent)
    if sent.folder is None or not isinstance(task.action, Shell):
        return task
    exports = ""
    if (checkout := read_checkout(sent.folder)).commit:
        exports += f"export GRAMPUS_COMMIT={checkout.commit}{'-dirty' if checkout.dirty else ''}; "
    if any(map(is_itself, task.requires)) and task.cwd is None and "PYTHONPATH" not in task.env:
        # Paths built from `__file__` then lead to the job's own folder, and not to a shared copy.
        # But only that copy has the modules that the build creates.
        exports += f'[ -e "$VIRTUAL_ENV/{BUILT_MODULES}" ] || '
        is_src_layout = (sent.folder / "src").is_dir() and "src/__init__.py" not in sent.sizes
        rest = "${PYTHONPATH:+:$PYTHONPATH}" if task.engine else ""  # An engine adds to it.
        exports += f'export PYTHONPATH="$PWD{"/src" if is_src_layout else ""}{rest}"; '
    return replace(task, action=replace(task.action, command=exports + task.action.command))


def _check_sent(requires: Sequence[str], sent: SentFiles) -> None:
    for project in filter(None, map(project_line, requires)):
        if sent.folder is None:
            raise UsageError(f"--requires {project.file} needs its files: remove --no-folder")
        read = reader_of(sent.folder / project.folder)
        for name in (project.file, *filter(read, PROJECT_FILES), *local_paths(read)):
            path = normal_name(project.folder + name)
            if not any(f"{file}/".startswith(f"{path}/") for file in sent.sizes):
                raise UsageError(
                    f"uv needs {path} to install the project, but it isn't sent: add it with"
                    " --include, or submit from a folder that contains it"
                )
