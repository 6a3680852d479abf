"""Splits a stream of bytes into payloads. A frame is a length of four bytes, big-endian, and the
payload.

This module does no I/O and does not interpret payloads. A frame that is too long is not buffered.
"""

from __future__ import annotations

from grampus.errors import ProtocolError

HEADER = 4


def frame(payload: bytes) -> bytes:
    """Returns the payload with its header in front."""
    return len(payload).to_bytes(HEADER, "big") + payload


class FrameReader:
    """Collects bytes as they arrive and returns whole payloads.

    `limit` is the longest payload that is accepted, in bytes. It may be changed at any time and
    applies to every header that is read from then on. The reader buffers at most one frame within
    the limit, and the data of the last call.
    """

    __slots__ = ("_buffer", "_fault", "limit")

    def __init__(self, limit: int) -> None:
        self.limit = limit
        self._buffer = bytearray()
        self._fault: str | None = None

    @property
    def pending(self) -> int:
        """Bytes that were passed to `feed` and not returned yet."""
        return len(self._buffer)

    def feed(self, data: bytes, max_payloads: int | None = None) -> list[bytes]:
        """Returns the payloads that are complete with `data`, in order.

        With `max_payloads` it returns at most that many; `feed(b"")` returns the others. Raises
        ProtocolError when a header announces more than `limit` bytes. Then no payload of this call
        is returned, and every later call raises the same error, because the next header cannot be
        found.
        """
        if self._fault is not None:
            raise ProtocolError(self._fault)
        buffer = self._buffer
        if buffer:
            buffer += data
        elif (
            max_payloads is None
            and int.from_bytes(data[:HEADER]) == len(data) - HEADER <= self.limit
        ):
            return [bytes(data[HEADER:])]  # Exactly one frame, as in most reads.
        payloads: list[bytes] = []
        start = 0
        # Whole frames are sliced from `data` itself; only the remainder is copied to the buffer.
        with memoryview(buffer or data) as view:
            size = len(view)
            while size - start >= HEADER and (max_payloads is None or len(payloads) < max_payloads):
                body = start + HEADER
                length = int.from_bytes(view[start:body], "big")
                if length > self.limit:
                    self._fault = (
                        f"a frame of {length} bytes, where at most {self.limit} are allowed"
                    )
                    break
                if body + length > size:
                    break
                start = body + length
                payloads.append(bytes(view[body:start]))
            rest = bytes(view[start:]) if not buffer and self._fault is None else b""
        if self._fault is not None:
            buffer.clear()
            raise ProtocolError(self._fault)
        if buffer:
            del buffer[:start]
        else:
            buffer += rest
        return payloads
