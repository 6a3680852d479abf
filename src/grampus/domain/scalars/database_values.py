"""Values of a database whose type JSON lacks, and the marks that carry that type between tasks.

The output of a `sql` task is ordinary JSON, with bytes in base64 and decimals as text. Each such
value stands between two runs of tabs and spaces that name its type. Every JSON parser skips them,
so clients, Python tasks and older workers read plain values. They can't be part of a string,
because JSON escapes tabs there.
"""

from __future__ import annotations

import json
import re
from typing import Any

import msgspec


class BytesText(str):
    """Bytes, in base64."""

    __slots__ = ()


class NumberText(str):
    """A number that JSON can't hold exactly: a decimal, a huge integer, NaN or infinity."""

    __slots__ = ()


class JsonString(str):
    """The value of a JSON column, if that is a string."""

    __slots__ = ()


class JsonArray(list[Any]):
    """The value of a JSON column, if that is an array."""


class JsonDecimal(float):
    """A number in a JSON column, with the digits that a float would lose."""

    def __init__(self, digits: str) -> None:
        self.digits = digits


#: Stored outputs refer to these by position, so add new ones at the end.
TYPES: tuple[type, ...] = (BytesText, NumberText, JsonString, JsonArray, JsonDecimal)
#: JSON with marks is at most this many times as large as without them.
MAX_GROWTH = 8
_JSON_TYPES = frozenset({str, int, float, bool, type(None), list, dict})
_MAX_DEPTH = 100
_MARK = "\t \t\t  \t"
_OPENINGS = {kind: f"{_MARK}{' ' * number}\t" for number, kind in enumerate(TYPES, 1)}
_CLOSING = f"{_MARK}\t"
_TAGS = {f"\0{kind.__name__}": kind for kind in TYPES}
_DIGITS = re.compile(f"({_OPENINGS[JsonDecimal]})([-+.0-9eE]+)".encode())
#: Parsers trim the space around a whole value, such as an element of `map`. If that is bytes, its
#: mark is a needless escape of the first character.
_LONE_BYTES = re.compile(rb'"\\u00(?:2[bf]|3[0-9]|[4-7][0-9a-f])[A-Za-z0-9+/=]+"')
_encode = json.JSONEncoder(ensure_ascii=False, separators=(",", ":")).encode


def encode_marked(value: Any) -> bytes:
    """Returns a value as JSON with marks."""
    if type(value) is BytesText and value:
        return f'"\\u{ord(value[0]):04x}{value[1:]}"'.encode()
    return _marked(value).encode()


def _marked(value: Any) -> str:
    if isinstance(value, dict):
        fields = [f"{_encode(str(key))}:{_marked(item)}" for key, item in value.items()]
        text = f"{{{','.join(fields)}}}"
    elif isinstance(value, list | tuple):
        text = f"[{','.join(map(_marked, value))}]"
    elif isinstance(value, str):
        text = _encode(value)
    elif isinstance(value, JsonDecimal):
        text = value.digits
    else:
        text = msgspec.json.encode(value).decode()
    opening = _OPENINGS.get(type(value))
    return text if opening is None else f"{opening}{text}{_CLOSING}"


def has_marks(data: bytes) -> bool:
    return _CLOSING.encode() in data


def decode_marked(data: bytes) -> Any:
    """Returns the value of any JSON, with the types that its marks name."""
    if _LONE_BYTES.fullmatch(data):
        return BytesText(json.loads(data))
    if has_marks(data):
        return json.loads(marks_to_tags(data), object_hook=_read_tag)
    return json.loads(data)


def marks_to_tags(data: bytes) -> bytes:
    """Wraps each marked value in an object that names its type, and so survives any parser."""
    data = _DIGITS.sub(rb'\1"\2"', data)
    for tag, kind in _TAGS.items():
        data = data.replace(_OPENINGS[kind].encode(), f"{{{_encode(tag)}:".encode())
    return data.replace(_CLOSING.encode(), b"}")


def read_tags(value: Any) -> Any:
    """Restores the types in the parsed result of `marks_to_tags`."""
    return json.loads(_encode(value), object_hook=_read_tag)


def _read_tag(fields: dict[str, Any]) -> Any:
    if len(fields) == 1:
        [(tag, value)] = fields.items()
        if tag in _TAGS:
            return _TAGS[tag](value)
    return fields


def without_types(value: Any) -> Any:
    """Returns a copy of a JSON value with plain strings and lists."""
    return json.loads(_encode(value))


def size_without_marks(data: bytes) -> int:
    marks = (*_OPENINGS.values(), _CLOSING) if has_marks(data) else ()
    return len(data) - sum(data.count(mark.encode()) * len(mark) for mark in marks)


def has_types(value: Any) -> bool:
    """Returns True if a value contains one of `TYPES`, and otherwise only the types of JSON."""
    todo, found = [(value, 0)], False
    while todo:
        item, depth = todo.pop()
        kind = type(item)
        if depth > _MAX_DEPTH or (kind not in _JSON_TYPES and kind not in TYPES):
            return False
        found = found or kind in TYPES
        if isinstance(item, dict | list):
            parts = item.values() if isinstance(item, dict) else item
            todo.extend((part, depth + 1) for part in parts)
    return found


def plain_rows(value: Any) -> Any:
    """Returns the rows of a `sql` task, or a part of them, as the user's code gets them. Any other
    value is unchanged."""
    return without_types(value) if has_types(value) else value
