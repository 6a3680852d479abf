"""Keeps the elements of a batch from affecting each other, or says that they may have.

It undoes what it can. It warns about a change that it can't undo, and about what they share if it
can't tell whether something has passed that way.
"""

from __future__ import annotations

import os
import sys
from collections.abc import Callable, Iterator
from contextlib import closing, contextmanager
from types import ModuleType
from typing import Any

from grampus.tasks.batch_caches import BatchCaches
from grampus.tasks.batch_children import BatchChildren
from grampus.tasks.batch_files import LeftFiles
from grampus.tasks.batch_globals import BatchGlobals
from grampus.tasks.batch_imports import watching_imports
from grampus.tasks.batch_seeds import BatchSeeds
from grampus.tasks.batch_variables import BatchVariables
from grampus.tasks.shared_state import process_watch
from grampus.tasks.shared_state.fingerprints import MAX_RECURSION
from grampus.tasks.shared_state.temporary_paths import temporary_paths
from grampus.tasks.spec import Spec

_DIFFERS = "so the results can depend on `batch`"


@contextmanager
def watching_leaks(
    spec: Spec, call: Callable[[Any], Any], warn: Callable[[str], object], *, keeps_globals: bool
) -> Iterator[Callable[[Any], Any]]:
    """Yields the function to use instead of `call`. The warnings name no element, so that a run has
    each of them once. With `keeps_globals`, elements share their globals without `batch` too."""
    leaks = _Leaks(spec, call, keeps_globals)
    with closing(leaks.caches), closing(leaks.seeds):
        try:
            imports = watching_imports(spec.bundle, leaks.observing, leaks.add_imported)
            with (
                leaks.watching_caches(),
                leaks.files.watching(),
                leaks.variables.watching(),
                imports,
            ):
                yield leaks.call
        finally:
            warnings = list(leaks.describe_changes())
            for text in warnings or leaks.describe_shared():
                warn(text)


class _Leaks:
    def __init__(self, spec: Spec, call: Callable[[Any], Any], keeps_globals: bool) -> None:
        self._call, self._folder = call, os.getcwd()
        start = self._folder if spec.task.cwd is None else None
        folders = filter(None, (spec.bundle, spec.scratch, start, *temporary_paths()))
        self.files = LeftFiles(folders, spec.bundle)
        self._process = None if keeps_globals else process_watch.current
        self.seeds = BatchSeeds()
        self._children = BatchChildren()
        self.caches = BatchCaches(
            spec.bundle, self.seeds.observing, self.observing, self._note_unobserved
        )
        self._globals = BatchGlobals(spec.bundle, self.caches.without_properties)
        self.variables = BatchVariables(spec.bundle, self._globals.cached_functions)
        self._may_share_globals = keeps_globals
        self._stale_result = ""
        #: A global that the first element has filled.
        self._filled = ""
        #: The variables that the first element, or one that imports, has set up.
        self._set_up_variables: list[str] = []
        #: A variable that a later element has left.
        self._changed_variable = ""

    @contextmanager
    def watching_caches(self) -> Iterator[None]:
        if self._process is None:
            yield
            return
        self._process.stale.begin_step()
        try:
            with self.caches.watching(self._process.calls):
                yield
        finally:
            self._stale_result = self._process.stale.end_step()
            self._globals.add_opaque(self.caches.opaque, can_rewind=False)
            self._globals.too_large |= self.caches.too_large

    @contextmanager
    def observing(self, subject: str) -> Iterator[None]:
        """Surrounds an import or a cached property, which the next elements won't repeat."""
        if self._process is None:
            yield
            return
        with self._process.stale.observing(subject), self.seeds.observing(subject):
            yield

    def _note_unobserved(self, subject: str) -> None:
        if self._process is not None:
            self._process.stale.note_unobserved(subject)

    def add_imported(self, modules: dict[str, ModuleType]) -> None:
        self._globals.add_imported(modules, is_first_turn=self.files.turn == 1)

    def call(self, item: Any) -> Any:
        self.files.begin_turn()
        if self.files.turn == 1:
            self.add_imported(self._globals.find_modules())
        elif self.files.turn == 2:
            self._globals.add_filled()
        self.variables.begin_turn()
        if self._process:
            self._process.stale.begin_turn()
        try:
            return self._call(item)
        finally:
            if self._process:
                self._process.stale.end_element()
            self.seeds.end_turn()
            self.caches.end_turn()
            self._children.end_turn(self.variables.settings)
            if self.files.turn == 1:
                self._filled = self._globals.find_filled()
            if self.variables.has_changed:
                self._undo_variables()
            self._globals.reset_files()
            os.chdir(self._folder)
            self.files.end_turn()
            if self._process:
                self._process.stale.note_files(self.files.last_written, self.files.deleted)

    def _undo_variables(self) -> None:
        is_first = self.files.turn == 1
        has_set_up = is_first and bool(self._filled or self._globals.describe_change())
        kept = self.variables.undo(has_set_up=has_set_up)
        if is_first or self.variables.new_modules():
            self._set_up_variables += kept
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
        if self.files.turn > 1 and self.caches.changed:
            yield (
                f"it changed the cached value {min(self.caches.changed)}, which the elements of a"
                f" batch share, {_DIFFERS}: change a copy, or add `reuse=True` if they may share it"
            )
        if self.files.turn > 1 and self.seeds.subject:
            yield (
                f"{self.seeds.subject} set a seed or drew from a seeded generator, but runs only"
                f" once in a batch, {_DIFFERS}: run it at the top of your module"
            )
        if self._children.may_be_stale:
            yield (
                "an element set its own variables or working directory while a process of an"
                f" earlier one was still running, {_DIFFERS}: pass such values as arguments"
            )
        if self._stale_result:
            yield self._stale_result

    def describe_shared(self) -> Iterator[str]:
        if self.files.turn < 2:
            return
        if self._filled and not self._may_share_globals:
            yield (
                f"the first element of a batch set the global {self._filled} for the others,"
                f" {_DIFFERS}: use a function with `functools.cache` instead, or `reuse=True` if"
                " the value doesn't depend on the element"
            )
        if self._set_up_variables:
            yield (
                f"an element of a batch set the environment variable {self._set_up_variables[0]}"
                f" for the next ones, {_DIFFERS}: set it at the top of your module, or remove"
                " `batch` if its value depends on the element"
            )
        if self._globals.unchecked and not self._may_share_globals:
            yield (
                "the elements of a batch share the connection, file or iterator in"
                f" {min(self._globals.unchecked)}, {_DIFFERS}: open it in the function, or add"
                " `reuse=True` if they may share it"
            )
        if self._globals.too_large and not self._may_share_globals:
            yield (
                f"the elements of a batch share {min(self._globals.too_large)}, which"
                f" {_explain_too_large()}, {_DIFFERS}: add `reuse=True` if they only read it"
            )
        if self.files.has_shown_files_to_program:
            yield (
                "an element started a program that could see the files of earlier ones,"
                f" {_DIFFERS}: delete each element's files before it returns, or remove `batch`"
            )


def _explain_too_large() -> str:
    if sys.getrecursionlimit() > MAX_RECURSION:
        return f"can't be checked while the recursion limit is above {MAX_RECURSION:,}"
    return "is too large to check for changes"
