"""The files of a project: which of them count, and which declare workflows.

A `Project` remembers what it has read, so that the time to load all workflows grows only with their
number. Make a new one for each command.
"""

from __future__ import annotations

import os
import re
from collections.abc import Container, Iterator
from functools import cached_property
from pathlib import Path

from grampus.errors import Problem
from grampus.sdk.checkout.file_rule import FileRule
from grampus.sdk.checkout.git import absent_paths
from grampus.sdk.loading.declaring import FILE_LIMIT, SUFFIXES, may_declare_workflow
from grampus.sdk.loading.left_out import has_tasks
from grampus.sdk.loading.packages import ModuleLocation, locate_module
from grampus.sdk.loading.project.file import ProjectFile, read_project_file
from grampus.sdk.loading.project.import_cache import ImportCache
from grampus.sdk.loading.project.whole import WholeProject
from grampus.system.portable import relative_name
from grampus.system.project_root import find_root
from grampus.system.text_files import display_path, to_text

#: Folders that are not searched for workflows, unless `workflows` names them.
_NOT_SEARCHED = frozenset({"tests", "test", "site-packages", "dbt_packages"})
#: Where `pip install .` leaves copies of the project's modules.
_COPIES = "build/lib/"
_TEST_FILE = re.compile(r"test_.*\.py|.*_test\.py|conftest\.py")
#: Other tools, such as GitLab CI, have a field `workflow` with further fields in it.
_NESTED = re.compile(rb"^workflow:[ \t]*(#.*)?\r?\n\s+[\w-]+:", re.MULTILINE)
_RENAMED = re.compile(rb"from grampus import [\w\s,(]*\b(workflow|service) as ")


class Project:
    def __init__(self, root: Path, file: ProjectFile) -> None:
        self.root = root
        self.file = file
        self.rule = FileRule(root, [(root, file.exclude)])
        self.whole = WholeProject(self.rule, file)
        #: The folders from which shared modules are imported.
        self.module_roots = tuple(each for each in (root, root / "src") if each.is_dir())
        #: Entries of `workflows` that could not be searched.
        self.problems: list[Problem] = []
        #: Files that seem to declare workflows, and are not deployed.
        self.notes: list[Problem] = []
        #: Files that may be broken workflows. While there are any, nothing is pruned.
        self.skipped: list[Problem] = []
        #: See `SourceFiles`.
        self.defined_names: dict[Path, set[str] | None] = {}
        #: Lets `load_file` skip imports.
        self.imports: ImportCache | None = None
        self._resolved = root.resolve()

    @classmethod
    def around(cls, folder: Path) -> Project | None:
        """Returns the project to which a folder belongs. Raises InvalidInput."""
        root = find_root(folder)
        return None if root is None else cls(root, read_project_file(root))

    def locate(self, path: Path) -> ModuleLocation:
        """Returns the name under which a file of the project is imported."""
        return locate_module(path, self.module_roots, packages_below=self.root)

    def name_of(self, path: Path) -> str:
        """Returns a path relative to the root."""
        return relative_name(path, self.root)

    def contains(self, path: Path) -> bool:
        """Returns True if `path` is in the project, also after following links."""
        return path.resolve().is_relative_to(self._resolved)

    @cached_property
    def _absent(self) -> tuple[frozenset[str], frozenset[str]]:
        """The paths that the checkout lacks, without and with the folders around them."""
        names = [name for name in absent_paths(self.root) if not self.is_excluded(self.root / name)]
        return frozenset(names), frozenset(each for name in names for each in _with_parents(name))

    def lacks(self, path: Path) -> bool:
        """Returns True if `path`, or a part of it, is in the commit but not in the checkout."""
        absent, partial = self._absent
        if not absent:
            return False
        name = self.name_of(path)
        return name in partial or not absent.isdisjoint(_with_parents(name))

    def is_excluded(self, path: Path) -> bool:
        """Returns True if `exclude` matches `path`, or a folder around it. As in `.gitignore`, a
        pattern without a slash matches a name in any folder."""
        return self.rule.is_excluded(Path(os.path.normpath(path)))

    @cached_property
    def sources(self) -> dict[Path, None]:
        """The files under `workflows` that may declare workflows or services, in a fixed order."""
        found: dict[Path, None] = {}
        for name in self.file.workflows:
            top = self.root / name
            if not top.exists() or not self.contains(top):
                text = "is outside of the project's root" if top.exists() else "does not exist"
                file, line = self.file.places.get("workflows", (None, None))
                self.problems.append(Problem(text, file, line, "workflows", repr(name)))
            elif top.is_dir():
                found |= dict.fromkeys(filter(self._is_source, self.whole.files_below(top)))
            else:
                found[top] = None
        for path in self.declaring_files(besides=found):
            text = "is outside of `workflows`: to deploy what it declares, list it there"
            self.notes.append(Problem(text, display_path(str(path))))
        return found

    def declaring_files(self, besides: Container[Path] = ()) -> Iterator[Path]:
        """Yields the files of the whole project that seem to declare workflows, except tests."""
        for path in self.whole.files_below(self.root):
            if path in besides or _TEST_FILE.fullmatch(path.name):
                continue
            name = self.name_of(path)
            is_aside = name.startswith(_COPIES) or not _NOT_SEARCHED.isdisjoint(name.split("/"))
            if not is_aside and _declares(path):
                yield path

    def _is_source(self, path: Path) -> bool:
        if path.suffix == ".py" or _declares(path):
            return True
        if path.suffix.lower() in (".yaml", ".yml") and has_tasks(_read(path)):
            text = "has tasks, but no line `workflow: NAME`: add that, or add it to `exclude`"
            self.skipped.append(Problem(text, display_path(str(path))))
        return False


def _with_parents(name: str) -> Iterator[str]:
    """Yields a relative path, and those of the folders around it."""
    while name:
        yield name
        name = name.rpartition("/")[0]


def _read(path: Path) -> bytes:
    """Returns the beginning of a regular file as UTF-8."""
    if not (path.is_file() and os.access(path, os.R_OK)):
        return b""
    with path.open("rb") as file:
        return to_text(file.read(FILE_LIMIT), "replace").encode()


def _declares(path: Path) -> bool:
    if path.suffix.lower() not in SUFFIXES or not path.is_file():
        return False
    if not os.access(path, os.R_OK):
        return True  # Loading it reports the error.
    data = _read(path)
    if b"workflow" not in data and b"service" not in data:
        return False
    if path.suffix.lower() != ".py":
        return not (_NESTED.search(data) and b"\ntasks:" not in data) and may_declare_workflow(path)
    # Other libraries have a decorator `workflow` too.
    is_foreign = b"grampus" not in data and re.search(rb"from (flytekit|dbos|hera)\b", data)
    return not is_foreign and (may_declare_workflow(path) or _RENAMED.search(data) is not None)
