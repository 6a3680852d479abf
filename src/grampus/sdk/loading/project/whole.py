"""Packs a project: all its files in their own layout, with no guessing from source."""

from __future__ import annotations

import glob
import os
from collections import Counter
from collections.abc import Iterable, Iterator, Sequence
from contextlib import suppress
from functools import cache, cached_property
from pathlib import Path

from msgspec.structs import replace

from grampus.domain.credential_files import find_credentials, is_hidden
from grampus.domain.datasets.options import bundle_path, uses_of
from grampus.domain.definition.import_path import IMPORT_PATH
from grampus.domain.definition.project_lines import PROJECT_FILES, is_itself, project_line
from grampus.domain.definition.requirements import local_path
from grampus.domain.validation.locations import Locations, with_location
from grampus.domain.workflow import Notebook, Python, Workflow
from grampus.errors import Problem
from grampus.sdk.checkout.file_rule import (
    FILES_LIMIT,
    USE_SECRETS,
    FileRule,
    Selection,
    listed,
    part_folders,
    patterns,
)
from grampus.sdk.checkout.git import absent_paths, version_files
from grampus.sdk.checkout.local_output import LocalOutput, find_local_output
from grampus.sdk.checkout.unsent import unsent_files
from grampus.sdk.loading.bundle import PROJECT_LIMIT, pack
from grampus.sdk.loading.packages import ModuleLocation
from grampus.sdk.loading.project.file import ProjectFile
from grampus.sdk.loading.project.import_checks import USE_UV, LockedPackages
from grampus.sdk.loading.required_files import Digests
from grampus.sdk.loading.shell_words import parts_by_folder
from grampus.sdk.loading.source_files import PATH_LIMIT, SourceFiles
from grampus.sdk.loading.unsent_paths import UnsentPaths, describe_unsent
from grampus.sdk.tracing.uv_projects import build_paths, local_paths, reader_of
from grampus.system.portable import normal_name, relative_name
from grampus.system.project_root import PROJECT_FILE, find_root
from grampus.system.python_request import THIS_PYTHON, unmet_pin, unmet_requirement
from grampus.system.text_files import display_path


class WholeProject:
    """The files of a project. Workflows with the same files share one bundle."""

    def __init__(self, rule: FileRule, file: ProjectFile) -> None:
        self.rule = rule
        self.root = rule.root
        self._file = file
        self._local = LocalOutput(set(), set())
        self._at = display_path(str(self.root / PROJECT_FILE))
        self.pack = cache(self._pack)
        self.digests = cache(Digests)
        self.packages = LockedPackages(self.root)
        self._of_parts = cache(self._files_of_parts)
        self.matches = cache(self._matches)
        # Most workflows share one set of files, so nothing may go through it for each of them.
        self.folders_of = cache(_folders_of)
        self.notes = cache(lambda sent: list(self._notes(sent)))

    @cached_property
    def _selection(self) -> Selection:
        # Listing a path under `workflows` sends it, even if it is generated or hidden.
        named = [
            name
            for name in self._file.workflows
            if name != "." and (is_hidden(name) or self.rule.is_ignored(self.root / name))
        ]
        return self.rule.select([f"/{glob.escape(name)}" for name in named])

    @cached_property
    def files(self) -> dict[Path, None]:
        return self._without_unwanted(sorted(self._selection.sizes))

    def _without_unwanted(self, names: Iterable[str]) -> dict[Path, None]:
        paths = [path for name in names if not self.rule.is_private(path := self.root / name)]
        local = find_local_output(paths)
        self._local.left_out.update(local.left_out)
        self._local.suspect.update(local.suspect)
        return {path: None for path in paths if path not in local.left_out}

    @cached_property
    def _parts(self) -> dict[str, list[Path]]:
        """The folders that each pattern of `parts` matches."""
        return {each: part_folders(self.root, each) for each in self._file.parts}

    def files_for(self, source: Path) -> frozenset[Path]:
        """Returns the files for the workflows of `source`: all but those of other parts."""
        return self._of_parts(self._part_folders.intersection([source, *source.parents]))

    @cached_property
    def _part_folders(self) -> frozenset[Path]:
        return frozenset(part for found in self._parts.values() for part in found)

    def _files_of_parts(self, own: frozenset[Path]) -> frozenset[Path]:
        others = tuple(f"{part}{os.sep}" for part in self._part_folders - own)
        return frozenset(path for path in self.files if not str(path).startswith(others))

    def files_to_install(self, workflow: Workflow) -> list[Path]:
        """Returns the files that workers need to install a workflow's `requires`."""
        paths = {".python-version"}
        for line in {line for task in workflow.tasks for line in task.requires}:
            if project := project_line(line):
                members = local_paths(reader_of(self.root / project.folder))
                paths.update(normal_name(project.folder + name) for name in members)
            elif is_itself(line):
                paths.update(build_paths(self.root))
            elif path := local_path(line):
                paths.add(path)
        tops = tuple(f"{self.root / path}{os.sep}" for path in paths)
        return [x for x in self.files if x.name in PROJECT_FILES or f"{x}{os.sep}".startswith(tops)]

    def files_below(self, folder: Path) -> list[Path]:
        """Returns the files in a folder, without those of projects nested in it."""
        root_of = cache(find_root)
        below = (path for path in self.files if path.is_relative_to(folder))
        return [path for path in below if root_of(path.parent) == root_of(folder)]

    def is_barred(self, path: Path) -> bool:
        """Returns True if not even `include` sends a file."""
        return self.rule.is_excluded(path) or self.rule.is_private(path)

    def _matches(self, pattern: str) -> list[Path] | None:
        """Returns the files for a pattern of `include`, or None if it matches nothing."""
        names = list(
            filter(patterns([pattern], "include").match_file, self.rule.select([pattern]).sizes)
        )
        if all(self.rule.is_private(self.root / name) for name in names):
            return None
        return list(self._without_unwanted(names))

    def _pack(
        self, files: frozenset[Path], generated: tuple[tuple[str, bytes], ...] = ()
    ) -> tuple[bytes | None, list[Problem]]:
        if too_large := self._check_limits(files):
            return None, [too_large]
        bundle, problems = pack(
            self.root,
            files,
            self.root / PROJECT_FILE,
            project=self.root,
            generated={**version_files(self.root), **dict(generated)},
            limit=PROJECT_LIMIT,
        )
        for pattern in (pattern for pattern, found in self._parts.items() if not found):
            problem = Problem("matches no folder", field="parts", found=repr(pattern))
            problems.append(with_location(problem, self._file.places))
        patterns(self._file.scratch, "scratch")  # Raises for a pattern that workers can't read.
        if self._file.scratch and self.root / PROJECT_FILE not in self.files:
            text = f"needs {PROJECT_FILE} on the workers, so don't exclude or ignore that file"
            problems.append(with_location(Problem(text, field="scratch"), self._file.places))
        for name in self._selection.links:
            text = f"{name} is a link to a folder, or to a file outside of the project"
            problems.append(Problem(f"{text}: copy it here, or add it to `exclude`", self._at))
        absent = {x for x in absent_paths(self.root) if not self.rule.is_excluded(self.root / x)}
        if absent:
            text = f"this checkout lacks {listed(sorted(absent))}: check out the whole project"
            problems.append(Problem(f"{text} with its submodules, or use `exclude`", self._at))
        return bundle, problems

    def _check_limits(self, files: frozenset[Path]) -> Problem | None:
        is_complete = self._selection.is_complete
        sizes, counts = Counter[str](), Counter[str]()
        for path in sorted(files if is_complete else self.files, key=str):
            top, *below = path.parts[len(self.root.parts) :]
            name = f"{top}/" if below else top
            sizes[name] += path.stat().st_size
            counts[name] += 1
        is_heavy = sizes.total() > PROJECT_LIMIT
        if is_complete and not is_heavy and len(files) <= FILES_LIMIT:
            return None
        largest = ", ".join(
            f"{name} ({_amount(counts[name], sizes[name])})"
            for name, _ in (sizes if is_heavy else counts).most_common(5)
        )
        return Problem(
            "the project is too large: list data under `exclude`, or split the project with"
            f" `parts`. The largest: {largest}",
            self._at,
            found=("" if is_complete else "over ") + _amount(counts.total(), sizes.total()),
            allowed=_amount(FILES_LIMIT, PROJECT_LIMIT),
        )

    @cached_property
    def _untracked(self) -> list[str]:
        if not self.rule.has_git:
            return []
        return [relative_name(x, self.root) for x in self.files if not self.rule.is_tracked(x)]

    def _notes(self, sent: frozenset[Path]) -> Iterator[Problem]:
        """Yields how the files that are sent differ from those in git, and other warnings."""
        if wanted := unmet_pin(self.root):
            yield Problem(f"this is Python {THIS_PYTHON}, but {wanted}: {USE_UV}", self._at)
        if untracked := [name for name in self._untracked if self.root / name in sent]:
            yield Problem(f"sending files that git doesn't track: {listed(untracked)}", self._at)
        local = self._local._replace(suspect=self._local.suspect & sent)
        yield from (Problem(text, self._at) for text in local.notes(self.root))
        if withheld := [name for name in self._selection.withheld if self.root / name not in sent]:
            text = f"these hidden files are sent only if `include` names them: {listed(withheld)}"
            if any(map(find_credentials, withheld)):
                text += f". Tasks get none of their values. {USE_SECRETS}"
            yield Problem(text, self._at)


def _folders_of(files: frozenset[Path]) -> set[Path]:
    parents = {file.parent for file in files}
    return parents.union(*(folder.parents for folder in parents))


def _is_database(path: Path) -> bool:
    with suppress(OSError), path.open("rb") as file:
        return file.read(16) == b"SQLite format 3\0"
    return False


def _amount(files: int, size: int) -> str:
    return f"{files:,} {'file' if files == 1 else 'files'}, {size / 1024**2:.0f} MiB"


class WholeFiles(SourceFiles):
    """The files of one workflow. The names in its tasks add nothing: they are only checked."""

    beside = inside = "among the project's files (paths start at its root)"

    def __init__(
        self,
        project: WholeProject,
        files: frozenset[Path],
        location: ModuleLocation,
        places: Locations,
    ) -> None:
        super().__init__(project.root, location, places)
        self._project = project
        self._shared = files
        self._datasets: set[Path] = set()
        #: The scripts and modules that its tasks name.
        self._code: dict[Path, None] = {}

    def expect_datasets(self, workflow: Workflow) -> None:
        """Nobody misses the local files in their folders."""
        uses = ((task, use) for task in workflow.tasks for use in uses_of(task))
        self._datasets = {self.folder / bundle_path(task, use.folder) for task, use in uses}

    def sent(self) -> frozenset[Path]:
        """Returns the project's files, together with those that were added to `files`."""
        more = [path for path in self.files if path not in self._shared]
        return self._shared.union(more) if more else self._shared

    def can_send(self, name: str) -> bool:
        path = Path(os.path.normpath(self.folder / name))
        if not path.is_relative_to(self.folder):
            return False
        if os.path.isdir(path):
            return path in self._project.folders_of(self.sent())
        return path in self._shared or path in self.files

    def split_command(self, command: str) -> list[tuple[str, str]]:
        return list(parts_by_folder(command))

    def add_path(self, text: str, base: Path) -> bool:
        if not text or text.startswith(("/", "~", "-")) or len(text) > PATH_LIMIT:
            return False
        self._named[text, base] = None
        if not os.path.exists(base / text):
            return False
        is_sent, path = self.can_send(str(base / text)), Path(os.path.normpath(base / text))
        if is_sent and path.suffix == ".py":
            self._code[path] = None
        is_meant = self._project.is_barred(path) or any(map(path.is_relative_to, self._datasets))
        if not (is_sent or is_meant):  # `refuse_unsent` decides whether that is certain.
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
        for root in roots:
            self._code[Path(root, f"{name.replace('.', '/')}.py")] = None
        return any(self.can_send(f"{root}/{top}{end}") for root in roots for end in (".py", ""))

    def refuse_unsent(self, workflow: Workflow) -> None:
        self._refuse_in_code(workflow, self._named, self._code)

    def _refuse_in_code(
        self, workflow: Workflow, named: Iterable[tuple[str, Path]], modules: Iterable[Path]
    ) -> None:
        def is_known(path: Path) -> bool:
            if self.can_send(str(path)) or self._project.is_barred(path):
                return True
            # Shared code may name the files of another part, for that part's workflows.
            name = relative_name(path, self.folder)
            return not (self._project.rule.is_ignored(path) or is_hidden(name))

        sent = [x for x in modules if x.suffix == ".py" and self.can_send(str(x))]
        unsent = UnsentPaths(self._project.rule, workflow, is_known, self.made)
        self._refuse(unsent, named, sent, "`exclude`")

    def check_import(self, workflow: Workflow, reads: Sequence[Path]) -> None:
        """Reports how the import of a workflow's file, which has read `reads`, would differ on a
        worker."""
        is_imported_again = any(isinstance(task.action, Python) for task in workflow.tasks)
        for name in unsent_files(self.folder, reads, self.sent()):
            text = f"importing this file reads {name}, which isn't sent to workers"
            is_barred = self._project.is_barred(self.folder / name)
            is_optional = is_hidden(name) or _is_database(self.folder / name)
            if is_optional and is_barred:
                continue  # Code can often do without such a file, and the user has said so.
            if name.startswith(".git/") or not is_imported_again:
                self.add_note("", f"{text}: if tasks need it, add it to `include`")
            elif is_optional:
                text = describe_unsent(name, "`exclude`")
                self.add_problem("", f"importing this file reads {text}")
            elif is_barred:
                self.add_problem("", f"{text}: remove it from `exclude` or .grampusignore")
            else:
                self.add_problem("", f"{text}: add it to `include`")
        if is_imported_again:
            self._refuse_in_code(workflow, (), reads)
        if wanted := unmet_requirement(self.folder):
            self.add_problem("", f"was imported with Python {THIS_PYTHON}, but {wanted}: {USE_UV}")
        lines = (project_line(line) for task in workflow.tasks for line in task.requires)
        if any(line and not line.folder for line in lines):
            for text in self._project.packages.check(reads):
                self.add_problem("", text)

    def add_pattern(self, pattern: str) -> None:
        if (found := self._project.matches(pattern)) is None:
            self.add_problem("include", f"matches no file {self.inside}", repr(pattern))
        self.files |= dict.fromkeys(found or ())


def with_import_path(workflow: Workflow, root: Path, folders: Iterable[Path]) -> Workflow:
    """Returns the workflow with tasks that import from these folders of the project."""
    names = (relative_name(each, root) for each in folders if each.is_relative_to(root))
    variables = {IMPORT_PATH: ":".join(dict.fromkeys(names))}
    tasks = [
        replace(task, env=variables | task.env)
        if isinstance(task.action, Python | Notebook)
        else task
        for task in workflow.tasks
    ]
    return replace(workflow, tasks=tuple(tasks))
