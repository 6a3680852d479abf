"""Finds the `id` in a request or a response of the Open Inference Protocol."""

from __future__ import annotations

import json
import re

import msgspec

from grampus.gateway.core.request import MAX_ID_BYTES

#: Triton's client begins like this.
_FIRST = re.compile(rb'\{"id": ?"([^"\\]*)"')
_FITS_A_HEADER = re.compile(rb"[ -~]{1,%d}" % MAX_ID_BYTES)


class _Message(msgspec.Struct):
    id: str | int | float | None = None


def read_inference_id(body: bytes | bytearray) -> bytes:
    """Returns b"" unless it has a text or a number there."""
    if b'"id"' not in body:
        return b""
    if first := _FIRST.match(body):
        return bytes(first[1])
    try:
        id = _decode(body).id
    except (msgspec.DecodeError, RecursionError, ValueError):
        return b""
    return b"" if id is None else str(id).encode(errors="backslashreplace")


def fits_a_header(id: bytes) -> bool:
    return bool(_FITS_A_HEADER.fullmatch(id)) and id == id.strip()


def _decode(body: bytes | bytearray) -> _Message:
    try:
        return msgspec.json.decode(body, type=_Message)
    except msgspec.DecodeError:
        # It may contain NaN, and binary tensors may follow it.
        value, _ = json.JSONDecoder().raw_decode(body.decode("utf-8-sig", "replace").lstrip())
        return msgspec.convert(value, _Message)
