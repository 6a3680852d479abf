"""Collects the files of a workflow that belongs to a project.

A name is looked up beside the workflow's file, and then at the project's root. The bundle has both
at its top. Rule: it has no other workflow's file that this one doesn't import or name. So a package
is packed whole only if it has no workflows, and otherwise module by module.
"""

from __future__ import annotations

import os
import sys
from collections.abc import Sequence
from itertools import takewhile
from pathlib import Path

from grampus.domain.validation.locations import Locations
from grampus.sdk.loading.packages import ModuleLocation
from grampus.sdk.loading.project.data_files import named_beside
from grampus.sdk.loading.project.tree import Project
from grampus.sdk.loading.source_files import PATH_LIMIT, SourceFiles
from grampus.system.portable import relative_name

#: In a command, the word after one of these is a folder, even without a slash.
_BEFORE_FOLDER = frozenset({"cd", "-C", "--project-dir", "--profiles-dir"})


class ProjectFiles(SourceFiles):
    def __init__(
        self, project: Project, folder: Path, location: ModuleLocation, places: Locations
    ) -> None:
        super().__init__(folder, location, places)
        self._project = project
        self.defined_names = project.defined_names
        self._followed: set[tuple[Path, Path]] = set()
        self._searched: set[str] = set()
        #: Modules that open files beside them, each with the folder to which its name is relative.
        self._readers: list[tuple[Path, Path]] = []

    def locate(self, name: str) -> Path:
        beside, at_root = self.folder / name, self._project.root / name
        return at_root if not os.path.lexists(beside) and os.path.lexists(at_root) else beside

    def can_send(self, name: str) -> bool:
        path = self.locate(name)
        return path.exists() and self._project.contains(path)

    def _add(self, base: Path, path: Path, near: Path | None = None) -> None:
        """Adds a file under its name relative to `base`, with the modules that it imports."""
        if (base, path) in self._followed:
            return
        self._followed.add((base, path))
        if base == self.folder:
            self.files[path] = None
        else:
            self.packages[base, path] = None
        if path.suffix != ".py":
            return
        imports, folders = self._project.imports_of(path), path.relative_to(base).parts[:-1]
        if imports.words:
            self._readers.append((base, path))
        for name in imports.absolute:
            self.add_module(name, near)
        for level, name in imports.relative:
            if level <= len(folders):
                self._follow(base, base, [*folders[: len(folders) - level + 1], *name.split(".")])

    def _add_all(self, base: Path, folder: Path, near: Path | None = None) -> None:
        if (base, folder) not in self._followed:
            self._followed.add((base, folder))
            for path in self._project.files_below(folder):
                if path not in self._project.sources:
                    self._add(base, path, near)

    def _refuse_absent(self, *paths: Path) -> bool:
        """Adds a problem, and returns True, if the checkout lacks one of `paths` or a part of it.
        Paths after the first one that exists don't count."""
        for path in paths:
            if self._project.lacks(path):
                name = self._project.name_of(path)
                text = f"{name} is missing from this checkout, or incomplete: check out the whole"
                self.add_problem("", f"{text} project, with its submodules")
                return True
            if len(paths) > 1 and os.path.lexists(path):
                break
        return False

    # modules

    def add_source(self, path: Path, near: Path | None = None) -> None:
        inside = Path(os.path.normpath(path)).is_relative_to(self.folder)
        self._add(self.folder if inside else self._project.root, path, near)

    def add_module(self, name: str, near: Path | None = None) -> bool:
        parts = name.split(".")
        if parts[0] == self._location.package.partition(".")[0]:
            return self._follow(self._location.root, self._location.root, parts)
        if near is not None and near != self.folder:
            start = self.locate(relative_name(near, self.folder))
            home = self.folder if start.is_relative_to(self.folder) else self._project.root
            if self._follow(home, start, parts, near):
                return True
        if self._follow(self.folder, self.folder, parts, near):
            return True
        if parts[0] in sys.stdlib_module_names or parts[0] == "grampus":
            return False
        roots = (*self._project.module_roots, *self._location.extra_roots)
        if any(self._follow(root, root, parts) for root in roots if self._project.contains(root)):
            return True
        return self._add_from_path(parts)

    def _add_from_path(self, parts: list[str]) -> bool:
        """Adds a module that Python finds by `PYTHONPATH` or an editable install."""
        top, project = parts[0], self._project
        if top in self._searched or any((root / top).is_dir() for root in project.module_roots):
            return False
        found = self._location.find_module(top)
        if outside := [path for path in found if not project.contains(path)]:
            text = f"the module `{top}` is in {outside[0]}, outside of the project's root"
            self.add_problem("", f"{text}: move it into the project, or install it as a package")
        elif found:
            return any(self._follow(path.parent, path.parent, parts) for path in found)
        self._searched.add(top)
        return bool(outside)

    def _follow(
        self, base: Path, folder: Path, parts: Sequence[str], near: Path | None = None
    ) -> bool:
        """Adds the module `parts` that is in `folder`. Returns False if there is none."""
        is_found = False
        for depth, part in enumerate(parts):
            package, file = folder / part, folder / f"{part}.py"
            is_whole = package not in self._project.workflow_folders
            if self._refuse_absent(file) or (is_whole and self._refuse_absent(package)):
                return True
            is_regular = os.path.isfile(package / "__init__.py")
            if not is_regular and os.path.isfile(file):
                self._add(base, file, near)
                return True
            if not os.path.isdir(package):
                break
            # `import dbt` does not mean the folder `dbt/`; only the name of a module in it does.
            has_module = depth + 1 < len(parts) and _has_module(package, parts[depth + 1])
            if is_whole and (is_regular or has_module):
                self._add_all(base, package, near)
                return True
            if is_regular:
                self._add(base, package / "__init__.py", near)
            folder, is_found = package, is_found or is_regular
        return is_found

    # other files

    def add_word(self, before: str, word: str, base: Path) -> None:
        self.add_path(f"{word}/" if before in _BEFORE_FOLDER else word, base)

    def add_path(self, text: str, base: Path) -> bool:
        if not text.strip("./") or text.startswith(("/", "~", "-")) or len(text) > PATH_LIMIT:
            return False
        name = relative_name(os.path.join(base, text), self.folder) if "\0" not in text else "."
        if name.split("/")[0] == "..":
            self._refuse_way_up(text, Path(os.path.normpath(self.folder / name)))
            return False
        is_path = "/" in text or "." in text  # The command `dbt` does not mean the folder.
        if is_path and self._refuse_absent(self.folder / name, self._project.root / name):
            return False
        path = self.locate(name)
        home = self.folder if path == self.folder / name else self._project.root
        if os.path.isfile(path):
            self._add(home, path)
        elif name != "." and "/" in text and os.path.isdir(path):
            self._add_all(home, path)
        else:
            return False
        return True

    def _refuse_way_up(self, text: str, path: Path) -> None:
        """A task starts at the top of its bundle, so no file of the project is above it."""
        if not os.path.exists(path):
            return
        if self._project.contains(path):
            name = self._project.name_of(path)
            self.add_problem(
                "", f"tasks cannot reach {text}: write {name}, its path in the project"
            )
        else:
            self.add_problem("", f"{text} is outside of the project's root {self._project.root}")

    def add_optional(self) -> None:
        for (text, base), field in self._likely.items():
            trial = ProjectFiles(self._project, self.folder, self._location, {})
            if ".." in text.split("/") or not trial.add_path(text, base):
                continue
            paths = {*trial.files, *(path for _, path in trial.packages)}
            if self.has_room_for(paths, text, field) and all(map(self._project.contains, paths)):
                self.add_path(text, base)
        for base, module in self._readers:
            self._add_data(base, module)

    def _add_data(self, base: Path, module: Path) -> None:
        """Adds the files that a module finds by its own location."""
        project = self._project
        for named in named_beside(module.parent, project.imports_of(module).words):
            if named in project.workflow_folders or project.is_excluded(named):
                continue
            if project.is_ignored(named) and not project.is_ignored(module):
                continue
            paths = [
                path
                for path in (project.files_below(named) if named.is_dir() else [named])
                if path.suffix != ".py" and path not in project.sources
                if path.is_file() and project.contains(path)
            ]
            if self.has_room_for({*paths}, project.name_of(named), ""):
                for path in paths:
                    self._add(base, path)

    def add_pattern(self, pattern: str) -> None:
        root = self._project.root
        whole = Path(os.path.normpath(self.folder / pattern))
        if not pattern or pattern.startswith("/") or not whole.is_relative_to(root):
            allowed = "a pattern within the project, such as dbt/**"
            self.add_problem("include", "is outside of the project's root", repr(pattern), allowed)
            return
        places = [(self.folder, pattern), (root, pattern)]
        if ".." in Path(pattern).parts:
            base = self.folder if whole.is_relative_to(self.folder) else root
            places = [(base, whole.relative_to(base).as_posix())]
        if not any(self._add_matches(base, text) for base, text in places):
            self.add_problem("include", "matches no file", repr(pattern))

    def _add_matches(self, base: Path, pattern: str) -> bool:
        project, parts = self._project, Path(pattern).parts
        named = base.joinpath(*takewhile(lambda part: not {*"*?["} & {*part}, parts))
        if named != base and self._refuse_absent(named):
            return True
        if parts[-1:] == ("**",):  # It matches the folder, whose files are listed anyway.
            parts = parts[:-1]
        with_ignored, is_found = project.is_ignored(named), False
        # What lies in a virtual environment or a hidden folder matches only by its name.
        allowed = set(project.files_below(named)) if "**" in parts and named.is_dir() else None
        for path in sorted(base.glob("/".join(parts))) if parts else [base]:
            if path.is_dir():
                files = project.files_below(path, with_ignored=with_ignored)
            else:
                is_left_out = not with_ignored and project.is_ignored(path)
                files = [] if is_left_out or project.is_excluded(path) else [path]
            for file in files:
                is_workflow = file in project.sources and file != named
                if not is_workflow and (allowed is None or file in allowed):
                    self._add(base, file)
                    is_found = True
        return is_found


def _has_module(folder: Path, name: str) -> bool:
    return os.path.isfile(folder / f"{name}.py") or any((folder / name).glob("*.py"))
