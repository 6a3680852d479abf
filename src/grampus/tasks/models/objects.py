"""Converts Python objects among the inputs and outputs of a model to values that JSON has."""

from __future__ import annotations

import datetime
import math
from collections.abc import Iterable, Mapping
from typing import Any

import msgspec
import numpy as np
from numpy.typing import NDArray

#: Types that need no conversion, and that BYTES of the Open Inference Protocol stand for.
TEXTS = frozenset((str, bytes, type(None)))
#: Names of the types of pandas for missing values. pandas need not be installed.
_MISSING = ("NAType", "NaTType")


def object_array(values: Iterable[object]) -> NDArray[Any]:
    """Returns an array with one dimension, even if the values are lists."""
    return np.fromiter(values, np.object_)


def has_objects(array: NDArray[Any]) -> bool:
    """Returns True if the array has Python objects other than texts, bytes and None."""
    return array.dtype.kind == "O" and not {*map(type, array.flat)} <= TEXTS


def has_none(array: NDArray[Any]) -> bool:
    return array.dtype.kind == "O" and type(None) in map(type, array.flat)


def plain(value: Any) -> Any:
    """Returns a value that consists of numbers, texts, bytes, lists and dicts. Missing values
    become None, and times ISO 8601 texts. Raises TypeError."""
    if type(value) in TEXTS or type(value) in (int, bool):
        return value
    if isinstance(value, float):
        return None if value != value else float(value)
    if isinstance(value, Mapping):
        return {str(key): plain(each) for key, each in value.items()}
    if isinstance(value, list | tuple):
        return [*map(plain, value)]
    if type(value).__name__ in _MISSING:
        return None
    if isinstance(value, np.datetime64):
        rounded = value.astype("datetime64[us]")
        is_exact = rounded == value or np.isnat(value)
        return plain(rounded.item()) if is_exact else str(np.datetime_as_string(value))
    if isinstance(value, datetime.date | datetime.time):
        return value.isoformat()
    if isinstance(value, np.ndarray) and value.dtype.kind == "M":
        return [*map(plain, value)] if value.ndim else plain(value[()])
    if isinstance(value, np.ndarray | np.generic) and value.dtype.kind in "biufOUST":
        return plain(value.tolist())
    if hasattr(value, "model_dump"):  # A model of pydantic.
        return plain(value.model_dump())
    try:
        # Data classes, enums, sets, decimals and UUIDs.
        return msgspec.to_builtins(value, enc_hook=_by_own_text)
    except RecursionError as error:
        raise TypeError(str(error)) from None


def _by_own_text(value: object) -> object:
    if isinstance(value, np.ndarray | np.generic) and value.dtype.kind in "biufOUSTM":
        return plain(value)
    if type(value).__str__ is object.__str__ or isinstance(value, np.generic | complex):
        raise TypeError(f"a {type(value).__name__} can't be written as JSON")
    return str(value)


def simplest(objects: NDArray[Any]) -> NDArray[Any]:
    """Returns an array of objects as numbers or booleans if it has nothing else, and otherwise with
    plain values. Raises TypeError."""
    if not has_objects(objects):
        return objects
    values = [*map(plain, objects.flat)]
    types = {*map(type, values)}
    if types <= {int, float, bool}:
        found = np.array(values)
        if found.dtype.kind != "O":
            return found.reshape(objects.shape)
    elif types - {type(None)} == {float} or types == {int, float, type(None)}:
        return np.array(values, np.float64).reshape(objects.shape)
    return object_array(values).reshape(objects.shape)


def json_texts(array: NDArray[Any]) -> list[str]:
    """Returns the JSON of each value of an array with plain values."""
    return [msgspec.json.encode(each).decode() for each in array.flat]


def is_close(one: Any, other: Any, tolerance: float) -> bool:
    """Returns True if two answers differ only by rounding."""
    if isinstance(one, dict) and isinstance(other, dict):
        return is_close([*map(list, one.items())], [*map(list, other.items())], tolerance)
    if isinstance(one, list) and isinstance(other, list):
        pairs = zip(one, other, strict=False)
        return len(one) == len(other) and all(is_close(a, b, tolerance) for a, b in pairs)
    if isinstance(one, float) and isinstance(other, float):
        return math.isclose(one, other, rel_tol=tolerance, abs_tol=tolerance)
    return bool(one == other)
