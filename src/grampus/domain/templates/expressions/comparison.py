"""Comparisons in templates: a date, a path or an enum member is equal to a text with its value.

In Python the date 2026-01-31 differs from the text `2026-01-31`, and Color.RED from `red`. The
author of a template does not see which of them a task or param returns, and would get the wrong
branch.
"""

from __future__ import annotations

import datetime
import json
import operator
import re
from collections.abc import Callable, Iterator
from contextlib import contextmanager, suppress
from contextvars import ContextVar
from decimal import Decimal
from enum import Enum
from typing import Any

from jinja2 import Undefined

from grampus.domain.scalars.database_values import TYPES, NumberText, without_types
from grampus.domain.templates.references import TemplateError
from grampus.domain.templates.value_text import to_plain

_PLAIN = frozenset({str, int, float, bool, type(None), list, dict, tuple})
_DATE = re.compile(r"\d{4}-\d\d-\d\d")


def without_enum(value: Any) -> Any:
    """Returns the value of an enum member; any other value unchanged."""
    return value.value if isinstance(value, Enum) else value


#: True while comparisons of texts with numbers are errors.
_STRICT: ContextVar[bool] = ContextVar("grampus_strict_types", default=False)


@contextmanager
def strict_types() -> Iterator[None]:
    """Makes comparisons of a text with a number, true or false raise an error. A shell task that
    writes `rows=0` returns the text "0", so `rows == 0` would be false without any message."""
    token = _STRICT.set(True)
    try:
        yield
    finally:
        _STRICT.reset(token)


def _check_types(left: Any, right: Any) -> None:
    for text, value in ((left, right), (right, left)):
        if isinstance(text, str) and isinstance(value, int | float):
            convert = "float" if isinstance(value, float) else "int"
            advice = (
                "true or false: compare it with a string"
                if isinstance(value, bool)
                else (f"a number: write | {convert}")
            )
            if type(value) is int and _DATE.match(text):  # 2026-12-20 is a subtraction.
                advice = "a number: write a date in quotes, as in '2026-12-20'"
            raise TemplateError(f"the text {json.dumps(text)[:60]} is compared with {advice}")


def _from_database(value: Any, other: Any) -> Any:
    """Returns the decimal of a database as a number if `other` is one, and else as plain text."""
    if type(value) is NumberText and type(other) in (int, float, Decimal, NumberText):
        number = Decimal(value)
        return number if number.is_finite() else float(number)
    return without_types(value) if type(value) in TYPES else value


def comparable(left: Any, right: Any) -> tuple[Any, Any]:
    left, right = _from_database(left, right), _from_database(right, left)
    if type(left) in _PLAIN and type(right) in _PLAIN:
        if type(left) is not type(right) and _STRICT.get():
            _check_types(left, right)
        return left, right
    if isinstance(left, Undefined) or isinstance(right, Undefined):
        return left, right
    if isinstance(left, Enum) and isinstance(right, Enum):
        return left, right
    left, right = without_enum(left), without_enum(right)
    if isinstance(left, str) and not isinstance(right, str):
        return _with_text(left, right)
    if isinstance(right, str) and not isinstance(left, str):
        text, value = _with_text(right, left)
        return value, text
    return _as_decimal(left, right), _as_decimal(right, left)


def _as_decimal(value: Any, other: Any) -> Any:
    """Returns a float as a decimal with the same digits if `other` is a decimal, so that 1.1 equals
    1.10."""
    return Decimal(repr(value)) if type(value) is float and isinstance(other, Decimal) else value


def _with_text(text: str, value: Any) -> tuple[Any, Any]:
    """Converts both values to times of the type of `value`, or both to text, if that is
    possible."""
    with suppress(ValueError, TypeError):
        if isinstance(value, datetime.date | datetime.time):
            return type(value).fromisoformat(text), value
        written = to_plain(value)
        if isinstance(written, str):
            return text, written
    return text, value


def _compare(function: Callable[[Any, Any], Any]) -> Callable[[Any, Any], Any]:
    return lambda left, right: function(*comparable(left, right))


def _contains(item: Any, values: Any) -> Any:
    if item in values:
        return True
    if not isinstance(values, list | tuple | dict):
        return False
    pairs = ((item, value, *comparable(item, value)) for value in values)
    return any(
        left == right
        for before, value, left, right in pairs
        if left is not before or right is not value
    )


#: The tests by all their names in Jinja. `in` and the comparison signs are also used for operators.
TESTS: dict[str, Callable[[Any, Any], Any]] = {
    "in": _contains,
    **dict.fromkeys(("==", "eq", "equalto"), _compare(operator.eq)),
    **dict.fromkeys(("!=", "ne"), _compare(operator.ne)),
    **dict.fromkeys((">", "gt", "greaterthan"), _compare(operator.gt)),
    **dict.fromkeys((">=", "ge"), _compare(operator.ge)),
    **dict.fromkeys(("<", "lt", "lessthan"), _compare(operator.lt)),
    **dict.fromkeys(("<=", "le"), _compare(operator.le)),
}
