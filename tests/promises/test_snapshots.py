"""The snapshot of a single node restores to `grampus up` without Rust, or to a cluster."""

import json
import sys
from pathlib import Path

import pytest

from tests.promises.releases import NEWEST
from tests.promises.safeguards import check_drafts_and_dates
from tests.promises.test_folders import check_all, prepare, unpack, with_marks
from tests.support.processes.cluster import site
from tests.support.processes.node import Ground
from tests.support.waiting import PATIENCE, until

RELEASES = sorted(file.parent.name for file in Path(__file__).parent.glob("*/snapshot.tar.xz"))
WITHOUT_RUST = Path(__file__).parents[1] / "acceptance/without_rust.py"


def without_rust(folder):
    ground = Ground(folder)
    ground.write("grampus_raft.py", "raise ModuleNotFoundError(name='grampus_raft')")
    ground.base_command = [sys.executable, str(WITHOUT_RUST), str(folder)]
    ground.env["GRAMPUS_WORKBENCH"] = "0"
    return ground


def restore(ground, file, *options):
    done = ground.cli("cluster", "restore", str(file), "--yes", *options)
    assert done.returncode == 0, done.stderr
    return done.stderr


def list_runs(ground, token):
    file = ground.write("token", token)
    file.chmod(0o600)
    return ground.cli("run", "list", "--token-file", str(file))


@pytest.mark.rotates("release")
@pytest.mark.parametrize("release", with_marks(RELEASES))
def test_a_released_snapshot_restores_with_everything_and_can_be_backed_up_again(release, tmp_path):
    unpack(release, "snapshot", tmp_path)
    ground = without_rust(tmp_path / "first")
    if (tmp_path / "index").exists():
        (tmp_path / "index").rename(ground.folder / "index")
    prepare(ground)
    assert f"Start it: grampus up --data {ground.data}\n" in restore(
        ground, tmp_path / "backup.tar"
    )
    with ground.up(), ground.client() as client:
        assert not any(token.state == "valid" for token in client.tokens.list())
        client.release_held(None)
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
        client.release_held(None)
        assert client.wait(client.submit("ship", {"order": 3}).id, 60).state == "SUCCEEDED"
    assert (
        "has a ledger" in ground.cli("cluster", "restore", f"{tmp_path}/again.tar", "--yes").stderr
    )


@pytest.mark.rotates("archive")
@pytest.mark.parametrize("archive", ["node", "cluster"])
def test_a_released_automatic_backup_restores(archive, tmp_path):
    unpack(NEWEST, archive, tmp_path)
    backup = max(tmp_path.glob("*/backups/**/auto-*"))
    ground = without_rust(tmp_path / "restored")
    (tmp_path / "index").rename(ground.folder / "index")
    prepare(ground)
    restore(ground, backup)
    with ground.up(), ground.client() as client:
        client.trust_clock()
        client.release_held(None)
        check_drafts_and_dates(client, ground)


@pytest.mark.raft
def test_a_single_node_restores_to_a_cluster_and_back(tmp_path):
    unpack(NEWEST, "snapshot", tmp_path)
    with site(tmp_path / "cluster", "a") as cluster:
        prepare(cluster)
        options = ("--data", str(cluster.folder_of("a")), "--listen", cluster.address("a"))
        restore(cluster, tmp_path / "backup.tar", "--name", "a", "--no-hold", *options)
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


def test_held_work_and_users_wait_for_a_decision_and_a_snapshot_is_recorded(tmp_path):
    ground, gate = without_rust(tmp_path / "first"), tmp_path / "gate"
    shell = f"until [ -e {gate} ]; do sleep 0.1; done"
    ground.write("w.yaml", f"workflow: w\noverlap: allow\ntasks:\n  a:\n    shell: '{shell}'\n")
    with ground.up(), ground.client() as client:
        assert ground.cli("workflow", "apply", f"{tmp_path}/first/w.yaml").returncode == 0
        done, wanted = client.submit("w").id, client.submit("w").id
        client.set_snapshot_age(0.001)
        until(lambda: "no snapshot was taken" in client.cluster().advice[-1])
        tokens = {}
        for name in ("anna", "leaver"):
            ground.cli("user", "add", name, "--role", "viewer", "--no-login", "--yes")
            tokens[name] = ground.cli("token", "create", "ci", "--user", name).stdout.strip()
        client.save_snapshot(tmp_path / "backup.tar")
        until(lambda: client.expiry().last_snapshot)
        assert "doesn't use TLS" in ground.cli("cluster", "renew-ca").stderr
        gate.touch()

    ground = without_rust(tmp_path / "second")
    printed = ground.cli(
        "cluster", "restore", f"{tmp_path}/backup.tar", "--hold", "--yes", "-o", "json"
    )
    runs, users = (json.loads(printed.stdout)["may_run_twice"][key] for key in ("runs", "users"))
    assert users == [{"name": name, "access": "viewer for *; token ci"} for name in tokens]
    assert [run["id"] for run in runs] == [done, wanted]
    with ground.up(), ground.client() as client:
        assert "held after a restore" in ground.cli("run", "explain", wanted).stdout
        assert "isn't held" in ground.cli("cluster", "held", "cancel", wanted, "typo").stderr
        assert [each.id for each in client.cancel_held([done])] == [done]
        for name in tokens:
            assert f"grampus cluster held release {name}" in list_runs(ground, tokens[name]).stderr
        assert "user disable leaver" in ground.cli("cluster", "held", "cancel", "leaver").stderr
        assert ground.cli("user", "disable", "leaver").returncode == 0
        assert "viewer for *; token ci" in ground.cli("cluster", "held").stdout
        assert "released 2," in ground.cli("cluster", "held", "release", "--all").stderr
        assert wanted in list_runs(ground, tokens["anna"]).stdout
        assert "is disabled" in list_runs(ground, tokens["leaver"]).stderr
        states = [client.wait(run, PATIENCE).state for run in (done, wanted)]
        assert states == ["CANCELLED", "SUCCEEDED"]
        assert "may run twice" in ground.cli("run", "show", wanted).stdout
