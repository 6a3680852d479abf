"""Gives the tables of pandas, Polars and Arrow, and lists of rows, one interface.

It imports only the library that the value comes from.
"""

from __future__ import annotations

import sys
from collections.abc import Iterable, Sequence
from datetime import date, datetime, time, timezone
from functools import cached_property
from itertools import chain, compress
from typing import Any, BinaryIO

from grampus.domain.scalars.column_types import Rows
from grampus.domain.scalars.database_values import has_types
from grampus.tasks.failure import TaskFailure
from grampus.tasks.tables.cells import Csv, fields_of
from grampus.tasks.tables.database_rows import for_csv, restore


class Table:
    names: list[str]
    length: int

    def write_csv(self, start: int, stop: int, csv: Csv) -> None:
        raise NotImplementedError

    def write_parquet(self, file: BinaryIO) -> bool:
        """Returns False if this takes pyarrow and `to_arrow`."""
        return False

    def to_arrow(self) -> Any:
        raise NotImplementedError


def as_table(value: Any) -> Table:
    """Raises TaskFailure if it isn't one."""
    if _is(value, "pandas", "DataFrame", "Series"):
        return _Pandas(value)
    if _is(value, "polars", "DataFrame", "Series"):
        return _Polars(value)
    if _is(value, "pyarrow", "Table", "RecordBatch"):
        return _Arrow(value)
    if isinstance(value, Rows):
        return _QueryRows(value)
    if type(value) is list and has_types(value):
        return _Rows(restore(value))
    if type(value) in (list, tuple):
        return _Rows(value)
    raise TaskFailure(
        f"its type is {type(value).__name__}. A table is a frame of pandas or Polars, an Arrow"
        " table, or a list of rows"
    )


def _is(value: object, library: str, *names: str) -> bool:
    module = sys.modules.get(library)
    return module is not None and isinstance(value, tuple(getattr(module, n) for n in names))


def _check_times(values: Iterable[Any], array: Any) -> None:
    """pyarrow converts all values to the type of the first. It would drop a time of day, assume UTC
    for a local time, and count a number from 1970. Raises TypeError."""
    from pyarrow import types

    kind = array.type
    if not (types.is_temporal(kind) or types.is_struct(kind) or types.is_list(kind)):
        return
    present = list(compress(values, array.is_valid().to_pylist()))
    if types.is_list(kind):
        _check_times(chain.from_iterable(present), array.flatten())
    elif types.is_struct(kind):
        for field, part in zip(kind, array.drop_null().flatten(), strict=True):
            _check_times([each.get(field.name) for each in present], part)
    elif len({(isinstance(each, date), isinstance(each, datetime)) for each in present}) > 1:
        raise TypeError("it mixes dates and times with each other, or with numbers")
    elif len({getattr(each, "tzinfo", None) is None for each in present}) > 1:
        raise TypeError("it has times with and without a time zone")


def _arrow_table(names: list[str], columns: Iterable[Any]) -> Any:
    import pyarrow

    arrays = []
    for name, column in zip(names, columns, strict=True):
        try:
            arrays.append(array := pyarrow.array(column, from_pandas=True))
            if isinstance(column, list) or column.dtype.name == "object":
                _check_times(column, array)
        except (pyarrow.ArrowException, OverflowError, TypeError) as error:
            raise TaskFailure(
                f"Parquet has no type for the values of its column {name!r} ({str(error)[:200]})."
                " Download it as CSV"
            ) from None
    return pyarrow.table(arrays, names=names)


class _Rows(Table):
    """The columns are the fields of all rows, in the order in which they first occur."""

    def __init__(self, items: Sequence[Any]) -> None:
        self._rows = [self._read(number, item) for number, item in enumerate(items)]
        self._keys = list(dict.fromkeys(key for row in self._rows for key in row))
        self.names, self.length = list(map(str, self._keys)), len(items)

    @staticmethod
    def _read(number: int, item: Any) -> Any:
        if (fields := fields_of(item)) is not None:
            return fields
        # A list of rows is a whole table, such as the result of one element.
        if isinstance(item, list | tuple) and not (item and all(map(fields_of, item))):
            return dict(enumerate(item))
        raise TaskFailure(
            f"item {number} of its list is no row, but has the type {type(item).__name__}. For"
            f" an element of a `map`, add its number to the task's name, as in TASK.{number}"
        )

    def write_csv(self, start: int, stop: int, csv: Csv) -> None:
        rows = self._rows[start:stop]
        csv.write([csv.cell(row.get(key)) for row in rows] for key in self._keys)

    def to_arrow(self) -> Any:
        columns = ([_as_dict(row.get(key)) for row in self._rows] for key in self._keys)
        return _arrow_table(self.names, columns)


class _QueryRows(_Rows):
    """The result of a `sql` task, which knows its columns even without values."""

    def __init__(self, rows: Rows) -> None:
        super().__init__(rows)
        self._types = rows.types
        self.names = self._keys = self._keys or list(rows.types)

    def write_csv(self, start: int, stop: int, csv: Csv) -> None:
        rows, kinds = self._rows[start:stop], self._types
        csv.write([csv.cell(for_csv(row[x], kinds.get(x))) for row in rows] for x in self.names)

    def to_arrow(self) -> Any:
        import pyarrow

        from grampus.tasks.tables.declared_columns import declared_column

        def column(name: str) -> Any:
            values = [row[name] for row in self._rows]
            if name in self._types:
                return declared_column(name, self._types[name], values)
            return _arrow_table([name], [restore(values)])[name]

        return pyarrow.table(list(map(column, self.names)), names=self.names)


def _as_dict(cell: Any) -> Any:
    """pyarrow knows no models or dataclasses. Other cells stay as they are."""
    is_plain = cell is None or isinstance(cell, str | int | float | dict | list)
    fields = None if is_plain else fields_of(cell)
    return cell if fields is None else {name: _as_dict(each) for name, each in fields.items()}


class _Pandas(Table):
    """The index comes first, unless it only counts the rows or repeats a column."""

    def __init__(self, value: Any) -> None:
        pandas = sys.modules["pandas"]
        if value.ndim == 1:
            value = value.to_frame("value" if value.name is None else value.name)
        index, self.length = value.index, len(value)
        self.names = [self._join(label) for label in value.columns]
        self._columns = [column for _, column in value.items()]
        is_unnamed = index.names == [None] and index.inferred_type != "boolean"  # False equals 0.
        if is_unnamed and index.equals(pandas.RangeIndex(len(index))):
            return
        for level in reversed(range(index.nlevels)):
            column, label = index.get_level_values(level).to_series(), index.names[level]
            unnamed = "index" if index.nlevels == 1 else f"level_{level}"
            name = unnamed if label is None else self._join(label)
            if name in self.names:
                if self._columns[self.names.index(name)].array.equals(column.array):
                    continue
                name += "_index"
            self.names.insert(0, name)
            self._columns.insert(0, column)

    @staticmethod
    def _join(label: object) -> str:
        return "_".join(filter(None, map(str, label if isinstance(label, tuple) else [label])))

    @cached_property
    def _times(self) -> dict[int, str]:
        """The unit that each column of times needs. pandas would choose one for each slice, or with
        a time zone for each value, and then can't read its own file."""
        columns = enumerate(self._columns)
        return {at: _smallest_unit(column) for at, column in columns if column.dtype.kind == "M"}

    def write_csv(self, start: int, stop: int, csv: Csv) -> None:
        csv.write(
            self._cells(column.iloc[start:stop], self._times.get(at, ""), csv)
            for at, column in enumerate(self._columns)
        )

    @staticmethod
    def _cells(column: Any, time_unit: str, csv: Csv) -> list[object]:
        kind = column.dtype.kind
        if time_unit:
            cells = _write_times(column, time_unit)
        elif kind == "M":
            cells = column.astype(str).tolist()
        elif kind == "f" and getattr(column.dtype, "itemsize", 8) < 8:
            cells = column.to_numpy("float32", na_value=0).astype(str).astype(float).tolist()
        elif kind in "biuf":
            cells = column.tolist()
        else:
            cells = list(map(csv.cell, column.tolist()))
        for missing in column.isna().to_numpy().nonzero()[0]:
            cells[missing] = None
        return list(cells)

    def to_arrow(self) -> Any:
        import pyarrow

        # Only pandas can read a period from Parquet. For other readers it is a count since 1970.
        whole = [
            column.astype("string") if column.dtype.name.startswith("period") else column
            for column in self._columns
        ]
        table = _arrow_table(self.names, whole)
        # Without its own metadata, pandas reads integers with gaps as floats, and loses digits.
        columns = (column.iloc[:0].reset_index(drop=True) for column in whole)
        empty = sys.modules["pandas"].DataFrame(dict(zip(self.names, columns, strict=True)))
        described = pyarrow.Table.from_pandas(empty, table.schema, preserve_index=False)
        return table.replace_schema_metadata(described.schema.metadata)


def _smallest_unit(times: Any) -> str:
    """Returns numpy's name of the coarsest unit that loses nothing."""
    if not times.dtype.name.startswith("datetime64"):
        return ""  # Arrow's types have one format already.
    local = times.dt.tz_localize(None).dropna().to_numpy()
    units = ("D", "s", "ms", "us") if times.dt.tz is None else ("s", "ms", "us")
    return next((x for x in units if (local.astype(f"datetime64[{x}]") == local).all()), "ns")


def _write_times(times: Any, unit: str) -> list[Any]:
    numpy = sys.modules["numpy"]
    local = times.dt.tz_localize(None).to_numpy()
    texts = [each.replace("T", " ") for each in numpy.datetime_as_string(local, unit).tolist()]
    if times.dt.tz is None:
        return texts
    offsets = (local - times.dt.tz_convert(None).to_numpy()).astype("timedelta64[s]").tolist()
    names = {each: time(tzinfo=timezone(each)).isoformat()[8:] for each in {*offsets} - {None}}
    return [text + names.get(offset, "") for text, offset in zip(texts, offsets, strict=True)]


class _Polars(Table):
    def __init__(self, value: Any) -> None:
        if _is(value, "polars", "Series"):
            value = value.to_frame(value.name or "value")
        self._frame, self.names, self.length = value, value.columns, value.height

    def write_csv(self, start: int, stop: int, csv: Csv) -> None:
        import polars

        def prepare(column: Any) -> Any:
            kind = column.dtype
            is_plain = kind.is_numeric() or kind in (polars.Boolean, polars.Date, polars.Datetime)
            is_text = kind in (polars.String, polars.Categorical, polars.Enum)
            if is_plain or kind == polars.Time or (is_text and not csv.is_for_spreadsheet):
                return column
            return polars.Series(column.name, map(csv.text, column.to_list()), polars.String)

        part = polars.DataFrame([prepare(each) for each in self._frame[start:stop].get_columns()])
        # A line with a single missing value would be blank, and readers skip those.
        missing = '""' if part.width == 1 else ""
        quoting: Any = "non_numeric" if csv.is_for_spreadsheet else "necessary"
        csv.file.flush()  # Polars writes past its buffer.
        part.write_csv(csv.file, include_header=False, quote_style=quoting, null_value=missing)

    def write_parquet(self, file: BinaryIO) -> bool:
        self._frame.write_parquet(file)
        return True


class _Arrow(Table):
    def __init__(self, value: Any) -> None:
        import pyarrow

        is_table = isinstance(value, pyarrow.Table)
        self._table = value if is_table else pyarrow.Table.from_batches([value])
        self.names, self.length = value.schema.names, value.num_rows

    def write_csv(self, start: int, stop: int, csv: Csv) -> None:
        import pyarrow.csv
        from pyarrow import types

        def prepare(column: Any) -> Any:
            kind = column.type
            is_span = types.is_duration(kind) or types.is_interval(kind)
            is_plain = types.is_primitive(kind) and not is_span
            is_text = types.is_string(kind) or types.is_large_string(kind)
            if is_plain or types.is_decimal(kind) or (is_text and not csv.is_for_spreadsheet):
                return column
            return pyarrow.array(map(csv.text, column.to_pylist()), pyarrow.large_string())

        columns = [prepare(each) for each in self._table.slice(start, stop - start).columns]
        if len(columns) == 1 and columns[0].null_count:  # Readers would skip the blank lines.
            columns = [columns[0].cast(pyarrow.large_string()).fill_null("")]
        options = pyarrow.csv.WriteOptions(include_header=False)
        pyarrow.csv.write_csv(pyarrow.table(columns, names=self.names), csv.file, options)

    def to_arrow(self) -> Any:
        return self._table
