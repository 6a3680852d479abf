"""Keeps the body of a request until it is sent, and for a repeat."""

from __future__ import annotations

from grampus.gateway.connections.carrier import Carrier

#: A body of up to `MAX_KEPT_BODY_BYTES` is kept. The first `SHORT_BODY_BYTES` of each are always
#: kept; of the rest, all requests together keep at most `MAX_ALL_KEPT_BYTES`.
SHORT_BODY_BYTES, MAX_KEPT_BODY_BYTES = 1 << 20, 16 << 20
MAX_ALL_KEPT_BYTES = 64 << 20
#: The end of a chunked body.
LAST_CHUNK = b"0\r\n\r\n"


class KeptBody:
    __slots__ = ("_parts", "reserved", "size")

    def __init__(self) -> None:
        self._parts: list[bytes] = []
        self.size = 0
        #: How many of its bytes count towards `MAX_ALL_KEPT_BYTES`.
        self.reserved = 0

    def add(self, data: bytes) -> None:
        self._parts.append(data)
        self.size += len(data)

    def reserve(self, carrier: Carrier, added: int) -> bool:
        """Returns False if the bytes that were just `added` exceed a limit."""
        if self.size <= SHORT_BODY_BYTES:
            return True
        if self.size > MAX_KEPT_BODY_BYTES or carrier.kept_bytes + added > MAX_ALL_KEPT_BYTES:
            return False
        carrier.kept_bytes += added
        self.reserved += added
        return True

    def release(self, carrier: Carrier) -> None:
        carrier.kept_bytes -= self.reserved
        self.reserved = 0

    def encode(self, is_chunked: bool, is_complete: bool) -> bytes:
        """Returns what has arrived so far, as it is sent."""
        if not is_chunked:
            return b"".join(self._parts)
        return b"".join(map(chunk, self._parts)) + LAST_CHUNK * is_complete


#: All requests without a body share this one, which saves an allocation.
NO_BODY = KeptBody()


def chunk(data: bytes) -> bytes:
    return b"%x\r\n%b\r\n" % (len(data), data)
