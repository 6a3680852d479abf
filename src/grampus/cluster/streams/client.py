"""Asks a server for streams, and resumes them until the blob has arrived.

Its callers then check where the blob is, and move it in pieces if it is still missing.
"""

from __future__ import annotations

import asyncio
import logging
import random
import socket
from collections import Counter
from collections.abc import Awaitable, Callable
from functools import partial
from typing import NamedTuple

from msgspec.structs import replace

from grampus.cluster.streams.jobs import STALL_S, Job, Report
from grampus.cluster.streams.movers import Arrival, Movers
from grampus.errors import NotFound, ProtocolError, ServerUnreachable
from grampus.protocol import Message, OpenStream, StreamGrant
from grampus.rpc.address import address
from grampus.rpc.dialer import DIRECT, Dialer
from grampus.rpc.wire.tickets import TICKET_MARK
from grampus.storage.blob_threads import on_blob_thread

log = logging.getLogger("grampus.blobs")

#: Streams at a time to each server, and from all servers together.
MAX_PUSHES, MAX_PULLS = 4, 4
#: How many streams in a row may end without progress.
MAX_FAILURES = 2
#: How long pieces are used after a server's streams couldn't be reached, in seconds.
PAUSE_S = 300.0
#: How long a transfer waits for a server whose streams are all in use, and the longest pause
#: between its requests, in seconds.
MAX_WAIT_S, BUSY_PAUSE_S = 300.0, 1.0
CONNECT_TIMEOUT_S = 10.0

_Move = Callable[[Job, socket.socket], Awaitable[Report]]


class Remote(NamedTuple):
    """A server's node port, and a way to send it requests."""

    address: tuple[str, int]
    request: Callable[[OpenStream], Awaitable[Message]]


class StreamClient:
    """Its methods raise what `Remote.request` raises. Another call then resumes the transfer. Make
    only one call at a time for the same blob and receiver."""

    def __init__(self, movers: Movers, dialer: Dialer = DIRECT) -> None:
        self._dialer = dialer
        self.movers, self._blobs = movers, movers.blobs
        self._pulls = asyncio.Semaphore(MAX_PULLS)
        self._pushes: dict[tuple[str, int], asyncio.Semaphore] = {}
        self._arriving: Counter[tuple[str, int]] = Counter()
        #: In seconds of the event loop.
        self._paused_until: dict[tuple[str, int], float] = {}

    async def push(
        self, remote: Remote, hash: str, on_sent: Callable[[int], None] = lambda position: None
    ) -> None:
        """Sends a blob of the local store."""
        size = await self._require_intact(hash)
        send = partial(self.movers.send, path=self._blobs.path(hash), on_sent=on_sent)
        async with self._turn_to_push(remote):
            await self._transfer(remote, OpenStream(hash, size, uploads=True), send, lambda: None)

    async def _require_intact(self, hash: str) -> int:
        """Returns the size of a local blob. Raises NotFound."""
        if (size := await on_blob_thread(self._blobs.intact_size, hash)) < 0:
            raise NotFound(f"there is no blob {hash}: it is missing, or was damaged")
        return size

    async def push_arriving(self, remote: Remote, arrival: Arrival) -> None:
        """Tries once to send a blob that is still arriving."""
        send = partial(self.movers.forward, arrival=arrival)
        # It goes at the pace of its upload, which may be slow. So one turn stays free for others.
        if self._is_paused(remote) or self._arriving[remote.address] >= MAX_PUSHES - 1:
            return
        self._arriving[remote.address] += 1
        try:
            async with self._turn_to_push(remote):
                asked = OpenStream(arrival.hash, arrival.size, uploads=True, is_forwarded=True)
                if (grant := await _wait_for_grant(remote, asked, lambda: None)) is not None:
                    await _use(self._dialer, remote, asked, grant, send)
        finally:
            self._arriving[remote.address] -= 1

    def _turn_to_push(self, remote: Remote) -> asyncio.Semaphore:
        return self._pushes.setdefault(remote.address, asyncio.Semaphore(MAX_PUSHES))

    def _is_paused(self, remote: Remote) -> bool:
        return asyncio.get_running_loop().time() < self._paused_until.get(remote.address, 0.0)

    async def pull(
        self, remote: Remote, hash: str, size: int, on_progress: Callable[[], None] = lambda: None
    ) -> None:
        """Fetches a blob. Waiting for its turn counts as progress too. Also raises DiskFull."""

        async def receive(job: Job, connection: socket.socket) -> Report:
            booked = await on_blob_thread(self._blobs.book_stream, hash, "", size)
            return await self.movers.receive(job, connection, booked, on_progress)

        await _acquire(self._pulls, on_progress)
        try:
            # Without room, it shouldn't take one of the server's streams.
            await on_blob_thread(self._blobs.book_stream, hash, "", size)
            await self._transfer(remote, OpenStream(hash, size), receive, on_progress)
        finally:
            self._pulls.release()
        await on_blob_thread(self._blobs.discard_stream, hash, "")

    async def _transfer(
        self, remote: Remote, asked: OpenStream, move: _Move, on_wait: Callable[[], None]
    ) -> None:
        if self._is_paused(remote):
            return
        furthest, failures, report = -1, 0, Report()
        # Only the server's answer tells that an upload is complete: it grants no further stream.
        while (grant := await _wait_for_grant(remote, asked, on_wait)) is not None:
            if failures == MAX_FAILURES:
                if not report.error:
                    # All bytes were sent in vain, so this node's disk may have changed them.
                    self._blobs.distrust(asked.hash)
                    await self._require_intact(asked.hash)
                problem = report.error or "the server didn't store the bytes"
                await self._give_up(remote, asked, problem, pauses=furthest < 0)
                return
            report = await _use(self._dialer, remote, asked, grant, move)
            if not asked.uploads and not report.error:
                return
            failures = 0 if report.position > furthest else failures + 1
            furthest = max(furthest, report.position)

    async def _give_up(self, remote: Remote, asked: OpenStream, problem: str, pauses: bool) -> None:
        await remote.request(replace(asked, problem=problem))
        log.warning(
            "blob %s moves in pieces, because its stream with %s failed: %s",
            asked.hash[:12], address(*remote.address), problem,
        )  # fmt: skip
        if pauses:
            self._paused_until[remote.address] = asyncio.get_running_loop().time() + PAUSE_S


async def _acquire(turns: asyncio.Semaphore, on_wait: Callable[[], None]) -> None:
    while True:
        try:
            async with asyncio.timeout(BUSY_PAUSE_S):
                await turns.acquire()
            return
        except TimeoutError:
            on_wait()


async def _wait_for_grant(
    remote: Remote, asked: OpenStream, on_wait: Callable[[], None]
) -> StreamGrant | None:
    """Returns None if there is nothing to stream, or if the server stays busy."""
    loop = asyncio.get_running_loop()
    deadline = loop.time() + MAX_WAIT_S
    while loop.time() < deadline:
        grant = await remote.request(asked)
        if not isinstance(grant, StreamGrant):
            raise ProtocolError(f"OpenStream got the unexpected response {grant!r:.100}")
        if not grant.is_busy:
            return grant if grant.ticket else None
        on_wait()
        await asyncio.sleep(BUSY_PAUSE_S * random.uniform(0.2, 1.0))
    await remote.request(replace(asked, problem=f"all streams were busy for {MAX_WAIT_S:g} s"))
    return None


async def _use(
    dialer: Dialer, remote: Remote, asked: OpenStream, grant: StreamGrant, move: _Move
) -> Report:
    try:
        connection = await _connect(dialer, remote, grant.ticket)
    except (OSError, ServerUnreachable) as error:
        return Report(is_final=True, error=f"it can't connect: {error}")
    job = Job(
        hash=asked.hash, size=asked.size, sends=asked.uploads, secret=grant.secret, stall_s=STALL_S
    )
    with connection:
        return await move(job, connection)


async def _connect(dialer: Dialer, remote: Remote, ticket: bytes) -> socket.socket:
    loop = asyncio.get_running_loop()
    connection = await dialer.open_socket(*remote.address, CONNECT_TIMEOUT_S)
    try:
        await loop.sock_sendall(connection, TICKET_MARK + ticket)
    except BaseException:
        connection.close()
        raise
    return connection
