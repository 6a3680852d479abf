"""Finds the types of a query's columns that its rows as JSON don't show."""

from __future__ import annotations

import datetime
from collections.abc import Sequence
from typing import Any

from grampus.domain.scalars.column_types import ColumnType
from grampus.tasks.sql.reader import MYSQL

#: For each type, the OIDs of PostgreSQL and the field types of MySQL.
_POSTGRESQL: dict[ColumnType, tuple[int, ...]] = {
    "boolean": (16,),
    "integer": (20, 21, 23),
    "float": (700, 701),
    "decimal": (1700,),
    "bytes": (17,),
    "date": (1082,),
    "time": (1083,),
    "timestamp": (1114,),
    "instant": (1184,),
}
_MYSQL: dict[ColumnType, tuple[int, ...]] = {
    "integer": (1, 2, 3, 8, 9, 13),
    "float": (4, 5),
    "decimal": (0, 246),
    "date": (10, 14),
    "timestamp": (7, 12),
}
#: The names of DuckDB's types, and of the classes that pyodbc gives.
_NAMES: dict[ColumnType, tuple[str, ...]] = {
    "boolean": ("boolean", "bool"),
    "integer": ("tinyint", "smallint", "integer", "bigint", "int"),
    "float": ("float", "double"),
    "decimal": ("decimal", "hugeint"),
    "bytes": ("blob", "bytes", "bytearray"),
    "date": ("date",),
    "time": ("time",),
    "timestamp": ("timestamp", "datetime"),
    "instant": ("timestamp with time zone",),
}


def find_types(
    names: Sequence[str], rows: Sequence[Sequence[Any]], description: Sequence[Any], dialect: str
) -> dict[str, ColumnType]:
    """Returns the types of the columns of dates and times, and of those without any value. `rows`
    and `description` are the driver's."""
    types: dict[str, ColumnType] = {}
    for at, name in enumerate(names):
        values = (row[at] for row in rows if row[at] is not None)
        if (first := next(values, None)) is None:
            types[name] = _declared_type(description[at][1], dialect)
        # A date such as `infinity` arrives as text, and then its whole column stays text.
        elif (kind := _time_type(first)) and all(_time_type(each) == kind for each in values):
            types[name] = kind
    return types


def _time_type(value: object) -> ColumnType | None:
    match value:
        case datetime.datetime():
            return "timestamp" if value.tzinfo is None else "instant"
        case datetime.date():
            return "date"
        case datetime.time(tzinfo=None):  # Parquet has no type for a time of day with a zone.
            return "time"
    return None


def _declared_type(code: object, dialect: str) -> ColumnType:
    """A column counts as text if its driver doesn't say more."""
    if isinstance(code, int):
        numbers = _MYSQL if dialect in MYSQL else _POSTGRESQL if dialect == "postgresql" else {}
        return next((kind for kind, codes in numbers.items() if code in codes), "text")
    name = (code.__name__ if isinstance(code, type) else str(code)).lower().partition("(")[0]
    return next((kind for kind, names in _NAMES.items() if name in names), "text")
