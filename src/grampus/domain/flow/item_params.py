"""Describes the pickled elements of a `map` as JSON, for the tables that compare trials.

No server unpickles, so this happens while the elements are still values from an outline.
"""

from __future__ import annotations

import math
from collections.abc import Sequence
from typing import Any

import msgspec

from grampus.domain.flow.outline import Opaque

#: A longer list, dict or text is data rather than a param, and only its length is kept.
MAX_PARTS, MAX_TEXT = 500, 2_000
MAX_BYTES, _MAX_DEPTH = 16 * 1024, 10
#: About how many bytes describe one list. This also limits the time.
MAX_TOTAL = 2 * 1024 * 1024
_PER_VALUE = 10


def describe_items(items: Sequence[Any]) -> list[Any]:
    """Returns the descriptions of as many elements as fit, with None for one that is too large."""
    describer, found = _Describer(), []
    for item in items:
        plain = describer.plain(item, 0)
        if describer.room < 0:
            break
        fields = plain if isinstance(plain, dict) else {"item": plain}
        found.append(fields if len(msgspec.json.encode(fields)) <= MAX_BYTES else None)
    return found


class _Describer:
    def __init__(self) -> None:
        self.room = MAX_TOTAL

    def plain(self, value: Any, depth: int) -> Any:
        self.room -= _PER_VALUE
        if value is None or self.room < 0:
            return None
        match value:
            case Opaque():
                return f"<{value.kind_of_value}>"
            case bool():
                return value
            case int():
                return int(value)
            case float() if math.isfinite(value):
                return float(value)
            case list() | tuple() | dict() if len(value) > MAX_PARTS or depth == _MAX_DEPTH:
                return f"<{len(value):,} values>"
            case dict():
                inner = depth + 1
                return {str(self.plain(k, inner)): self.plain(v, inner) for k, v in value.items()}
            case tuple() if hasattr(value, "_asdict"):
                return self.plain(value._asdict(), depth)
            case list() | tuple():
                return [self.plain(each, depth + 1) for each in value]
        text = value if isinstance(value, str) else str(value)
        if len(text) > MAX_TEXT:
            return f"<{len(text):,} characters>"
        self.room -= len(text)
        return text.encode(errors="replace").decode()
