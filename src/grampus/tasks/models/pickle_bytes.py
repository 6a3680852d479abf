"""Reads the bytes of a pickle, which joblib may have compressed, without opening it."""

from __future__ import annotations

import bz2
import gzip
import lzma
import zlib
from collections.abc import Iterator
from pathlib import Path
from typing import BinaryIO, cast

#: Maximum number of bytes that are searched.
MAX_SEARCHED_BYTES = 256 << 20
_BLOCK_BYTES = 1 << 20


def read_blocks(path: Path) -> Iterator[bytes]:
    """Yields the content in blocks, decompressed, up to a limit or to where it is damaged."""
    with path.open("rb") as file:
        magic = file.read(6)
        file.seek(0)
        source: BinaryIO = file
        if magic.startswith(b"\x1f\x8b"):
            source = cast("BinaryIO", gzip.GzipFile(fileobj=file))
        elif magic.startswith(b"BZh"):
            source = cast("BinaryIO", bz2.BZ2File(file))
        elif magic.startswith((b"\xfd7zXZ\0", b"\x5d\0")):
            source = cast("BinaryIO", lzma.LZMAFile(file))
        is_zlib = magic[:1] == b"x" and magic[1:2] in (b"\x01", b"\x5e", b"\x9c", b"\xda")
        blocks = _zlib_blocks(file) if is_zlib else iter(lambda: source.read(_BLOCK_BYTES), b"")
        left = MAX_SEARCHED_BYTES
        try:
            for block in blocks:
                yield block
                left -= len(block)
                if left <= 0:
                    return
        except (OSError, EOFError, zlib.error, lzma.LZMAError):
            return


def _zlib_blocks(file: BinaryIO) -> Iterator[bytes]:
    stream = zlib.decompressobj()
    while block := file.read(_BLOCK_BYTES):
        while block:
            yield stream.decompress(block, _BLOCK_BYTES)
            block = stream.unconsumed_tail
