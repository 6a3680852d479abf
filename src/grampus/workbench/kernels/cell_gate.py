"""Holds cells back until their files are there, without changing the order of requests."""

from __future__ import annotations

import asyncio
import json
import struct
from collections.abc import Awaitable, Callable
from typing import Any

import msgspec
from msgspec import Struct

#: Number of requests that wait. With more, they are all passed on.
MAX_WAITING = 10_000


class _Header(Struct):
    msg_type: str = ""


class _Request(Struct):
    header: _Header
    channel: str | None = None


_decode_header = msgspec.json.Decoder(_Header).decode
_decode_request = msgspec.json.Decoder(_Request).decode


def read_request(request: str | bytes, is_binary_protocol: bool) -> tuple[str, str]:
    """Returns the channel and the type of a request of a page, or two empty texts."""
    try:
        if isinstance(request, bytes) and is_binary_protocol:
            channel, header, end = struct.unpack_from("<3Q", request, 8)
            return request[channel:header].decode(), _decode_header(request[header:end]).msg_type
        if isinstance(request, bytes):
            return "shell", ""  # Only messages of widgets have buffers.
        found = _decode_request(request)
    except (struct.error, ValueError, msgspec.MsgspecError):
        return "", ""
    return found.channel or "shell", found.header.msg_type


def read_fields(request: str | bytes) -> Any:
    """Returns header, metadata and content of a request whose type `read_request` has found."""
    try:
        if isinstance(request, str):
            return json.loads(request)
        offsets = struct.unpack_from("<5Q", request, 16)
        positions = {"header": 0, "metadata": 2, "content": 3}
        return {
            x: json.loads(request[offsets[at] : offsets[at + 1]]) for x, at in positions.items()
        }
    except (struct.error, ValueError, RecursionError):
        return {}


class CellGate:
    """The requests that wait in front of a kernel. Use it from one event loop."""

    def __init__(self) -> None:
        #: What each cell waits for, in order. One call serves all cells that arrived before it.
        self.conditions: list[Callable[[], Awaitable[object]]] = []
        self._waiting: list[Callable[[], None]] = []
        self._releasing: asyncio.Task[None] | None = None

    @property
    def is_empty(self) -> bool:
        return not self._waiting

    def add(self, channel: str, kind: str, pass_on: Callable[[], None]) -> None:
        """Calls `pass_on` as soon as the request may go to the kernel."""
        is_cell = kind == "execute_request" and bool(self.conditions)
        if channel != "shell" or not (is_cell or self._waiting):
            pass_on()
            return
        self._waiting.append(pass_on)
        if len(self._waiting) > MAX_WAITING:
            for each in self.clear():
                each()
        elif self._releasing is None:
            self._releasing = asyncio.get_running_loop().create_task(self._release())

    def clear(self) -> list[Callable[[], None]]:
        """Drops the requests that wait, and returns them."""
        if self._releasing is not None:
            self._releasing.cancel()
        waiting, self._waiting, self._releasing = self._waiting, [], None
        return waiting

    async def _release(self) -> None:
        waiting = self._waiting
        try:
            while count := len(waiting):
                for condition in self.conditions:
                    await condition()
                for _ in range(count):
                    waiting.pop(0)()
        finally:
            if waiting is self._waiting:
                self._releasing = None
