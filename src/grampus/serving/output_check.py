"""Finds outputs that are empty or not finite, so that gateways can count them."""

from __future__ import annotations

import json
import math
from functools import lru_cache
from typing import Any

import numpy as np

from grampus.domain.answer_quality import BLANK_LINES, OUTPUT_LINES, Quality, write_filled
from grampus.serving.waiting import Result
from grampus.tasks.models.tensors import Array

#: Up to this many values, Python is quicker than a call of numpy.
_FEW_VALUES = 32
#: Longer JSON is parsed only if it has one of these.
_SHORT_BYTES, _SUSPICIOUS = 16 << 10, (b"null", b"NaN", b"Infinity", b'""', b"[]", b"{}")
_write_filled = lru_cache(maxsize=16)(write_filled)


def describe_output(result: Result | bytes) -> bytes:
    """Returns the header lines for a result or its JSON."""
    if not isinstance(result, bytes):
        return describe_numbers(result) or _describe_values(
            {name: 0 if _is_finite(each) else each.tolist() for name, each in result.items()}
        )
    if len(result) > _SHORT_BYTES and not any(each in result for each in _SUSPICIOUS):
        return b""
    return _describe_values(json.loads(result))


def describe_numbers(result: Result) -> bytes:
    """Returns b"" unless all values are finite numbers. Then the lines hold for each row too."""
    return _write_filled(tuple(result)) if result and all(map(_is_finite, result.values())) else b""


def _is_finite(array: Array) -> bool:
    kind, size = array.dtype.kind, array.size
    if kind != "f" or not size:
        return size > 0 and kind in "iub"
    if size > _FEW_VALUES:
        return bool(np.isfinite(array).all())
    return all(map(math.isfinite, array.ravel().tolist()))


def _describe_values(values: Any) -> bytes:
    has_empty = has_content = False
    names: set[object] = set()
    blank: set[object] = set()
    pending: list[tuple[object, Any]] = [("", [values])]
    while pending:
        name, items = pending.pop()
        for value in items:
            if value is None:
                blank.add(name)
            elif isinstance(value, float) and not math.isfinite(value):
                return OUTPUT_LINES[Quality.NON_FINITE]
            elif isinstance(value, str | bytes | list | dict) and not value:
                has_empty = True
                blank.add(name)
            elif isinstance(value, list):
                pending.append((name, value))
            elif isinstance(value, dict):
                names.update(value)
                pending += [(key, (each,)) for key, each in value.items()]
            else:
                has_content = True
    if not has_content:
        # NaN becomes null in JSON.
        return BLANK_LINES if has_empty else OUTPUT_LINES[Quality.NON_FINITE]
    return (OUTPUT_LINES[Quality.EMPTY] if blank else b"") + write_filled(names - blank)
