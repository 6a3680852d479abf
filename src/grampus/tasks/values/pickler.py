"""Pickles a result, and sets its large buffers and its files aside."""

from __future__ import annotations

import os
import pickle
import sys
from pathlib import PosixPath, WindowsPath
from typing import Any

from grampus.domain.definition.import_path import IMPORT_PATH
from grampus.domain.run import OUTPUT_NOT_KEPT
from grampus.tasks.failure import TaskFailure
from grampus.tasks.ordered_sets import write_sets
from grampus.tasks.run_warnings import warn
from grampus.tasks.values.carried_files import CarriedFiles, restore_path

#: Smaller buffers stay inside the pickle.
MIN_BUFFER_BYTES = 64 * 1024
#: Queries that haven't run yet, by library and class, with the method that runs them.
_LAZY = {
    ("polars", "LazyFrame"): "collect()",
    ("pyspark", "DataFrame"): "toPandas()",
    ("duckdb", "DuckDBPyRelation"): "df()",
    ("_duckdb", "DuckDBPyRelation"): "df()",
}


def library_of(kind: type) -> str:
    return str(kind.__module__).partition(".")[0]


def refuse_lazy(kind: type) -> None:
    """Raises TaskFailure for a query. Those of polars can be pickled, so outside format 2 they only
    cause a warning, and published workflows keep working."""
    library = library_of(kind)
    if (method := _LAZY.get((library, kind.__name__))) is None:
        return
    text = (
        f"the result has a {library.lstrip('_')} {kind.__name__}, which is a query and not its"
        f" rows: call .{method} on it, and return that"
    )
    if library != "polars" or IMPORT_PATH in os.environ:
        raise TaskFailure(text, (OUTPUT_NOT_KEPT,))
    warn(text)


class ResultPickler(pickle.Pickler):
    """Also implements `tasks.outline.Parts`, if `outlined` is set."""

    def __init__(self, file: Any, files: CarriedFiles, outlined: bool) -> None:
        buffers: list[pickle.PickleBuffer] = []

        def stays_inside(buffer: pickle.PickleBuffer) -> bool:
            if buffer is not files.placeholder and buffer.raw().nbytes < MIN_BUFFER_BYTES:
                return True
            buffers.append(buffer)
            return False

        super().__init__(file, protocol=5, buffer_callback=stays_inside)
        self.buffers, self._files, self._outlined = buffers, files, outlined
        self.parts: list[object] = []
        self._libraries: dict[type, str] = {}
        #: The pickler's memo keeps these objects alive, so their ids stay unique.
        self._seen = set[int]()
        self._file, self._is_new = file, True

    def dump(self, value: Any, /) -> None:
        if self._is_new:
            write_sets(value, self, self._file)
            self._is_new = False
        super().dump(value)

    def reducer_override(self, value: Any) -> Any:
        kind = type(value)
        if kind not in self._libraries:
            refuse_lazy(kind)
            self._libraries[kind] = library_of(kind)
        if self._outlined:
            self._seen.add(id(value))
        if kind in (PosixPath, WindowsPath) and (name := self._files.add(value)):
            return restore_path, (self._files, name)
        if self._libraries[kind] == "pyarrow":
            return _without_other_rows(value)
        return NotImplemented

    def carries(self, value: Any) -> bool:
        return type(value) in (PosixPath, WindowsPath) and bool(self._files.names.get(value))

    def add_part(self, value: object) -> int | None:
        if id(value) not in self._seen and type(value) is not bytes:
            return None  # It would be stored a second time, like a row of an array.
        self.parts.append(value)
        return len(self.parts) - 1

    def library_versions(self) -> dict[str, str]:
        names = sorted({*self._libraries.values()} - sys.stdlib_module_names - {"grampus"})
        return {name: version for name in names if (version := version_of(name))}


def version_of(library: str) -> str:
    """Returns the major and minor version of an imported library, or ""."""
    version = getattr(sys.modules.get(library), "__dict__", {}).get("__version__")
    return ".".join(version.split(".")[:2]) if isinstance(version, str) else ""


def _without_other_rows(value: Any) -> Any:
    """Arrow would pickle a slice with all rows of the array that it was cut from."""
    arrow: Any = sys.modules["pyarrow"]
    try:
        if isinstance(value, arrow.Array) and value.get_total_buffer_size() > 1.1 * value.nbytes:
            return arrow.concat_arrays([value]).__reduce__()
    except arrow.ArrowException:
        return NotImplemented  # Not all types can be measured or copied.
    return NotImplemented
