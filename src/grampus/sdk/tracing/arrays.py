"""Decides how the arrays and NumPy scalars that a workflow function creates reach its tasks."""

from __future__ import annotations

import sys
from typing import Any

#: These scalars travel as Python's own number, bool or string, which is equal.
_LIKE_PYTHON = frozenset({"float64", "int64", "bool", "bool_", "str_"})


def is_array(value: object) -> bool:
    """Returns True for an array, series, tensor or scalar whose JSON form behaves differently."""
    kind = type(value)  # A placeholder has any attribute, so only its class can tell.
    if not (hasattr(kind, "dtype") and hasattr(kind, "shape")):
        return False
    return not (kind.__module__ == "numpy" and kind.__name__ in _LIKE_PYTHON)


def can_be_rebuilt(array: Any) -> bool:
    """Returns True if `numpy.array` restores it from `items_of` and its dtype."""
    numpy = sys.modules.get("numpy")
    if numpy is None or not (type(array) is numpy.ndarray or isinstance(array, numpy.generic)):
        return False
    is_number = array.dtype.kind in "biufMm" and array.dtype.itemsize <= 8
    return (is_number or array.dtype.kind == "U") and 0 not in array.shape[:-1]


def items_of(array: Any) -> Any:
    """Returns nested lists. Times become numbers, because Python has no nanoseconds."""
    return (array.astype("int64") if array.dtype.kind in "Mm" else array).tolist()


def describe_array(user: str, array: Any) -> str:
    kind = type(array).__name__
    advice = "Create it in a task to keep its type, or convert it yourself with .tolist()"
    return f"{user} would get this {kind} as plain JSON. {advice}"
