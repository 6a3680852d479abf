"""Answers the other servers: Raft messages, proposals, read barriers, snapshots, membership."""

from __future__ import annotations

import asyncio
from collections.abc import Callable

from msgspec.structs import replace

from grampus.consensus.health.peer_vitals import PeerVitals
from grampus.consensus.interfaces import Stopped
from grampus.consensus.members import LEFT_BEHIND, NotMember, cause_of_refusal
from grampus.consensus.membership.controller import MembershipController
from grampus.consensus.peers.connections import CLOSE_DELAY_S
from grampus.consensus.peers.duplicate_detector import DuplicateDetector
from grampus.consensus.peers.identity_check import refusal
from grampus.consensus.peers.rollback_detector import RollbackDetector
from grampus.consensus.raft.forwarding import READ_ROUND_TIMEOUT_S
from grampus.consensus.raft.replica import RaftReplica
from grampus.errors import NotLeader, OutcomeUnknown, Overloaded, ProtocolError, Refused
from grampus.protocol import (
    BULK_FRAME,
    CONTROL_FRAME,
    PROTOCOL_VERSION,
    ClusterRequest,
    GetLedger,
    GetVitals,
    Goodbye,
    Hello,
    Message,
    Propose,
    Proposed,
    PutSnapshot,
    PutSnapshotResponse,
    RaftMessages,
    ReadIndex,
    ReadIndexed,
    StampUpdate,
    Stopping,
    Welcome,
)
from grampus.rpc.connection import Connection
from grampus.rpc.subject import Subject
from grampus.server.node_port.message_origin import is_between
from grampus.server.repair.lending import LedgerLender

_OTHER_HISTORY = (
    "the cluster was recovered and has a history of its own since then, and this server belongs to"
    " another one: let the server that shall not continue join again with a new folder"
)
_SAME_ID = "this server has the same id: two processes use the same folder or a copy of it"
Encode = Callable[[list[object]], bytes]


class PeerHandler:
    """Handles connections of servers whose credential the node port has checked."""

    def __init__(
        self,
        replica: RaftReplica,
        encode: Encode,
        own_hello: Hello,
        controller: MembershipController | None = None,
        *,
        apply_version: Callable[[], int] = lambda: 0,
        rollback_detector: RollbackDetector | None = None,
        on_left_behind: Callable[[NotMember], None] = lambda error: None,
        duplicate_detector: DuplicateDetector | None = None,
        vitals: PeerVitals | None = None,
        lender: LedgerLender | None = None,
    ) -> None:
        """`own_hello` is the Hello of this server, whose cluster history the peers must have too.
        `apply_version` returns the apply version of the ledger. `on_left_behind` is called when a
        peer has a newer history, so the cluster was recovered without this server."""
        self._replica = replica
        self._vitals = vitals
        self._lender = lender
        self._encode = encode
        self._own_hello = own_hello
        self._controller = controller
        self._apply_version = apply_version
        self._rollback_detector = rollback_detector
        self._on_left_behind = on_left_behind
        self._duplicate_detector = duplicate_detector
        #: Connections of removed servers that will be closed after CLOSE_DELAY_S seconds.
        self._leaving: set[Connection[Message]] = set()

    def version_refusal(self, hello: Hello) -> str:
        """Returns why the program of a joining server is too old for this cluster, or "".

        A member is never refused for that. It stops by itself when it reaches an entry that it
        cannot apply, and until then its acknowledgements count."""
        version = self._apply_version()
        if not 0 < hello.apply < version or self._replica.members.find(hello.id) is not None:
            return ""
        return (
            f"this cluster is at apply version {version}, and {hello.node} knows {hello.apply} at"
            " most: install the Grampus of the other servers first"
        )

    def greet(self, hello: Hello, subject: Subject | None = None) -> tuple[Message, bool, int]:
        """Answers the Hello of a server whose version, cluster and credential are right. Returns
        the answer, whether the connection is accepted, and the size limit of its frames in
        bytes."""
        me = self._own_hello
        if reason := self.server_refusal(hello, subject):
            if reason == _OTHER_HISTORY and 0 <= me.age < hello.age:
                self._on_left_behind(NotMember(LEFT_BEHIND))
            return Goodbye(reason, self.goodbye_kind(hello)), False, 0
        if hello.id == me.id:
            return Goodbye(_SAME_ID), False, 0
        if reason := self.version_refusal(hello):
            return Goodbye(reason, "version-mismatch"), False, 0
        if self._duplicate_detector is not None and (
            reason := self._duplicate_detector.refusal(hello)
        ):
            return Goodbye(reason), False, 0
        if hello.listens is not None and hello.listens.id == hello.id:
            self._replica.add_contact(hello.listens)
        limit = CONTROL_FRAME if hello.lane == "control" else BULK_FRAME
        vitals = None
        if self._vitals is not None:
            self._vitals.on_hello(hello.id)
            vitals = self._vitals.own()
        answer = Welcome(PROTOCOL_VERSION, me.node, me.cluster, me.apply, vitals=vitals)
        if (detector := self._rollback_detector) is not None:
            term, peer = self._replica.term, self._replica.peer_progress.get(hello.id)
            acknowledged = 0 if peer is None else peer[0]
            detector.on_hello(hello, acknowledged if hello.term <= term else 0)
            answer = replace(
                answer, stamps=True, seen=detector.last_seen_stamp(hello.id), term=term,
                acknowledged=acknowledged,
            )  # fmt: skip
        return answer, True, limit

    def goodbye_kind(self, hello: Hello) -> str:
        """Returns the code of the Goodbye to a refused server."""
        return "" if hello.history == self._own_hello.history else "wrong-history"

    def server_refusal(self, hello: Hello, subject: Subject | None) -> str:
        """Returns why a server is refused despite its credential, or ""."""
        members, key = self._replica.members, "" if subject is None else subject.key
        if reason := refusal(members, hello, key):
            # Checked before the history. Otherwise a removed server that was recovered by itself
            # would have a newer history, and make the members stop.
            return reason
        if hello.history != self._own_hello.history:
            return LEFT_BEHIND if 0 <= hello.age < self._own_hello.age else _OTHER_HISTORY
        return ""

    def non_member_reason(self, hello: Hello) -> str:
        """Returns why a server is not a member, or "" for members and for this server."""
        members, me = self._replica.members, self._own_hello
        if reason := members.removal_reason(hello.id):
            return cause_of_refusal(reason)
        if hello.id == me.id or members.find(hello.id) is not None:
            return ""
        return f"server {hello.node} is not a member of this cluster: it has to be admitted first"

    def close_if_removed(self, connection: Connection[Message]) -> str:
        """Closes the connection of a server that was removed, and returns the reason, or "".

        The connection is closed after a short time, so that earlier requests are still answered."""
        hello = connection.greeting
        assert isinstance(hello, Hello)
        reason = self._replica.members.removal_reason(hello.id)
        if reason and connection not in self._leaving:
            self._leaving.add(connection)
            asyncio.get_running_loop().call_later(CLOSE_DELAY_S, connection.close, reason)
        return reason

    def on_opened(self, connection: Connection[Message]) -> None:
        if self._duplicate_detector is not None and isinstance(connection.greeting, Hello):
            self._duplicate_detector.on_opened(connection, connection.greeting)

    def on_closed(self, connection: Connection[Message]) -> None:
        self._leaving.discard(connection)
        if self._duplicate_detector is not None and isinstance(connection.greeting, Hello):
            self._duplicate_detector.on_closed(connection, connection.greeting)

    def on_messages(self, hello: Hello, batch: list[Message]) -> None:
        if self._replica.members.removal_reason(hello.id):
            return
        detector = self._rollback_detector
        for message in batch:
            match message:
                case RaftMessages():
                    self._check_sender(hello, message.messages)
                    if detector is None or detector.accepts_messages(hello):
                        self._replica.on_peer_heard(hello.id, message.messages, message.keen)
                        if message.disk is not None:
                            self._replica.on_disk_report(hello.id, message.disk)
                        self._replica.step(message.messages)
                case StampUpdate() if detector is not None:
                    detector.on_stamp(hello.id, message.stamp)
                case Stopping() if self._vitals is not None:
                    self._vitals.on_stopping(hello.id, hello.node, message)
                case Goodbye() if detector is not None:
                    detector.on_rolled_back(hello.id)
                case _:
                    raise ProtocolError(
                        f"a server cannot send {type(message).__name__} to another one"
                    )

    def _check_sender(self, hello: Hello, messages: list[bytes]) -> None:
        if not all(is_between(message, hello.id, self._own_hello.id) for message in messages):
            raise ProtocolError(
                f"server {hello.node} has sent a Raft message with a wrong sender or receiver"
            )

    async def on_request(self, hello: Hello, message: Message) -> Message:
        """Answers a request. Nothing has been done if this raises Refused, or if the answer says
        that this server does not lead."""
        match message:
            case Propose():
                if reason := self.non_member_reason(hello):
                    return Proposed("not-leader", reason=reason)
                return await self._propose(message.commands)
            case ReadIndex():
                return ReadIndexed(0) if self.non_member_reason(hello) else await self._read_index()
            case GetVitals() if self._vitals is not None:
                may_start = message.start and not self.non_member_reason(hello)
                return self._vitals.own(message.start if may_start else "")
            case GetLedger() if self._lender is not None:
                if reason := self.non_member_reason(hello):
                    raise Refused(reason)
                return await self._lender.answer(message)
            case PutSnapshot():
                # No member check: the leader may have joined while this server was stopped.
                return await self._snapshot(hello, message)
            case ClusterRequest() if self._controller is not None:
                if reason := self._admission_refusal(hello, message):
                    raise Refused(cause_of_refusal(reason))
                # A joining server may ask any member, which forwards to the leader. Members send
                # the other requests to the leader themselves.
                relay = message.action == "admit" or _is_successor(hello, message)
                return await (
                    self._controller.forward if relay else self._controller.handle_request
                )(message)
            case _:
                raise ProtocolError(
                    f"a server cannot request {type(message).__name__} from another one"
                )

    async def _propose(self, commands: list[bytes]) -> Proposed:
        try:
            results = await self._replica.propose_as_leader(commands)
        except NotLeader as error:
            return Proposed("not-leader", reason=str(error))
        except Overloaded as error:
            return Proposed("overloaded", reason=str(error))
        except OutcomeUnknown as error:
            return Proposed("unknown", reason=str(error))
        except Stopped as error:
            return Proposed("not-leader", reason=str(error))
        return Proposed("done", self._encode(results), index=self._replica.applied_index)

    async def _read_index(self) -> ReadIndexed:
        """Returns index 0 if this server does not lead. The caller then asks again."""
        try:
            async with asyncio.timeout(READ_ROUND_TIMEOUT_S):
                return ReadIndexed(await self._replica.read_index())
        except (NotLeader, Stopped, TimeoutError):
            return ReadIndexed(0)

    def _admission_refusal(self, hello: Hello, asked: ClusterRequest) -> str:
        """Returns why a membership request is refused, or "".

        A server that is not a member may only ask for its own admission, with the address of its
        Hello, or for the place of its predecessor. Members may also ask for a joining server."""
        if _is_successor(hello, asked):
            return self._replica.members.removal_reason(hello.id)
        if asked.action == "admit" and asked.member is not None:
            for_itself = asked.member.id == hello.id
            if for_itself and asked.member != hello.listens:
                return "who asks to be admitted is not who has said Hello"
            if for_itself:
                return self._replica.members.removal_reason(hello.id)
        return self.non_member_reason(hello)

    async def _snapshot(self, hello: Hello, piece: PutSnapshot) -> PutSnapshotResponse:
        """Stores a part of a snapshot. After the last part, Raft gets the message that installs
        it."""
        if self._replica.members.removal_reason(hello.id):
            return PutSnapshotResponse(False)
        if self._rollback_detector is not None and not self._rollback_detector.accepts_messages(
            hello
        ):
            return PutSnapshotResponse(False)
        if piece.last:
            self._check_sender(hello, [piece.message])
        ok = await self._replica.snapshot_receiver.receive(
            piece.manifest, piece.offset, piece.data, piece.last
        )
        if ok and piece.last:
            self._replica.step([piece.message])
        return PutSnapshotResponse(ok)


def _is_successor(hello: Hello, asked: ClusterRequest) -> bool:
    """Returns whether a server asks to replace a member that has its own name and address."""
    old, new = asked.member, hello.listens
    if asked.action != "replace" or old is None or new is None:
        return False
    return old.id != hello.id and (old.name, old.address) == (hello.node, new.address)
