"""Reads the bytes of a pickle, which joblib may have compressed, without opening it."""

from __future__ import annotations

import bz2
import gzip
import lzma
import zlib
from collections.abc import Iterator
from contextlib import suppress
from pathlib import Path
from typing import BinaryIO, cast

#: Maximum number of bytes that are searched in a pickle, and in a file that may only contain one,
#: such as PyTorch's, where it comes first.
MAX_PICKLE_BYTES, MAX_OTHER_BYTES = 1 << 40, 256 << 20
#: The first bytes of a pickle since protocol 2, and of most earlier ones.
_BEGINNINGS = (b"\x80", b"c", b"(")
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
        elif magic.startswith(b"\x04\x22\x4d\x18"):
            with suppress(ImportError):  # Then this process can't open the pickle either.
                from lz4.frame import LZ4FrameFile

                source = LZ4FrameFile(file)
        is_zlib = magic[:1] == b"x" and magic[1:2] in (b"\x01", b"\x5e", b"\x9c", b"\xda")
        blocks = _zlib_blocks(file) if is_zlib else iter(lambda: source.read(_BLOCK_BYTES), b"")
        left = None
        try:
            for block in blocks:
                yield block
                if left is None:
                    left = MAX_PICKLE_BYTES if block.startswith(_BEGINNINGS) else MAX_OTHER_BYTES
                left -= len(block)
                if left <= 0:
                    return
        except (OSError, EOFError, RuntimeError, zlib.error, lzma.LZMAError):
            return


def _zlib_blocks(file: BinaryIO) -> Iterator[bytes]:
    stream = zlib.decompressobj()
    while block := file.read(_BLOCK_BYTES):
        while block:
            yield stream.decompress(block, _BLOCK_BYTES)
            block = stream.unconsumed_tail
