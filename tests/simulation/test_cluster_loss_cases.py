"""Servers of a simulated cluster that have lost what they wrote, and what recovers from them."""

from __future__ import annotations

import shutil
from collections.abc import Callable
from pathlib import Path
from typing import Any

import pytest

pytest.importorskip("grampus_raft", reason="the binding of Raft is not built")

from grampus.consensus.members import MemberChange
from grampus.consensus.peers.rollback_detector import RollbackDetector
from grampus.consensus.raft.ready_loop import ReadyLoop
from grampus.consensus.raft.snapshots import LEDGER_FILE
from grampus.ledger.keys.commands import Written
from grampus.ledger.ledger import Ledger
from grampus.server.bootstrap.founding import Survivor, inspect_survivor, recover
from grampus.storage.generation import Generation
from grampus.storage.wal.log import DurableLog
from grampus.storage.wal.record import (
    HEADER_BYTES,
    RECORD_HEAD_BYTES,
    SECTOR_BYTES,
    Kind,
    LogCorrupt,
    scan,
)
from grampus.storage.wal.segment import Segment
from tests.simulation.cluster_ground import puts, roles, three
from tests.support.simulators.cluster.server import SimServer
from tests.support.simulators.cluster.simulation import SimCluster
from tests.support.simulators.world.file_damage import harm_file

pytestmark = pytest.mark.raft


def lose_power_when_it_begins_to_lead(tmp_path: Path) -> None:
    """Cuts the power of a sole voter that has a learner, at each change of its disk during a
    start."""
    with three(tmp_path, size=1) as cluster:
        world, id = cluster.world, 1
        leader = cluster.leader()
        assert leader is not None
        assert leader.replica is not None
        newcomer = cluster.add_machine()
        change = leader.replica.change_members([(2, newcomer.id)], MemberChange((newcomer,)))
        leader.loop.start_task(change)
        world.run(world.time + 3.0)
        for fuse in range(8):
            cluster.kill(id)
            world.run(world.time + 10.0, lambda: id in cluster.servers)
            world.run(world.time + 1.0, lambda: cluster.servers[id].replica is not None)
            cluster.machines[id].disk.changes_until_power_cut = fuse
            world.run(world.time + 12.0)
            cluster.machines[id].disk.changes_until_power_cut = None
            world.run(world.time + 10.0, lambda: cluster.leader() is not None)
            assert cluster.leader() is cluster.servers[id]


def test_a_sole_voter_tells_its_learner_of_no_term_that_it_may_forget(tmp_path: Path) -> None:
    lose_power_when_it_begins_to_lead(tmp_path)


@pytest.mark.teeth
def test_that_is_noticed(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    turn = ReadyLoop._handle_ready

    async def hasty(self: ReadyLoop, ready: Any) -> None:
        sync, hard, entries, snapshot, messages, persisted, *rest = ready
        self._send(messages)
        await turn(self, (sync, hard, entries, snapshot, [], persisted, *rest))

    monkeypatch.setattr(ReadyLoop, "_handle_ready", hasty)
    with pytest.raises(ExceptionGroup) as raised:
        lose_power_when_it_begins_to_lead(tmp_path)
    assert raised.group_contains(AssertionError, match="sent messages in term")


def rot(folder: Path, kind: Kind, whole: bool = False) -> DurableLog:
    """Flips a bit in the newest record of a kind, with `whole` after zeroing the sector in which it
    begins. Then opens the log again."""
    log = Generation.current(folder).log
    path = max(log.glob("*.log"))
    data = bytearray(path.read_bytes())
    records = list(scan(bytes(data), Segment.read_header(path).number))
    newest = max(record.offset for record in records if record.kind is kind)
    if whole:
        sector = newest // SECTOR_BYTES * SECTOR_BYTES
        data[sector : sector + SECTOR_BYTES] = bytes(len(data[sector : sector + SECTOR_BYTES]))
    data[newest + RECORD_HEAD_BYTES] ^= 1
    path.write_bytes(data)
    return DurableLog.open(log)


@pytest.mark.rotates("whole")
@pytest.mark.parametrize("whole", [False, True], ids=["a bit", "a sector"])
def test_a_vote_that_rots_is_noticed_also_when_nothing_was_written_behind_it(
    tmp_path: Path, whole: bool
) -> None:
    """A server that forgets its vote could vote twice in that term."""
    with three(tmp_path) as cluster:
        world = cluster.world
        leader, *others = roles(cluster)
        term = cluster.newest_term()
        cluster.kill(leader.machine.member.id)

        def voter() -> SimServer | None:
            for one in others:
                replica = one.replica
                assert replica is not None
                if replica.term > term and replica.vote not in (0, replica.id):
                    return one
            return None

        world.run(world.time + 10.0, lambda: voter() is not None)
        chosen = voter()
        assert chosen is not None
        # The server receives no more messages from its candidate, so nothing is written to its log.
        world.partition |= {frozenset((a.name, b.name)) for a in others for b in others}
        world.run(world.time + 0.2)
        cluster.kill(chosen.machine.member.id)
        with pytest.raises(LogCorrupt, match=r"in durable data|no valid header"):
            rot(chosen.machine.folder, Kind.HARD_STATE, whole)


def test_an_entry_that_rots_is_noticed_after_a_pause(tmp_path: Path) -> None:
    with three(tmp_path) as cluster:
        _, follower, _ = roles(cluster)
        outcomes = puts(follower, 1)
        cluster.world.run(cluster.world.time + 5.0)
        assert len(outcomes()) == 1
        cluster.kill(follower.machine.member.id)
        with pytest.raises(LogCorrupt, match="in durable data"):
            rot(follower.machine.folder, Kind.ENTRY)


def test_a_log_that_has_lost_all_its_records_is_noticed(tmp_path: Path) -> None:
    with three(tmp_path) as cluster:
        _, follower, _ = roles(cluster)
        cluster.kill(follower.machine.member.id)
        log = Generation.current(follower.machine.folder).log
        harm_file(max(log.glob("*.log")), "truncate", HEADER_BYTES)
        with pytest.raises(LogCorrupt, match="lost its end"):
            DurableLog.open(log)


def image(server: SimServer, tmp_path: Path) -> Callable[[SimCluster], None]:
    """Copies the folder of a server. Returns a function that kills the server and restores the
    copy."""
    folder, copy = server.machine.folder, tmp_path / f"image of {server.name}"
    shutil.copytree(folder, copy)

    def put_back(cluster: SimCluster) -> None:
        cluster.kill(server.machine.member.id)
        server.machine.was_rolled_back = True
        shutil.rmtree(folder)
        shutil.copytree(copy, folder)

    return put_back


@pytest.mark.rotates("while_it")
@pytest.mark.parametrize(
    "while_it",
    [
        "runs",
        "is killed",
        "runs for less than a minute",
    ],
)
def test_a_folder_that_was_put_back_is_refused_however_often_it_starts(
    tmp_path: Path, while_it: str
) -> None:
    with three(tmp_path) as cluster:
        world = cluster.world
        _, follower, _ = roles(cluster)
        id = follower.machine.member.id
        if while_it == "is killed":
            cluster.kill(id)
        put_back = image(follower, tmp_path)
        world.run(world.time + 1.0 if while_it == "runs for less than a minute" else 70.0)
        outcomes = puts(cluster.servers[id], 5)
        world.run(world.time + 3.0, lambda: len(outcomes()) == 5)
        world.run(world.time + 2.0)
        put_back(cluster)
        world.run(world.time + 60.0)
        assert cluster.invariants.counts["folder rolled back"] > 3
        leader = cluster.leader()
        assert leader is not None
        assert leader.replica is not None
        assert leader.membership is not None
        assert b"its folder is older than the state" in leader.membership._make_answer().body
        # The cluster continues without this server, until its folder is current again.
        later = puts(leader, 5, 2)
        world.run(world.time + 3.0, lambda: len(later()) == 5)
        assert {type(outcome) for outcome in later()} == {Written}


def lose_what_the_put_back_has_forgotten(tmp_path: Path) -> None:
    """Restores the old folder of a follower after a write that only the leader and this follower
    have confirmed. The write must not be overwritten, even if then no server can lead."""
    with three(tmp_path) as cluster:
        world = cluster.world
        leader, forgetful, other = roles(cluster)
        cluster.kill(forgetful.machine.member.id)
        put_back = image(forgetful, tmp_path)
        world.run(world.time + 12.0)
        leader = cluster.leader() or leader
        world.partition |= {frozenset((other.name, s.name)) for s in (leader, forgetful)}
        outcomes = puts(leader, 5)
        world.run(world.time + 3.0, lambda: len(outcomes()) == 5)
        assert {type(outcome) for outcome in outcomes()} == {Written}
        put_back(cluster)
        world.partition = {frozenset((leader.name, s.name)) for s in (other, forgetful)}
        world.run(world.time + 30.0, lambda: cluster.leader() not in (None, leader))
        if (successor := cluster.leader()) not in (None, leader):
            assert successor is not None
            puts(successor, 9, 2)
            world.run(world.time + 5.0)
        assert cluster.invariants.counts["folder rolled back"]


def test_a_folder_that_was_put_back_helps_nobody_to_lead_without_what_it_has_forgotten(
    tmp_path: Path,
) -> None:
    lose_what_the_put_back_has_forgotten(tmp_path)


@pytest.mark.teeth
def test_that_it_would_is_noticed(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(
        RollbackDetector, "check_welcome", lambda self, id, *_: not self._checked_by.add(id)
    )
    with pytest.raises(ExceptionGroup) as raised:
        lose_what_the_put_back_has_forgotten(tmp_path)
    assert raised.group_contains(AssertionError, match="applies entry")


def alone(cluster: SimCluster, server: SimServer) -> tuple[Survivor, bytes | None]:
    """Recovers a server without the others. Returns what its folder contained, and the value of
    k0."""
    cluster.kill(server.machine.member.id)
    folder = server.machine.folder
    found = inspect_survivor(folder)
    made = recover(folder, server.machine.member, "h2")
    assert made.members.voters == (server.machine.member.id,)
    ledger = Ledger(made.generation.ledger / LEDGER_FILE)
    try:
        assert ledger.applied_index == found.last
        value = ledger.database.value("SELECT value FROM kv WHERE key = ?", (b"k0",))
        return found, value
    finally:
        ledger.close()


def test_who_recovers_keeps_what_was_never_committed_and_says_so(tmp_path: Path) -> None:
    with three(tmp_path) as cluster:
        leader, one, other = roles(cluster)
        cluster.world.run(cluster.world.time + 2.0)
        assert leader.replica is not None
        before = leader.replica.commit_index
        cluster.world.partition |= {frozenset((leader.name, s.name)) for s in (one, other)}
        outcomes = puts(leader, 1)
        cluster.world.run(cluster.world.time + 0.2)
        assert outcomes() == []
        found, value = alone(cluster, leader)
        assert (found.last, found.committed, found.uncertain) == (before + 1, before, 1)
        assert value == b"v"


def test_who_recovers_without_what_was_committed_elsewhere_says_how_far_it_goes(
    tmp_path: Path,
) -> None:
    with three(tmp_path) as cluster:
        leader, one, behind = roles(cluster)
        cluster.world.run(cluster.world.time + 2.0)
        cluster.world.partition |= {frozenset((behind.name, s.name)) for s in (leader, one)}
        outcomes = puts(leader, 1)
        cluster.world.run(cluster.world.time + 3.0, lambda: len(outcomes()) == 1)
        assert [type(outcome) for outcome in outcomes()] == [Written]
        (less, lacks), (more, has) = alone(cluster, behind), alone(cluster, one)
        assert (lacks, has) == (None, b"v")
        assert (less.term, less.last) < (more.term, more.last)  # shows which folder to recover
        assert less.uncertain == 0
