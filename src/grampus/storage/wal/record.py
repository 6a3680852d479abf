"""Encodes and decodes the headers and records of log files. `segment` reads and writes the files.

    segment = header (in 128 bytes), record, record, ..., zeros
    record  = marker, crc of the head, crc of the payload, length, synced, kind, index, term,
              payload

Both checksums are seeded with the number of the segment and the offset of the record. So a record
is only valid at its own offset, and neither an old record in a reused block nor the bytes of a
record within a payload are taken for one. `synced` is the length of the segment that was durable
when the record was written. A witness for a bad record is a later record whose `synced` lies beyond
it. With a witness, the bad record is damage to durable data. Without one, it is the rest of an
incomplete write that was never acknowledged. All integers are little-endian.
"""

from __future__ import annotations

import struct
import zlib
from collections.abc import Iterator
from enum import IntEnum

from msgspec import Struct

from grampus.storage.sqlite.errors import Damaged

LOG_FORMAT = 1
#: Bytes of a segment header with its padding; the first record follows.
HEADER_BYTES = 128
_MAGIC = b"GRAMPLOG"
_HEADER = struct.Struct("<8sIQQQIQQQ")
_MARKER = b"\xa7gr\x0e"
_SUMMED = struct.Struct("<IIIBQQ")
_PREFIX = struct.Struct("<4sI")
_PLACE = struct.Struct("<QI")
_HARD = struct.Struct("<QQQ")
_CRC = struct.Struct("<I")
RECORD_HEAD_BYTES = _PREFIX.size + _SUMMED.size
#: Bytes that a disk writes or loses together, aligned to multiples of this size.
SECTOR_BYTES = 4096


class LogCorrupt(Damaged):
    """Durable data of the log is damaged or missing. The node must not continue without it."""


class Kind(IntEnum):
    """Kind of a record."""

    #: A log entry with commands.
    ENTRY = 1
    #: The hard state; the newest one is valid. `index` and `term` are 0.
    HARD_STATE = 2
    #: The entries from `index` on are deleted; `term` is that of the entry before.
    TRUNCATE = 3
    #: No content. The record only serves as a witness, or is padding before one.
    WITNESS = 4
    #: A log entry that changes the members.
    CHANGE = 5


#: Kind of an entry in raft-rs: commands, or one of its two encodings of a change of members.
NORMAL, CHANGE_V1, CHANGE_V2 = 0, 1, 2
_CHANGE = struct.Struct("<BI")


class Entry(Struct, frozen=True):
    """An entry of the Raft log."""

    index: int
    term: int
    #: Encoded commands, or a change of members as raft-rs encodes it.
    payload: bytes
    #: NORMAL, CHANGE_V1 or CHANGE_V2.
    change: int = NORMAL
    #: Only for a change of members: the encoded `MemberChange`.
    context: bytes = b""

    def record(self) -> tuple[Kind, int, int, bytes]:
        """Returns (kind, index, term, payload) of the record."""
        if self.change == NORMAL:
            return Kind.ENTRY, self.index, self.term, self.payload
        head = _CHANGE.pack(self.change, len(self.payload))
        return Kind.CHANGE, self.index, self.term, head + self.payload + self.context

    @classmethod
    def of(cls, kind: Kind, index: int, term: int, payload: bytes) -> Entry:
        """Returns the entry in a record: the reverse of `record`."""
        if kind is Kind.ENTRY:
            return cls(index, term, payload)
        change, length = _CHANGE.unpack_from(payload)
        end = _CHANGE.size + length
        return cls(index, term, payload[_CHANGE.size : end], change, payload[end:])


class HardState(Struct, frozen=True):
    """Raft's hard state, which a voter must not lose."""

    term: int = 0
    #: Id of the server that got its vote in that term; 0: none.
    vote: int = 0
    #: Highest index that is known to be committed.
    commit: int = 0

    def encode(self) -> bytes:
        return _HARD.pack(self.term, self.vote, self.commit)

    @classmethod
    def decode(cls, payload: bytes) -> HardState:
        return cls(*_HARD.unpack(payload))


class Header(Struct, frozen=True):
    """The header of a segment. It contains everything that is needed to read the log after older
    segments were deleted."""

    #: Segments are numbered 1, 2, 3, ... in the order in which they are made.
    number: int
    #: Index of the next entry when the segment was made, and term of the entry before it.
    first_index: int
    previous_term: int
    #: Offset at which the previous segment ends. All of it was durable before this one was made.
    previous_end: int
    hard: HardState

    def encode(self) -> bytes:
        """Returns the header, padded with zeros to `HEADER_BYTES`."""
        data = _HEADER.pack(
            _MAGIC,
            LOG_FORMAT,
            self.number,
            self.first_index,
            self.previous_term,
            self.previous_end,
            self.hard.term,
            self.hard.vote,
            self.hard.commit,
        )
        return (data + _CRC.pack(zlib.crc32(data))).ljust(HEADER_BYTES, b"\0")

    @classmethod
    def decode(cls, data: bytes) -> Header:
        """Raises LogCorrupt with a message that lacks the path."""
        if len(data) < HEADER_BYTES or data[:8] != _MAGIC:
            raise LogCorrupt("it has no valid header")
        (crc,) = _CRC.unpack_from(data, _HEADER.size)
        _, version, number, first, term, end, *hard = _HEADER.unpack_from(data)
        if crc != zlib.crc32(data[: _HEADER.size]):
            raise LogCorrupt("its header is damaged")
        if version != LOG_FORMAT:
            raise LogCorrupt(f"it has format {version}, this Grampus reads {LOG_FORMAT}")
        return cls(number, first, term, end, HardState(*hard))


class Record(Struct, frozen=True):
    """A record as it was read, with its offset in the segment."""

    offset: int
    synced: int
    kind: Kind
    index: int
    term: int
    payload: bytes


def encode_record(
    number: int, offset: int, synced: int, kind: Kind, index: int, term: int, payload: bytes
) -> bytes:
    """Returns the bytes of a record for `offset` in segment `number`."""
    seed = zlib.crc32(_PLACE.pack(number, offset))
    head = _SUMMED.pack(zlib.crc32(payload, seed), len(payload), synced, kind, index, term)
    return _PREFIX.pack(_MARKER, zlib.crc32(head, seed)) + head + payload


def _head(data: bytes, place: int, number: int, offset: int) -> tuple[int, ...] | None:
    """Returns (seed, payload crc, length, synced, kind, index, term), or None if there is no valid
    head of a record."""
    if place + RECORD_HEAD_BYTES > len(data):
        return None
    marker, crc = _PREFIX.unpack_from(data, place)
    if marker != _MARKER:
        return None
    seed = zlib.crc32(_PLACE.pack(number, offset))
    if crc != zlib.crc32(data[place + _PREFIX.size : place + RECORD_HEAD_BYTES], seed):
        return None
    return (seed, *_SUMMED.unpack_from(data, place + _PREFIX.size))


def decode_record(data: bytes, place: int, number: int, offset: int) -> Record | None:
    """Returns the record at `data[place]`, whose offset in segment `number` is `offset`; None if
    there is no complete one."""
    head = _head(data, place, number, offset)
    if head is None:
        return None
    seed, crc, length, synced, kind, index, term = head
    payload = data[place + RECORD_HEAD_BYTES : place + RECORD_HEAD_BYTES + length]
    if len(payload) != length or zlib.crc32(payload, seed) != crc:
        return None
    return Record(offset, synced, Kind(kind), index, term, payload)


def padding_length(end: int) -> int:
    """Returns the payload length for a record at `end` after which the next record begins a
    sector."""
    return -(end + RECORD_HEAD_BYTES) % SECTOR_BYTES


def payload_length(head: bytes) -> int:
    """Returns the length of the payload that follows a valid head of `RECORD_HEAD_BYTES`."""
    length: int = _SUMMED.unpack_from(head, _PREFIX.size)[1]
    return length


def scan(segment: bytes, number: int) -> Iterator[Record]:
    """Yields the records of a segment up to the first invalid one."""
    offset = HEADER_BYTES
    while (record := decode_record(segment, offset, number, offset)) is not None:
        yield record
        offset += RECORD_HEAD_BYTES + len(record.payload)


def find_witness(segment: bytes, number: int, bad: int) -> int | None:
    """Returns the offset of a witness for the byte at `bad`: a later record which proves that the
    byte was durable. Returns None if there is none."""
    place = bad
    while (place := segment.find(_MARKER, place + 1)) >= 0:
        head = _head(segment, place, number, place)
        if head is not None and head[3] > bad:
            return place
    return None
