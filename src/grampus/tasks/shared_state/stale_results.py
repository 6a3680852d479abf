"""Notices when a step or an element gets a result that was made for an earlier one.

A cached function and an import run only once in a process. In a fresh process they would see the
variables, files and working directory that their caller has prepared. A *turn* is one step, or one
element of a batch.
"""

from __future__ import annotations

import os
import sys
from collections.abc import Collection, Container, Iterator
from contextlib import AbstractContextManager, contextmanager, suppress
from functools import cache
from typing import Any, NamedTuple
from weakref import WeakSet, ref

from grampus.system.own_changes import is_deployed_time
from grampus.tasks.shared_state.cached_calls import CachedCalls, name_of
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
_STARTS = frozenset({"subprocess.Popen", "os.system", "os.posix_spawn"})
_EVENTS = {"open", "os.chdir", "os.remove", "os.rename"} | _OF_VARIABLES | _LISTINGS | _STARTS
_watching = WeakSet["StaleResults"]()


class _Call(NamedTuple):
    subject: str
    #: None if it stands for the unobserved calls of any turn.
    turn: int | None
    #: None for an import or a property, whose uses can't be counted.
    cache: ref[Any] | None
    saw: Surroundings
    #: The variables that its turn had changed before it, and whether it had left its folder.
    prepared: frozenset[bytes]
    has_moved: bool
    #: The files that its element has written for it.
    given_files: set[str]

    def count_uses(self) -> int:
        return _count_hits(self.cache) if self.cache else 0

    @property
    def is_kept(self) -> bool:
        return self.cache is None or bool((own := self.cache()) and own.cache_info().currsize)


class StaleResults:
    _cached_calls: CachedCalls

    def __init__(self, folder: str) -> None:
        self._folder, self._recorder = folder, SurroundingsRecorder(folder)
        self._calls: list[_Call] = []
        #: The calls of earlier turns that this one hasn't used yet, with their counts of uses.
        self._unused: list[tuple[_Call, int]] = []
        #: The caches that this turn has added to. A hit there may be for its own result.
        self._filled: set[ref[Any]] = set()
        #: By cache or property, the one or two calls that stand for its unobserved ones.
        self._unobserved: dict[ref[Any] | str, list[_Call]] = {}
        #: The caches for which those are up to date with the variables and the working directory.
        self._covered: set[ref[Any]] = set()
        #: The caches with an unobserved call in this turn, and with one that started a program.
        self._filled_unobserved: set[ref[Any]] = set()
        self._with_program: set[ref[Any]] = set()
        #: The files of the project that earlier elements have deleted.
        self._deleted: Container[str] = ()
        #: What each turn begins with. Between steps, there is no folder.
        self._variables: dict[bytes, bytes] = {}
        self._start = ""
        #: The variables that libraries have set for themselves.
        self._imported: set[bytes] = set()
        self._turn = 0
        self._finding = ""

    def watch_caches(self, calls: CachedCalls) -> None:
        self._cached_calls = calls
        calls.listeners.append(self)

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
        if self._calls or self._filled_unobserved:
            for caches in self._filled, self._covered, self._filled_unobserved, self._with_program:
                caches.clear()
            self._unused = [(call, call.count_uses()) for call in self._calls]

    def on_import_statement(self) -> None:
        """Call it when a step asks for a module of the project, which may be imported already."""
        if self._unused:
            self._check_uses(assumes_use=True)

    def end_element(self) -> None:
        """Elements run the same code, so they presumably use the same imports and properties."""
        self.on_import_statement()
        self._unused = []

    def note_files(self, written: set[str], deleted: Container[str]) -> None:
        """Takes the files that the last element has written, and those that any has deleted. A hit
        doesn't tell which result was used, so a cache with one from a written file starts over."""
        self._deleted = deleted
        if not written and not self._cached_calls.of_one_element:
            return
        calls = [call for call in self._calls if call.turn in (self._turn, None)]
        given = written.difference(*(call.saw.modified for call in calls))
        outdated = self._cached_calls.of_one_element.copy()
        for call in calls:
            files = call.saw.files.copy()
            call.given_files.update(files.keys() & given)
            if call.cache and any(map(files.get, call.given_files)):  # Not if it was missing.
                outdated.add(call.cache)
        if any(map(_count_hits, outdated)):  # An unobserved call may have used that result.
            outdated |= self._filled_unobserved
        for each in outdated:
            if (cache := each()) is not None:
                self._cached_calls.start_over(cache)

    def end_step(self) -> str:
        """Returns a warning, or ""."""
        self._check_uses(assumes_use=False)
        self._unused = []
        finding, self._finding, self._start = self._finding, "", ""
        return finding

    def filling(self, cache: Any) -> AbstractContextManager[object]:
        return self.observing(_subject_of(cache), ref(cache))

    def on_result(self, cache: Any, value: object) -> None:
        if self._unused:
            self._filled.add(ref(cache))
        if cache in self._cached_calls.unobserved and ref(cache) not in self._covered:
            self._covered.add(ref(cache))
            self._filled_unobserved.add(ref(cache))
            self.note_unobserved(_subject_of(cache), ref(cache))

    def note_unobserved(self, subject: str, cache: ref[Any] | None = None) -> Surroundings:
        """Assumes that such a call reads every variable and its working directory. Two that differ
        in those are enough, because any later use differs from one of them."""
        calls = self._unobserved.setdefault(cache or subject, [])
        folder, variables = working_directory(), current_variables()
        is_known = any((x.saw.folder, x.saw.variables) == (folder, variables) for x in calls)
        if len(calls) < 2 and not is_known:
            saw = Surroundings(folder, variables.copy(), has_listed_variables=True)
            prepared, has_moved = self._changed_variables(), folder != self._start
            calls.append(_Call(subject, None, cache, saw, prepared, has_moved, set()))
            self._calls.append(calls[-1])
        return calls[0].saw

    def on_clear(self, cache: Any) -> None:
        self._check_uses(assumes_use=False)
        cleared = ref(cache)
        self._unobserved.pop(cleared, None)
        self._covered.discard(cleared)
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
        earlier = [(call, call.count_uses()) for call in self._calls if call.cache]
        with self._recorder.recording() as saw:
            yield
            for inner, uses in earlier:
                if inner.count_uses() > uses:
                    saw.add_inputs(inner.saw)
        # What it has set by itself is an effect, and no input.
        saw.names -= {name for name, _ in saw.variables.items() - before.items()} - prepared
        call = _Call(subject, self._turn, cache, saw, prepared, saw.folder != self._start, set())
        has_input = saw.names or saw.has_listed_variables or saw.files or saw.outside
        if cache or has_input or saw.modified or call.has_moved:
            self._calls.append(call)

    def find_prepared(self, datasets: Collection[str]) -> str:
        """Returns a call that depends on what its step has done, or ""."""
        for call in filter(lambda call: call.is_kept, self._calls):
            for name in sorted(filter(call.saw.has_read, call.prepared)):
                return f"{call.subject} read the variable {os.fsdecode(name)}, which it had set"
            if call.has_moved:
                return f"{call.subject} ran in another working directory"
            for path, version in call.saw.files.copy().items():
                is_data = any(is_within(path, folder) for folder in datasets)
                if version and not is_data and _is_written(path, version[1]):
                    return f"{call.subject} read {self._shown(path)}, which it had written"
        return ""

    def on_event(self, event: str, arguments: tuple[Any, ...]) -> None:
        """A cache doesn't report its hits, so they are counted just before each change."""
        if event == "os.chdir" or event in _OF_VARIABLES:
            self._covered.clear()
        if event in _STARTS:
            self._recorder.note_program()
            self._with_program.update(map(ref, self._cached_calls.running_unobserved()))
        elif event in _LISTINGS:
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
        if event in ("open", "os.rename") and self._cached_calls.unobserved:
            self._note_unobserved_file(event, arguments)

    def _note_unobserved_file(self, event: str, arguments: tuple[Any, ...]) -> None:
        for running in self._cached_calls.running_unobserved():
            is_rename = event == "os.rename"
            path = os.path.abspath(os.fsdecode(arguments[1 if is_rename else 0]))
            is_output = is_rename or bool(arguments[2] & (os.O_WRONLY | os.O_RDWR))
            is_output |= ref(running) in self._with_program  # Which may have written it.
            saw = self.note_unobserved(_subject_of(running), ref(running))
            self._recorder.add_file(saw, path, is_output=is_output)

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
        if (saw.names or saw.has_listed_variables) and variables != saw.variables:
            for name in sorted(call.prepared | self._changed_variables()):
                if saw.has_read(name) and saw.variables.get(name) != variables.get(name):
                    return f"another value of {os.fsdecode(name)}"
        may_need_folder = call.has_moved or saw.files or call.turn is None
        if may_need_folder and saw.folder != working_directory():
            return "another working directory"
        may_be_own = call.cache in self._filled
        for path, version in saw.files.copy().items():
            # Only a deployed file is missed. An element may clean up after itself.
            is_deployed = version is not None and is_deployed_time(version[1])
            is_missed = is_deployed and not (may_be_own and path in self._deleted)
            if (now := version_of(path)) != version and (now or is_missed):
                return f"an older version of {self._shown(path)}"
        for path, version in saw.outside.copy().items():
            if version_of(path) not in (version, None):
                return f"an older version of {path}"
        if call.given_files:
            return f"another element's version of {self._shown(min(call.given_files))}"
        return ""

    def _changed_variables(self) -> frozenset[bytes]:
        changed = {name for name, _ in self._variables.items() ^ current_variables().copy().items()}
        return frozenset(x for x in changed - self._imported if not x.startswith(b"GRAMPUS_"))

    def _shown(self, path: str) -> str:
        return "the task's folder" if path == self._folder else os.path.relpath(path, self._folder)


def _count_hits(cache: ref[Any]) -> int:
    return 0 if (own := cache()) is None else int(own.cache_info().hits)


def _subject_of(cache: Any) -> str:
    return f"the cached function {name_of(cache)}"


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
