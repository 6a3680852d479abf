"""Stands in for a model that is open in a child process."""

from __future__ import annotations

import os
import threading
from collections.abc import Mapping, Sequence
from functools import lru_cache
from pathlib import Path
from typing import Any, TypeVar

from grampus.domain.model import Signature
from grampus.tasks.failure import TaskFailure
from grampus.tasks.models.isolation import hosted
from grampus.tasks.models.isolation.hosted import Packed
from grampus.tasks.models.isolation.own_code import has_own_code
from grampus.tasks.models.isolation.process import ModelProcess
from grampus.tasks.models.model import Model
from grampus.tasks.models.opening import open_model
from grampus.tasks.models.tensors import Array

_Column = TypeVar("_Column")


def open_isolated(folder: Path) -> Model:
    """Like `open_model`, for a process that has other code too."""
    if not has_own_code(folder):
        return open_model(folder)
    host = _Host(folder.absolute())
    return IsolatedModel(host, host.start(is_first=True))


class IsolatedModel(Model):
    """Has the part of `Model` that `LoadedModel` uses. Its pickle contains the version's files."""

    def __init__(self, host: _Host, facts: Mapping[str, Any]) -> None:
        self._host, self._facts = host, facts
        self._listed: Signature | None = facts["listed_signature"]
        vars(self).update(facts)

    def __reduce__(self) -> tuple[Any, ...]:
        return _restore, (self._host.pack(), self._facts)

    @property
    def listed_signature(self) -> Signature | None:
        return self._listed

    def input_names(self, columns: Sequence[str]) -> Sequence[str]:
        names: Sequence[str] = self._host.call("input_names", columns)
        return names

    def without_unused(self, table: Mapping[str, _Column]) -> dict[str, _Column]:
        used = self._host.call("without_unused", {name: name for name in table})
        return {name: table[column] for name, column in used.items()}

    def predict(self, inputs: Mapping[str, Array]) -> dict[str, Array]:
        return self.predict_with(inputs, self.params)

    def predict_with(
        self, inputs: Mapping[str, Array], params: Mapping[str, object] | None
    ) -> dict[str, Array]:
        outputs: dict[str, Array] = self._host.call("predict_with", inputs, params)
        return outputs

    def learn(self, data: Mapping[str, Array]) -> None:
        if self._host.is_shared:
            self._host = _Host(self._host.pack())
        self._host.call("learn", dict(data))
        self._host.has_learned = True

    def save(self, files: Path) -> None:
        self._host.call("save", files)


class _Host:
    """Keeps a version open. After a crash, an interrupt or a fork, it starts another process."""

    def __init__(self, source: Path | Packed, is_shared: bool = False) -> None:
        self._source = source
        self.is_shared = is_shared
        #: Whether the process has something that the files lack.
        self.has_learned = False
        self._process: ModelProcess | None = None
        #: By process ID, because a fork can inherit a lock that is held.
        self._locks: dict[int, threading.Lock] = {}

    def start(self, *, is_first: bool) -> dict[str, Any]:
        """Returns the model's attributes."""
        process = ModelProcess()
        # The caller has loaded the model once, so what loading seeds or draws counts once.
        call = process.call if is_first else process.call_unseeded
        try:
            facts = call(hosted.open_version, self._source)
        except BaseException:
            process.kill()
            process.close()
            raise
        self._process = process
        return facts

    def call(self, method: str, *arguments: Any) -> Any:
        with self._locks.setdefault(os.getpid(), threading.Lock()):
            if self._process is None or self._process.is_inherited or self._process.has_ended:
                if self.has_learned:
                    self._source, self.has_learned = self.pack(), False
                self.start(is_first=False)
            process = self._process
        assert process is not None
        try:
            return process.call(hosted.call_method, method, *arguments)
        except KeyboardInterrupt:
            if not self.has_learned:
                process.kill()
            raise

    def pack(self) -> Packed:
        if self._process is None or not self.has_learned:
            return hosted.pack(self._source) if isinstance(self._source, Path) else self._source
        if self._process.has_ended:
            raise TaskFailure(
                "the model's process has ended, and what it had learned is lost: load it again"
            )
        return self._process.call_unseeded(hosted.pack_learned)


def _restore(files: Packed, facts: Mapping[str, Any]) -> IsolatedModel:
    """Stored results name this function."""
    return IsolatedModel(_shared_host(files), facts)


@lru_cache(4)
def _shared_host(files: Packed) -> _Host:
    """A pool unpickles the model for each piece of work, which shouldn't start a process each."""
    return _Host(files, is_shared=True)
