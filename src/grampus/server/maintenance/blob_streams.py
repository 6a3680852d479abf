"""A server's streams: those that it grants, and those that copy blobs to the other servers.

A copy continues when its request has ended, so a slow follower still gets its blob.
"""

from __future__ import annotations

import asyncio
from collections.abc import Awaitable, Callable, Iterator
from contextlib import contextmanager, suppress
from functools import partial

from grampus.cluster.streams.client import Remote, StreamClient
from grampus.cluster.streams.grants import StreamGrants
from grampus.cluster.streams.movers import Arrival, Movers
from grampus.consensus.peers.connections import Peers
from grampus.consensus.raft.replica import RaftReplica
from grampus.errors import GrampusError, Overloaded, ServerUnreachable
from grampus.protocol import BlobPiece, HasBlob, Message
from grampus.system.side_work import contained

#: Blobs that are on their way to one server, or wait for it. It fetches further ones by itself.
MAX_COPIES = 256
REQUEST_TIMEOUT_S = 30.0

#: Its result is the error that has ended it, if any.
_Copy = asyncio.Task[GrampusError | TimeoutError | None]


class BlobStreams:
    def __init__(
        self, movers: Movers, replica: RaftReplica, peers: Peers, tasks: asyncio.TaskGroup
    ) -> None:
        self._movers, self._replica, self._peers, self._tasks = movers, replica, peers, tasks
        self._client = StreamClient(movers)
        self.grants = StreamGrants(movers, tasks)
        self.grants.forward = self._forward
        #: By server and hash.
        self._copies: dict[tuple[int, str], _Copy] = {}
        #: The copies that began while their blob was arriving.
        self._early: dict[_Copy, Arrival] = {}
        self._is_closed = False

    async def push(self, to: int, hash: str) -> None:
        """Streams a stored blob to a server that offers it. Raises GrampusError or TimeoutError."""
        if (early := self._copies.get((to, hash))) is not None and early in self._early:
            if not self._early[early].checksum.done():
                early.cancel()  # It follows a slower upload of the same bytes.
            await asyncio.wait([early])
        copy = self._copies.get((to, hash))
        if copy is None:
            copy = self._start(to, hash, partial(self._client.push, self._remote(to), hash))
        await asyncio.wait([copy])
        if not copy.cancelled() and (error := copy.result()):
            raise error

    async def pull(self, source: int, hash: str, size: int) -> None:
        await self._client.pull(self._remote(source), hash, size)

    @contextmanager
    def _forward(self, arrival: Arrival) -> Iterator[None]:
        hash, started = arrival.hash, list[_Copy]()
        for to in self._replica.members.conf[0]:
            if self._peers.is_connected(to) and (to, hash) not in self._copies:
                with suppress(GrampusError):
                    copy = self._start(to, hash, partial(self._push_early, to, arrival))
                    self._early[copy] = arrival
                    started.append(copy)
        try:
            yield
        finally:
            if not arrival.checksum.done():
                for copy in started:
                    copy.cancel()

    async def _push_early(self, to: int, arrival: Arrival) -> None:
        found = await self._request(to, HasBlob(arrival.hash, streams=True))
        if isinstance(found, BlobPiece) and found.streams:
            await self._client.push_arriving(self._remote(to), arrival)

    def _start(self, to: int, hash: str, work: Callable[[], Awaitable[None]]) -> _Copy:
        if self._is_closed:
            raise ServerUnreachable("this server stops")
        if sum(server == to for server, _ in self._copies) >= MAX_COPIES:
            raise Overloaded(f"{MAX_COPIES} blobs are waiting for it already")

        async def run() -> GrampusError | TimeoutError | None:
            with contained("copying a blob"):
                try:
                    await work()
                except (GrampusError, TimeoutError) as error:
                    return error
            return None

        def forget(copy: _Copy) -> None:
            del self._copies[to, hash]
            self._early.pop(copy, None)

        copy = self._copies[to, hash] = self._tasks.create_task(run())
        copy.add_done_callback(forget)
        return copy

    def _remote(self, server: int) -> Remote:
        if (member := self._replica.members.find(server)) is None:
            raise ServerUnreachable("it is no longer a member")
        return Remote((member.host, member.node_port), partial(self._request, server))

    async def _request(self, server: int, message: Message) -> Message:
        return await self._peers.request(server, message, REQUEST_TIMEOUT_S, bulk=True)

    def close(self) -> None:
        self._is_closed = True
        self.grants.close()
        for copy in self._copies.values():
            copy.cancel()
        self._movers.close()
