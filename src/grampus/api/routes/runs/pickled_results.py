"""Describes and streams pickled results, without unpickling them."""

from __future__ import annotations

import io
from collections.abc import AsyncIterator

from msgspec.structs import replace

from grampus.api.backend import Backend
from grampus.domain.run import Value
from grampus.domain.values.columns import read_cuts
from grampus.domain.values.references import REFERRING, fill_in
from grampus.domain.values.trailer import Description, read_trailer
from grampus.errors import NotFound


async def describe(backend: Backend, value: Value) -> Description:
    """Returns the description of any value, with its `complete_size`. Raises NotFound if it has
    expired or is lost."""
    found = Description()
    if value.encoding == "pickle" and value.blob is None:
        found = read_trailer(io.BytesIO(value.data or b"")).description
    elif value.encoding == "pickle" and value.blob is not None:
        found = (await backend.blobs.read_trailer(value.blob)).description
    if found.expired:
        raise NotFound(found.expired)
    return replace(found, complete_size=found.complete_size or value.size)


async def complete_bytes(backend: Backend, value: bytes | str) -> AsyncIterator[bytes]:
    """Yields a value, given as its bytes or its hash, with the results that it refers to. Any
    client can unpickle that."""
    if isinstance(value, str):
        pieces = backend.blobs.open(value)
        value = await anext(pieces, b"")
        if not value.startswith(REFERRING):
            yield value
            async for piece in pieces:
                yield piece
            return
        value += b"".join([piece async for piece in pieces])
    if not value.startswith(REFERRING):
        yield value
        return
    if (description := read_trailer(io.BytesIO(value)).description).cuts:
        async for piece in _with_columns(backend, description):
            yield piece
        return
    for part in fill_in(value):
        async for piece in complete_bytes(backend, part):
            yield piece


async def _with_columns(backend: Backend, index: Description) -> AsyncIterator[bytes]:
    """Yields a split result as its task has written it."""
    rest, cuts = read_cuts(index)
    position = 0
    async for piece in backend.blobs.open(rest):
        while cuts and cuts[0].position < position + len(piece):
            cut = cuts.pop(0)
            yield piece[: cut.position - position]
            piece, position, left = piece[cut.position - position :], cut.position, cut.size
            async for data in backend.blobs.open(cut.column):
                yield data[:left]
                left = max(left - len(data), 0)
        yield piece
        position += len(piece)
