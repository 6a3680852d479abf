"""Receives the bytes of a note that a person saves, at once or in pieces.

Each piece is a blob, and the ledger lists them. So the pieces of one file can arrive at different
servers, and the upload goes on when one of them fails.
"""

from __future__ import annotations

from collections.abc import AsyncIterator

import msgspec
from fastapi import Request

from grampus.api.backend import Backend
from grampus.api.notes.note_bytes import (
    stored_notebook_problem,
)
from grampus.api.notes.note_room import full_disk_refused, require_room
from grampus.api.offloading.offload import offload
from grampus.api.problems import unwrap_answer
from grampus.api.requests.bodies import read_body
from grampus.domain.note_path import describe_too_large, is_notebook, size_limit
from grampus.errors import InvalidInput, NotFound, Problem, Refused, TooLarge
from grampus.ids import content_hash
from grampus.ledger.notes.commands import LAST_PIECE, AddNotePiece
from grampus.ledger.notes.sync_queries import sizes_of_versions

#: A larger note is received only if there is room for it, even if the servers have its bytes.
UNCHECKED_BYTES = 1024 * 1024
#: Maximum size of a piece in bytes.
PIECE_LIMIT = 16 * 1024 * 1024


async def receive_note(backend: Backend, path: str, request: Request) -> tuple[str, int]:
    """Stores the body as a blob, and returns its hash and size."""
    declared = request.headers.get("content-length", "")
    size, limit = int(declared) if declared.isdecimal() else 0, size_limit(path)
    return await _store(backend, path, size, read_body(request, limit, "a note"))


async def receive_piece(
    backend: Backend, path: str, request: Request, upload: str, number: int, user: str
) -> tuple[str, int] | None:
    """Stores the body as a piece of the user's upload with this name. After the last piece, stores
    the whole file as a blob, and returns its hash and size."""
    with full_disk_refused():
        hash, size = await backend.blobs.add(read_body(request, PIECE_LIMIT, "a piece"))
    name = content_hash((f"{user}\n\n" * bool(user) + f"{path}\n{upload}").encode())
    answer = await backend.propose(AddNotePiece(backend.clock.now(), name, number, hash, size))
    pieces = msgspec.convert(unwrap_answer(answer), list[tuple[str, int]])
    total = sum(size for _, size in pieces)
    if number != LAST_PIECE:
        await _check_size(backend, path, total)
        return None

    async def joined() -> AsyncIterator[bytes]:
        try:
            for hash, _ in pieces:
                async for data in backend.blobs.open(hash):
                    yield data
        except NotFound:
            raise Refused("a piece of the file is missing: upload it again") from None

    return await _store(backend, path, total, joined())


async def _check_size(backend: Backend, path: str, size: int) -> None:
    if size > size_limit(path):
        raise TooLarge(describe_too_large(path))
    if size > UNCHECKED_BYTES:
        await require_room(backend, size, by_program=False)


async def _store(
    backend: Backend, path: str, declared: int, body: AsyncIterator[bytes]
) -> tuple[str, int]:
    """Checks and stores the bytes of a note. `declared` is their number, or 0 if unknown."""
    await _check_size(backend, path, declared)
    with full_disk_refused():
        hash, size = await backend.blobs.add(body)
    if is_notebook(path):
        if problem := await offload(backend, stored_notebook_problem, backend, path, hash):
            raise InvalidInput([Problem(problem, field="body")])
    if not await backend.reads.query(sizes_of_versions, [hash]):
        await require_room(backend, size, by_program=False)
    return hash, size
