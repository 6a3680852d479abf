"""Maps files into memory, and reads memory like a file."""

from __future__ import annotations

import io
import os
import sys
import weakref
from collections.abc import Iterable, Iterator, Sequence
from typing import Any, BinaryIO

#: Smaller files are read, because a process can have only so many mappings.
MIN_MAPPED_BYTES = 1024 * 1024
#: Without it, Linux refuses to map a file that is larger than the machine's memory.
_MAP_NORESERVE = 0x4000
_MAP_FIXED = 0x10


def map_file(file: BinaryIO) -> memoryview:
    """Returns the bytes of a file, which may then be closed or deleted. Changing them takes private
    memory, and leaves the file as it is."""
    size = file.seek(0, os.SEEK_END)
    if size >= MIN_MAPPED_BYTES and sys.platform == "linux":
        return _map([file], [size])
    file.seek(0)
    return memoryview(bytearray(file.read()))


def map_joined(paths: Sequence[str]) -> memoryview:
    """Like `map_file`, for files in a row. All but the last one must consist of whole pages."""

    def files() -> Iterator[BinaryIO]:
        for path in paths:
            with open(path, "rb") as file:
                yield file

    return _map(files(), [os.path.getsize(path) for path in paths])


def _map(files: Iterable[BinaryIO], sizes: Sequence[int]) -> memoryview:
    # `mmap.mmap` holds a descriptor for each mapping, and a list can have thousands of results.
    import ctypes
    import mmap

    libc = ctypes.CDLL(None, use_errno=True)
    libc.mmap.restype = ctypes.c_ssize_t
    access, flags = mmap.PROT_READ | mmap.PROT_WRITE, mmap.MAP_PRIVATE | _MAP_NORESERVE

    def place(file: BinaryIO, size: int, at: int = 0) -> int:
        where, how = ctypes.c_void_p(at), flags | _MAP_FIXED if at else flags
        found = libc.mmap(where, ctypes.c_size_t(size), access, how, file.fileno(), ctypes.c_long())
        if found == -1:
            raise OSError(ctypes.get_errno(), os.strerror(ctypes.get_errno()))
        return int(found)

    # The first mapping takes the addresses for all, and the others replace its end.
    files, size = iter(files), sum(sizes)
    address = place(next(files), size)
    memory = (ctypes.c_ubyte * size).from_address(address)
    unmap = weakref.finalize(memory, libc.munmap, ctypes.c_void_p(address), ctypes.c_size_t(size))
    unmap.atexit = False  # Other exit handlers may still use the memory.
    for number, file in enumerate(files, 1):
        place(file, sizes[number], address + sum(sizes[:number]))
    return memoryview(memory).cast("B")


class _MemoryReader(io.RawIOBase):
    def __init__(self, data: memoryview) -> None:
        self._data, self._position = data, 0

    def readable(self) -> bool:
        return True

    def seekable(self) -> bool:
        return True

    def seek(self, offset: int, whence: int = os.SEEK_SET) -> int:
        self._position = offset + (0, self._position, len(self._data))[whence]
        return self._position

    def readinto(self, buffer: Any) -> int:
        piece = self._data[self._position : self._position + len(buffer)]
        buffer[: len(piece)] = piece
        self._position += len(piece)
        return len(piece)


def as_file(data: memoryview) -> BinaryIO:
    """Like `io.BytesIO`, without its copy."""
    return io.BufferedReader(_MemoryReader(data))
