"""Answers requests for keys on the node port.

The code that admits connections has already checked that the node may send requests. Every request
gets an answer, which may be an error. The only state between requests is that of waiting watches.
"""

from __future__ import annotations

import logging
from functools import partial

from grampus.cluster.client_side.errors import to_failed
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
    GetServers,
    KeepAlive,
    Opened,
    OpenSession,
    PutKey,
    Request,
    Seen,
    ServerList,
    Transact,
    decode_request,
    encode,
    is_for_changes,
    is_write,
)
from grampus.cluster.client_side.server_selection import Directory
from grampus.cluster.server_side.server import ClusterServer
from grampus.cluster.server_side.watch import PendingWatch
from grampus.consensus.interfaces import Stopped
from grampus.errors import GrampusError, NotLeader, ProtocolError
from grampus.ledger.keys.queries import HistoryPage
from grampus.protocol import Hello, KeysRequest, KeysResponse, Message
from grampus.rpc.connection import Connection
from grampus.storage.sqlite.errors import Damaged, without_advice

log = logging.getLogger("grampus.cluster")

Peer = Connection[Message]
#: The lane in the Hello of connections for keys.
KEYS = "keys"
#: Longest time, in ms, that a watch waits for a change.
MAX_WAIT_MS = 30_000


class KeyHandler:
    """Handler of the connections on the keys lane."""

    def __init__(self, keys: ClusterServer, directory: Directory) -> None:
        self._keys = keys
        self._directory = directory
        #: Watches that wait for a change, by their request numbers.
        self._pending_watches: dict[Peer, dict[int, PendingWatch]] = {}
        #: The last changes that were sent, and their encoded form, which many clients get.
        self._last_encoded: tuple[HistoryPage, KeysResponse] | None = None

    @property
    def seen(self) -> Seen:
        """The cluster history that is served here, and its newest revision."""
        return self._keys.seen

    def on_messages(self, connection: Peer, batch: list[Message]) -> None:
        raise ProtocolError("on the lane for keys there are only questions")

    async def on_request(self, connection: Peer, message: Message) -> Message:
        if not isinstance(message, KeysRequest):
            raise ProtocolError(f"{type(message).__name__} is not a question about keys")
        return KeysResponse(encode(await self.answer(message.body, _owner(connection))))

    def accept_request(self, connection: Peer, number: int, message: Message) -> bool:
        """Accepts writes, so that all writes of one event loop iteration are proposed together, and
        watches, because there are many of them. Neither needs a task. Returns False for other
        requests.
        """
        if not isinstance(message, KeysRequest):
            return False
        if is_for_changes(message.body):
            return self._accept_watch(connection, number, message.body)
        if not is_write(message.body):
            return False
        try:
            command = self._command(decode_request(message.body))
        except GrampusError as error:
            self._respond(connection, number, error)
        else:
            self._keys.writes.submit(command, partial(self._respond, connection, number))
        return True

    def _accept_watch(self, connection: Peer, number: int, body: bytes) -> bool:
        """Starts a watch that needs no task. Returns False if this request needs one."""
        on_result = partial(self._respond_with_changes, connection, number)
        try:
            request = decode_request(body)
            assert isinstance(request, GetChanges)
            watch = self._keys.watch_next(
                request.prefix, request.first, _wait_seconds(request.wait), request.view, on_result
            )
        except GrampusError as error:
            self._respond(connection, number, error)
            return True
        if watch is not None and watch.timer is not None:
            self._pending_watches.setdefault(connection, {})[number] = watch
        return watch is not None

    def _respond_with_changes(
        self, connection: Peer, number: int, answer: HistoryPage | GrampusError
    ) -> None:
        """Sends changes, or an error. Changes for many clients are encoded once."""
        self._pending_watches.get(connection, {}).pop(number, None)
        if isinstance(answer, GrampusError):
            self._respond(connection, number, answer)
            return
        if self._last_encoded is None or self._last_encoded[0] is not answer:
            response = KeysResponse(encode(Changes(answer.until, answer.facts)))
            self._last_encoded = answer, response
        connection.respond(number, self._last_encoded[1])

    def _command(self, request: Request) -> bytes:
        """Returns the command for a write request. Raises an error if it is invalid."""
        writes = self._keys.writes
        match request:
            case PutKey(key, value, origin, ephemeral):
                return writes.put(key, value, origin, ephemeral)
            case DeleteKeys(start, prefix, origin):
                return writes.delete(start, prefix, origin)
            case Transact(compare, then, orelse, origin):
                return writes.txn(compare, then, orelse, origin)
            case _:
                raise ProtocolError(f"{type(request).__name__} is not a write")

    def _respond(self, connection: Peer, number: int, answer: object) -> None:
        """Sends an answer or an error. NotLeader gets the address of the leader."""
        if isinstance(answer, NotLeader):
            answer = NotLeader(str(answer), self._directory.leader())
        if isinstance(answer, GrampusError):
            answer = to_failed(answer)
        assert isinstance(answer, Answer)
        connection.respond(number, KeysResponse(encode(answer)))

    def on_closed(self, connection: Peer, reason: str) -> None:
        for watch in self._pending_watches.pop(connection, {}).values():
            self._keys.watch_hub.cancel(watch)

    async def answer(self, body: bytes, owner: str = "") -> Answer:
        """Returns the answer to an encoded request, errors included. `owner` is the node that sent
        it.
        """
        try:
            return await self._answer(decode_request(body), owner)
        except NotLeader as error:
            return to_failed(NotLeader(str(error), self._directory.leader()))
        except Damaged as error:  # It comes from a read, and ends this server's service.
            return to_failed(Stopped(without_advice(error)))
        except GrampusError as error:
            return to_failed(error)
        except Exception:
            log.exception("a request for keys: its handler failed")
            return to_failed(GrampusError("a defect of the server: its log has the details"))

    async def _answer(self, request: Request, owner: str) -> Answer:
        keys = self._keys
        match request:
            case GetKey(key, view):
                got = await keys.get(key, view)
                return Found(got.revision, () if got.item is None else (got.item,))
            case GetRange(prefix, limit, after, view):
                page = await keys.range(prefix, limit, after, view)
                return Found(page.revision, page.items, page.more)
            case GetChanges(prefix, first, wait, view):
                changes = await keys.changes(prefix, first, _wait_seconds(wait), view)
                return Changes(changes.until, changes.facts)
            case KeepAlive(session):
                await keys.keep_alive(session)
                return Done()
            case OpenSession(instance, name, ttl):
                return Opened(await keys.open_session(name, ttl, instance, owner))
            case CloseSession(session):
                await keys.close_session(session)
                return Done()
            case GetServers():
                return ServerList(keys.history, self._directory.servers(), self._directory.leader())
            case _:  # a write that was not accepted before, because too many requests were running
                answer = await keys.writes.propose(self._command(request))
                assert isinstance(answer, Answer)
                return answer


def _owner(connection: Peer) -> str:
    """Returns the node at the other side as ROLE.NAME."""
    hello = connection.greeting
    return f"{hello.role}.{hello.node}" if isinstance(hello, Hello) else ""


def _wait_seconds(wait: int) -> float:
    """Converts the requested ms to seconds, within the limit."""
    return min(max(wait, 0), MAX_WAIT_MS) / 1000
