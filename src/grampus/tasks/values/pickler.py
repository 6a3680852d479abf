"""Pickles a result, and sets its large buffers and its files aside."""

from __future__ import annotations

import os
import pickle
import sys
from collections.abc import Callable
from pathlib import Path, PosixPath, WindowsPath
from types import FunctionType, SimpleNamespace
from typing import Any

from grampus.domain.run import OUTPUT_NOT_KEPT
from grampus.tasks.failure import TaskFailure
from grampus.tasks.values.carried_files import CarriedFiles, restore_path
from grampus.tasks.values.ordered_sets import write_sets
from grampus.tasks.values.value_pickler import ValuePickler

#: Smaller buffers stay inside the pickle.
MIN_BUFFER_BYTES = 64 * 1024
#: In a stored result, they only do until they add up to `MAX_INSIDE_BYTES`. After that, up to
#: `MAX_BATCHES` of them are set aside too, because workers can share a row of them as one column.
MAX_INSIDE_BYTES, MIN_BATCH_BYTES, MAX_BATCHES = 1024 * 1024, 1024, 20_000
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
    """Raises TaskFailure for a query."""
    library = library_of(kind)
    if (method := _LAZY.get((library, kind.__name__))) is None:
        return
    text = (
        f"the result has a {library.lstrip('_')} {kind.__name__}, which is a query and not its"
        f" rows: call .{method} on it, and return that"
    )
    raise TaskFailure(text, (OUTPUT_NOT_KEPT,))


def refuse_scan(value: Any, files: CarriedFiles) -> None:
    """Raises TaskFailure for the part of an Arrow dataset that reads one of the task's files."""
    dataset = sys.modules.get("pyarrow._dataset")
    if dataset is None or not issubclass(type(value), dataset.FileFragment):
        return
    if getattr(value.filesystem, "type_name", "") == "local" and files.add(Path(value.path)):
        raise TaskFailure(
            f"a pyarrow dataset only points to {os.path.basename(value.path)}, which other tasks"
            " don't have: pass on its .to_table(), or the Path of its files",
            (OUTPUT_NOT_KEPT,),
        )


class ResultPickler(ValuePickler):
    """Also implements `tasks.values.outline.Parts`, if `outlined` is set."""

    def __init__(
        self, file: Any, files: CarriedFiles | None, outlined: bool, is_stored: bool = False
    ) -> None:
        """Without `files`, paths carry no content, and all buffers stay inside the pickle.

        `is_stored` also sets times and small batches aside, so that results can share them. The
        arguments of calls must keep their bytes, because a replay compares them."""
        buffers: list[pickle.PickleBuffer] = []
        inside_bytes = 0

        def stays_inside(buffer: pickle.PickleBuffer) -> bool:
            nonlocal inside_bytes
            if files is None:
                return True
            size, least = buffer.raw().nbytes, MIN_BUFFER_BYTES
            if is_stored and inside_bytes >= MAX_INSIDE_BYTES and len(buffers) < MAX_BATCHES:
                least = MIN_BATCH_BYTES
            if buffer is not files.placeholder and size < least:
                inside_bytes += size
                return True
            buffers.append(buffer)
            return False

        super().__init__(file, protocol=5, buffer_callback=stays_inside)
        self._is_stored = is_stored
        self.buffers, self._files, self._outlined = (
            buffers,
            files or CarriedFiles({}, bool),
            outlined,
        )
        self.parts: list[object] = []
        self._libraries: dict[type, str] = {}
        #: The classes whose instances need nothing but pickle.
        self._ordinary = set[type]()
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
        if self._outlined:
            self._seen.add(id(value))
        if kind in self._ordinary and self._local_code is None:
            return NotImplemented
        if kind not in self._libraries:
            refuse_lazy(kind)
            self._libraries[kind] = library_of(kind)
        if kind in (PosixPath, WindowsPath):
            name = self._files.add(value)
            return (restore_path, (self._files, name)) if name else NotImplemented
        if self._libraries[kind] == "pyarrow":
            refuse_scan(value, self._files)
            return _without_other_rows(value)
        if self._is_stored and self._libraries[kind] == "numpy" and _is_time_column(value):
            # NumPy gives pickle no buffer for times, but it does for the same memory as integers.
            return kind.view, (value.view("int64"), value.dtype)
        if reduce := reducer_of(kind):
            return reduce(value)
        if kind is not FunctionType and not issubclass(kind, type):
            self._ordinary.add(kind)
        return super().reducer_override(value)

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


def reducer_of(kind: type) -> Callable[[Any], Any] | None:
    """Returns a reducer if the class's own pickle may keep too much or too little."""
    if issubclass(kind, BaseException):
        from grampus.tasks.values.exception_parts import reduce_exception

        return reduce_exception
    return None if issubclass(kind, type) else _ARRAYS.get(library_of(kind))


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


def _is_time_column(value: Any) -> bool:
    if type(value) is not sys.modules["numpy"].ndarray:
        return False
    return value.dtype.kind in "mM" and bool(value.nbytes >= MIN_BUFFER_BYTES)


def _as_writable(value: Any) -> Any:
    """A read-only array would arrive read-only, although the reader has its own copy."""
    numpy: Any = sys.modules["numpy"]
    if type(value) is not numpy.ndarray or value.flags.writeable:
        return NotImplemented
    reduced = value.__reduce_ex__(5)
    buffer, *others = reduced[1]
    if type(buffer) is not pickle.PickleBuffer:
        return reduced
    # This is the same memory without the flag. Nothing writes to it.
    interface = {"data": (value.ctypes.data, False), "shape": (value.nbytes,), "typestr": "|u1"}
    memory = numpy.asarray(SimpleNamespace(__array_interface__=interface, owner=value))
    return reduced[0], (pickle.PickleBuffer(memory), *others)


def _without_other_elements(value: Any) -> Any:
    """PyTorch would pickle a slice with the whole tensor that it was cut from."""
    torch: Any = sys.modules["torch"]
    if type(value).__name__ == "TypedStorage":
        return _without_address(value)
    if type(value) is not torch.Tensor or value.layout != torch.strided:
        return NotImplemented
    try:
        if value.untyped_storage().nbytes() <= 1.1 * value.numel() * value.element_size():
            return NotImplemented
    except (AttributeError, RuntimeError):
        return NotImplemented  # Not all versions and devices expose their storage.
    trimmed = value.detach().clone().requires_grad_(value.requires_grad)
    vars(trimmed).update(vars(value))
    return trimmed.__reduce_ex__(5)


def _without_address(storage: Any) -> Any:
    """PyTorch names a storage after its address, so equal tensors would get different bytes."""
    reduced = storage.__reduce__()
    match reduced, getattr(storage, "_cdata", None):
        case (load, (bytes(data),)), int(address):
            old, new = (
                pickle.BINUNICODE + len(name).to_bytes(4, "little") + name
                for name in (b"%d" % address, b"0")
            )
            return load, (data.replace(old, new, 2),)
    return reduced


_ARRAYS = {"numpy": _as_writable, "torch": _without_other_elements}
