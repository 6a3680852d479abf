"""Buffers the outgoing frames of a connection. All frames of one iteration of the event loop are
written together, at its end.

If the other side has too much unread data, the connection is closed. Senders of much data avoid
this by waiting until `drained` is set.
"""

from __future__ import annotations

import asyncio
from collections.abc import Callable

from grampus.rpc.wire.frames import frame

#: Queued bytes at which the frames are written without waiting for the end of the iteration.
_FLUSH_BYTES = 64 * 1024
#: Seconds after a close in which remaining data is written; then it is discarded.
LINGER_S = 5.0


class SendBuffer:
    """Queue of outgoing frames in front of a transport.

    `on_too_slow` is called with a reason when more than `max_unsent_bytes` are unsent. `drained` is
    cleared when more than `drain_bytes` are unsent, and set again when a quarter of that is left.
    """

    def __init__(
        self, max_unsent_bytes: int, drain_bytes: int, on_too_slow: Callable[[str], None]
    ) -> None:
        self._max_unsent_bytes = max_unsent_bytes
        self._drain_bytes = drain_bytes
        self._on_too_slow = on_too_slow
        self._loop = asyncio.get_running_loop()
        self._transport: asyncio.Transport | None = None
        #: Frames of this iteration of the event loop, and their total size in bytes.
        self._frames: list[bytes] = []
        self._queued_bytes = 0
        #: Set while little data is unsent: see the docstring of the class.
        self.drained = asyncio.Event()
        self.drained.set()
        self._linger: asyncio.TimerHandle | None = None

    def attach(self, transport: asyncio.Transport) -> None:
        self._transport = transport
        transport.set_write_buffer_limits(high=self._drain_bytes)

    def put(self, payload: bytes, at_once: bool = False) -> None:
        """Queues a payload as a frame. Does nothing without a transport."""
        if self._transport is None:
            return
        if not (self._frames or at_once):
            self._loop.call_soon(self.flush)
        self._frames.append(frame(payload))
        self._queued_bytes += len(payload)
        if at_once or self._queued_bytes >= _FLUSH_BYTES:
            self.flush()

    def flush(self) -> None:
        """Writes all queued frames to the transport."""
        if not self._frames or self._transport is None:
            return
        frames, self._frames, self._queued_bytes = self._frames, [], 0
        self._transport.write(frames[0] if len(frames) == 1 else b"".join(frames))
        if self._transport.get_write_buffer_size() > self._max_unsent_bytes:
            self._on_too_slow(
                f"it reads too slowly: more than {self._max_unsent_bytes} bytes are unsent"
            )

    def close(self, abort: bool) -> None:
        """Closes the transport. Unless `abort` is set, data that was flushed before is still
        written, for at most LINGER_S seconds.
        """
        self.drained.set()
        if self._transport is None:
            return
        if abort:
            self._transport.abort()
            return
        # The size has to be read first, because a closed TLS transport does not return it.
        unwritten = self._transport.get_write_buffer_size()
        self._transport.close()
        if unwritten:
            self._linger = self._loop.call_later(LINGER_S, self._transport.abort)

    def on_connection_lost(self) -> None:
        """Releases the transport, and stops the timer that `close` has set."""
        self._transport = None
        if self._linger is not None:
            self._linger.cancel()
