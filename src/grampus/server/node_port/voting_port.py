"""The node port of a server whose ledger is damaged. It serves only Raft."""

from __future__ import annotations

from collections.abc import Callable
from typing import TypeGuard

from grampus.cluster.admission import JOIN
from grampus.cluster.server_side.key_handler import KEYS
from grampus.errors import NotLeader, ServerUnreachable
from grampus.protocol import (
    HELLO_FRAME,
    PROTOCOL_VERSION,
    GetVitals,
    Goodbye,
    Hello,
    Message,
    Propose,
    Proposed,
    PutSnapshot,
    ReadIndex,
    ReadIndexed,
    Welcome,
    version_mismatch_reason,
)
from grampus.rpc.connection import Connection
from grampus.rpc.subject import SERVER, Subject
from grampus.server.node_port.peer_handler import PeerHandler

Peer = Connection[Message]
_REPAIRING = "this server is repairing its ledger: ask another one"


class VotingPort:
    """Implements `rpc.connection.Handler`."""

    def __init__(self, peers: PeerHandler, refusal: Callable[[Hello, Subject | None], str]) -> None:
        """`refusal` is that of `Admission`."""
        self._peers = peers
        self._refusal = refusal

    def greet(
        self, hello: Message, peer: str, subject: Subject | None
    ) -> tuple[Message, bool, int]:
        return greet_without_ledger(hello, subject, self._refusal, self._peers.greet)

    def on_opened(self, connection: Peer) -> None:
        if _is_peer(connection.greeting):
            self._peers.on_opened(connection)
        else:
            connection.close(_REPAIRING)

    def on_messages(self, connection: Peer, batch: list[Message]) -> None:
        if _is_peer(connection.greeting) and not self._peers.close_if_removed(connection):
            self._peers.on_messages(connection.greeting, batch)

    def accept_request(self, connection: Peer, number: int, message: Message) -> bool:
        return False

    async def on_request(self, connection: Peer, message: Message) -> Message:
        if not _is_peer(connection.greeting):
            raise ServerUnreachable(_REPAIRING)
        match message:
            case GetVitals() | PutSnapshot():
                return await self._peers.on_request(connection.greeting, message)
            case Propose():
                return Proposed("not-leader", reason=_REPAIRING)
            case ReadIndex():
                return ReadIndexed(0)
            case _:
                raise NotLeader(_REPAIRING)

    def on_closed(self, connection: Peer, reason: str) -> None:
        self._peers.on_closed(connection)


def greet_without_ledger(
    hello: Message,
    subject: Subject | None,
    refusal: Callable[[Hello, Subject | None], str],
    greet_peer: Callable[[Hello, Subject | None], tuple[Message, bool, int]],
) -> tuple[Message, bool, int]:
    """Leaves the other servers to `greet_peer`. Anybody else is refused, or has to be closed."""
    if not isinstance(hello, Hello):
        return Goodbye("the first message must be Hello"), False, 0
    if hello.lane == KEYS or hello.role == JOIN:
        # These give up after a refusal, but try the next server after a lost connection.
        return Welcome(PROTOCOL_VERSION, "", hello.cluster), True, HELLO_FRAME
    if not _is_peer(hello):
        return Goodbye(_REPAIRING), False, 0
    if reason := version_mismatch_reason(hello.version) or refusal(hello, subject):
        return Goodbye(reason), False, 0
    return greet_peer(hello, subject)


def _is_peer(hello: object) -> TypeGuard[Hello]:
    return isinstance(hello, Hello) and hello.role == SERVER and hello.lane in ("control", "bulk")
