"""Converts columns of tables to arrays for a model, and its outputs to columns."""

from __future__ import annotations

import base64
from collections.abc import Callable, Mapping, Sequence
from typing import Any

import msgspec
import numpy as np
import pyarrow as pa
import pyarrow.compute as pc

from grampus.domain.model import Signature
from grampus.tasks.failure import TaskFailure
from grampus.tasks.models.objects import object_array
from grampus.tasks.models.table_model import MISSING
from grampus.tasks.models.tensors import DTYPES, Array
from grampus.tasks.scoring.columns import InputColumns
from grampus.tasks.scoring.faults import RowFault
from grampus.tasks.scoring.number_texts import advice, check_thousands, with_points

#: An output with more columns becomes one column of lists.
MAX_WIDTH = 100


def as_input(
    batch: Any, wanted: InputColumns, names: tuple[str, ...], separator: str = ""
) -> Array:
    """Returns an input of a model for the rows of `batch`. `names` are those of its columns.

    `separator` is that of a text file. If it is no comma, numbers can have decimal commas. Raises
    RowFault for a value that has another type, or is missing where it must not."""
    others = batch.columns if separator not in ("", ",") else None
    arrays = [_as_array(batch.column(at), wanted, names[at], others) for at in wanted.columns]
    if len(arrays) > 1:
        return np.column_stack(arrays)
    array = arrays[0]
    return array.reshape(-1, 1) if wanted.shape[1:] == (1,) and array.ndim == 1 else array


def is_free_text(column: Any) -> bool:
    """Returns True if most distinct values have words, and are too many to be placeholders."""
    if not pa.types.is_string(column.type):
        return False
    distinct = pc.unique(column)
    words: int = pc.sum(pc.match_substring_regex(distinct, r"\pL\pL")).as_py() or 0
    return words > max(2, len(distinct) / 2)


def find_text(
    batch: Any, inputs: Sequence[InputColumns], names: tuple[str, ...], separator: str
) -> str:
    """Returns a message if a model without datatypes got texts that probably mean numbers, else
    ""."""
    for wanted in inputs:
        at = wanted.columns[0]
        column = batch.column(at)
        if not pa.types.is_string(column.type):
            continue
        if not pc.any(pc.match_substring_regex(column, r"^\s*[-+]?\d[\d.,]*\s*$")).as_py():
            continue
        try:
            as_input(batch, wanted._replace(datatype="FP64"), names, separator)
        except RowFault as fault:
            value = str(column[fault.row or 0].as_py())[:80]
            return (
                f"column {names[at]} has {value!r}, so the model got texts instead of numbers: add"
                " it with --example, which declares its inputs"
            )
    return ""


def _as_array(
    column: Any, wanted: InputColumns, name: str, others: Sequence[Any] | None = None
) -> Array:
    """Returns the values of a column. `others`: all columns, if numbers can have decimal commas."""
    if pa.types.is_dictionary(column.type):
        column = column.dictionary_decode()
    if pa.types.is_nested(column.type) and not wanted.datatype and not wanted.shape:
        return object_array(column.to_pylist())
    if _is_list(column.type):
        return _from_lists(column, wanted, name)
    is_text = pa.types.is_string(column.type) or pa.types.is_large_string(column.type)
    if wanted.datatype == "BYTES" or (not wanted.datatype and not is_text):
        return _as_is(column, wanted.datatype == "BYTES")
    written = column
    if is_text:
        column = _parse(column, wanted.datatype, name, others)
        if not wanted.datatype:
            return _as_is(column, False)
    dtype = DTYPES[wanted.datatype]
    is_float = dtype.kind == "f"
    if column.null_count and not is_float:
        row = pc.index(pc.is_null(column), True).as_py()
        raise RowFault(row, name, f"has no value, but the model takes {wanted.datatype}")
    if not (is_float and pa.types.is_floating(column.type)):
        target = pa.float64() if is_float else pa.from_numpy_dtype(dtype)
        column = _checked(
            column,
            lambda part: pc.cast(part, target, safe=not is_float),
            name,
            wanted.datatype,
            written,
        )
    found: Array = column.to_numpy(zero_copy_only=False)
    return found.astype(dtype, copy=False)


def _as_is(column: Any, is_text: bool) -> Array:
    """Returns values in their own type, or as texts. Times become texts in the form of ISO 8601."""
    if (is_text and not pa.types.is_binary(column.type)) or pa.types.is_temporal(column.type):
        column = pc.cast(column, pa.string())
    elif pa.types.is_decimal(column.type):
        column = pc.cast(column, pa.float64())
    found: Array = column.to_numpy(zero_copy_only=False)
    return found


def _parse(column: Any, datatype: str, name: str, others: Sequence[Any] | None) -> Any:
    """Returns the values that texts contain. Without a datatype they stay texts, unless all are
    numbers. `others`: see `_as_array`."""
    texts, column = column, pc.utf8_trim_whitespace(column)
    if datatype == "BOOL":
        column = pc.if_else(pc.is_in(column, pa.array(MISSING)), None, column)
        return _checked(
            column, lambda part: pc.cast(part, pa.bool_()), name, "true or false", column
        )
    column = pc.if_else(pc.is_in(column, pa.array(MISSING)), None, column)
    is_integer = datatype.startswith(("INT", "UINT"))
    if is_integer:
        try:
            return pc.cast(column, pa.from_numpy_dtype(DTYPES[datatype]))
        except pa.ArrowInvalid:
            pass  # Texts such as 3.0.
    written = column
    try:
        if others is not None:
            column = with_points(column, name)
        found = pc.cast(column, pa.float64())
    except (pa.ArrowInvalid, RowFault) as error:
        if not datatype:
            return pc.if_else(pc.equal(texts, ""), None, texts)  # In text, `NA` is a word.
        if isinstance(error, RowFault):
            raise
        return _checked(column, lambda part: pc.cast(part, pa.float64()), name, datatype, written)
    if others is not None:
        check_thousands(written, name, is_integer, others)
    return found


def _checked(
    column: Any, convert: Callable[[Any], Any], name: str, wanted: str, written: Any
) -> Any:
    """Returns the converted column. Raises RowFault with the first value that cannot be
    converted, as it is `written` in the file."""
    try:
        return convert(column)
    except pa.ArrowException:
        pass
    low, high = 0, len(column)  # The first `low` values can be converted, the first `high` cannot.
    while high - low > 1:
        middle = (low + high) // 2
        try:
            convert(column.slice(low, middle - low))
            low = middle
        except pa.ArrowException:
            high = middle
    value = str(written[low].as_py())[:80]
    fix = advice(value) if pa.types.is_string(column.type) else ""
    raise RowFault(low, name, f"has {value!r}, but the model takes {wanted}{fix}")


def _is_list(kind: Any) -> bool:
    types = pa.types
    return bool(types.is_list(kind) or types.is_large_list(kind) or types.is_fixed_size_list(kind))


def _from_lists(column: Any, wanted: InputColumns, name: str) -> Array:
    """Returns a column of lists as one array."""
    sizes = set(pc.unique(pc.list_value_length(column)).to_pylist())
    if len(sizes) > 1:
        raise RowFault(None, name, "has lists of different lengths")
    flat = column.flatten()
    while _is_list(flat.type):
        flat = flat.flatten()
    values = _as_array(flat, wanted._replace(shape=()), name)
    inner = [size if size > 0 else -1 for size in wanted.shape[1:]]
    shape = (len(column), *inner) if inner.count(-1) < 2 else (len(column), -1)
    try:
        return values.reshape(shape)
    except ValueError:
        text = f"has lists of {len(flat) // max(len(column), 1)} values, not {list(wanted.shape)}"
        raise RowFault(None, name, text) from None


def as_columns(outputs: Mapping[str, Array], rows: int) -> dict[str, Any]:
    """Returns the outputs for `rows` rows as columns, by name. If an output has several columns,
    their names are numbered, such as `name_0`. Raises TaskFailure if there is not one value for
    each row."""
    columns: dict[str, Any] = {}
    for name, array in outputs.items():
        if array.ndim == 0 or len(array) != rows:
            raise TaskFailure(
                f"the model returned {name} with the shape {list(array.shape)} for {rows} rows: it"
                " has to return one value for each row"
            )
        if array.ndim == 1:
            columns[name] = _column(array)
        elif array.ndim == 2 and array.shape[1] == 1:
            columns[name] = _column(array[:, 0])
        elif array.ndim == 2 and array.shape[1] <= MAX_WIDTH:
            for number in range(array.shape[1]):
                columns[f"{name}_{number}"] = _column(array[:, number])
        else:
            flat = _column(array.reshape(-1))
            columns[name] = pa.FixedSizeListArray.from_arrays(flat, array[0].size if rows else 1)
    return columns


def _column(values: Array) -> Any:
    if values.dtype.kind == "O":
        types = {*map(type, values)} - {type(None)}
        if types in ({int}, {bool}):
            return pa.array(values.tolist())
        return pa.array(values if types <= {str} else [*map(_text, values)], pa.string())
    return pa.array(np.ascontiguousarray(values))


def _text(value: object) -> str | None:
    """Returns base64 for bytes, and JSON for lists and dicts."""
    if isinstance(value, bytes):
        return base64.b64encode(value).decode()
    return value if value is None or isinstance(value, str) else msgspec.json.encode(value).decode()


def in_columns(outputs: Mapping[str, Any], first: Mapping[str, Any], rows: int) -> list[Any]:
    """Returns the columns of a batch in the order of the file's first batch, whose types are in
    `first`. The keys of a model's dicts can differ between rows. Raises RowFault for a new one."""
    if new := [name for name in outputs if name not in first]:
        text = f"the model returned {new[0]!r}, but not for the first rows: return it for every row"
        raise RowFault(None, "", text)
    return [
        pa.nulls(rows, kind)
        if name not in outputs or outputs[name].null_count == rows
        else outputs[name]
        for name, kind in first.items()
    ]


def empty_outputs(signature: Signature | None) -> dict[str, Array]:
    """Returns the declared outputs for no rows."""
    return {
        tensor.name: np.empty(
            (0, *(max(size, 1) for size in tensor.shape[1:])), DTYPES[tensor.datatype]
        )
        for tensor in (signature.outputs if signature is not None else ())
        if tensor.datatype in DTYPES
    }
