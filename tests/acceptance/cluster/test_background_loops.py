"""Real servers and a worker start their background loops, and each loop completes a turn.

`tests/witnesses/table.txt` lists the loops. Their pauses are short here, see `hurried.py`.
"""

import os
import sys
from contextlib import suppress
from pathlib import Path

import httpx
import psutil
import pytest

from grampus.errors import NoQuorum
from tests.acceptance.cluster.test_cluster_from_secret import Peers
from tests.support.fakes.receivers import receiving
from tests.support.ports import free_port
from tests.support.processes.node import Node
from tests.support.waiting import PATIENCE, until
from tests.witnesses import table

pytestmark = [pytest.mark.raft, pytest.mark.timeout(400)]

HURRIED = [sys.executable, str(Path(__file__).parent.with_name("hurried.py"))]
WORK = """
workflow: talk
tasks: {talk: {shell: echo hello, group: batch}}
---
workflow: child
params: {port: {type: int}}
tasks:
  serve: {shell: "python3 -u -m http.server {{ params.port }} --bind 127.0.0.1", group: batch}
---
workflow: parent
params: {port: {type: int}}
tasks:
  child: {workflow: {name: child, params: {port: "{{ params.port }}"}}}
---
service: files
shell: exec python3 -m http.server $PORT --bind 127.0.0.1
group: batch
strip_path: true
"""


class Hurried(Peers):
    def program(self, name):
        return HURRIED

    def leader(self):
        with self.client(PATIENCE) as client:
            return until(lambda: client.cluster().leader)

    def start_worker(self):
        command = [
            *HURRIED, "worker", "start", "--data", str(self.folder_of("w")), "--name", "w",
            "--join", self.address("b"), "--group", "batch",
            "--secret-file", f"{self.folder}/groups/batch", "--ready-file", f"{self.folder}/ready",
        ]  # fmt: skip
        self.workers["w"] = Node(self, command, log="w.log")
        self.workers["w"].ready(pattern="ready w\n")


@pytest.fixture
def site(tmp_path):
    made = Hurried(tmp_path)
    yield made
    made.end()


def grampus(site, *arguments):
    done = site.cli(*arguments, timeout=PATIENCE)
    assert done.returncode == 0, done.stderr


def with_quorum(request):
    """Tracing slows the servers down, so on a busy machine they can miss each other for a while."""

    def attempt():
        with suppress(NoQuorum):
            return [request()]

    return until(attempt)[0]


def add_broken_container_engine(site):
    """A worker keeps checking an engine that is installed, but doesn't work."""
    (site.folder / "bin").mkdir()
    for program in ("podman", "bwrap"):
        site.write(f"bin/{program}", "#!/bin/sh\nexit 1\n").chmod(0o755)
    site.env["PATH"] = f"{site.folder}/bin:{site.env['PATH']}"


def add_bucket(site, client):
    (site.folder / "bucket").mkdir()
    for name in site.servers:
        (site.folder_of(name) / "bucket.toml").touch(0o600)
        site.write(f"{name}/bucket.toml", f'shared_folder = "{site.folder}/bucket"\n')
    client.set_storage(f"file://{site.folder}/bucket")


def use_features(site, client):
    """Many loops sleep until they have something to do."""
    client.apply(site.write("work.yaml", WORK))
    client.delete(client.wait(client.submit("talk"), PATIENCE).id)

    port = free_port()
    parent = client.submit("parent", {"port": port})
    (child,) = until(lambda: list(client.runs("child")))
    until(lambda: client.task(child, "serve").state == "RUNNING")
    until(lambda: list(client.logs(child, "serve")))
    ports = f"{site.env['GRAMPUS_SERVER']}/api/v1/runs/{child.id}/tasks/serve/ports"

    files = client.service("files")
    files.wait(timeout=PATIENCE)
    with_quorum(lambda: client.put_hook("paid"))
    with_quorum(lambda: client.users.add("ann", "admin"))
    token = with_quorum(lambda: client.tokens.create("test", user="ann")).token
    personal = {"Authorization": f"Bearer {token}"}
    with httpx.Client(verify=False, timeout=PATIENCE) as http:
        until(lambda: http.post(client.hook_url("paid"), json={}).status_code == 401)
        until(lambda: http.post(ports, json={"port": port}, headers=personal).is_success)
        until(lambda: http.get(files.url, headers=personal).is_success)
    return parent


def test_every_loop_of_a_cluster_completes_a_turn(site, request):
    loops = {name for name in table.read()[request.node.nodeid] if not table.is_command(name)}

    def unseen(*among):
        seen = Path(os.environ["WITNESSED"]).read_text().splitlines()
        return [name for name in loops - set(seen) if not among or name.endswith(among)]

    site.env["HURRIED_LOOPS"] = " ".join(loops)
    add_broken_container_engine(site)
    site.assemble()
    site.wait_for_version()
    site.start_worker()
    site.env |= site.variables()
    with site.client(PATIENCE) as client, receiving() as webhook:
        client.connections.put("team", webhook.url, kind="webhook", workflows="*")
        with_quorum(lambda: client.alerts.add("succeeded", to="team"))
        add_bucket(site, client)
        parent = use_features(site, client)
        until(lambda: webhook.received)
        client.cancel(parent.id)
        client.wait(parent, PATIENCE)

    # These loops come round when what they supervise has ended.
    for pid in (*site.gateways(), site.workers["w"].warden()):
        psutil.Process(pid).kill()
    until(lambda: not unseen("Supervisor.run"))
    grampus(site, "cluster", "transfer", site.others(site.leader())[0])
    old_token = (site.folder_of("b") / "token").read_text()
    grampus(site, "token", "renew-node", "--yes")
    until(lambda: (site.folder_of("b") / "token").read_text() != old_token)

    until(lambda: not unseen())
    for node in (*site.workers.values(), *site.servers.values()):
        node.stop()
