"""Secrets of real clusters: first ones on two servers at once, a lone node that becomes a cluster
with TLS, a leader that joined later, and a cluster that was restored."""

from __future__ import annotations

import json
import subprocess
from collections.abc import Callable
from concurrent.futures import ThreadPoolExecutor
from functools import partial
from pathlib import Path

import pytest

from grampus.config import load_config
from grampus.sdk.client import Client
from tests.acceptance.network.test_tls import Place, cluster
from tests.support.processes.cluster import Site, site
from tests.support.processes.node import Ground, until

pytestmark = [pytest.mark.raft, pytest.mark.timeout(300)]
TOKEN = "t0ken-of-the-crm"
#: Prints a part of the secret, which is not a secret by itself, so that it is not masked.
WORKFLOW = """\
workflow: crm
tasks: {use: {shell: 'printf "%s" "$TOKEN" | cut -c 1-5', env: {TOKEN: "{{ secrets.crm }}"}}}
"""


def test_the_first_secrets_on_two_servers_at_once_have_one_key(tmp_path: Path) -> None:
    with site(tmp_path) as ground:
        ground.grow()
        names = ground.others(ground.leader())

        def put(server: str) -> bool:
            with ground.client(servers=server) as client:
                return client.secrets.put(f"from_{server}", TOKEN)

        with ThreadPoolExecutor(2) as pool:
            assert list(pool.map(put, names)) == [True, True]
        _snapshot(ground, tmp_path / "backup")
        assert len((tmp_path / "backup.key").read_text().splitlines()) == 3, "a heading and a key"
        for server in "abc":
            with ground.client(servers=server) as client:
                found = {each.name: each.locked for each in client.secrets.list()}
            assert found == {f"from_{name}": False for name in names}
        _restore(ground, tmp_path / "backup")


def _snapshot(ground: Site, file: Path) -> None:
    with ground.client() as client:
        assert any("Back up the key" in text for text in client.cluster().advice)
        client.save_snapshot(file)
        assert not any("Back up the key" in text for text in client.cluster().advice)


def _restore(ground: Site, file: Path) -> None:
    """Restores the backup without its key, and unlocks the secrets while the cluster runs."""
    key = file.with_name("backup.key").rename(file.with_name("elsewhere"))
    for name in "abc":
        ground.kill(name)
    address, data = ground.address("a"), ground.folder / "restored"
    options = ["--data", str(data), "--name", "a", "--listen", address]
    done = ground.cli("cluster", "restore", str(file), *options, "--yes")
    assert (done.returncode, "are locked" in done.stderr) == (0, True), done.stderr
    ground.launch("a", folder=data).ready()
    flags = {"server": f"http://{address}", "token_file": str(data / "token")}
    with Client(config=load_config(flags, environ=ground.env), timeout=10) as client:
        assert all(each.locked for each in client.secrets.list())
        client.secrets.unlock(key.read_text())
        assert not any(each.locked for each in client.secrets.list())


def test_secrets_of_a_lone_node_work_in_its_cluster_without_its_first_server(
    tmp_path: Path,
) -> None:
    ground = Ground(tmp_path, data=tmp_path / "s1")
    (tmp_path / "crm.yaml").write_text(WORKFLOW)
    with ground.up():
        with ground.client() as client:
            client.secrets.put("crm", TOKEN)
        _use(ground.cli, tmp_path)
    with cluster(ground) as place:
        place.server("s1", "--init")
        place.ready("s1")
        for name in ("s2", "s3"):
            token = str(place.token("server"))
            place.server(name, "--join", place.address("s1"), "--token-file", token)
        place.ready("s2", "s3")
        until(lambda: place.members("s2", "role", "voter") == ["s1", "s2", "s3"])
        token = str(place.token("worker"))
        place.start("worker", "w1", "--join", place.address("s2"), "--token-file", token)
        place.ready("w1")
        place.kill("s1")
        until(lambda: set(place.members("s2", "state", "leads")) & {"s2", "s3"})
        _use(partial(place.ask, server="s3"), tmp_path)
        assert _is_nowhere(place)


def _use(ask: Callable[..., subprocess.CompletedProcess[str]], folder: Path) -> None:
    """Runs a task that has a secret."""
    done = ask("run", "start", str(folder / "crm.yaml"), "--trial", "--wait", "-o", "json")
    assert done.returncode == 0, done.stderr
    logs = ask("run", "logs", json.loads(done.stdout)["id"])
    assert "t0ken" in logs.stdout, logs.stderr


def _is_nowhere(place: Place) -> bool:
    """Returns True if the secret is in no file of any process."""
    files = [path for path in place.ground.folder.rglob("*") if path.is_file()]
    assert len(files) > 50
    return not [path for path in files if TOKEN.encode() in path.read_bytes()]
