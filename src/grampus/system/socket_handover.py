"""Hands open sockets to another process of a node, through a Unix socket in its data folder.

All functions raise OSError.
"""

from __future__ import annotations

import asyncio
import os
import socket
from collections.abc import Iterator
from contextlib import contextmanager, suppress
from pathlib import Path

#: The names of the sockets at which a server and a relay exchange callbacks.
SERVER_CALLBACKS, RELAY_CALLBACKS = "callbacks", "relay-callbacks"
#: The pause in seconds after a process has run out of files.
_PAUSE_S = 1.0


@contextmanager
def short_address(folder: Path, name: str) -> Iterator[str]:
    """Yields a path of the socket that uses a descriptor of its folder, because the address of a
    Unix socket has at most 107 bytes."""
    handle = os.open(folder, os.O_PATH | os.O_DIRECTORY | os.O_CLOEXEC)
    try:
        yield f"/proc/self/fd/{handle}/{name}.sock"
    finally:
        os.close(handle)


def listen_at(folder: Path, name: str, backlog: int = 1024) -> socket.socket:
    """Replaces an earlier socket of that name. Only this account can connect."""
    listener = socket.socket(socket.AF_UNIX)
    try:
        with short_address(folder, name) as address:
            with suppress(FileNotFoundError):
                os.unlink(address)
            listener.bind(address)
            os.chmod(address, 0o600)
        listener.listen(backlog)
        listener.setblocking(False)
    except OSError:
        listener.close()
        raise
    return listener


async def accept_next(listener: socket.socket) -> socket.socket:
    """Waits out errors instead of raising them."""
    while True:
        try:
            return (await asyncio.get_running_loop().sock_accept(listener))[0]
        except OSError:
            await asyncio.sleep(_PAUSE_S)


@contextmanager
def connected_to(folder: Path, name: str) -> Iterator[socket.socket]:
    with socket.socket(socket.AF_UNIX) as channel:
        channel.setblocking(False)
        with short_address(folder, name) as address:
            channel.connect(address)
        yield channel


def send_socket(channel: socket.socket, sock: socket.socket) -> None:
    """The caller still has to close its own copy."""
    socket.send_fds(channel, [b"x"], [sock.fileno()])


async def receive_socket(channel: socket.socket) -> socket.socket:
    loop, is_readable = asyncio.get_running_loop(), asyncio.Event()
    loop.add_reader(channel.fileno(), is_readable.set)
    try:
        await is_readable.wait()
    finally:
        loop.remove_reader(channel.fileno())
    _, given, _, _ = socket.recv_fds(channel, 1, 1)
    if not given:
        raise ConnectionError("no connection was handed over")
    sock = socket.socket(fileno=given[0])
    sock.setblocking(False)
    return sock
