"""Gives the copy page checksums, with Python's own SQLite, which MLflow needs.

The extension can serve only one SQLite in a process, so don't use `storage.sqlite.Database` here.
"""

from __future__ import annotations

import _sqlite3
import ctypes
import logging
import os
import sqlite3
import struct
from collections.abc import Iterator
from contextlib import closing, contextmanager
from ctypes import c_int, c_void_p
from functools import cache
from pathlib import Path

from grampus.storage.sqlite.checked_reads import (
    CHECKSUM_BYTES,
    PAGE_BYTES,
    RESERVED_AT,
    check_reads,
)
from grampus.storage.sqlite.checksums import EXTENSION

log = logging.getLogger("grampus.experiments")

_FILE_POINTER, _JOURNAL_POINTER = 7, 28
#: Where the first page says at which byte its cells begin.
_CELLS_AT = 105


@cache
def load_extension() -> bool:
    try:
        with closing(sqlite3.connect(":memory:")) as sql:
            sql.enable_load_extension(True)
            sql.load_extension(EXTENSION)
    except (AttributeError, sqlite3.OperationalError) as error:
        if _load_through_library():
            return True
        log.warning("this Python can't give the copy of the experiments checksums: %s", error)
        return False
    return True


def _library() -> ctypes.CDLL:
    return ctypes.CDLL(getattr(_sqlite3, "__file__", None))


def _load_through_library() -> bool:
    """By default, Python is built without the method, although its SQLite has the function."""
    library, handle = _library(), c_void_p()
    if not hasattr(library, "sqlite3_load_extension"):
        return False
    failure = (
        library.sqlite3_open(b":memory:", ctypes.byref(handle))
        or library.sqlite3_enable_load_extension(handle, 1)
        or library.sqlite3_load_extension(handle, os.fsencode(EXTENSION), None, None)
    )
    library.sqlite3_close(handle)
    return not failure


def has_checksums(path: Path) -> bool:
    with path.open("rb") as file:
        return file.read(RESERVED_AT + 1)[RESERVED_AT:] == bytes([CHECKSUM_BYTES])


def create_empty(path: Path) -> None:
    """Python's module has no call that reserves the bytes, so this edits the only page."""
    with closing(sqlite3.connect(path)) as sql:
        sql.executescript(f"PRAGMA page_size = {PAGE_BYTES}; VACUUM")
    page = bytearray(path.read_bytes()[:-CHECKSUM_BYTES])
    page[RESERVED_AT] = CHECKSUM_BYTES
    struct.pack_into(">H", page, _CELLS_AT, len(page))
    first = second = 0
    for one, other in struct.iter_unpack("<II", page):
        first = (first + one + second) & 0xFFFFFFFF
        second = (second + other + first) & 0xFFFFFFFF
    path.write_bytes(page + struct.pack("<II", first, second))


def connect(path: Path, factory: type[sqlite3.Connection]) -> sqlite3.Connection:
    """Opens the file in WAL mode. If this Python hides SQLite's functions, reads get only the
    checks of cksumvfs, without those of `checked_reads`."""
    library = _library()
    with _new_handles(library) as handles:
        sql = sqlite3.connect(path, isolation_level=None, factory=factory)
    sql.executescript("PRAGMA journal_mode = WAL; PRAGMA user_version")
    if sql.execute("PRAGMA checksum_verification").fetchone() == ("1",):
        sql.execute("PRAGMA cache_spill = 0")
        for handle in handles:
            file, wal = c_void_p(), c_void_p()
            library.sqlite3_file_control(handle, b"main", _FILE_POINTER, ctypes.byref(file))
            library.sqlite3_file_control(handle, b"main", _JOURNAL_POINTER, ctypes.byref(wal))
            check_reads(file.value, wal.value, _matches)
    return sql


@contextmanager
def _new_handles(library: ctypes.CDLL) -> Iterator[list[c_void_p]]:
    """Collects the `sqlite3*` of the connections that are opened meanwhile."""
    handles: list[c_void_p] = []
    if not hasattr(library, "sqlite3_auto_extension"):
        yield handles
        return

    def on_open(handle: int, error: int, api: int) -> int:
        handles.append(c_void_p(handle))
        return 0

    callback = ctypes.CFUNCTYPE(c_int, c_void_p, c_void_p, c_void_p)(on_open)
    library.sqlite3_auto_extension(callback)
    try:
        yield handles
    finally:
        library.sqlite3_cancel_auto_extension(callback)


@cache
def _calculator() -> sqlite3.Connection:
    return sqlite3.connect(":memory:", check_same_thread=False)


def _matches(block: bytes) -> bool:
    return bool(_calculator().execute("SELECT verify_checksum(?)", (block,)).fetchone()[0])


def is_damage(error: BaseException) -> bool:
    while error.__cause__ is not None:  # SQLAlchemy and MLflow wrap it.
        error = error.__cause__
    name = getattr(error, "sqlite_errorname", "")
    return name in ("SQLITE_IOERR_DATA", "SQLITE_CORRUPT", "SQLITE_NOTADB")
