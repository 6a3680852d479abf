"""Checks the reads that SQLite's cksumvfs lets pass.

It accepts a page of zeros, a short read, and a first page whose damage turns checksums off. It also
ignores the WAL, so a checkpoint would give a damaged frame a valid checksum.

The last page of a large value can really consist of zeros. Such a page is stored with a mark in
place of its checksum.

Only `xRead` of an open `sqlite3_file` is replaced, and the `xWrite` that checkpoints use. A VFS in
Python would also need the interpreter's lock for each commit, and would hold it during a sync.
"""

from __future__ import annotations

import ctypes
import os
import struct
import sys
from collections.abc import Callable
from ctypes import c_int, c_int64, c_void_p
from functools import cache, partial
from pathlib import Path

PAGE_BYTES = 4096
#: The bytes of each page that hold its checksum, and where the file's header has that number.
CHECKSUM_BYTES, RESERVED_AT = 8, 20
#: Returns whether a block, whose length is a power of two, ends with its checksum.
Matches = Callable[[bytes], bool]
#: `xRead` and `xWrite` take a file, a buffer, an amount and an offset, and return a result code.
_Method = Callable[[int, int, int, int], int]
_METHOD = ctypes.CFUNCTYPE(c_int, c_void_p, c_void_p, c_int, c_int64)
_OK, _NO_MEMORY, _SHORT_READ, _BAD_DATA = 0, 7, 522, 8202
_MARK = b"all zero"
_ZEROS, _MARKED_ZEROS = bytes(PAGE_BYTES), _MARK.rjust(PAGE_BYTES, b"\0")

_HEADER_BYTES, _WAL_HEADER_BYTES, _FRAME_HEADER_BYTES = 100, 32, 24
#: From the checksum of the previous frame to the end of this one.
_SPAN_BYTES = CHECKSUM_BYTES + PAGE_BYTES + _FRAME_HEADER_BYTES + PAGE_BYTES
_Span, _Page = ctypes.c_char * _SPAN_BYTES, ctypes.c_char * PAGE_BYTES
_PADDING = bytes(PAGE_BYTES - 3 * CHECKSUM_BYTES)
_STORED_SUM, _SUMMED_WORDS = struct.Struct(">II"), struct.Struct("<II")


class _Methods(ctypes.Structure):
    """Version 3 of `sqlite3_io_methods`."""

    _fields_ = (
        ("version", c_int),
        ("close", c_void_p),
        ("read", _METHOD),
        ("write", _METHOD),
        ("rest", c_void_p * 15),
    )


def check_reads(database_file: int | None, wal_file: int | None, matches: Matches) -> None:
    """Takes the addresses of a connection's files. Call it once, and turn off `cache_spill`,
    because frames that a transaction rewrites get their checksums only at its commit."""
    if sys.byteorder != "little":
        wal_file = None  # Its frames sum other words than cksumvfs does.
    for file, is_wal in ((database_file, False), (wal_file, True)):
        if file and (address := c_void_p.from_address(file).value):
            c_void_p.from_address(file).value = _with_checks(address, is_wal, matches)


def announce_checksums(file: int) -> bool:
    """Writes a stand-in for the header, from which cksumvfs learns to compute checksums."""
    header = b"SQLite format 3".ljust(RESERVED_AT, b"\0") + bytes([CHECKSUM_BYTES])
    buffer = ctypes.create_string_buffer(header, _HEADER_BYTES)
    methods = _Methods.from_address(c_void_p.from_address(file).value or 0)
    return bool(methods.write(file, ctypes.addressof(buffer), _HEADER_BYTES, 0) == _OK)


def mark_zeros(path: Path) -> None:
    """Completes a file that VACUUM INTO has just written. No connection may have it open."""
    with path.open("r+b", buffering=1 << 20) as file:
        for count, page in enumerate(iter(partial(file.read, PAGE_BYTES), b""), 1):
            if page == _ZEROS:
                os.pwrite(file.fileno(), _MARK, count * PAGE_BYTES - len(_MARK))


@cache
def _with_checks(address: int, is_wal: bool, matches: Matches) -> int:
    original = _Methods.from_address(address)
    methods = _Methods.from_buffer_copy(original)
    methods.version = min(original.version, 3)
    if is_wal:
        methods.read = _callback(_checking_frames(original.read, matches))
    else:
        methods.read = _callback(_checking_pages(original.read))
        methods.write = _callback(_marking_zeros(original.write))
    # Never freed, because a connection may close while the interpreter shuts down.
    ctypes.pythonapi.Py_IncRef(ctypes.py_object(methods))
    return ctypes.addressof(methods)


def _callback(method: _Method) -> object:
    def call(file: int, buffer: int, amount: int, offset: int, failed: int = _NO_MEMORY) -> int:
        try:
            return method(file, buffer, amount, offset)
        except BaseException:  # ctypes would swallow it, and return an arbitrary code.
            return failed

    return _METHOD(call)


def _marking_zeros(write: _Method) -> _Method:
    mark = ctypes.create_string_buffer(_MARK)

    def marking(file: int, buffer: int, amount: int, offset: int) -> int:
        result = write(file, buffer, amount, offset)  # It puts the checksum into the buffer.
        if result != _OK or amount != PAGE_BYTES or _Page.from_address(buffer).raw != _ZEROS:
            return result
        return write(file, ctypes.addressof(mark), len(_MARK), offset + amount - len(_MARK))

    return marking


def _checking_pages(read: _Method) -> _Method:
    def checked(file: int, buffer: int, amount: int, offset: int) -> int:
        result = read(file, buffer, amount, offset)
        if result not in (_OK, _BAD_DATA) or amount != PAGE_BYTES:
            return _BAD_DATA if result == _SHORT_READ else result
        page = _Page.from_address(buffer).raw
        if page == _ZEROS or (offset == 0 and page[RESERVED_AT] != CHECKSUM_BYTES):
            return _BAD_DATA
        return _OK if page == _MARKED_ZEROS else result

    return checked


def _checking_frames(read: _Method, matches: Matches) -> _Method:
    def checked(file: int, buffer: int, amount: int, offset: int) -> int:
        if amount != PAGE_BYTES:  # SQLite's recovery, which checks the frames itself.
            return read(file, buffer, amount, offset)
        # The first frame continues the checksum of the WAL's header.
        start = max(offset + PAGE_BYTES - _SPAN_BYTES, _WAL_HEADER_BYTES - CHECKSUM_BYTES)
        span, page_at = _Span(), offset - start
        result = read(file, ctypes.addressof(span), page_at + PAGE_BYTES, start)
        if result != _OK:
            return _BAD_DATA if result == _SHORT_READ else result
        data = span.raw
        header = data[page_at - _FRAME_HEADER_BYTES : page_at]
        page = data[page_at : page_at + PAGE_BYTES]
        if not any(header) or not matches(_as_block(data[:CHECKSUM_BYTES], header, page)):
            return _BAD_DATA
        _Page.from_address(buffer).raw = page
        return _OK

    return checked


def _as_block(previous_sum: bytes, header: bytes, page: bytes) -> bytes:
    """Rearranges a frame so that cksumvfs, which has the WAL's algorithm, can verify it. Zeros
    leave its sums at zero, and two more words set them to those of the previous frame."""
    first, second = _STORED_SUM.unpack(previous_sum)
    seed = _SUMMED_WORDS.pack(first, (second - first) & 0xFFFFFFFF)
    expected = _SUMMED_WORDS.pack(*_STORED_SUM.unpack(header[-CHECKSUM_BYTES:]))
    return b"".join((_PADDING, seed, header[:8], page, expected))
