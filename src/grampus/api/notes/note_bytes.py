"""Checks the bytes of notebooks, and sends the bytes of notes."""

from __future__ import annotations

import codecs
from collections.abc import AsyncIterator, Mapping

import msgspec
from starlette.responses import StreamingResponse

from grampus.api.backend import Backend
from grampus.system.allowance import DECODED_BYTE, spend
from grampus.tasks.notebook.conflicts import describe_conflict


def notebook_problem(path: str, data: bytes) -> str:
    """Returns why the bytes are not those of a notebook, or ""."""
    try:
        found = msgspec.json.decode(data)
    except (msgspec.DecodeError, RecursionError) as error:
        reason = str(error)
        if not data.strip():
            reason = "it is empty"
        elif data.startswith(codecs.BOM_UTF8):
            reason = "it begins with a byte order mark; save it as UTF-8 without one"
        elif data.decode(errors="ignore").encode() != data:
            reason = "it is not UTF-8"
        elif b"\n<<<<<<< " in data:
            reason = f"it contains the conflict markers of git. {describe_conflict('It', data)}"
        return f"{path} is not a notebook: {reason}"
    if not isinstance(found, dict) or "nbformat" not in found:
        return f"{path} is not a notebook: a notebook is a JSON object with `nbformat` and `cells`"
    return ""


async def read_blob(backend: Backend, hash: str) -> bytes:
    """For a blob that will be decoded."""
    pieces = []
    async for piece in backend.blobs.open(hash):
        spend(DECODED_BYTE * len(piece))
        pieces.append(piece)
    return b"".join(pieces)


async def stored_notebook_problem(backend: Backend, path: str, hash: str) -> str:
    return notebook_problem(path, await read_blob(backend, hash))


async def stream_blob(
    backend: Backend, hash: str, size: int, media: str, headers: Mapping[str, str]
) -> StreamingResponse:
    """Returns a response that sends a blob piece by piece. Raises NotFound."""
    others = backend.blobs.open(hash)
    # Read before the answer begins, so that an error gets its status.
    first = await anext(others, b"")

    async def pieces() -> AsyncIterator[bytes]:
        yield first
        async for piece in others:
            yield piece

    described = {**headers, "Content-Length": str(size)}
    return StreamingResponse(pieces(), headers=described, media_type=media)
