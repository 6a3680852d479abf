"""Finds the `id` in a request of the Open Inference Protocol."""

from __future__ import annotations

import re

import msgspec

from grampus.gateway.core.request import MAX_ID_BYTES

#: Triton's client begins like this. Binary tensors may follow its JSON.
_FIRST = re.compile(rb'\{"id": ?"([^"\\]*)"')
_FITS_A_HEADER = re.compile(rb"[ -~]{1,%d}" % MAX_ID_BYTES)


class _Request(msgspec.Struct):
    id: str = ""


def read_inference_id(body: bytearray) -> bytes:
    """Returns b"" unless there is one that a header can carry."""
    try:
        first = _FIRST.match(body)
        id = bytes(first[1]) if first else msgspec.json.decode(body, type=_Request).id.encode()
    except (msgspec.DecodeError, RecursionError, UnicodeError):
        return b""
    return id if _FITS_A_HEADER.fullmatch(id) else b""
