"""Servers wait up to 3 s for a peer whose machine still responds, and not at all for others."""

import asyncio
from unittest.mock import AsyncMock, Mock

import pytest

pytest.importorskip("grampus_raft", reason="the binding of Raft is not built")

from grampus.consensus.raft import ready_loop
from grampus.consensus.raft.state import ROLE_CANDIDATE
from grampus.ledger.keys.commands import Written
from grampus.server.node_port.keep_alive_forwarding import KeepAliveForwarder
from tests.simulation.cluster_ground import a_client, puts, roles, three
from tests.simulation.cluster_writer import within
from tests.simulation.test_cluster_busy_leader_cases import wait
from tests.simulation.test_cluster_session_cases import Holds, part
from tests.support.simulators.world.network import SimConnection

pytestmark = pytest.mark.raft


@pytest.fixture
def cluster(tmp_path, monkeypatch):
    """No message is late, so that these tests can check exact times."""
    monkeypatch.setattr(SimConnection, "punctual_share", 1.0)
    with three(tmp_path) as made:
        yield made


@pytest.fixture
def logged(monkeypatch):
    monkeypatch.setattr(ready_loop, "log", log := Mock())
    return lambda: "\n".join(call.args[0] % call.args[1:] for call in log.info.call_args_list)


def stop(cluster, servers, seconds):
    for server in servers:
        server.loop.stopped_until = cluster.world.time + seconds


def has_given_up(followers, leader):
    return lambda: any(each.replica.leader_id != leader.replica.id for each in followers)


@pytest.mark.parametrize("who", ["leader", "followers"])
def test_pauses_cost_no_election_and_no_write(cluster, logged, who):
    leader, *followers = roles(cluster)
    for _ in range(2):
        stop(cluster, [leader] if who == "leader" else followers, 2.8)
        wait(cluster, 1)
        outcomes = puts(followers[0], 1)
        wait(cluster, 1.83)
        assert list(map(type, outcomes())) == [Written]
    assert logged() == ""


def test_a_leader_blames_no_server_and_no_disk_for_its_own_pauses(cluster):
    leader = cluster.leader()

    def check():
        assert leader.membership.status().advice == ()

    for _ in range(16):
        puts(leader, 1)
        cluster.world.run(cluster.world.time + 0.00005, check)
        stop(cluster, [leader], 1.6)
        wait(cluster, 1.6)
        cluster.world.run(cluster.world.time + 0.02, check)


def test_a_frozen_leader_is_replaced_and_gets_no_more_requests(cluster, logged):
    (session,) = Holds(cluster, ttl=10_000)._held
    leader, *followers = roles(cluster)
    stop(cluster, [leader], 60)
    wait(cluster, 1)
    outcomes = puts(followers[0], 1)
    doubt = followers[1].loop.start_task(followers[1].replica.wait_out_doubt())
    wait(cluster, 2)
    assert not doubt.done()
    within(cluster, 0.8, has_given_up(followers, leader))
    within(cluster, 0.1, doubt.done)
    wait(cluster, 8)
    assert list(map(type, outcomes())) == [Written]
    assert not session._deadline.is_over
    assert "too long even for a busy server" in logged()


def test_a_failed_election_after_the_wait_is_repeated_at_once(cluster):
    leader, *followers = roles(cluster)
    stop(cluster, [leader], 60)
    with pytest.MonkeyPatch.context() as patch:
        for each in followers:
            patch.setattr(each.replica._ready_loop, "_send", lambda messages: None)
        within(cluster, 4, lambda: not any(each.replica.leader_id for each in followers))
    within(cluster, 0.25, lambda: cluster.leader() in followers)


def test_a_forwarded_keep_alive_reaches_the_successor_of_a_frozen_leader(cluster):
    (held,) = Holds(cluster, ttl=10_000)._held
    leader, *followers = roles(cluster)

    async def keep_alive_twice(server):
        async with asyncio.TaskGroup() as tasks:
            forwarder = KeepAliveForwarder(AsyncMock(), server.replica, Mock(), tasks, None)
            forwarder._client = a_client(cluster, tasks)
            await forwarder.keep_alive(held.session)
            await asyncio.sleep(1)
            await forwarder.keep_alive(held.session)
            forwarder.close()

    tasks = [each.loop.start_task(keep_alive_twice(each)) for each in followers]
    wait(cluster, 0.3)
    stop(cluster, [leader], 60)
    within(cluster, 4, lambda: all(task.done() for task in tasks))


def test_doubt_ends_when_the_leader_is_back(cluster):
    leader, follower, _ = roles(cluster)
    stop(cluster, [leader], 1.0)
    wait(cluster, 0.9)
    within(cluster, 0.2, follower.loop.start_task(follower.replica.wait_out_doubt()).done)


@pytest.mark.rotates("way")
@pytest.mark.parametrize("has_proxies", [False, True])
@pytest.mark.parametrize("way", ["both", "from the leader", "to the leader"])
def test_a_cut_link_only_costs_more_time_behind_a_proxy(cluster, logged, way, has_proxies):
    world, (leader, *followers) = cluster.world, roles(cluster)
    world.has_proxies = has_proxies
    if way != "to the leader":
        world.one_way_partition |= {(leader.name, each.name) for each in followers}
    if way != "from the leader":
        world.one_way_partition |= {(each.name, leader.name) for each in followers}
    # A leader that is still heard has to step down first.
    timeouts = 2 if way == "to the leader" else 1
    within(cluster, timeouts + 3 * has_proxies, has_given_up(followers, leader))
    within(cluster, 1, lambda: cluster.leader() in followers)
    assert ("has stopped leading" in logged()) == (way == "to the leader")


def test_the_wait_ends_when_a_busy_leader_loses_its_link(cluster):
    leader, *followers = roles(cluster)
    stop(cluster, [leader], 60)
    wait(cluster, 1)
    part(cluster, [leader.name], [each.name for each in followers])
    within(cluster, 1, has_given_up(followers, leader))


def test_the_wait_ends_when_the_leader_reports_its_disk(cluster, logged):
    leader, *followers = roles(cluster)
    leader.loop.threads_hang_until = cluster.world.time + 60
    puts(leader, 1)
    within(cluster, 3, has_given_up(followers, leader))
    assert "is waiting for its disk" in logged()


def test_a_waiting_leader_still_sends_heartbeats(cluster):
    """Its followers are only silent because they have missed some."""
    leader, follower, _ = roles(cluster)
    with pytest.MonkeyPatch.context() as patch:
        patch.setattr(leader.replica._ready_loop, "_send", lambda messages: None)
        wait(cluster, 1)
    within(cluster, 0.2, lambda: follower.replica.leader_silence_ms < 100)


def test_a_candidate_waits_for_a_busy_voter(cluster):
    leader, one, other = roles(cluster)
    term = cluster.newest_term()
    leader.loop.start_task(leader.replica.transfer_leadership(one.replica.id))
    within(cluster, 1, lambda: one.replica._state.role == ROLE_CANDIDATE)
    stop(cluster, [leader, other], 2.5)
    within(cluster, 2.6, lambda: one.replica.is_leader)
    assert cluster.newest_term() == term + 1
