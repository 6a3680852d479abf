"""Moves large blobs through followers, so that the leader only has to store its own copy.

Each transfer has a connection of its own. If it fails, the caller continues with the leader, and
that follower is left alone for a while.
"""

from __future__ import annotations

import asyncio
import logging
import zlib
from collections.abc import Awaitable, Callable, Sequence
from functools import partial

from grampus.domain.cluster.copying import StillCopying
from grampus.errors import GrampusError, ServerUnreachable, first_error
from grampus.protocol import HasBlob, Message, PutBlob
from grampus.rpc.connection import Connection
from grampus.storage.blob_store import DiskFull
from grampus.worker.server_selection import Address

log = logging.getLogger("grampus.worker")

_Request = Callable[[Message, float], Awaitable[Message]]

#: How long a follower isn't used after a failed transfer, in seconds.
AVOID_S = 300.0
#: How long a follower may take for a piece in the middle of a blob, in seconds.
PIECE_TIMEOUT_S = 15.0
#: How long a follower may take to answer a probe during a read, and the pause between two probes.
FROZEN_S, PROBE_S = 4.0, 1.0


class Followers:
    def __init__(
        self,
        worker: str,
        addresses: Callable[[], Sequence[Address]],
        connect: Callable[[Address], Awaitable[Connection[Message]]],
    ) -> None:
        self._worker, self._addresses, self._connect = worker, addresses, connect
        #: Until when each is avoided, in seconds of the event loop.
        self._avoided: dict[Address, float] = {}

    async def transfer(
        self,
        hash: str,
        work: Callable[[_Request, Address], Awaitable[None]],
        *,
        reads: bool = False,
    ) -> bool:
        """Runs `work` against a follower. Returns False if there is none, or if it fails.

        Raises StillCopying and DiskFull, because the leader would do no better."""
        loop = asyncio.get_running_loop()
        usable = [each for each in self._addresses() if self._avoided.get(each, 0) <= loop.time()]
        if not usable:
            return False
        # A transfer resumes at the same follower, and the readers of one blob spread over all.
        address = usable[zlib.crc32(f"{self._worker}{hash}".encode()) % len(usable)]
        try:
            connection = await self._connect(address)
            try:
                working = work(partial(_request, connection), address)
                await (_while_alive(connection, working) if reads else working)
            finally:
                connection.close("the transfer has ended")
        except (StillCopying, DiskFull):
            raise
        except GrampusError as error:
            self._avoided[address] = loop.time() + AVOID_S
            if reads and len(usable) > 1 and isinstance(error, ServerUnreachable):
                return await self.transfer(hash, work, reads=True)
            log.info("blob %s goes through the leader instead of a follower: %s", hash[:12], error)
            return False
        log.info("blob %s went through the follower at %s:%d", hash[:12], *address)
        return True


async def _while_alive(connection: Connection[Message], work: Awaitable[None]) -> None:
    """Gives up as soon as the follower is frozen. A stream would only notice much later."""

    async def probe() -> None:
        while not connection.closed:
            await asyncio.sleep(PROBE_S)
            await connection.request(HasBlob("0" * 64), FROZEN_S)

    try:
        async with asyncio.TaskGroup() as group:
            probing = group.create_task(probe())
            await work
            probing.cancel()
    except ExceptionGroup as errors:
        raise first_error(errors) from None


async def _request(connection: Connection[Message], message: Message, timeout_s: float) -> Message:
    """Only a request that can make the follower replicate the blob gets the whole timeout."""
    may_replicate = message.last if isinstance(message, PutBlob) else isinstance(message, HasBlob)
    return await connection.request(message, timeout_s if may_replicate else PIECE_TIMEOUT_S)
