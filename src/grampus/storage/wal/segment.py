"""Reads and writes one file of the log. `log` interprets the records.

Zeros are written ahead of the records, `PREALLOCATED_BYTES` at a time. A record then overwrites
them without changing size or extents of the file, so that a sync is a single write to the device.
"""

from __future__ import annotations

import os
from array import array
from pathlib import Path

from grampus.storage.sqlite.errors import AFTER_DAMAGE, storage_failed
from grampus.storage.wal.disk import Disk
from grampus.storage.wal.end_mark import read_marked_end
from grampus.storage.wal.record import (
    HEADER_BYTES,
    RECORD_HEAD_BYTES,
    Entry,
    Header,
    Kind,
    LogCorrupt,
    Record,
    decode_record,
    encode_record,
    find_witness,
    payload_length,
    scan,
)

#: Written into the padding of the header when another segment follows, so that its loss is noticed.
HAS_SUCCESSOR = b"next"
_HAS_SUCCESSOR_AT = HEADER_BYTES - len(HAS_SUCCESSOR)
#: Bytes of zeros that are written ahead at a time, in less than a millisecond on a local disk.
PREALLOCATED_BYTES = 256 * 1024


class Segment:
    """One file of the log, made by `create` or `load`. It contains the entries from `first_index`
    to `next_index` - 1, at `offsets`."""

    def __init__(
        self, disk: Disk, path: Path, fd: int, header: Header, end: int, size: int
    ) -> None:
        self.path = path
        self.header = header
        self.first_index = header.first_index
        #: True if the file is marked as followed by another segment.
        self.has_successor = False
        self.offsets = array("I")
        #: Offset of the next record. Everything before it is durable.
        self.end = end
        self._size = size
        self._disk = disk
        self._fd = fd

    @classmethod
    def create(cls, disk: Disk, path: Path, header: Header) -> Segment:
        """Makes a segment durably. After a crash it is complete or absent."""
        new = path.with_suffix(".new")
        fd = disk.open(new, create=True)
        try:
            disk.write(fd, header.encode().ljust(PREALLOCATED_BYTES, b"\0"), 0)
            disk.sync(fd)
            disk.rename(new, path)
            disk.sync_folder(path.parent)
        except BaseException:
            disk.close(fd)
            raise
        return cls(disk, path, fd, header, HEADER_BYTES, PREALLOCATED_BYTES)

    @staticmethod
    def read_header(path: Path) -> Header:
        try:
            with path.open("rb") as file:
                return Header.decode(file.read(HEADER_BYTES))
        except LogCorrupt as error:
            raise LogCorrupt(f"log segment {path} cannot be used: {error}") from error
        except OSError as error:
            raise storage_failed("read", path, error) from error

    @classmethod
    def load(cls, disk: Disk, path: Path, until: int | None) -> tuple[Segment, list[Record]]:
        """Reads and checks the whole segment. `until` is its end according to the next segment;
        None for the newest one.

        Raises StorageFailed, or LogCorrupt if durable bytes are damaged."""
        marked = read_marked_end(path.parent, int(path.stem))
        try:
            data = path.read_bytes()
        except OSError as error:
            raise storage_failed("read", path, error) from error
        header, records, end = read_records(path, data, until, marked)
        segment = cls(disk, path, disk.open(path), header, end, len(data))
        segment.has_successor = data[_HAS_SUCCESSOR_AT:HEADER_BYTES] == HAS_SUCCESSOR
        if until is None:
            segment._repair_tail(data, max((r.synced for r in records), default=HEADER_BYTES))
        return segment, records

    def _repair_tail(self, data: bytes, watermark: int) -> None:
        """Removes an incomplete write from the end, and makes the valid records durable.

        Complete records may follow an incomplete one. They would become valid again after a new
        record of the same size. Everything above `watermark`, the last offset that is proven to be
        durable, is written again: after a failed sync of an earlier process, the kernel may treat a
        page as clean that never reached the disk."""
        try:
            if data.count(0, self.end) != len(data) - self.end:
                self._disk.truncate(self._fd, self.end)
                self._size = self.end
            if watermark < self.end:
                self._disk.write(self._fd, data[watermark : self.end], watermark)
            self._disk.sync(self._fd)
        except BaseException:
            self.close()
            raise

    @property
    def next_index(self) -> int:
        """Index that follows its last entry."""
        return self.first_index + len(self.offsets)

    def append(self, records: list[tuple[Kind, int, int, bytes]]) -> list[int]:
        """Writes records (kind, index, term, payload) with one sync; returns their offsets.

        After an exception the file may contain some of them, and must be loaded again."""
        out, offsets, end = [], [], self.end
        for kind, index, term, payload in records:
            data = encode_record(self.header.number, end, self.end, kind, index, term, payload)
            out.append(data)
            offsets.append(end)
            end += len(data)
        if end > self._size:
            out.append(bytes(PREALLOCATED_BYTES))
            self._size = end + PREALLOCATED_BYTES
        self._disk.write(self._fd, b"".join(out), self.end)
        self._disk.sync(self._fd)
        self.end = end
        return offsets

    def mark_successor(self) -> None:
        """Writes durably that another segment follows."""
        if not self.has_successor:
            self._disk.write(self._fd, HAS_SUCCESSOR, _HAS_SUCCESSOR_AT)
            self._disk.sync(self._fd)
            self.has_successor = True

    def truncate(self, index: int) -> None:
        """Removes the entries from `index` on from memory. Their records remain in the file."""
        if index < self.first_index:
            self.first_index = index
        del self.offsets[index - self.first_index :]

    def read(self, index: int) -> Entry:
        """Reads an entry, and checks it again. Raises LogCorrupt or StorageFailed."""
        offset = self.offsets[index - self.first_index]
        try:
            head = os.pread(self._fd, RECORD_HEAD_BYTES, offset)
            length = payload_length(head) if len(head) == RECORD_HEAD_BYTES else 0
            data = head + os.pread(self._fd, length, offset + RECORD_HEAD_BYTES)
        except OSError as error:
            raise storage_failed("read", self.path, error) from error
        record = decode_record(data, 0, self.header.number, offset)
        if record is None or record.index != index:
            raise LogCorrupt(f"log segment {self.path} is damaged at byte {offset}, entry {index}")
        return Entry.of(record.kind, index, record.term, record.payload)

    def close(self) -> None:
        """Closes the file. May be repeated."""
        if self._fd >= 0:
            fd, self._fd = self._fd, -1
            self._disk.close(fd)


def read_records(
    path: Path, data: bytes, until: int | None, marked: int
) -> tuple[Header, list[Record], int]:
    """Returns the header, the records and their end, at least `marked`. See `Segment.load`."""
    try:
        header = Header.decode(data)
        records = list(scan(data, header.number))
    except (LogCorrupt, ValueError) as error:
        raise LogCorrupt(f"log segment {path} cannot be used: {error}") from error
    end = (
        records[-1].offset + RECORD_HEAD_BYTES + len(records[-1].payload)
        if records
        else HEADER_BYTES
    )
    if until is None:
        seen = find_witness(data, header.number, end)
    else:
        seen = None if end == until else until
    if seen is not None:
        raise LogCorrupt(
            f"log segment {path} is damaged at byte {end}, in durable data, as byte {seen}"
            f" proves: nothing was changed; {AFTER_DAMAGE}"
        )
    if end < marked:
        raise LogCorrupt(
            f"log segment {path} has lost its end, from byte {end} to {marked}: nothing was"
            f" changed; {AFTER_DAMAGE}"
        )
    return header, records, end
