"""What a task ran with, as far as a model that it has made needs the same."""

from __future__ import annotations

import posixpath
import re
from collections.abc import Mapping, Sequence

from msgspec import Struct
from msgspec.structs import replace

from grampus.domain.definition.import_path import import_path
from grampus.domain.definition.python_lines import PYTHON
from grampus.domain.definition.requirements import OPTIONS, canonical_lines
from grampus.domain.workflow import Notebook, Shell, Task

#: Why the code of a task is out of reach, as the end of a sentence.
NOT_AN_AUTHOR = "only the authors of its workflow may read its code"
TAKEN_OVER = "it has taken its files over from an earlier run, so register them from there"
_SCRIPT = re.compile(r"[\w./-]+\.py\b")
_IMPORTS_FROM_CWD = re.compile(r"\s-[mc]\s")
_AFTER_NAME = re.compile(r"[=\[ ]")
#: The version and the commit of each package, by name. A package from a URL has no version.
Resolution = Mapping[str, tuple[str, str]]


class TaskSetup(Struct, frozen=True):
    """Paths are relative to the task's bundle."""

    #: Such as "task job.2 of run k3v9x2".
    title: str
    #: The exact packages, as lines of a requirements file. () if they weren't recorded.
    requires: tuple[str, ...] = ()
    #: The folder in which it has worked, and from which it has kept files.
    cwd: str = "."
    #: False if it ran in a folder of its worker, and imported from there.
    uses_bundle: bool = True
    #: The folders that Python searched, in order. For a command, they are unknown.
    import_path: tuple[str, ...] = ()
    #: The scripts that its command names. Python searches beside them.
    scripts: tuple[str, ...] = ()
    #: Whether its command has `python -m` or `-c`, which search `cwd`.
    imports_from_cwd: bool = False
    #: Why its bundle is out of reach, or "".
    obstacle: str = ""


def describe_task(title: str, task: Task | None, resolutions: Sequence[Resolution]) -> TaskSetup:
    """`resolutions` has the task's pins for each platform. `task` is None if it can't be read."""
    if task is None:
        return TaskSetup(title, _pinned((), resolutions))
    requires, action = _pinned(task.requires, resolutions), task.action
    cwd = posixpath.normpath(task.cwd or ".")
    is_elsewhere = cwd.startswith(("/", "~", "..")) or "{{" in cwd
    cwd = "." if is_elsewhere else cwd
    if isinstance(action, Shell):
        scripts = tuple(map(posixpath.normpath, _SCRIPT.findall(action.command)))
        from_cwd = _IMPORTS_FROM_CWD.search(action.command) is not None
        return TaskSetup(title, requires, cwd, not is_elsewhere, (), scripts, from_cwd)
    folders = import_path(".", task.env)
    if isinstance(action, Notebook) and action.file:
        folders.insert(0, posixpath.dirname(action.file))
    return TaskSetup(title, requires, cwd, import_path=tuple(map(posixpath.normpath, folders)))


def with_installed(setup: TaskSetup, installed: Sequence[str]) -> TaskSetup:
    """Lets the lines of `job_files.INSTALLED` replace the pins of the same packages."""
    if not setup.requires:  # The worker's packages are still unknown.
        return setup
    names = {line.partition("==")[0] for line in installed}
    others = [line for line in setup.requires if _AFTER_NAME.split(line)[0] not in names]
    pins = [line.partition("+")[0] for line in installed if "==" in line]
    return replace(setup, requires=canonical_lines([*others, *pins]))


def _pinned(requires: Sequence[str], resolutions: Sequence[Resolution]) -> tuple[str, ...]:
    """Returns () if a version is in doubt. A package that only some platforms need is left to the
    installer, and so is the build, such as `+cpu`."""
    lines = []
    for name in resolutions[0] if resolutions else ():
        if name == PYTHON or not all(name in each for each in resolutions):
            continue
        found = {(each[name][0].partition("+")[0], each[name][1]) for each in resolutions}
        version, commit = found.pop()
        line = f"{name}=={version}" if version else _from_url(name, commit, requires)
        if found or not line:
            return ()
        lines.append(line)
    # Only the workers whose own Python didn't fit have recorded one.
    lines += sorted({f"{PYTHON}=={each[PYTHON][0]}" for each in resolutions if PYTHON in each})[:1]
    options = [line for line in requires if line.partition(" ")[0] in OPTIONS]
    return canonical_lines([*options, *lines]) if lines else ()


def _from_url(name: str, commit: str, requires: Sequence[str]) -> str:
    for line in requires:
        if match := re.match(
            rf"({name}(?:\[.*?\])? @ [^/]+//[^/]+/[^@#\s]*)(@[^#\s]*)?(\S*)", line
        ):
            start, revision, rest = match.groups("")
            return f"{start}@{commit}{rest}" if commit else start + revision + rest
    return ""
