"""Collects the files that a bundle has to contain.

With a Python file, the modules are added that it imports, also within functions. A package is added
as a whole, also one from another folder (see `packages`). Packages from other folders, and files
that are only likely to be needed, are added as long as the bundle is not too large. `named_files`
finds the files that a workflow names.
"""

from __future__ import annotations

import os
from collections.abc import Collection, Iterable
from pathlib import Path

from msgspec import Struct

from grampus.domain.credential_files import find_credentials
from grampus.domain.validation.locations import Locations, with_location
from grampus.domain.workflow import Python, Workflow
from grampus.errors import Problem
from grampus.sdk.checkout.file_rule import FILES_LIMIT, FileRule
from grampus.sdk.loading.bundle import BUNDLE_LIMIT, list_files
from grampus.sdk.loading.packages import ModuleLocation, imported_modules
from grampus.sdk.loading.unsent_paths import (
    UnsentPaths,
    describe_unsent,
    included_by,
    is_at_publish,
    paths_in,
)
from grampus.system.portable import relative_name
from grampus.system.text_files import display_path

#: Maximum length of a path, in characters. Longer texts are not paths.
PATH_LIMIT = 4096
#: Maximum number of warnings about one workflow.
_MAX_NOTES = 100
_NO_ROOM = (
    f"a bundle has at most {BUNDLE_LIMIT // 1024**2} MiB and {FILES_LIMIT} files. Store it "
    "where workers can read it"
)


class SourceFiles:
    """The files that a workflow needs, and the problems with them."""

    #: For messages: where a relative path has to be.
    beside = "beside the workflow's"
    inside = "in the folder of this file"

    def __init__(
        self,
        folder: Path,
        location: ModuleLocation,
        places: Locations | None = None,
        already_packed: Iterable[Path] = (),
    ) -> None:
        """`folder`: that of the file that declares the workflow. `location`: that file as a module.
        `places`: file and line of each field, for messages. `already_packed`: files that the bundle
        contains in any case."""
        self.folder = folder
        self._resolved = folder.resolve()
        self.files: dict[Path, None] = {}
        #: Files that importing the code creates, so that workers need no copy.
        self.made: set[Path] = set()
        #: Files of modules from other folders, each with the folder from which it is imported.
        self.packages: dict[tuple[Path, Path], None] = {}
        self._location = location
        self._places = places or {}
        self._already_packed = frozenset(already_packed)
        #: Candidates for `packages`, by the name of the module. `add_optional` decides on them.
        self._candidates: dict[str, dict[tuple[Path, Path], None]] = {}
        #: Paths that are likely to be needed, with their base folder and the field that names them.
        self._likely: dict[tuple[str, Path], str] = {}
        self._too_large: set[str] = set()
        #: The names that each module defines, as far as they were read; None if it cannot be said.
        self.defined_names: dict[Path, set[str] | None] = {}
        #: The texts that may be paths, each with its base folder, and the files of `include`.
        self._named: dict[tuple[str, Path], None] = {}
        self._included: set[Path] = set()
        self.problems: list[Problem] = []
        #: Warnings: things that are probably a mistake.
        self.notes: list[Problem] = []
        #: Warnings about code that tasks will not find, unless they use a stored bundle.
        self.missing: list[Problem] = []

    def add_problem(
        self, field: str, message: str, found: str | None = None, allowed: str | None = None
    ) -> None:
        """Adds a problem at the location of `field`."""
        problem = Problem(message, None, None, field or None, found, allowed)
        self.problems.append(with_location(problem, self._places))

    def add_note(self, field: str, message: str) -> None:
        """Adds a warning at the location of `field`, unless there is one with the same text."""
        if len(self.notes) < _MAX_NOTES and all(note.message != message for note in self.notes):
            self.notes.append(with_location(Problem(message, field=field or None), self._places))

    def add_missing(self, field: str, message: str) -> None:
        """Adds a warning to `missing`, unless there is one with the same text."""
        if len(self.missing) < _MAX_NOTES and all(each.message != message for each in self.missing):
            self.missing.append(with_location(Problem(message, field=field), self._places))

    def refuse_unsent(self, workflow: Workflow) -> None:
        """Adds a problem for each path that tasks or their code name, and that isn't sent. Call it
        when all files are added."""
        files = self.sent() | self._already_packed
        sent = {
            Path(os.path.abspath(path))
            for path in files
            if path in self._included or not find_credentials(relative_name(path, self.folder))
        }
        known = {each for path in sent for each in (path, *path.parents)}
        rule = FileRule(Path(os.path.abspath(self.folder)))
        unsent = UnsentPaths(rule, workflow, lambda x: x in known or rule.is_private(x), self.made)
        modules = [path for path in self.files if path.suffix == ".py"]
        if not any(isinstance(task.action, Python) for task in workflow.tasks):
            # The declaration and its imports only run here.
            named = {base / text for text, base in self._named}
            modules = [path for path in modules if path in named]
        self._refuse(unsent, self._named, modules, ".grampusignore, or in a project's `exclude`")

    def _refuse(
        self,
        unsent: UnsentPaths,
        named: Iterable[tuple[str, Path]],
        modules: Collection[Path],
        exclusion: str,
    ) -> None:
        found: dict[str, Problem] = {}
        for text, base in named:
            if name := unsent.find(text, base):
                message = f"a task names {describe_unsent(name, exclusion)}"
                if text in self._too_large:
                    message = f"{text} is not sent to workers: {_NO_ROOM}. If tasks don't read it,"
                    message += f" list it in {exclusion}"
                problem = Problem(message, field=self._likely.get((text, base)))
                found.setdefault(name, with_location(problem, self._places))
        included = included_by(modules)
        for module in modules:
            for text, line in paths_in(module):
                name = unsent.find_in_code(text, self.folder)
                name = name or unsent.find_in_code(text, module.parent)
                if not name or is_at_publish(module, line):
                    continue
                path = Path(os.path.abspath(self.folder / name))
                if not any(path.is_relative_to(x) or x.is_relative_to(path) for x in included):
                    message = f"the code names {describe_unsent(name, exclusion)}"
                    found.setdefault(name, Problem(message, display_path(str(module)), line))
        self.problems += [each for each in found.values() if each not in self.problems]

    def sent(self) -> frozenset[Path]:
        """Returns all files that have been collected so far."""
        return frozenset([*self.files, *(path for _, path in self.packages)])

    def can_send(self, name: str) -> bool:
        """Returns True if the file or folder `name` exists, and is inside of the folder."""
        path = os.path.join(self.folder, name)
        return os.path.exists(path) and Path(path).resolve().is_relative_to(self._resolved)

    def add_source(self, path: Path, near: Path | None = None) -> None:
        """Adds a Python file, and the modules that it imports. `near`: see `add_module`."""
        if path in self.files:
            return
        self.files[path] = None
        for name in imported_modules(path):
            self.add_module(name, near)

    def add_module(self, name: str, near: Path | None = None) -> bool:
        """Adds the module or package `name`. Returns False if it is none of the user's. `near`: a
        folder of the bundle that Python searches first."""
        top = name.partition(".")[0]
        for folder in dict.fromkeys((near or self.folder, self.folder)):
            file, package = folder / f"{top}.py", folder / top
            if package.is_dir() and (package / "__init__.py").exists():
                self._add_folder(package, near)
            elif file.is_file():
                self.add_source(file, near)
            elif package.is_dir() and next(package.rglob("*.py"), None):
                self._add_folder(package, near)
            else:
                continue
            return True
        return self._add_candidate(top)

    def _add_candidate(self, top: str) -> bool:
        """Adds a module from another folder to the candidates. Returns False if there is none."""
        if top not in self._candidates:
            files = self._candidates[top] = {}
            for found in self._location.find_module(top):
                for path in list_files(found) if found.is_dir() else [found]:
                    files[found.parent, path] = None
                    for name in imported_modules(path):
                        self.add_module(name)
        return bool(self._candidates[top])

    def _add_folder(self, folder: Path, near: Path | None = None) -> None:
        for path in list_files(folder):
            if path.suffix == ".py":
                self.add_source(path, near)
            else:
                self.files[path] = None

    def add_likely(self, text: str, base: Path, field: str) -> None:
        """Remembers a path that is likely to be needed, for `add_optional`. Ignores hidden files.
        `field` is the one that contains the path."""
        self._named[text, base] = None
        if all(part in (".", "..") or not part.startswith(".") for part in text.split("/")):
            self._likely.setdefault((text, base), field)

    def add_optional(self) -> None:
        """Adds modules from other folders, and files that are likely to be needed, as far as the
        limits of a bundle allow. Call it when all necessary files are added."""
        self._add_candidates()
        room = self._room()
        for text, base in self._likely:
            if base / text in self.files:
                continue
            found = SourceFiles(self.folder, self._location)
            if not found.add_path(text, base) or found.files.keys() <= self.files.keys():
                continue
            new = found.files.keys() - self.files.keys() - self._already_packed
            left = room.without(new)
            if left.is_left:
                self.add_path(text, base)
                room = left
            else:
                self._too_large.add(text)
        self._add_candidates()  # The files above may have imported further modules.

    def _add_candidates(self) -> None:
        own = self._location.package.partition(".")[0]
        for top, files in self._candidates.items():
            if files.keys() <= self.packages.keys():
                continue
            if top == own or self._room().without(path for _, path in files).is_left:
                self.packages |= files
            else:
                self.add_note("", f"the package `{top}` is not sent to workers: {_NO_ROOM}")

    def _room(self) -> _Room:
        files = {*self._already_packed, *self.files, *(path for _, path in self.packages)}
        return _Room(BUNDLE_LIMIT, FILES_LIMIT).without(files)

    def add_pattern(self, pattern: str) -> None:
        """Adds the files that a pattern of `include` matches."""
        if pattern.startswith("/") or ".." in Path(pattern).parts or not pattern:
            allowed = "a pattern below the folder of the file, such as sql/*.sql"
            self.add_problem("include", "is outside of the folder", repr(pattern), allowed)
            return
        found = False
        for path in sorted(self.folder.glob(pattern)):
            for file in list_files(path) if path.is_dir() else [path]:
                self.files[file] = None
                self._included.add(file)
                found = True
        if not found:
            self.add_problem("include", "matches no file", repr(pattern))

    def split_command(self, command: str) -> list[tuple[str, str]]:
        """Returns the parts of a command, each with the folder in which to look for its paths."""
        return [(command, ".")]

    def add_path(self, text: str, base: Path) -> bool:
        """Adds the file or folder `text`, relative to `base`. Returns False if there is none, or if
        it is outside of the workflow's folder."""
        if not text or text.startswith(("/", "~", "-")) or len(text) > PATH_LIMIT:
            return False
        self._named[text, base] = None
        if not os.path.exists(f"{base}/{text.rstrip('/')}"):  # Most words of a command are none.
            return False
        path = base / text
        try:
            resolved = path.resolve()
            if resolved == self._resolved or not resolved.is_relative_to(self._resolved):
                return False
            if path.is_file():
                if path.suffix == ".py":
                    self.add_source(path)
                else:
                    self.files[path] = None
                return True
            if path.is_dir() and "/" in text:
                self._add_folder(path)
                return True
        except (OSError, ValueError):
            return False
        return False


class _Room(Struct, frozen=True):
    """Number of bytes and files that can still be added to a bundle."""

    size: int
    count: int

    def without(self, files: Iterable[Path]) -> _Room:
        sizes = [path.stat().st_size for path in files if path.is_file()]
        return _Room(self.size - sum(sizes), self.count - len(sizes))

    @property
    def is_left(self) -> bool:
        return self.size >= 0 and self.count >= 0
