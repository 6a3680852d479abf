"""Single cases in a simulated cluster which random seeds would rarely reach."""

from __future__ import annotations

import asyncio
from pathlib import Path
from typing import Any

import pytest

pytest.importorskip("grampus_raft", reason="the binding of Raft is not built")

from grampus.consensus.log_limits import LogLimits
from grampus.consensus.members import MemberChange
from grampus.consensus.membership import policy
from grampus.consensus.raft.forwarding import ProposalForwarder
from grampus.consensus.raft.log_retention import LogRetention
from grampus.consensus.raft.snapshots import UNUSED_COPY_KEPT_S, SnapshotReceiver
from grampus.domain.cluster.member import Member
from grampus.errors import GrampusError, NoQuorum, OutcomeUnknown, Refused
from grampus.ledger.keys.commands import Put, Written, encode_command
from grampus.protocol import ClusterRequest
from tests.simulation.cluster_ground import puts, roles, three
from tests.support.simulators.cluster.machine import Settings
from tests.support.simulators.cluster.server import SimServer

pytestmark = pytest.mark.raft


@pytest.mark.parametrize("size", [1, 60_000])
def test_many_proposals_of_a_follower_do_not_hold_up_what_commits_them(
    tmp_path: Path, size: int
) -> None:
    """The follower's confirmations use the same connection, and no other server confirms."""
    with three(tmp_path) as cluster:
        leader, follower, away = roles(cluster)
        cluster.world.partition |= {
            frozenset((away.name, leader.name)),
            frozenset((away.name, follower.name)),
        }
        outcomes = puts(follower, 600, size)
        begun = cluster.world.time
        cluster.world.run(begun + 20.0, lambda: len(outcomes()) == 600)
        assert cluster.world.time - begun < 3.0
        assert {type(outcome) for outcome in outcomes()} == {Written}


def test_one_call_may_be_larger_than_a_message(tmp_path: Path) -> None:
    with three(tmp_path) as cluster:
        _, follower, _ = roles(cluster)
        results: list[object] = []

        async def call() -> None:
            assert follower.replica is not None
            commands = [encode_command(Put(n, b"k%d" % n, bytes(60_000))) for n in range(200)]
            results.extend(await follower.replica.propose(commands))

        follower.loop.start_task(call())
        cluster.world.run(cluster.world.time + 10.0, lambda: len(results) == 200)
        assert [type(result) for result in results] == [Written] * 200


def test_a_call_that_is_too_large_is_refused_alike_by_leader_and_follower(tmp_path: Path) -> None:
    with three(tmp_path, Settings(limits=LogLimits(entry_bytes=1000))) as cluster:
        said: list[str] = []

        async def call(server: SimServer) -> None:
            assert server.replica is not None
            with pytest.raises(ValueError, match="at most") as raised:
                await server.replica.propose([bytes(2000)])
            said.append(str(raised.value))

        for server in roles(cluster)[:2]:
            server.loop.start_task(call(server))
        cluster.world.run(cluster.world.time + 1.0)
        assert len(said) == 2
        assert said[0] == said[1]


def test_a_leader_that_is_alone_answers_neither_write_nor_read(tmp_path: Path) -> None:
    with three(tmp_path) as cluster:
        leader, one, other = roles(cluster)
        cluster.world.partition |= {frozenset((leader.name, s.name)) for s in (one, other)}
        outcomes = puts(leader, 5)
        read: list[str] = []

        async def barrier() -> None:
            assert leader.replica is not None
            try:
                await leader.replica.read_barrier()
            except GrampusError as error:
                read.append(type(error).__name__)

        leader.loop.start_task(barrier())
        cluster.world.run(cluster.world.time + 15.0)
        assert {type(outcome) for outcome in outcomes()} == {OutcomeUnknown}
        assert read == ["NoQuorum"]
        # The other servers continue, and their entries replace those of the isolated leader.
        assert cluster.leader() in (one, other)
        cluster.world.partition.clear()
        cluster.world.run(cluster.world.time + 1.0)
        later = puts(leader, 3)
        cluster.world.run(cluster.world.time + 5.0, lambda: len(later()) == 3)
        assert {type(outcome) for outcome in later()} == {Written}
        assert leader.replica is not None
        assert leader.replica.in_flight == 0


@pytest.mark.teeth
def test_a_leader_that_reads_without_asking_the_others_is_noticed(tmp_path, monkeypatch):
    """Only about one random seed in a hundred reaches this bug."""

    async def certain(self):
        return self._state.hard_state.commit

    monkeypatch.setattr(ProposalForwarder, "read_index", certain)
    with pytest.raises(AssertionError, match="NoQuorum"):
        test_a_leader_that_is_alone_answers_neither_write_nor_read(tmp_path)


def test_without_a_majority_it_is_refused_at_once(tmp_path: Path) -> None:
    """This applies to the former leader and to followers, once they know that there is no
    majority."""
    with three(tmp_path) as cluster:
        world = cluster.world
        servers = roles(cluster)
        world.partition |= {frozenset((a.name, b.name)) for a in servers for b in servers}
        world.run(world.time + 4.0)
        took: list[float] = []

        async def ask(server: SimServer, number: int) -> None:
            assert server.replica is not None
            begun = world.time
            with pytest.raises(NoQuorum):
                await server.replica.propose([encode_command(Put(number, b"k", b"v"))])
            with pytest.raises(NoQuorum):
                await server.replica.read_barrier()
            took.append(world.time - begun)

        for number, server in enumerate(servers):
            server.loop.start_task(ask(server, number))
        world.run(world.time + 10.0, lambda: len(took) == 3)
        assert max(took) < 0.01
        # Proposals succeed again as soon as there is a majority.
        world.partition.clear()
        world.run(world.time + 5.0, lambda: cluster.leader() is not None)
        world.run(world.time + 1.0)
        outcomes = puts(servers[1], 3)
        world.run(world.time + 5.0, lambda: len(outcomes()) == 3)
        assert {type(outcome) for outcome in outcomes()} == {Written}


def test_a_failed_replica_tells_those_who_wait_at_once(tmp_path: Path) -> None:
    with three(tmp_path) as cluster:
        leader, one, other = roles(cluster)
        cluster.world.partition |= {frozenset((leader.name, s.name)) for s in (one, other)}
        outcomes = puts(leader, 2)
        cluster.world.run(cluster.world.time + 0.2)
        leader.stop()
        begun = cluster.world.time
        cluster.world.run(begun + 5.0, lambda: len(outcomes()) == 2)
        assert cluster.world.time - begun < 1.0
        assert {type(outcome) for outcome in outcomes()} == {OutcomeUnknown}


def test_who_was_away_is_brought_up_to_date_by_a_leader_it_has_never_heard_of(
    tmp_path: Path,
) -> None:
    with three(tmp_path) as cluster:
        world = cluster.world
        leader, other, away = roles(cluster)
        cluster.world.partition |= {
            frozenset((away.name, server.name)) for server in (leader, other)
        }
        newcomer = cluster.add_machine()
        world.partition.add(frozenset((away.name, newcomer.name)))
        done: list[str] = []

        async def take_over() -> None:
            replica = leader.replica
            assert replica is not None
            await replica.change_members([(2, newcomer.id)], MemberChange((newcomer,)))
            for _ in range(100):
                if replica.peer_progress.get(newcomer.id, (0,))[0] >= replica.commit_index:
                    break
                await asyncio.sleep(0.1)
            await replica.change_members([(0, newcomer.id)], MemberChange())
            done.append("promoted")

        leader.loop.start_task(take_over())
        world.run(world.time + 10.0, lambda: bool(done))
        for _ in range(5):  # Raft may abort a transfer
            now = cluster.leader()
            if now is None or now.replica is None or now.replica.id == newcomer.id:
                break
            now.loop.start_task(now.replica.transfer_leadership(newcomer.id))
            world.run(world.time + 2.0)
        assert cluster.leader() is cluster.servers[newcomer.id]
        world.partition = {
            frozenset((away.name, server.name)) for server in (leader, other)
        }  # only the new server, which it does not know, can reach it
        world.run(world.time + 5.0, cluster.is_quiet)
        assert away.replica is not None
        assert away.replica.members.find(newcomer.id) is not None


def test_who_has_led_lets_go_of_its_log_again(tmp_path: Path) -> None:
    """The former leader has made a snapshot for another server, which no longer requests it."""
    kept = LogRetention(entries=5, segment_bytes=2_000)
    settings = Settings(limits=LogLimits(checkpoint_entries=10), log_retention=kept)
    with three(tmp_path, settings) as cluster:
        world = cluster.world
        leader, follower, _ = roles(cluster)
        assert leader.replica is not None
        assert follower.replica is not None
        assert list((leader.machine.folder / "snapshots").glob("*.db")), (
            "it has brought in the others"
        )
        led, term = leader.replica, leader.replica.term
        leader.loop.start_task(led.transfer_leadership(follower.replica.id))
        world.run(world.time + 5.0, lambda: not led.is_leader)
        assert led.term > term or not led.is_leader
        world.run(world.time + 70.0)
        outcomes = puts(follower, 300)
        world.run(world.time + 10.0, lambda: len(outcomes()) == 300)
        world.run(world.time + 2.0)
        assert list((leader.machine.folder / "snapshots").glob("*.db")) == []
        first = led._ready_loop.node.status()["first"]
        assert led.applied_index - first < 3 * kept.entries + 20


def test_a_server_that_hangs_in_its_snapshot_holds_no_other_up(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    settings = Settings(
        limits=LogLimits(checkpoint_entries=10),
        log_retention=LogRetention(entries=5, segment_bytes=2_000),
    )
    take = SnapshotReceiver.receive
    hanging: list[Path] = []

    async def hang(self: SnapshotReceiver, *piece: Any) -> bool:
        if self.folder.parent not in hanging:
            return await take(self, *piece)
        reached.append(self)
        return await asyncio.get_running_loop().create_future()

    reached: list[SnapshotReceiver] = []
    monkeypatch.setattr(SnapshotReceiver, "receive", hang)
    with three(tmp_path, settings, size=5) as cluster:
        world = cluster.world
        leader = cluster.leader()
        assert leader is not None
        one, other, *_ = (server for server in cluster.running_servers() if server is not leader)
        behind = {
            frozenset((away.name, server.name))
            for away in (one, other)
            for server in cluster.running_servers()
            if server is not away
        }
        world.partition |= behind
        for away in (one, other):  # data in transit to them is lost, too
            cluster.kill(away.machine.member.id)
        world.run(
            world.time + UNUSED_COPY_KEPT_S + 1.0
        )  # the snapshots for the new servers are deleted
        for _ in range(60):  # each becomes one entry
            outcomes = puts(leader, 1)
            world.run(world.time + 5.0, lambda: len(outcomes()) == 1)  # noqa: B023
        world.run(world.time + 3.0)
        hanging.append(one.machine.folder)
        world.partition = {pair for pair in behind if one.name not in pair}
        world.run(world.time + 15.0, lambda: bool(reached))
        assert reached
        world.partition.clear()
        begun = world.time
        assert leader.replica is not None
        id, far = other.machine.member.id, leader.replica.applied_index

        def is_there() -> bool:
            replica = cluster.servers[id].replica
            return replica is not None and replica.applied_index >= far

        world.run(begun + 15.0, is_there)
        assert is_there()
        assert world.time - begun < 8.0
        hanging.clear()
        world.run(world.time + 60.0, cluster.is_quiet)


def test_a_cluster_takes_no_more_servers_than_its_messages_are_for(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(policy, "MAX_MEMBERS", 3)
    told: list[object] = []
    with three(tmp_path) as cluster:
        leader, *_ = roles(cluster)

        async def admit() -> None:
            assert leader.membership is not None
            try:
                member = Member(99, "s99", "127.0.0.1", 1, 2)
                told.append(
                    await leader.membership.handle_request(ClusterRequest("admit", member=member))
                )
            except Refused as error:
                told.append(str(error))

        leader.loop.start_task(admit())
        cluster.world.run(cluster.world.time + 5.0, lambda: bool(told))
    assert told == [
        "this cluster has 3 servers, and takes no more: remove one that is not needed first,"
        " with: grampus cluster remove NAME"
    ]


def test_who_comes_while_the_members_change_waits_and_is_let_in(tmp_path: Path) -> None:
    told: list[object] = []
    with three(tmp_path) as cluster:
        leader, *_ = roles(cluster)
        one, other = (Member(id, f"s{id}", "127.0.0.1", 1, 2) for id in (98, 99))

        async def admit(member: Member) -> None:
            assert leader.membership is not None
            told.append(
                await leader.membership.handle_request(ClusterRequest("admit", member=member))
            )

        leader.loop.start_task(admit(one))
        leader.loop.start_task(admit(other))
        cluster.world.run(cluster.world.time + 10.0, lambda: len(told) == 2)
        assert len(told) == 2
        assert leader.replica is not None
        assert {98, 99} <= set(leader.replica.members.learners)
