"""Reads which files a stored bundle has, and refuses tasks whose file is not among them."""

from __future__ import annotations

import posixpath
from collections.abc import Iterator

from grampus.api.backend import Backend
from grampus.api.definitions.code import open_code
from grampus.domain.datasets.options import has_datasets
from grampus.domain.validation.datasets import check_against_files
from grampus.domain.workflow import Notebook, Sql, Workflow
from grampus.errors import InvalidInput, Problem


class BundleFiles:
    """The names of the files in bundles, for one request. Workflows of a folder share a bundle."""

    def __init__(self, backend: Backend) -> None:
        self._backend = backend
        self._last: tuple[str, frozenset[str]] | None = None
        self._stored: set[str] = set()

    async def is_stored(self, hash: str) -> bool:
        if hash not in self._stored and await self._backend.blobs.has(hash):
            self._stored.add(hash)
        return hash in self._stored

    async def names(self, hash: str) -> frozenset[str]:
        """Returns the names; none if the bundle is not a zip. Raises NotFound."""
        if self._last is None or self._last[0] != hash:
            code = await open_code(self._backend, hash)
            self._last = hash, frozenset(map(posixpath.normpath, code.files))
        return self._last[1]

    async def check(self, workflow: Workflow) -> None:
        """Raises InvalidInput if the file of an `sql` or `notebook` task is not in the bundle, or
        if the bundle has a file in place of a dataset's folder."""
        if not (needed := list(_needed(workflow))) and not has_datasets(workflow):
            return
        names = frozenset() if workflow.bundle is None else await self.names(workflow.bundle)
        advice = "put it beside the workflow's file, outside of hidden folders, and apply that file"
        if problems := [
            Problem(f"the bundle has no file {file}: {advice}", field=field)
            for field, file in needed
            if posixpath.normpath(file) not in names
        ] + list(check_against_files(workflow, names)):
            raise InvalidInput(problems)


def _needed(workflow: Workflow) -> Iterator[tuple[str, str]]:
    for task in workflow.tasks:
        match task.action:
            case Sql(file=str(file)):
                yield f"tasks.{task.name}.sql.file", file
            case Notebook(file=str(file)):
                yield f"tasks.{task.name}.notebook.file", file
