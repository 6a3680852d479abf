"""Notices when a step or an element gets a result that was made for an earlier one.

A cached function and an import run only once in a process. In a fresh process they would see the
variables, files and working directory that their caller has prepared. A *turn* is one step, or one
element of a batch.
"""

from __future__ import annotations

import os
import sys
from collections.abc import Collection, Iterator
from contextlib import AbstractContextManager, contextmanager, suppress
from functools import cache
from typing import Any, NamedTuple
from weakref import WeakSet, ref

from grampus.system.own_changes import is_deployed_time
from grampus.tasks.shared_state.cached_calls import name_of
from grampus.tasks.shared_state.origin import (
    calling_module,
    importing_module,
    is_searching_for_itself,
    is_within,
)
from grampus.tasks.shared_state.surroundings import (
    Surroundings,
    SurroundingsRecorder,
    current_variables,
    version_of,
    working_directory,
)

_OF_VARIABLES = frozenset({"os.putenv", "os.unsetenv"})
_LISTINGS = frozenset({"os.listdir", "os.scandir"})
_EVENTS = {"open", "os.chdir", "os.remove", "os.rename"} | _OF_VARIABLES | _LISTINGS
_watching = WeakSet["StaleResults"]()


class _Call(NamedTuple):
    subject: str
    turn: int
    #: None for an import or a property, whose uses can't be counted.
    cache: ref[Any] | None
    saw: Surroundings
    #: The variables that its turn had changed before it, and whether it had left its folder.
    prepared: frozenset[bytes]
    has_moved: bool
    #: The files that its element has written for it.
    given_files: set[str]

    def count_uses(self) -> int:
        cache = self.cache and self.cache()
        return int(cache.cache_info().hits) if cache else 0

    @property
    def is_kept(self) -> bool:
        return self.cache is None or bool((own := self.cache()) and own.cache_info().currsize)


class StaleResults:
    def __init__(self, folder: str) -> None:
        self._folder, self._recorder = folder, SurroundingsRecorder(folder)
        self._calls: list[_Call] = []
        #: The calls of earlier turns that this one hasn't used yet, with their counts of uses.
        self._unused: list[tuple[_Call, int]] = []
        #: The caches that this turn has added to. A hit there may be for its own result.
        self._filled: set[ref[Any]] = set()
        #: What each turn begins with. Between steps, there is no folder.
        self._variables: dict[bytes, bytes] = {}
        self._start = ""
        #: The variables that libraries have set for themselves.
        self._imported: set[bytes] = set()
        self._turn = 0
        self._finding = ""

    @property
    def is_in_step(self) -> bool:
        return bool(self._start)

    def is_repeated(self) -> bool:
        """Returns False during an import, and while a cache is being filled."""
        return self.is_in_step and not self._recorder.is_recording

    def begin_step(self) -> None:
        """Call it after the import of the step's module. Each step has its own files."""
        self._variables, self._start = current_variables().copy(), working_directory()
        for call in self._calls:
            call.saw.read_versions()
        self.begin_turn()

    def begin_turn(self) -> None:
        self._turn += 1
        if self._calls:
            self._filled.clear()
            self._unused = [(call, call.count_uses()) for call in self._calls]

    def on_import_statement(self) -> None:
        """Call it when a step asks for a module of the project, which may be imported already."""
        if self._unused:
            self._check_uses(assumes_use=True)

    def end_element(self) -> None:
        """Elements run the same code, so they presumably use the same imports and properties."""
        self.on_import_statement()
        self._unused = []

    def note_written(self, paths: set[str]) -> None:
        """Takes the files that the last element has written, which the next ones still have."""
        calls = [call for call in self._calls if call.turn == self._turn] if paths else []
        for call in calls:
            given = call.saw.files.keys() & paths
            call.given_files.update(given.difference(*(each.saw.modified for each in calls)))

    def end_step(self) -> str:
        """Returns a warning, or ""."""
        self._check_uses(assumes_use=False)
        self._unused = []
        finding, self._finding, self._start = self._finding, "", ""
        return finding

    def filling(self, cache: Any) -> AbstractContextManager[object]:
        return self.observing(f"the cached function {name_of(cache)}", ref(cache))

    def on_result(self, cache: Any, value: object) -> None:
        if self._unused:
            self._filled.add(ref(cache))

    def on_clear(self, cache: Any) -> None:
        self._check_uses(assumes_use=False)
        cleared = ref(cache)
        self._calls = [call for call in self._calls if call.cache != cleared]
        self._unused = [(call, uses) for call, uses in self._unused if call.cache != cleared]

    @contextmanager
    def observing(self, subject: str, cache: ref[Any] | None = None) -> Iterator[None]:
        if not self.is_in_step:  # Every process does that the same way.
            yield
            return
        _install_hook()
        _watching.add(self)
        prepared, before = self._changed_variables(), current_variables().copy()
        with self._recorder.recording() as saw:
            yield
        # What it has set by itself is an effect, and no input.
        saw.names -= {name for name, _ in saw.variables.items() - before.items()} - prepared
        call = _Call(subject, self._turn, cache, saw, prepared, saw.folder != self._start, set())
        if cache or saw.names or saw.files or saw.outside or saw.modified or call.has_moved:
            self._calls.append(call)

    def find_prepared(self, datasets: Collection[str]) -> str:
        """Returns a call that depends on what its step has done, or ""."""
        for call in filter(lambda call: call.is_kept, self._calls):
            for name in sorted(filter(call.saw.has_read, call.prepared)):
                return f"{call.subject} read the variable {os.fsdecode(name)}, which it had set"
            if call.has_moved:
                return f"{call.subject} ran in another working directory"
            for path, version in call.saw.files.items():
                is_data = any(is_within(path, folder) for folder in datasets)
                if version and not is_data and _is_written(path, version[1]):
                    return f"{call.subject} read {self._shown(path)}, which it had written"
        return ""

    def on_event(self, event: str, arguments: tuple[Any, ...]) -> None:
        """A cache doesn't report its hits, so they are counted just before each change."""
        if event in _LISTINGS:
            caller = sys._getframe(2)
            if self._recorder.is_recording and not is_searching_for_itself(calling_module(caller)):
                self._recorder.note_path(os.path.abspath(os.fsdecode(arguments[0] or ".")))
        elif event in _OF_VARIABLES and importing_module(self._folder):
            self._imported.add(os.fsencode(arguments[0]))
        elif self._unused and (event != "open" or arguments[2] & (os.O_WRONLY | os.O_RDWR)):
            self._check_uses(assumes_use=False)
        if event == "open" and self._recorder.is_recording:
            path = os.path.abspath(os.fsdecode(arguments[0]))
            if arguments[2] & os.O_WRONLY:
                self._recorder.note_output(path)
            elif not arguments[2] & os.O_RDWR:
                self._recorder.note_reading(path)

    def _check_uses(self, *, assumes_use: bool) -> None:
        """Only a turn's first use counts, because its own process would keep that result too."""
        unused = []
        for call, uses in self._unused:
            is_used = call.count_uses() > uses if call.cache else assumes_use
            if not is_used:
                unused.append((call, uses))
            elif not self._finding and (difference := self._find_difference(call)):
                self._finding = _describe(call, difference)
        self._unused = unused

    def _find_difference(self, call: _Call) -> str:
        saw, variables = call.saw, current_variables()
        if saw.names and variables != saw.variables:
            for name in sorted(call.prepared | self._changed_variables()):
                if saw.has_read(name) and saw.variables.get(name) != variables.get(name):
                    return f"another value of {os.fsdecode(name)}"
        if (call.has_moved or saw.files) and saw.folder != working_directory():
            return "another working directory"
        may_be_own = call.cache in self._filled
        for path, version in saw.files.items():
            # Only a deployed file is missed. An element may clean up after itself.
            is_deployed = version is not None and is_deployed_time(version[1])
            if (now := version_of(path)) != version and (now or (is_deployed and not may_be_own)):
                return f"an older version of {self._shown(path)}"
        for path, version in saw.outside.items():
            if version_of(path) not in (version, None):
                return f"an older version of {path}"
        if call.given_files and not may_be_own:
            return f"another element's version of {self._shown(min(call.given_files))}"
        return ""

    def _changed_variables(self) -> frozenset[bytes]:
        changed = {name for name, _ in self._variables.items() ^ current_variables().copy().items()}
        return frozenset(x for x in changed - self._imported if not x.startswith(b"GRAMPUS_"))

    def _shown(self, path: str) -> str:
        return "the task's folder" if path == self._folder else os.path.relpath(path, self._folder)


def _is_written(path: str, modified_ns: int) -> bool:
    if not os.path.isdir(path):
        return not is_deployed_time(modified_ns)
    with os.scandir(path) as entries:
        return not all(is_deployed_time(x.stat().st_mtime_ns) for x in entries if x.is_file())


def _describe(call: _Call, difference: str) -> str:
    advice = (
        "call its `cache_clear()` first" if call.cache else "read that in your function instead"
    )
    return (
        f"{call.subject} ran earlier in this process, with {difference}, so its result may be"
        f" stale: {advice}"
    )


@cache
def _install_hook() -> None:
    sys.addaudithook(_on_event)  # Python can't remove a hook.


def _on_event(event: str, arguments: tuple[Any, ...]) -> None:
    if event in _EVENTS:
        for results in list(_watching):
            with suppress(TypeError, ValueError, OSError):  # Such as a descriptor for a path.
                results.on_event(event, arguments)
