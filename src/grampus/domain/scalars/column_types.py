"""The declared types of a query's columns, where its rows as JSON don't show them.

JSON has no dates or decimals, and a result without rows has no columns at all. So a `sql` task
spells out these types in the white space before the last bracket of its output. Every JSON parser
skips them, and they stay with the result wherever it is copied. Only the export of a table reads
them.
"""

from __future__ import annotations

import json
from collections.abc import Iterable
from typing import Any, TypeAlias

#: A name, `[type]` for an array, or the types of a struct's fields. The names are `text`, `json`,
#: `boolean`, `integer`, `unsigned`, `float`, `bytes`, `date`, `time`, `timestamp`, `instant`,
#: `interval`, and `decimal` or `decimal(PRECISION,SCALE)`.
ColumnType: TypeAlias = "str | list[ColumnType] | dict[str, ColumnType]"
#: The most digits that a decimal can have in Arrow.
_MAX_PRECISION = 76
#: Two tabs never meet, so the marks of `database_values` can't occur.
_ONE, _ZERO = "\t ", " "


class Rows(list[dict[str, Any]]):
    """The rows of a query, with the types of some columns."""

    def __init__(self, rows: Iterable[dict[str, Any]], types: dict[str, ColumnType]) -> None:
        super().__init__(rows)
        self.types = types


def decimal_type(precision: int | None, scale: int | None) -> str:
    """Drivers report None or a huge number where nothing is declared."""
    if precision and scale is not None and 0 <= scale <= precision <= _MAX_PRECISION:
        return f"decimal({precision},{scale})"
    return "decimal"


def add_types(data: bytes, types: dict[str, ColumnType]) -> bytes:
    """Adds the types to the JSON of a list of rows. They are pairs, which a worker of 0.8 ignores.
    It would fail on an object with a type that it doesn't know."""
    number = int.from_bytes(json.dumps(list(types.items()), separators=(",", ":")).encode())
    blanks = f"{number:b}".replace("0", _ZERO).replace("1", _ONE)
    return data[:-1] + blanks.encode() + b"]"


def read_types(data: bytes) -> dict[str, ColumnType]:
    """Returns what `add_types` has added to any JSON, or no types."""
    inner = data.removesuffix(b"]")
    blanks = inner[len(inner.rstrip(b" \t")) :].decode()
    try:
        number = int(blanks.replace(_ONE, "1").replace(_ZERO, "0"), 2)
        return dict(json.loads(number.to_bytes((number.bit_length() + 7) // 8)))
    except (ValueError, TypeError):
        return {}
