"""What a node and its movers say to each other, and the limits that both know."""

from __future__ import annotations

import struct

from msgspec import Struct

#: Only larger blobs are streamed, in bytes. Below that, a new connection costs more than it saves.
STREAM_BYTES = 8 << 20
#: A stream ends if it makes no progress for this long, in seconds.
STALL_S = 30.0
#: The longest message between a node and its mover, in bytes.
MESSAGE_BYTES = 64 * 1024
#: The end of a forwarded stream. Its sender reads it from a pipe, which is its third descriptor.
CHECKSUM = struct.Struct(">I")
#: A receiver's error. Servers recognize it in `OpenStream.problem`, so don't reword it.
WRONG_HASH = "the bytes don't match their hash"


class Credentials(Struct, frozen=True):
    """The paths of a node's TLS files. They are read for each stream, so renewals take effect."""

    authority: str
    certificate: str
    key: str
    cluster: str


class Job(Struct, frozen=True, kw_only=True):
    """One end of a stream. It comes with two descriptors: a connected socket, and the file."""

    hash: str
    size: int
    sends: bool
    #: The secret of the grant.
    secret: bytes
    #: The node that was given the grant, as `ROLE/NAME`. It is "" at the end that has connected.
    caller: str = ""
    #: The receiver's node passes the blob on, so the final report has a checksum.
    forwards: bool = False
    #: See `OpenStream.is_forwarded`.
    is_forwarded: bool = False
    #: A receiver stops before its disk has fewer free bytes than this.
    keep_free: int = 0
    stall_s: float = STALL_S


class Report(Struct, frozen=True, kw_only=True):
    """How far a mover has come. It sends one at least every second while it makes progress."""

    #: How many bytes the receiver is known to have, or -1 until the other end has responded.
    position: int = -1
    is_final: bool = False
    #: Why the stream has failed, or "".
    error: str = ""
    #: True if the received bytes must not be kept: they are wrong, or the disk needs their room.
    discards: bool = False
    #: The CRC-32 of the received blob, if `Job.forwards` is set.
    checksum: int = 0
    #: Up to which byte a sender has written. Not all of that may have arrived.
    sent: int = 0
