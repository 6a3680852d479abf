"""Unpickles results without copying their buffers.

Unpickling runs code. Use this only in the process of a task, or with the user's consent.
"""

from __future__ import annotations

import json
import os
import pickle
from collections.abc import Callable, Iterable, Mapping
from functools import cache
from operator import getitem
from pathlib import Path
from types import SimpleNamespace
from typing import Any

from grampus.domain.run import OUTPUT_NOT_KEPT
from grampus.domain.values.layout import MAPPED, split_mapped
from grampus.domain.values.references import REFERRING, load_part, split_referring
from grampus.domain.values.trailer import read_trailer
from grampus.tasks.failure import TaskFailure
from grampus.tasks.values.carried_files import DESTINATION, TEMPORARY, Destination
from grampus.tasks.values.encoding import missing_module
from grampus.tasks.values.memory import as_file, map_file, map_joined
from grampus.tasks.values.pickler import version_of
from grampus.tasks.values.value_pickler import ValuePickler


class ResultReader:
    def __init__(self, scratch: str = "", blobs: str = "") -> None:
        """`scratch` gets the files of returned paths. `blobs` is the folder of the worker's store,
        which has the results that others refer to."""
        self._destination = Destination(scratch) if scratch else TEMPORARY
        self._blobs = blobs
        #: Name and version of the libraries with which the results were written.
        self._libraries = set[tuple[str, str]]()
        self._temporary: list[str] = []

    def read(self, data: memoryview) -> Any:
        token = DESTINATION.set(self._destination)
        try:
            return self._load(data)
        finally:
            DESTINATION.reset(token)

    def read_input(self, data: bytes | None, path: str | None) -> Any:
        """Returns an input of this task. Raises TaskFailure if a module for it is missing."""
        try:
            value = self.read(memoryview(bytearray(data or b"")) if path is None else _open(path))
        except ModuleNotFoundError as error:
            raise missing_module(error) from error
        finally:
            self._warn_of_versions()
        self._refuse_missing_paths()
        return value

    def _refuse_missing_paths(self) -> None:
        """Listing a missing folder with `glob` finds nothing, and raises no error."""
        if missing := next((path for path in self._temporary if not os.path.exists(path)), ""):
            raise TaskFailure(
                f"got the path {missing}, which doesn't exist here. A Path brings its content only"
                " if it is in the folder of the task that returns it, not in a temporary directory"
            )
        self._temporary.clear()

    def _warn_of_versions(self) -> None:
        for name, written in sorted(self._libraries):
            if (here := version_of(name)) not in ("", written):
                from grampus.tasks.reports.run_warnings import warn

                warn(f"has {name} {here}, but reads a result that was made with {name} {written}")
        self._libraries.clear()

    def _load(self, data: bytes | memoryview) -> Any:
        view = memoryview(data)
        description = read_trailer(as_file(view)).description
        if description.expired:
            raise TaskFailure(description.expired, (OUTPUT_NOT_KEPT,))
        self._libraries.update(description.libraries.items())
        self._temporary += description.temporary
        inner, buffers = view, list[memoryview]()
        if view[: len(REFERRING)] == REFERRING:
            inner = memoryview(split_referring(bytes(view))[0])
            paths = [f"{self._blobs}/{hash[:2]}/{hash}" for hash, _ in description.references]
            if description.cuts:
                return _load_split(inner, paths)
            buffers = [_open(path) for path in paths]
        elif view[: len(MAPPED)] == MAPPED and not view.readonly:
            inner, buffers = split_mapped(view)
        if not description.joins:
            return pickle.loads(inner, buffers=buffers)
        loaders = {pickle.loads: self._load, json.loads: _load_json, load_part: self._load_part}
        return load_with(inner, buffers, loaders)

    def _load_part(self, result: memoryview, number: int) -> Any:
        """Returns a part of a result, and unpacks only the files of that part."""
        inner, buffers = split_mapped(result)
        unpickler = pickle.Unpickler(as_file(inner), buffers=buffers)
        self._destination.postponed = {}
        try:
            unpickler.load()
            part = unpickler.load()[number]
        finally:
            postponed, self._destination.postponed = self._destination.postponed, None

        def unpack(value: object) -> None:
            if isinstance(value, Path) and value in postponed:
                archive, name = postponed[value]
                archive.unpack(name)

        if postponed:
            visit_objects(part, unpack)
        return part


def _load_split(index: memoryview, paths: list[str]) -> Any:
    """Loads a split result (`domain.values.columns`), without copying its chunks together."""
    # By number, not by path: equal columns must not share their memory.
    opened = cache(lambda number: _open(paths[number]))
    loaders = {
        getitem: lambda number, part: opened(number)[part],
        bytearray.join: lambda _, chunks: map_joined([paths[number] for number in chunks]),
    }
    return load_with(index, range(len(paths)), loaders)


def load_with(data: memoryview, buffers: Iterable[Any], loaders: Mapping[Any, Any]) -> Any:
    """Loads a pickle that a server has made, with other functions in place of those it names."""

    class Unpickler(pickle.Unpickler):
        def find_class(self, module: str, name: str) -> Any:
            found = super().find_class(module, name)
            return loaders.get(found, found)

    return Unpickler(as_file(data), buffers=buffers).load()


def visit_objects(
    value: object, visit: Callable[[object], None], write: Callable[[Any], object] = id
) -> None:
    """Visits all that a pickle of `value` contains, except built-in scalars and containers.
    `write` gets the pieces of that pickle."""

    class Visitor(ValuePickler):
        def reducer_override(self, each: Any) -> Any:
            visit(each)
            return super().reducer_override(each)

    Visitor(SimpleNamespace(write=write), protocol=5).dump(value)


def _open(path: str) -> memoryview:
    with open(path, "rb") as file:
        return map_file(file)


def _load_json(data: bytes | memoryview) -> Any:
    return json.loads(bytes(data))
