"""Turns on the page checksums of a connection, if its file has them."""

from __future__ import annotations

import ctypes
import threading
from collections.abc import Iterator
from contextlib import contextmanager
from functools import cache
from pathlib import Path

import apsw

from grampus.storage.sqlite.checked_reads import (
    CHECKSUM_BYTES,
    PAGE_BYTES,
    RESERVED_AT,
    announce_checksums,
    check_reads,
    mark_zeros,
)
from grampus.storage.sqlite.errors import StorageFailed

EXTENSION = str(Path(apsw.__file__).with_name("sqlite_extra_binaries") / "cksumvfs")
#: SQLite keeps its locks in this page, and never writes it.
_LOCK_PAGE = (1 << 30) // PAGE_BYTES + 1
_PAGE_COUNT = slice(28, 32)
_local = threading.local()


@cache
def load_extension() -> None:
    """Makes cksumvfs the default of all later connections. It leaves other files as they are."""
    connection = apsw.Connection(":memory:")
    try:
        connection.enable_load_extension(True)
        connection.load_extension(EXTENSION)
    except apsw.ExtensionLoadingError as error:
        raise StorageFailed(
            f"this build of apsw lacks SQLite's checksum extension ({error}): install its wheel"
            " with pip install --force-reinstall --only-binary apsw apsw"
        ) from error
    finally:
        connection.close()


def start_checking(connection: apsw.Connection) -> bool:
    """Returns whether the file has checksums. Raises the errors of apsw."""
    connection.pragma("user_version")  # It opens the WAL, and reads only the first page.
    if connection.pragma("checksum_verification") != "1":
        _, first = connection.read("main", 0, 0, PAGE_BYTES)
        mended = first[:RESERVED_AT] + bytes([CHECKSUM_BYTES]) + first[RESERVED_AT + 1 :]
        # The WAL may have an intact first page.
        if _matches(mended) or connection.reserve_bytes("main"):
            raise apsw.CorruptError("its header is wrong")
        return False
    file, wal = ctypes.c_void_p(), ctypes.c_void_p()
    connection.file_control("main", apsw.SQLITE_FCNTL_FILE_POINTER, ctypes.addressof(file))
    connection.file_control("main", apsw.SQLITE_FCNTL_JOURNAL_POINTER, ctypes.addressof(wal))
    check_reads(file.value, wal.value, _matches)
    connection.release_memory()  # So that the first page is read again.
    connection.pragma("cache_spill", 0)
    return True


@contextmanager
def checksums_in_copy(connection: apsw.Connection, path: Path) -> Iterator[None]:
    """Surrounds a VACUUM INTO. That writes the header last, so cksumvfs would skip all pages that
    don't fit into the cache. The authorizer runs once the new file is locked, before any rows."""
    is_announced = False

    def authorize(action: int, _: object, __: object, schema: str | None, ___: object) -> int:
        nonlocal is_announced
        if is_announced or not schema or schema == "main":
            return apsw.SQLITE_OK
        if connection.txn_state(schema) == apsw.SQLITE_TXN_WRITE:
            file = ctypes.c_void_p()
            connection.file_control(schema, apsw.SQLITE_FCNTL_FILE_POINTER, ctypes.addressof(file))
            if not (file.value and announce_checksums(file.value)):
                raise StorageFailed(f"cannot write {path}: check its disk")
            is_announced = True
        return apsw.SQLITE_OK

    connection.reserve_bytes("main", CHECKSUM_BYTES)
    connection.set_authorizer(authorize)
    try:
        yield
    finally:
        connection.set_authorizer(None)
    mark_zeros(path)


def read_pages(connection: apsw.Connection, first: int, count: int) -> int | None:
    """Reads pages of the file itself, without its WAL. Returns the number of the next one, or None
    at the end. Raises apsw.IOError, also for a page that a checkpoint is just writing."""
    _, header = connection.read("main", 0, 0, PAGE_BYTES)
    end = int.from_bytes(header[_PAGE_COUNT]) + 1
    for number in range(first, min(first + count, end)):
        if number != _LOCK_PAGE:
            connection.read("main", 0, (number - 1) * PAGE_BYTES, PAGE_BYTES)
    return first + count if first + count < end else None


def _matches(block: bytes) -> bool:
    try:
        cursor = _local.cursor
    except AttributeError:
        cursor = _local.cursor = apsw.Connection(":memory:").cursor()
    return bool(cursor.execute("SELECT verify_checksum(?)", (block,)).get)
