"""A real ordinary user's worker claims the level `full`, but only while that is true."""

import os
import shutil
import sysconfig
import tempfile
from contextlib import contextmanager
from pathlib import Path

import pytest

from grampus import Client
from tests.acceptance.node import Ground, Node, until
from tests.integration.test_warden_ordinary_user import NOBODY, ROOT, WITH_OWN_MOUNTS, interpreter
from tests.ports import free_port
from tests.waiting import PATIENCE

pytestmark = pytest.mark.skipif(os.geteuid() != 0, reason="only root can become another user")


@pytest.fixture
def top():
    """It is outside /tmp, which would be hidden as a whole."""
    folder = Path(tempfile.mkdtemp(prefix="grampus-test-", dir="/var/lib"))
    folder.chmod(0o755)
    for name in ("home", "data"):
        (folder / name).mkdir()
        os.chown(folder / name, NOBODY, NOBODY)
    yield folder
    shutil.rmtree(folder)


@contextmanager
def node_of_nobody(top):
    ground = Ground(top / "home", top / "data")
    os.chown(ground.tmp, NOBODY, NOBODY)
    ground.env |= {
        "HOME": str(ground.folder),
        "PATH": "/usr/bin:/bin",
        "PYTHONPATH": f"{ROOT / 'src'}:{sysconfig.get_path('purelib')}",
        "GRAMPUS_TEAM_PATHS": f"hr_*={top}/hr",
    }
    command = [interpreter(ground.folder), *ground.base_command[1:], "up", "--slots=2"]
    node = Node(ground, [*WITH_OWN_MOUNTS, *command, f"--listen=127.0.0.1:{free_port()}"])
    try:
        node.ready()
        with Client(node.url, token=(ground.data / "token").read_text().strip()) as client:
            yield ground, client
        node.stop()
    finally:
        node.kill()
        ground.kill_all()


def test_required_work_waits_until_nothing_is_exposed(top):
    with node_of_nobody(top) as (ground, client):

        def start(name, script):
            text = f"workflow: {name}\ntasks: {{t: {{shell: '{script}'}}}}"
            return client.start(ground.write(f"{name}.yaml", text)).id

        def gap():
            return until(lambda: [each for each in client.workers() if each.isolation])[
                0
            ].isolation_gap

        if until(client.workers)[0].containment != "pid-namespace":
            pytest.skip("this machine has no user namespaces")
        assert f"{top}/hr once it exists" in gap()
        assert "can become an admin" in client.users.add("anna", "author", "etl_*").notices[-1]
        early = start("etl_early", "echo up; sleep 600")
        until(lambda: list(client.logs(early, "t")))
        client.set_isolation("required")
        late = start("etl_late", f"! cat {top}/data/token && ! cat {top}/hr/m")

        (top / "hr").mkdir()
        (top / "hr/m").touch()
        until(lambda: f"{early} began before {top}/hr was closed" in gap())
        until(lambda: "isolation is required" in str(client.explain(late)))

        client.cancel(early)
        assert client.wait(late, PATIENCE).state == "SUCCEEDED"
        assert (client.workers()[0].isolation, gap()) == ("full", "")
        assert not client.users.list().warnings
