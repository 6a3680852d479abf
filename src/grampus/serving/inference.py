"""Reads requests of the Open Inference Protocol V2, and writes their answers.

https://github.com/kserve/open-inference-protocol, with the extension `binary_tensor_data`: the
bytes of tensors follow the JSON, whose length is in `Inference-Header-Content-Length`.
"""

from __future__ import annotations

import base64
from collections.abc import Collection, Iterable, Sequence
from typing import Annotated, Any

import msgspec
from msgspec import Meta, Struct

from grampus.domain.model import Signature
from grampus.serving.large_bodies import SMALL_BYTES, check_cost, estimate, most_texts, read_numbers
from grampus.serving.refusal import Refusal
from grampus.serving.request_body import decode_json
from grampus.serving.tensors import (
    from_binary,
    from_json,
    reshape,
    to_binary,
    to_json,
)
from grampus.serving.waiting import Result
from grampus.tasks.models.objects import has_none, has_objects, json_texts, object_array
from grampus.tasks.models.tensors import Array, datatype_of

_MAX_INPUTS = 20_000
#: Parameters of a request that clients of Triton, KServe and MLServer send. Others are the model's.
_PROTOCOL_PARAMETERS = frozenset(
    (
        "binary_data_output", "content_type", "headers", "priority", "sequence_end", "sequence_id",
        "sequence_start", "timeout",
    )
)  # fmt: skip
_Size = Annotated[int, Meta(ge=0)]


class _Input(Struct):
    name: str
    shape: list[_Size]
    datatype: str
    parameters: dict[str, Any] = {}
    data: Any = None


class _WantedOutput(Struct):
    name: str
    parameters: dict[str, Any] = {}


class _Request(Struct):
    inputs: list[_Input]
    id: str | None = None
    parameters: dict[str, Any] = {}
    outputs: list[_WantedOutput] = []


class _Output(Struct, omit_defaults=True):
    name: str
    datatype: str
    shape: Sequence[int]
    parameters: dict[str, Any] | None = None
    data: list[Any] | None = None


class _Answer(Struct, omit_defaults=True):
    model_name: str
    model_version: str
    outputs: list[_Output]
    id: str | None = None


class _RawInput(_Input):
    data: msgspec.Raw = msgspec.Raw(b"null")


class _RawRequest(_Request):
    inputs: list[_RawInput]  # type: ignore[assignment]


class _Data(Struct, gc=False):
    datatype: str
    data: msgspec.Raw = msgspec.Raw(b"null")


class _Outline(Struct):
    """Finds the data of a request, and skips everything else."""

    inputs: list[_Data]


_decode = msgspec.json.Decoder(_Request).decode
_encode = msgspec.json.Encoder().encode


class Wish(Struct, frozen=True):
    """The outputs and the format that the client has requested."""

    id: str | None
    #: Requested outputs by name, with True for binary ones; None if all outputs are requested.
    outputs: dict[str, bool] | None
    #: If `outputs` is None: True if all outputs are binary.
    is_binary: bool
    #: The `parameters` of the request.
    parameters: dict[str, Any] | None = None


def read_request(
    body: bytes,
    json_bytes: int | None,
    *,
    strict: bool = False,
    as_json: Collection[str] = (),
    files: Collection[str] = (),
) -> tuple[dict[str, Array], Wish]:
    """Returns the inputs, and the requested outputs and format. `json_bytes` is the length of the
    JSON, or None if the body has no binary tensors. `strict` is `Model.strict`, `as_json` is
    `Model.json_inputs`, and `files` is `Model.file_inputs`. Raises Refusal."""
    if json_bytes is not None and not 0 < json_bytes <= len(body):
        text = f"the JSON has {json_bytes} bytes by its header, and the body {len(body)}"
        raise Refusal(400, text)
    try:
        json = body if json_bytes is None else body[:json_bytes]
        request = _decode(json) if len(json) <= SMALL_BYTES else _decode_large(json, strict)
    except (msgspec.DecodeError, RecursionError) as error:
        raise Refusal(400, f"this is not an inference request: {error}") from None
    except UnicodeDecodeError:
        raise Refusal(400, "this is not an inference request: its JSON is not UTF-8") from None
    at = len(body) if json_bytes is None else json_bytes
    inputs: dict[str, Array] = {}
    for each in request.inputs:
        size = each.parameters.get("binary_data_size") if each.parameters else None
        try:
            if size is None:
                found = _read_data(each, strict)
            else:
                if type(size) is not int or not 0 <= size <= len(body) - at:
                    text = f"its binary_data_size is {size!r}, and {len(body) - at} bytes are left"
                    raise Refusal(400, text)
                most = most_texts(size) if strict and each.datatype == "BYTES" else None
                found = from_binary(memoryview(body)[at : at + size], each.datatype, most)
                at += size
            if len(each.shape) != 1 or found.shape != (each.shape[0],):
                found = reshape(found, each.shape)
            if each.datatype == "BYTES":
                content = "json" if each.name in as_json else each.parameters.get("content_type")
                found = _decode_texts(found, content)
                if size is not None and each.name in files:
                    found = _as_sent(found)
        except Refusal as error:
            raise Refusal(error.status, f"the input {each.name!r}: {error.text}") from None
        if each.name in inputs:
            raise Refusal(400, f"the input {each.name!r} occurs twice")
        inputs[each.name] = found
    if at != len(body):
        raise Refusal(400, f"the body has {len(body) - at} bytes that belong to no input")
    return inputs, _wish(request)


def _decode_large(json: bytes, strict: bool) -> _Request:
    """Decodes all of a request but its numbers."""
    outline = msgspec.json.decode(json, type=_Outline).inputs
    if len(outline) > _MAX_INPUTS:
        raise Refusal(400, f"a request may have {_MAX_INPUTS:,} inputs")
    # The texts of a version from an earlier release are not limited, because they never were.
    skipped = (each for each in outline if each.datatype != "BYTES" or not strict)
    check_cost(json, sum(estimate(memoryview(each.data)) for each in skipped))
    request = msgspec.json.decode(json, type=_RawRequest)
    for each in request.inputs:
        if each.datatype == "BYTES" or len(each.data) <= len(b"null"):
            each.data = msgspec.json.decode(each.data)
    return request


def _read_data(tensor: _Input, strict: bool) -> Array:
    data, datatype = tensor.data, tensor.datatype
    if type(data) is msgspec.Raw:
        return read_numbers(memoryview(data), datatype, booleans=not strict)
    return from_json([] if data is None else data, datatype, nulls=True, booleans=not strict)


def _decode_texts(found: Array, content_type: object) -> Array:
    """Returns the values that texts stand for, by the parameter `content_type` of their tensor."""
    if content_type not in ("json", "base64"):
        return found
    texts = [each.encode() if isinstance(each, str) else each for each in found.flat]
    if content_type == "json":
        check_cost(b",".join(filter(None, texts)))
        wanted = "each of its values has to be JSON"
        values = [decode_json(each, wanted) if each else None for each in texts]
    else:
        try:
            values = [
                each and base64.b64decode(b"".join(each.split()), validate=True) for each in texts
            ]
        except ValueError as error:
            raise Refusal(400, f"each of its values has to be base64: {error}") from None
    return object_array(values).reshape(found.shape)


def _as_sent(found: Array) -> Array:
    """Returns the values of a binary tensor as bytes, also those that happen to be UTF-8."""
    values = (each.encode() if isinstance(each, str) else each for each in found.flat)
    return object_array(values).reshape(found.shape)


def _wish(request: _Request) -> Wish:
    parameters = request.parameters
    is_binary = bool(parameters) and parameters.get("binary_data_output") is True
    if not request.outputs:
        return Wish(request.id, None, is_binary, parameters)
    outputs = {}
    for each in request.outputs:
        if each.parameters.get("classification"):
            raise Refusal(400, "the extension `classification` is not offered")
        outputs[each.name] = bool(each.parameters.get("binary_data", is_binary))
    return Wish(request.id, outputs, is_binary, parameters)


def find_params(wish: Wish, names: Collection[str]) -> dict[str, Any]:
    """Returns those parameters of a request that are meant for a model with the params `names`."""
    given = wish.parameters or {}
    return {key: given[key] for key in given if key in names or key not in _PROTOCOL_PARAMETERS}


def check_outputs(wish: Wish, signature: Signature | None) -> None:
    """Raises Refusal if the client wants an output that the model does not have."""
    if wish.outputs is None or signature is None or not signature.outputs:
        return
    known = [each.name for each in signature.outputs]
    for name in wish.outputs:
        if name not in known:
            raise _unknown_output(name, known)


def _unknown_output(name: str, known: Iterable[str]) -> Refusal:
    return Refusal(400, f"there is no output {name!r}: the model returns {', '.join(known)}")


def write_answer(model: str, version: str, wish: Wish, result: Result) -> tuple[bytes, int | None]:
    """Returns the body, and the length of its JSON if binary tensors follow it, else None. Raises
    Refusal."""
    outputs: list[_Output] = []
    tail: list[bytes] = []
    for name in result if wish.outputs is None else wish.outputs:
        found = result.get(name)
        if found is None:
            raise _unknown_output(name, result)
        output = _Output(name, datatype_of(found.dtype), found.shape)
        if has_objects(found):
            found, output.parameters = object_array(json_texts(found)), {"content_type": "json"}
        is_binary = wish.is_binary if wish.outputs is None else wish.outputs[name]
        # A binary tensor has no way to say that a text is missing.
        if is_binary and not has_none(found):
            data = to_binary(found)
            output.parameters = {**(output.parameters or {}), "binary_data_size": len(data)}
            tail.append(data)
        else:
            output.data = to_json(found)
        outputs.append(output)
    head = _encode(_Answer(model, version, outputs, wish.id))
    return (b"".join([head, *tail]), len(head)) if tail else (head, None)
