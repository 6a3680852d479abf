"""Adds to each path in `requires` the hash of the file or folder at that path.

A changed wheel or source folder is thus another requirement, and workers make a new environment for
it. Other changes of the bundle make none.
"""

from __future__ import annotations

import hashlib
import io
import zipfile
from functools import cached_property

from msgspec.structs import replace

from grampus import ids
from grampus.domain.definition.project_lines import (
    LOCK,
    PROJECT_FILES,
    PYPROJECT,
    project_line,
)
from grampus.domain.definition.requirements import local_path, with_digest
from grampus.domain.workflow import Task
from grampus.sdk.loading.variable_search import VariableSearch
from grampus.sdk.tracing.uv_projects import (
    has_dynamic_dependencies,
    local_paths,
)
from grampus.system.portable import normal_name
from grampus.system.python_request import PIN_FILE


class Digests:
    """The hashes of a bundle and of paths in it. Workflows that share a bundle share these too."""

    def __init__(self, bundle: bytes) -> None:
        self._bundle = bundle
        self.whole = ids.content_hash(bundle)
        self._known: dict[str, str] = {}

    def of(self, path: str) -> str:
        if path not in self._known:
            with zipfile.ZipFile(io.BytesIO(self._bundle)) as archive:
                self._known[path] = _digest(archive, path)
        return self._known[path]

    @cached_property
    def variables(self) -> VariableSearch:
        return VariableSearch(self._bundle)


def with_digests(tasks: tuple[Task, ...], bundle: bytes | Digests) -> tuple[Task, ...]:
    """Returns the tasks with hashes in their `requires`."""
    digests = Digests(bundle) if isinstance(bundle, bytes) else bundle

    def pinned(line: str) -> str:
        path = local_path(line)
        return line if path is None else with_digest(line, digests.of(path))

    return tuple(
        replace(task, requires=tuple(map(pinned, task.requires))) if task.requires else task
        for task in tasks
    )


def _digest(archive: zipfile.ZipFile, path: str) -> str:
    found = hashlib.sha256()
    names, paths = archive.namelist(), [path]
    if project := project_line(f"./{path}"):
        folder = project.folder

        def read(name: str) -> bytes:
            return archive.read(folder + name) if folder + name in names else b""

        paths = [normal_name(folder + name) for name in (*PROJECT_FILES, *local_paths(read))]
        paths += [PIN_FILE, folder + PIN_FILE]
        if not read(LOCK) and b"workspace" in read(PYPROJECT):
            paths = ["."]  # Only a lock file lists the folders of the members.
        if not read(LOCK) and has_dynamic_dependencies(read):
            paths = ["."]  # The build may read them from any file.
    for name in names:
        if any(each in (".", name) or name.startswith(f"{each}/") for each in paths):
            content = hashlib.sha256(archive.read(name)).digest()
            found.update(name.removeprefix(path).encode() + b"\0" + content)
    return found.hexdigest()[:32]
