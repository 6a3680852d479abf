"""Treats the results of a local run as a worker would, without copying their data."""

from __future__ import annotations

import io
import os
import pickle
import tempfile
from collections.abc import Callable
from pathlib import Path
from typing import Any

from grampus.domain.flow.outline import located
from grampus.domain.values.references import REFERRING, Reference, load_part, split_referring
from grampus.tasks.failure import TaskFailure
from grampus.tasks.outline import outline_of
from grampus.tasks.values.carried_files import OWN, CarriedFiles, walk
from grampus.tasks.values.memory import map_file
from grampus.tasks.values.pickler import ResultPickler, refuse_lazy
from grampus.tasks.values.reading import load_with, visit_objects

_PATH = type(Path())


def passed_on(result: Any, started_ns: int, brings_files: Callable[[], bool]) -> Any:
    """Returns a result as the next task gets it. Raises TaskFailure if a worker would refuse it.

    All tasks share the caller's folder, where the next one could overwrite a file. So if the result
    `brings_files`, relative paths to what was written since `started_ns` lead to a copy."""

    def travels(path: Path) -> bool:
        times = (status.st_ctime_ns for _, status in walk(str(path)))
        return not path.is_absolute() and brings_files() and any(t >= started_ns for t in times)

    files = CarriedFiles({os.getcwd(): OWN}, travels)

    def visit(value: object) -> None:
        refuse_lazy(type(value))
        if type(value) is _PATH:
            files.add(value)

    try:
        visit_objects(result, visit)
    except TaskFailure:
        raise
    except Exception:  # Tests return mocks and local classes, which can't be pickled.
        return result
    if not any(files.names.values()):
        return result
    pickler = ResultPickler(data := io.BytesIO(), files, outlined=False)
    pickler.dump(result)
    with tempfile.TemporaryFile() as file:
        file.writelines(files.archive()[1])
        archive = map_file(file)
    buffers = [archive if each is files.placeholder else each.raw() for each in pickler.buffers]
    return pickle.loads(data.getbuffer(), buffers=buffers)


class LocalParts:
    """Implements `tasks.outline.Parts` for values that stay in this process."""

    def __init__(self) -> None:
        self._parts: list[object] = []

    def carries(self, value: object) -> bool:
        return False

    def add_part(self, value: object) -> int:
        self._parts.append(value)
        return len(self._parts) - 1

    def outline(self, value: object) -> bytes:
        return located(outline_of(value, self), Reference("local", 0))

    def load(self, item: bytes) -> Any:
        """Returns an element of a list that was made from such outlines."""
        if not item.startswith(REFERRING):
            return pickle.loads(item)
        inner, description = split_referring(item)
        loaders = {load_part: lambda _, number: self._parts[number]}
        return load_with(memoryview(inner), description.references, loaders)
