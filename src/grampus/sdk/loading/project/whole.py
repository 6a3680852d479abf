"""Packs a project in format 2: all its files in their own layout, with no guessing from source."""

from __future__ import annotations

import glob
import os
from collections.abc import Iterable, Iterator, Sequence
from functools import cache, cached_property
from pathlib import Path

from msgspec.structs import replace

from grampus.domain.definition.import_path import IMPORT_PATH
from grampus.domain.validation.locations import Locations
from grampus.domain.workflow import Notebook, Python, Workflow
from grampus.errors import Problem
from grampus.sdk.loading.bundle import pack
from grampus.sdk.loading.packages import ModuleLocation
from grampus.sdk.loading.project.file_rule import FileRule, Selection, is_hidden, listed, patterns
from grampus.sdk.loading.project.git import absent_paths, version_files
from grampus.sdk.loading.source_files import PATH_LIMIT, SourceFiles
from grampus.system.project_root import PROJECT_FILE, find_root
from grampus.system.text_files import display_path


class WholeProject:
    """The files of a project. Workflows with the same files share one bundle."""

    def __init__(self, rule: FileRule, workflows: Sequence[str]) -> None:
        self.rule = rule
        self.root = rule.root
        self._workflows = workflows
        self._at = display_path(str(self.root / PROJECT_FILE))
        self.pack = cache(self._pack)
        self.matches = cache(self._matches)

    @cached_property
    def _selection(self) -> Selection:
        # Listing a path under `workflows` sends it, even if it is generated or hidden.
        named = [
            name
            for name in self._workflows
            if name != "." and (is_hidden(name) or self.rule.is_ignored(self.root / name))
        ]
        return self.rule.select([f"/{glob.escape(name)}" for name in named])

    @cached_property
    def files(self) -> dict[Path, None]:
        paths = (self.root / name for name in sorted(self._selection.sizes))
        return {path: None for path in paths if not self.rule.is_private(path)}

    def files_below(self, folder: Path) -> list[Path]:
        """Returns the files in a folder, without those of projects nested in it."""
        root_of = cache(find_root)
        below = (path for path in self.files if path.is_relative_to(folder))
        return [path for path in below if root_of(path.parent) == root_of(folder)]

    def _matches(self, pattern: str) -> list[Path]:
        """Returns the files for a pattern of `include`."""
        names = filter(patterns([pattern], "include").match_file, self.rule.select([pattern]).sizes)
        return [self.root / name for name in names if not self.rule.is_private(self.root / name)]

    def _pack(self, files: frozenset[Path]) -> tuple[bytes | None, list[Problem]]:
        bundle, problems = pack(
            self.root,
            files,
            self.root / PROJECT_FILE,
            project=self.root,
            generated=version_files(self.root),
        )
        for name in self._selection.links:
            text = f"{name} is a link to a folder, or to a file outside of the project"
            problems.append(Problem(f"{text}: copy it here, or add it to `exclude`", self._at))
        absent = {x for x in absent_paths(self.root) if not self.rule.is_excluded(self.root / x)}
        if absent:
            text = f"this checkout lacks {listed(sorted(absent))}: check out the whole project"
            problems.append(Problem(f"{text} with its submodules, or use `exclude`", self._at))
        return bundle, problems

    @cached_property
    def _untracked(self) -> list[str]:
        if not self.rule.has_git:
            return []
        return [os.path.relpath(x, self.root) for x in self.files if not self.rule.is_tracked(x)]

    def notes(self, sent: dict[Path, None]) -> Iterator[Problem]:
        """Yields how the files that are sent differ from those in git."""
        if untracked := [name for name in self._untracked if self.root / name in sent]:
            yield Problem(f"sending files that git doesn't track: {listed(untracked)}", self._at)
        if withheld := [name for name in self._selection.withheld if self.root / name not in sent]:
            text = f"these hidden files are sent only if `include` names them: {listed(withheld)}"
            yield Problem(text, self._at)


class WholeFiles(SourceFiles):
    """The files of one workflow. The names in its tasks add nothing: they are only checked."""

    beside = inside = "among the project's files (paths start at its root)"

    def __init__(
        self,
        project: WholeProject,
        files: Iterable[Path],
        location: ModuleLocation,
        places: Locations,
    ) -> None:
        super().__init__(project.root, location, places)
        self._project = project
        self.files = dict.fromkeys(files)

    def can_send(self, name: str) -> bool:
        path = Path(os.path.normpath(self.folder / name))
        if not path.is_relative_to(self.folder):
            return False
        if os.path.isdir(path):
            return any(str(file).startswith(f"{path}/") for file in self.files)
        return path in self.files

    def add_path(self, text: str, base: Path) -> bool:
        if not text or text.startswith(("/", "~", "-")) or len(text) > PATH_LIMIT:
            return False
        if not os.path.exists(base / text):
            return False
        if not (is_sent := self.can_send(str(base / text))):
            self.add_note(
                "", f"{text} isn't sent to workers: if tasks read it, add it to `include`"
            )
        return is_sent

    def add_likely(self, text: str, base: Path, field: str) -> None:
        self.add_path(text, base)

    def add_optional(self) -> None:
        pass

    def add_source(self, path: Path, near: Path | None = None) -> None:
        pass

    def add_module(self, name: str, near: Path | None = None) -> bool:
        top = name.partition(".")[0]
        roots = (self._location.root, *self._location.extra_roots)
        return any(self.can_send(f"{root}/{top}{end}") for root in roots for end in (".py", ""))

    def add_pattern(self, pattern: str) -> None:
        if not (found := self._project.matches(pattern)):
            self.add_problem("include", f"matches no file {self.inside}", repr(pattern))
        self.files |= dict.fromkeys(found)


def with_import_path(workflow: Workflow, root: Path, folders: Iterable[Path]) -> Workflow:
    """Returns the workflow with tasks that import from these folders of the project."""
    names = (os.path.relpath(each, root) for each in folders if each.is_relative_to(root))
    variables = {IMPORT_PATH: ":".join(dict.fromkeys(names))}
    tasks = [
        replace(task, env=variables | task.env)
        if isinstance(task.action, Python | Notebook)
        else task
        for task in workflow.tasks
    ]
    return replace(workflow, tasks=tuple(tasks))
