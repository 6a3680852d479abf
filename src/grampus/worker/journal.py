"""The journal of a worker, `DIR/worker/journal.db`: the entries of `core.journal_state` in a file.

    record = length of the payload, CRC-32 of the payload, payload (one entry, msgpack)

Records are written without `fsync`, so that no write waits for the disk. They survive the death of
the process. After a power failure they are useless in any case, because the warden that they
describe is gone too. An incomplete record and everything after it is cut off. When the file has
grown, it is replaced by a new one with the entries that still count.
"""

from __future__ import annotations

import os
import struct
import zlib
from collections.abc import Iterable, Iterator
from pathlib import Path

import msgspec

from grampus.storage.sqlite import StorageFailed
from grampus.worker.core.journal_state import Entry, JournalState

#: The file is rewritten when it has grown by this much since the last time.
MAX_GROWTH_BYTES = 4 << 20
_HEAD = struct.Struct("<II")


class Journal:
    """An open journal file, created by `open`. Raises StorageFailed if it cannot be written."""

    def __init__(self, path: Path, fd: int, size: int, state: JournalState) -> None:
        self._path = path
        self._fd = fd
        self._size = size
        #: Size after the last rewrite.
        self._floor = 0
        #: The state that an earlier process has left.
        self.state = state
        self._encode = msgspec.msgpack.Encoder().encode

    @classmethod
    def open(cls, path: Path) -> Journal:
        try:
            fd = os.open(path, os.O_RDWR | os.O_CREAT | os.O_CLOEXEC | os.O_NOFOLLOW, 0o600)
            try:
                with open(fd, "rb", closefd=False) as file:
                    data = file.read()
                state, size = _read(data)
                os.ftruncate(fd, size)
            except BaseException:
                os.close(fd)
                raise
        except OSError as error:
            raise _failed(path, error) from error
        return cls(path, fd, size, state)

    def write(self, entries: Iterable[Entry]) -> None:
        """Appends all entries in a single write."""
        data = b"".join(map(self._record, entries))
        try:
            _write(self._fd, data, self._size)
        except OSError as error:
            raise _failed(self._path, error) from error
        self._size += len(data)

    @property
    def needs_rewrite(self) -> bool:
        """True if the file has grown so much that `rewrite` should be called."""
        return self._size - self._floor > MAX_GROWTH_BYTES

    def rewrite(self, state: JournalState) -> None:
        """Atomically replaces the file by one that contains only `state`."""
        data = b"".join(map(self._record, state.entries()))
        aside = self._path.with_suffix(".new")
        try:
            fd = os.open(aside, os.O_RDWR | os.O_CREAT | os.O_TRUNC | os.O_CLOEXEC, 0o600)
            try:
                _write(fd, data, 0)
                os.rename(aside, self._path)
            except BaseException:
                os.close(fd)
                raise
        except OSError as error:
            raise _failed(self._path, error) from error
        os.close(self._fd)
        self._fd, self._size, self._floor = fd, len(data), len(data)

    def close(self) -> None:
        """Closes the file. May be called repeatedly."""
        if self._fd >= 0:
            os.close(self._fd)
            self._fd = -1

    def _record(self, entry: Entry) -> bytes:
        payload = self._encode(entry)
        return _HEAD.pack(len(payload), zlib.crc32(payload)) + payload


def _read(data: bytes) -> tuple[JournalState, int]:
    """Returns the sum of all complete records, and where the last one ends."""
    state, size = JournalState(), 0
    decode = msgspec.msgpack.Decoder(Entry).decode
    for payload in _payloads(data):
        try:
            state.add([decode(payload)])
        except msgspec.DecodeError:
            # Written by another version of Grampus. An incomplete state would be worse than none.
            return JournalState(), 0
        size += _HEAD.size + len(payload)
    return state, size


def _payloads(data: bytes) -> Iterator[bytes]:
    at = 0
    while at + _HEAD.size <= len(data):
        length, crc = _HEAD.unpack_from(data, at)
        at += _HEAD.size
        payload = data[at : at + length]
        if len(payload) < length or not length or zlib.crc32(payload) != crc:
            return
        at += length
        yield payload


def _write(fd: int, data: bytes, at: int) -> None:
    while (written := os.pwrite(fd, data, at)) < len(data):
        data, at = data[written:], at + written


def _failed(path: Path, error: OSError) -> StorageFailed:
    return StorageFailed(f"the worker's journal {path}: {error.strerror or error}")
