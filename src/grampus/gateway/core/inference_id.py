"""Finds the `id` in a request or a response of the Open Inference Protocol."""

from __future__ import annotations

import json
import re
import zlib
from contextlib import suppress
from itertools import islice

import msgspec

from grampus.gateway.core.request import MAX_ID_BYTES

#: Triton's client begins like this.
_FIRST = re.compile(rb'\{"id": ?"([^"\\]*)"')
_FITS_A_HEADER = re.compile(rb"[ -~]{1,%d}" % MAX_ID_BYTES)
_FIELD = re.compile(rb'(?<!\\)"id"\s*+:\s*+(?:"(?:[^"\\]|\\.)*+"|[-+.\deE]++)(?=\s*+[,}])')
#: How much of each end of a long body is kept, and how many fields named `id` are tried there.
_END_BYTES, _MAX_CUTS = 128 * 1024, 16
_MAX_INFLATED_BYTES = 64 << 20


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


class BodyEnds:
    """Keeps the start and the end of a long body, because its `id` is before or after `inputs`."""

    def __init__(self, start: bytes | bytearray) -> None:
        is_compressed = start.startswith((b"\x1f\x8b", b"x"))
        self._inflater = zlib.decompressobj(zlib.MAX_WBITS | 32) if is_compressed else None
        self._head = self._tail = b""
        self._room = _MAX_INFLATED_BYTES
        self.add(bytes(start))

    def add(self, data: bytes) -> None:
        if self._inflater is None:
            self._keep(data)
            return
        with suppress(zlib.error):
            while self._room > 0 and not self._inflater.eof:
                if not (plain := self._inflater.decompress(data, _END_BYTES)):
                    break
                self._keep(plain)
                self._room -= len(plain)
                data = self._inflater.unconsumed_tail

    def _keep(self, data: bytes) -> None:
        self._head += data[: _END_BYTES - len(self._head)]
        self._tail = (self._tail + data)[-_END_BYTES:]

    def read_id(self) -> bytes:
        """A cut at the `id` only gives valid JSON with one more brace if it is at the top level."""
        head, tail = self._head, self._tail
        if id := read_inference_id(head):
            return id
        early = islice(_FIELD.finditer(head), _MAX_CUTS)
        late = list(_FIELD.finditer(tail))[-_MAX_CUTS:]
        for text in [head[: x.end()] + b"}" for x in early] + [
            b"{" + tail[x.start() :] for x in late
        ]:
            with suppress(msgspec.DecodeError, RecursionError, ValueError):
                msgspec.json.decode(text, type=_Message)
                return read_inference_id(text)
        return b""
