"""Gives the rows of a `sql` task the types that they had in the database."""

from __future__ import annotations

import base64
from decimal import Decimal
from typing import Any

from grampus.domain.scalars.database_values import BytesText, NumberText, has_types


def with_own_types(value: Any) -> Any:
    """Any other result stays as it is."""
    return _restore(value) if has_types(value) else value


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
