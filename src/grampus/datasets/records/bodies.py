"""Decodes recorded bodies. Records have no headers, so the bytes have to say what they are."""

from __future__ import annotations

import base64
import codecs
import json
import math
import struct
import zlib
from contextlib import suppress
from typing import Any

import msgspec

from grampus.domain.datasets.records import MAX_BODY_BYTES

_CODES = {
    "BOOL": "?", "INT8": "b", "INT16": "h", "INT32": "i", "INT64": "q", "UINT8": "B",
    "UINT16": "H", "UINT32": "I", "UINT64": "Q", "FP16": "e", "FP32": "f", "FP64": "d",
}  # fmt: skip
_COMPRESSED = (b"\x1f\x8b", b"\x78\x01", b"\x78\x5e", b"\x78\x9c", b"\x78\xda")


def inflate(body: bytes | None) -> bytes | None:
    """Undoes gzip and deflate. Returns None if the result is too long."""
    if body is not None and body.startswith(_COMPRESSED):
        with suppress(zlib.error):
            stream = zlib.decompressobj(zlib.MAX_WBITS | 32)
            plain = stream.decompress(body, MAX_BODY_BYTES + 1)
            if len(plain) > MAX_BODY_BYTES:
                return None
            return plain if stream.eof and not stream.unused_data else body
    return body


def split_json(body: bytes) -> tuple[Any, bytes]:
    """Returns the JSON at the start, and the binary tensors after it. Raises ValueError."""
    with suppress(msgspec.DecodeError):
        # Binary tensors can look like white space.
        if b"binary_data_size" not in body:
            return msgspec.json.decode(body), b""
    body = body.removeprefix(codecs.BOM_UTF8).lstrip()
    end = json.JSONDecoder().raw_decode(body.decode("latin-1"))[1]
    value = json.loads(body[:end])
    msgspec.json.encode(value)  # It refuses halves of surrogate pairs, as Parquet would.
    tensors = find_tensors(value, "inputs") or find_tensors(value, "outputs")
    start = len(body) - sum(_parameter(each, "binary_data_size") or 0 for each in tensors)
    if start < end or body[end:start].strip():
        raise ValueError("it isn't JSON")
    return value, body[start:]


def find_tensors(value: Any, key: str) -> list[dict[str, Any]]:
    """Returns the tensors in a message of the Open Inference Protocol; [] for other values."""
    found = value.get(key) if type(value) is dict else None
    if type(found) is not list:
        return []
    are_tensors = all(type(x) is dict and x.keys() >= {"name", "datatype", "shape"} for x in found)
    return found if are_tensors else []


def read_tensors(tensors: list[dict[str, Any]], binary: bytes) -> dict[str, Any]:
    """Returns nested lists by name."""
    found = {}
    for each in tensors:
        if (size := _parameter(each, "binary_data_size")) is None:
            values = each["data"] if type(each["data"]) is list else [each["data"]]
            while values and type(values[0]) is list:
                values = [value for row in values for value in row]
        else:
            values, binary = unpack(binary[:size], each["datatype"]), binary[size:]
        if _parameter(each, "content_type") == "json":
            values = [split_json(value.encode())[0] if value else None for value in values]
        if len(values) != math.prod(each["shape"]):
            raise ValueError("the shape doesn't fit")
        for width in reversed(each["shape"][1:]):
            values = [values[at : at + width] for at in range(0, len(values), width)]
        found[each["name"]] = values if each["shape"] else values[0]
    return found


def unpack(data: bytes, datatype: str) -> list[Any]:
    """Returns the values of a binary tensor. Files become base64, as they are in JSON."""
    if datatype != "BYTES":
        return [value for (value,) in struct.iter_unpack("<" + _CODES[datatype], data)]
    values, end = [], 0
    while end < len(data):
        start = end + 4
        end = start + int.from_bytes(data[end:start], "little")
        try:
            values.append(data[start:end].decode())
        except UnicodeDecodeError:
            values.append(base64.b64encode(data[start:end]).decode())
    return values


def _parameter(tensor: dict[str, Any], name: str) -> Any:
    return (tensor.get("parameters") or {}).get(name)
