"""Restores the values of a `sql` task's rows that JSON has as text."""

from __future__ import annotations

import base64
from decimal import Decimal
from typing import Any

from grampus.domain.scalars.database_values import BytesText, NumberText


def restore(value: Any) -> Any:
    """Returns a value with bytes and numbers in place of their marked texts."""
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
            return {name: restore(each) for name, each in value.items()}
        case list():
            return [restore(each) for each in value]
    return value


def for_csv(value: Any, kind: object) -> Any:
    """NaN is a value in a database, so it must not become an empty cell."""
    if isinstance(value, NumberText) and value.lower() == "nan":
        return "NaN"
    if kind in ("timestamp", "instant") and isinstance(value, str) and value[10:11] == "T":
        return f"{value[:10]} {value[11:]}"
    return restore(value)
