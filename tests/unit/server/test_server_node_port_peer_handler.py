"""Tests which messages and requests are accepted from members, removed and unknown servers."""

from __future__ import annotations

import asyncio
from pathlib import Path
from typing import Any

import pytest
from msgspec.structs import replace

from grampus.consensus.members import (
    LEFT_BEHIND,
    REMOVED,
    REPLACED,
    Members,
    NotMember,
    cause_of_refusal,
)
from grampus.consensus.peers.rollback_detector import RollbackDetector
from grampus.domain.cluster.member import Member
from grampus.errors import ProtocolError, Refused
from grampus.protocol import (
    PROTOCOL_VERSION,
    ClusterRequest,
    ClusterResponse,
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
    Stamp,
    StampUpdate,
    Welcome,
)
from grampus.rpc.subject import Subject
from grampus.server.node_port import peer_handler
from grampus.server.node_port.message_origin import _head
from grampus.server.node_port.peer_handler import PeerHandler
from grampus.storage.wal.disk import Disk
from tests.support.looped import looped

pytestmark = pytest.mark.raft

A, B, C = (Member(id, name, "192.0.2.1", 8000, 9000 + id) for id, name in enumerate("abc", 1))
THREE = Members(conf=([1, 2, 3], [], [], [], False), servers=(A, B, C))


def hello(member: Member, lane: str = "control", stamp: Stamp | None = None) -> Hello:
    return Hello(
        PROTOCOL_VERSION, lane, "server", member.name, "c1", "", "h1", member.id, member,
        stamp=stamp,
    )  # fmt: skip


def raft(sender: int, receiver: int = A.id) -> bytes:
    """Returns the fields of a Raft heartbeat that are checked here."""
    return b"\x08\x08" + _head(sender, receiver)


class Incoming:
    def __init__(self) -> None:
        self.taken = 0

    async def receive(self, manifest: bytes, offset: int, data: bytes, last: bool) -> bool:
        self.taken += 1
        return True


class Replica:
    """A leading replica that records what it receives."""

    term, peer_progress, applied_index = 1, {}, 7

    def __init__(self) -> None:
        self.members = THREE
        self.snapshot_receiver = Incoming()
        self.stepped: list[bytes] = []
        self.proposed: list[bytes] = []
        self.met: list[Member] = []
        self.confirmed = 0

    def step(self, messages: list[bytes]) -> None:
        self.stepped += messages

    def on_peer_heard(self, peer: int, messages: list[bytes], keen: bool) -> None:
        return

    def add_contact(self, member: Member) -> None:
        self.met.append(member)

    async def propose_as_leader(self, commands: list[bytes]) -> list[object]:
        self.proposed += commands
        return []

    async def read_index(self) -> int:
        self.confirmed += 1
        return 5


class Steward:
    def __init__(self) -> None:
        self.asked: list[ClusterRequest] = []

    async def handle_request(self, asked: ClusterRequest) -> ClusterResponse:
        self.asked.append(asked)
        return ClusterResponse(b"")

    forward = handle_request


class Site:
    """The PeerHandler of server a."""

    def __init__(self, trail: RollbackDetector | None = None) -> None:
        self.replica = Replica()
        self.steward = Steward()
        fakes: list[Any] = [self.replica, self.steward]
        self.desk = PeerHandler(
            fakes[0], lambda _: b"", hello(A), fakes[1], rollback_detector=trail
        )

    @property
    def untouched(self) -> bool:
        replica = self.replica
        touched = (
            replica.stepped,
            replica.proposed,
            replica.confirmed,
            replica.snapshot_receiver.taken,
        )
        return not any(touched) and not self.steward.asked


def asks() -> list[Message]:
    """Returns all requests that a server can send to another one."""
    actions = ("status", "remove", "replace", "transfer")
    return [
        Propose([b"command"]),
        ReadIndex(),
        PutSnapshot(b"manifest", 0, b"data", True, raft(B.id)),
        *(ClusterRequest(action, "c") for action in actions),
        ClusterRequest("admit", member=B),
        ClusterRequest("admit", member=C),
    ]


async def answer(site: Site, said: Hello, message: Message) -> Message | str:
    try:
        return await site.desk.on_request(said, message)
    except Refused as error:
        return str(error)


@looped
async def test_the_messages_of_a_member_are_handled() -> None:
    site, said = Site(), hello(B)
    site.desk.on_messages(said, [RaftMessages([raft(B.id), raft(B.id)])])
    assert len(site.replica.stepped) == 2
    answers = [await answer(site, said, message) for message in asks()]
    assert answers == [
        Proposed("done", b"", index=7), ReadIndexed(5), PutSnapshotResponse(True),
        *[ClusterResponse(b"")] * 6,
    ]  # fmt: skip


@pytest.mark.parametrize("why", [REMOVED, REPLACED], ids=["removed", "given up"])
@looped
async def test_old_connections_of_a_removed_server_are_ignored(why: str) -> None:
    """This includes votes, acknowledgements, proposals, read barriers and snapshots."""
    site, said = Site(), hello(B)
    assert isinstance(site.desk.greet(said)[0], Welcome)
    site.replica.members = (
        replace(THREE, servers=(A, C), removed=(B.id,))
        if why == REMOVED
        else replace(THREE, lost=(2,))
    )
    site.desk.on_messages(said, [RaftMessages([raft(B.id)]), StampUpdate(Stamp(1, 1))])
    answers = [await answer(site, said, message) for message in asks()]
    cause = cause_of_refusal(why)
    assert answers == [
        Proposed("not-leader", reason=cause), ReadIndexed(0), PutSnapshotResponse(False),
        *[cause] * 6,
    ]  # fmt: skip
    assert site.untouched
    assert site.desk.non_member_reason(said) == cause
    assert site.desk.greet(said)[0] == Goodbye(why)


@looped
async def test_an_unknown_server_can_only_request_its_admission() -> None:
    new = Member(9, "d", "192.0.2.9", 1, 2)
    site, said = Site(), hello(new)
    assert isinstance(site.desk.greet(said)[0], Welcome)
    assert site.replica.met == [new]
    no = "server d is not a member of this cluster: it has to be admitted first"
    other = [message for message in asks() if not isinstance(message, PutSnapshot)]
    answers = [await answer(site, said, message) for message in other]
    assert answers == [Proposed("not-leader", reason=no), ReadIndexed(0), *[no] * 6]
    assert site.untouched
    assert await answer(site, said, ClusterRequest("admit", member=new)) == ClusterResponse(b"")
    for false in (replace(new, name="a"), replace(new, host="192.0.2.1"), replace(new, key="k")):
        told = await answer(site, said, ClusterRequest("admit", member=false))
        assert told == "who asks to be admitted is not who has said Hello"
    assert [asked.member for asked in site.steward.asked] == [new]
    # It may be the leader, if it joined while this server was stopped.
    site.desk.on_messages(said, [RaftMessages([raft(new.id)])])
    piece = PutSnapshot(b"manifest", 0, b"data", True, raft(new.id))
    assert await answer(site, said, piece) == PutSnapshotResponse(True)
    assert len(site.replica.stepped) == 2


@looped
async def test_raft_messages_with_a_wrong_sender_are_refused() -> None:
    site, said = Site(), hello(B)
    for false in (raft(C.id), raft(A.id), raft(B.id, C.id), b"", b"\x08"):
        with pytest.raises(ProtocolError, match="wrong sender or receiver"):
            site.desk.on_messages(said, [RaftMessages([raft(B.id), false])])
        with pytest.raises(ProtocolError, match="wrong sender or receiver"):
            await site.desk.on_request(said, PutSnapshot(b"manifest", 0, b"", True, false))
    assert site.untouched


@looped
async def test_a_snapshot_is_refused_while_messages_of_its_sender_are(tmp_path: Path) -> None:
    """Its folder may have been rolled back. Until this is known, nothing of it is accepted."""
    trail = RollbackDetector.open(tmp_path, Disk(), lambda: 1)
    site, said = Site(trail), hello(B, stamp=Stamp(3, 3))
    piece = PutSnapshot(b"manifest", 0, b"data", True, raft(B.id))
    assert isinstance(site.desk.greet(said)[0], Welcome)
    assert await answer(site, said, piece) == PutSnapshotResponse(False)
    assert site.untouched
    site.desk.on_messages(said, [StampUpdate(Stamp(3, 3))])
    await trail.save_seen_stamps()
    assert trail.check_welcome(B.id, Welcome(PROTOCOL_VERSION, "b", "c1"), hello(A))
    assert await answer(site, said, piece) == PutSnapshotResponse(True)


@pytest.mark.parametrize("void", [True, False], ids=["was removed", "is a member"])
@looped
async def test_a_newer_history_counts_only_if_it_comes_from_a_member(void: bool) -> None:
    """Otherwise a removed server could recover by itself, and make the members stop."""
    left: list[NotMember] = []
    replica: Any = Replica()
    desk = PeerHandler(replica, lambda _: b"", replace(hello(A), age=1), on_left_behind=left.append)
    if void:
        replica.members = replace(THREE, servers=(A, C), removed=(B.id,))
    newer = replace(hello(B), history="h2", age=2)
    told, accepted, _ = desk.greet(newer)
    assert isinstance(told, Goodbye)
    assert (told.reason == REMOVED) is void
    assert [str(error) for error in left] == ([] if void else [LEFT_BEHIND])
    older = replace(newer, history="h0", age=0)
    told, _, _ = desk.greet(older)
    assert isinstance(told, Goodbye)
    assert told.reason == (REMOVED if void else LEFT_BEHIND)
    assert not accepted


def subject(name: str, key: str) -> Subject:
    return Subject("c1", "server", name, key)


@looped
async def test_with_tls_the_public_key_must_belong_to_the_id() -> None:
    site = Site()
    keyed = replace(B, key="key-b")
    site.replica.members = replace(THREE, servers=(A, keyed, C))
    assert isinstance(site.desk.greet(hello(keyed), subject("b", "key-b"))[0], Welcome)
    for said, shown in (
        (hello(keyed), subject("b", "key-x")),
        (hello(Member(9, "b", "192.0.2.9", 1, 2)), subject("b", "key-b")),
        (hello(replace(C, key="key-c")), subject("c", "key-b")),
        (hello(replace(C, key="key-x")), subject("c", "key-c")),
    ):
        told, accepted, _ = site.desk.greet(said, shown)
        assert isinstance(told, Goodbye)
        assert not accepted
    assert site.replica.met == [keyed]


class Line:
    """A connection after the handshake."""

    def __init__(self, greeting: Hello) -> None:
        self.greeting = greeting
        self.closes: list[str] = []

    def close(self, reason: str) -> None:
        self.closes.append(reason)


@looped
async def test_the_connection_of_a_removed_server_is_closed_once(
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    monkeypatch.setattr(peer_handler, "CLOSE_DELAY_S", 0.0)
    site, fakes = Site(), [Line(hello(B)), Line(hello(C))]
    lines: list[Any] = [*fakes]
    assert [site.desk.close_if_removed(line) for line in lines] == ["", ""]
    site.replica.members = replace(THREE, servers=(A, C), removed=(B.id,))
    for _ in range(100):
        assert [site.desk.close_if_removed(line) for line in lines] == [REMOVED, ""]
    while not fakes[0].closes:  # noqa: ASYNC110
        await asyncio.sleep(0)
    assert [fake.closes for fake in fakes] == [[REMOVED], []]
    site.desk.on_closed(lines[0])
    assert not site.desk._leaving
