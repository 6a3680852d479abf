"""A cluster of the real 0.7 only skips 0.8 while it is stopped, and loses nothing by trying."""

import sys

import pytest

from tests.acceptance.cluster.test_upgrade import Upgraded, Writers
from tests.promises.releases import unpack_program
from tests.support.processes.node import COMMAND
from tests.support.waiting import until

pytestmark = [pytest.mark.raft, pytest.mark.peers]


def refusal(node):
    code, said = node.ended()
    assert code
    assert "Traceback" not in said
    return said


def test_a_rolling_upgrade_is_refused_and_a_killed_cluster_migrates(tmp_path):
    program = unpack_program("6ac7642", tmp_path)
    old = ["env", f"PYTHONPATH={program}", sys.executable, "-m", "grampus.cli.main"]
    cluster = Upgraded(tmp_path, "abcd")
    try:
        cluster.three(old)
        joining = "--join", cluster.address("a"), "--token-file", cluster.token()
        assert "runs Grampus 0.7" in refusal(cluster.begin("d", COMMAND, *joining))
        cluster.servers.pop("d").kill()
        assert "--migrate" in refusal(cluster.begin("c", COMMAND))
        assert "still runs on a, b" in refusal(cluster.begin("c", COMMAND, "--migrate"))
        cluster.begin("c", old).ready()
        cluster.settled(3)

        writers = Writers(cluster, 1)
        with writers.at_work():
            for names in ("a", "bc"):
                goal = writers.done["/w/0"] + 30
                until(lambda goal=goal: writers.done["/w/0"] >= goal)
                for name in names:
                    cluster.servers[name].kill()
        for node in [cluster.begin(name, COMMAND, "--migrate") for name in "abc"]:
            node.ready()
        with cluster.client(servers="a") as client:
            assert int(client.kv.get("/w/0").value) >= writers.done["/w/0"]
        cluster.settled(3)
        cluster.wait_for_version()
        until(lambda: cluster.equal("abc"))
        assert not any("Traceback" in each.said() for each in cluster.servers.values())
    finally:
        cluster.end()
