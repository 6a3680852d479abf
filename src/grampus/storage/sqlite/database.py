"""Opens and uses connections to SQLite files in WAL mode.

One thread writes, and only it completes checkpoints. Readers use read-only connections for a short
time. There are no automatic checkpoints, so that `checkpoint` can report which transactions are
durable: with synchronous=NORMAL a power failure may lose the newest transactions as a whole, but
none from before a complete checkpoint. Failures of the disk raise StorageFailed; mistakes in the
SQL raise the exceptions of apsw.
"""

from __future__ import annotations

import logging
import os
import time
from collections.abc import Callable, Iterable, Iterator, Sequence
from contextlib import AbstractContextManager, closing, contextmanager, nullcontext
from itertools import islice
from operator import length_hint
from pathlib import Path
from typing import Any

import apsw

from grampus.errors import Overloaded
from grampus.storage.sqlite.checked_reads import CHECKSUM_BYTES
from grampus.storage.sqlite.checksums import (
    checksums_in_copy,
    load_extension,
    read_pages,
    start_checking,
)
from grampus.storage.sqlite.damage_reports import report
from grampus.storage.sqlite.errors import AFTER_DAMAGE, Damaged, StorageFailed

log = logging.getLogger("grampus.database.database")
Value = None | int | float | str | bytes

#: Milliseconds to wait for the lock of another connection. With one writer, only a checkpoint
#: causes this.
BUSY_TIMEOUT = 5_000
#: Number of prepared statements that a connection caches.
_STATEMENTS = 200
#: KiB of the page cache of a connection that writes, and of one that only reads.
_WRITER_CACHE = 64 * 1024
_READER_CACHE = 8 * 1024
#: Bytes to which the WAL file is truncated when SQLite restarts it.
_WAL_LIMIT = 64 * 1024 * 1024
#: Bytes that a copy leaves free on its disk, or a tenth of a smaller disk.
_KEPT_FREE = 64 * 1024 * 1024
_MEMORY = ":memory:"
#: Steps of SQLite's virtual machine between checks of the time limit.
_STEPS = 100_000
_STEPS_PER_REST = 100
#: For `Database.meter`: the microseconds that a query costs, with the usual work on its rows.
_STATEMENT_COST, _STEP_COST, _ROW_COST, _COLUMN_COST, _BYTE_COST = 20, 0.05, 15, 2, 0.1
_ADVICE: tuple[tuple[type[apsw.Error], str], ...] = (
    (apsw.FullError, "the disk is full; free some space, then start again"),
    (apsw.CorruptError, "the file is damaged"),
    (apsw.NotADBError, "it is not a database of Grampus, or it is damaged"),
    (apsw.ReadOnlyError, "it cannot be written; give this user access to it"),
    (apsw.CantOpenError, "it cannot be opened; check that it exists and who may access it"),
    (apsw.IOError, "the device reports an error; check it before starting again"),
    (apsw.PermissionsError, "access is denied; give this user access to it"),
    (apsw.NoLFSError, "the file system does not allow files of this size"),
)
#: Errors that are not caused by a mistake in the SQL.
_EXPECTED: tuple[type[apsw.Error], ...] = (apsw.InterruptError, *(kind for kind, _ in _ADVICE))


class Database:
    """A connection to one file, made by `open`.

    Rows are tuples; parameters are positional (`?`)."""

    def __init__(self, connection: apsw.Connection, path: str) -> None:
        self._connection = connection
        self._execute = connection.execute
        self._path = path
        #: True if every page is checked when it is read.
        self.has_checksums = False
        #: Monotonic time in seconds at which a query is aborted; None: no limit.
        self._until: float | None = None
        #: Is told the costs of each query as they arise, and can stop it with an exception.
        self.meter: Callable[[float], None] | None = None

    @classmethod
    def open(
        cls,
        path: Path | str,
        *,
        readonly: bool = False,
        synchronous: str = "NORMAL",
        cache_kib: int | None = None,
        checksums: bool = False,
    ) -> Database:
        """Opens or makes the file. `":memory:"` is a database of this connection only.

        `synchronous` is NORMAL if a log can restore the newest transactions, otherwise FULL. With
        `checksums`, a new file gets them, and earlier releases must never write to it. Raises
        StorageFailed."""
        if synchronous not in ("NORMAL", "FULL"):
            raise ValueError(f"synchronous is NORMAL or FULL, not {synchronous}")
        flags = apsw.SQLITE_OPEN_READONLY if readonly else apsw.SQLITE_OPEN_READWRITE
        if not readonly:
            flags |= apsw.SQLITE_OPEN_CREATE
        if cache_kib is None:
            cache_kib = _READER_CACHE if readonly else _WRITER_CACHE
        name = str(path)
        load_extension()
        try:
            if name != _MEMORY and not readonly:
                Path(name).touch(0o600)
            connection = apsw.Connection(name, flags, statementcachesize=_STATEMENTS)
        except OSError as error:
            raise StorageFailed(f"cannot open {name}: {error.strerror}") from error
        except _EXPECTED as error:
            raise _failed(name, error) from error
        database = cls(connection, name)
        try:
            connection.set_busy_timeout(BUSY_TIMEOUT)
            # Otherwise SQLite plans many statements again whenever a parameter has another value,
            # which takes several times as long as to run them.
            connection.config(apsw.SQLITE_DBCONFIG_ENABLE_QPSG, 1)
            if name != _MEMORY:
                database._prepare_file(checksums)
            database.execute(f"PRAGMA cache_size = -{cache_kib}")
            database.execute("PRAGMA foreign_keys = ON")
            if not readonly:
                database.execute(f"PRAGMA synchronous = {synchronous}")
                database.execute("PRAGMA wal_autocheckpoint = 0")
                database.execute(f"PRAGMA journal_size_limit = {_WAL_LIMIT}")
            else:
                database.value("SELECT count(*) FROM sqlite_schema")
        except BaseException:
            database.abandon()
            raise
        return database

    def _prepare_file(self, checksums: bool) -> None:
        connection = self._connection
        try:
            if not connection.readonly("main"):
                if checksums and self.value("PRAGMA page_count") == 0:
                    connection.reserve_bytes("main", CHECKSUM_BYTES)
                self.execute("PRAGMA journal_mode = WAL")
            self.has_checksums = start_checking(connection)
        except apsw.SQLError as error:  # As for an unknown format in the header.
            raise damaged(self._path, error) from error
        except _EXPECTED as error:
            raise _failed(self._path, error) from error

    def value_without_wal(self, sql: str) -> Any:
        """Like `value`, as of the last checkpoint. None if the file alone can't be read."""
        uri = f"{Path(self._path).absolute().as_uri()}?immutable=1"
        try:
            flags = apsw.SQLITE_OPEN_READONLY | apsw.SQLITE_OPEN_URI
            with closing(apsw.Connection(uri, flags)) as connection:
                return connection.execute(sql).get
        except apsw.Error:
            return None

    def limit_time(self, seconds: float) -> None:
        """Sets how many seconds all following statements may take together. The one that exceeds
        the limit raises Overloaded, even if it is short.

        An endless read would prevent SQLite from restarting the WAL."""
        if self._until is None:
            self._connection.set_progress_handler(self._is_late, _STEPS)
        self._until = time.monotonic() + seconds

    def rest_with(self, rest: Callable[[], object]) -> None:
        """Calls `rest` again and again during long statements. It replaces `limit_time`."""

        def on_progress() -> bool:
            rest()
            return False

        self._connection.set_progress_handler(on_progress, _STEPS_PER_REST)

    def _is_late(self) -> bool:
        if self.meter is not None:
            self.meter(_STEPS * _STEP_COST)
        return self._until is not None and time.monotonic() > self._until

    def wal_size(self) -> int:
        """Returns the bytes of the WAL file."""
        try:
            return Path(self._path + "-wal").stat().st_size
        except OSError:
            return 0

    def execute(self, sql: str, parameters: Sequence[Value] = ()) -> None:
        """Runs one statement to its end, and ignores its rows."""
        try:
            for _ in self._execute(sql, parameters):
                pass
        except _EXPECTED as error:
            raise _failed(self._path, error) from error

    def script(self, sql: str) -> None:
        """Runs several statements without parameters."""
        self.execute(sql)

    def executemany(self, sql: str, rows: Iterable[Sequence[Value]]) -> None:
        try:
            for _ in self._connection.executemany(sql, rows):
                pass
        except _EXPECTED as error:
            raise _failed(self._path, error) from error

    def query(self, sql: str, parameters: Sequence[Value] = ()) -> list[Any]:
        """Returns all rows. Raises Overloaded: see `limit_time`."""
        try:
            if self.meter is not None:
                return self._query_metered(self.meter, sql, parameters)
            return self._execute(sql, parameters).fetchall()
        except _EXPECTED as error:
            raise _failed(self._path, error) from error

    def _query_metered(
        self, meter: Callable[[float], None], sql: str, parameters: Sequence[Value]
    ) -> list[Any]:
        meter(_STATEMENT_COST)
        rows = []
        # An unfinished cursor would keep this connection at an old state of the file.
        with closing(self._execute(sql, parameters)) as cursor:
            for row in cursor:
                size = sum(map(length_hint, row))
                meter(_ROW_COST + _COLUMN_COST * len(row) + _BYTE_COST * size)
                rows.append(row)
        return rows

    def batches(self, sql: str, size: int) -> Iterator[list[Any]]:
        """Yields all rows, at most `size` at a time. Outside a transaction, they may belong to
        different states of the database."""
        try:
            cursor = self._execute(sql)
            while rows := list(islice(cursor, size)):
                yield rows
        except _EXPECTED as error:
            raise _failed(self._path, error) from error

    def one(self, sql: str, parameters: Sequence[Value] = ()) -> Any:
        """Returns the first row, or None."""
        rows = self.query(sql, parameters)
        return rows[0] if rows else None

    def value(self, sql: str, parameters: Sequence[Value] = ()) -> Any:
        """Returns the first column of the first row, or None."""
        rows = self.query(sql, parameters)
        return rows[0][0] if rows else None

    def changes(self) -> int:
        """Returns how many rows the last INSERT, UPDATE or DELETE has changed."""
        return self._connection.changes()

    def last_rowid(self) -> int:
        """Returns the rowid of the row that the last INSERT has added."""
        return self._connection.last_insert_rowid()

    @contextmanager
    def transaction(self) -> Iterator[None]:
        """Commits at the end, or rolls back if an exception is raised. Cannot be nested.

        On a read-only connection, all queries within it see the same state."""
        self.execute("BEGIN" if self._connection.readonly("main") else "BEGIN IMMEDIATE")
        try:
            yield
            self.execute("COMMIT")
        except BaseException:
            # After some disk errors SQLite has rolled back already.
            if self._connection.in_transaction:
                self._until = self.meter = None  # a limit must not interrupt the rollback, too
                self.execute("ROLLBACK")
            raise

    def snapshot(self) -> AbstractContextManager[None]:
        """Like `transaction`, for reading only. It can be nested."""
        return nullcontext() if self._connection.in_transaction else self.transaction()

    def checkpoint(self) -> bool:
        """Moves the WAL into the database file, and syncs both. Returns True if everything that was
        committed is durable now.

        Returns False if a reader needs old pages, or another connection makes a checkpoint."""
        try:
            frames, moved = self._connection.wal_checkpoint(mode=apsw.SQLITE_CHECKPOINT_PASSIVE)
        except (apsw.BusyError, apsw.LockedError):
            return False
        except _EXPECTED as error:
            raise _failed(self._path, error) from error
        return frames == moved

    @staticmethod
    def checkpoint_partly(path: Path | str) -> None:
        """Moves as much of the WAL as possible into the database file, over a second connection,
        while the first one writes. So the next `checkpoint` takes less time. Must not run beside
        `checkpoint`.

        Does nothing if a second connection cannot be opened, as without free file descriptors."""
        try:
            second = Database.open(path)
        except (StorageFailed, apsw.BusyError) as error:
            log.info("no part of the next checkpoint could be done in advance: %s", error)
            return
        try:
            second.checkpoint()
        finally:
            second.close()

    def copy_to(self, path: Path, *, checksums: bool = False) -> None:
        """Writes a compact copy of the present state to a new file, without a sync. It has
        checksums if this file has them, or with `checksums`.

        Raises StorageFailed, and leaves no file, if the copy would fill the disk. The log of this
        node is usually on the same disk, and a full disk ends the node."""
        pages = self.value("PRAGMA page_count") - self.value("PRAGMA freelist_count")
        disk = os.statvfs(path.parent)
        total, free = disk.f_blocks * disk.f_frsize, disk.f_bavail * disk.f_frsize
        needed = pages * self.value("PRAGMA page_size") + min(_KEPT_FREE, total // 10)
        if free < needed:
            raise StorageFailed(
                f"no copy of {self._path} is made: it needs {needed >> 20} MiB of free"
                f" space, and {path.parent} has {free >> 20} MiB; free some space"
            )
        checksums = checksums or self.has_checksums
        try:
            with checksums_in_copy(self._connection, path) if checksums else nullcontext():
                self.execute("VACUUM INTO ?", (str(path),))
        except BaseException:
            path.unlink(missing_ok=True)
            raise

    def check(self, *, indexes: bool = False) -> None:
        """Raises Damaged if pages or rows are damaged. With `indexes`, which takes longer, also if
        an index disagrees with its table."""
        self._connection.release_memory()
        found = self.value(f"PRAGMA {'integrity' if indexes else 'quick'}_check(1)")
        if found != "ok":
            raise damaged(self._path, " ".join(found.split()))

    def verify_pages(self, first: int, count: int) -> int | None:
        """Checks the checksums of some pages, which count from 1. Returns the number of the next
        one, or None if none is left to check. Raises Damaged."""
        if not self.has_checksums:
            return None
        try:
            return read_pages(self._connection, first, count)
        except apsw.IOError:
            self.check()  # The page may be unused, or have a newer version in the WAL.
            return None

    def abandon(self) -> None:
        """Closes the connection, and leaves the file and its WAL as they are."""
        self._connection.config(apsw.SQLITE_DBCONFIG_NO_CKPT_ON_CLOSE, 1)
        self._connection.close(True)

    def close(self) -> None:
        """Closes the connection. May be repeated."""
        try:
            self._connection.close()
        except _EXPECTED as error:
            raise _failed(self._path, error) from error


def damaged(path: object, reason: object) -> Damaged:
    """Returns the error for a damaged database, and reports it."""
    return report(Damaged(f"database {path} is damaged ({reason}); {AFTER_DAMAGE}", path))


def _failed(path: str, error: apsw.Error) -> StorageFailed | Overloaded:
    if isinstance(error, apsw.InterruptError):
        return Overloaded("this read takes too long: request less, or try again later")
    code = getattr(error, "extendedresult", None)
    if code == apsw.SQLITE_IOERR_DATA:
        return damaged(path, "a page doesn't match its checksum")
    if code in (apsw.SQLITE_IOERR_SHORT_READ, apsw.SQLITE_IOERR_CORRUPTFS):
        return damaged(path, "a page can't be read")
    advice = next(text for kind, text in _ADVICE if isinstance(error, kind))
    if isinstance(error, apsw.CorruptError | apsw.NotADBError):
        return report(Damaged(f"database {path}: {advice} ({error}); {AFTER_DAMAGE}", path))
    return StorageFailed(f"database {path}: {advice} ({error})")
