"""Keeps the elements of a batch from affecting each other, or says that they may have.

It undoes what it can, and warns about a change that it can't undo. Where it can't tell whether
something has passed between them, the log says what they shared.
"""

from __future__ import annotations

import os
import sys
from collections.abc import Callable, Iterator
from contextlib import contextmanager
from typing import Any

from grampus.tasks.batch_files import LeftFiles
from grampus.tasks.batch_globals import BatchGlobals
from grampus.tasks.batch_variables import BatchVariables
from grampus.tasks.shared_state.temporary_paths import temporary_paths
from grampus.tasks.spec import Spec

_DIFFERS = "so the results can depend on `batch`"


@contextmanager
def watching_leaks(
    spec: Spec, call: Callable[[Any], Any], warn: Callable[[str], object]
) -> Iterator[Callable[[Any], Any]]:
    """Yields the function to use instead of `call`. The warnings name no element, so that a run has
    each of them once."""
    leaks = _Leaks(spec, call)
    try:
        with leaks.files.watching(), leaks.variables.watching():
            yield leaks.call
    finally:
        warnings = list(leaks.describe_changes())
        for text in warnings:
            warn(text)
        if leaks.files.turn > 1 and not warnings and (shared := list(leaks.describe_shared())):
            print(f"the elements of this batch shared {'; '.join(shared)}", file=sys.stderr)


class _Leaks:
    def __init__(self, spec: Spec, call: Callable[[Any], Any]) -> None:
        self._call, self._folder = call, os.getcwd()
        start = self._folder if spec.task.cwd is None else None
        folders = filter(None, (spec.bundle, spec.scratch, start, *temporary_paths()))
        self.files = LeftFiles(folders, spec.bundle)
        self._globals = BatchGlobals(spec.bundle)
        self.variables = BatchVariables(spec.bundle, self._globals.cached_functions)
        #: The globals and variables that the first element, or one that imports, has set up.
        self._set_up: list[str] = []
        #: A variable that a later element has left.
        self._changed_variable = ""

    def call(self, item: Any) -> Any:
        self.files.begin_turn()
        if self.files.turn <= 2:  # The first element may set a global that was None, like a model.
            self._globals.add_new()
        self.variables.begin_turn()
        try:
            return self._call(item)
        finally:
            if self.files.turn == 1:
                self._set_up = self._globals.find_filled()
            if self.variables.has_changed:
                self._undo_variables()
            self._globals.reset_files()
            os.chdir(self._folder)
            self.files.end_turn()

    def _undo_variables(self) -> None:
        is_first = self.files.turn == 1
        has_set_up = is_first and bool(self._set_up or self._globals.describe_change())
        kept = self.variables.undo(has_set_up=has_set_up)
        if is_first or self.variables.new_modules():
            self._set_up += kept
        elif kept:
            self._changed_variable = kept[0]

    def describe_changes(self) -> Iterator[str]:
        if finding := self.files.finding:
            yield f"{finding}, {_DIFFERS}: give each element its own temporary folder"
        if name := self._changed_variable:
            yield (
                f"it changed the environment variable {name}, which the elements of"
                f" a batch share, {_DIFFERS}: change it back, or set it at the top of your module"
            )
        if self.files.turn > 1 and (change := self._globals.describe_change()):
            yield (
                f"{change}, which the elements of a batch share, {_DIFFERS}: use a local variable,"
                " or `functools.cache` for a value that never changes"
            )

    def describe_shared(self) -> Iterator[str]:
        if self._set_up:
            yield f"{', '.join(self._set_up)}, which one of them set up"
        if names := sorted(self._globals.unchecked):
            yield f"the connection or file in {', '.join(names)}"
        if self.files.has_shown_files_to_program:
            yield "their folder, so a program could see the files of earlier ones"
