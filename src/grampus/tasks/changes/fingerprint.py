"""Computes a checksum of what a value means, to compare it before and after a call.

A pickle wouldn't do, because merely using a frame or a model fills caches in it. For the same
reason, objects of unknown libraries count only by the attributes that the task names. Large values
are sampled, at the same places each time, and `unsampled.py` reads the rest more roughly.
"""

from __future__ import annotations

import gc
import io
import itertools
import math
import random
import sys
import zlib
from collections import defaultdict, deque
from collections.abc import Container, Iterable
from contextlib import suppress
from itertools import islice
from pathlib import PurePath
from types import FunctionType, GeneratorType, ModuleType
from typing import Any

from grampus.tasks.changes.objects import (
    SCALARS,
    attributes_of,
    best_effort,
    is_generator,
    is_printed,
    is_record,
    lineage,
    parts_of,
    without_empty,
)
from grampus.tasks.changes.unsampled import Unsampled

#: The limits of one checksum. A scalar in a flat collection counts as 100 bytes.
_MAX_OBJECTS, _MAX_BYTES, _SCALAR_BYTES = 20_000, 32 * 1024 * 1024, 100
#: How many items of one collection are read: objects, scalars, and the columns of a table.
_MAX_ITEMS, _MAX_SCALARS, _MAX_COLUMNS = 5_000, 100_000, 200
_MIN_SAMPLE, _MAX_SEARCHED = 64, 300


class Fingerprint:
    def __init__(self, value: object, shares: int = 1, names: Container[str] | None = ()) -> None:
        """`shares` is the number of checksums that share the limits. `names` are those in the
        task's code. With None, objects count only by their class, because they may be clients."""
        self.checksum = 0
        #: The states of generators of random numbers are kept apart from everything else.
        self.generators: list[int] = []
        self.paths: list[PurePath] = []
        self._bytes_left = _MAX_BYTES // shares
        self._names, self._unsampled, self._has_skipped = names, Unsampled(shares), False
        todo, limit = [value], _MAX_OBJECTS // shares
        seen: dict[int, object] = {}
        for each in todo:
            if type(each) in SCALARS:
                self._add_scalars([each])
            elif id(each) not in seen:
                seen[id(each)] = each
                with best_effort:
                    todo.extend(islice(self._add(each), max(limit - len(todo), 0)))
        if self._has_skipped or len(todo) >= limit:
            self._unsampled.add_containers(value)
        self._add_scalars([self._unsampled.checksum])

    def _write(self, data: Any) -> None:
        self.checksum = zlib.crc32(data, self.checksum)
        self._bytes_left -= len(data)

    def _add_scalars(self, items: list[Any]) -> None:
        # The hash of a string is cached. That of a number can't tell 1 from 1.0, or -1 from -2.
        shown = [hash(each) if type(each) in (str, bytes) else each for each in items]
        with suppress(ValueError):  # An integer can be too long to print.
            self._write(repr(shown).encode())
        self._bytes_left -= _SCALAR_BYTES * len(items)

    def _stride(self, count: int, item_bytes: int) -> int:
        return 1 + count // max(self._bytes_left // 2 // max(item_bytes, 1), _MIN_SAMPLE)

    def _add(self, value: Any) -> Iterable[object]:
        """Adds what is particular to a value, and returns its parts."""
        kind: Any = type(value)
        if kind is dict:
            return [*self._add_items(value), *self._add_items(value.values())]
        if kind in (list, tuple, deque):
            return self._add_items(value)
        if kind is defaultdict and len(value) < _MAX_SCALARS:  # Reading a key adds it.
            return [without_empty(value)]
        if issubclass(kind, dict):
            return [*self._add_items(value), *self._add_items(value.values())]
        if issubclass(kind, list | tuple):
            return self._add_items(value)
        if issubclass(kind, set | frozenset):
            self.paths += [each for each in islice(value, _MAX_ITEMS) if isinstance(each, PurePath)]
            return len(value), sum(map(hash, islice(value, _MAX_SCALARS)))
        if issubclass(kind, PurePath):
            self.paths.append(value)
        if is_printed(kind):
            return [str(value)]
        if kind in (bytearray, io.BytesIO) or kind.__module__ == "array":
            with value.getbuffer() if kind is io.BytesIO else memoryview(value) as view:
                self._write(view[:: self._stride(len(view), view.itemsize)].tobytes())
                return [len(view)]
        if kind is io.StringIO:
            return [value.getvalue()]
        if is_generator(value):
            self.generators.append(Fingerprint(_state_of(value)).checksum)
            return ()
        return self._add_object(value, lineage(kind))

    def _add_items(self, items: Any) -> list[object]:
        count = len(items)
        stride = 1 if count <= _MIN_SAMPLE else self._stride(count, _SCALAR_BYTES)
        sample = list(islice(items, 0, None, stride))
        self._has_skipped |= stride > 1
        if SCALARS.issuperset(map(type, sample)):
            self._add_scalars([count, *sample])
            return []
        self._add_scalars([count, *(each if type(each) in SCALARS else ... for each in sample)])
        others = [each for each in sample if type(each) not in SCALARS]
        self._has_skipped |= len(others) >= _MAX_ITEMS
        return [*others[:: 1 + len(others) // _MAX_ITEMS], others[-1]]

    def _add_object(self, value: Any, kinds: frozenset[tuple[str, str]]) -> Iterable[object]:
        if ("numpy", "ndarray") in kinds:
            return self._add_array(value)
        if ("pandas", "DataFrame") in kinds:
            rows, width = value.shape
            columns = range(0, width, 1 + width // _MAX_COLUMNS)
            stride = self._stride(rows, 8 * len(columns))
            parts = [value.iloc[::stride, column].array for column in columns]
            if stride > 1 or len(columns) < width:
                for _, column in islice(value.items(), _MAX_ITEMS):
                    self._unsampled.add_column(column.array)
            return [value.shape, value.attrs, value.columns, value.index, *parts]
        if ("pandas", "Series") in kinds:
            return value.name, value.index, value.array
        if ("pandas", "Index") in kinds:
            return list(value.names), len(value), value[:: 1 + len(value) // _MAX_ITEMS].to_numpy()
        if ("pandas", "ExtensionArray") in kinds:
            if hasattr(value, "asi8"):  # Times would become one object each.
                return [str(value.dtype), *self._add_array(value.asi8)]
            is_flat = value.dtype.kind in "biuf"
            sample = value[:: self._stride(len(value), 8 if is_flat else _SCALAR_BYTES)]
            if len(sample) < len(value):
                self._unsampled.add_column(value)
            return [str(value.dtype), *self._add_array(sample.to_numpy())]
        if ("polars", "DataFrame") in kinds:
            return [value.columns, *value.get_columns()[:_MAX_COLUMNS]]
        if ("polars", "Series") in kinds:
            sample = value.gather_every(self._stride(len(value), _SCALAR_BYTES))
            if len(sample) < len(value):
                self._unsampled.add_series(value)
            return [len(value), *self._add_items(sample.to_list())]
        if ("torch", "Tensor") in kinds:
            sample = value.detach().reshape(-1)[:: self._stride(value.numel(), _SCALAR_BYTES)]
            return [tuple(value.shape), *self._add_items(sample.tolist())]
        if ("torch", "Module") in kinds:  # Its mode and its buffers change when it is only used.
            return list(value.parameters())
        if ("scipy", "_spbase") in kinds and value.format in ("lil", "dok"):
            return [dict(value.items())] if value.format == "dok" else [value.rows, value.data]
        if ("scipy", "_spbase") in kinds:  # Reading it may sort its entries.
            return value.shape, value.data.min(), value.data.max(), f"{value.data.sum():.3e}"
        if ("networkx", "Graph") in kinds:
            return value.graph, value._node, value._adj
        if ("xml", "Element") in kinds:
            return value.tag, value.attrib, value.text, value.tail, list(value)
        if ("PIL", "Image") in kinds:
            is_small = 4 * value.width * value.height <= self._bytes_left
            return value.size, value.mode, bytearray(value.tobytes() if is_small else b"")
        if ("xarray", "Dataset") in kinds:  # Reading a variable may load it.
            return list(value.variables), value.attrs
        kind: Any = type(value)
        if self._names is None:
            return [kind.__name__]
        if is_record(kind):
            return [attributes_of(value)]
        state = _estimator_state(value) if hasattr(kind, "fit") else [kind.__name__]
        return [*state, _named_attributes(value, self._names)]

    def _add_array(self, array: Any) -> list[object]:
        stride = self._stride(
            array.size, _SCALAR_BYTES if array.dtype.hasobject else array.itemsize
        )
        while array.size and math.gcd(stride, array.size) > 1:  # It would skip whole columns.
            stride += 1
        if stride > 1 or (array.dtype.hasobject and array.size >= _MAX_ITEMS):
            self._unsampled.add_array(array)
        sample = array.ravel() if stride == 1 else array.flat[::stride]
        self._add_scalars([str(array.dtype), *array.shape])
        if array.dtype.hasobject or array.dtype.names:  # Records have padding.
            return self._add_items(sample[:: 1 + len(sample) // _MAX_SCALARS].tolist())
        self._write(sample.tobytes())
        return []


def _named_attributes(value: object, names: Container[str]) -> dict[str, Any]:
    """An attribute that the class also defines may be computed on first use."""
    kind: Any = type(value)
    found = vars(value).items() if kind.__dictoffset__ else ()
    return {
        name: each
        for name, each in found
        if name in names and not hasattr(getattr(kind, name, None), "__get__")
    }


def sequences_in(top: object) -> list[object]:
    """Returns an iterator itself, or the generators of random numbers inside a value. An iterator
    inside one may only number the requests of a client."""
    if type(top) in (itertools.count, GeneratorType) or hasattr(type(top), "__length_hint__"):
        return [top]
    found = [top]
    for each in found:
        if not issubclass(type(each), type | ModuleType | FunctionType):
            with best_effort:  # `vars` would make a lazy proxy load its object.
                parts = parts_of(each) or enumerate(gc.get_referents(each))
                found += [part for _, part in islice(parts, (_MAX_SEARCHED - len(found)) // 2)]
    # These two have checks of their own.
    shared = vars(random)["_inst"], getattr(sys.modules.get("numpy.random.mtrand"), "_rand", None)
    return [each for each in found if is_generator(each) and each not in shared]


@best_effort
def position_of(sequence: Any) -> object:
    if type(sequence) is GeneratorType:
        return getattr(sequence.gi_frame, "f_lasti", None)
    if type(sequence) is itertools.count:
        return repr(sequence)
    return _state_of(sequence) if is_generator(sequence) else sequence.__length_hint__()


def _state_of(generator: Any) -> object:
    if hasattr(generator, "bit_generator"):
        return generator.bit_generator.state
    return generator.getstate() if hasattr(generator, "getstate") else generator.get_state()


def _estimator_state(model: Any) -> list[object]:
    """Returns the params of a model and what it has learned, by scikit-learn's conventions."""
    learned = {name: each for name, each in vars(model).items() if name[0] != "_" == name[-1]}
    params = model.get_params(deep=False) if hasattr(model, "get_params") else None
    # XGBoost and LightGBM replace their booster in `fit`.
    return [learned, params, id(vars(model).get("_Booster"))]
