"""Implements the client of the metadata center for processes that are not servers. It has the
methods of `ClusterServer`.

A request that certainly was not carried out is repeated with another server until its timeout. A
write with an unknown outcome raises an error, unless it has a number within a session: then it is
repeated under the same number and carried out once. Reads never return a state older than one that
this client has seen. A watch continues after the last revision that it returned, on any server.
"""

from __future__ import annotations

import asyncio
from collections.abc import AsyncGenerator, Callable, Sequence
from typing import TYPE_CHECKING, TypeVar

from grampus.clock import Clock
from grampus.cluster.client_side.connections import Peer
from grampus.cluster.client_side.messages import (
    Answer,
    Changes,
    CloseSession,
    DeleteKeys,
    Done,
    Found,
    GetChanges,
    GetKey,
    GetRange,
    Got,
    Opened,
    OpenSession,
    PutKey,
    Request,
    Seen,
    Transact,
    View,
)
from grampus.cluster.client_side.server_selection import Address
from grampus.cluster.client_side.transport import KEEP_ALIVE_TIMEOUT_S, ServerTransport
from grampus.cluster.held_session import HeldSession
from grampus.domain.cluster.history import Histories
from grampus.ledger.keys.commands import Compare, Deleted, Op, TxnDone, Written
from grampus.ledger.keys.limits import check_key, check_prefix, check_ttl, check_txn, check_value
from grampus.ledger.keys.queries import HistoryPage, Page
from grampus.protocol import Hello
from grampus.rpc.dialer import DIRECT, Dialer

if TYPE_CHECKING:
    from grampus.rpc.tls import Tls

#: Timeout in seconds of a request with all its attempts.
REQUEST_TIMEOUT_S = 10.0
#: A server answers a watch without changes after this many ms. The watch fails after this many
#: seconds without any answer.
WATCH_WAIT_MS, WATCH_TIMEOUT_S = 5_000, 60.0

A = TypeVar("A", bound=Answer)


class ClusterClient:
    """Client of the metadata center. Its connections and the tasks of its sessions run in `tasks`;
    `close` ends them.
    """

    def __init__(
        self,
        servers: Sequence[Address],
        hello: Callable[[], Hello],
        clock: Clock,
        entropy: Callable[[int], bytes],
        tasks: asyncio.TaskGroup,
        tls: Tls | None = None,
        histories: Histories | None = None,
        shared: Callable[[], Peer | None] = lambda: None,
        dialer: Dialer = DIRECT,
    ) -> None:
        """`servers` are node ports of at least one server. `hello` returns the Hello for the keys
        lane.

        `histories` decides which servers may be used by the cluster history that they serve. A
        process with a data folder passes an object that stores it there.

        While `shared` returns a connection to the leader, requests use that one. It may raise
        ServerUnreachable.
        """
        self._clock = clock
        self._entropy = entropy
        self._tasks = tasks
        self._transport = ServerTransport(
            servers, hello, clock, tasks, tls, histories or Histories(), shared, dialer
        )
        self._sessions: dict[HeldSession, None] = {}

    def close(self) -> None:
        """Closes the connections. Open sessions end by their timeout; call their `close` first to
        end them now.
        """
        for session in list(self._sessions):
            session.leave()
        self._transport.close()

    @property
    def seen(self) -> Seen:
        """The newest state that this client has seen."""
        return self._transport.seen

    def _view(self, stale: bool) -> View:
        return View(stale, self.seen if self.seen.history else None)

    # reads

    async def get(
        self, key: bytes, *, stale: bool = False, within: float = REQUEST_TIMEOUT_S
    ) -> Got:
        """Returns the key, and the revision at which it was read."""
        check_key(key)
        found = await self._transport.request(GetKey(key, self._view(stale)), Found, within)
        return Got(found.revision, found.items[0] if found.items else None)

    async def range(
        self, prefix: bytes, limit: int = 100, after: bytes = b"", *, stale: bool = False
    ) -> Page:
        """Returns keys that begin with `prefix`, in order, beyond `after`; at most `limit` keys and
        1 MiB.
        """
        check_prefix(prefix)
        found = await self._transport.request(
            GetRange(prefix, limit, after, self._view(stale)), Found, REQUEST_TIMEOUT_S
        )
        return Page(found.revision, found.items, found.more)

    async def watch(
        self, prefix: bytes, first: int | None = None, *, patience: float = WATCH_TIMEOUT_S
    ) -> AsyncGenerator[HistoryPage, None]:
        """Yields the changes under `prefix` from revision `first` on, in whole revisions, each
        once.

        Without `first` the watch begins now, with a page that names the current revision. A page
        without changes reports the revision up to which everything was returned. Raises Compacted;
        and ServerUnreachable or NoQuorum when no server, or no majority, has answered for
        `patience` seconds.
        """
        view = self._view(stale=False)
        while True:
            page = await self._changes(prefix, first, view, patience)
            yield page
            first = page.until + 1
            view = View(stale=True, seen=Seen(self.seen.history, page.until))

    async def changes(self, prefix: bytes, first: int) -> HistoryPage:
        """Returns the first changes from revision `first` on, or a page without changes after
        `WATCH_WAIT_MS`.
        """
        view = View(stale=True, seen=Seen(self.seen.history, first - 1))
        return await self._changes(prefix, first, view, WATCH_TIMEOUT_S)

    async def _changes(
        self, prefix: bytes, first: int | None, view: View, patience: float
    ) -> HistoryPage:
        check_prefix(prefix)
        request = GetChanges(prefix, first, WATCH_WAIT_MS, view)
        changes = await self._transport.request(
            request, Changes, patience, attempt=WATCH_WAIT_MS / 1000 + KEEP_ALIVE_TIMEOUT_S
        )
        return HistoryPage(changes.until, changes.facts)

    # writes

    async def put(self, key: bytes, value: bytes, *, within: float = REQUEST_TIMEOUT_S) -> Written:
        check_key(key)
        check_value(value)
        return await self._transport.request(PutKey(key, value), Written, within, once=True)

    async def delete(self, key: bytes) -> Deleted:
        check_key(key)
        return await self._transport.request(DeleteKeys(key), Deleted, REQUEST_TIMEOUT_S, once=True)

    async def delete_prefix(self, prefix: bytes) -> Deleted:
        """Deletes all keys that begin with `prefix`, in one revision. Raises Refused if there are
        too many.
        """
        check_key(prefix, "prefix")
        return await self._transport.request(
            DeleteKeys(prefix, True), Deleted, REQUEST_TIMEOUT_S, once=True
        )

    async def txn(
        self,
        compare: Sequence[Compare],
        then: Sequence[Op],
        orelse: Sequence[Op] = (),
        *,
        within: float = REQUEST_TIMEOUT_S,
    ) -> TxnDone:
        """Carries out `then` if all comparisons hold, else `orelse`, in one revision."""
        check_txn(compare, then, orelse, 0)
        request = Transact(tuple(compare), tuple(then), tuple(orelse))
        return await self._transport.request(request, TxnDone, within, once=True)

    # sessions

    async def open_session(self, name: str, ttl: int) -> HeldSession:
        """Opens a session and keeps it alive until it is closed or lost. `ttl` is in ms."""
        check_ttl(ttl)
        instance = self._entropy(16).hex()
        sent = self._clock.ticks()
        opened = await self._transport.request(
            OpenSession(instance, name, ttl), Opened, REQUEST_TIMEOUT_S
        )
        session = HeldSession(self, opened.session, ttl, sent, self._clock, self._sessions)
        session.start(self._tasks)
        return session

    async def request_in_session(self, request: Request, kind: type[A]) -> A:
        """Sends a numbered request of a `HeldSession`, which may be repeated without harm."""
        return await self._transport.request(request, kind, REQUEST_TIMEOUT_S)

    #: Its name in the first release.
    ask_in_session = request_in_session

    def set_leader(self, leader: Address) -> None:
        """Names the leader, if the caller knows it before this client does."""
        self._transport.route.set_leader(leader)

    def set_servers(self, servers: Sequence[Address]) -> None:
        """Tells the client which servers the cluster has now. It keeps the given ones too."""
        self._transport.route.set_servers(servers)

    async def keep_alive(self, session: int, within: float) -> None:
        """Sends a keep-alive for a session. See `ServerTransport.keep_alive`."""
        await self._transport.keep_alive(session, within)

    async def end_session(self, session: int, within: float) -> None:
        """Ends a session on the servers."""
        await self._transport.request(CloseSession(session), Done, within)
