"""Keeps the first effect of a workflow function, or of its module's import, that a replay could
change or repeat. Such a function is never suspended."""

from __future__ import annotations

import os
import sys
from collections.abc import Callable
from contextlib import ExitStack

from grampus.tasks.effects.kinds import Effect, Kind
from grampus.tasks.effects.own_files import OwnFiles, is_inside
from grampus.tasks.effects.policy import REPLAY
from grampus.tasks.effects.watcher import Watcher
from grampus.tasks.reports.run_warnings import warn


class ReplayEffects:
    def __init__(self) -> None:
        self._usual_reads: dict[type, Callable[[object, str], object]] = {}
        self._first = ""
        #: The folders of the tasks' datasets, until the function has looked into one.
        self.datasets: list[str] = []
        #: The driver replaces it, because what the import reads may only be meant for tasks.
        self.on_dataset: Callable[[str], object] = warn
        self._watcher: Watcher | None = None
        self._watching = ExitStack()

    def watch(self, module: str, *folders: str | None) -> None:
        """`module` has the workflow function. A replay gets `folders` with the same content."""
        own = OwnFiles(module, filter(None, folders), lambda path: is_inside(path, self.datasets))
        self._watcher = self._watching.enter_context(Watcher(own, REPLAY, self._on_effect))

    def stop(self) -> None:
        self._watcher = None
        self._watching.close()

    def watch_fields(self, kind: type, *names: str) -> None:
        """Watches the fields of a class whose values differ between attempts."""
        usual = self._usual_reads.setdefault(kind, vars(kind)["__getattribute__"])

        def read(instance: object, name: str) -> object:
            if name in names and self._watcher is not None:
                self._watcher.notice(Kind.PROCESS)
            return usual(instance, name)

        kind.__getattribute__ = read  # type: ignore[method-assign,assignment]

    def first(self) -> str:
        """Returns the first effect, such as "it read a clock at a.py:3", or ""."""
        if self._watcher is not None:
            self._watcher.catch_up()
        if getattr(sys.modules.get("grampus.tasks.tracking.metric_writer"), "_writers", None):
            self.record("it logs metrics")
        if self._first and not self.datasets:
            self.stop()
        return self._first

    def record(self, effect: str) -> None:
        self._first = self._first or effect

    def _on_effect(self, effect: Effect) -> None:
        self.record(f"it {effect}")
        if effect.kind is Kind.DATASET and self.datasets:
            self.datasets = self.datasets if self.on_dataset is warn else []
            what = effect.what.replace(effect.path, os.path.relpath(effect.path))
            self.on_dataset(
                f"the workflow function {effect._replace(what=what)}, but only tasks see the"
                " dataset there. Move that code into a function with @task and `reads`"
            )


EFFECTS = ReplayEffects()
