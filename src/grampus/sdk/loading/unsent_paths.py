"""Finds the paths that a workflow names, and that exist here although workers don't get them.

A task would read such a path as nothing. A plain word such as `data` counts only in Python code,
which builds paths from such words, and only if git ignores a folder of that name, or all the files
in it.
"""

from __future__ import annotations

import ast
import glob
import os
import re
from collections.abc import Callable, Container, Iterable, Iterator
from functools import lru_cache
from itertools import islice
from operator import itemgetter
from pathlib import Path

from grampus.domain.credential_files import find_credentials
from grampus.domain.datasets.options import bundle_path, uses_of
from grampus.domain.workflow import Workflow
from grampus.errors import UsageError
from grampus.sdk.checkout.file_rule import USE_SECRETS, FileRule, patterns
from grampus.sdk.checkout.local_output import is_local_dataset
from grampus.sdk.declared_workflows import declared_in
from grampus.sdk.loading.bundle import list_files
from grampus.sdk.loading.packages import syntax_tree
from grampus.sdk.tracing.frozen_values.outline import lines_of, outline_of

#: Matches a text that is a path rather than a word: it has a slash or a suffix.
PATH = re.compile(r"/|\.\w{1,10}\Z")
_WORD = re.compile(r"[\w-]+")
_PATTERN_IN_FOLDER = re.compile(r"(\./)?[^*?/.][^*?/]*/.*[*?]")
_PACKAGE_LIST = re.compile(
    r"(requirements|constraints|environment|conda).*\.(txt|in|ya?ml)\Z|pyproject\.toml\Z|uv\.lock\Z"
)
_MAX_MATCHES, _MAX_LENGTH = 100, 500


class UnsentPaths:
    def __init__(
        self,
        rule: FileRule,
        workflow: Workflow,
        is_known: Callable[[Path], bool],
        made: Container[Path] = (),
    ) -> None:
        """`is_known` says whether a path is sent, or is excluded on purpose. `made` has the files
        that importing the code creates."""
        self._made = made
        self._rule, self._folder, self._is_known = rule, rule.root, is_known
        uses = ((task, use) for task in workflow.tasks for use in uses_of(task))
        self._datasets = {self._folder / bundle_path(task, use.folder) for task, use in uses}
        self._outputs = [x for task in workflow.tasks for x in (*task.files, *task.scratch)]

    def find(self, text: str, base: Path) -> str:
        """Returns the name of such a path that `text` stands for, or ""."""
        if text.startswith(("/", "~", "-")) or "\0" in text or not PATH.search(text):
            return ""
        names: Iterator[str] = iter([text])
        if _PATTERN_IN_FOLDER.match(text):
            names = islice(glob.iglob(text, root_dir=base, recursive=True), _MAX_MATCHES)
        for name in names:
            path = Path(os.path.abspath(base / name))
            if os.path.exists(path) and self._folder in path.parents and self._is_missed(path):
                return path.relative_to(self._folder).as_posix()
        return ""

    def find_in_code(self, text: str, base: Path) -> str:
        """Like `find`, for a string in a Python file."""
        if _WORD.fullmatch(text) and os.path.isdir(f"{base}/{text}"):
            folder = Path(os.path.abspath(base / text))
            is_ignored = self._rule.is_ignored(folder) or self._arrives_empty(folder)
            if is_ignored and not self._rule.is_generated(folder):
                text += "/"
        return self.find(text, base)

    def _arrives_empty(self, folder: Path) -> bool:
        """Returns True if git ignores all its files, apart from hidden ones such as `.gitkeep`."""
        files = list(islice(list_files(folder), _MAX_MATCHES))
        return bool(files) and all(self._rule.is_ignored(x) and self._is_missed(x) for x in files)

    def _is_missed(self, path: Path) -> bool:
        name = path.relative_to(self._folder).as_posix()
        if name.partition("/")[0] == ".git":
            return False
        if self._is_known(path) and not self._arrives_empty(path):
            return False
        if any(map(path.is_relative_to, self._datasets)) or is_local_dataset(path):
            return False
        if path.is_file() and path in self._made:
            return False
        if path.suffix == ".log" and not path.stat().st_size:
            return False  # An import that nobody has watched creates it, if it sets up `logging`.
        if path.is_dir():
            inside = (Path(folder, x) for folder, _, files in os.walk(path) for x in files)
            if all(each in self._made for each in inside):
                return False
            if any(each.startswith(f"{name}/") for each in self._outputs):
                return False
        try:
            return not patterns(self._outputs, "files").match_file(name + "/" * path.is_dir())
        except UsageError:
            return True


def describe_unsent(name: str, exclusion: str) -> str:
    """`exclusion` says where to list a file that is to stay here."""
    cure = f"If tasks read it, add it to `include`. If they don't, list it in {exclusion}"
    secrets = f". {USE_SECRETS}" if find_credentials(name) else ""
    return f"{name}, which isn't sent to workers. {cure}{secrets}"


def paths_in(module: Path) -> list[tuple[str, int]]:
    """Returns the strings in a Python file that may be paths, each with its line."""
    found = [
        (text, line)
        for text, line in strings_in(module)
        if len(text) <= _MAX_LENGTH and not _PACKAGE_LIST.search(text)
    ]
    return sorted(found, key=itemgetter(1))


def is_at_publish(module: Path, line: int) -> bool:
    """Returns True if only the machine that publishes runs this line."""
    outline = outline_of(str(module))
    around = [first for first, each in outline.functions.items() if line in lines_of(each)]
    graphs = (each for each, options in declared_in(module) if not options.get("dynamic"))
    starts = {each.__code__.co_firstlineno for each in graphs}
    return line in outline.intended or max(around, default=0) in starts


def included_by(modules: Iterable[Path]) -> set[Path]:
    """Returns what the workflows of these files include. They share code, but only some of them
    may need each file."""
    return {
        Path(os.path.abspath(module.parent / name))
        for module in modules
        for _, options in declared_in(module)
        for pattern in options.get("include") or ()
        for name in glob.iglob(str(pattern), root_dir=module.parent, recursive=True)
    }


def strings_in(module: Path) -> tuple[tuple[str, int], ...]:
    """Returns the strings in a Python file, each with its line."""
    try:
        status = module.stat()
    except OSError:
        return ()
    return _strings_in(module, status.st_ctime_ns, status.st_size)


@lru_cache(maxsize=1024)
def _strings_in(module: Path, changed: int, size: int) -> tuple[tuple[str, int], ...]:
    nodes = (node for node in ast.walk(syntax_tree(module)) if isinstance(node, ast.Constant))
    return tuple((node.value, node.lineno) for node in nodes if isinstance(node.value, str))
