"""Copies logs again that have only one copy because a server was removed or replaced.

Each server asks the others which of its streams they have, and sends the missing ones to the server
that has the fewest. After a replacement this is usually the new server, which still has room. It is
done once after each removal, and not regularly: servers that are full delete their oldest files,
and would otherwise get the same logs again and again.
"""

from __future__ import annotations

import asyncio
import logging
from collections.abc import Sequence
from functools import partial
from typing import Protocol, cast

from grampus.clock import Clock
from grampus.errors import GrampusError, Refused
from grampus.protocol import CopyLogs, LogChunk, LogPart, LogsStored, NamedLogPart, ReadLogCopy
from grampus.protocol.logs import MAX_MESSAGE_BYTES, Stream
from grampus.server.task_logs.async_store import AsyncLogStore
from grampus.server.task_logs.disk_store import DiskLogStore, StoredStream
from grampus.server.task_logs.limits import RateLimit
from grampus.server.task_logs.log_file import StreamName
from grampus.server.task_logs.receiver import COPY_TIMEOUT_S, LogPeers

log = logging.getLogger("grampus.logs")

#: Time between two looks at the members, and until a repair that failed is tried again, in seconds.
CHECK_INTERVAL_S, RETRY_AFTER_S = 1.0, 60.0
#: Number of streams in one question to the other servers, and the pause after it, in seconds. A
#: server with a million streams needs some minutes for them, and its other work is not delayed.
PAGE_SIZE, PAUSE_S = 200, 0.05
_FIRST = StreamName("", "", 0, "")


class Membership(LogPeers, Protocol):
    """The members of the cluster."""

    def members(self) -> frozenset[int]:
        """Returns the ids of all servers, except of those that wait for a replacement."""
        ...

    def are_all_connected(self) -> bool:
        """Returns True if there are others, all answer, and none waits for a replacement."""
        ...


class LogRepair:
    """Sends copies of logs on this server to the others."""

    def __init__(self, store: AsyncLogStore, peers: Membership, clock: Clock) -> None:
        self._store = store
        self._peers = peers
        self._clock = clock
        self._rate = RateLimit()
        #: The members when all logs had two copies the last time, as they are on the disk. Later
        #: ones are added. Empty before it was read.
        self._members = frozenset[int]()

    @property
    def is_pending(self) -> bool:
        """True from the removal of a server until its logs have been copied again, if there are
        others that can have them."""
        return self.is_due_after(self.holders)

    @property
    def holders(self) -> list[str]:
        """Ids of the servers among which all logs of this server had two copies the last time."""
        return sorted(f"{id:x}" for id in self._members)

    def is_due_after(self, holders: Sequence[str]) -> bool:
        """Returns `is_pending` of a server that has published these `holders`. This is right as
        soon as a member is removed, seconds before that server publishes again."""
        members = {f"{id:x}" for id in self._peers.members()}
        return not members.issuperset(holders) and len(members) > 1

    async def run(self) -> None:
        """Runs until it is cancelled."""
        while True:
            pause = CHECK_INTERVAL_S
            try:
                await self.run_once()
            except GrampusError as error:
                log.warning("copies of logs on other servers are checked later: %s", error)
                pause = RETRY_AFTER_S
            await asyncio.sleep(pause)

    async def run_once(self) -> None:
        """Copies the logs that no other server has, if a server was removed and all others answer.
        Raises GrampusError if something could not be copied."""
        members = self._peers.members()
        self._members = self._members or await self._store.call(DiskLogStore.read_members)
        if not self._members <= members:
            if self._peers.are_all_connected():
                if copied := await self._copy_missing():
                    log.info("%d logs were copied again, because a server was removed", copied)
            elif await self._next_page(_FIRST):
                return
        if self._members != members:
            await self._store.call(lambda files: files.save_members(members))
            self._members = members

    async def _copy_missing(self) -> int:
        """Returns the number of streams that were copied."""
        #: Number of streams that each of the other servers has.
        held = dict.fromkeys(self._peers.connected(), 0)
        copied, last = 0, _FIRST
        # Both streams of an attempt have to be on one server: one shows that the other has ended.
        run, to = "", 0
        while page := await self._next_page(last):
            found = await asyncio.gather(*(self._find_held(id, page) for id in held))
            for id, has in zip(held, found, strict=True):
                held[id] += sum(has)
            for index, stream in enumerate(page):
                if not any(has[index] for has in found):
                    if stream.name.run != run:
                        run, to = stream.name.run, min(held, key=lambda id: held[id])
                    await self._send(stream, to)
                    held[to] += 1
                    copied += 1
            last = page[-1].name
            await asyncio.sleep(PAUSE_S)
        return copied

    async def _next_page(self, last: StreamName) -> list[StoredStream]:
        return await self._store.call(lambda files: files.streams(last, PAGE_SIZE))

    async def _find_held(self, server: int, streams: Sequence[StoredStream]) -> list[bool]:
        """Returns for each stream whether the server has all of it. The question is a part without
        data at the end of the stream: the answer tells where the stream ends on that server."""
        ends = [_end_of(each, each.size) for each in streams]
        reached = await self._copy_to(server, ends)
        return [end >= stream.size for end, stream in zip(reached, streams, strict=True)]

    async def _send(self, stream: StoredStream, to: int) -> None:
        """Sends a stream up to the size that it had in the list. Later output of a running attempt
        comes from its worker."""
        position = 0
        while position < stream.size:
            chunk = await self._store.call(partial(_read, stream=stream, position=position))
            if chunk is None:
                return  # Its run was deleted.
            reached = (await self._copy_to(to, parts_of(stream, chunk)))[-1]
            if reached <= position:
                raise Refused(f"{self._peers.name_of(to)} does not store them")
            position = reached
            await asyncio.sleep(self._rate.delay_s(self._clock.ticks(), len(chunk.data)))

    async def _copy_to(self, server: int, parts: list[NamedLogPart]) -> list[int]:
        answer = await self._peers.request(server, CopyLogs(parts), COPY_TIMEOUT_S)
        if isinstance(answer, LogsStored) and answer.stored and len(answer.next) == len(parts):
            return answer.next
        raise Refused(f"{self._peers.name_of(server)} cannot store logs now")


def _read(files: DiskLogStore, stream: StoredStream, position: int) -> LogChunk | None:
    run, task, attempt, _ = stream.name
    return files.read(
        ReadLogCopy(run, task, attempt, _kind(stream), position, MAX_MESSAGE_BYTES, times=True)
    )


def parts_of(stream: StoredStream, chunk: LogChunk) -> list[NamedLogPart]:
    """Returns the content of a chunk of the stream as the parts from which it was stored."""
    if not chunk.data:
        # The rest of the stream was left out.
        return [_end_of(stream, chunk.offset)]
    parts, begin, skipped = [], chunk.offset, chunk.skipped
    for end, at in chunk.times:
        data = chunk.data[begin - chunk.offset : end - chunk.offset]
        is_last = end == chunk.offset + len(chunk.data)
        parts.append(_part(stream, begin, data, at, skipped, chunk.end and is_last))
        begin, skipped = end, 0
    return parts


def _end_of(stream: StoredStream, reached: int) -> NamedLogPart:
    """Returns a part without data at the end of a stream. A server that has the stream up to
    `reached` accepts it."""
    return _part(stream, stream.size, b"", 0, stream.size - reached, stream.is_complete)


def _part(
    stream: StoredStream, offset: int, data: bytes, at: int, skipped: int, end: bool
) -> NamedLogPart:
    # As output of a failed attempt, it is accepted within the highest limit that was possible here.
    part = LogPart(0, _kind(stream), offset, data, at, skipped, end, failed=True)
    run, task, attempt, _ = stream.name
    return NamedLogPart(run, task, attempt, 0, part)


def _kind(stream: StoredStream) -> Stream:
    return cast(Stream, stream.name.stream)
