"""A real ordinary user's worker claims the level `full`, but only while that is true."""

import os
import shutil
import subprocess
import sysconfig
import tempfile
from contextlib import contextmanager
from pathlib import Path

import pytest

from grampus import Client
from tests.integration.workers.test_warden_ordinary_user import (
    NOBODY,
    ROOT,
    WITH_OWN_MOUNTS,
    interpreter,
)
from tests.support.ports import free_port
from tests.support.processes.node import Ground, Node, until
from tests.support.waiting import PATIENCE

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
def node_of_nobody(top, **variables):
    ground = Ground(top / "home", top / "data")
    os.chown(ground.tmp, NOBODY, NOBODY)
    ground.env |= {
        "HOME": str(ground.folder),
        "PATH": "/usr/bin:/bin",
        "PYTHONPATH": f"{ROOT / 'src'}:{sysconfig.get_path('purelib')}",
        "GRAMPUS_TEAM_PATHS": f"hr_*={top}/hr",
        **variables,
    }
    command = [interpreter(ground.folder), *ground.base_command[1:], "up", "--slots=2"]
    node = Node(ground, [*WITH_OWN_MOUNTS, *command, f"--listen=127.0.0.1:{free_port()}"])
    try:
        node.ready()
        with Client(node.url, token=(ground.data / "token").read_text().strip()) as client:
            ground.node = node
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


PATHS = """
workflow: etl_paths
tasks:
  cached: {shell: nproc, cache: true}
  early:
    after: [cached]
    shell: |
      test "$(tool)" = mine && test ! -e ~/tools/login && test ! -w ~/tools/bin || exit 1
      if command -v ssh > /dev/null; then ssh -TG git | grep -q "$HOME/.ssh/known" || exit 2; fi
      test "$(nproc)" = mine && ! touch "$(command -v nproc)" || exit 3
      install -D /bin/echo ~/.local/bin/nproc && test "$(env nproc own)" = own || exit 4
      echo up; until test -e TOP/mounted; do sleep 0.05; done
      ! touch TOP/disks/new/m
  late: {after: [early], shell: "cat TOP/disks/new/m && ! touch TOP/disks/new/m"}
"""


@pytest.mark.serving
def test_nothing_else_is_at_a_path_in_silence(top, monkeypatch):
    files = {
        "home/tools/bin/tool": "#!/bin/sh\ncat ~/tools/lib/text",
        "home/tools/lib/text": "mine",
        "home/.local/bin/nproc": "#!/bin/sh\necho mine",
        "home/tools/login": "",
        "home/.config/grampus/grampus.toml": '[team_paths]\nbackup_dir = "/nas"',
        "disks/new/rows.csv": "",
        "code/rows.csv": "x\n1\n",
        "code/fare.py": "def predict(x): return x",
    }
    for name, text in files.items():
        (top / name).parent.mkdir(parents=True, exist_ok=True)
        (top / name).write_text(text)
        (top / name).chmod(0o755)
    for name in (".local", ".local/bin/nproc"):
        os.chown(top / "home" / name, NOBODY, NOBODY)
    variables = {
        "PATH": f"{top}/home/tools/bin:{top}/home/.local/bin:/usr/bin:/bin:{top}/home",
        "GRAMPUS_TEAM_PATHS": f"*={top}/disks:ro",
        "XDG_CONFIG_HOME": f"{top}/home/.config",
    }
    with node_of_nobody(top, **variables) as (ground, client):

        def on_machine(script):
            enter = ["nsenter", "--mount", f"--target={ground.node.process.pid}"]
            subprocess.run([*enter, "sh", "-ec", script], check=True)

        if until(client.workers)[0].containment != "pid-namespace":
            pytest.skip("this machine has no user namespaces")
        on_machine(f"mount --bind {top}/disks {top}/disks; mount --make-shared {top}/disks")
        client.users.add("anna", "author", "etl_*")
        run = client.start(ground.write("paths.yaml", PATHS.replace("TOP", str(top)))).id
        until(lambda: list(client.logs(run, "early")) or client.run(run).final)
        on_machine(f"cd {top}/disks; mount -t tmpfs new new; install -m 666 /dev/null new/m")
        (top / "mounted").touch()
        assert client.wait(run, PATIENCE).state == "SUCCEEDED", client.tasks(run)
        assert "not cached" not in str(list(client.tasks(run)))
        until(lambda: f"Teams can't see {top}/home," in client.workers()[0].isolation_gap)
        until(lambda: "misplaced_setting" in str(client.health()))

        monkeypatch.chdir(top / "code")
        client.models.add("etl_fare", "fare:predict")
        ground.env |= {
            "GRAMPUS_SERVER": ground.node.url,
            "GRAMPUS_TOKEN": client.tokens.create("test", user="anna").token,
        }
        score = ("model", "score", "etl_fare", f"{top}/code/rows.csv", "--wait", "--out")
        done = ground.cli(*score, f"{top}/home/scored")
        assert done.returncode
        assert "has its own" in done.stdout + done.stderr
