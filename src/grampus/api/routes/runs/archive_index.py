"""Reads files from the archive of an attempt, without reading its whole index for each one."""

from __future__ import annotations

import asyncio
import threading
import zipfile
from collections.abc import AsyncIterator
from typing import IO

from grampus.api.backend import BlobStore
from grampus.api.offloading.archives import spend_on_archive
from grampus.storage.split_archive import data_offset, open_whole, read_spans

_MAX_REMEMBERED = 2
_PIECE_BYTES = 1024 * 1024
_indexes: dict[str, dict[str, zipfile.ZipInfo]] = {}
_lock = threading.Lock()


def index_of(hash: str, archive: IO[bytes]) -> dict[str, zipfile.ZipInfo]:
    """Returns the files in the blob `hash` by name. It blocks."""
    if (index := _indexes.get(hash)) is None:
        spend_on_archive(whole := open_whole(archive))
        index = zipfile.ZipFile(whole).NameToInfo
    with _lock:
        _indexes.pop(hash, None)
        _indexes[hash] = index
        if len(_indexes) > _MAX_REMEMBERED:
            del _indexes[next(iter(_indexes))]
    return index


async def read_archive(
    blobs: BlobStore, archive: IO[bytes], member: zipfile.ZipInfo | None = None
) -> AsyncIterator[bytes]:
    """Yields the content of one file, or else the whole archive."""
    spans = await asyncio.to_thread(read_spans, archive)
    whole = await asyncio.to_thread(open_whole, archive)
    start, end = 0, spans[-1].start + spans[-1].size
    if member is not None:
        start = await asyncio.to_thread(data_offset, whole, member)
        end = start + member.file_size
    for span in spans:
        first, last = max(start, span.start), min(end, span.start + span.size)
        if span.part and first < last:  # A part always lies within one file.
            async for piece in blobs.open(span.part):
                yield piece
        elif not span.part:
            whole.seek(first)
            for at in range(first, last, _PIECE_BYTES):
                yield await asyncio.to_thread(whole.read, min(_PIECE_BYTES, last - at))
