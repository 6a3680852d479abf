"""Reads rows and their answers from a table, from which a model learns. CSV files are read as for
scoring."""

from __future__ import annotations

from collections.abc import Sequence
from pathlib import Path
from typing import Any

import numpy as np
import pyarrow as pa
import pyarrow.compute as pc
import pyarrow.feather
import pyarrow.parquet

from grampus.tasks.failure import TaskFailure
from grampus.tasks.models.tensors import Array
from grampus.tasks.scoring.columns import InputColumns
from grampus.tasks.scoring.csv_format import read_format
from grampus.tasks.scoring.csv_table import CsvRows
from grampus.tasks.scoring.faults import RowFault
from grampus.tasks.scoring.files import ARROW, PARQUET
from grampus.tasks.scoring.input_reader import as_booleans
from grampus.tasks.scoring.pieces import WHOLE
from grampus.tasks.scoring.values import as_input

#: Matches a number. If one value of a column matches, all others have to be numbers, too.
_NUMBER = r"^\s*[-+]?\d+([.,]\d*)?([eE][-+]?\d+)?\s*$"


def read_rows(path: Path, columns: Sequence[str] = (), target: str = "y") -> dict[str, Array]:
    """Returns `x` and `y` of a table, whose answers are in the column `target`.

    `columns` are those that the model takes, in their order; without them, it is the order of the
    table. Raises TaskFailure."""
    name = path.name.lower()
    if not name.endswith((*PARQUET, *ARROW)):
        names = _find_names(path, read_format(str(path)).columns, columns, target)
        found, answers = _read_csv(path, names, target)
        return {"x": np.column_stack(found), "y": answers}
    try:
        read = pa.parquet.read_table if name.endswith(PARQUET) else pa.feather.read_table
        table = read(path)
    except (OSError, pa.ArrowException) as error:
        raise TaskFailure(f"{path.name} cannot be read: {error}") from None
    names = _find_names(path, table.column_names, columns, target)
    x = np.column_stack([_values(table.column(name)) for name in names])
    return {"x": x, "y": table.column(target).to_numpy()}


def _values(column: Any) -> Array:
    """Times become text, because a matrix can't have them beside numbers."""
    is_time = pa.types.is_temporal(column.type)
    found: Array = (pc.cast(column, pa.string()) if is_time else column).to_numpy()
    return found


def _find_names(path: Path, found: Sequence[str], columns: Sequence[str], target: str) -> list[str]:
    """Returns the columns of the table that the model takes, in its order."""
    names = list(columns) or [name for name in found if name != target]
    if target not in found:
        cure = "name the one with the answers with --target"
        raise TaskFailure(f"{path.name} has no column {target!r}: {cure}")
    if missing := [name for name in names if name not in found]:
        raise TaskFailure(f"{path.name} has no column {missing[0]!r}")
    return names


def _read_csv(path: Path, names: Sequence[str], target: str) -> tuple[list[Array], Array]:
    """Returns the columns `names`, and the answers. A column has one type. Raises
    TaskFailure with the place of a value that has another."""
    rows = CsvRows(str(path), read_format(str(path)), WHOLE)
    batches: list[Any] = []
    try:
        try:
            batches.extend(rows)
        except RowFault as fault:
            raise fault.moved(sum(batch.num_rows for batch in batches)) from None
        if not batches:
            raise TaskFailure(f"{path.name} has no rows")
        table = pa.Table.from_batches(batches).combine_chunks()
        separator = rows.separator
        columns = [_read(table, rows.columns, name, separator) for name in names]
        return columns, _read_answers(table, rows.columns, target, separator)
    except RowFault as fault:
        place = path.name if fault.row is None else f"{path.name}, row {rows.row_number(fault.row)}"
        column = f", column {fault.column}" if fault.column else ""
        raise TaskFailure(f"{place}{column}: {fault.text}") from None


def _read(table: Any, names: Sequence[str], name: str, separator: str) -> Array:
    at = names.index(name)
    column = table.column(at)
    if (booleans := _booleans(column)) is not None:
        return booleans.astype(object)  # A matrix would turn them into numbers.
    has_numbers = pc.any(pc.match_substring_regex(column, _NUMBER)).as_py()
    wanted = InputColumns(name, "FP64" if has_numbers else "", (at,), ())
    return as_input(table.to_batches()[0], wanted, tuple(names), separator)


def _booleans(column: Any) -> Array | None:
    """Returns None unless it has booleans, and nothing else but gaps."""
    found = as_booleans(column.combine_chunks())
    return found if found is not None and any(each is not None for each in found) else None


def _read_answers(table: Any, names: Sequence[str], name: str, separator: str) -> Array:
    """Returns the answers as numbers or booleans if all of them are, else as names of classes."""
    column = pc.utf8_trim_whitespace(table.column(names.index(name)))
    try:
        return np.asarray(pc.cast(column, pa.int64()))
    except pa.ArrowInvalid:
        pass
    if (booleans := _booleans(column)) is not None:
        return booleans
    if pc.all(pc.match_substring_regex(column, _NUMBER)).as_py():
        return _read(table, names, name, separator)
    return np.asarray(column.to_pylist(), object)
