"""Notices when an element of a batch reads, lists or finds a file that an earlier one has left,
or misses one that it has deleted.

It uses an audit hook, and asks the kernel about other processes and compiled libraries.
"""

from __future__ import annotations

import os
import sys
from collections.abc import Iterable, Iterator
from contextlib import ExitStack, contextmanager, suppress
from functools import cache
from typing import Any

from grampus.tasks.batch_programs import ProgramFiles
from grampus.tasks.shared_state.folder_events import noting_lookups
from grampus.tasks.shared_state.origin import calling_module, is_searching_for_itself

_STARTS = frozenset({"subprocess.Popen", "os.system", "os.posix_spawn", "os.fork"})
_MAKERS = frozenset({"tempfile.mkdtemp", "tempfile.mkstemp"})
_EVENTS = {"open", "sqlite3.connect", "os.rename", "os.listdir", "os.scandir"} | _STARTS | _MAKERS
#: How many files are remembered.
_MAX_FILES = 10_000
#: How many temporary files and folders that elements have kept are watched.
_MAX_TEMPORARY = 100
_LISTED = "an element listed a folder with the files of an earlier one"
_watching: list[LeftFiles] = []


class LeftFiles:
    def __init__(self, folders: Iterable[str], project: str | None = None) -> None:
        """Without `batch`, each element would have `folders` to itself."""
        folders = set(map(os.path.realpath, folders))
        self._prefixes = tuple(os.path.join(each, "") for each in folders)
        self._programs = ProgramFiles(folders)
        self._project = project
        #: The temporary paths that the project has made in this turn, and how many are watched.
        self._temporary: list[str] = []
        self._temporary_count = 0
        self._emptied: set[str] = set()
        self._listed: set[str] = set()
        #: The files of earlier turns that this one has looked for.
        self._sought: set[str] = set()
        #: Those that it has looked for in vain, because an earlier turn has deleted them.
        self._missed: set[str] = set()
        #: Lookups are only noted once a file has been left or deleted.
        self._noting, self._is_noting = ExitStack(), False
        #: True while this class itself lists folders.
        self._is_looking = False
        #: By folder and name, the turn that wrote the oldest content of a file.
        self._writers: dict[str, dict[str, int]] = {}
        self._count = 0
        #: Counts the calls of the function.
        self.turn = 0
        #: What an element has seen of an earlier one, or "".
        self.finding = ""
        #: The kernel doesn't report what a program looks for, or who lists a folder.
        self.has_shown_files_to_program = False
        self._has_started_program = False

    @contextmanager
    def watching(self) -> Iterator[None]:
        _install_hook()
        _watching.append(self)
        try:
            with self._noting:
                yield
        finally:
            _watching.remove(self)
            if path := self._programs.finish():
                self.finding = self.finding or _describe("read", path)

    def begin_turn(self) -> None:
        self.turn += 1
        self._has_started_program = False
        self._emptied.clear()
        self._listed.clear()
        self._programs.begin_turn()
        if (self._programs.has_added_files or self._programs.deleted) and not self._is_noting:
            self._is_noting = True
            self._noting.enter_context(noting_lookups(self._on_lookup))
        self._sought.clear()
        self._missed.clear()

    def end_turn(self) -> None:
        self._is_looking = True
        sought = self._sought.copy()  # A thread may still add to it.
        try:
            self._programs.end_turn(self._emptied)
            if path := next(filter(self._programs.is_older_file, sought), ""):
                self.finding = self.finding or _describe("found", path)
            if self._missed:
                self.finding = self.finding or self._describe_miss()
            if self._listed and any(map(self._programs.has_older_files, self._listed.copy())):
                self.finding = self.finding or _LISTED
            if self._has_started_program and not self.has_shown_files_to_program:
                self.has_shown_files_to_program = self._programs.has_left_files()
            while self._temporary:
                self._watch_temporary(self._temporary.pop())
        finally:
            self._is_looking = False

    def _describe_miss(self) -> str:
        """An element that removes a whole folder by itself wouldn't have had its files either."""
        removed = tuple(self._programs.removed_folders)
        for path in sorted(self._missed):
            if not f"{path}/".startswith(removed):
                return f"an element missed {os.path.basename(path)}, which an earlier one deleted"
        return ""

    @property
    def last_written(self) -> set[str]:
        return self._programs.written

    @property
    def deleted(self) -> set[str]:
        return self._programs.deleted

    def _watch_temporary(self, path: str) -> None:
        """A cache may give it to the next elements, with what it has put there."""
        if self._temporary_count < _MAX_TEMPORARY and os.path.exists(path):
            self._temporary_count += 1
            prefixes = (os.path.join(each, "") for each in (path, os.path.realpath(path)))
            self._prefixes = (*self._prefixes, *prefixes)
            self._programs.watch_tree(path)

    def on_event(self, event: str, arguments: tuple[Any, ...], module: str) -> None:
        if self._is_looking:
            return
        if event in _STARTS:
            self._has_started_program = True
            return
        path = os.path.abspath(os.fsdecode(arguments[0] or "."))
        if event in _MAKERS:
            file = str(getattr(sys.modules.get(module), "__file__", ""))
            if self._project and file.startswith(f"{self._project}/"):
                self._temporary.append(path)
        elif event == "open":
            self._on_open(path, arguments[2])
        elif event == "sqlite3.connect":
            self._on_open(path, os.O_RDONLY if os.path.exists(path) else os.O_RDWR)
        elif event == "os.rename":
            self._record(os.path.abspath(os.fsdecode(arguments[1])), self._writer_of(path))
        elif not is_searching_for_itself(module):
            self._on_listing(path)

    def _on_open(self, path: str, flags: int) -> None:
        writer, access = self._writer_of(path), flags & (os.O_WRONLY | os.O_RDWR)
        if access == os.O_RDONLY:
            self._note_miss(path)
        if flags & os.O_TRUNC and len(self._emptied) < _MAX_FILES:
            self._emptied.add(path)
        if writer == self.turn or flags & os.O_TRUNC or not os.path.isfile(path):
            if access != os.O_RDONLY:
                self._record(path, self.turn)
        elif access != os.O_WRONLY:
            self.finding = _describe("read", path)

    def _on_lookup(self, path: str) -> None:
        if self._programs.is_added(path) or path in self._programs.deleted:
            if not is_searching_for_itself(calling_module(sys._getframe(1))):
                self._sought.add(path)
                self._note_miss(path)

    def _note_miss(self, path: str) -> None:
        if path in self._programs.deleted and not self._is_looking and not os.path.lexists(path):
            self._missed.add(path)

    def _on_listing(self, folder: str) -> None:
        for path in self._programs.deleted.copy():
            if os.path.dirname(path) == folder:
                self._note_miss(path)
        if len(self._listed) < _MAX_FILES:
            self._listed.add(folder)
        writers = self._writers.get(folder, {})
        for name in [name for name, writer in writers.copy().items() if writer != self.turn]:
            if os.path.isfile(os.path.join(folder, name)):
                self.finding = _LISTED
                return
            writers.pop(name, None)

    def _writer_of(self, path: str) -> int:
        folder, _, name = path.rpartition(os.sep)
        return self._writers.get(folder, {}).get(name, self.turn)

    def _record(self, path: str, writer: int) -> None:
        if not f"{path}/".startswith(self._prefixes) or "__pycache__" in path:
            return
        folder, _, name = path.rpartition(os.sep)
        is_new = name not in self._writers.get(folder, ())
        if not is_new or self._count < _MAX_FILES:
            self._count += is_new
            self._writers.setdefault(folder, {})[name] = writer


def _describe(verb: str, path: str) -> str:
    return f"an element {verb} {os.path.basename(path)}, which an earlier one wrote"


@cache
def _install_hook() -> None:
    sys.addaudithook(_on_event)  # Python can't remove a hook.


def _on_event(event: str, arguments: tuple[Any, ...]) -> None:
    if event in _EVENTS:
        for files in _watching:
            with suppress(TypeError, ValueError, OSError):  # Such as a descriptor for a path.
                if not files.finding:
                    files.on_event(event, arguments, calling_module(sys._getframe(1)))
