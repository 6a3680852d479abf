"""Gives the rows of a `sql` task the types that they had in the database."""

from __future__ import annotations

import base64
from collections.abc import Callable
from datetime import date, datetime, time
from decimal import Decimal
from typing import Any

from grampus.domain.scalars.column_types import ColumnType, Rows
from grampus.domain.scalars.database_values import BytesText, NumberText, has_types

_READERS: dict[ColumnType, Callable[[str], object]] = {
    "date": date.fromisoformat,
    "time": time.fromisoformat,
    "timestamp": datetime.fromisoformat,
    "instant": datetime.fromisoformat,
}


def with_own_types(value: Any) -> Any:
    """Any other result stays as it is."""
    if isinstance(value, Rows):
        return Rows(_restore_times(_restore(value), value.types), value.types)
    return _restore(value) if has_types(value) else value


def empty_column(kind: ColumnType, length: int) -> Any:
    """Returns an Arrow array in which every value is missing."""
    import pyarrow

    types = {
        "text": pyarrow.string(),
        "boolean": pyarrow.bool_(),
        "integer": pyarrow.int64(),
        "float": pyarrow.float64(),
        "decimal": pyarrow.decimal128(38, 9),
        "bytes": pyarrow.binary(),
        "date": pyarrow.date32(),
        "time": pyarrow.time64("us"),
        "timestamp": pyarrow.timestamp("us"),
        "instant": pyarrow.timestamp("us", "UTC"),
    }
    return pyarrow.nulls(length, types[kind])


def _restore_times(
    rows: list[dict[str, Any]], types: dict[str, ColumnType]
) -> list[dict[str, Any]]:
    for name, kind in types.items():
        for row in rows:
            if row[name] is not None:
                row[name] = _READERS[kind](row[name])
    return rows


def _restore(value: Any) -> Any:
    match value:
        case BytesText():
            return base64.b64decode(value)
        case NumberText():
            number = Decimal(value)
            return number if number.is_finite() else float(number)
        case str():
            return str(value)
        case float():
            return float(value)
        case dict():
            return {name: _restore(each) for name, each in value.items()}
        case list():
            return [_restore(each) for each in value]
    return value
