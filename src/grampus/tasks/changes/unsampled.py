"""Reads all of a large value at the speed of compiled code, to find what a sample would miss."""

from __future__ import annotations

import pickle
import zlib
from collections import defaultdict, deque
from typing import Any

from grampus.tasks.changes.objects import (
    SCALARS,
    attributes_of,
    best_effort,
    is_printed,
    is_record,
    lineage,
    without_empty,
)

#: The limits of one checksum: for arrays, for pickled containers, and for other objects in those.
_MAX_ARRAY_BYTES, _MAX_PICKLED_BYTES, _MAX_OBJECTS = 1 << 30, 32 << 20, 50_000
_SMALL_ARRAY_BYTES = 64 * 1024
#: An object in an array takes as long to read as this many bytes of numbers.
_OBJECT_BYTES = 500


class _LimitReached(Exception):
    pass


class Unsampled:
    """Each method stops at a limit, which depends only on the value."""

    def __init__(self, shares: int) -> None:
        self.checksum = 0
        self._array_bytes = _MAX_ARRAY_BYTES // shares
        self._pickled_bytes = _MAX_PICKLED_BYTES // shares
        self._objects = _MAX_OBJECTS // shares

    def _has_room(self, size: int) -> bool:
        if size > self._array_bytes:
            return False
        self._array_bytes -= size
        return True

    def _add_number(self, number: object) -> None:
        self.checksum = zlib.crc32(repr(number).encode(), self.checksum)

    @best_effort
    def add_array(self, array: Any) -> None:
        """A sum ignores the order, but the sample notices a sort or a shuffle."""
        if array.dtype.hasobject:
            if self._has_room(array.size * _OBJECT_BYTES):
                self.add_containers(array.tolist())
        elif not array.dtype.names and self._has_room(array.nbytes):
            words = array.view(f"u{min(array.itemsize & -array.itemsize, 8)}")
            self._add_number(int(words.sum(dtype="u8")))

    @best_effort
    def add_column(self, column: Any) -> None:
        """Adds one of pandas' extension arrays."""
        for name in ("_ndarray", "_data", "_mask"):
            if hasattr(array := getattr(column, name, None), "flat"):
                self.add_array(array)
        strings = getattr(column, "_pa_array", None)
        if strings is not None and strings.type == "large_string":
            self._add_number(strings.null_count)
            for chunk in strings.chunks if self._has_room(strings.nbytes) else ():
                _, offsets, text = chunk.buffers()
                ends = memoryview(offsets).cast("q")[chunk.offset :]
                self.checksum = zlib.crc32(text[ends[0] : ends[len(chunk)]], self.checksum)

    @best_effort
    def add_series(self, series: Any) -> None:
        """Adds a column of polars."""
        if series.dtype.is_numeric() and self._has_room(8 * len(series)):
            self._add_number(series.hash().sum())

    def add_containers(self, value: object) -> None:
        """Adds nothing if the value contains itself."""
        before = self.checksum, self._pickled_bytes, self._objects
        pickler = _Pickler(self)
        pickler.fast = True  # Without a memo, equal values give equal bytes.
        try:
            pickler.dump(value)
        except _LimitReached:
            pass
        except (ValueError, RecursionError, RuntimeError):
            self.checksum, self._pickled_bytes, self._objects = before

    def write(self, data: bytes) -> None:
        self._pickled_bytes -= len(data)
        if self._pickled_bytes < 0:
            raise _LimitReached
        self.checksum = zlib.crc32(data, self.checksum)

    def count_object(self) -> None:
        self._objects -= 1
        if self._objects < 0:
            raise _LimitReached


class _Pickler(pickle.Pickler):
    """Replaces each object by its data, so that it runs no code of the user or of a library."""

    def __init__(self, unsampled: Unsampled) -> None:
        super().__init__(unsampled, protocol=4)
        self._unsampled = unsampled

    def reducer_override(self, value: Any) -> Any:
        if value is tuple:
            return NotImplemented
        self._unsampled.count_object()
        return tuple, (_data_of(value),)


@best_effort
def _data_of(value: Any) -> object:
    kind: Any = type(value)
    if kind is defaultdict:
        return without_empty(value)
    if issubclass(kind, dict):
        return dict(dict.items(value))
    if issubclass(kind, list | tuple | deque):
        return list(value)
    if kind in SCALARS or is_printed(kind):
        return str(value)
    if ("numpy", "ndarray") in lineage(kind):
        is_flat = not (value.dtype.hasobject or value.dtype.names)
        return value.tobytes() if is_flat and value.nbytes <= _SMALL_ARRAY_BYTES else None
    return attributes_of(value) if is_record(kind) else None
