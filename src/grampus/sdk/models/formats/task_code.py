"""Finds a model's modules among the files of the task that has made it.

Those are the task's bundle, and on top of it the files that the task has kept. Nothing comes from
this machine, whose copies may have been edited since.
"""

from __future__ import annotations

import filecmp
import glob
import posixpath
import sys
import zipfile
import zlib
from collections.abc import Callable, Iterable, Mapping, Sequence
from functools import cache, cached_property, partial
from pathlib import Path, PurePosixPath

from grampus.domain.path_patterns import is_matched
from grampus.domain.task_setup import TaskSetup, with_installed
from grampus.domain.training.job_files import INSTALLED
from grampus.errors import InvalidInput, Problem
from grampus.sdk.loading.bundle import PROJECT_LIMIT
from grampus.sdk.loading.packages import imported_modules
from grampus.sdk.models.formats.model_packages import is_package
from grampus.sdk.models.model_files import SourceFile

#: For each path, a function that puts the file on this machine. It may raise a GrampusError.
LazyFiles = Mapping[str, Callable[[], Path]]


class TaskCode:
    """Its methods raise InvalidInput."""

    def __init__(
        self,
        setup: TaskSetup,
        read_bundle: Callable[[], LazyFiles],
        kept: LazyFiles,
        include: Iterable[str] = (),
    ) -> None:
        """`include` has the patterns of further files, which start from the task's folder."""
        if INSTALLED in kept:
            setup = with_installed(setup, kept[INSTALLED]().read_text(errors="replace").split())
        self.setup = setup
        self._read_bundle, self._kept, self._patterns = read_bundle, kept, tuple(include)
        #: The folders in which modules were found, the first one first.
        self._used: dict[str, None] = {}

    @cached_property
    def _files(self) -> LazyFiles:
        sent = self._read_bundle() if self.setup.uses_bundle else {}
        kept = {self._in_bundle(name): fetch for name, fetch in self._kept.items()}
        return {**sent, **kept}

    @cached_property
    def _modules(self) -> dict[str, set[str]]:
        """The files and folders that Python could import under each name."""
        found: dict[str, set[str]] = {}
        for path in map(PurePosixPath, self._files):
            if path.suffix == ".py":
                for each in (path, *path.parents[:-1]):
                    found.setdefault(each.name.removesuffix(".py"), set()).add(str(each))
        return found

    def module_files(
        self, modules: Iterable[str], words: Iterable[str], present: Sequence[SourceFile]
    ) -> tuple[set[str], tuple[SourceFile, ...]]:
        """Returns which of the names are the user's modules, and the files of those and of all that
        they import. `words` may be modules. `present` are the model's own Python files."""
        own = {_top(each.path) for each in present}
        todo = [(name, False) for name in sorted(words, reverse=True)]
        todo += [(name, True) for name in sorted({*modules, *_imports(present)}, reverse=True)]
        files: list[SourceFile] = []
        while todo:
            name, is_certain = todo.pop()
            if name in own or name in sys.stdlib_module_names or name in ("grampus", "__main__"):
                continue
            if (path := self._locate(name, is_certain)) is not None:
                own.add(name)
                self._used[_parent(path)] = None
                found = [self._source(each, _parent(path)) for each in self._below(path)]
                files += found
                todo += [(each, is_certain) for each in _imports(found)]
        return own, tuple(files)

    def included_files(self) -> tuple[SourceFile, ...]:
        """Call it after `module_files`. A file beside a module that has moved to the top of the
        version is stored there too."""
        folders = dict.fromkeys([*self._used, self.setup.cwd])
        return tuple(
            self._source(path, folder)
            for path in self._included
            for folder in folders
            if folder == "." or path.startswith(f"{folder}/")
        )

    @cached_property
    def _included(self) -> list[str]:
        found = []
        for pattern in self._patterns:
            paths = [path for path in self._files if is_matched(path, self._in_bundle(pattern))]
            if not paths:
                why = f": {self.setup.obstacle}" if self.setup.obstacle else ""
                text = f"matches none of the files that {self.setup.title} got or has kept{why}"
                raise InvalidInput([Problem(text, field="include", found=repr(pattern))])
            found += paths
        return found

    def _locate(self, name: str, is_certain: bool) -> str | None:
        """Returns the file or folder that the task has imported as `name`."""
        found = sorted(self._modules.get(name, ()), key=lambda path: (self._rank(path), path))
        for folder in self.setup.import_path:
            if here := [path for path in found if _parent(path) == folder]:
                return here[0]
        possible = [path for path in found if self._may_be_imported(path, name)]
        chosen = (
            [path for path in found if _parent(path) in self._command_folders]
            or [path for path in found if _parent(path) in self._used]
            or possible
        )
        named = [path for path in chosen if not {*self._below(path)}.isdisjoint(self._included)]
        chosen = named or chosen
        chosen = [path for path in chosen if self._rank(path) == self._rank(chosen[0])]
        if all(self._are_equal(chosen[0], path) for path in chosen[1:]):
            return next(iter(chosen), None)
        if not is_certain:
            return None
        text = (
            f"the model needs `{name}`, and {self.setup.title} has several:"
            f" {', '.join(chosen[:5])}. Name the one that it has imported with `grampus model add"
            " --from-run RUN --include PATH`"
        )
        raise InvalidInput([Problem(text)])

    def _rank(self, path: str) -> int:
        """Python takes a folder without `__init__.py` only if it finds nothing else."""
        return 0 if path in self._files or f"{path}/__init__.py" in self._files else 1

    @cached_property
    def _command_folders(self) -> set[str]:
        folders = {self.setup.cwd} if self.setup.imports_from_cwd else set()
        for script in self.setup.scripts:
            # The command may have changed to another folder first.
            folders |= {_parent(each) for each in self._files if f"/{each}".endswith(f"/{script}")}
        return folders

    def _may_be_imported(self, path: str, name: str) -> bool:
        """A task can put any folder on `sys.path`, but `examples/pandas.py` isn't its pandas."""
        if _parent(path) in (".", "src", self.setup.cwd):
            return True
        is_inside_package = f"{_parent(path)}/__init__.py" in self._files
        return not (self._rank(path) or is_inside_package or is_package(name, self.setup.requires))

    def _are_equal(self, one: str, other: str) -> bool:
        ours, theirs = self._below(one), self._below(other)
        return len(ours) == len(theirs) and all(
            a.removeprefix(one) == b.removeprefix(other)
            and filecmp.cmp(self._files[a](), self._files[b](), shallow=False)
            for a, b in zip(ours, theirs, strict=True)
        )

    def _below(self, path: str) -> list[str]:
        """Returns the file at `path`, or those in that folder."""
        found = (each for each in self._files if each.startswith(path))
        return sorted(each for each in found if is_matched(each, glob.escape(path)))

    def _source(self, path: str, folder: str) -> SourceFile:
        file = self._files[path]()
        return SourceFile(posixpath.relpath(path, folder), file, file.stat().st_size)

    def _in_bundle(self, path: str) -> str:
        return posixpath.normpath(posixpath.join(self.setup.cwd, path))


def bundle_files(archive: Path, folder: Path) -> LazyFiles:
    """Returns the files of a bundle, which are unpacked into `folder` when they are needed."""
    try:
        with zipfile.ZipFile(archive) as file:
            entries = [each for each in file.infolist() if not each.is_dir()]
    except zipfile.BadZipFile:
        entries = []  # No task can have run with it.
    if sum(each.file_size for each in entries) > PROJECT_LIMIT:
        entries = []

    def unpack(entry: zipfile.ZipInfo) -> Path:
        try:
            with zipfile.ZipFile(archive) as file:
                return Path(file.extract(entry, folder))
        except (zipfile.BadZipFile, zlib.error, EOFError) as error:
            raise InvalidInput([Problem(f"cannot be unpacked: {error}", entry.filename)]) from error

    return {posixpath.normpath(each.filename): cache(partial(unpack, each)) for each in entries}


def _imports(files: Iterable[SourceFile]) -> list[str]:
    paths = (each.source for each in files if isinstance(each.source, Path))
    return sorted({name.partition(".")[0] for path in paths for name in imported_modules(path)})


def _parent(path: str) -> str:
    return posixpath.dirname(path) or "."


def _top(path: str) -> str:
    return path.partition("/")[0].removesuffix(".py")
