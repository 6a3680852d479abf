"""Finds the declared types of a query's columns in SQLite, whose driver reports none.

A view of the query has them, except for expressions. SQLite doesn't enforce a type, so one only
counts if the values fit it.
"""

from __future__ import annotations

import datetime
import re
import sqlite3
from collections.abc import Sequence
from typing import Any

from grampus.domain.scalars.column_types import ColumnType, decimal_type
from grampus.tasks.sql.statements import Statement

#: The first that matches counts, as in SQLite's own rules.
_TYPES = {
    "INT": "integer",
    "CHAR|CLOB|TEXT": "text",
    "BLOB": "bytes",
    "BOOL": "boolean",
    "DATETIME|TIMESTAMP": "timestamp",
    "DATE": "date",
    "REAL|FLOA|DOUB|NUM|DEC|MONEY": "float",
}
_DECIMAL = re.compile(r"(?:DEC|NUM)\w*\s*\(\s*(\d+)\s*(?:,\s*(\d+)\s*)?\)")
_CLASSES = {"integer": (int,), "text": (str,), "bytes": (bytes,)}


def sqlite_types(
    connection: Any, query: Statement, rows: Sequence[Sequence[Any]], width: int
) -> list[ColumnType | None]:
    """`connection` is the driver's. It keeps a temporary view, so call this only once."""
    text = "".join("NULL" if kind == "param" else text for kind, text in query.pieces)
    text = re.sub(r"\bIN\s+NULL\b", "IN ()", text, flags=re.IGNORECASE)
    try:
        connection.execute(f"CREATE TEMP VIEW grampus_result AS {text}")
        columns = connection.execute("PRAGMA temp.table_info(grampus_result)").fetchall()
    except sqlite3.Error:  # It is no SELECT.
        columns = []
    if len(columns) != width:
        return [None] * width
    kinds = [_declared(column[2].upper()) for column in columns]
    return [
        kind if kind and all(row[at] is None or _fits(row[at], kind) for row in rows) else None
        for at, kind in enumerate(kinds)
    ]


def _declared(name: str) -> str | None:
    if digits := _DECIMAL.fullmatch(name):
        return decimal_type(int(digits[1]), int(digits[2] or 0))
    return next((kind for words, kind in _TYPES.items() if re.search(words, name)), None)


def _fits(value: Any, kind: str) -> bool:
    try:
        match kind:
            case "boolean":
                return value in (0, 1)
            case "date":
                return bool(datetime.date.fromisoformat(value))
            case "timestamp":
                return datetime.datetime.fromisoformat(value).tzinfo is None
    except (TypeError, ValueError):
        return False
    return type(value) in _CLASSES.get(kind, (int, float))
