"""A worker reaches nothing but an HTTP proxy, and that reaches one port of one follower."""

from contextlib import suppress

import pytest

from grampus.errors import GrampusError
from tests.support.fakes.connect_proxy import connect_proxy
from tests.support.processes.lan import PORT, machines
from tests.support.processes.node import PATIENCE, until

pytestmark = [pytest.mark.raft, pytest.mark.timeout(300)]

WORKFLOW = """
import os, pathlib, subprocess, time
from grampus import Client, task, workflow

@task
def make(folder: str) -> bytes:
    from grampus.http_client.attempt_client import AttemptClient

    with open(f"{folder}/starts", "a") as file:
        file.write("x")
    while not pathlib.Path(folder, "go").exists():
        time.sleep(0.05)
    print("the API answers", AttemptClient().request("GET", "/api/v1/models").status_code)
    with Client() as client, client.kv.lock("far"):
        client.kv.put("color", "red")
    subprocess.run(
        'curl -fsS --cacert $GRAMPUS_CA -H "Authorization: Bearer $GRAMPUS_API_CREDENTIAL"'
        ' ${GRAMPUS_API%%,*}/api/v1/kv/color; echo " past $https_proxy"',
        shell=True,
    )
    return os.urandom(9_000_000)

@workflow
def far(folder: str):
    make(folder)
"""


def test_a_task_survives_the_leader_and_the_worker_returns_to_the_direct_way(tmp_path):
    with machines(tmp_path, workers="w") as ground, connect_proxy({}, ground.lan.host) as proxy:
        lan = ground.lan
        ground.grow()
        leader = ground.leader()
        entry, third = ground.others(leader)
        for server in "abc":
            lan.cut("w", server)
        public = lan.hosts[entry]
        proxy.targets[f"{public}:443"] = public, PORT + 1
        proxied = ["env", f"https_proxy=ann:open-sesame@{proxy.at}", "no_proxy="]
        ground.worker("w", "--join", f"{public}:442", prefix=proxied)
        ground.env["GRAMPUS_SERVER"] = f"https://{ground.address(entry)}"
        ground.env["GRAMPUS_TOKEN_FILE"] = str(ground.folder_of(entry) / "token")
        ground.env["GRAMPUS_CA"] = str(ground.folder_of(entry) / "tls/ca.pem")
        route = f"through the proxy {proxy.at}"
        assert f"connected {route}" in ground.cli("doctor").stdout

        (tmp_path / "far.py").write_text(WORKFLOW)
        done = ground.cli("run", "start", str(tmp_path / "far.py"), "-p", f"folder={tmp_path}")
        assert done.returncode == 0, done.stderr
        until((tmp_path / "starts").exists)
        ground.kill(leader)

        def connection():
            with suppress(GrampusError), ground.client(servers=entry) as client:
                return client.workers()[0].connection

        def is_passed_on():
            if ground.leader(among=entry + third) == entry:
                ground.cli("cluster", "transfer", third)
            return connection() == f"{route} and server {entry}"

        until(is_passed_on, 2 * PATIENCE, 0.2)
        (tmp_path / "go").touch()
        done = ground.cli("run", "wait", "last", timeout=2 * PATIENCE)
        assert done.returncode == 0, done.stdout + done.stderr
        log = ground.cli("run", "logs", "last", "make").stdout
        assert "the API answers 200" in log
        assert '"key":"color"' in log
        assert f"past ann:***********@{proxy.at}" in log
        assert (tmp_path / "starts").read_text() == "x"
        assert "moves in pieces" not in (tmp_path / "w.log").read_text()
        lan.mend()
        until(lambda: connection() == "direct", 2 * PATIENCE, 0.2)
