"""The leader and a second server get output; a worker can write into no other log than its own."""

from __future__ import annotations

from collections.abc import Iterable, Sequence
from pathlib import Path
from typing import Any

import msgspec
import pytest

from grampus.clock import SystemClock
from grampus.consensus.members import Members
from grampus.domain.cluster.member import Member
from grampus.errors import Refused, ServerUnreachable
from grampus.ledger.runs.queries.workers.attempt_names import AttemptName
from grampus.protocol import (
    CopyLogs,
    LogChunk,
    LogPart,
    LogsStored,
    Message,
    NamedLogPart,
    PutLogs,
    ReadLog,
    ReadLogCopy,
    Registered,
)
from grampus.protocol.logs import MAX_PART_BYTES
from grampus.server.task_logs.async_store import AsyncLogStore
from grampus.server.task_logs.limits import DiskSpace
from grampus.server.task_logs.peers import ServerLogPeers
from grampus.server.task_logs.reader import FoundCopy, LogCopies
from grampus.server.task_logs.receiver import LogReceiver, second_server
from tests.support.looped import looped

pytestmark = pytest.mark.raft

RUN = "aaaaaaaaaaaa"


class Servers:
    """Stores by id of the server; 1 leads. Each knows the attempt 5 of session 7."""

    def __init__(self, folder: Path, count: int = 3) -> None:
        self.folder = folder
        self.space = DiskSpace(1 << 40, 1 << 39)
        self.stores = {
            id: AsyncLogStore(folder / str(id), SystemClock(), lambda _: self.space)
            for id in range(1, count + 1)
        }
        self.silent: set[int] = set()
        #: Members without a store.
        self.lost: set[int] = set()
        reads: Any = self
        self.receiver = LogReceiver(self.stores[1], self, reads, SystemClock())

    async def query(self, query: object, session: int, numbers: Iterable[int]) -> object:
        names = {5: AttemptName(RUN, "load", 1, 0)} if session == 7 else {}
        return {n: names[n] for n in numbers if n in names}

    def connected(self) -> Sequence[int]:
        return [id for id in self.stores if id != 1]

    def disconnected(self) -> Sequence[int]:
        return sorted(self.lost)

    def name_of(self, id: int) -> str:
        return f"s{id}"

    async def request(self, to: int, message: Message, within: float) -> Message:
        if to in self.silent:
            raise ServerUnreachable("it does not respond")
        assert isinstance(message, CopyLogs | ReadLogCopy)
        return await LogCopies(self.stores[to], self, self.folder / f"up{to}").answer(message)

    async def holders(self) -> dict[int, bytes]:
        asked = ReadLogCopy(RUN, "load", 1, "stdout", 0, 100)
        found = {id: await store.read(asked) for id, store in self.stores.items()}
        return {id: chunk.data for id, chunk in found.items() if chunk is not None}


def part(offset: int, data: bytes, n: int = 5, **other: Any) -> LogPart:
    return LogPart(n, "stdout", offset, data, 0, **other)


@looped
async def test_two_servers_have_the_output_and_any_can_read_it(tmp_path: Path) -> None:
    servers = Servers(tmp_path)
    answer = await servers.receiver.put(PutLogs(7, [part(0, b"one"), part(3, b"two", end=True)]))
    assert answer == LogsStored([3, 6])
    second = second_server(RUN, [2, 3])
    assert await servers.holders() == {1: b"onetwo", second: b"onetwo"}
    for id in (1, 2, 3):
        found = await LogCopies(servers.stores[id], servers, tmp_path / f"up{id}").read(
            ReadLog(7, 5, RUN, "load", 1, "stdout", 1, 100)
        )
        assert found == FoundCopy(LogChunk(1, b"netwo", True, 0, 6))


@looped
async def test_when_the_second_server_is_away_another_one_gets_all_of_it(tmp_path: Path) -> None:
    servers = Servers(tmp_path)
    await servers.receiver.put(PutLogs(7, [part(0, b"one")]))
    second = second_server(RUN, [2, 3])
    other = 5 - second
    servers.silent.add(second)
    # The leader alone has it until the next message.
    assert await servers.receiver.put(PutLogs(7, [part(3, b"two")])) == LogsStored([6])
    assert await servers.receiver.put(PutLogs(7, [part(6, b"!")])) == LogsStored([0])
    assert await servers.receiver.put(PutLogs(7, [part(0, b"onetwo!")])) == LogsStored([7])
    holders = await servers.holders()
    assert (holders[1], holders[other]) == (b"onetwo!", b"onetwo!")


@looped
async def test_a_leader_alone_keeps_the_output(tmp_path: Path) -> None:
    servers = Servers(tmp_path, count=1)
    assert await servers.receiver.put(PutLogs(7, [part(0, b"one")])) == LogsStored([3])
    servers.space = DiskSpace(1 << 40, 0)
    assert await servers.receiver.put(PutLogs(7, [part(3, b"two")])) == LogsStored([], False)


@looped
async def test_output_of_unknown_attempts_is_not_stored(tmp_path: Path) -> None:
    servers = Servers(tmp_path)
    # Their run was deleted, so the worker need not send it again.
    parts = [part(0, b"gone", n=4), part(0, b"one")]
    assert await servers.receiver.put(PutLogs(7, parts)) == LogsStored([4, 3])
    assert await servers.receiver.put(PutLogs(8, parts)) == LogsStored([4, 3])
    assert set((await servers.holders()).values()) == {b"one"}


@looped
async def test_output_of_a_node_that_is_a_server_now_is_read_from_any_server(
    tmp_path: Path,
) -> None:
    servers = Servers(tmp_path)
    (tmp_path / "up3" / RUN).mkdir(parents=True)
    (tmp_path / "up3" / RUN / "load.1.out").write_bytes(b"before")
    copies = LogCopies(servers.stores[1], servers, tmp_path / "up1")
    found = await copies.read(ReadLog(7, 5, RUN, "load", 1, "stdout", 3, 100))
    assert found == FoundCopy(LogChunk(3, b"ore", True, 0, 6))
    nothing = await copies.read(ReadLog(7, 5, RUN, "load", 2, "stdout", 0, 100))
    assert nothing == FoundCopy(None)


@looped
async def test_servers_that_may_have_more_output_are_named(tmp_path: Path) -> None:
    servers = Servers(tmp_path, count=7)
    servers.silent, servers.lost = {3}, {9}
    copies = LogCopies(servers.stores[1], servers, tmp_path / "up1")
    asked = ReadLog(7, 5, RUN, "load", 1, "stdout", 0, 100)
    assert await copies.read(asked) == FoundCopy(None, ("s3", "s9"))
    begun = NamedLogPart(RUN, "load", 1, 0, part(0, b"one"))
    await servers.stores[2].add([begun])
    assert await copies.read(asked) == FoundCopy(LogChunk(0, b"one", False, 0, 3), ("s3", "s9"))
    # All servers are asked until one has the end. Then no other can have more.
    await servers.stores[7].add([begun, NamedLogPart(RUN, "load", 1, 0, part(3, b"!", end=True))])
    assert await copies.read(asked) == FoundCopy(LogChunk(0, b"one!", True, 0, 4))


@looped
async def test_too_much_at_once_is_refused(tmp_path: Path) -> None:
    servers = Servers(tmp_path)
    with pytest.raises(Refused):
        await servers.receiver.put(PutLogs(7, [part(0, bytes(MAX_PART_BYTES + 1))]))


def test_only_connected_servers_get_copies() -> None:
    class Connections:
        members = Members(servers=tuple(Member(id, f"s{id}", "h", 1, 2) for id in (1, 2, 3, 4)))
        id = 1

        def is_connected(self, id: int) -> bool:
            return id != 4

    both: Any = Connections()
    peers = ServerLogPeers(both, both)
    assert peers.connected() == [2, 3]
    assert [peers.name_of(id) for id in peers.disconnected()] == ["s4"]
    # A worker sends nothing to a leader that has not asked for it.
    assert not msgspec.msgpack.decode(b"\x92\xaaregistered\x07", type=Registered).keeps_logs


def test_most_runs_keep_their_second_server_when_another_one_comes() -> None:
    runs = [f"{number:012}" for number in range(300)]
    before = [second_server(run, [2, 3]) for run in runs]
    after = [second_server(run, [2, 3, 4]) for run in runs]
    moved = [new for old, new in zip(before, after, strict=True) if old != new]
    assert set(before) == {2, 3}
    assert set(moved) == {4}
    assert len(moved) < 150
