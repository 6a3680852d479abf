"""No planned step drops the last copy of a file, and a file that is lost anyway is reported."""

import os
import shutil
import urllib.error
import urllib.request

import pytest

from tests.support.processes.cluster import site
from tests.support.processes.node import Ground, until

pytestmark = pytest.mark.raft


def get(ground, name, path):
    token = (ground.folder_of(name) / "token").read_text().strip()
    request = urllib.request.Request(
        f"http://{ground.address(name)}{path}", headers={"Authorization": f"Bearer {token}"}
    )
    try:
        with urllib.request.urlopen(request, timeout=30) as response:
            return response.status, response.read().decode()
    except urllib.error.HTTPError as error:
        with error:
            return error.code, error.read().decode()


def test_the_last_copy_is_given_up_only_on_request_and_can_be_brought_back(tmp_path):
    with site(tmp_path, "abc") as ground:
        ground.grow()
        (tmp_path / "sales").mkdir()
        (tmp_path / "sales" / "rows").write_bytes(content := os.urandom(100_000))
        assert ground.cli("dataset", "put", "sales", str(tmp_path / "sales")).returncode == 0
        with ground.client() as client:
            until(lambda: client.cluster().can_lose == 1)
        ground.servers["c"].stop()
        until(lambda: ground.leader("ab"))
        # Now only the stopped server has the dataset, and the others don't know it yet.
        for name in "ab":
            for file in (ground.folder_of(name) / "blobs").glob("??/*"):
                file.unlink()

        for command in ("replace", "remove"):
            refused = ground.cli("cluster", command, "c", "--yes")
            assert refused.returncode == 4, refused.stderr
            assert "(dataset sales)" in refused.stderr
            assert "--accept-loss" in refused.stderr
        ground.launch("b").ready()
        with ground.client(servers="ab") as client:
            until(
                lambda: ("few_copies", "error") in [(x.kind, x.severity) for x in client.health()]
            )
            assert not any(each.complete for each in client.cluster().members)
            assert client.check_files().lost.count == 0
        assert get(ground, "b", "/readyz?for=voting")[0] == 503

        done = ground.cli("cluster", "replace", "c", "--yes", "--accept-loss")
        assert done.returncode == 0, done.stderr
        _, said = ground.launch("c").ended()
        assert "keep the old data folder" in said
        assert "empty" not in said
        old = ground.folder_of("c").rename(tmp_path / "old")
        ground.join("c").ready()
        with ground.client() as client:
            until(lambda: "files_lost" in [each.kind for each in client.health()])
            until(lambda: client.cluster().can_lose == 1)
        until(lambda: get(ground, "c", "/readyz?for=voting")[0] == 200)
        assert "grampus_lost_files 0.0" not in get(ground, "c", "/metrics")[1]
        checked = ground.cli("cluster", "check")
        assert (checked.returncode, "(dataset sales)" in checked.stderr) == (1, True)
        saved = ground.cli("cluster", "snapshot", str(tmp_path / "snapshot.tar"))
        assert (saved.returncode, "was written, but it lacks" in saved.stderr) == (4, True)
        assert (tmp_path / "snapshot.tar").exists()

        shutil.copytree(old / "blobs", ground.folder_of("a") / "blobs", dirs_exist_ok=True)
        assert ground.cli("cluster", "check").returncode == 0
        removed = ground.cli("cluster", "remove", "a", "--yes")
        assert removed.returncode == 0, removed.stderr
        assert "empty" not in ground.servers["a"].ended()[1]
        assert ground.cli("dataset", "get", "sales", str(tmp_path / "got")).returncode == 0
        assert (tmp_path / "got" / "rows").read_bytes() == content


def test_a_single_node_reports_a_lost_file_until_it_is_back(tmp_path):
    ground = Ground(tmp_path)
    with ground.up(), ground.client() as client:
        (tmp_path / "sales").mkdir()
        rows = ground.write("sales/rows", os.urandom(100_000).hex())
        assert ground.cli("dataset", "put", "sales", str(rows.parent)).returncode == 0
        file = next(tmp_path.glob("**/blobs/??/*"))
        away = file.rename(tmp_path / "away")
        for lost in (1, 0):
            assert client.check_files().lost.count == client.cluster().lost_files == lost
            until(lambda n=lost: [each.kind for each in client.health()].count("files_lost") == n)
            if lost:
                away.rename(file)
