"""Grants a server's streams, and gives each connection that brings a ticket to a mover."""

from __future__ import annotations

import asyncio
import logging
import os
import socket
from collections.abc import Callable
from contextlib import AbstractContextManager, nullcontext
from dataclasses import dataclass, field

from grampus.cluster.streams.detours import Detours
from grampus.cluster.streams.jobs import STALL_S, WRONG_HASH, Job, Report
from grampus.cluster.streams.movers import Arrival, Movers
from grampus.protocol import OpenStream, StreamGrant
from grampus.rpc.subject import SERVER, WORKER
from grampus.rpc.wire.tickets import TICKET_BYTES
from grampus.storage.blob_threads import on_blob_thread
from grampus.storage.partial_blobs import PartialBlob
from grampus.system.side_work import contained

log = logging.getLogger("grampus.blobs")

#: Streams at a time, by the role of their callers. Workers can't take the ones for replication.
MAX_STREAMS = {WORKER: 12, SERVER: 8}
#: How long a ticket is valid, in seconds.
TICKET_S = 30.0
#: How long a stream that its sender has given up may store what has arrived, in seconds.
DRAIN_S = 5.0

#: Passes a blob on to the other servers while it arrives.
Forward = Callable[[Arrival], AbstractContextManager[None]]


@dataclass(eq=False)
class _Stream:
    job: Job
    ticket: bytes = field(default_factory=lambda: os.urandom(TICKET_BYTES))
    #: Only for an upload.
    partial: PartialBlob | None = None
    expiry: asyncio.TimerHandle | None = None
    #: Set once the ticket is used.
    task: asyncio.Task[None] | None = None


class StreamGrants:
    def __init__(self, movers: Movers, tasks: asyncio.TaskGroup) -> None:
        self._movers, self._blobs, self._tasks = movers, movers.blobs, tasks
        self._streams: dict[bytes, _Stream] = {}
        self._is_closed = False
        self.detours = Detours()
        #: Set by the owner.
        self.forward: Forward = lambda arrival: nullcontext()

    async def answer(
        self, asked: OpenStream, role: str, name: str, *, forwards: bool = False
    ) -> StreamGrant:
        """Raises DiskFull and InvalidInput."""
        job = Job(
            hash=asked.hash, size=asked.size, sends=not asked.uploads, secret=os.urandom(32),
            caller=f"{role}/{name}", stall_s=STALL_S, forwards=forwards,
            is_forwarded=asked.is_forwarded and role == SERVER,
        )  # fmt: skip
        await self._end_earlier(job)
        if asked.problem == WRONG_HASH:
            # Streams work, but this server's disk may have changed the blob since its last check.
            self._blobs.distrust(job.hash)
            return StreamGrant()
        if asked.problem:
            self.detours.add(job.caller, asked.problem, asyncio.get_running_loop().time())
            await on_blob_thread(self._blobs.discard_stream, job.hash, job.caller)
            return StreamGrant()
        size = await on_blob_thread(self._blobs.renew, asked.hash)
        is_needed = size < 0 if asked.uploads else size == asked.size
        if not is_needed or self._is_closed:
            return StreamGrant()
        taken = sum(each.job.caller.startswith(f"{role}/") for each in self._streams.values())
        if taken >= MAX_STREAMS[role]:
            return StreamGrant(is_busy=True)
        return await self._grant(_Stream(job), is_result=role == WORKER)

    async def _grant(self, stream: _Stream, is_result: bool) -> StreamGrant:
        job = stream.job
        self._streams[stream.ticket] = stream
        try:
            if not job.sends:
                stream.partial = await on_blob_thread(
                    self._blobs.book_stream, job.hash, job.caller, job.size, is_result=is_result
                )
        except BaseException:
            self._end(stream)
            raise
        stream.expiry = asyncio.get_running_loop().call_later(TICKET_S, self._end, stream)
        return StreamGrant(stream.ticket, job.secret)

    async def _end_earlier(self, job: Job) -> None:
        """A node that asks again has given up on its stream, which may not have noticed that."""
        for stream in list(self._streams.values()):
            old = stream.job
            if (old.caller, old.hash, old.sends) == (job.caller, job.hash, job.sends):
                if stream.task is not None:
                    await asyncio.wait([stream.task], timeout=DRAIN_S)
                self._end(stream)
                if stream.task is not None:
                    await asyncio.wait([stream.task])

    def accept(self, ticket: bytes, connection: socket.socket) -> None:
        """Takes over a connection of the node port. A ticket works once."""
        stream = self._streams.get(ticket)
        if stream is None or stream.expiry is None or stream.task is not None:
            connection.close()
            return

        def on_done(task: object = None) -> None:
            connection.close()
            self._end(stream)

        stream.expiry.cancel()
        work = self._serve(stream, connection)
        try:
            stream.task = self._tasks.create_task(work)
        except RuntimeError:  # The server is stopping.
            work.close()
            on_done()
        else:
            stream.task.add_done_callback(on_done)

    async def _serve(self, stream: _Stream, connection: socket.socket) -> None:
        job = stream.job
        with contained("a stream"):
            report = await self._move(stream, connection)
            if report.error:
                log.info(
                    "the stream of blob %s with %s ended early: %s",
                    job.hash[:12], job.caller, report.error,
                )  # fmt: skip
            else:
                self.detours.remove(job.caller)

    async def _move(self, stream: _Stream, connection: socket.socket) -> Report:
        job, partial = stream.job, stream.partial
        if partial is None:
            return await self._movers.send(job, connection, self._blobs.path(job.hash))
        arrival = Arrival(job.hash, job.size, partial.path, asyncio.Future())
        with self.forward(arrival) if job.forwards else nullcontext():
            report = await self._movers.receive(job, connection, partial)
            if not report.error:
                arrival.checksum.set_result(report.checksum)
            return report

    async def wait_for_arrival(self, hash: str) -> None:
        """Waits for the streams that bring this blob from other servers, if there are any."""
        arriving = [
            each.task
            for each in self._streams.values()
            if each.task and each.partial and each.job.hash == hash
            if each.job.caller.startswith(f"{SERVER}/")
        ]
        if arriving:
            await asyncio.wait(arriving, return_when=asyncio.FIRST_COMPLETED)

    def _end(self, stream: _Stream) -> None:
        self._streams.pop(stream.ticket, None)
        for each in (stream.expiry, stream.task):
            if each is not None:
                each.cancel()

    def close(self) -> None:
        self._is_closed = True
        for stream in list(self._streams.values()):
            self._end(stream)
