"""Decides which files may leave this machine, for `submit`, `deploy` and `apply`.

Git decides what git ignores. Grampus reads `.gitignore` itself only where there is no git to ask.
"""

from __future__ import annotations

import glob
import os
import unicodedata
from collections.abc import Sequence
from dataclasses import dataclass, field
from functools import cache
from pathlib import Path
from typing import NamedTuple

from pathspec import GitIgnoreSpec

from grampus.domain.credential_files import find_credentials, is_hidden
from grampus.errors import UsageError
from grampus.sdk.checkout.git import find_repository, ignored_paths, tracked_paths
from grampus.system.project_root import find_root
from grampus.system.text_files import decode_text

#: Maximum number of files in a bundle.
FILES_LIMIT = 10_000
#: Folders that are never packed.
SKIPPED = frozenset({"__pycache__", "venv", "node_modules"})
#: The search ends after this many files: a data set may have millions.
_MAX_SEEN = 5 * FILES_LIMIT
_MAX_NAMED = 5
USE_SECRETS = (
    "Store each password or key with `grampus secret put NAME`, and give the task"
    ' env={"VARIABLE": "{{ secrets.NAME }}"}'
)
#: Settings of git, CI and editors. No task needs them, so leaving them behind gets no remark.
_TOOL_SETTINGS = GitIgnoreSpec.from_lines(
    ["*ignore", ".github/", ".gitlab/", ".gitlab-ci.yml", ".vscode/"]
)
#: Patterns, each with the folder to which they are relative. Later ones take precedence.
_Rules = list[tuple[Path, GitIgnoreSpec]]


class _Git(NamedTuple):
    folder: Path
    #: Tracked files, and the folders around them.
    tracked: set[Path]
    ignored: set[Path]

    def composed(self, path: Path) -> Path:
        """On macOS, git composes accented letters, even if their name on disk is decomposed."""
        if str(path).isascii() or not path.is_relative_to(self.folder):
            return path
        return self.folder / unicodedata.normalize("NFC", str(path.relative_to(self.folder)))


@dataclass
class Selection:
    """The files to send. All paths are relative to the root."""

    #: Sizes in bytes by path.
    sizes: dict[str, int] = field(default_factory=dict)
    #: Links to folders, and to files elsewhere. They aren't sent.
    links: list[str] = field(default_factory=list)
    #: Credential files and untracked hidden files that stay behind, although nothing ignores them.
    withheld: list[str] = field(default_factory=list)
    is_complete: bool = True


class FileRule:
    """The rule for the files below `root`. It caches what it reads, so use one per command."""

    def __init__(self, root: Path, exclude: Sequence[tuple[Path, Sequence[str]]] = ()) -> None:
        """`exclude`: lists of patterns, each with the folder to which they are relative."""
        self.root = root
        self._exclude = [(base, patterns(lines, "exclude")) for base, lines in exclude if lines]
        self._top = find_repository(root) or find_root(root) or root
        self._git = cache(self._ask_git)
        self._rules = cache(self._read_rules)
        self.is_excluded = cache(self._is_excluded)
        self.is_private = cache(self._is_private)
        self.is_ignored = cache(self._is_ignored)

    def _is_below(self, path: Path) -> bool:
        return path != self.root and path.is_relative_to(self.root)

    def _is_excluded(self, path: Path) -> bool:
        """Returns True if `exclude` matches `path`, or a folder around it."""
        if not self._exclude or not self._is_below(path):
            return False
        return self.is_excluded(path.parent) or bool(_verdict(self._exclude, path))

    def _is_private(self, path: Path) -> bool:
        """Returns True if a `.grampusignore` matches `path`, or a folder around it."""
        if not self._is_below(path):
            return False
        rules = self._rules(path.parent, ".grampusignore")
        return self.is_private(path.parent) or bool(_verdict(rules, path))

    def _is_ignored(self, path: Path) -> bool:
        """Returns True if git ignores `path`, and no `!` line in a `.grampusignore` restores it."""
        if not self._is_below(path):
            return False
        if _verdict(self._rules(path.parent, ".grampusignore"), path) is False:
            return False
        if self.is_ignored(path.parent):
            return True
        if (git := self._git(path.parent)) is not None:
            return path in git.ignored or (
                path not in git.tracked and git.composed(path) in git.ignored
            )
        return bool(_verdict(self._rules(path.parent, ".git/info/exclude", ".gitignore"), path))

    def is_tracked(self, path: Path) -> bool:
        git = self._git(path.parent)
        return git is not None and (path in git.tracked or git.composed(path) in git.tracked)

    @property
    def has_git(self) -> bool:
        return self._git(self.root) is not None

    def _ask_git(self, folder: Path) -> _Git | None:
        if self._is_below(folder) and not os.path.exists(folder / ".git"):
            return self._git(folder.parent)
        if (names := tracked_paths(folder)) is None:
            return None
        tracked = {folder}
        for name in names:
            path = folder / name
            while path not in tracked:
                tracked.add(path)
                path = path.parent
        ignored = {folder / name for name in ignored_paths(folder)}
        # Git also lists a folder that merely holds nothing but ignored files, along with those.
        return _Git(folder, tracked, ignored - {each for path in ignored for each in path.parents})

    def _read_rules(self, folder: Path, *names: str) -> _Rules:
        rules = [] if folder == self._top else list(self._rules(folder.parent, *names))
        if not self._is_below(folder) and _verdict(rules, folder):
            rules = []  # The user has chosen a folder that is ignored as a whole.
        for file in (folder / name for name in names):
            if os.path.isfile(file):
                lines = decode_text(file.read_bytes(), str(file)).splitlines()
                rules.append((folder, patterns(lines, str(file))))
        return rules

    def select(self, include: Sequence[str] = ()) -> Selection:
        """Returns the tracked files, and the new ones that are neither ignored nor hidden.

        `include` adds ignored files. It adds hidden ones only if the pattern has a hidden name."""
        found, real_root = Selection(), self.root.resolve()
        dotted = hidden_patterns(include)
        wanted, wanted_hidden = patterns(include, "include"), patterns(dotted, "include")
        todo = [self.root]
        while todo and len(found.sizes) < _MAX_SEEN:
            for path in sorted(todo.pop().iterdir()):
                if self.is_generated(path) or self.is_excluded(path):
                    continue
                name = path.relative_to(self.root).as_posix()
                is_ignored = self.is_ignored(path) or self.is_private(path)
                is_withheld = is_hidden(name) and (
                    not self.is_tracked(path) or bool(find_credentials(name))
                )
                if path.is_dir() and not path.is_symlink():
                    asked = dotted if is_withheld else include
                    if not (is_ignored or is_withheld) or _may_contain(asked, name):
                        todo.append(path)
                    elif self.is_tracked(path) and not is_ignored:
                        found.withheld.append(name)
                elif is_withheld and not wanted_hidden.match_file(name):
                    if not is_ignored and not _TOOL_SETTINGS.match_file(name):
                        found.withheld.append(name)
                elif is_ignored and not wanted.match_file(name):
                    continue
                elif path.is_symlink() and not (
                    path.is_file() and path.resolve().is_relative_to(real_root)
                ):
                    found.links.append(name)
                elif self._links_to_private(path, real_root) and not wanted.match_file(name):
                    found.withheld.append(name)
                elif path.is_file():
                    found.sizes[name] = path.stat().st_size
        found.is_complete = not todo
        return found

    def _links_to_private(self, path: Path, real_root: Path) -> bool:
        """A link is sent as a copy of its target, so it must not expose one that stays here."""
        if not path.is_symlink():
            return False
        target = path.resolve().relative_to(real_root)
        return bool(find_credentials(target.as_posix())) or self.is_private(self.root / target)

    def is_generated(self, path: Path) -> bool:
        if path.name in (".git", "__pycache__") or path.suffix in (".pyc", ".pyo"):
            return True
        if not path.is_dir():
            return False
        return is_environment(path) or (path.name in SKIPPED and not self.is_tracked(path))


def patterns(lines: Sequence[str], source: str) -> GitIgnoreSpec:
    """Reads patterns as in a `.gitignore`. Raises UsageError."""
    try:
        return GitIgnoreSpec.from_lines(line[1:] if line[:2] == "./" else line for line in lines)
    except ValueError as error:
        raise UsageError(f"{source}: {error}") from None


def is_environment(folder: Path) -> bool:
    """Returns True for a virtual environment or a conda environment."""
    return any(os.path.exists(folder / mark) for mark in ("pyvenv.cfg", "conda-meta"))


def part_folders(root: Path, pattern: str) -> list[Path]:
    """Returns the folders that a pattern of `parts` matches."""
    return [root / name for name in glob.glob(f"{pattern}/", root_dir=root, recursive=True)]


def hidden_patterns(include: Sequence[str]) -> list[str]:
    """Returns the patterns of `include` that can ask for hidden files."""
    return [pattern for pattern in include if is_hidden(pattern)]


def listed(names: Sequence[str]) -> str:
    more = f" and {len(names) - _MAX_NAMED} more" if len(names) > _MAX_NAMED else ""
    return ", ".join(names[:_MAX_NAMED]) + more


def _verdict(rules: _Rules, path: Path) -> bool | None:
    """Returns True if the last matching pattern ignores `path`, and None if none matches."""
    for base, spec in reversed(rules):
        name = path.relative_to(base).as_posix()
        found = spec.check_file(f"{name}/" if os.path.isdir(path) else name).include
        if found is not None:
            return found
    return None


def _may_contain(include: Sequence[str], folder: str) -> bool:
    """Returns False if no pattern can match below a folder, so that it need not be searched."""
    for pattern in include:
        first, slash, _ = pattern.removeprefix("./").strip("/").partition("/")
        if not slash or first == folder.partition("/")[0] or set(first) & set("*?["):
            return True
    return False
