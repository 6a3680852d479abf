"""A long `apply` costs no session and no leader, and servers say why they hold an election."""

import asyncio
from unittest.mock import Mock

import pytest

pytest.importorskip("grampus_raft", reason="the binding of Raft is not built")

from grampus.consensus.membership import conditions
from grampus.consensus.raft import ready_loop
from tests.simulation.cluster_ground import puts, roles, three
from tests.simulation.test_cluster_session_cases import Holds

pytestmark = pytest.mark.raft


@pytest.fixture
def cluster(tmp_path):
    with three(tmp_path) as made:
        yield made


def wait(cluster, seconds):
    cluster.world.run(cluster.world.time + seconds)


def hand_over(cluster):
    leader, follower, _ = roles(cluster)
    leader.loop.start_task(leader.replica.transfer_leadership(follower.replica.id))
    wait(cluster, 1)


@pytest.mark.parametrize("computes", [True, False])
def test_a_long_apply_ends_no_session_and_is_a_hang_only_if_it_is_idle(cluster, computes):
    (session,), leader = Holds(cluster, ttl=5000)._held, cluster.leader()
    turns = leader.replica._ready_loop

    async def endless(*_):
        turns._state.ledger_disk.on_start(leader.loop.time())
        await asyncio.sleep(1000)

    turns.applier._on_thread, turns.applier._must_use_thread = endless, True
    turns._ledger_progress.has_advanced = lambda: computes
    puts(leader, 1)
    wait(cluster, 20)
    assert leader.replica.applied_index < leader.replica.commit_index
    assert not session._deadline.is_over
    assert bool(leader.replica.slow_disks) != computes


@pytest.mark.parametrize(
    ("fault", "causes"),
    [
        ("kill", ["votes: the process of server {} has ended"]),
        ("cut", ["votes: server {} has been silent for 0.", "leading: a majority hasn't answered"]),
        ("handover", ["votes: server {} is handing over", "leading: another one has begun"]),
    ],
)
def test_the_cause_of_an_election_is_logged(cluster, monkeypatch, fault, causes):
    monkeypatch.setattr(ready_loop, "log", log := Mock())
    leader, *followers = roles(cluster)
    name = leader.replica.members.find(leader.replica.id).name
    if fault == "kill":
        cluster.kill(leader.replica.id)
    elif fault == "cut":
        cluster.world.partition |= {frozenset((leader.name, each.name)) for each in followers}
    else:
        hand_over(cluster)
    wait(cluster, 3)
    text = "\n".join(call.args[0] % call.args[1:] for call in log.info.call_args_list)
    for cause in causes:
        assert cause.format(name) in text


def test_frequent_elections_are_a_condition_for_a_while(cluster, monkeypatch):
    def listed():
        return [each.kind for each in cluster.leader().conditions.as_leader()]

    for _ in range(conditions.FREQUENT_ELECTIONS):
        assert listed() == []
        hand_over(cluster)
    assert listed() == ["frequent_elections"]
    monkeypatch.setattr("grampus.consensus.membership.condition_source.ELECTIONS_WINDOW_S", 3)
    assert listed() == []
