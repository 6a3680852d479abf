"""Lets a gateway continue after the death of its parent, until the next parent takes it over.

When a node is killed, its gateway keeps the connections of browsers and programs, and listens at a
Unix socket in the data folder, the meeting point. The next process of that node connects to it,
gets the listening socket for clients, and sends its messages over this connection.
"""

from __future__ import annotations

import asyncio
import os
import socket
from collections.abc import Iterator
from contextlib import contextmanager, suppress
from pathlib import Path

from grampus.system.socket_handover import listen_at, short_address

#: How long a gateway continues without a parent, and the interval at which it checks that the
#: meeting point still exists, both in s.
ALONE_S = 60.0
LOOK_INTERVAL_S = 1.0
#: How long a gateway may take to answer a new parent, in s.
ANSWER_TIMEOUT_S = 2.0


def new_meeting_point(folder: Path, name: str) -> socket.socket:
    """Creates the socket at which the next gateway will wait for a new parent. It replaces that of
    the previous gateway. Raises OSError."""
    return listen_at(folder, name, backlog=1)


@contextmanager
def hold_address(folder: Path, name: str) -> Iterator[int]:
    """Yields a descriptor of the meeting point's file, by which `next_parent` checks that the file
    still exists. Raises OSError."""
    with short_address(folder, name) as address:
        handle = os.open(address, os.O_PATH | os.O_CLOEXEC)
    try:
        yield handle
    finally:
        os.close(handle)


def has_run(folder: Path, name: str) -> bool:
    """Returns True if the node has ever started this gateway."""
    return (folder / f"{name}.sock").exists()


def take_over(folder: Path, name: str) -> tuple[socket.socket, socket.socket] | None:
    """Connects to a gateway that has lost its parent. Returns the socket for messages and the
    listening socket for clients, or None if there is no such gateway."""
    messages = socket.socket(socket.AF_UNIX)
    messages.settimeout(ANSWER_TIMEOUT_S)
    with suppress(OSError):
        with short_address(folder, name) as address:
            messages.connect(address)
        _, given, _, _ = socket.recv_fds(messages, 1, 1)
        if given:
            return messages, socket.socket(fileno=given[0])
    messages.close()
    return None


async def next_parent(
    meeting_point: socket.socket, address: int, clients: socket.socket
) -> socket.socket | None:
    """Waits for the next parent, and sends it the listening socket for clients. Returns the socket
    for messages, or None if no parent has connected within `ALONE_S`.

    It also returns None when the file of the meeting point, which `address` describes, was deleted,
    because then no parent can connect. This happens when the data folder of a lost server is
    removed, and the server that replaces it needs the port."""
    loop = asyncio.get_running_loop()
    last_look = loop.time() + ALONE_S
    try:
        async with asyncio.TaskGroup() as tasks:
            arrival = tasks.create_task(loop.sock_accept(meeting_point))
            while not arrival.done() and loop.time() < last_look and os.fstat(address).st_nlink:
                await asyncio.wait([arrival], timeout=LOOK_INTERVAL_S)
            arrival.cancel()  # It has no effect on a task that has ended.
        if not arrival.cancelled():
            messages, _ = arrival.result()
            socket.send_fds(messages, [b"x"], [clients.fileno()])
            return messages
    except* OSError:
        pass
    return None
