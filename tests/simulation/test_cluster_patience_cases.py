"""Servers of a simulated cluster that wait longer for each other, as they do with many workers."""

import pytest

pytest.importorskip("grampus_raft", reason="the binding of Raft is not built")

from grampus.domain.cluster.pace import MAX_PATIENCE
from tests.simulation.cluster_ground import roles, three

pytestmark = pytest.mark.raft


def silence(cluster, servers, seconds):
    """Drops the Raft messages of these servers for some time."""
    with pytest.MonkeyPatch.context() as patch:
        for server in servers:
            patch.setattr(server.replica._ready_loop, "_send", lambda messages: None)
        cluster.world.run(cluster.world.time + seconds)
    cluster.world.run(cluster.world.time + 3.0)


@pytest.mark.parametrize("who", ["leader", "followers"])
@pytest.mark.parametrize(
    ("patience", "seconds", "stays"),
    [(1, 1.2, False), (MAX_PATIENCE, 1.2, True), (MAX_PATIENCE, 4.0, False)],
)
def test_a_patient_cluster_keeps_its_leader_through_a_short_silence(
    tmp_path, who, patience, seconds, stays
):
    with three(tmp_path) as cluster:
        leader, *followers = roles(cluster)
        for server in (leader, *followers):
            server.replica.set_patience(lambda: patience)
        term = cluster.newest_term()
        silence(cluster, [leader] if who == "leader" else followers, seconds)
        assert (cluster.newest_term() == term) == stays


def test_a_leader_that_misses_most_ticks_still_sends_heartbeats(tmp_path):
    """Its followers have no workers, and so no patience."""
    with three(tmp_path) as cluster:
        leader, *followers = roles(cluster)
        leader.replica.set_patience(lambda: 20)
        term, since = cluster.newest_term(), [f.replica._state.leader_since for f in followers]
        cluster.world.run(cluster.world.time + 10.0)
        assert cluster.newest_term() == term
        assert [each.replica._state.leader_since for each in followers] == since
