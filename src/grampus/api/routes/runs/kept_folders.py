"""Sends a folder of kept files as one tar archive, because a request costs more than a small
file."""

from __future__ import annotations

import asyncio
import tarfile
from collections.abc import AsyncIterator, Iterator, Mapping
from typing import IO
from zipfile import ZipInfo

from grampus.api.backend import BlobStore
from grampus.api.routes.runs.archive_index import read_archive
from grampus.api.routes.runs.kept_files import KeptFile
from grampus.storage.split_archive import MIN_FILE_BYTES, data_offset, open_whole

TAR = "application/x-tar"


async def read_tar(blobs: BlobStore, files: Mapping[str, KeptFile]) -> AsyncIterator[bytes]:
    by_archive: dict[str, dict[str, ZipInfo]] = {}
    for name, (hash, entry) in files.items():
        by_archive.setdefault(hash, {})[name] = entry
    for hash, entries in by_archive.items():
        with await blobs.open_file(hash) as archive:
            pieces = _pack_small_files(archive, entries)
            while piece := await asyncio.to_thread(next, pieces, b""):
                yield piece
            for name, entry in entries.items():
                if entry.file_size >= MIN_FILE_BYTES:
                    yield _header(name, entry)
                    async for piece in read_archive(blobs, archive, entry):
                        yield piece
                    yield _padding(entry)
    yield bytes(2 * tarfile.BLOCKSIZE)


def _pack_small_files(archive: IO[bytes], entries: Mapping[str, ZipInfo]) -> Iterator[bytes]:
    """Yields the files that have no blobs of their own, many at a time. It blocks."""
    whole, piece = open_whole(archive), bytearray()
    for name, entry in entries.items():
        if entry.file_size < MIN_FILE_BYTES:
            whole.seek(data_offset(whole, entry))
            piece += _header(name, entry) + whole.read(entry.file_size) + _padding(entry)
        if len(piece) >= MIN_FILE_BYTES:
            yield bytes(piece)
            piece.clear()
    yield bytes(piece)


def _header(name: str, entry: ZipInfo) -> bytes:
    member = tarfile.TarInfo(name)
    member.size = entry.file_size
    return member.tobuf()


def _padding(entry: ZipInfo) -> bytes:
    return bytes(-entry.file_size % tarfile.BLOCKSIZE)
