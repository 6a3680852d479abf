"""Accepts or refuses the nodes that connect to the node port of a server, and passes their messages
to the handler of their role.

Version, cluster and credential of a node are checked before its role.
"""

from __future__ import annotations

import asyncio
from collections import Counter
from collections.abc import Awaitable, Callable
from typing import Protocol

from msgspec.structs import replace

from grampus.api.topic_listeners import TopicListeners
from grampus.cluster.admission import JOIN, Admission
from grampus.cluster.join_handler import JOIN_FRAME, JoinHandler
from grampus.cluster.server_side.key_handler import KEYS, KeyHandler
from grampus.consensus.members import cause_of_refusal
from grampus.errors import ProtocolError, Refused
from grampus.protocol import (
    HELLO_FRAME,
    KEYS_FRAME,
    PROTOCOL_VERSION,
    CopyLogs,
    GetBlob,
    GetBlobs,
    GetDiagnostics,
    GetListeners,
    GetRecentRequests,
    Goodbye,
    HasBlob,
    HasBlobs,
    Hello,
    KeysRequest,
    Message,
    OpenStream,
    Ping,
    PutBlob,
    PutBlobs,
    ReadLogCopy,
    Register,
    Renew,
    Welcome,
    version_mismatch_reason,
)
from grampus.protocol.endpoints import CALLBACKS
from grampus.protocol.session import PASSAGES
from grampus.rpc.connection import Connection
from grampus.rpc.file_limits import ENOUGH_FILES, file_limit, limit_connections
from grampus.rpc.subject import SERVER, WORKER, Subject
from grampus.scheduler.workers.blob_handler import BlobHandler
from grampus.scheduler.workers.connections import WorkerConnections
from grampus.server.node_port.callbacks import Callbacks
from grampus.server.node_port.leader_handler import LeaderHandler, LeaderRequest
from grampus.server.node_port.peer_handler import PeerHandler
from grampus.server.task_logs.reader import LogCopies

Peer = Connection[Message]
Diagnose = Callable[[GetDiagnostics], Awaitable[Message]]
ReadRecent = Callable[[GetRecentRequests], Awaitable[Message]]
#: Minimum time between two checks whether a worker may still use its connection, in seconds.
RECHECK_INTERVAL_S = 3.0
#: Maximum number of connections of one node, and of all nodes together if this process may open
#: enough files. Each worker has up to three connections to a server.
#: If they used up all connections, the other servers could not reach the leader any more.
MAX_CONNECTIONS_PER_NODE, MAX_CONNECTIONS = 512, 16_384
#: Connections that workers leave to servers and to nodes that join.
RESERVED_CONNECTIONS = 64
#: Lanes that only workers may use, and only with TLS.
_WORKER_LANES = PASSAGES, CALLBACKS
_TOO_MANY = (
    f"{{}} {{}} has {MAX_CONNECTIONS_PER_NODE} connections to this server already: close some"
)


def max_connections() -> int:
    """Returns the maximum number of connections of all nodes together."""
    return max(2 * MAX_CONNECTIONS_PER_NODE, limit_connections(MAX_CONNECTIONS))


def workers_refusal(connections: int) -> str:
    """Returns why this server cannot accept another connection of a worker, or "". `connections`
    is the number of those that it has."""
    files = file_limit()
    if connections < min(max_connections(), files * 3 // 4) - RESERVED_CONNECTIONS:
        return ""
    full = f"this server has {connections} connections of workers, and no room for more"
    if files >= ENOUGH_FILES:
        return full
    return (
        f"{full}, because it may open only {files} files: raise its hard limit to {ENOUGH_FILES}"
        " (`ulimit -Hn`, or LimitNOFILE in systemd) and restart it"
    )


class _ClientHandler(Protocol):
    def on_messages(self, connection: Peer, batch: list[Message]) -> None: ...
    async def on_request(self, connection: Peer, message: Message) -> Message: ...
    def on_closed(self, connection: Peer, reason: str) -> None: ...


class NodePort:
    """Handler of all connections to the node port. It implements `rpc.connection.Handler`."""

    def __init__(
        self,
        name: str,
        cluster: str,
        admission: Admission,
        workers: WorkerConnections,
        joins: JoinHandler,
        peers: PeerHandler,
        blobs: BlobHandler,
        leader: LeaderHandler,
        keys: KeyHandler,
        logs: LogCopies | None = None,
        advice_on_name: Callable[[str], list[str]] = lambda name: [],
        listeners: TopicListeners | None = None,
        diagnose: Diagnose | None = None,
        passages: _ClientHandler | None = None,
        callbacks: Callbacks | None = None,
        read_recent: ReadRecent | None = None,
    ) -> None:
        """`advice_on_name` returns sentences about attempts that keep a worker's name taken."""
        self._advice_on_name = advice_on_name
        self._welcome = Welcome(PROTOCOL_VERSION, name, cluster)
        self._admission = admission
        self._workers = workers
        self._joins = joins
        self._peers = peers
        self._keys = keys
        #: Number of open connections by role and name.
        self._connection_counts: Counter[tuple[str, str]] = Counter()
        self._worker_connections = 0
        #: Time of the last check of a connection, in seconds on the clock of the event loop.
        self._checked_at: dict[Peer, float] = {}
        self._handlers: dict[str, _ClientHandler] = {
            WORKER: workers,
            JOIN: joins,
            SERVER: _ServerHandler(
                peers, blobs, leader, logs, listeners or TopicListeners(), diagnose, callbacks,
                read_recent,
            ),
            KEYS: keys,
        }  # fmt: skip
        if passages is not None:
            self._handlers[PASSAGES] = passages
        if callbacks is not None:
            self._handlers[CALLBACKS] = callbacks

    def greet(
        self, hello: Message, peer: str, subject: Subject | None
    ) -> tuple[Message, bool, int]:
        """Checks the Hello of a client. Returns the answer, whether the connection is accepted, and
        the size limit of its frames in bytes."""
        if not isinstance(hello, Hello):
            return Goodbye("the first message must be Hello"), False, 0
        if reason := version_mismatch_reason(hello.version):
            return Goodbye(reason, "version-mismatch"), False, 0
        is_worker_lane = hello.role == WORKER and hello.lane in _WORKER_LANES
        is_offered = is_worker_lane and hello.lane in self._handlers
        if not is_offered and hello.lane not in ("control", "bulk", "blobs", KEYS):
            return (
                Goodbye("the lane must be control, bulk, blobs or keys"),
                False,
                0,
            )
        if reason := self._admission.wrong_cluster(hello):
            return Goodbye(reason, "wrong-cluster"), False, 0
        if reason := self._admission.refusal(hello, subject):
            return Goodbye(reason, "unauthorized"), False, 0
        if hello.role == JOIN:
            if reason := self._peers.version_refusal(hello):
                return Goodbye(reason, "version-mismatch"), False, 0
            return self._welcome, True, JOIN_FRAME
        if self._connection_counts[hello.role, hello.node] >= MAX_CONNECTIONS_PER_NODE:
            return Goodbye(_TOO_MANY.format(hello.role, hello.node)), False, 0
        if hello.role == WORKER and (reason := workers_refusal(self._worker_connections)):
            return Goodbye(reason), False, 0
        return self._greet_node(hello, peer, subject)

    def _greet_node(
        self, hello: Hello, peer: str, subject: Subject | None
    ) -> tuple[Message, bool, int]:
        if hello.lane in _WORKER_LANES:
            return self._welcome, True, HELLO_FRAME
        if hello.lane == KEYS:
            if reason := self._refusal_reason(hello, subject):
                kind = self._peers.goodbye_kind(hello) if hello.role == SERVER else ""
                return Goodbye(reason, kind), False, 0
            return self._with_history(self._welcome), True, KEYS_FRAME
        if hello.role == SERVER:
            return self._peers.greet(hello, subject)
        answer, accepted, limit = self._workers.greet(hello, peer, subject)
        return self._with_history(answer), accepted, limit

    def _with_history(self, answer: Message) -> Message:
        """Adds the cluster history of this server, so that a client that has seen another history
        notices it."""
        if not isinstance(answer, Welcome):
            return answer
        seen = self._keys.seen
        return replace(answer, history=seen.history, revision=seen.revision)

    def on_opened(self, connection: Peer) -> None:
        if isinstance(hello := connection.greeting, Hello):
            self._connection_counts[hello.role, hello.node] += 1
            if hello.role == WORKER:
                self._worker_connections += 1
        match _client_kind(connection):
            case "worker":
                self._workers.on_opened(connection)
            case "join":
                self._joins.on_opened(connection)
            case "server":
                self._peers.on_opened(connection)

    def on_messages(self, connection: Peer, batch: list[Message]) -> None:
        if self._close_if_refused(connection):
            return
        self._handlers[_client_kind(connection)].on_messages(connection, batch)

    def accept_request(self, connection: Peer, number: int, message: Message) -> bool:
        kind = _client_kind(connection)
        is_ping = kind == WORKER and isinstance(message, Ping)
        if not (is_ping or kind == KEYS) or self._close_if_refused(connection):
            return False
        handler = self._workers if is_ping else self._keys
        return handler.accept_request(connection, number, message)

    async def on_request(self, connection: Peer, message: Message) -> Message:
        if reason := self._close_if_refused(connection):
            raise Refused(reason)
        if isinstance(message, Renew):
            return self._joins.renew(connection, message)
        kind = _client_kind(connection)
        if kind == WORKER and isinstance(message, KeysRequest):
            kind = KEYS  # A worker of a large cluster has no connection for its keys.
        try:
            return await self._handlers[kind].on_request(connection, message)
        except Refused as error:
            hello = connection.greeting
            assert isinstance(hello, Hello)
            is_worker = isinstance(message, Register) and hello.role == WORKER
            if is_worker and (more := self._advice_on_name(hello.node)):
                raise Refused(". ".join([str(error), *more])) from error
            raise

    def on_closed(self, connection: Peer, reason: str) -> None:
        self._checked_at.pop(connection, None)
        if isinstance(hello := connection.greeting, Hello):
            who = hello.role, hello.node
            self._connection_counts[who] -= 1
            self._worker_connections -= hello.role == WORKER
            if self._connection_counts[who] <= 0:
                del self._connection_counts[who]
        self._handlers[_client_kind(connection)].on_closed(connection, reason)

    # -- checks of open connections

    def _refusal_reason(self, hello: Hello, subject: Subject | None) -> str:
        if reason := self._admission.refusal(hello, subject):
            return reason
        if hello.role != SERVER:
            return ""
        reason = self._peers.server_refusal(hello, subject) or self._peers.non_member_reason(hello)
        return cause_of_refusal(reason)

    def _close_if_refused(self, connection: Peer) -> str:
        """Closes the connection of a client that was removed meanwhile, and returns the reason, or
        "".

        Workers are checked every `RECHECK_INTERVAL_S`, other clients of the key service at each
        message. Connections between servers have their own check, and joining nodes are connected
        only briefly."""
        now, hello = asyncio.get_running_loop().time(), connection.greeting
        kind = _client_kind(connection)
        if kind not in (KEYS, WORKER, *_WORKER_LANES) or not isinstance(hello, Hello):
            return ""
        if (
            hello.role == WORKER
            and now - self._checked_at.get(connection, -RECHECK_INTERVAL_S) < RECHECK_INTERVAL_S
        ):
            return ""
        if reason := self._refusal_reason(hello, connection.subject):
            connection.send(Goodbye(reason))
            connection.close(reason)
            return reason
        self._checked_at[connection] = now
        return ""


class _ServerHandler:
    """Handler of connections from other servers. Only members get answers about blobs, copies of
    logs and the state of the leader. `PeerHandler` answers everything else."""

    def __init__(
        self,
        peers: PeerHandler,
        blobs: BlobHandler,
        leader: LeaderHandler,
        logs: LogCopies | None,
        listeners: TopicListeners,
        diagnose: Diagnose | None,
        callbacks: Callbacks | None = None,
        read_recent: ReadRecent | None = None,
    ) -> None:
        self._callbacks = callbacks
        self._read_recent = read_recent
        self._diagnose = diagnose
        self._listeners = listeners
        self._logs = logs
        self._peers = peers
        self._blobs = blobs
        self._leader = leader

    def on_messages(self, connection: Peer, batch: list[Message]) -> None:
        hello = connection.greeting
        assert isinstance(hello, Hello)
        if not self._peers.close_if_removed(connection):
            self._peers.on_messages(hello, batch)

    async def on_request(self, connection: Peer, message: Message) -> Message:
        hello = connection.greeting
        assert isinstance(hello, Hello)
        self._peers.close_if_removed(connection)
        if isinstance(message, HasBlob | GetBlob | PutBlob):
            self._check_member(hello)
            return await self._blobs.answer(message)
        if isinstance(message, OpenStream):
            self._check_member(hello)
            return await self._blobs.open_stream(message, SERVER, hello.node)
        if isinstance(message, HasBlobs | GetBlobs | PutBlobs):
            self._check_member(hello)
            return await self._blobs.answer_batch(message)
        if isinstance(message, CopyLogs | ReadLogCopy) and self._logs is not None:
            self._check_member(hello)
            return await self._logs.answer(message)
        if isinstance(message, GetListeners):
            self._check_member(hello)
            return self._listeners.here(message.topic)
        if isinstance(message, GetDiagnostics) and self._diagnose is not None:
            self._check_member(hello)
            return await self._diagnose(message)
        if isinstance(message, GetRecentRequests) and self._read_recent is not None:
            self._check_member(hello)
            return await self._read_recent(message)
        if isinstance(message, LeaderRequest):
            self._check_member(hello)
            return await self._leader.answer(message)
        return await self._peers.on_request(hello, message)

    def _check_member(self, hello: Hello) -> None:
        if reason := self._peers.non_member_reason(hello):
            raise Refused(reason)

    def on_closed(self, connection: Peer, reason: str) -> None:
        self._peers.on_closed(connection)


def _client_kind(connection: Peer) -> str:
    """Returns the kind of client that selects the handler: its role, or its lane if that has a
    handler of its own."""
    hello = connection.greeting
    if not isinstance(hello, Hello):
        raise ProtocolError("the connection has not sent a Hello")
    if hello.role not in (WORKER, SERVER, JOIN):
        raise Refused("the role of a node must be server or worker")
    return hello.lane if hello.lane in (KEYS, *_WORKER_LANES) and hello.role != JOIN else hello.role
