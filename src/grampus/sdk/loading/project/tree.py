"""The files of a project: which of them count, and which declare workflows.

A `Project` remembers what it has read, so that the time to load all workflows grows only with their
number. Make a new one for each command.
"""

from __future__ import annotations

import ast
import os
import re
from collections.abc import Iterator
from fnmatch import fnmatchcase
from functools import cached_property
from pathlib import Path
from typing import NamedTuple

from grampus.errors import Problem
from grampus.sdk.checkout.file_rule import SKIPPED, FileRule, is_environment
from grampus.sdk.checkout.git import absent_paths
from grampus.sdk.loading.declaring import FILE_LIMIT, SUFFIXES, may_declare_workflow
from grampus.sdk.loading.left_out import has_tasks
from grampus.sdk.loading.packages import ModuleLocation, imports_in, locate_module, syntax_tree
from grampus.sdk.loading.project.data_files import path_words
from grampus.sdk.loading.project.factories import usage_of
from grampus.sdk.loading.project.file import ProjectFile, read_project_file
from grampus.sdk.loading.project.whole import WholeProject
from grampus.system.portable import relative_name
from grampus.system.project_root import find_root, is_project
from grampus.system.text_files import display_path, to_text

#: Folders that are not searched for workflows, unless `workflows` names them.
_NOT_SEARCHED = frozenset({"tests", "test", "site-packages", "dbt_packages"})
#: Where `pip install .` leaves copies of the project's modules.
_COPIES = "build/lib"
_TEST_FILE = re.compile(r"test_.*\.py|.*_test\.py|conftest\.py")
#: Other tools, such as GitLab CI, have a field `workflow` with further fields in it.
_NESTED = re.compile(rb"^workflow:[ \t]*(#.*)?\r?\n\s+[\w-]+:", re.MULTILINE)
_RENAMED = re.compile(rb"from grampus import [\w\s,(]*\b(workflow|service) as ")
#: Finds imports in a file that cannot be parsed.
_IMPORT_LINE = re.compile(r"^(?:from|import) ([\w.]+)", re.MULTILINE)
#: Matches an indented declaration, such as one in a factory.
_IN_FUNCTION = re.compile(rb"^[ \t]+(@|.*model_service\()", re.MULTILINE)


class Imports(NamedTuple):
    """What a Python file imports. `from a import b` gives both `a` and `a.b`."""

    absolute: list[str]
    #: The number of dots, and the name after them.
    relative: list[tuple[int, str]]
    #: See `path_words`.
    words: frozenset[str]


class Project:
    def __init__(self, root: Path, file: ProjectFile) -> None:
        self.root = root
        self.file = file
        self.rule = FileRule(root, [(root, file.exclude)])
        #: The files of a project in format 2 or 3; None in format 1.
        self.whole = WholeProject(self.rule, file) if file.format >= 2 else None
        #: The folders from which shared modules are imported.
        self.module_roots = tuple(each for each in (root, root / "src") if each.is_dir())
        #: Folders that could not be searched.
        self.problems: list[Problem] = []
        #: Files that seem to declare workflows, and are not deployed.
        self.notes: list[Problem] = []
        #: Files that may be broken workflows. While there are any, nothing is pruned.
        self.skipped: list[Problem] = []
        #: In format 1: the Python files that were searched, but not imported.
        self.unread: list[Path] = []
        #: In format 1: the files that are in any bundle.
        self.packed: set[Path] = set()
        #: See `SourceFiles`.
        self.defined_names: dict[Path, set[str] | None] = {}
        self._resolved = root.resolve()
        #: Files of workflows that are directly behind a link to a folder.
        self._linked: list[Path] = []
        self._imports: dict[Path, Imports] = {}
        self._listed: dict[tuple[Path, bool], list[Path]] = {}

    @classmethod
    def around(cls, folder: Path) -> Project | None:
        """Returns the project to which a folder belongs. Raises InvalidInput."""
        root = find_root(folder)
        return None if root is None else cls(root, read_project_file(root))

    def locate(self, path: Path) -> ModuleLocation:
        """Returns the name under which a file of the project is imported."""
        return locate_module(
            path, self.module_roots, packages_below=self.root if self.whole else None
        )

    def name_of(self, path: Path) -> str:
        """Returns a path relative to the root."""
        return relative_name(path, self.root)

    def contains(self, path: Path) -> bool:
        """Returns True if `path` is in the project, also after following links."""
        return path.resolve().is_relative_to(self._resolved)

    def is_ignored(self, path: Path) -> bool:
        """Returns True if git ignores `path`, or a folder around it."""
        return self.rule.is_ignored(Path(os.path.normpath(path)))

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
        if self.rule.is_excluded(Path(os.path.normpath(path))):
            return True
        return self.whole is None and self._is_excluded_in_format_1(path)

    def _is_excluded_in_format_1(self, path: Path) -> bool:
        """There, `*` also matches slashes. Files that such a pattern keeps back must not start to
        leave the machine."""
        for pattern in self.file.exclude:
            is_anchored = "/" in pattern.rstrip("/") and not pattern.startswith("**/")
            plain = pattern.removeprefix("**/").removeprefix("./").removesuffix("/**").strip("/")
            forms = [plain] if is_anchored else [plain, f"*/{plain}"]
            for name in _with_parents(self.name_of(path)):
                if any(fnmatchcase(name, form) for form in forms):
                    return True
        return False

    def files_below(self, folder: Path, *, with_ignored: bool | None = None) -> list[Path]:
        """Returns the files of a folder that can be sent to workers. What git ignores is left out,
        unless it ignores the whole folder."""
        key = folder, self.is_ignored(folder) if with_ignored is None else with_ignored
        if key not in self._listed:
            self._listed[key] = list(self._walk(*key, searching=False))
        return self._listed[key]

    def _walk(self, top: Path, with_ignored: bool, *, searching: bool) -> Iterator[Path]:
        def counts(path: Path) -> bool:
            if path.name.startswith(".") or path.name in SKIPPED or path.suffix in (".pyc", ".pyo"):
                return False
            return not self.is_excluded(path) and (with_ignored or not self.is_ignored(path))

        def fail(error: OSError) -> None:
            text = f"cannot be read: {error.strerror}. To skip it, add it to `exclude`"
            self.problems.append(Problem(text, display_path(str(error.filename))))

        for base, folders, files in os.walk(top, onerror=fail):
            kept = []
            for path in filter(counts, (Path(base, name) for name in sorted(folders))):
                if is_environment(path):
                    continue
                if path.is_symlink():
                    yield path
                elif not (searching and self._is_skipped(path)):
                    kept.append(path.name)
            folders[:] = kept
            yield from filter(counts, (Path(base, name) for name in sorted(files)))

    def _is_skipped(self, folder: Path) -> bool:
        return folder.name in _NOT_SEARCHED or self.name_of(folder) == _COPIES or is_project(folder)

    @cached_property
    def sources(self) -> dict[Path, None]:
        """The files that seem to declare workflows or services, in a fixed order."""
        found: dict[Path, None] = {}
        searched: list[Path] = []
        for name in self.file.workflows:
            top = self.root / name
            if not top.exists() or not self.contains(top):
                text = "is outside of the project's root" if top.exists() else "does not exist"
                file, line = self.file.places.get("workflows", (None, None))
                self.problems.append(Problem(text, file, line, "workflows", repr(name)))
            elif top.is_dir() and self.whole:
                for path in self.whole.files_below(top):
                    if path.suffix == ".py" or self._is_source(path):
                        found[path] = None
            elif top.is_dir():
                paths = list(self._walk(top, self.is_ignored(top), searching=True))
                searched += paths
                found |= dict.fromkeys(filter(self._is_source, paths))
            else:
                found[top] = None
        if self.whole:
            for path in self.whole.files_below(self.root):
                is_test = not _NOT_SEARCHED.isdisjoint(Path(self.name_of(path)).parts)
                if path not in found and not is_test and _declares(path):
                    text = "is outside of `workflows`: to deploy what it declares, list it there"
                    self.notes.append(Problem(text, display_path(str(path))))
            return found
        self._follow_factories(found, searched)
        self.unread = [path for path in searched if path.suffix == ".py" and path not in found]
        deployed = {path.resolve() for path in found} if self._linked else set()
        for path in self._linked:
            if path.resolve() not in deployed:
                text = "is not deployed, because links to folders are not searched: list the link"
                self.notes.append(Problem(f"{text} under `workflows`", display_path(str(path))))
        return found

    def _follow_factories(self, found: dict[Path, None], searched: list[Path]) -> None:
        """Adds the files that call a function which creates workflows, and removes those that only
        define one. The latter are shared code, like any other module."""
        modules = [x for x in searched if x.suffix == ".py" and not _TEST_FILE.fullmatch(x.name)]
        todo = [path for path in modules if path in found and _IN_FUNCTION.search(_read(path))]
        deployable = set(modules)
        for path in self._shared_modules(deployable):
            modules.append(path)
            if _IN_FUNCTION.search(_read(path)) and _declares(path):
                todo.append(path)
        imported: dict[Path, set[str]] = {}
        while todo:
            path = todo.pop()
            usage = usage_of(tree := syntax_tree(path), imported.get(path, ()))
            # A file with a syntax error has an empty tree. Loading it reports the error.
            if path in deployable and (usage.declares or not tree.body):
                found[path] = None
            elif path in deployable and usage.factories:
                found.pop(path, None)
            for other in self._importers(path, usage.factories, modules):
                if not usage.factories <= imported.setdefault(other, set()):
                    imported[other] |= usage.factories
                    todo.append(other)

    def _shared_modules(self, searched: set[Path]) -> list[Path]:
        """Returns the modules outside of the folders under `workflows`."""
        if any(self.root / name == self.root for name in self.file.workflows):
            return []
        known = len(self.problems)
        paths = list(self._walk(self.root, False, searching=True))
        del self.problems[known:]  # An unreadable folder there has no workflows.
        return [path for path in paths if path.suffix == ".py" and path not in searched]

    def _importers(self, module: Path, names: frozenset[str], among: list[Path]) -> Iterator[Path]:
        """Yields the files that may import one of `names` from `module` or a package around it."""
        parts = set(Path(self.name_of(module)).with_suffix("").parts)
        for path in among if names else ():
            text = _read(path).decode(errors="replace")
            if not any(name in text for name in names):
                continue
            imports = self.imports_of(path)
            modules = imports.absolute or _IMPORT_LINE.findall(text)
            is_near = any(not parts.isdisjoint(each.split(".")) for each in modules)
            is_near |= any(
                not (parts | names).isdisjoint(x.split(".")) for _, x in imports.relative
            )
            if is_near and path != module and self.contains(path):
                yield path

    def _is_source(self, path: Path) -> bool:
        at = display_path(str(path))
        if path.is_symlink() and path.is_dir():
            behind = list(filter(_declares, sorted(path.glob("*"))))
            if self.contains(path):
                self._linked += behind
            elif behind:
                text = "is a link to workflows outside of the project's root: copy them here"
                self.problems.append(Problem(f"{text}, or add it to `exclude`", at))
            return False
        if not _declares(path):
            if path.suffix.lower() in (".yaml", ".yml") and has_tasks(_read(path)):
                text = "has tasks, but no line `workflow: NAME`: add that, or add it to `exclude`"
                self.skipped.append(Problem(text, at))
            return False
        if not self.contains(path):
            text = f"is a link to a file outside of the project's root {self.root}: copy it here"
            self.problems.append(Problem(text, at))
            return False
        if _TEST_FILE.fullmatch(path.name):
            if path.relative_to(self.root).as_posix() not in self.file.workflows:
                text = "is not deployed, because it is named like a test: to deploy it, rename it"
                self.notes.append(Problem(text, at))
            return False
        return True

    @cached_property
    def workflow_folders(self) -> frozenset[Path]:
        """The folders that have a workflow's file in or below them."""
        folders = {path.parent for path in self.sources}
        return frozenset(each for folder in folders for each in (folder, *folder.parents))

    def imports_of(self, path: Path) -> Imports:
        if path not in self._imports:
            tree = syntax_tree(path)
            nodes = list(ast.walk(tree))
            found = self._imports[path] = Imports(imports_in(tree), [], path_words(nodes))
            for node in nodes:
                if isinstance(node, ast.ImportFrom):
                    names = [f"{node.module or ''}.{each.name}".strip(".") for each in node.names]
                    if node.level:
                        found.relative.extend((node.level, name) for name in names)
                    else:
                        found.absolute.extend(names)
        return self._imports[path]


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
