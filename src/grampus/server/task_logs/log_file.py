"""Stores output of attempts in one SQLite file."""

from __future__ import annotations

import os
from contextlib import suppress
from importlib.resources import files
from pathlib import Path
from typing import NamedTuple

from grampus.protocol.logs import MAX_PART_BYTES
from grampus.storage.sqlite import Database

_PAGE_BYTES = 4096
_CACHE_KIB = 2048
#: A checkpoint moves the WAL into the file when the WAL has this many bytes.
_MAX_WAL_BYTES = 16 << 20
#: Maximum number of pieces that one read returns. A stream that grows slowly has many short ones.
_MAX_PIECES = 2000
#: Maximum number of runs that are deleted in one transaction.
_RUNS_PER_DELETE = 500


class StreamName(NamedTuple):
    run: str
    task: str
    attempt: int
    #: `stdout` or `stderr`.
    stream: str


class StreamRow(NamedTuple):
    id: int
    size: int
    is_complete: bool


class Piece(NamedTuple):
    offset: int
    at: int
    data: bytes


class LogFile:
    """Open file with output of attempts, for use by one thread. All methods raise StorageFailed."""

    def __init__(self, path: Path, checksums: bool = False) -> None:
        self.path = path
        self.number = int(path.stem)
        #: Wall time in ms of the last new output. Streams that began later are not in this file.
        self.written_at = _last_change(path)
        self.db = Database.open(path, cache_kib=_CACHE_KIB, checksums=checksums)
        with self.db.transaction():
            # A process may have been killed before it had made the tables.
            self.db.script(
                files("grampus.server.task_logs").joinpath("schema.sql").read_text("utf-8")
            )
        self.size = self._read_size()

    def _read_size(self) -> int:
        """Returns the size of the file and its WAL in bytes."""
        pages: int = self.db.value("PRAGMA page_count")
        return pages * _PAGE_BYTES + self.db.wal_size()

    def find(self, name: StreamName) -> StreamRow | None:
        row = self.db.one(
            "SELECT id, size, complete FROM stream"
            " WHERE run = ? AND task = ? AND attempt = ? AND name = ?",
            name,
        )
        return None if row is None else StreamRow(row[0], row[1], bool(row[2]))

    def has_ended(self, run: str, task: str, attempt: int) -> bool | None:
        """Returns whether a stream of this attempt is complete, or None if none is in this file."""
        found = self.db.value(
            "SELECT max(complete) FROM stream WHERE run = ? AND task = ? AND attempt = ?",
            (run, task, attempt),
        )
        return None if found is None else bool(found)

    def bytes_of(self, run: str) -> int:
        found: int | None = self.db.value("SELECT sum(bytes) FROM stream WHERE run = ?", (run,))
        return found or 0

    def add_stream(self, name: StreamName, first: Piece, is_complete: bool) -> int:
        """Adds a stream with its first piece in this file, and returns the id of the stream."""
        length = len(first.data)
        self.db.execute(
            "INSERT INTO stream (run, task, attempt, name, size, complete, bytes)"
            " VALUES (?, ?, ?, ?, ?, ?, ?)",
            (*name, first.offset + length, is_complete, length),
        )
        stream = self.db.last_rowid()
        self._insert_piece(stream, first)
        return stream

    def add_piece(self, stream: int, piece: Piece, is_complete: bool) -> None:
        """Adds a piece at the end of a stream. Its data may be empty."""
        self._insert_piece(stream, piece)
        self.db.execute(
            "UPDATE stream SET size = ?, complete = ?, bytes = bytes + ? WHERE id = ?",
            (piece.offset + len(piece.data), is_complete, len(piece.data), stream),
        )

    def _insert_piece(self, stream: int, piece: Piece) -> None:
        offset, at, data = piece
        if data:
            self.db.execute(
                "INSERT INTO piece (stream, offset, length, at, data) VALUES (?, ?, ?, ?, ?)",
                (stream, offset, len(data), at, data),
            )

    def remove_middle(self, stream: int, start: int, stop: int) -> int:
        """Removes the pieces between two positions. Returns how many bytes they had."""
        where = "stream = ? AND offset >= ? AND offset < ? AND offset + length <= ?"
        among = (stream, start, stop, stop)
        removed: int | None = self.db.value(f"SELECT sum(length) FROM piece WHERE {where}", among)
        if removed:
            self.db.execute(f"DELETE FROM piece WHERE {where}", among)
            self.db.execute("UPDATE stream SET bytes = bytes - ? WHERE id = ?", (removed, stream))
        return removed or 0

    def pieces(self, stream: int, offset: int, limit: int) -> list[Piece]:
        """Returns the pieces from the one that contains `offset` on, with at least `limit` bytes if
        there are so many."""
        where = "stream = ? AND offset > ? AND offset + length > ?"
        begin = (stream, offset - MAX_PART_BYTES, offset)
        known = self.db.query(
            f"SELECT offset, length FROM piece WHERE {where} ORDER BY offset LIMIT {_MAX_PIECES}",
            begin,
        )
        last, missing = -1, limit
        for start, length in known:
            last = start
            missing -= start + length - max(start, offset)
            if missing <= 0:
                break
        return [
            Piece(*row)
            for row in self.db.query(
                f"SELECT offset, at, data FROM piece WHERE {where} AND offset <= ? ORDER BY offset",
                (*begin, last),
            )
        ]

    def streams(self, after: StreamName, limit: int) -> list[StreamName]:
        """Returns the names of the next streams after `after`, in the order of their names."""
        return [
            StreamName(*row)
            for row in self.db.query(
                "SELECT run, task, attempt, name FROM stream"
                " WHERE (run, task, attempt, name) > (?, ?, ?, ?)"
                " ORDER BY run, task, attempt, name LIMIT ?",
                (*after, limit),
            )
        ]

    def runs(self) -> list[str]:
        return [run for (run,) in self.db.query("SELECT DISTINCT run FROM stream")]

    def is_empty(self) -> bool:
        return self.db.value("SELECT 1 FROM stream LIMIT 1") is None

    def remove_attempts(self, run: str, task: str, before: int) -> None:
        """Removes the output of attempts with a lower number than `before`."""
        where = "run = ? AND task = ? AND attempt < ?"
        for sql in (
            f"DELETE FROM piece WHERE stream IN (SELECT id FROM stream WHERE {where})",
            f"DELETE FROM stream WHERE {where}",
        ):
            self.db.execute(sql, (run, task, before))

    def remove_runs(self, runs: list[str]) -> None:
        for start in range(0, len(runs), _RUNS_PER_DELETE):
            some = runs[start : start + _RUNS_PER_DELETE]
            marks = ", ".join("?" * len(some))
            with self.db.transaction():
                self.db.execute(
                    "DELETE FROM piece WHERE stream IN"
                    f" (SELECT id FROM stream WHERE run IN ({marks}))",
                    some,
                )
                self.db.execute(f"DELETE FROM stream WHERE run IN ({marks})", some)

    def on_written(self, now: int, max_bytes: int) -> None:
        """Updates time and size, and makes a checkpoint if the WAL is large. Call this after each
        transaction that has added output. `max_bytes` is the size limit of a file."""
        self.written_at = now
        self.size = self._read_size()
        if self.db.wal_size() > min(_MAX_WAL_BYTES, max_bytes // 4):
            self.db.checkpoint()
            # This restarts the WAL. Damage to its old frames could bring back outdated pages.
            self.db.execute("PRAGMA user_version = 0")

    def finish(self) -> None:
        """Removes the WAL, because the next output goes into another file."""
        self.db.close()
        self.db = Database.open(self.path, cache_kib=_CACHE_KIB)
        self.size = self._read_size()

    def remove(self) -> None:
        """Removes the file, which may be damaged."""
        with suppress(Exception):  # Its data are not needed any more.
            self.db.close()
        remove_file(self.path)


def remove_file(path: Path) -> None:
    for suffix in ("", "-wal", "-shm"):
        with suppress(FileNotFoundError):
            os.unlink(f"{path}{suffix}")


def _last_change(path: Path) -> int:
    """Returns the time in ms at which the file or its WAL was changed last."""
    times = []
    for name in (path, f"{path}-wal"):
        with suppress(FileNotFoundError):
            times.append(os.stat(name).st_mtime_ns // 1_000_000)
    return max(times, default=0)
