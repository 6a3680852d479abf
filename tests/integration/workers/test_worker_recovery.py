"""Attempts of nodes that are killed: they continue and never run twice.

The tests kill the processes of `grampus up` and start them again in the same folder.
"""

from __future__ import annotations

import json
import os
import shutil
import signal
import socket
import subprocess
import sys
from collections.abc import Iterator
from contextlib import suppress
from pathlib import Path
from typing import Any

import pytest

from grampus.sdk.client import Client
from grampus.worker.process.process_tree import find_marked
from tests.support.waiting import until

#: Records its start in `diary`, waits for the file `go`, records its end and writes a result.
TASK = """
echo "start $GRAMPUS_ATTEMPT" >> {folder}/diary
echo before
while [ ! -e {folder}/go ]; do sleep 0.02; done
echo after
echo "end $GRAMPUS_ATTEMPT" >> {folder}/diary
echo answer=42 > $GRAMPUS_OUTPUT
"""


class Site:
    """A folder, the node in it, and the diary of its tasks."""

    def __init__(self, folder: Path) -> None:
        self.folder = folder
        self.data = folder / "data"
        self.env = {k: v for k, v in os.environ.items() if not k.startswith("GRAMPUS_")} | {
            "XDG_STATE_HOME": str(folder / "state"),
            "XDG_CONFIG_HOME": str(folder / "etc"),
        }
        self._node: subprocess.Popen[str] | None = None
        self._clients: list[Client] = []
        self._log = (folder / "node.log").open("a")

    @property
    def node(self) -> subprocess.Popen[str]:
        assert self._node is not None
        return self._node

    def up(self, *options: str) -> Client:
        """Starts the node and waits until it is ready."""
        self._node = subprocess.Popen(
            [sys.executable, "-m", "grampus.cli.main", "up", "--data", str(self.data),
             "--listen", "127.0.0.1:0", "--slots", "2", "--name", "n1", *options],
            env=self.env, stdout=subprocess.PIPE, stderr=self._log, text=True,
        )  # fmt: skip
        assert self.node.stdout is not None
        line = self.node.stdout.readline()
        assert line.startswith("ready "), (self.folder / "node.log").read_text()
        token = (self.data / "token").read_text().strip()
        self._clients.append(Client(line.split()[1], token=token))
        return self._clients[-1]

    def kill(self) -> None:
        """Sends SIGKILL to the node, but not to its warden."""
        self.node.kill()
        self.node.wait()
        assert self.node.stdout is not None
        self.node.stdout.close()
        self._node = None

    def end(self, number: int = signal.SIGTERM) -> None:
        self.node.send_signal(number)
        assert self.node.wait(20) == 0, (self.folder / "node.log").read_text()
        assert self.node.stdout is not None
        self.node.stdout.close()
        self._node = None

    @property
    def instance(self) -> str:
        return (self.data / "worker" / "warden.lock").read_text().partition(" ")[0]

    def warden(self) -> int:
        """Returns the PID of the warden, which is the parent of the shims."""
        for entry in Path("/proc").iterdir():
            if entry.name.isdigit():
                try:
                    argv = (entry / "cmdline").read_bytes().split(b"\0")
                    parent = int((entry / "stat").read_text().rpartition(")")[2].split()[1])
                    mine = (Path(f"/proc/{parent}") / "cmdline").read_bytes().split(b"\0")
                except OSError:
                    continue
                # Shims have the same command line as the warden from which they were forked.
                if str(self.data / "worker").encode() in argv and argv != mine:
                    return int(entry.name)
        raise AssertionError("there is no warden")

    def diary(self) -> list[str]:
        try:
            return (self.folder / "diary").read_text().splitlines()
        except FileNotFoundError:
            return []

    def go(self) -> None:
        (self.folder / "go").touch()

    def start(self, client: Client) -> str:
        text = json.dumps(TASK.format(folder=self.folder))
        file = self.folder / "flow.yaml"
        file.write_text(f"workflow: flow\ntasks:\n  work: {{shell: {text}}}\n")
        client.apply(file)
        run = client.start("flow")
        until(lambda: self.diary())
        return run.id

    def close(self) -> None:
        if self._node is not None:
            self.end()
        elif (self.data / "worker" / "warden.lock").exists() and find_marked(self.instance):
            os.kill(self.warden(), signal.SIGTERM)
        for client in self._clients:
            client.close()
        self._log.close()


@pytest.fixture
def site(tmp_path: Path) -> Iterator[Site]:
    made = Site(tmp_path)
    yield made
    made.close()


def attempts(client: Client, run: str) -> list[Any]:
    [task] = client.tasks(run)
    return list(task.attempts)


def lines(client: Client, run: str) -> list[str]:
    return "".join(piece.text for piece in client.logs(run)).splitlines()


def succeeded(client: Client, run: str) -> None:
    assert client.wait(run, 20).state == "SUCCEEDED"
    assert client.result(run, "work") == {"answer": "42"}
    # The log of an earlier attempt may or may not have survived the death of its warden.
    last = attempts(client, run)[-1].attempt
    pieces = [piece for piece in client.logs(run) if piece.attempt == last]
    assert "".join(piece.text for piece in pieces).splitlines() == ["before", "after"]


def test_an_attempt_outlives_its_node_repeatedly_and_runs_once(site: Site) -> None:
    client = site.up()
    run = site.start(client)
    instance = site.instance
    for _ in range(2):
        site.kill()
        client = site.up()
        assert site.instance == instance
    # Its log so far can be read.
    until(lambda: lines(client, run) == ["before"])
    [attempt] = attempts(client, run)
    assert attempt.state == "RUNNING"
    site.go()
    succeeded(client, run)
    assert site.diary() == ["start 1", "end 1"]
    # New attempts start in the same session.
    assert client.wait(client.start("flow").id, 20).state == "SUCCEEDED"
    assert site.instance == instance


def test_the_result_of_an_attempt_that_ended_without_a_node_is_kept(site: Site) -> None:
    run = site.start(site.up())
    site.kill()
    site.go()
    until(lambda: "end 1" in site.diary())
    until(lambda: not find_marked(site.instance))
    succeeded(site.up(), run)
    assert site.diary() == ["start 1", "end 1"]


def test_the_next_node_executes_an_acknowledged_cancel(site: Site) -> None:
    client = site.up()
    run = site.start(client)
    client.cancel(run)
    site.kill()
    client = site.up()
    assert client.wait(run, 20).state == "CANCELLED"
    [attempt] = attempts(client, run)
    assert attempt.state == "CANCELLED"
    assert find_marked(site.instance) == []
    assert site.diary() == ["start 1"]


@pytest.mark.parametrize("node_too", [True, False])
def test_attempts_of_a_dead_warden_are_lost_and_run_again(site: Site, node_too: bool) -> None:
    client = site.up()
    run = site.start(client)
    instance, warden = site.instance, site.warden()
    if node_too:
        site.kill()
    os.kill(warden, signal.SIGKILL)
    if node_too:
        client = site.up()
    until(lambda: "start 2" in site.diary())
    assert find_marked(instance) == []
    assert site.instance != instance
    site.go()
    succeeded(client, run)
    first, second = attempts(client, run)
    assert (first.state, second.state) == ("LOST", "SUCCEEDED")
    assert site.diary() == ["start 1", "start 2", "end 2"]


def test_sigusr1_leaves_attempts_to_the_next_start_but_not_to_a_copy(
    site: Site,
) -> None:
    client = site.up()
    run = site.start(client)
    instance = site.instance
    site.end(signal.SIGUSR1)
    assert len(find_marked(instance)) >= 1
    copy = site.folder / "copy"
    shutil.copytree(site.data, copy, ignore=shutil.ignore_patterns("*.sock"))
    command = [sys.executable, "-m", "grampus.cli.main", "up", "--data", str(copy)]
    refused = subprocess.run(
        [*command, "--listen", "127.0.0.1:0"],
        env=site.env, capture_output=True, text=True, timeout=20,
    )  # fmt: skip
    assert refused.returncode == 4
    assert "is a copy" in refused.stderr
    # New numbers of slots and kinds of containment take effect only when the attempts are over.
    client = site.up("--slots", "3", "--containment", "subreaper")
    assert [worker.slots for worker in client.workers()] == [2]
    assert site.instance == instance
    site.go()
    succeeded(client, run)
    assert site.diary() == ["start 1", "end 1"]
    site.kill()
    client = site.up("--slots", "3", "--containment", "subreaper")
    found = [(w.slots, w.containment) for w in client.workers() if w.state == "LIVE"]
    assert found == [(3, "subreaper")]
    assert site.instance != instance
    # Without attempts new options take effect immediately, even if the warden is still running.
    site.kill()
    client = site.up("--slots", "3")
    assert [w.containment for w in client.workers() if w.state == "LIVE"] == ["subreaper"]
    site.kill()
    client = site.up("--slots", "3", "--containment", "pid-namespace")
    assert [w.containment for w in client.workers() if w.state == "LIVE"] == ["pid-namespace"]


def test_a_python_attempt_is_taken_over_with_its_bundle_and_its_result(site: Site) -> None:
    (site.folder / "flow.py").write_text(
        "import pathlib, time\n"
        "from grampus import task, workflow\n"
        "@task\n"
        "def work(folder: str) -> dict:\n"
        "    with open(folder + '/diary', 'a') as diary:\n"
        "        diary.write('start\\n')\n"
        "    print('before', flush=True)\n"
        "    while not pathlib.Path(folder + '/go').exists():\n"
        "        time.sleep(0.02)\n"
        "    print('after')\n"
        "    return {'big': 'x' * 100_000}\n"
        "@workflow\n"
        "def flow(folder: str):\n"
        "    work(folder)\n"
    )
    client = site.up()
    client.apply(site.folder / "flow.py")
    run = client.start("flow", {"folder": str(site.folder)}).id
    until(lambda: site.diary())
    site.kill()
    client = site.up()
    site.go()
    assert client.wait(run, 20).state == "SUCCEEDED"
    assert client.result(run, "work") == {"big": "x" * 100_000}
    assert lines(client, run) == ["before", "after"]
    assert site.diary() == ["start"]
    # Copies of bundles do not accumulate on a node that always takes over attempts.
    copies = site.data / "worker" / "copies"
    until(lambda: not list(copies.iterdir()))


def test_a_service_goes_on_while_its_node_is_killed_or_detached(site: Site) -> None:
    client = site.up("--detach")
    file = site.folder / "pages.yaml"
    serve = f"echo $PORT >> {site.folder}/diary; exec python3 -m http.server $PORT -b 127.0.0.1"
    file.write_text(f"service: pages\nshell: {json.dumps(serve)}\nhealth: {{every: 1s}}\n")
    client.apply(file)
    client.service("pages").wait(30)
    [port] = site.diary()
    task = site.folder / "short.yaml"
    task.write_text("workflow: short\ntasks:\n  only: {shell: echo}\n")
    for leave, options in ((site.kill, ["--detach"]), (site.end, [])):
        leave()
        socket.create_connection(("127.0.0.1", int(port)), 10).close()
        client = site.up(*options)
        client.service("pages").wait(30)
        assert client.start(task, wait=True).state == "SUCCEEDED"
    assert site.diary() == [port]
    # The service keeps its working directory, but not the folders of the start in between.
    until(lambda: len(os.listdir(site.data / "worker/copies")) == 2)
    assert os.path.isdir(os.readlink(f"/proc/{_servers(site)[0]}/cwd"))
    # The new process checks it: when its program ends, another one starts.
    os.kill(_servers(site)[0], signal.SIGKILL)
    until(lambda: len(site.diary()) == 2)
    client.service("pages").delete()
    until(lambda: not _servers(site))


def _servers(site: Site) -> list[int]:
    """Returns the processes of the service."""
    found = []
    for pid in find_marked(site.instance):
        with suppress(OSError):  # It has just ended.
            if b"http.server" in Path(f"/proc/{pid}/cmdline").read_bytes():
                found.append(pid)
    return found
