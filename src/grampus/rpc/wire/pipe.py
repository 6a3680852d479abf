"""Copies bytes between two connections, without reading faster than the other one writes."""

from __future__ import annotations

import asyncio
from collections.abc import Callable
from contextlib import suppress
from typing import cast

#: How long the rest may take to arrive after one side has closed, in seconds.
CLOSING_S = 120.0


class Pipe:
    """Connect `far` first, and then `near`, whose client speaks first.

    `on_data` gets the end that has received, and the number of bytes. It returns for how many
    seconds that end should read nothing. `on_closed` is called once."""

    def __init__(
        self,
        on_data: Callable[[PipeEnd, int], float] = lambda end, size: 0,
        on_closed: Callable[[], None] = lambda: None,
    ) -> None:
        self.on_data, self._on_closed = on_data, on_closed
        self.near, self.far = PipeEnd(self), PipeEnd(self)
        self.is_closed = False
        self._deadline: asyncio.TimerHandle | None = None

    def abort(self) -> None:
        if self.is_closed:
            return
        self.is_closed = True
        if self._deadline is not None:
            self._deadline.cancel()
        for end in (self.near, self.far):
            if end.transport is not None:
                end.transport.abort()
        self._on_closed()

    def on_closing(self) -> None:
        if self._deadline is None and not self.is_closed:
            self._deadline = asyncio.get_running_loop().call_later(CLOSING_S, self.abort)


class PipeEnd(asyncio.Protocol):
    def __init__(self, pipe: Pipe) -> None:
        self._pipe = pipe
        self.transport: asyncio.Transport | None = None
        #: For how many reasons it isn't reading.
        self._pauses = 0
        self._has_ended = False

    @property
    def _other(self) -> PipeEnd:
        return self._pipe.far if self is self._pipe.near else self._pipe.near

    def connection_made(self, transport: asyncio.BaseTransport) -> None:
        self.transport = cast("asyncio.Transport", transport)
        if self._pipe.is_closed:
            self.transport.abort()

    def data_received(self, data: bytes) -> None:
        if (onward := self._other.transport) is None:
            self._pipe.abort()
            return
        onward.write(data)
        if pause_s := self._pipe.on_data(self, len(data)):
            self._pause()
            asyncio.get_running_loop().call_later(pause_s, self._resume)

    def eof_received(self) -> bool:
        """Keeps the other direction open. Closing it could discard bytes that are under way."""
        self._has_ended = True
        self._pipe.on_closing()
        if (onward := self._other.transport) is None or self._other._has_ended:
            return False
        with suppress(OSError):
            onward.write_eof()
        return True

    def connection_lost(self, exc: Exception | None) -> None:
        self.transport = None
        if (onward := self._other.transport) is None:
            self._pipe.abort()
        else:
            self._pipe.on_closing()
            onward.close()

    def pause_writing(self) -> None:
        self._other._pause()

    def resume_writing(self) -> None:
        self._other._resume()

    def _pause(self) -> None:
        self._pauses += 1
        if self.transport is not None:
            self.transport.pause_reading()

    def _resume(self) -> None:
        self._pauses -= 1
        if self.transport is not None and not (self._pauses or self._has_ended):
            self.transport.resume_reading()
