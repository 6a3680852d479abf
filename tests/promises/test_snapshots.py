"""The snapshot of a single node restores to `grampus up` without Rust, or to a cluster."""

import pytest

from tests.acceptance.cluster import site
from tests.acceptance.node import Ground
from tests.promises.test_folders import NEWEST, check_all, prepare, unpack, with_marks


def without_rust(folder):
    ground = Ground(folder)
    ground.write("grampus_raft.py", "raise ModuleNotFoundError(name='grampus_raft')")
    ground.env |= {"PYTHONPATH": f"{folder}:{ground.env['PYTHONPATH']}", "GRAMPUS_WORKBENCH": "0"}
    return ground


def restore(ground, file, *options):
    done = ground.cli("cluster", "restore", str(file), "--yes", *options)
    assert done.returncode == 0, done.stderr
    return done.stderr


@pytest.mark.parametrize("release", with_marks(["ce5ea6d", NEWEST]))
def test_a_released_snapshot_restores_with_everything_and_can_be_backed_up_again(release, tmp_path):
    unpack(release, "snapshot", tmp_path)
    ground = without_rust(tmp_path / "first")
    prepare(ground)
    assert f"Start it: grampus up --data {ground.data}\n" in restore(
        ground, tmp_path / "backup.tar"
    )
    with ground.up(), ground.client() as client:
        check_all(release, client, ground, is_restored=True)
        runs, before = {run.id for run in client.runs()}, client.cluster().history
        client.save_snapshot(tmp_path / "again.tar")

    # Released versions print this form of the command. The worker gets the name of the old one.
    ground = without_rust(tmp_path / "second")
    prepare(ground)
    restore(ground, tmp_path / "again.tar", "--name", "n", "--listen", "127.0.0.1:8470")
    with ground.up(), ground.client() as client:
        assert runs <= {run.id for run in client.runs()}
        assert client.cluster().history != before
        assert client.wait(client.submit("ship", {"order": 3}).id, 60).state == "SUCCEEDED"
    assert (
        "has a ledger" in ground.cli("cluster", "restore", f"{tmp_path}/again.tar", "--yes").stderr
    )


@pytest.mark.raft
def test_a_single_node_restores_to_a_cluster_and_back(tmp_path):
    unpack(NEWEST, "snapshot", tmp_path)
    with site(tmp_path / "cluster", "a") as cluster:
        prepare(cluster)
        options = ("--data", str(cluster.folder_of("a")), "--listen", cluster.address("a"))
        restore(cluster, tmp_path / "backup.tar", "--name", "a", *options)
        cluster.launch("a").ready()
        cluster.worker("w")
        with cluster.client() as client:
            run = client.wait(client.submit("ship", {"order": 3}).id, 60)
            assert run.state == "SUCCEEDED"
            client.save_snapshot(tmp_path / "cluster.tar")
    ground = without_rust(tmp_path / "node")
    prepare(ground)
    restore(ground, tmp_path / "cluster.tar")
    with ground.up(), ground.client() as client:
        assert client.result(run.id, "send") == {"order": "3"}
