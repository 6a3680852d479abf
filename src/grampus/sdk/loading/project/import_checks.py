"""Checks that importing a file of a project has used only what workers will have: the files
that are sent, the locked packages, and a suitable Python."""

from __future__ import annotations

import sys
from collections.abc import Iterable, Iterator, Mapping
from functools import cached_property
from importlib import metadata
from pathlib import Path

from packaging.utils import canonicalize_name, canonicalize_version

from grampus.domain.definition.project_lines import LOCK
from grampus.sdk.loading.packages import imported_modules, is_installed
from grampus.sdk.tracing.uv_projects import locked_versions, reader_of

USE_UV = "run this command with `uv run`, as in `uv run grampus deploy`"


class LockedPackages:
    """Compares the packages of this Python with the lock file of a project."""

    def __init__(self, root: Path) -> None:
        self._root = root

    @cached_property
    def _differences(self) -> dict[str, str]:
        found = {}
        for name, versions in locked_versions(reader_of(self._root)).items():
            try:
                installed = metadata.version(name)
            except metadata.PackageNotFoundError:
                continue
            if canonicalize_version(installed) not in map(canonicalize_version, versions):
                found[name] = f"{name} {installed}, but {LOCK} has {' or '.join(versions)}"
        return found

    @cached_property
    def _owners(self) -> Mapping[str, list[str]]:
        return metadata.packages_distributions()

    def check(self, reads: Iterable[Path]) -> Iterator[str]:
        """Yields an error for each package in another version that these files have imported.
        Other packages, such as those of Grampus itself, can't have shaped a workflow."""
        if not self._differences:
            return
        modules = {name for x in reads if not is_installed(x) for name in imported_modules(x)}
        tops = {name.partition(".")[0] for name in modules if name in sys.modules}
        used = {canonicalize_name(each) for top in tops for each in self._owners.get(top, ())}
        for name in sorted(self._differences.keys() & used):
            yield f"was imported with {self._differences[name]}: {USE_UV}"
