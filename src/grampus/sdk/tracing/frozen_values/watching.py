"""Runs the watcher while a workflow's file is imported, and while its graph is built."""

from __future__ import annotations

import os
import sys
from collections.abc import Callable, Iterable, Iterator, Mapping, Sequence
from contextlib import contextmanager, nullcontext
from contextvars import ContextVar
from functools import cache
from pathlib import Path
from types import FunctionType
from typing import Any

from grampus.domain.datasets.options import bundle_path, uses_of
from grampus.domain.workflow import Task
from grampus.errors import Problem
from grampus.sdk.at_publish import OPEN_BLOCKS
from grampus.sdk.tracing.frozen_values.earlier_import import (
    default_factories,
    infer_effects,
    infer_seeds,
)
from grampus.sdk.tracing.frozen_values.messages import problems_for
from grampus.sdk.tracing.frozen_values.outline import outline_of
from grampus.sdk.tracing.frozen_values.used_lines import UsedLines
from grampus.system.project_root import find_root, project_of
from grampus.tasks.effects.causes import is_in_logger
from grampus.tasks.effects.kinds import Effect, Kind, Place
from grampus.tasks.effects.own_files import OwnFiles, is_inside
from grampus.tasks.effects.policy import CONSTANT, GRAPH, REPEATED, Column
from grampus.tasks.effects.watcher import Watcher


class _Recording:
    """Keeps the first effect of each kind and line, unless it is in `at_publish()`."""

    def __init__(self, own: OwnFiles, column: Column, seen: set[Effect] | None = None) -> None:
        """`seen` gets every effect, also those that only make a deployment repeat the import."""
        self._column, self.seen = column, set() if seen is None else seen
        self.watcher = Watcher(own, column, self._add, also=REPEATED)
        self.effects: dict[object, Effect] = {}

    def _add(self, effect: Effect) -> None:
        if is_in_logger(self.watcher.own):
            return
        self.seen.add(effect)
        if self._column[effect.kind] and not OPEN_BLOCKS:
            path = effect.path if effect.kind is Kind.DATASET else ""
            self.effects.setdefault((effect.kind, effect.place, effect.statement, path), effect)


def _may_be_dataset(path: str) -> bool:
    """Only the finished graph says which folders are datasets."""
    return True


_current_import: ContextVar[_Recording | None] = ContextVar("grampus_import", default=None)
_is_published: ContextVar[bool] = ContextVar("grampus_is_published", default=True)


@contextmanager
def without_publishing() -> Iterator[None]:
    """For `local()`, which builds the graph again for each run."""
    token = _is_published.set(False)
    try:
        yield
    finally:
        _is_published.reset(token)


class ImportEffects(_Recording):
    """The effects of importing one workflow file."""

    def __init__(self, module: str, file: Path, folders: Iterable[Path], seen: set[Effect]) -> None:
        own = OwnFiles(module, [_project_of(file), *folders], _may_be_dataset)
        super().__init__(own, CONSTANT, seen)

    @contextmanager
    def importing(self) -> Iterator[None]:
        with self.watcher, self.watcher.profiling():
            yield

    @contextmanager
    def tracing(self) -> Iterator[None]:
        """The workflows that are traced within the block come from this import."""
        token = _current_import.set(self)
        try:
            yield
        finally:
            _current_import.reset(token)


class GraphEffects(_Recording):
    """The effects that have gone into the graph of one workflow function."""

    def __init__(self, function: Callable[..., Any]) -> None:
        self._function, self._import = function, _current_import.get()
        self._place = Place(function.__code__.co_filename, function.__code__.co_firstlineno)
        self._is_on = _is_published.get()
        if self._import is None:
            folders = [_project_of(Path(self._place.file))] if self._is_on else []
            super().__init__(OwnFiles(str(function.__module__), folders, _may_be_dataset), GRAPH)
        else:
            super().__init__(self._import.watcher.own, GRAPH, self._import.seen)
            self.watcher.generators.seeded |= self._import.watcher.generators.seeded
        #: The line of the user's program that is publishing the workflow.
        self._publisher = self.watcher.own.statement_of(sys._getframe())

    @contextmanager
    def building(self) -> Iterator[None]:
        with self.watcher if self._is_on else nullcontext():
            if self._is_on and self._import is None:
                infer_seeds(self._place.file, self._function.__globals__, self.watcher)
            yield

    @contextmanager
    def calling(
        self, function: Any, args: Sequence[object], kwargs: Mapping[str, object]
    ) -> Iterator[None]:
        """Surrounds each call from the user's code into a library."""
        if not self._is_on:
            yield
            return
        for factory in default_factories(function, len(args), kwargs):
            self.watcher.on_call(factory, (), {})  # pydantic calls it from compiled code.
        with self.watcher.calling(function, args, kwargs):
            yield

    def problems(
        self, functions: Iterable[FunctionType], declared: tuple[str, int], tasks: Iterable[Task]
    ) -> tuple[list[Problem], list[Problem]]:
        """Returns the refusals and the notes. `functions` ran while the graph was built. `declared`
        is the module and the line of the statement that has created the workflow."""
        if not self._is_on:
            return [], []
        # Imported here, because tasks import this module too.
        from grampus.sdk.checkout.local_output import LocalRecord, has_local_output

        datasets, record_of = self._dataset_folders(tasks), cache(LocalRecord)

        def counts(effect: Effect) -> bool:
            if effect.kind is not Kind.DATASET or is_inside(effect.path, datasets):
                return True
            return has_local_output(Path(effect.path), record_of)  # Of another workflow.

        imported = self._import.effects.values() if self._import else ()
        found, on_import = [], list(filter(counts, imported))
        for effect in filter(counts, self.effects.values()):
            if effect.statement in (None, self._publisher):
                found.append(effect)
            elif CONSTANT[effect.kind]:  # The function has imported a module.
                on_import.append(effect)
        if on_import or self._import is None:
            used = UsedLines(self.watcher.own)
            used.add_statement_at(self._place, self._function.__globals__)
            names = getattr(sys.modules.get(declared[0]), "__dict__", {})
            used.add_statement_at(Place(str(names.get("__file__")), declared[1]), names)
            ran = [(each.__code__, each.__globals__) for each in functions]
            for code, names in (*ran, *self.watcher.profiled_code()):
                used.add_function(code, names)
            found += used.select(on_import, self._infer(used) if self._import is None else [])
        found = [x for x in found if counts(x) and not _is_intended(x)]
        # A folder gives the graph no value, and a task that misses it fails by itself.
        folders = [each for each in found if each.kind is Kind.FOLDER]
        others = [each for each in found if each.kind is not Kind.FOLDER]
        return problems_for(others, self._place), problems_for(folders, self._place)

    def _dataset_folders(self, tasks: Iterable[Task]) -> set[Path]:
        """A task's folders start at its project or its file, and those of `local()` here."""
        names = {bundle_path(task, use.folder) for task in tasks for use in uses_of(task)}
        file = Path(os.path.abspath(self._place.file))
        tops = (project_of(file.parent) or file.parent, Path()) if names else ()
        return {top / name for top in tops for name in names}

    def _infer(self, used: UsedLines) -> list[Effect]:
        with self.watcher:
            self.watcher.compiled.add_loaded()
            found = [each for call in used.calls for each in infer_effects(call, self.watcher)]
        return [each for each in found if CONSTANT[each.kind]]


def _is_intended(effect: Effect) -> bool:
    """Some effects are only found after their `at_publish()` block has ended."""
    places = filter(None, (effect.place, effect.statement))
    return any(each.line in outline_of(each.file).intended for each in places)


def _project_of(file: Path) -> Path:
    """Returns the folder with the workflow's own files. Without a project, that is its checkout."""
    folder = Path(os.path.abspath(file)).parent
    if root := find_root(folder):
        return root
    around = (each for each in (folder, *folder.parents) if str(each) != os.path.expanduser("~"))
    return next((each for each in around if os.path.exists(each / ".git")), folder)
