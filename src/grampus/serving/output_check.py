"""Finds outputs that are empty or not finite, so that gateways can count them."""

from __future__ import annotations

import json
import math
from typing import Any

import numpy as np

from grampus.domain.answer_quality import OUTPUT_LINES, Quality
from grampus.serving.waiting import Result

#: Up to this many values, Python is quicker than a call of numpy.
_FEW_VALUES = 32
#: JSON without any of these needn't be parsed.
_SUSPICIOUS = (b"null", b"NaN", b"Infinity", b'""', b"[]", b"{}")


def describe_output(result: Result | bytes) -> bytes:
    """Returns the header line for a result or its JSON, or b"" if the result is fine."""
    quality = _rate_json(result) if isinstance(result, bytes) else _rate_arrays(result)
    return OUTPUT_LINES[quality] if quality else b""


def _rate_arrays(result: Result) -> Quality:
    others: list[Any] = []
    has_numbers = False
    for array in result.values():
        kind, size = array.dtype.kind, array.size
        if kind == "f" and size > _FEW_VALUES:
            if not np.isfinite(array).all():
                return Quality.NON_FINITE
        elif kind == "f" and not all(map(math.isfinite, array.ravel().tolist())):
            return Quality.NON_FINITE
        if size and kind in "fiub":
            has_numbers = True
        else:
            others.append(array.tolist())
    return _rate_values(others, has_numbers) if others or not has_numbers else Quality.GOOD


def _rate_json(body: bytes) -> Quality:
    if not any(each in body for each in _SUSPICIOUS):
        return Quality.GOOD
    return _rate_values(json.loads(body), has_content=False)


def _rate_values(values: Any, has_content: bool) -> Quality:
    has_null = has_empty = False
    pending = [values]
    while pending:
        value = pending.pop()
        if value is None:
            has_null = True
        elif isinstance(value, float) and not math.isfinite(value):
            return Quality.NON_FINITE
        elif isinstance(value, str | bytes | list | dict) and not value:
            has_empty = True
        elif isinstance(value, list):
            pending += value
        elif isinstance(value, dict):
            pending += value.values()
        else:
            has_content = True
    if has_null and not (has_content or has_empty):
        return Quality.NON_FINITE  # NaN becomes null in JSON.
    return Quality.EMPTY if has_null or has_empty else Quality.GOOD
