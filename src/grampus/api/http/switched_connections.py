"""Joins a client's connection to a worker's, after the client has asked to switch protocols.

The client's socket leaves this process, and a child copies the bytes. TLS can't move with it, so
both ends drop it: the stream of a command has its own encryption. A proxy that has its own TLS
session with this server wouldn't drop it. Only then does the event loop copy the bytes.
"""

from __future__ import annotations

import asyncio
import hashlib
import os
import socket
import subprocess
import sys
from base64 import b64encode
from collections.abc import Awaitable, Callable
from contextlib import suppress

from starlette.types import Scope

from grampus.api.headers import header_of
from grampus.api.http.plain_connection import connection_of, start_task
from grampus.errors import Overloaded, UsageError
from grampus.rpc.wire.pipe import Pipe

MAX_CONNECTIONS = 512
#: Seconds between two checks of a client's rights.
CHECK_S = 1.0
#: From RFC 6455. Proxies know this handshake, and then copy whatever follows.
_WEBSOCKET_ID = "258EAFA5-E914-47DA-95CA-C5AB0DC85B11"
IsAllowed = Callable[[], Awaitable[bool]]


class SwitchedConnections:
    def __init__(self) -> None:
        self._tasks: set[asyncio.Task[None]] = set()

    def check(self, scope: Scope) -> None:
        """Raises unless the request can be switched."""
        if header_of(scope, b"upgrade").lower() != "websocket":
            raise UsageError(
                "the request has arrived without its `Upgrade` header: if a proxy stands before the"
                " API, let it pass on WebSockets"
            )
        if len(self._tasks) >= MAX_CONNECTIONS:
            raise Overloaded(f"this server already connects {MAX_CONNECTIONS} commands")

    def switch(self, scope: Scope, far: socket.socket, is_allowed: IsAllowed) -> None:
        """Answers the request, and takes over `far`. The route's own response goes nowhere."""
        connection = connection_of(scope)
        if connection is None or (near := connection.transport).is_closing():
            far.close()
            return
        far.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
        tls = near.get_extra_info("ssl_object")
        binding = tls and tls.get_channel_binding()
        drops_tls = bool(binding) and binding.hex() == header_of(scope, b"grampus-tls-binding")
        connection.connection_lost(ConnectionAbortedError())
        near.pause_reading()
        near.write(_accept(header_of(scope, b"sec-websocket-key"), drops_tls))
        if tls is None or drops_tls:
            own = socket.socket(fileno=os.dup(near.get_extra_info("socket").fileno()))
            work = _splice(own, far, is_allowed)
            near.abort()
        else:
            work = _copy(near, far, is_allowed)
        start_task(work, self._tasks)

    def close(self) -> None:
        for task in self._tasks:
            task.cancel()


def _accept(key: str, drops_tls: bool) -> bytes:
    digest = hashlib.sha1((key + _WEBSOCKET_ID).encode(), usedforsecurity=False).digest()
    lines = [
        b"HTTP/1.1 101 Switching Protocols", b"Upgrade: websocket", b"Connection: Upgrade",
        b"Sec-WebSocket-Accept: " + b64encode(digest),
        *([b"Grampus-Tls: dropped"] if drops_tls else []),
    ]  # fmt: skip
    return b"\r\n".join([*lines, b"", b""])


def _start_child(near: socket.socket, far: socket.socket) -> subprocess.Popen[bytes]:
    with near, far:
        ends = near.fileno(), far.fileno()
        command = [sys.executable, "-P", "-m", "grampus.system.splice", *map(str, ends)]
        return subprocess.Popen(command, stdin=subprocess.PIPE, pass_fds=ends, process_group=0)


async def _splice(near: socket.socket, far: socket.socket, is_allowed: IsAllowed) -> None:
    """The child ends by itself if this server dies or hangs, because nobody would check rights."""
    child = _start_child(near, far)
    assert child.stdin is not None
    os.set_blocking(child.stdin.fileno(), False)
    try:
        with suppress(OSError):
            while child.poll() is None and await is_allowed():
                os.write(child.stdin.fileno(), b"x")
                await asyncio.sleep(CHECK_S)
    finally:
        child.kill()
        child.stdin.close()
        await asyncio.to_thread(child.wait)


async def _copy(near: asyncio.Transport, far: socket.socket, is_allowed: IsAllowed) -> None:
    has_ended = asyncio.Event()
    pipe = Pipe(on_closed=has_ended.set)
    near.set_protocol(pipe.near)
    pipe.near.connection_made(near)
    try:
        await asyncio.get_running_loop().create_connection(lambda: pipe.far, sock=far)
        near.resume_reading()
        while not has_ended.is_set() and await is_allowed():
            with suppress(TimeoutError):
                await asyncio.wait_for(has_ended.wait(), CHECK_S)
    finally:
        pipe.abort()
