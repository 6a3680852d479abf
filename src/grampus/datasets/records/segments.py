"""A record is one request with its response, as they were sent. A segment is a list of records."""

from __future__ import annotations

import zlib
from collections.abc import Iterable
from typing import NamedTuple

from msgspec import Raw, Struct, msgpack

#: A record with this ID and two whole bodies still fits into a segment.
MAX_RECORDED_ID_BYTES = 16 * 1024


class Record(Struct, array_like=True, gc=False):
    #: When the request arrived, in wall ms, and how long it took.
    at: int
    duration_ms: float
    id: bytes
    #: Such as `delay@3`, and the revision of the service. "" and 0 if no replica has answered.
    version: str
    revision: int
    status: int
    #: Without the query, which may have credentials.
    path: bytes
    #: None if it was too long, or didn't arrive completely.
    request: bytes | None
    response: bytes | None
    is_complete: bool = True
    has_query: bool = False
    is_csv: bool = False
    #: True if the caller lets the model ignore unknown inputs.
    is_lenient: bool = False
    #: The `X-Request-Id` of the response, if that header could not carry `id`.
    header_id: bytes = b""

    @property
    def has_succeeded(self) -> bool:
        return 200 <= self.status < 300 and self.is_complete


def recorded_id(id: bytes) -> bytes:
    """Returns an ID as records have it: in UTF-8, and visibly cut off if it is too long."""
    try:
        id.decode()
    except UnicodeDecodeError:
        id = id.decode("latin-1").encode()  # Browsers and Requests send headers like this.
    if len(id) <= MAX_RECORDED_ID_BYTES:
        return id
    start = id[: MAX_RECORDED_ID_BYTES // 2].decode(errors="ignore")
    return f"{start}…{zlib.crc32(id):08x}".encode()


class Spooled(NamedTuple):
    """The name of a file with a segment that waits for its server."""

    #: The times of its oldest and its newest record, and when it expires.
    first: int
    last: int
    expires: int
    records: int
    #: How many samples the gateway has dropped since its previous file.
    dropped: int
    unique: int
    service: str

    def __str__(self) -> str:
        return "-".join(map(str, self))

    @classmethod
    def parse(cls, name: str) -> Spooled | None:
        *numbers, service = name.split("-")
        if len(numbers) != len(cls._fields) - 1 or not all(map(str.isdecimal, numbers)):
            return None
        return cls._make((*map(int, numbers), service))


read_record = msgpack.Decoder(Record).decode
#: Finds the records of a segment without decoding them.
split_segment = msgpack.Decoder(list[Raw]).decode


def join_segments(segments: Iterable[bytes]) -> bytes:
    return msgpack.encode([record for each in segments for record in split_segment(each)])
