"""Lists the files of a working copy, and decides which of them stay on the worker."""

from __future__ import annotations

import re
from collections.abc import Container
from contextlib import suppress
from dataclasses import dataclass, field
from functools import lru_cache
from typing import Any

from grampus.domain.note_path import DEPTH_LIMIT, folder_of, read_note_path
from grampus.errors import InvalidInput
from grampus.system.text_files import to_text
from grampus.tasks.notebook.working_copy.disk import FILE, FOLDER, Disk, Found, describe
from grampus.tasks.notebook.working_copy.rules import join
from grampus.tasks.notebook.working_copy.state import Stamp

IGNORE_FILE = ".grampusignore"
#: Folder with the state of a copy whose root is a folder of the user.
OWN_FOLDER = ".grampus-copy"
_ENVIRONMENT_FILE = "pyvenv.cfg"
_MAX_IGNORE_BYTES = 1 << 20
_REPOSITORY = ".git"
#: Names that programs make again when they need them.
_GENERATED = re.compile(
    r"__pycache__|node_modules|\.(ipynb_checkpoints|grampus-copy|venv|(.+[_-])?cache|nfs[0-9a-f]+)"
)

#: The patterns that apply in a folder, each with the folder of its file. The nearest come first.
Patterns = tuple[tuple[str, Any], ...]


@dataclass
class Scan:
    files: dict[str, Stamp] = field(default_factory=dict)
    folders: set[str] = field(default_factory=set)
    #: What cannot become a note, with the reason. Notes at and below these paths stay as they are.
    kept: dict[str, str] = field(default_factory=dict)
    #: What goes in neither direction.
    excluded: set[str] = field(default_factory=set)
    #: Those of `excluded` that are somebody's work: `.git`, and what is ignored.
    private: list[str] = field(default_factory=list)
    #: The ignore files with their stamps, and the environments.
    rules: set[object] = field(default_factory=set)


class Exclusions:
    """Tells which paths go in neither direction. It reads each ignore file once."""

    def __init__(self, disk: Disk, top: str, notes: Container[str]) -> None:
        self._disk, self._top, self._notes = disk, top, notes
        self._patterns: dict[str, Patterns | None] = {}

    def excludes(self, path: str, is_folder: bool) -> bool:
        if is_folder or path == self._top:
            return self.patterns_in(path) is None
        patterns = self.patterns_in(folder_of(path))
        name = path.rpartition("/")[2]
        return patterns is None or _is_special(name) or _is_ignored(patterns, path)

    def patterns_in(self, folder: str) -> Patterns | None:
        """Returns the patterns for the content of a folder, or None if it is excluded."""
        if folder not in self._patterns:
            self._patterns[folder] = self._read(folder)
        return self._patterns[folder]

    def is_environment(self, folder: str) -> bool:
        path = join(folder, _ENVIRONMENT_FILE)
        return path in self._notes or self._has_file(path)

    def _read(self, folder: str) -> Patterns | None:
        outer: Patterns | None = ()
        if folder != self._top:
            outer = self.patterns_in(folder_of(folder))
            if outer is None or _is_special(folder.rpartition("/")[2]):
                return None
            if _is_ignored(outer, f"{folder}/") or self.is_environment(folder):
                return None
        if not self._has_file(path := join(folder, IGNORE_FILE)):
            return outer
        with suppress(FileNotFoundError), self._disk.open(path) as file:
            return ((folder, _compile(file.read(_MAX_IGNORE_BYTES))), *(outer or ()))
        return outer

    def _has_file(self, path: str) -> bool:
        try:
            found = self._disk.look(path)
        except OSError:
            return False
        return found is not None and found.kind == FILE


def scan_files(disk: Disk, top: str, notes: Container[str], limit: int | None = None) -> Scan:
    """Lists everything below `top`, or stops when it has more than `limit` files. Raises OSError if
    `top` exists, but cannot be read."""
    scan, exclusions, waiting = Scan(), Exclusions(disk, top, notes), [top]
    while waiting and (limit is None or len(scan.files) <= limit):
        folder = waiting.pop()
        try:
            patterns = exclusions.patterns_in(folder)
            listed = {} if patterns is None else disk.list(folder)
        except (FileNotFoundError, NotADirectoryError):
            continue
        except OSError as error:
            if folder == top:
                raise
            scan.kept[folder] = describe(error)
            continue
        if patterns is None:
            scan.excluded.add(folder)
            scan.rules.add(folder)
            if not exclusions.is_environment(folder):
                scan.private.append(folder)
            continue
        scan.folders.add(folder)
        _add(scan, folder, listed, patterns, waiting)
    return scan


def _add(
    scan: Scan, folder: str, listed: dict[str, Found], patterns: Patterns, waiting: list[str]
) -> None:
    start = f"{folder}/" if folder else ""
    is_shallow = start.count("/") < DEPTH_LIMIT and len(start) < 128
    for name, (kind, stamp, _) in listed.items():
        path = start + name
        if name[0] in "._n":
            if _is_special(name):
                scan.excluded.add(path)
                if name.lower() == _REPOSITORY:
                    scan.private.append(path)
                continue
            if name == IGNORE_FILE:
                scan.rules.add((path, stamp))
        if patterns and kind != FOLDER and _is_ignored(patterns, path):
            scan.excluded.add(path)
            scan.private.append(path)
        elif not (is_shallow and name.isascii() and name.isprintable()) and (bad := _fault(path)):
            scan.kept[path] = bad
        elif kind == FILE:
            scan.files[path] = stamp
        elif kind == FOLDER:
            waiting.append(path)
        else:
            scan.kept[path] = "it is a link or a special file"


def printable(path: str) -> str:
    """Returns a path from the disk as valid text, even if its name is not UTF-8."""
    return path.encode(errors="surrogateescape").decode(errors="replace")


def _fault(path: str) -> str:
    """Returns why no note can have this path, or ""."""
    if printable(path) != path:
        return "its name is not UTF-8"
    try:
        return "" if read_note_path(path) == path else "its name is not in Unicode's form NFC"
    except InvalidInput as error:
        return error.problems[0].message


def _is_special(name: str) -> bool:
    return name.lower() == _REPOSITORY or bool(_GENERATED.fullmatch(name))


def _is_ignored(patterns: Patterns, path: str) -> bool:
    if path.rpartition("/")[2] == IGNORE_FILE:
        return False
    for folder, spec in patterns:
        is_ignored: bool | None = spec.check_file(path[len(folder) :].lstrip("/")).include
        if is_ignored is not None:
            return is_ignored
    return False


@lru_cache(maxsize=64)
def _compile(content: bytes) -> Any:
    """Reads an ignore file, which has the syntax of `.gitignore`. Like git, it skips lines that are
    no pattern."""
    from pathspec import GitIgnoreSpec

    lines = []
    for line in to_text(content, "replace").splitlines():
        with suppress(ValueError, re.error):
            GitIgnoreSpec.from_lines([line])
            lines.append(line)
    return GitIgnoreSpec.from_lines(lines)
