"""Finds the code that a model needs: modules of the user become files of the version, installed
packages become requirements."""

from __future__ import annotations

import os
import sys
from collections.abc import Iterable, Mapping
from functools import cache
from pathlib import Path

from grampus.domain.definition.requirements import canonical_lines
from grampus.domain.scalars.suggestions import did_you_mean
from grampus.errors import InvalidInput, Problem
from grampus.sdk.loading.defined_names import names_defined_in
from grampus.sdk.loading.packages import ModuleLocation, imported_modules
from grampus.sdk.loading.source_files import SourceFiles
from grampus.sdk.models.model_files import SourceFile, display, list_model_files, source_file

#: Packages by module, for those that are known even if they are not installed here.
_PACKAGES = {"sklearn": "scikit-learn", "skops": "skops"}


def callable_files(call: str, folder: Path) -> tuple[tuple[SourceFile, ...], tuple[str, ...]]:
    """Returns the files of `module:name` and of what it imports, and warnings. Nothing is imported.
    `folder`: where modules are searched first. Raises InvalidInput."""
    module, _, name = call.partition(":")
    sources = SourceFiles(folder, ModuleLocation("", folder, (folder,)))
    path = folder / Path(*module.split("."))
    file = next((f for f in (path.with_suffix(".py"), path / "__init__.py") if f.is_file()), None)
    is_here = (folder / module.partition(".")[0]).exists()
    if not sources.add_module(module) or (is_here and file is None):
        known = [each.stem for each in folder.glob("*.py")]
        text = f"there is no module `{module}` here{did_you_mean(module, known)}"
        raise InvalidInput([Problem(text, found=repr(call))])
    defined = None if file is None else names_defined_in(file)
    first = name.partition(".")[0]
    if defined is not None and first not in defined:
        text = f"module `{module}` defines no `{first}`{did_you_mean(first, defined)}"
        raise InvalidInput([Problem(text, display(file) if file else None, found=repr(call))])
    return _collect(sources)


def own_module_files(
    modules: Iterable[str], folder: Path, other: Path
) -> tuple[set[str], tuple[SourceFile, ...]]:
    """Returns which of `modules` are the user's, and their files. They are searched in `folder`,
    where Python finds them, and in `other`."""
    sources = SourceFiles(folder, ModuleLocation("", folder, (folder, other)))
    own = {name for name in modules if not _is_standard(name) and sources.add_module(name)}
    return own, _collect(sources)[0]


def imports_of(files: Iterable[SourceFile]) -> set[str]:
    """Returns the top-level modules that the Python files import, other than each other and
    Grampus, which every worker has."""
    own, found = {"grampus"}, set()
    for file in files:
        own.add(file.path.partition("/")[0].removesuffix(".py"))
        if isinstance(file.source, Path) and file.source.suffix == ".py":
            found |= {name.partition(".")[0] for name in imported_modules(file.source)}
    return found - own


def find_requirements(
    modules: Iterable[str], known: Mapping[str, str]
) -> tuple[tuple[str, ...], list[str]]:
    """Returns the packages that contain `modules`, with their versions in this environment, and the
    modules that are not installed here. `known`: versions of packages that are known already."""
    from importlib.metadata import PackageNotFoundError, packages_distributions, version

    found = {f"{name}=={number}" for name, number in known.items()}
    missing = []
    # It reads the file lists of all installed packages, which can take seconds.
    packages = cache(packages_distributions)
    for module in modules:
        if _is_standard(module):
            continue
        name = _PACKAGES.get(module) or packages().get(module, [""])[0]
        if name in known:
            continue
        try:
            found.add(f"{name}=={version(name).partition('+')[0]}")
        except (ValueError, PackageNotFoundError):
            missing.append(module)
    return canonical_lines(found), missing


def included_files(patterns: Iterable[str], folder: Path) -> tuple[SourceFile, ...]:
    """Returns the files below `folder` that match. A folder that matches is taken as a whole.
    Raises InvalidInput."""
    found: dict[str, SourceFile] = {}
    problems: list[Problem] = []
    for pattern in patterns:
        if not pattern or os.path.isabs(pattern) or ".." in Path(pattern).parts:
            allowed = "a path or pattern below the working directory, such as weights/*.npy"
            text = "is outside of the working directory"
            problems.append(Problem(text, None, None, "include", repr(pattern), allowed))
            continue
        paths = sorted(folder.glob(pattern))
        if not paths:
            problems.append(Problem("matches no file", None, None, "include", repr(pattern)))
        for path in paths:
            is_folder = path.is_dir()
            inner = list_model_files(path, folder) if is_folder else (source_file(path, folder),)
            found |= {file.path: file for file in inner}
    if problems:
        raise InvalidInput(problems)
    return tuple(found.values())


def _is_standard(module: str) -> bool:
    return module in sys.stdlib_module_names or module in ("builtins", "__builtin__", "copy_reg")


def _collect(sources: SourceFiles) -> tuple[tuple[SourceFile, ...], tuple[str, ...]]:
    sources.add_optional()
    files = {path: source_file(path, sources.folder) for path in sources.files}
    for root, path in sources.packages:
        files.setdefault(path, source_file(path, root))
    # If a path occurs twice, the file of the folder takes precedence.
    by_path = {file.path: file for file in reversed(files.values())}
    return tuple(by_path.values()), tuple(note.message for note in sources.notes)
