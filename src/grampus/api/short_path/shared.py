"""What the connections of the short path share: the server's parts, barriers and events."""

from __future__ import annotations

import asyncio
from collections.abc import Callable

from grampus.api.dependencies import AppState
from grampus.api.http.plain_connection import PlainConnection, start_task
from grampus.api.http.plain_requests import SEEN, Head, encode_chunk
from grampus.api.http.request_guard import RequestGuard
from grampus.api.identity.authentication import Authenticator
from grampus.api.identity.client_writes import read_write
from grampus.api.identity.on_behalf import is_stale
from grampus.api.rights.rights import Rights
from grampus.api.routes.keys import kv
from grampus.api.routes.keys.watch_events import encode_page
from grampus.cluster.client_side.messages import Seen
from grampus.cluster.server_side.batch_pacer import BatchPacer
from grampus.ledger.keys.queries import HistoryPage
from grampus.ledger.writes.commands import LATE, SUPERSEDED

#: How many reads are answered before other work of the event loop gets a turn.
READS_PER_TURN = 32

#: A function that is called once, with the error of the barrier or None. It must not raise.
AfterBarrier = Callable[[Exception | None], None]


class Unusual(Exception):
    """The ordinary path has to answer this request."""


def read_seen(head: Head, state: AppState) -> Seen | None:
    """Raises InvalidInput and Unusual."""
    given = head.headers.by_name.get(SEEN)
    if given is None:
        return None
    seen = kv.read_seen(given.decode())
    if len(given) > kv.MAX_SEEN_LENGTH or seen.history != state.backend.keys.history:
        raise Unusual
    return seen


def as_write(head: Head, state: AppState, connection: PlainConnection, command: bytes) -> bytes:
    """Wraps a command as `client_writes` would. Raises Unusual for a late or repeated request."""
    if not head.write:
        return command
    now = state.backend.clock.leader_now()
    write = read_write(state.backend, head.write.decode(), now, connection.receipt)
    if write is None or write.copy > 1:
        raise Unusual
    connection.receipt = write.receipt
    return write.wrap(command, now)


def is_turned_away(answer: object) -> bool:
    """Returns True if the ledger has not looked at the command itself."""
    return is_stale(answer) or answer in (LATE, SUPERSEDED)


class ShortPath:
    def __init__(self, state: AppState, guard: RequestGuard, authenticator: Authenticator) -> None:
        self.state = state
        self.guard = guard
        self.authenticator = authenticator
        self._readers: list[AfterBarrier] = []
        self._pacer = BatchPacer(self._start_barrier)
        self._last_chunk: tuple[object, object, bytes] = (None, None, b"")
        self._tasks: set[asyncio.Task[None]] = set()

    def chunk_of(self, page: HistoryPage, rights: Rights) -> bytes:
        """Encodes a page once for consecutive watches of one caller."""
        last_page, last_caller, chunk = self._last_chunk
        if page is not last_page or rights.caller != last_caller:
            chunk = encode_chunk(encode_page(page, rights))
            self._last_chunk = page, rights.caller, chunk
        return chunk

    def after_barrier(self, read: AfterBarrier, connection: PlainConnection) -> None:
        """Calls `read` after a barrier that begins after this call."""
        if not self._readers:
            self._tasks = connection.tasks
            self._pacer.schedule()
        self._readers.append(read)

    def _start_barrier(self) -> None:
        readers, self._readers = self._readers, []
        self._pacer.on_started(len(readers))
        start_task(self._run_barrier(readers), self._tasks)

    async def _run_barrier(self, readers: list[AfterBarrier]) -> None:
        error = None
        try:
            await self.state.backend.keys.read_barrier()
        except Exception as found:
            error = found
        self._pacer.on_ended(len(readers))
        for count, read in enumerate(readers, 1):
            read(error)
            if count % READS_PER_TURN == 0:
                await asyncio.sleep(0)
