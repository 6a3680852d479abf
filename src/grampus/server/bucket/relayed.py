"""Reads a blob from the other servers without storing it, for a server whose disk is full."""

from __future__ import annotations

import hashlib
import os
from collections.abc import AsyncIterator
from contextlib import ExitStack
from typing import BinaryIO

from grampus.domain.cluster.copying import NoRoomForCopy
from grampus.errors import NoQuorum
from grampus.protocol import GetBlob
from grampus.scheduler.workers.blob_handler import Relay
from grampus.storage.blob_threads import on_blob_thread
from grampus.system.syscalls import memfd_create

#: The largest blob that is held in memory. For others, clients turn to their next server.
MAX_FILE_BYTES = 64 << 20


async def relayed_pieces(
    relay: Relay, hash: str, failure: NoRoomForCopy, limit: int | None = None
) -> AsyncIterator[bytes]:
    """Raises `failure` if no server sends the blob, or if it exceeds `limit`. If it is damaged,
    raises NoQuorum in place of the last piece."""
    digest, offset, is_last = hashlib.sha256(), 0, False
    while not is_last:
        piece = await relay(GetBlob(hash, offset))
        if piece is None or (limit is not None and piece.size > limit):
            raise failure
        await on_blob_thread(digest.update, piece.data)
        offset += len(piece.data)
        is_last = offset >= piece.size or not piece.data
        if is_last and digest.hexdigest() != hash:
            await relay(GetBlob(hash, piece.size, was_wrong=True))
            raise NoQuorum(f"another server's copy of blob {hash} is damaged: try again")
        yield piece.data


async def relayed_file(relay: Relay, hash: str, failure: NoRoomForCopy) -> BinaryIO:
    with ExitStack() as stack:
        file = stack.enter_context(os.fdopen(memfd_create("blob"), "r+b"))
        async for piece in relayed_pieces(relay, hash, failure, MAX_FILE_BYTES):
            await on_blob_thread(file.write, piece)
        file.seek(0)
        stack.pop_all()
    return file
