"""A server tells the others at which address they reach it."""

from __future__ import annotations

import asyncio
from collections.abc import Sequence
from pathlib import Path
from types import SimpleNamespace
from typing import Any

import pytest
from msgspec.structs import replace

from grampus.consensus.initial_members import write_initial_members
from grampus.consensus.members import Members
from grampus.consensus.raft.replica import RaftReplica
from grampus.domain.cluster.member import Member
from grampus.ledger.ledger import Ledger
from grampus.server.maintenance import lifecycle
from grampus.server.maintenance.lifecycle import ServerLifecycle
from grampus.storage.generation import Generation
from grampus.storage.wal.disk import Disk
from tests.support.looped import looped

pytestmark = pytest.mark.raft
FIRST = Member(1, "a", "127.0.0.1", 1, 1)
JOINED = Member(2, "b", "127.0.0.1", 1, 2)


class NoConnections:
    """The `PeerTransport` of a server that no other one has reached yet."""

    def __init__(self) -> None:
        self.removed: asyncio.Future[str] = asyncio.get_running_loop().create_future()

    def set_members(self, members: Members) -> None:
        return


@looped
async def test_a_joined_server_reports_a_new_address_before_it_has_a_ledger(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    """It joined with an address that the others cannot reach, and was started again with a right
    one. Without the report, the leader sends its ledger to the old address for ever."""
    members = Members(conf=([1], [2], [], [], False), servers=(FIRST, JOINED))
    write_initial_members(tmp_path, members, Disk())
    generation, ledger = Generation(tmp_path, 0), Ledger(None)
    generation.log.mkdir()
    asked: asyncio.Queue[tuple[Member, Sequence[tuple[str, int]]]] = asyncio.Queue()

    async def admit(identity: Any, servers: Sequence[tuple[str, int]]) -> Members:
        asked.put_nowait((identity.me, servers))
        return members

    monkeypatch.setattr(lifecycle, "request_admission", admit)
    transport: Any = NoConnections()
    moved: Any = SimpleNamespace(me=replace(JOINED, host="127.0.0.2"))
    controller: Any = None
    async with asyncio.TaskGroup() as group:
        replica = await RaftReplica.open(2, generation, ledger, transport)
        running = group.create_task(replica.run())
        announcing = group.create_task(
            ServerLifecycle(moved, replica, controller, None, None).announce_address()
        )
        assert await asked.get() == (moved.me, [(FIRST.host, FIRST.node_port)])
        announcing.cancel()
        running.cancel()
    ledger.close()


@pytest.mark.parametrize(
    ("voters", "has_started", "applied", "problem"),
    [
        ([1, 2, 3], True, 10**6, ""),
        ([2, 3], True, 10**6, "this server is not a voter yet"),
        ([1, 2, 3], False, 10**6, "this server is catching up"),
        ([1, 2, 3], True, 0, "this server is catching up"),
    ],
)
def test_only_a_voter_that_has_caught_up_is_ready(voters, has_started, applied, problem):
    members = SimpleNamespace(conf=(voters, []))
    replica = SimpleNamespace(id=1, members=members, commit_index=10**6, applied_index=applied)
    lifecycle = ServerLifecycle(None, replica, None, None, SimpleNamespace(problem=str))
    lifecycle._has_caught_up = has_started
    assert lifecycle.membership_problem() == problem
