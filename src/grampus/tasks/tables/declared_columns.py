"""Makes an Arrow column of the type that a database has declared.

The type never depends on the values, so the files of two runs can be read together. A value that
doesn't fit is refused.
"""

from __future__ import annotations

import json
import re
from collections.abc import Callable, Sequence
from datetime import date, datetime, time, timedelta
from decimal import Context, Decimal
from functools import partial
from typing import Any, NamedTuple

import pyarrow

from grampus.domain.scalars.column_types import ColumnType
from grampus.tasks.failure import TaskFailure
from grampus.tasks.sql.json_columns import write_json
from grampus.tasks.tables.database_rows import restore

#: The digits of a decimal that declares none, as in Spark.
_WIDE = 38, 18
#: Rounding may change a number by this share. That is enough for the result of a division.
_TOLERANCE = Decimal("1e-9")
#: As Python writes a `timedelta`, and MySQL a TIME.
_INTERVAL = re.compile(r"(?:(-?\d+) days?, )?(-?)(\d+):(\d\d):(\d\d(?:\.\d+)?)")
_MISFITS = (ArithmeticError, LookupError, TypeError, ValueError, pyarrow.ArrowException)


class _Type(NamedTuple):
    arrow: Any
    #: Converts a value of the result, which isn't None.
    read: Callable[[Any], object]

    def convert(self, value: Any) -> object:
        return None if value is None else self.read(value)

    def array(self, values: Sequence[Any]) -> Any:
        return pyarrow.array(list(map(self.convert, values)), self.arrow)


def declared_column(name: str, kind: ColumnType, values: Sequence[Any]) -> Any:
    """Raises TaskFailure."""
    column = _type_of(kind)
    try:
        return column.array(values)
    except _MISFITS:
        misfit = next((each for each in values if not _fits(each, column)), "")
    raise TaskFailure(
        f"its column {name!r} has the value {str(misfit)[:80]}, which doesn't fit {column.arrow} in"
        " Parquet. Cast the column to another type in the query, or download it as CSV"
    )


def _fits(value: Any, column: _Type) -> bool:
    try:
        column.array([value])
    except _MISFITS:
        return False
    return True


def _type_of(kind: ColumnType) -> _Type:
    if isinstance(kind, list):
        item = _type_of(kind[0])
        return _Type(pyarrow.list_(item.arrow), partial(_read_list, item))
    if isinstance(kind, dict):
        fields = {name: _type_of(each) for name, each in kind.items()}
        return _Type(
            pyarrow.struct({name: each.arrow for name, each in fields.items()}),
            lambda value: {name: each.convert(value[name]) for name, each in fields.items()},
        )
    if kind.startswith("decimal"):
        precision, scale = map(int, re.findall(r"\d+", kind) or _WIDE)
        make = pyarrow.decimal128 if precision <= _WIDE[0] else pyarrow.decimal256
        unit = Decimal(1).scaleb(-scale)
        return _Type(make(precision, scale), partial(_read_decimal, unit, Context(precision)))
    return _NAMED[kind]


def _read_list(item: _Type, value: Any) -> list[object]:
    if not isinstance(value, list):
        raise TypeError
    return list(map(item.convert, value))


def _read_decimal(unit: Decimal, digits: Context, value: Any) -> Decimal:
    number = Decimal(str(value))
    rounded = number.quantize(unit, context=digits)
    if abs(rounded - number) > abs(number) * _TOLERANCE:
        raise ValueError
    return rounded


def _read_json(value: Any) -> str:
    """Some drivers parse a cell, and others return its text."""
    if type(value) is str:
        try:
            json.loads(value)
        except ValueError:
            return write_json(value)
        return value
    return write_json(value)


def _read_interval(value: str) -> timedelta:
    if (found := _INTERVAL.fullmatch(value)) is None:
        raise ValueError  # Months have no fixed length.
    days, sign, hours, minutes, seconds = found.groups()
    clock = timedelta(hours=int(hours), minutes=int(minutes), seconds=float(seconds))
    return timedelta(int(days or 0)) + (-clock if sign else clock)


def _or_infinity(read: Callable[[str], object], bits: int) -> Callable[[str], object]:
    """DuckDB stores `infinity` in Parquet as the largest number too."""
    ends = {"infinity": 2 ** (bits - 1) - 1, "-infinity": 1 - 2 ** (bits - 1)}
    return lambda value: ends.get(value) or read(value)


_NAMED = {
    "text": _Type(pyarrow.string(), str),
    "json": _Type(pyarrow.string(), _read_json),
    "boolean": _Type(pyarrow.bool_(), {0: False, 1: True}.__getitem__),
    "integer": _Type(pyarrow.int64(), restore),
    "unsigned": _Type(pyarrow.uint64(), int),
    "float": _Type(pyarrow.float64(), float),
    "bytes": _Type(pyarrow.binary(), restore),
    "date": _Type(pyarrow.date32(), _or_infinity(date.fromisoformat, 32)),
    "time": _Type(pyarrow.time64("us"), time.fromisoformat),
    "timestamp": _Type(pyarrow.timestamp("us"), _or_infinity(datetime.fromisoformat, 64)),
    "instant": _Type(pyarrow.timestamp("us", "UTC"), _or_infinity(datetime.fromisoformat, 64)),
    "interval": _Type(pyarrow.duration("us"), _read_interval),
}
