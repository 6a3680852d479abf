"""The node port of a server whose ledger is damaged. It serves only Raft."""

from __future__ import annotations

from collections.abc import Callable

from grampus.errors import NotLeader
from grampus.protocol import (
    GetVitals, Goodbye, Hello, Message, Propose, Proposed, PutSnapshot, ReadIndex, ReadIndexed,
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

    def greet(self, hello: Message, peer: str, subject: Subject | None) -> tuple[Message, bool, int]:
        if not isinstance(hello, Hello) or hello.role != SERVER or hello.lane not in ("control", "bulk"):
            return Goodbye(_REPAIRING), False, 0
        if reason := version_mismatch_reason(hello.version) or self._refusal(hello, subject):
            return Goodbye(reason), False, 0
        return self._peers.greet(hello, subject)

    def on_opened(self, connection: Peer) -> None:
        self._peers.on_opened(connection)

    def on_messages(self, connection: Peer, batch: list[Message]) -> None:
        assert isinstance(connection.greeting, Hello)
        if not self._peers.close_if_removed(connection):
            self._peers.on_messages(connection.greeting, batch)

    def accept_request(self, connection: Peer, number: int, message: Message) -> bool:
        return False

    async def on_request(self, connection: Peer, message: Message) -> Message:
        assert isinstance(connection.greeting, Hello)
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
