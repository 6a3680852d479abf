"""Reads the inputs of a model from a batch of rows, in the types of the model's training.

A CSV file does not say whether `20095` is a number or text. If the model does not say so either,
it is tried with both, and the file is refused if the predictions differ.
"""

from __future__ import annotations

from collections.abc import Callable, Mapping, Sequence
from contextlib import suppress
from functools import cache
from itertools import combinations, islice
from typing import Any, NamedTuple

import numpy as np
import pyarrow as pa
import pyarrow.compute as pc

from grampus.domain.column_types import Kind
from grampus.tasks.models.model import Model
from grampus.tasks.models.table_model import (
    BOOLEANS,
    DECLARE_TYPES,
    MISSING,
    Column,
    TableModel,
    same_outputs,
    text_reader,
)
from grampus.tasks.models.tensors import Array
from grampus.tasks.scoring.columns import InputColumns
from grampus.tasks.scoring.faults import RowFault
from grampus.tasks.scoring.file_cells import as_files
from grampus.tasks.scoring.file_rows import FileRows
from grampus.tasks.scoring.mixed_columns import MixedColumn, find_misread, read_mixed
from grampus.tasks.scoring.prediction import try_rows
from grampus.tasks.scoring.rows import Rows
from grampus.tasks.scoring.values import as_input, is_free_text
from grampus.tasks.wrong_input import WrongInput

#: Number of rows that show whether the model takes a type at all.
_SAMPLE = 16
#: Maximum number of combinations of types that are tried if the model fails.
_MAX_TRIES = 64
#: Matches digits that would lose a zero as a number.
LEADING_ZERO = r"^\s*0\d+\s*$"
#: Returns a column in a datatype. Raises RowFault.
_Read = Callable[[str], Array]


class _Other(NamedTuple):
    """The second type that a column can have."""

    #: Returns the values. That takes long for text, which few columns of numbers ever need.
    read: Callable[[], Array]
    #: True for ordinary numbers, without leading zeros.
    is_plain: bool = False


class InputReader:
    def __init__(self, model: Model) -> None:
        self._model = model
        #: Whether the model takes any text in a column, for the columns that were tried.
        self._takes_text: dict[str, bool] = {}

    def read(self, batch: Any, inputs: Sequence[InputColumns], rows: Rows) -> dict[str, Array]:
        """Returns the inputs by name for a batch of `rows`. Raises RowFault."""
        if isinstance(rows, FileRows):
            return {inputs[0].name: rows.contents(batch)}
        model, names, separator = self._model, rows.columns, rows.separator
        known: Mapping[str, Column] = {}
        if isinstance(model, TableModel) and (model.names or model.signature is None):
            is_matrix = any(len(each.shape) > 1 for each in inputs)
            known = {} if is_matrix else model.columns(model.names or [e.name for e in inputs])
        arrays: dict[str, Array] = {}
        others: dict[str, _Other] = {}
        mixed: dict[str, MixedColumn] = {}
        for wanted in inputs:

            def read(datatype: str, wanted: InputColumns = wanted) -> Array:
                return as_input(batch, wanted._replace(datatype=datatype), names, separator)

            name, values = wanted.name, batch.column(wanted.columns[0])
            if name in model.file_inputs:
                title = names[wanted.columns[0]]
                arrays[name] = as_files(values, title, name in model.optional_inputs)
                continue
            column, other = known.get(name), None
            is_text = bool(separator) and pa.types.is_string(values.type)
            is_folder = wanted.columns[0] >= len(rows.schema)  # Its type was inferred from paths.
            is_untyped = is_text or (is_folder and _spells_other_type(values))
            if (
                column is None
                and is_text
                and (wanted.datatype == "BYTES" or name in model.json_inputs)
            ):
                try:
                    arrays[name] = model.read_cells(name, read("BYTES"))
                except WrongInput as error:
                    raise RowFault(None, "", str(error)) from None
            elif column is None:
                arrays[name] = read(wanted.datatype)
                if is_untyped and model.signature is None and not isinstance(model, TableModel):
                    arrays[name], other = _for_function(values, arrays[name], read, model.strict)
            elif wanted.datatype:
                is_text = is_text and wanted.datatype == "BYTES"
                arrays[name] = _texts(values, column) if is_text else read(wanted.datatype)
            elif is_folder and column.kind is Kind.TEXT:
                # Partitions have a mark for missing values, so `NA` is text.
                arrays[name] = _typed(pc.cast(values, pa.string()), read)
            elif is_untyped:
                arrays[name], other = _readings(values, column, read, model.strict)
            else:
                arrays[name] = _typed(values, read)
            if other is not None:
                others[name] = other
            elif is_text and not wanted.datatype and arrays[name].dtype.kind == "O":
                is_unknown = column is None or (
                    column.kind is Kind.UNKNOWN and not column.categories
                )
                if is_unknown and not is_free_text(values):
                    if (found := read_mixed(arrays[name])) is not None:
                        mixed[name] = found
        titles = {each.name: names[each.columns[0]] for each in inputs}
        arrays = self._choose(arrays, others, titles) if others else arrays
        if name := find_misread(model, arrays, mixed):
            text = (
                f"has {mixed[name].cell[:80]!r}, so the model would get texts instead of numbers,"
                f" and the predictions differ. Correct such cells, or {DECLARE_TYPES}"
            )
            raise RowFault(None, titles[name], text)
        return arrays

    def _choose(
        self, arrays: dict[str, Array], others: Mapping[str, _Other], titles: Mapping[str, str]
    ) -> dict[str, Array]:
        """Returns the inputs in the types that the model takes. `arrays` has the likelier type of
        each column, `others` the second one, `titles` its name in the file. Raises RowFault if both
        types work, but give different predictions."""
        choices = (some for size in range(len(others) + 1) for some in combinations(others, size))
        for some in islice(choices, _MAX_TRIES):
            chosen = {**arrays, **{name: others[name].read() for name in some}}
            if try_rows(self._model, _head(chosen)) is not None:
                break
        else:
            return arrays  # The caller finds the row at fault.
        doubts = [
            name
            for name, other in others.items()
            if name not in some and (not other.is_plain or self._may_be_text(chosen, name))
        ]
        expected = try_rows(self._model, chosen) if doubts else None
        for name in doubts if expected is not None else ():
            found = try_rows(self._model, {**chosen, name: others[name].read()})
            if found is not None and expected is not None and not same_outputs(found, expected):
                raise RowFault(None, titles[name], _ambiguous(chosen[name]))
        return chosen

    def _may_be_text(self, arrays: Mapping[str, Array], name: str) -> bool:
        """Returns False if the model takes digits as text only because it converts them."""
        if name not in self._takes_text:
            some = _head(arrays)
            some[name] = np.full(len(some[name]), "text", object)
            self._takes_text[name] = try_rows(self._model, some) is not None
        return self._takes_text[name]


def _spells_other_type(values: Any) -> bool:
    """Returns True if the name of a partition's folder reads as a boolean or a number."""
    pattern = rf"^({'|'.join(BOOLEANS)}|-?(0|[1-9]\d*)(\.\d+)?)$"
    is_text = pa.types.is_string(values.type)
    return is_text and bool(pc.any(pc.match_substring_regex(values[:1], pattern)).as_py())


def _typed(values: Any, read: _Read) -> Array:
    """Returns a column of Parquet in its own type."""
    if pa.types.is_dictionary(values.type):
        values = values.dictionary_decode()
    kind = values.type
    if pa.types.is_string(kind) or pa.types.is_large_string(kind):
        return _from_distinct(values, lambda text: text)
    if pa.types.is_timestamp(kind) and kind.tz:
        found: Array = values.to_pandas().to_numpy()  # pandas keeps the time zone.
        return found
    return values.to_numpy(zero_copy_only=False) if pa.types.is_temporal(kind) else read("")


def _for_function(
    values: Any, found: Array, read: _Read, strict: bool
) -> tuple[Array, _Other | None]:
    """Returns a column for a function that does not say what it takes, and its other type if the
    column has leading zeros or booleans. `found`: its numbers, or else its text."""
    if found.dtype.kind != "O":
        return found, _Other(lambda: read("BYTES")) if _has_leading_zero(values) else None
    booleans = as_booleans(values)
    if booleans is None:
        return found, None
    return (booleans, _Other(lambda: found)) if strict else (found, _Other(lambda: booleans))


def _readings(
    values: Any, column: Column, read: _Read, strict: bool
) -> tuple[Array, _Other | None]:
    """Returns a column of a text file in its type. If that is unknown, returns it in the likelier
    type, and the other one."""
    if column.kind in (Kind.BOOL, Kind.NUMBER):
        try:
            return as_numbers(values, read), None
        except RowFault:
            if (found := as_booleans(values)) is not None:
                return found, None
            if strict and column.kind is Kind.NUMBER:
                raise
            return read(""), None  # The model says what it takes.
    texts = cache(lambda: _texts(values, column))
    if column.kind is not Kind.UNKNOWN:
        return texts(), None
    has_zero = False
    try:
        first = as_numbers(values, read)
        has_zero = _has_leading_zero(values)
        other = _Other(texts, not has_zero)
    except RowFault:
        if (found := as_booleans(values)) is not None:
            first, other = found, _Other(texts)
        elif (times := _as_times(texts())) is not None:
            first, other = texts(), _Other(lambda: times)
        else:
            return texts(), None
    # A later encoder shows the type, unless a step may have turned numbers into its text.
    if not has_zero or any(str(each).startswith("0") for each in column.categories):
        for each in (first, other.read()) if column.categories else ():
            if not column.categories.isdisjoint(each.tolist()):
                return each, None
    return first, other


def as_numbers(values: Any, read: _Read) -> Array:
    """Returns integers if all values are written as such, as pandas does. Raises RowFault."""
    # A cast that fails is slow, and most columns of fractions show it in their first rows.
    if pc.all(pc.match_substring_regex(values[:_SAMPLE], r"^\s*-?\d+\s*$")).as_py():
        with suppress(pa.ArrowInvalid):
            found: Array = pc.cast(pc.utf8_trim_whitespace(values), pa.int64()).to_numpy()
            return found
    return read("FP64")


def as_booleans(values: Any) -> Array | None:
    """Returns texts such as `True` as booleans, or None if there are other values."""
    values = pc.utf8_trim_whitespace(values)
    if not pc.all(pc.is_in(values, pa.array([*BOOLEANS, *MISSING]))).as_py():
        return None
    values = pc.if_else(pc.is_in(values, pa.array(MISSING)), None, values)
    found: Array = pc.cast(values, pa.bool_()).to_numpy(zero_copy_only=False)
    return found


def _has_leading_zero(values: Any) -> bool:
    return bool(pc.any(pc.match_substring_regex(values, LEADING_ZERO)).as_py())


def _as_times(texts: Array) -> Array | None:
    try:
        from grampus.tasks.models.training.frames import as_times
    except ModuleNotFoundError:  # A model without pandas has no times.
        return None
    times = as_times(texts)
    return None if times is None else np.asarray(times.to_numpy())


def _texts(values: Any, column: Column) -> Array:
    return _from_distinct(values, text_reader(column))


def _from_distinct(values: Any, read: Callable[[str], str | None]) -> Array:
    """Returns the result of `read` for each text. Equal texts share one object."""
    encoded = values.dictionary_encode()
    distinct = np.array([*map(read, encoded.dictionary.to_pylist()), None], object)
    found: Array = distinct[encoded.indices.fill_null(-1).to_numpy()]
    return found


def _head(arrays: Mapping[str, Array]) -> dict[str, Array]:
    return {name: array[:_SAMPLE] for name, array in arrays.items()}


def _ambiguous(array: Array) -> str:
    kind = {"i": "numbers", "f": "numbers", "b": "booleans"}.get(array.dtype.kind, "another type")
    return (
        f"can be read as text or as {kind}, and the predictions differ. The model does not record"
        f" the type of this column: {DECLARE_TYPES}"
    )
