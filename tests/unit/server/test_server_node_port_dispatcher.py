"""Tests which nodes can use the node port, also after they were removed."""

from __future__ import annotations

import re
from typing import Any

import pytest
from msgspec.structs import replace

from grampus.cluster.admission import Admission
from grampus.cluster.client_side.messages import Seen
from grampus.cluster.join_token import secret_hash
from grampus.consensus.members import Members
from grampus.domain.cluster.member import Member
from grampus.errors import (
    GrampusError,
    Refused,
    ServerUnreachable,
    Unauthorized,
    VersionMismatch,
    WrongCluster,
    WrongHistory,
)
from grampus.protocol import (
    PROTOCOL_VERSION,
    Goodbye,
    HasBlob,
    Hello,
    KeysRequest,
    KeysResponse,
    Message,
    OpenPassage,
    ReadLog,
    Reports,
    Welcome,
    accept_welcome,
)
from grampus.rpc.subject import Subject
from grampus.server.node_port import dispatcher as module
from grampus.server.node_port.dispatcher import NodePort
from grampus.server.node_port.peer_handler import PeerHandler
from tests.support.looped import looped

pytestmark = pytest.mark.raft


class Room:
    """A handler that answers every request."""

    seen = Seen("h2", 2**32)

    def accept_request(self, connection: Any, number: int, message: Message) -> bool:
        return True

    async def on_request(self, connection: Any, message: Message) -> Message:
        return KeysResponse(b"")

    def on_closed(self, connection: Any, reason: str) -> None:
        return


class Replica:
    term, peers = 1, {}

    def __init__(self) -> None:
        self.members = Members()


class Line:
    subject = None

    def __init__(self, hello: Hello) -> None:
        self.greeting = hello
        self.sent: list[Message] = []
        self.reason = ""

    def send(self, message: Message) -> None:
        self.sent.append(message)

    def close(self, reason: str) -> None:
        self.reason = reason


def hello(
    role: str, name: str, credential: str, history: str = "", id: int = 0, lane: str = "keys"
) -> Hello:
    return Hello(PROTOCOL_VERSION, lane, role, name, "c", credential, history, id)


ME = hello("server", "s1", "secret", "h2", 1)


ONE, OTHER = (Member(id, f"s{id}", "192.0.2.1", 1, 2) for id in (1, 2))
TWO = Members(servers=(ONE, OTHER))


def a_reception(
    workers: dict[str, str], replica: Replica, admission: Admission | None = None
) -> Any:
    nobody: Any = None
    admission = admission or Admission("c", workers.get, encrypted=False, server_secret="secret")
    fakes: list[Any] = [replica, Room()]
    peers = PeerHandler(fakes[0], lambda answers: b"", ME)
    return NodePort(
        "s1", "c", admission, fakes[1], nobody, peers, nobody, nobody, fakes[1], passages=fakes[1]
    )


@pytest.mark.parametrize(
    ("said", "error"),
    [
        (replace(hello("worker", "w1", "mine"), version=PROTOCOL_VERSION + 2), VersionMismatch),
        (replace(hello("worker", "w1", "mine"), cluster="d"), WrongCluster),
        (hello("worker", "w1", "guessed"), Unauthorized),
        (hello("server", "s2", "guessed", "h2", 2), Unauthorized),
        (hello("server", "s2", "secret", "h1", 2), WrongHistory),
        (hello("server", "s2", "secret", "h1", 2, lane="control"), WrongHistory),
        (hello("server", "s2", "secret", "h2", 1, lane="control"), Refused),
    ],
)
@looped
async def test_a_refused_client_gets_the_reason_as_an_error(
    said: Hello, error: type[Refused]
) -> None:
    reception = a_reception({"w1": secret_hash("mine")}, Replica())
    answer, accepted, _ = reception.greet(said, "192.0.2.1:1", None)
    assert isinstance(answer, Goodbye)
    assert not accepted
    with pytest.raises(GrampusError, match=re.escape(answer.reason)) as heard:
        accept_welcome(0, "refused", ServerUnreachable)(answer)
    assert type(heard.value) is (ServerUnreachable if error is Refused else error)
    assert type(answer.error("it refuses this server")) is error


@pytest.mark.parametrize("lane", ["control", "bulk", "keys"])
@looped
async def test_messages_of_a_removed_worker_are_ignored(lane: str) -> None:
    workers = {"w1": secret_hash("mine")}
    reception = a_reception(workers, Replica())
    line = Line(hello("worker", "w1", "mine", lane=lane))
    assert isinstance(await reception.on_request(line, KeysRequest(b"")), KeysResponse)
    assert reception.accept_request(line, 1, KeysRequest(b"")) is (
        lane == "keys"
    )  # it was checked just now
    del workers["w1"]
    with pytest.MonkeyPatch.context() as patch:
        patch.setattr(module, "RECHECK_INTERVAL_S", 0.0)
        assert not reception.accept_request(line, 2, KeysRequest(b""))
        with pytest.raises(Refused, match="was removed"):
            await reception.on_request(line, KeysRequest(b""))
        reception.on_messages(line, [Reports([])])  # it is ignored
    assert "was removed" in line.reason
    assert isinstance(line.sent[0], Goodbye)
    reception.on_closed(line, line.reason)
    assert not reception._checked_at


@looped
async def test_messages_of_a_removed_server_are_ignored_at_once() -> None:
    """This includes requests for keys and keep-alives. Other than a worker, it is checked each
    time."""
    replica = Replica()
    replica.members = TWO
    reception = a_reception({}, replica)
    line = Line(hello("server", "s2", "secret", "h2", 2))
    assert reception.accept_request(line, 1, KeysRequest(b""))
    replica.members = Members(servers=(ONE,), removed=(2,))
    assert not reception.accept_request(line, 2, KeysRequest(b""))
    with pytest.raises(Refused, match="was removed"):
        await reception.on_request(line, KeysRequest(b""))
    # Its client of keys logs this, so it must not advise to empty a folder.
    assert line.reason == "this server was removed from the cluster"
    assert isinstance(line.sent[0], Goodbye)


@pytest.mark.parametrize("asked", [HasBlob("x"), ReadLog(1, 1, "r", "t", 1, "stdout", 0, 1)])
@pytest.mark.parametrize(
    ("id", "why"), [(3, "was removed"), (9, "not a member of this cluster")], ids=["removed", "new"]
)
@looped
async def test_only_members_get_blobs_and_logs(id: int, why: str, asked: Message) -> None:
    replica = Replica()
    replica.members = Members(servers=(ONE,), removed=(3,))
    line = Line(hello("server", f"s{id}", "secret", "h2", id, "control"))
    with pytest.raises(Refused, match=why):
        await a_reception({}, replica).on_request(line, asked)


ENCRYPTED = Members(
    servers=(
        Member(1, "s1", "192.0.2.1", 1, 2, "key-1"),
        Member(2, "s2", "192.0.2.2", 1, 2, "key-2"),
    ),
    removed=(3,),
    removed_keys=("key-3",),
)
CERTIFICATES = [
    ("server", "s3", 3, "was removed"),
    ("server", "s3", 9, "was removed"),
    ("server", "s3", 0, "was removed"),
    ("server", "s2", 2, "the certificate is for server s3"),
    ("server", "s9", 9, "the certificate is for server s3"),
    ("worker", "s3", 0, "the certificate is for server s3"),
    ("worker", "w1", 0, "the certificate is for server s3"),
]


@pytest.mark.parametrize("lane", ["control", "bulk", "keys"])
@pytest.mark.parametrize(("role", "name", "id", "why"), CERTIFICATES)
def test_the_certificate_of_a_removed_server_is_refused(
    role: str, name: str, id: int, why: str, lane: str
) -> None:
    """With any id, name and role, and on each lane."""
    said = hello(role, name, "", "h2", id, lane)
    told, accepted, _ = encrypted().greet(said, "?", Subject("c", "server", "s3", "key-3"))
    assert isinstance(told, Goodbye)
    assert why in told.reason
    assert not accepted


@pytest.mark.parametrize("lane", ["control", "bulk", "keys"])
@pytest.mark.parametrize(
    ("said", "key", "why"),
    [
        (("server", "s2", 2), "key-9", "server s2 has another key"),
        (("server", "s2", 1), "key-2", "which has another id"),
        (("server", "s2", 9), "key-2", "which has another id"),
    ],
)
def test_a_certificate_with_the_name_of_a_member_is_not_enough(
    said: tuple[str, str, int], key: str, why: str, lane: str
) -> None:
    role, name, id = said
    shown = Subject("c", "server", name, key)
    told, accepted, _ = encrypted().greet(hello(role, name, "", "h2", id, lane), "?", shown)
    assert isinstance(told, Goodbye)
    assert why in told.reason
    assert not accepted


def test_a_joining_server_cannot_use_keys_before_its_admission() -> None:
    shown = Subject("c", "server", "s9", "key-9")
    told, accepted, _ = encrypted().greet(hello("server", "s9", "", "h2", 9), "?", shown)
    assert isinstance(told, Goodbye)
    assert "not a member of this cluster" in told.reason
    assert not accepted
    # It can request its admission.
    control = hello("server", "s9", "", "h2", 9, "control")
    assert isinstance(encrypted().greet(control, "?", shown)[0], Welcome)


def encrypted() -> NodePort:
    replica = Replica()
    replica.members = ENCRYPTED
    return a_reception({}, replica, Admission("c", {"w1": "key-w1"}.get, encrypted=True))


@pytest.mark.parametrize(
    ("said", "why"),
    [
        (hello("server", "s2", "secret", "h1", 2), "history of its own"),
        (hello("server", "s3", "secret", "h2", 3), "was removed"),
        (hello("server", "s4", "secret", "h2", 4), "not a member of this cluster"),
        (hello("server", "s4", "secret", "h2", 0), "not a member of this cluster"),
        (hello("server", "s3", "secret", "h2", 2), "the id belongs to server s2"),
    ],
    ids=["of the lost majority", "removed", "unknown", "without an id", "another's id"],
)
def test_a_removed_server_cannot_use_keys(said: Hello, why: str) -> None:
    replica = Replica()
    replica.members = Members(servers=TWO.servers, removed=(3,))
    answer, accepted, _ = a_reception({}, replica).greet(said, "?", None)
    assert isinstance(answer, Goodbye)
    assert why in answer.reason
    assert not accepted


def test_a_server_accepts_its_own_connections() -> None:
    answer, accepted, _ = a_reception({}, Replica()).greet(ME, "?", None)
    assert isinstance(answer, Welcome)
    assert (answer.history, answer.revision) == ("h2", 2**32)
    assert accepted


def test_the_connections_of_one_node_are_limited() -> None:
    workers = {name: secret_hash("mine") for name in ("w1", "w2")}
    reception = a_reception(workers, Replica())
    said = hello("worker", "w1", "mine")
    lines = [Line(said) for _ in range(module.MAX_CONNECTIONS_PER_NODE)]
    for line in lines:
        assert reception.greet(said, "?", None)[1]
        reception.on_opened(line)
    answer, accepted, _ = reception.greet(said, "?", None)
    assert not accepted
    assert answer == Goodbye("worker w1 has 512 connections to this server already: close some")
    assert reception.greet(hello("worker", "w2", "mine"), "?", None)[1]
    for line in lines:
        reception.on_closed(line, "over")
    assert reception.greet(said, "?", None)[1]
    assert not +reception._connection_counts


@pytest.mark.parametrize(
    ("files", "connections"), [(65_536, 16_384), (8_192, 2_048), (1_024, 1_024)]
)
def test_a_thousand_workers_leave_connections_for_the_other_servers(
    files: int, connections: int, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr("resource.getrlimit", lambda kind: (files, files))
    assert module.max_connections() == connections


@pytest.mark.parametrize(("files", "most"), [(1_024, 704), (4_096, 960), (65_536, 16_320)])
def test_too_many_workers_are_told_about_the_limit_of_open_files(
    files: int, most: int, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr("resource.getrlimit", lambda kind: (files, files))
    assert module.workers_refusal(most - 1) == ""
    reason = module.workers_refusal(most)
    assert f"{most} connections of workers" in reason
    assert ("ulimit -Hn" in reason) == (files < 65_536)


@pytest.mark.parametrize(
    ("role", "credential", "is_admitted"),
    [("worker", "mine", True), ("worker", "guessed", False), ("join", "", False)],
)
@looped
async def test_only_a_worker_of_the_cluster_gets_passages(role, credential, is_admitted) -> None:
    workers = {"w1": secret_hash("mine")}
    reception = a_reception(workers, Replica())
    said = hello(role, "w1", credential, lane="passages")
    assert reception.greet(said, "192.0.2.1:1", None)[1] is is_admitted
    if is_admitted:
        del workers["w1"]
        with pytest.raises(Refused, match="was removed"):
            await reception.on_request(Line(said), OpenPassage("api"))
