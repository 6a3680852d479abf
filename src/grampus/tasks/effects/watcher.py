"""Reports the effects of the user's code, each with its line. `policy.py` says what follows.

Audit events show files, sockets and processes. Clocks, randomness and environment variables have
none, so their functions get stand-ins. Compiled libraries bypass both, so a profile function
watches the calls into them. It misses compiled classes and the functions of Cython and nanobind,
which is why the user's code that has run is also searched for their names.
"""

from __future__ import annotations

import os
import sys
from _thread import get_ident
from collections.abc import Callable, Iterable, Iterator, Mapping, Sequence
from contextlib import contextmanager, nullcontext
from types import CodeType, FrameType
from typing import Any

from grampus.system.clocks import reads_clock
from grampus.tasks.effects import stand_ins
from grampus.tasks.effects.causes import Cause, find_cause, is_variable_used
from grampus.tasks.effects.compiled_calls import CompiledCalls, library_of, names_numpy_clock
from grampus.tasks.effects.generators import TORCH, Generators
from grampus.tasks.effects.kinds import Effect, Kind, Place
from grampus.tasks.effects.named_calls import name_of, named_calls
from grampus.tasks.effects.own_files import OwnFiles
from grampus.tasks.effects.policy import Column, Counts
from grampus.tasks.effects.sources import EVENTS, NUMPY_RANDOM, kind_of

#: These can draw from a global generator without calling a stand-in.
_DRAWING = ("scipy", "sklearn", TORCH)


class Watcher:
    """A context manager. It watches its thread, and the threads that start meanwhile."""

    def __init__(
        self,
        own: OwnFiles,
        column: Column,
        report: Callable[[Effect], None],
        on_library: Callable[[bool], None] = lambda _: None,
        also: Column | None = None,
    ) -> None:
        """Calls `report` for the effects that count in `column`, usually before they happen.
        `on_library` gets True when the import of a library begins, and False when it has ended.
        The effects in `also` are reported if it comes across them, but it doesn't look for them."""
        self._on_library = on_library
        self.own, self._column, self._report = own, {**column, **(also or {})}, report
        self._seeks_compiled = bool(column[Kind.COMPILED])
        self.generators = Generators()
        self.compiled = CompiledCalls(own)
        self._thread = get_ident()
        #: The threads that were there before, and those that are in the watcher's own code.
        self._ignored: set[int] = set()
        self._is_profiling = self._is_in_library = False
        #: The user's code that has run, by the statement that it ran for, with its globals.
        self._ran: dict[tuple[CodeType, Place | None], dict[str, Any]] = {}
        self._searched = 0

    def __enter__(self) -> Watcher:
        self._ignored = sys._current_frames().keys() - {self._thread}
        self.generators.find_draws()
        stand_ins.add_listener(self)
        return self

    def __exit__(self, *_: object) -> None:
        self._set_profiling(False)
        stand_ins.remove_listener(self)
        self.catch_up()

    def catch_up(self) -> None:
        """Reports the effects that can only be found afterward."""
        unread, self._searched = list(self._ran.items())[self._searched :], len(self._ran)
        with self._unwatched():
            for (code, statement), names in unread:
                for call in named_calls(code, names):
                    place = Place(code.co_filename, call.line)
                    top = place if code.co_name == "<module>" else statement
                    for effect in self.compiled.effects_of(call.module, call.name, call.arguments):
                        self._add(effect._replace(place=place, statement=top))
            for effect in self.generators.find_draws():
                self._add(effect)

    @contextmanager
    def profiling(self) -> Iterator[None]:
        """Watches compiled libraries within the block, which makes Python a few times slower."""
        self.compiled.add_loaded()
        before = self._is_profiling
        self._set_profiling(True)
        try:
            yield
        finally:
            self._set_profiling(before)

    def notice(
        self, kind: Kind, describe: Callable[[], Iterable[Effect | None]] | None = None
    ) -> None:
        """Reports an effect if the user's code has caused it. Only then is `describe` called, which
        may find that there is none, or that it has another kind."""
        if get_ident() in self._ignored:
            return
        if cause := find_cause(self.own, kind, self._column[kind] is Counts.ALWAYS, self._thread):
            with self._unwatched():
                for effect in filter(None, describe() if describe else [Effect.of(kind)]):
                    self._add_caused(effect, cause)

    @contextmanager
    def calling(
        self, function: Any, args: Sequence[Any], kwargs: Mapping[str, Any]
    ) -> Iterator[None]:
        """For a caller that sees each call from the user's code into a library. It needs no
        profiling in between."""
        module = name_of(function)[0]
        with nullcontext() if module == "builtins" else self.profiling():
            self.on_call(function, args, kwargs)
            self._check_generators(module)
            yield
            self._check_generators(module)

    def profiled_code(self) -> list[tuple[CodeType, dict[str, Any]]]:
        """Returns the user's code that has run while profiling, with its globals."""
        return [(code, names) for (code, _), names in self._ran.items()]

    def on_call(self, function: Any, args: Sequence[Any], kwargs: Mapping[str, Any]) -> None:
        """Reports a call, even of a function that was imported before it got its stand-in."""
        if path := stand_ins.path_of(function):
            self.on_function(path, args, kwargs)
        else:
            self._on_library_call(*name_of(function), lambda: [*args, *kwargs.values()])

    def on_function(self, path: str, args: Sequence[Any], kwargs: Mapping[str, Any]) -> None:
        if get_ident() in self._ignored:
            return
        kind = kind_of(path)
        if kind is Kind.VARIABLE:
            self._on_variable(*args)
        elif kind is Kind.LOOKUP:
            self._on_file(kind, args[0] if args else kwargs.get("path"))
        elif kind in (Kind.SEED, Kind.SEEDED_DRAW):
            if drawn := self.generators.on_call(path, args, kwargs):
                self.notice(drawn)
        elif kind is not Kind.CLOCK or reads_clock(path, args):
            self.notice(kind)

    def on_event(self, event: str, args: Sequence[Any]) -> None:
        if event == "import":
            if args[1]:  # Only extension modules come with their file.
                self._on_extension(args[0])
        elif event == "exec":
            self._on_exec(args[0])
        elif event == "open" and args[2] & (os.O_WRONLY | os.O_RDWR | os.O_CREAT):
            self._on_file(Kind.WRITE, args[0])
            if args[2] & os.O_RDWR and not args[2] & (os.O_TRUNC | os.O_EXCL):
                self._on_file(Kind.READ, args[0])
        elif EVENTS[event] is Kind.READ:
            self._on_file(Kind.READ, "." if args[0] is None else args[0])
        elif event == "sqlite3.connect" and ":memory:" not in (name := str(args[0])):
            self._on_file(Kind.DATABASE, name.removeprefix("file:").partition("?")[0])
        else:
            self.notice(EVENTS[event])

    @contextmanager
    def importing(self, name: str, file: str) -> Iterator[None]:
        """What a library does on import doesn't count, so it runs at full speed."""
        before = self._is_in_library
        self._set_in_library(not self.own.is_module(name, file))
        try:
            yield
            if name == TORCH or name == NUMPY_RANDOM:
                self.generators.record_state(name)
        finally:
            self._set_in_library(before)

    def _set_in_library(self, is_in_library: bool) -> None:
        if get_ident() == self._thread and is_in_library != self._is_in_library:
            self._is_in_library = is_in_library
            self._on_library(is_in_library)
            self._set_profiling(self._is_profiling)

    def _add(self, effect: Effect, distance: Counts = Counts.YES) -> None:
        if self._column[effect.kind] >= distance:
            self._report(effect)

    def _add_caused(self, effect: Effect, cause: Cause) -> None:
        frame = cause.frame
        if cause.is_incidental:
            effect = effect._replace(kind=Kind.FILE_SYSTEM)
        if self.own.is_frame(frame):
            place = Place(frame.f_code.co_filename, frame.f_lineno)
            effect = effect._replace(place=place, statement=self.own.statement_of(frame))
        else:
            effect = effect._replace(what=f"{effect.what} in the model of a param")
        self._add(effect, cause.distance)

    @contextmanager
    def _unwatched(self) -> Iterator[None]:
        self._ignored.add(get_ident())
        try:
            yield
        finally:
            self._ignored.discard(get_ident())

    def _on_file(self, kind: Kind, path: object) -> None:
        self.notice(kind, lambda: [self.own.effect_on(kind, path)])

    def _on_variable(self, variables: Mapping[Any, Any], key: object = None) -> None:
        """Without a key, all variables are read."""
        name = os.fsdecode(key) if isinstance(key, str | bytes) else ""
        kind = Kind.ATTEMPT_VARIABLE if name.startswith("GRAMPUS_") else Kind.VARIABLE

        def describe() -> Iterator[Effect]:
            is_set = not name or name in os.environ
            if kind is Kind.ATTEMPT_VARIABLE or is_variable_used(self.own, is_set):
                what = f"variable {name}" if name else "variables"
                yield Effect(kind, f"read the environment {what}")

        if self._column[kind]:
            self.notice(kind, describe)
        if name == "TMPDIR" and self._column[Kind.TMPDIR]:
            self.notice(Kind.TMPDIR, lambda: [Effect(Kind.TMPDIR, "read TMPDIR")])

    def _on_extension(self, module: str) -> None:
        known = len(self.compiled.libraries)
        self.compiled.on_extension(module)
        if self._seeks_compiled and len(self.compiled.libraries) > known:
            self._searched = 0
            frame: FrameType | None = sys._getframe()
            while frame is not None:
                self._remember(frame)
                frame = frame.f_back
            self._set_profiling(True)

    def _on_exec(self, code: object) -> None:
        """NumPy alone isn't worth profiling a long run, so its clock counts wherever it is."""
        if self._seeks_compiled and isinstance(code, CodeType):
            if self.own.is_module("?", code.co_filename) and names_numpy_clock(code):
                file = os.path.basename(code.co_filename)
                self._add(Effect(Kind.CLOCK, f"reads a clock with NumPy in {file}"))

    def _set_profiling(self, is_on: bool) -> None:
        self._is_profiling = is_on
        current = sys.getprofile()
        wanted = self._on_profile if is_on and not self._is_in_library else None
        # The user's own profiler couldn't be put back.
        if current != wanted and current in (None, self._on_profile):
            sys.setprofile(wanted)

    def _remember(self, frame: FrameType) -> None:
        if self.own.is_frame(frame):
            is_top = frame.f_code.co_name == "<module>"
            statement = None if is_top else self.own.statement_of(frame)
            self._ran.setdefault((frame.f_code, statement), frame.f_globals)

    def _on_profile(self, frame: FrameType, event: str, called: Any) -> None:
        module = str(frame.f_globals.get("__name__"))
        if module.startswith("grampus."):
            return
        if event == "call":
            self._remember(frame)
            self._on_library_call(module, frame.f_code.co_name, lambda: frame.f_locals.values())
        elif event == "c_call":
            self._on_library_call(*name_of(called), tuple)
        caller = frame.f_back
        if event.startswith("c_"):
            module, caller = name_of(called)[0], frame
        if module.startswith(_DRAWING) and caller is not None and self.own.is_frame(caller):
            self._check_generators(module)

    def _on_library_call(
        self, module: str, name: str, arguments: Callable[[], Iterable[object]]
    ) -> None:
        if module == "numpy" or library_of(module) in self.compiled.libraries:
            self.notice(Kind.COMPILED, lambda: self.compiled.effects_of(module, name, arguments()))

    def _check_generators(self, called_module: str) -> None:
        if called_module.startswith(_DRAWING):
            self.notice(Kind.RANDOM, self.generators.find_draws)
