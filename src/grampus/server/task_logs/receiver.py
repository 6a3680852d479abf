"""Stores the output that workers send to the leader, on the leader and on a second server.

The second server is selected by a hash of the run id. If it does not answer, the next parts go to
another one, and if none answers, only the leader has a copy. The answer to the worker is the
position up to which both servers have the output. So if one of them lacks a part, the worker sends
it again.
"""

from __future__ import annotations

import asyncio
import logging
from collections import defaultdict
from collections.abc import Sequence
from hashlib import blake2b
from typing import Protocol

from grampus.clock import Clock
from grampus.errors import GrampusError, Refused
from grampus.ledger.runs.queries.queries import RunQueries
from grampus.ledger.runs.queries.reader_pool import RunReaders
from grampus.protocol import CopyLogs, LogsStored, Message, NamedLogPart, PutLogs
from grampus.protocol.logs import MAX_MESSAGE_BYTES, MAX_PART_BYTES
from grampus.server.task_logs.async_store import AsyncLogStore
from grampus.server.task_logs.limits import RateLimit

log = logging.getLogger("grampus.logs")

#: How long another server may take to store output, in seconds, and for how long it gets no more
#: after a failure, in ms.
COPY_TIMEOUT_S, RETRY_AFTER_MS = 5.0, 10_000
#: Maximum size of all parts of a message, in bytes. The last part may exceed MAX_MESSAGE_BYTES.
_MAX_BYTES = MAX_MESSAGE_BYTES + MAX_PART_BYTES


class LogPeers(Protocol):
    """Access to the copies of the other servers."""

    def connected(self) -> Sequence[int]:
        """Returns the ids of the servers that answer and can keep copies."""
        ...

    def disconnected(self) -> Sequence[int]:
        """Returns the ids of the members that cannot be asked now, and may have copies."""
        ...

    def name_of(self, id: int) -> str: ...

    async def request(self, to: int, message: Message, within: float) -> Message: ...


class LogReceiver:
    """Implements `scheduler.workers.connections.LogReceiving`."""

    def __init__(
        self, store: AsyncLogStore, peers: LogPeers, reads: RunReaders, clock: Clock
    ) -> None:
        self._store = store
        self._peers = peers
        self._reads = reads
        self._clock = clock
        self._rate = RateLimit()
        #: Time of the last failure of a server, in ms since boot, by server id.
        self._failed_at: dict[int, int] = {}

    async def put(self, message: PutLogs) -> LogsStored:
        """Stores output of attempts of a worker session. The caller has checked that the session is
        that of the sender."""
        size = sum(len(part.data) for part in message.parts)
        if size > _MAX_BYTES or any(len(part.data) > MAX_PART_BYTES for part in message.parts):
            raise Refused("a message has too much output at once")
        if self._rate.is_exceeded(self._clock.ticks()):
            return LogsStored([], False)
        numbers = {part.n for part in message.parts}
        names = await self._reads.query(RunQueries.attempt_names, message.session, numbers)
        parts = [
            NamedLogPart(name.run, name.task, name.attempt, name.created, part)
            for part in message.parts
            if (name := names.get(part.n)) is not None
        ]
        delay_s = self._rate.delay_s(self._clock.ticks(), size)
        reached = await self._store_twice(parts)
        await asyncio.sleep(delay_s)
        if reached is None:
            return LogsStored([], False)
        # Output of runs that have been deleted counts as stored.
        answers = iter(reached)
        return LogsStored(
            [
                next(answers) if part.n in names else part.offset + len(part.data)
                for part in message.parts
            ]
        )

    async def _store_twice(self, parts: list[NamedLogPart]) -> list[int] | None:
        """Returns the position that both servers have reached, for each part, or None if no server
        can store anything."""
        if not parts:
            return []
        own, copied = await asyncio.gather(self._store.add(parts), self._copy(parts))
        if own is None:
            return None if None in copied else [each for each in copied if each is not None]
        return [
            mine if other is None else min(mine, other)
            for mine, other in zip(own, copied, strict=True)
        ]

    async def _copy(self, parts: list[NamedLogPart]) -> list[int | None]:
        """Sends each part to the second server of its run. Returns for each part the position that
        this server has reached, or None if no second server has stored the part."""
        groups = defaultdict[int, list[int]](list)
        reached: list[int | None] = [None] * len(parts)
        now = self._clock.ticks()
        able = [
            id
            for id in self._peers.connected()
            if now - self._failed_at.get(id, -RETRY_AFTER_MS) >= RETRY_AFTER_MS
        ]
        if not able:
            return reached
        second = {run: second_server(run, able) for run in {part.run for part in parts}}
        for index, part in enumerate(parts):
            groups[second[part.run]].append(index)

        async def copy(to: int, indexes: list[int]) -> None:
            answer = await self._copy_to(to, [parts[index] for index in indexes])
            if answer is not None:
                for index, position in zip(indexes, answer, strict=True):
                    reached[index] = position

        await asyncio.gather(*(copy(to, indexes) for to, indexes in groups.items()))
        return reached

    async def _copy_to(self, to: int, parts: list[NamedLogPart]) -> list[int] | None:
        try:
            answer = await self._peers.request(to, CopyLogs(parts), COPY_TIMEOUT_S)
        except GrampusError as error:
            log.info("logs could not be copied to server %d: %s", to, error)
        else:
            if isinstance(answer, LogsStored) and answer.stored and len(answer.next) == len(parts):
                return answer.next
        self._failed_at[to] = self._clock.ticks()
        return None


def second_server(run: str, servers: Sequence[int]) -> int:
    """Returns the id of the server that keeps the second copy. When `servers` gain or lose one,
    most runs keep theirs (rendezvous hashing)."""
    return max(servers, key=lambda id: blake2b(f"{run} {id}".encode(), digest_size=8).digest())
