"""Finds the Python tasks of a YAML file whose module would be missing on the workers.

A module is in the bundle, or the workers have it installed. Only the user knows the latter for
sure, and says so with `installed`. Without that, a module counts as installed if it is installed
here, if the task has an environment of its own, or if the published version relies on it already.
"""

from __future__ import annotations

import io
import re
import zipfile
from collections.abc import Collection, Iterator

from msgspec import Struct

from grampus.domain.definition.import_path import IMPORT_PATH
from grampus.domain.workflow import Python, Task
from grampus.errors import Problem
from grampus.sdk.loading.loaded import Loaded
from grampus.sdk.loading.packages import is_importable


class Modules:
    """The modules in a bundle."""

    def __init__(self, files: Collection[str]) -> None:
        """`files`: the paths of its files."""
        #: Modules and packages, and folders that can be imported as namespace packages.
        self._all = set[str]()
        #: Those at the top that hide an installed one of the same name.
        self._tops = set[str]()
        for file in files:
            if file.endswith((".py", ".so", ".pyd")):
                *folders, name = file.split("/")
                parts = [*folders, name.partition(".")[0]]
                self._all.update(".".join(parts[: end + 1]) for end in range(len(parts)))
                if not folders or parts[1:] == ["__init__"]:
                    self._tops.add(parts[0])

    def __contains__(self, module: str) -> bool:
        return module in self._all

    def hides(self, module: str) -> bool:
        """Returns True if the package of `module` is in the bundle, so that Python looks for the
        module nowhere else."""
        return module.partition(".")[0] in self._tops


class Published(Struct, frozen=True):
    """What the newest version of a workflow says about its modules."""

    version: int
    called: frozenset[str]
    bundled: Modules


def files_of(bundle: bytes | None) -> list[str]:
    """Returns the paths of the files in a bundle."""
    if bundle is None:
        return []
    with zipfile.ZipFile(io.BytesIO(bundle)) as archive:
        return archive.namelist()


def calls_of(loaded: Loaded) -> dict[str, list[Task]]:
    """Returns the tasks that call a function by its name, by module. The tasks of a Python file
    are functions that it has imported, so it has none."""
    found: dict[str, list[Task]] = {}
    for task in loaded.workflow.tasks if loaded.source.suffix.lower() in (".yaml", ".yml") else ():
        if isinstance(task.action, Python) and "PYTHONPATH" not in task.env:
            found.setdefault(task.action.call.partition(":")[0], []).append(task)
    return found


def outside_modules(loaded: Loaded, bundled: Modules) -> Iterator[tuple[str, list[Task]]]:
    """Yields each module that is neither in the bundle nor known to be installed, with the tasks
    that call it."""
    for module, tasks in calls_of(loaded).items():
        folders = tasks[0].env.get(IMPORT_PATH, "").split(":")
        if any(f"{folder.replace('/', '.')}.{module}" in bundled for folder in folders):
            continue
        top = module.partition(".")[0]
        if module in bundled:
            continue
        if not bundled.hides(module):
            tasks = [task for task in tasks if not _is_required(top, task)]
            if not tasks or loaded.is_installed(module) or is_importable(top):
                continue
        yield module, tasks


def judge(
    module: str, tasks: list[Task], bundled: Modules, published: Published | None
) -> tuple[Problem, bool]:
    """Returns what to say about one of `outside_modules`, and True if that is an error."""
    top, file = module.partition(".")[0], f"{module.replace('.', '/')}.py"
    plain = [task for task in tasks if not task.requires and task.python is None]
    field = f"tasks.{(plain or tasks)[0].name}.python.call"
    if bundled.hides(module):
        return Problem(
            f"the package `{top}` has no module `{module}`: add {file}", field=field
        ), True
    missing = f"the module `{module}` is not among the files of the workflow"
    declare = f"`installed: [{top}]` at the top of the file"
    fix = f"put {file} next to the workflow file; if the workers have it installed, write {declare}"
    if published is not None:
        if module in published.bundled:
            text = f"{missing}, as it was in version {published.version}: {fix}"
            return Problem(text, field=field), True
        if module in published.called:
            plain = []
    if plain:
        return Problem(f"{missing}: {fix}", field=field), True
    text = f"{missing}, so the workers need it installed; to confirm that, write {declare}"
    return Problem(text, field=field), False


def _is_required(top: str, task: Task) -> bool:
    """Returns True if the task requires a package with the name of the module, or one of the
    user's own."""
    name = re.compile(rf"\./|{top.replace('_', '[-_.]')}(?![\w.-])", re.IGNORECASE)
    return any(map(name.match, task.requires))
