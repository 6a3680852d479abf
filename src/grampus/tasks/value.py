"""Encodes the outputs of tasks as bytes, and decodes them.

A value is JSON if decoding gives back an equal value with the same types. Everything else is
pickled, also a tuple, which JSON would return as a list. Only the process of a task may decode
pickles.
"""

from __future__ import annotations

import io
import json
import math
import pickle
from typing import Any

from grampus.domain.run import Encoding
from grampus.domain.scalars.database_values import encode_marked, has_types
from grampus.tasks.failure import TaskFailure, class_names, one_line

_TO_JSON = json.JSONEncoder(ensure_ascii=False, separators=(",", ":")).encode

#: The field of the metadata of an executed notebook that contains its result.
NOTEBOOK_FIELD = "grampus"
#: Values that are nested deeper are pickled, because JSON parsers have limits of their own.
DEPTH_LIMIT = 100
#: Larger pickles get no outline, and servers do not read larger outputs for their expressions.
MAX_OUTLINED_BYTES = 64 * 1024 * 1024
_VIEWS: tuple[type[Any], ...] = (type({}.items()), type({}.keys()), type({}.values()))
#: The integers that msgspec can decode.
_INT_RANGE = range(-(2**63), 2**64)


class ExecutedNotebook:
    """The result of a notebook task: the bytes of the notebook, which contain the value."""

    def __init__(self, content: bytes) -> None:
        self.content = content


def encode(value: Any, outlined: bool = False) -> tuple[Encoding, bytes]:
    """Returns the encoding and the bytes of `value`. Raises TaskFailure if it is neither JSON nor
    can be pickled. `outlined`: a server evaluates expressions over it (`outline`)."""
    if value is None:
        return "json", b"null"
    if type(value) is ExecutedNotebook:
        return "notebook", value.content
    if isinstance(value, _VIEWS):
        value = list(value)  # They cannot be pickled.
    if is_json(value):
        return "json", _TO_JSON(value).encode()
    if has_types(value):
        return "json", encode_marked(value)
    try:
        pickled = pickle.dumps(value, protocol=5)
    except Exception as error:
        kind = type(value).__qualname__
        raise TaskFailure(
            f"the result, a {kind}, cannot be passed on: it is not a JSON value and cannot be "
            f"pickled ({one_line(error)}); return plain data, or keep a file with `files`"
        ) from error
    if not outlined or len(pickled) > MAX_OUTLINED_BYTES:
        return "pickle", pickled
    from grampus.tasks.outline import with_outline

    return "pickle", with_outline(pickled, value)


def decode(encoding: Encoding, data: bytes) -> Any:
    """Returns the value that `encode` has encoded.

    Unpickling runs code. Call this only in the process of a task, with outputs of its own workflow.
    Raises TaskFailure when the library is not installed that defines the class of the value.
    """
    if encoding == "json":
        return json.loads(data)
    if encoding == "notebook":
        return notebook_result(data)
    try:
        return pickle.loads(data)
    except ModuleNotFoundError as error:
        raise TaskFailure(
            f"a result that this task uses needs the module {error.name!r}, which is not installed "
            "here; let the task that made it return plain data, such as float(x)",
            class_names(error),
        ) from error


class _Stored:
    """An encoded value within a pickled list. It is decoded with the list."""

    def __init__(self, encoding: Encoding, data: bytes) -> None:
        self._stored = encoding, data

    def __reduce__(self) -> tuple[Any, ...]:
        encoding, data = self._stored
        return (json.loads if encoding == "json" else pickle.loads), (data,)


def encode_list(values: list[tuple[Encoding, bytes] | None]) -> tuple[Encoding, bytes]:
    """Encodes a list of values that are encoded already; None stands for None. Runs no code of
    users, so any process may call it."""
    if all(value is None or value[0] == "json" for value in values):
        return "json", b"[" + b",".join(value[1] if value else b"null" for value in values) + b"]"
    from grampus.domain.flow.outline import join_outline, split_outline

    stored, outlines = list[_Stored | None](), list[bytes | None]()
    for value in values:
        encoding, data = value or ("json", b"null")
        if encoding == "notebook":
            encoding, data = "json", _TO_JSON(notebook_result(data)).encode()
        data, outline = (data, b'{"json":%s}' % data) if encoding == "json" else split_outline(data)
        stored.append(value and _Stored(encoding, data))
        outlines.append(outline)
    pickled = pickle.dumps(stored, protocol=5)
    if None in outlines or len(pickled) > MAX_OUTLINED_BYTES:
        return "pickle", pickled
    return "pickle", join_outline(pickled, b"[%s]" % b",".join(filter(None, outlines)))


def readable_part(task: str, encoding: Encoding, data: bytes) -> bytes:
    """Returns the part of an output that servers can read, which is JSON: the value itself, or the
    outline of a pickle. Runs no code of users. Raises TaskFailure if there is no such part."""
    if encoding == "notebook":
        return _TO_JSON(notebook_result(data)).encode()
    if encoding == "json":
        return data
    from grampus.domain.flow.outline import split_outline

    outline = split_outline(data)[1]
    if outline is None:
        raise TaskFailure(
            f"the output of {task} is pickled in a form that servers cannot look into, because an"
            f" earlier release has made it: upgrade all servers and workers and run {task} again,"
            " or return a JSON-serializable value"
        )
    return outline


def notebook_result(data: bytes) -> Any:
    """Returns the result within an executed notebook, or None if a cell has failed."""
    import msgspec

    try:
        # Skips the cells, which can hold many megabytes of charts.
        metadata = json.loads(
            bytes(msgspec.json.decode(data, type=dict[str, msgspec.Raw])["metadata"])
        )
    except msgspec.DecodeError:
        metadata = json.loads(data)["metadata"]  # An output has NaN.
    return metadata.get(NOTEBOOK_FIELD, {}).get("result")


class _PlainReader(pickle.Unpickler):
    """An unpickler that refuses all pickles that refer to a class or function."""

    def find_class(self, module: str, name: str) -> Any:
        raise pickle.UnpicklingError(f"{module}.{name} is code")


def decode_plain(data: bytes) -> Any:
    """Returns the value of a pickle that contains only built-in types, such as bytes and tuples.
    Runs no code, so any process may call it. Raises pickle.UnpicklingError for other pickles."""
    return _PlainReader(io.BytesIO(data)).load()


def is_json(value: Any) -> bool:
    """Returns True if decoding the JSON of `value` gives an equal value with the same types."""
    todo = [(value, 0)]
    while todo:
        item, depth = todo.pop()
        kind = type(item)
        if kind is str:
            if not _is_text(item):
                return False
        elif kind is float:
            if not math.isfinite(item):
                return False
        elif kind is int:
            if item not in _INT_RANGE:
                return False
        elif kind is dict or kind is list:
            if depth >= DEPTH_LIMIT:
                return False
            if kind is dict:
                if not all(type(key) is str and _is_text(key) for key in item):
                    return False
                todo.extend((part, depth + 1) for part in item.values())
            else:
                todo.extend((part, depth + 1) for part in item)
        elif kind is not bool and item is not None:
            return False
    return True


def _is_text(text: str) -> bool:
    """Returns True if `text` can be UTF-8: it contains no lone surrogates."""
    if text.isascii():
        return True
    try:
        text.encode()
    except UnicodeEncodeError:
        return False
    return True
