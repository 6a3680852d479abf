"""Writes examples of inputs as requests of the Open Inference Protocol, with JSON tensors.

A replica answers the example before it gets requests. numpy is not imported: its arrays are
recognized by their attributes.
"""

from __future__ import annotations

import json
from collections.abc import Mapping, Sequence
from pathlib import Path
from typing import Any

import msgspec
from msgspec import Struct

from grampus.domain.model import Signature, Tensor
from grampus.errors import InvalidInput, Problem, UsageError
from grampus.sdk.models.model_files import display
from grampus.tasks.models.mlflow_signature import TENSOR, Spec, datatype_of_array

#: Maximum size of an example in bytes. A larger one would only delay the start of replicas.
MAX_BYTES = 4 << 20
#: Path of an example in a version, if it is not one of the files that were given.
EXAMPLE_PATH = "grampus/example.json"
_PYTHON_TYPES = ((bool, "BOOL"), (int, "INT64"), (float, "FP64"), (str, "BYTES"))


class _Input(Struct, omit_defaults=True):
    name: str
    shape: list[int]
    datatype: str
    data: list[Any]
    parameters: dict[str, Any] | None = None


class _Request(Struct):
    inputs: list[_Input]


def read_example(path: Path) -> tuple[bytes, Signature]:
    """Returns the request in a file, and the signature that follows from it. Raises
    InvalidInput."""
    place = display(path)
    try:
        with path.open("rb") as file:
            content = file.read(MAX_BYTES + 1)
    except OSError as error:
        raise InvalidInput([Problem(f"cannot be read: {error.strerror}", place)]) from error
    if len(content) > MAX_BYTES:
        raise InvalidInput([_too_large(place)])
    try:
        request = msgspec.json.decode(content, type=_Request)
    except (msgspec.DecodeError, RecursionError) as error:
        allowed = (
            '{"inputs": [{"name": "X", "shape": [1, 3], "datatype": "FP32", "data": [1, 2, 3]}]}'
        )
        text = f"is not an example of inputs: {error}"
        raise InvalidInput([Problem(text, place, allowed=allowed)]) from error
    return content, _signature(request, place)


def write_example(inputs: Mapping[str, Any]) -> tuple[bytes, Signature]:
    """Returns the request with these inputs: arrays of numpy, or lists. Raises UsageError."""
    request = _Request([_input(name, value) for name, value in inputs.items()])
    content = msgspec.json.encode(request)
    if len(content) > MAX_BYTES:
        raise InvalidInput([_too_large(None)])
    return content, _signature(request, None)


def translate_mlflow_example(content: bytes, specs: Sequence[Spec]) -> bytes | None:
    """Returns the example that MLflow has saved as a request, or None if it does not fit the
    signature."""
    if not specs or len(content) > MAX_BYTES:
        return None
    try:
        document = json.loads(content)  # It has NaN for missing numbers.
    except (ValueError, RecursionError):
        return None
    is_table = specs[0].is_field or (specs[0].is_named and specs[0].kind != TENSOR)
    match document:
        case {"dataframe_split": {"columns": [*names], "data": [*rows]}}:
            if not all(isinstance(row, list) and len(row) == len(names) for row in rows):
                return None
            given = {str(name): [row[at] for row in rows] for at, name in enumerate(names)}
        case {"inputs": dict() as named} if not any(each.is_nested for each in specs):
            given = named
        case {"inputs": [*rows]} if is_table and {*map(type, rows)} == {dict}:
            given = {name: [row.get(name) for row in rows] for name in rows[0]}
        case {"inputs": list() as only} if len(specs) == 1:
            given = {specs[0].tensor.name: only}
        case _:
            return None
    inputs = [_mlflow_input(each, given.get(each.tensor.name)) for each in specs]
    if any(found is None and each.is_required for found, each in zip(inputs, specs, strict=True)):
        return None
    found = [*filter(None, inputs)]
    is_even = len({each.shape[0] for each in found}) == 1 or (found and specs[0].kind == TENSOR)
    return msgspec.json.encode(_Request(found)) if is_even else None


def _mlflow_input(spec: Spec, values: object) -> _Input | None:
    """Returns an input of MLflow's example, or None if no tensor can have its values."""
    tensor, shape = spec.tensor, _shape(values)
    if spec.is_nested and isinstance(values, list):
        texts = [*map(json.dumps, values)]
        return _Input(tensor.name, shape[:1], "BYTES", texts, {"content_type": "json"})
    if not shape or len(shape) != len(tensor.shape):
        return None
    data = [None if each != each else each for each in _flat(values, len(shape))]
    if None in data and not tensor.datatype.startswith(("FP", "BYTES")):
        return None
    parameters = {"content_type": "base64"} if spec.kind == "binary" else None
    return _Input(tensor.name, shape, tensor.datatype, data, parameters)


def _input(name: str, value: Any) -> _Input:
    cells = value.tolist() if hasattr(value, "tolist") else value
    if isinstance(cells, list | tuple) and {*map(type, cells)} == {bytes}:
        texts = msgspec.to_builtins(list(cells))
        return _Input(name, [len(cells)], "BYTES", texts, {"content_type": "base64"})
    kind = getattr(getattr(value, "dtype", None), "name", None)
    if kind is not None and hasattr(value, "tolist"):
        datatype = datatype_of_array(kind)
        shape, data = list(value.shape), value.tolist()
    else:
        shape, data = _shape(value), value
        datatype = _datatype_of(list(_flat(data, len(shape))))
    if datatype is None or not shape:
        raise UsageError(
            f"the example has no array for the input `{name}`, but {type(value).__name__}: pass an"
            " array of numpy, or a list of numbers or strings"
        )
    return _Input(name, shape, datatype, list(_flat(data, len(shape))))


def _datatype_of(values: Sequence[Any]) -> str | None:
    """Returns the type that all of `values` have; integers may be among floats."""
    found = {next((d for t, d in _PYTHON_TYPES if type(v) is t), None) for v in values}
    if found == {"INT64", "FP64"}:
        return "FP64"
    return found.pop() if len(found) == 1 else None


def _shape(value: Any) -> list[int]:
    shape = []
    while isinstance(value, list | tuple):
        shape.append(len(value))
        value = value[0] if value else None
    return shape


def _flat(value: Any, depth: int) -> Any:
    """Yields the elements of lists that are nested `depth` times."""
    if depth == 0:
        yield value
        return
    for item in value if isinstance(value, list | tuple) else ():
        yield from _flat(item, depth - 1)


def _signature(request: _Request, place: str | None) -> Signature:
    """Returns the signature that follows from the inputs of a request. Their first dimension is the
    number of rows."""
    problems = []
    for number, each in enumerate(request.inputs):
        size = 1
        for length in each.shape:
            size *= length
        found = len(list(_flat(each.data, len(_shape(each.data)))))
        if not each.shape or size != found:
            text = f"has {found} values, but its shape is {each.shape}"
            problems.append(Problem(text, place, None, f"inputs[{number}]", repr(each.name)))
    if not request.inputs:
        problems.append(Problem("has no inputs", place, None, "inputs"))
    if problems:
        raise InvalidInput(problems)
    return Signature(tuple(Tensor(e.name, e.datatype, (-1, *e.shape[1:])) for e in request.inputs))


def _too_large(place: str | None) -> Problem:
    text = "the example is too large: a few rows are enough"
    return Problem(text, place, allowed=f"{MAX_BYTES >> 20} MiB")
