"""The types of a query's columns, where its rows as JSON don't show them.

JSON has no dates, and a result without rows has no columns at all. So a `sql` task spells out these
types in the white space before the last bracket of its output. Every JSON parser skips them, and
they stay with the result wherever it is copied. Only the export of a table reads them.
"""

from __future__ import annotations

import json
from collections.abc import Iterable
from typing import Any, Literal

ColumnType = Literal[
    "text",
    "boolean",
    "integer",
    "float",
    "decimal",
    "bytes",
    "date",
    "time",
    "timestamp",
    "instant",
]
#: Two tabs never meet, so the marks of `database_values` can't occur.
_ONE, _ZERO = "\t ", " "


class Rows(list[dict[str, Any]]):
    """The rows of a query, with the types of some columns."""

    def __init__(self, rows: Iterable[dict[str, Any]], types: dict[str, ColumnType]) -> None:
        super().__init__(rows)
        self.types = types


def add_types(data: bytes, types: dict[str, ColumnType]) -> bytes:
    """Adds the types to the JSON of a list of rows."""
    number = int.from_bytes(json.dumps(types, separators=(",", ":")).encode())
    blanks = f"{number:b}".replace("0", _ZERO).replace("1", _ONE)
    return data[:-1] + blanks.encode() + b"]"


def read_types(data: bytes) -> dict[str, ColumnType]:
    """Returns what `add_types` has added to any JSON, or no types."""
    inner = data.removesuffix(b"]")
    blanks = inner[len(inner.rstrip(b" \t")) :].decode()
    try:
        number = int(blanks.replace(_ONE, "1").replace(_ZERO, "0"), 2)
        types = json.loads(number.to_bytes((number.bit_length() + 7) // 8))
    except ValueError:
        return {}
    return types if isinstance(types, dict) else {}
