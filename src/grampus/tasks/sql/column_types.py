"""Finds the declared types of a query's columns, from what its driver says."""

from __future__ import annotations

import datetime
import re
from collections.abc import Sequence
from decimal import Decimal
from typing import Any

from grampus.domain.scalars.column_types import ColumnType, decimal_type
from grampus.tasks.sql.reader import MYSQL
from grampus.tasks.values.encoding import is_json

#: For each type, the OIDs of PostgreSQL, each with that of its array.
_POSTGRESQL = {
    "text": {19: 1003, 25: 1009, 1042: 1014, 1043: 1015, 2950: 2951},
    "json": {114: 199, 3802: 3807},
    "boolean": {16: 1000},
    "integer": {20: 1016, 21: 1005, 23: 1007, 26: 1028},
    "float": {700: 1021, 701: 1022},
    "decimal": {1700: 1231},
    "bytes": {17: 1001},
    "date": {1082: 1182},
    "time": {1083: 1183},
    "timestamp": {1114: 1115},
    "instant": {1184: 1185},
    "interval": {1186: 1187},
}
#: The field types of MySQL. Its TIME can be negative, or longer than a day.
_MYSQL = {
    "integer": (1, 2, 3, 8, 9, 13),
    "float": (4, 5),
    "decimal": (0, 246),
    "date": (10, 14),
    "timestamp": (7, 12),
    "interval": (11,),
    "json": (245,),
}
_BIGINT, _BIT, _STRINGS = 8, 16, (15, 249, 250, 251, 252, 253, 254, 255)
_UNSIGNED_FLAG, _BINARY_CHARSET = 32, 63
#: The names of DuckDB's types, and of the classes that pyodbc gives.
_NAMES = {
    "json": ("json", "map"),
    "text": ("varchar", "uuid", "enum", "str"),
    "boolean": ("boolean", "bool"),
    "integer": (
        "tinyint",
        "smallint",
        "integer",
        "bigint",
        "int",
        "utinyint",
        "usmallint",
        "uinteger",
    ),
    "unsigned": ("ubigint",),
    "float": ("float", "double"),
    "decimal": ("decimal",),
    "decimal(38,0)": ("hugeint", "uhugeint"),
    "bytes": ("blob", "bytes", "bytearray"),
    "date": ("date",),
    "time": ("time",),
    "timestamp": ("timestamp", "datetime", "timestamp_s", "timestamp_ms", "timestamp_ns"),
    "instant": ("timestamp with time zone",),
    "interval": ("interval",),
}
#: A value in JSON shows these types by itself.
_SHOWN_BY = {str: "text", bool: "boolean", int: "integer", float: "float"}


def declared_types(cursor: Any, dialect: str) -> list[ColumnType | None]:
    """Returns None for a column whose type the driver doesn't tell."""
    columns = cursor.description
    if dialect == "postgresql":
        return list(map(_of_postgresql, columns))
    if dialect in MYSQL:
        # Only PyMySQL's own result tells bytes from text, and signed numbers from unsigned ones.
        fields = getattr(getattr(cursor, "_result", None), "fields", None) or [None] * len(columns)
        return list(map(_of_mysql, columns, fields))
    return [_named(column[1], *column[4:6]) for column in columns]


def find_types(
    names: Sequence[str], rows: Sequence[Sequence[Any]], declared: Sequence[ColumnType | None]
) -> dict[str, ColumnType]:
    """Returns the types that the rows as JSON don't show. `rows` are the driver's."""
    types: dict[str, ColumnType] = {}
    for at, (name, kind) in enumerate(zip(names, declared, strict=True)):
        values = [row[at] for row in rows if row[at] is not None]
        if not values:
            types[name] = kind or "text"
            continue
        if kind in (None, "timestamp"):  # Some drivers have one name with and without a zone.
            found = set(map(_type_of, values))
            kind = (found.pop() if len(found) == 1 else None) or kind
        if kind and not (all(_SHOWN_BY.get(type(x)) == kind for x in values) and is_json(values)):
            types[name] = kind
    return types


def _type_of(value: object) -> str | None:
    match value:
        case datetime.datetime():
            return "timestamp" if value.tzinfo is None else "instant"
        case datetime.date():
            return "date"
        case datetime.time(tzinfo=None):  # Parquet has no type for a time of day with a zone.
            return "time"
        case datetime.timedelta():
            return "interval"
        case Decimal():
            return "decimal"
        case float():
            return "float"
    return None


def _of_postgresql(column: Any) -> ColumnType | None:
    for name, oids in _POSTGRESQL.items():
        if column[1] in oids or column[1] in oids.values():
            kind = decimal_type(column[4], column[5]) if name == "decimal" else name
            return kind if column[1] in oids else [kind]
    return None


def _of_mysql(column: Sequence[Any], field: Any) -> ColumnType | None:
    code, length, scale = column[1], column[4], column[5]
    kind = next((name for name, codes in _MYSQL.items() if code in codes), None)
    if field is None:
        return decimal_type(length, scale) if kind == "decimal" else kind
    is_unsigned = bool(field.flags & _UNSIGNED_FLAG)
    if kind == "decimal":  # The length counts the point and the sign.
        return decimal_type(length - (scale > 0) - (not is_unsigned), scale)
    if (code == _BIGINT and is_unsigned) or (code == _BIT and length == 64):
        return "unsigned"
    if code in _STRINGS and field.charsetnr == _BINARY_CHARSET:
        return "bytes"
    return "integer" if code == _BIT else kind


def _named(code: Any, precision: int | None = None, scale: int | None = None) -> ColumnType | None:
    """`code` is a class, a name, or a type of DuckDB."""
    if (nested := getattr(code, "id", None)) in ("list", "array"):
        item = _named(code.children[0][1])
        return item and [item]
    if nested == "struct":
        fields = {name: kind for name, each in code.children if (kind := _named(each))}
        return fields if len(fields) == len(code.children) and "" not in fields else None
    name = (code.__name__ if isinstance(code, type) else str(code)).lower()
    if digits := re.fullmatch(r"decimal\((\d+), ?(\d+)\)", name):
        return decimal_type(int(digits[1]), int(digits[2]))
    kind = next((kind for kind, names in _NAMES.items() if name.partition("(")[0] in names), None)
    return decimal_type(precision, scale) if kind == "decimal" else kind
