"""Sets aside the rows that can't be scored, for `on_error: mark`."""

from __future__ import annotations

from collections.abc import Callable, Iterator, Mapping
from typing import Any

import numpy as np
import pyarrow as pa

from grampus.tasks.models.tensors import Array
from grampus.tasks.scoring.faults import RowFault

#: The column that says why a row has no predictions.
ERROR = "error"
#: Returns the model's inputs for a batch. Raises RowFault.
Read = Callable[[Any], dict[str, Array]]


def read_good_rows(batch: Any, read: Read) -> tuple[dict[str, Array], list[RowFault]]:
    """Returns the inputs for the rows that can be read, and a fault for each other row.

    The good rows are read together, because the type of a column can depend on all its values.
    Raises RowFault if a whole column is at fault."""
    numbers, faults = np.arange(batch.num_rows), list[RowFault]()
    while batch.num_rows:
        try:
            return read(batch), faults
        except RowFault as fault:
            if fault.row is None and fault.column:
                raise
            alone = list(_faults_of_single_rows(batch, read))
            if not alone and fault.row is None:
                raise
            found = {each.row or 0: each for each in alone or [fault]}
        faults += [each.at(int(numbers[row])) for row, each in found.items()]
        good = np.delete(np.arange(batch.num_rows), list(found))
        batch, numbers = batch.take(good), numbers[good]
    return {}, faults


def _faults_of_single_rows(batch: Any, read: Read, first: int = 0) -> Iterator[RowFault]:
    try:
        read(batch)
    except RowFault as fault:
        if batch.num_rows == 1:
            yield fault.at(first)
            return
    else:
        return
    half = batch.num_rows // 2
    yield from _faults_of_single_rows(batch.slice(0, half), read, first)
    yield from _faults_of_single_rows(batch.slice(half), read, first + half)


def good_rows(rows: int, faults: list[RowFault]) -> Array:
    """Returns the numbers of the rows without a fault."""
    return np.delete(np.arange(rows), [fault.row or 0 for fault in faults])


def with_gaps(outputs: Mapping[str, Any], rows: int, faults: list[RowFault]) -> dict[str, Any]:
    """Returns the columns of the good rows with a missing value for each bad one."""
    good = good_rows(rows, faults)
    places = np.full(rows, -1)
    places[good] = np.arange(len(good))
    indices = pa.array(places, mask=places < 0)
    return {name: _nullable(column).take(indices) for name, column in outputs.items()}


def _nullable(column: Any) -> Any:
    """Parquet can't store a missing list of a fixed size."""
    is_fixed = pa.types.is_fixed_size_list(column.type)
    return column.cast(pa.list_(column.type.value_type)) if is_fixed else column


def error_column(rows: int, faults: list[RowFault]) -> Any:
    texts = {
        each.row: f"column {each.column}: {each.text}" if each.column else each.text
        for each in faults
    }
    return pa.array([texts.get(row) for row in range(rows)], pa.string())
