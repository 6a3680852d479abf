"""A cluster whose disks damage its ledgers."""

from contextlib import contextmanager
from unittest.mock import patch

import pytest

from grampus.storage.generation import Generation
from tests.simulation import cluster_ground
from tests.simulation.cluster_ground import roles, three
from tests.simulation.cluster_writer import within
from tests.simulation.test_cluster_health_cases import conditions, id_of, wait, writes
from tests.support.simulators.cluster.damage import (
    MODULE,
    DamagedCluster,
    run_seed,
    unlimited_repairs,
)
from tests.support.simulators.world.seed_runner import tell

pytestmark = pytest.mark.raft


@contextmanager
def repairing(folder):
    with (
        unlimited_repairs(),
        patch.object(cluster_ground, "SimCluster", DamagedCluster),
        three(folder) as cluster,
    ):
        cluster.restart_soon = lambda id: None
        yield cluster


def checked(cluster):
    return [x for x in cluster.running_servers() if x.ledger.database.has_checksums]


def falsify(server):
    server.machine.damaged = True
    server.ledger.database.execute("INSERT INTO meta (key, value) VALUES ('rot', 1)")


@pytest.mark.parametrize(
    "seed", [1, *(pytest.param(n, marks=pytest.mark.more_seeds) for n in range(2, 41))]
)
def test_no_answer_is_wrong_and_the_cluster_heals(seed):
    outcome = run_seed(seed)
    assert not outcome.error, tell(outcome, MODULE)


def test_a_damaged_server_that_alone_has_a_write_passes_it_on(tmp_path):
    with repairing(tmp_path) as cluster:
        within(cluster, 30.0, lambda: len(checked(cluster)) == 3 and cluster.is_quiet())
        leader, damaged, behind = roles(cluster)
        cluster.kill(id_of(behind))
        writes(cluster)
        confirmed = leader.replica.applied_index
        cluster.kill(id_of(leader))
        cluster.kill(id_of(damaged))
        cluster.harm_ledger(damaged.machine, "zero", at=0)
        for _ in range(2):  # It survives a power cut during the repair.
            cluster.kill(id_of(damaged), power=True)
            cluster.start_server(id_of(damaged))
            wait(cluster, 2.0)
            assert cluster.servers[id_of(damaged)].voter.last_index >= confirmed
        cluster.start_server(id_of(behind))
        within(cluster, 30.0, lambda: len(checked(cluster)) == 2 and cluster.leader())
        writes(cluster)
        wait(cluster, 25.0)
        assert all(each.ledger.applied_index > confirmed for each in checked(cluster))
        assert Generation.current(damaged.machine.folder).copy_mark.exists()
        assert (damaged.machine.folder / "damaged/ledger.db").exists()
        assert not (behind.machine.folder / "lending").exists()


def test_a_server_that_cannot_repair_itself_yet_is_listed_and_still_counts(tmp_path):
    with repairing(tmp_path) as cluster:
        within(cluster, 30.0, lambda: len(checked(cluster)) == 3 and cluster.is_quiet())
        _, damaged, down = roles(cluster)
        cluster.kill(id_of(down))
        with patch("grampus.consensus.raft.snapshots.free_bytes", return_value=0):
            cluster.harm_ledger(damaged.machine, "zero", at=0)
            wait(cluster, 10.0)
            writes(cluster)
            assert "serves no clients" in conditions(cluster)["server_down", damaged.name]
        within(cluster, 30.0, lambda: damaged in checked(cluster))


def test_a_copy_of_a_wrong_ledger_neither_outvotes_nor_blesses(tmp_path):
    with repairing(tmp_path) as cluster:
        wrong, copy, intact = roles(cluster)
        falsify(wrong)
        copy.machine.damaged = True
        for server in (intact, copy):
            cluster.kill(id_of(server))
        cluster.harm_ledger(copy.machine, "truncate", at=0)
        cluster.start_server(id_of(copy))
        within(cluster, 10.0, lambda: cluster.invariants.counts["ledger repaired"])
        cluster.start_server(id_of(intact))
        wait(cluster, 45.0)
        assert len(cluster.running_servers()) == 3
        assert [id_of(intact)] in wrong.ledger.auditor.differing()
