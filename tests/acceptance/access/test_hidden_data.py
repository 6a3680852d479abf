"""A node with users hides its token and its ledger from the code that it runs."""

import pytest

from tests.support.processes.node import Ground, until

FLOW = """
import os
from pathlib import Path
from grampus import Client, task, workflow

def look():
    top = Path(os.environ["GRAMPUS_STATE"]).parent
    patterns = ("data/token*", "data/ledger/*", "data/log/*", "state/nodes/*")
    with Client() as client:
        return [any(any(top.glob(each)) for each in patterns), client.me().kind]

@task
def large():
    return "x" * 200_000

@task
def plain(text):
    assert len(text) == 200_000
    return look()

@task(reuse=True)
def reused():
    return look()

@workflow
def looking():
    plain(large())
    reused()
"""


def test_the_first_user_hides_the_data_unless_the_setting_is_off(tmp_path):
    ground = Ground(tmp_path)
    ground.write(".grampusignore", "data\nstate")  # The node's folders lie beside the code.

    def look(client):
        run = client.start(ground.write("looking.py", FLOW)).id
        assert client.wait(run).state == "SUCCEEDED", ground.cli("run", "logs", run).stdout
        assert client.result(run, "plain") == client.result(run, "reused")
        return client.result(run, "plain")

    def doctor(node):
        return ground.cli("doctor", "--listen", f"127.0.0.1:{node.port}").stdout

    with ground.up(slots=1) as node, ground.client() as client:
        if until(client.workers)[0].containment != "pid-namespace":
            pytest.skip("this machine has no namespaces")
        assert look(client) == [True, "node"]
        client.users.add("anna", "author", "etl_*")
        client.set_isolation("off")
        assert look(client) == [False, "task"]
        assert "can become an admin" in doctor(node)
    ground.env["GRAMPUS_HIDE_DATA"] = "false"
    with ground.up(slots=1) as node, ground.client() as client:
        assert look(client) == [True, "task"]
