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
from collections.abc import Iterable
from typing import Any

from grampus.domain.run import Encoding
from grampus.domain.scalars.column_types import Rows, add_types
from grampus.domain.scalars.database_values import encode_marked, has_types
from grampus.domain.values.trailer import OUTLINE, Trailer, read_trailer, section
from grampus.tasks.failure import TaskFailure, class_names, one_line
from grampus.tasks.values.pickler import ResultPickler

#: It only gets values that are known to be JSON, and so have no cycles.
_TO_JSON = json.JSONEncoder(ensure_ascii=False, check_circular=False, separators=(",", ":")).encode

#: The field of the metadata of an executed notebook that contains its result.
NOTEBOOK_FIELD = "grampus"
#: Values that are nested deeper are pickled, because JSON parsers have limits of their own.
DEPTH_LIMIT = 100
#: `encode` gives larger pickles no outline, and servers read no larger notebooks for expressions.
MAX_OUTLINED_BYTES = 64 * 1024 * 1024
_VIEWS: tuple[type[Any], ...] = (type({}.items()), type({}.keys()), type({}.values()))
#: The integers that msgspec can decode.
_MIN_INT, _MAX_INT = -(2**63), 2**64 - 1


class ExecutedNotebook:
    """The result of a notebook task: the bytes of the notebook, which contain the value."""

    def __init__(self, content: bytes) -> None:
        self.content = content


def encode(value: Any, outlined: bool = False) -> tuple[Encoding, bytes]:
    """Returns the encoding and the bytes of `value`. Raises TaskFailure if it is neither JSON nor
    can be pickled. `outlined`: a server evaluates expressions over it (`outline`)."""
    value = without_view(value)
    if plain := encode_plain(value):
        return plain
    try:
        ResultPickler(file := io.BytesIO(), None, outlined=False).dump(value)
        pickled = file.getvalue()
    except TaskFailure:
        raise
    except Exception as error:
        raise not_picklable(value, error) from error
    if not outlined or len(pickled) > MAX_OUTLINED_BYTES:
        return "pickle", pickled
    from grampus.tasks.values.outline import outline_of

    return "pickle", pickled + section(outline_of(value), OUTLINE)


def without_view(value: Any) -> Any:
    """Turns a view of a dict, which cannot be pickled, into a list."""
    return list(value) if isinstance(value, _VIEWS) else value


def encode_plain(value: Any) -> tuple[Encoding, bytes] | None:
    """Like `encode`, but returns None for a value that has to be pickled."""
    if value is None:
        return "json", b"null"
    if type(value) is ExecutedNotebook:
        return "notebook", value.content
    if type(value) is Rows and (plain := encode_plain(list(value))):
        return "json", add_types(plain[1], value.types)
    if is_json(value):
        return "json", _TO_JSON(value).encode()
    return ("json", encode_marked(value)) if has_types(value) else None


def not_picklable(value: object, error: Exception) -> TaskFailure:
    from grampus.tasks.values.culprit import find_culprit

    culprit = find_culprit(value, "result") or f"it is a {type(value).__qualname__}"
    return TaskFailure(
        f"the result cannot be passed on: {culprit}, which cannot be pickled ({one_line(error)})."
        " Return plain data or a Path instead, or create that object in the task that uses it"
    )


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
        raise missing_module(error) from error


def missing_module(error: ModuleNotFoundError) -> TaskFailure:
    return TaskFailure(
        f"a result that this task uses needs the module {error.name!r}, which is not installed "
        "here; let the task that made it return plain data, such as float(x)",
        class_names(error),
    )


def readable_part(task: str, encoding: Encoding, data: bytes) -> bytes:
    """Returns the part of an output that servers can read, which is JSON: the value itself, or the
    outline of a pickle. Runs no code of users. Raises TaskFailure if there is no such part."""
    if encoding == "notebook":
        return _TO_JSON(notebook_result(data)).encode()
    if encoding == "json":
        return data
    return required_outline(task, read_trailer(io.BytesIO(data), with_outline=True))


def required_outline(task: str, trailer: Trailer) -> bytes:
    """Returns the outline of a pickled output. Raises TaskFailure if it has none."""
    if trailer.description.expired:
        raise TaskFailure(trailer.description.expired)
    outline = trailer.outline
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
    return _are_json((value,), 0)


def _are_json(items: Iterable[Any], depth: int) -> bool:
    """A result can have millions of items, so the common ones cost no call of a function."""
    for item in items:
        kind = type(item)
        if kind is str:
            fits = item.isascii() or _is_text(item)
        elif kind is int:
            fits = _MIN_INT <= item <= _MAX_INT
        elif kind is float:
            fits = math.isfinite(item)
        elif kind is list:
            fits = depth < DEPTH_LIMIT and _are_json(item, depth + 1)
        elif kind is dict:
            for key in item:
                if type(key) is not str or not (key.isascii() or _is_text(key)):
                    return False
            fits = depth < DEPTH_LIMIT and _are_json(item.values(), depth + 1)
        else:
            fits = kind is bool or item is None
        if not fits:
            return False
    return True


def _is_text(text: str) -> bool:
    """Returns True if `text` can be UTF-8: it contains no lone surrogates."""
    try:
        text.encode()
    except UnicodeEncodeError:
        return False
    return True
