"""Reads the columns of a model's training, and their types, from an example table or a
holdout."""

from __future__ import annotations

from collections.abc import Iterable, Mapping, Sequence
from itertools import islice
from pathlib import Path
from typing import Any, NamedTuple

import msgspec
import pyarrow as pa
import pyarrow.compute as pc
import pyarrow.parquet as pq

from grampus.domain.column_types import ColumnType, Kind
from grampus.errors import InvalidInput, Problem
from grampus.sdk.models.model_files import display
from grampus.tasks.failure import TaskFailure
from grampus.tasks.models.table_model import MISSING
from grampus.tasks.scoring.columns import InputColumns
from grampus.tasks.scoring.csv_format import read_format
from grampus.tasks.scoring.csv_table import CsvRows
from grampus.tasks.scoring.faults import RowFault
from grampus.tasks.scoring.files import PARQUET
from grampus.tasks.scoring.input_reader import LEADING_ZERO, as_booleans, as_numbers
from grampus.tasks.scoring.pieces import WHOLE
from grampus.tasks.scoring.values import as_input

#: Number of rows that are read from a Parquet file.
_ROWS = 65_536
#: Of these, the rows whose files are kept for the example.
_FILE_ROWS = 16
#: The limit of a table that is read whole.
MAX_VALUES = 50_000_000
_ISO_DATE = r"^\d{4}-\d\d-\d\d"


class ExampleColumn(NamedTuple):
    type: ColumnType
    #: Its values as JSON has them; None if JSON has no such values.
    values: list[Any] | None


def read_table(
    example: Any, kinds: Mapping[str, Kind], *, field: str = "example", is_whole: bool = False
) -> list[ExampleColumn]:
    """Returns the columns of a CSV file, a Parquet file or a data frame, with the values of its
    first rows unless it `is_whole`. `kinds`: what the user has declared, for a CSV file. `field` is
    the option that errors name. Raises InvalidInput."""
    place = display(example) if isinstance(example, Path) else None
    try:
        if not isinstance(example, Path):
            found = _read_typed(pa.Table.from_pandas(example, preserve_index=False).slice(0, _ROWS))
        elif example.name.lower().endswith(PARQUET):
            file = pq.ParquetFile(example)
            batches = _take(file.iter_batches(_ROWS), is_whole)
            found = _read_typed(pa.Table.from_batches(batches, file.schema_arrow))
        else:
            found = _read_csv(str(example), kinds, is_whole)
    except TaskFailure as error:
        raise InvalidInput([Problem(str(error), field=field)]) from error
    except (OSError, ValueError, RowFault, pa.ArrowException) as error:
        problem = Problem(f"cannot be read as a table: {error}", place, field=field)
        raise InvalidInput([problem]) from error
    names = [each.type.name for each in found]
    if len(set(names)) < len(names):
        text = "a name occurs twice, but column names must be unique"
        raise InvalidInput([Problem(text, place, None, field, ", ".join(names))])
    return found


def _take(batches: Iterable[Any], is_whole: bool) -> list[Any]:
    """Returns the first batch, or all. Raises TaskFailure if they have too many values."""
    if not is_whole:
        return list(islice(batches, 1))
    taken, count = [], 0
    for batch in batches:
        count += batch.num_rows * batch.num_columns
        if count > MAX_VALUES:
            raise TaskFailure(f"the table has over {MAX_VALUES:,} values: use a sample of its rows")
        taken.append(batch)
    return taken


def _read_csv(path: str, kinds: Mapping[str, Kind], is_whole: bool) -> list[ExampleColumn]:
    rows = CsvRows(path, read_format(path), WHOLE)
    batches = [each for each in _take(rows, is_whole) if each.num_rows]
    if not batches:
        raise TaskFailure(f"{path} has no rows: the types of its columns follow from their values")
    batch = pa.Table.from_batches(batches).combine_chunks().to_batches()[0]
    # The column without a name is the index that pandas writes.
    return [
        _infer(batch, at, rows.columns, rows.separator, kinds.get(name))
        for at, name in enumerate(rows.columns)
        if name
    ]


def _infer(
    batch: Any, at: int, names: tuple[str, ...], separator: str, declared: Kind | None
) -> ExampleColumn:
    """Returns a column of a CSV file as pandas reads it, except that digits with a leading zero are
    text. Dates can be text or times, so their kind stays open."""
    name, written = names[at], batch.column(at)
    texts = pc.if_else(pc.is_in(pc.utf8_trim_whitespace(written), pa.array(MISSING)), None, written)
    kind, values = Kind.TEXT, texts.to_pylist()
    has_zero = pc.any(pc.match_substring_regex(texts, LEADING_ZERO)).as_py()
    if texts.null_count == len(texts) or pc.all(pc.match_substring_regex(texts, _ISO_DATE)).as_py():
        kind = Kind.UNKNOWN
    elif declared is Kind.TEXT:
        pass
    elif (booleans := as_booleans(written)) is not None:
        kind, values = Kind.BOOL, booleans.tolist()
    elif declared is Kind.NUMBER or not has_zero:

        def read(datatype: str) -> Any:
            return as_input(batch, InputColumns(name, datatype, (at,), ()), names, separator)

        try:
            numbers = as_numbers(written, read).tolist()
        except RowFault:
            pass
        else:
            kind, values = Kind.NUMBER, [None if each != each else each for each in numbers]
    return ExampleColumn(ColumnType(name, kind, inferred=True), values)


def _read_typed(table: Any) -> list[ExampleColumn]:
    metadata = table.schema.pandas_metadata or {}
    described = {each["field_name"]: each for each in metadata.get("columns", ())}
    return [
        _typed(name, table.column(at).combine_chunks(), described.get(name, {}))
        for at, name in enumerate(table.column_names)
        if name not in metadata.get("index_columns", ())
    ]


def _typed(name: str, values: Any, described: Mapping[str, Any]) -> ExampleColumn:
    """`described`: what pandas has stored about the column."""
    order: Sequence[Any] = ()
    details = described.get("metadata") or {}
    is_category = described.get("pandas_type") == "categorical"
    if pa.types.is_dictionary(values.type):
        order, values = values.dictionary.to_pylist(), values.dictionary_decode()
    elif is_category and not details.get("ordered"):  # Parquet keeps only categories of text.
        order = sorted(values.drop_null().unique().to_pylist())
    kind, dtype = _kind(values.type)
    if kind is Kind.UNKNOWN:
        return ExampleColumn(ColumnType(name), None)
    own = str(described.get("numpy_type", ""))
    if not is_category and own.startswith(("Int", "UInt", "Float", "boolean", "string")):
        dtype = own.partition("[")[0]
    found = ColumnType(name, kind, dtype)
    if is_category and kind is not Kind.TIME:
        if len(order) != details.get("num_categories"):
            found = ColumnType(name, Kind.CATEGORY)
        else:
            found = ColumnType(name, kind, "", tuple(order), bool(details.get("ordered")))
    plain = (values[:_FILE_ROWS] if kind is Kind.FILE else values).to_pylist()
    if kind is Kind.TIME:
        plain = [each and each.isoformat() for each in plain]
    return ExampleColumn(found, msgspec.to_builtins(plain))


def _kind(arrow: Any) -> tuple[Kind, str]:
    """Returns the kind of a type of Arrow, and its name in pandas."""
    types = pa.types
    if types.is_boolean(arrow):
        return Kind.BOOL, "bool"
    if types.is_integer(arrow):
        return Kind.NUMBER, str(arrow)
    if types.is_floating(arrow):
        return Kind.NUMBER, f"float{arrow.bit_width}"
    if types.is_string(arrow) or types.is_large_string(arrow):
        return Kind.TEXT, "object"
    if types.is_binary(arrow) or types.is_large_binary(arrow):
        return Kind.FILE, "object"
    if types.is_timestamp(arrow):
        return Kind.TIME, f"datetime64[{', '.join(filter(None, (arrow.unit, arrow.tz)))}]"
    return (Kind.TIME, "date") if types.is_date(arrow) else (Kind.UNKNOWN, "")
