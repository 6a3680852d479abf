"""The files beside a notebook on three servers and a worker, when parts of them fail.

The failures happen one after the other in one cluster, and each leaves it whole."""

from __future__ import annotations

import json
import os
import signal
import uuid
from concurrent.futures import ThreadPoolExecutor
from contextlib import closing, suppress

import httpx
import pytest
import websocket

from grampus.domain.note_sync import Edit
from grampus.errors import GrampusError, Unauthorized
from grampus.http_client.attempt_client import AttemptClient
from grampus.sdk.operations.note_sync import NoteSync
from grampus.tasks.notebook.working_copy.journal import Journal
from grampus.tasks.notebook.working_copy.places import person_copy
from grampus.tasks.notebook.working_copy.state import Update
from grampus.tasks.notebook.working_copy.task_copy import task_copy
from tests.support.processes.cluster import site
from tests.support.processes.node import until
from tests.support.processes.workbench_ground import Page

pytest.importorskip("grampus_raft")
pytestmark = [pytest.mark.raft, pytest.mark.workbench, pytest.mark.timeout(400)]

NOTES_LIMIT = 4 << 20
PATIENCE = 90


class Bench:
    """A person at one interpreter, whose note is in the folder `p`."""

    def __init__(self, cluster, client):
        self.cluster, self.client = cluster, client
        client.interpreters.start_workbench()
        self.headers = client.service("grampus.workbench").headers()
        self.copy = cluster.folder_of("w") / "worker/working-copies/people/user"
        self.start()

    def start(self):
        self.id = str(uuid.uuid4())
        self.client.interpreters.start(self.id, note="p/n.ipynb")

    def connect(self, open_):
        """Tries the gateway of each server until the interpreter answers, as pages do."""

        def attempt():
            for name, node in self.cluster.servers.items():
                port = self.cluster.ports[name] + 2
                if node.process.poll() is None:
                    with suppress(websocket.WebSocketException, OSError):
                        return open_(f"ws://127.0.0.1:{port}/workbench/api/kernels/{self.id}")
            return None

        return closing(until(attempt, PATIENCE, 0.2))

    def page(self):
        return self.connect(lambda url: Page(url, self.headers))

    def run(self, cell):
        with self.page() as page:
            return page.run(cell)

    def status_socket(self):
        options = {"header": self.headers, "timeout": PATIENCE}
        return self.connect(lambda url: websocket.create_connection(f"{url}/status", **options))

    def wait_for_status(self, holds):
        with self.status_socket() as socket:
            return next_status(socket, holds)

    def receive(self):
        """Returns when the disk has the notes. A cell only waits a second for a slow server, and
        then the status says so until the answer has come."""
        self.wait_for_status(lambda status: not status["unsaved_since"])
        self.run("")
        self.wait_for_status(lambda status: not status["unsaved_since"])

    def texts(self, start):
        """Returns the contents of the notes in `p` whose names begin like this, sorted by name."""
        with suppress(GrampusError):
            paths = [each.path for each in self.client.notes.list("p")]
            found = sorted(path for path in paths if path.startswith(f"p/{start}"))
            return [self.client.notes.get(path).content.decode() for path in found]
        return []

    def wait_for(self, start, *texts):
        until(lambda: self.texts(start) == list(texts), PATIENCE, 0.1)

    def kill_interpreter(self):
        for pid, line in self.cluster.processes().items():
            if f"grampus.workbench.interpreter {self.id}" in line:
                os.kill(pid, signal.SIGKILL)
        until(lambda: all(each.id != self.id for each in self.client.interpreters.list()), PATIENCE)

    def attempt_store(self):
        """Returns the notes as the attempt of the interpreter reaches them."""
        file = self.cluster.folder / "variables.json"  # A cell's output would be masked.
        self.run(f"import json, os; open('{file}', 'w').write(json.dumps(dict(os.environ)))")
        servers = ",".join(f"http://{self.cluster.address(name)}" for name in "abc")
        return AttemptClient(json.loads(file.read_text()) | {"GRAMPUS_API": servers}, waits=False)


def next_status(socket, holds):
    while not holds(status := json.loads(socket.recv())["files"]):
        continue
    return status


def two_writers_of_one_file_lose_nothing(bench):
    notes = bench.client.notes
    notes.put("p/both.txt", "0")
    with person_copy(bench.cluster.folder / "other", "bob", notes.sync) as elsewhere:
        elsewhere.include("p/n.ipynb")
        elsewhere.pull()
        bench.receive()
        bench.run("file = open('both.txt', 'w'); file.write('of the cell')")
        elsewhere.local("p/both.txt").write_text("of bob")
        elsewhere.push()
    bench.receive()
    assert bench.run("file.close(); print(open('both.txt').read())") == "of bob\n"
    bench.wait_for("both", "of the cell", "of bob")
    assert bench.wait_for_status(lambda s: s["conflicts"])["conflicts"][0]["path"] == "p/both.txt"

    notes.put("p/read.txt", "0")
    bench.receive()
    bench.run("text = open('read.txt').read()")
    typed = notes.put("p/read.txt", "typed", replace=True)
    bench.receive()
    bench.run("open('read.txt', 'w').write(text + '1')")
    (replaced,) = bench.wait_for_status(lambda s: s["replaced"])["replaced"]
    assert (replaced["version"], bench.texts("read")) == (typed.version, ["01"])
    assert notes.get("p/read.txt", typed.version).content == b"typed"


def the_kernel_follows_its_note(bench):
    bench.client.notes.move("p", "moved")
    bench.receive()
    assert bench.run("import os; os.path.basename(os.getcwd())") == "'moved'"
    bench.client.notes.move("moved", "p")
    bench.client.notes.put("p/n.ipynb", '{"nbformat": 4}')
    bench.receive()
    bench.client.notes.move("p/n.ipynb", "p/sub/n.ipynb")
    url = f"http://127.0.0.1:{bench.cluster.ports['a'] + 2}/workbench/api/kernels/{bench.id}"
    httpx.post(f"{url}/restart", headers=bench.headers, timeout=PATIENCE).raise_for_status()
    assert bench.run("import os; folder = os.getcwd(); os.chdir('..'); folder[-6:]") == "'/p/sub'"
    assert bench.run("__session__").endswith("/p/sub/n.ipynb'")


def files_that_the_notes_have_no_room_for_are_listed(bench):
    bench.run(f"open('large', 'wb').write(b'x' * {NOTES_LIMIT}); open('small', 'w').write('1')")
    status = bench.wait_for_status(lambda s: any("notes_limit" in k["reason"] for k in s["kept"]))
    assert (status["worker"], status["kept_count"], bench.texts("small")) == ("w", 1, ["1"])
    with bench.page() as page:

        def is_reported():
            page.run("")  # Each cell is followed by a scan.
            return [each.only_here for each in bench.client.interpreters.copies()] == [1]

        until(is_reported, PATIENCE, 0.5)
        page.run("import os; os.remove('large')")


def without_a_majority_cells_run_and_a_task_waits(bench):
    cluster = bench.cluster
    with (
        closing(bench.attempt_store()) as transport,
        task_copy(cluster.folder / "other", "w", "p/n.ipynb", NoteSync(transport)) as task,
        bench.page() as page,
        bench.status_socket() as socket,
        ThreadPoolExecutor() as pool,
    ):
        (task.folder / "alone-task").write_text("task")
        try:
            for name in "bc":
                cluster.hold(name)
            sending = pool.submit(task.send)
            assert page.run("open('alone-cell', 'w').write('cell'); helpers.x") == "41"
            next_status(socket, lambda s: s["unsaved_since"] and s["kept_count"] == 1)
            assert not sending.done()
        finally:
            for name in "bc":
                cluster.go_on(name)
        assert sending.result(PATIENCE).saved == ["p/alone-task"]
        next_status(socket, lambda s: not s["unsaved_since"] and not s["kept_count"])
    assert bench.texts("alone") == ["cell", "task"]


def nothing_is_lost_when_other_processes_are_killed(bench):
    cluster = bench.cluster
    victims = [
        *cluster.gateways(),
        *(pid for pid, line in cluster.processes().items() if "grampus.workbench.server" in line),
    ]
    bench.run("file = open('killed', 'w'); file.write('1')")
    for pid in victims:
        os.kill(pid, signal.SIGKILL)
    cluster.kill("w")
    cluster.kill("a")
    cluster.worker("w")
    bench.run("file.close()")
    bench.wait_for("killed", "1")
    cluster.launch("a").ready(PATIENCE)
    cluster.settled(3)


def the_next_interpreter_sends_the_rest_and_the_old_credential_nothing(bench):
    with closing(bench.attempt_store()) as transport:
        bench.run(
            "import os; os.mkdir('rest')\n"
            "file = open('rest/open', 'w'); file.write('1'); file.flush()\n"
            "for n in range(450): open(f'rest/{n}', 'w').write('same')"
        )
        until(lambda: any(each.path == "p/rest" for each in bench.client.notes.list("p")), PATIENCE)
        bench.kill_interpreter()
        with pytest.raises(Unauthorized):
            NoteSync(transport).change([Edit("p/late", "folder")], author="user")
    bench.start()
    until(lambda: len(list(bench.client.notes.list("p/rest"))) == 451, PATIENCE, 0.2)
    assert {each.version for each in bench.client.notes.list("p/rest")} == {1}


def a_machine_that_comes_back_replaces_no_note(bench):
    for name in ("emptied", "missing", "unsent"):
        bench.client.notes.put(f"p/back-{name}.txt", name)
    bench.receive()
    bench.run("file = open('back-unsent.txt', 'a'); file.write(' more'); file.flush()")
    bench.kill_interpreter()
    (bench.copy / "files/p/back-emptied.txt").write_text("")
    (bench.copy / "files/p/back-missing.txt").unlink()
    with closing(Journal(bench.copy / "sync")) as journal, journal.locked():
        journal.record(Update(boot="the boot before the power cut"))
    bench.start()
    bench.receive()
    assert bench.run("print(open('back-emptied.txt').read())") == "emptied\n"
    bench.wait_for("back", "emptied", "missing", "unsent more", "unsent")


def test_no_failure_loses_a_file(tmp_path):
    with site(tmp_path) as cluster:
        cluster.env["GRAMPUS_NOTES_LIMIT"] = f"{NOTES_LIMIT >> 20}MiB"
        cluster.found("a")
        cluster.worker("w")
        with cluster.client(30) as client:
            client.notes.put("p/helpers.py", "x = 41")
            # The interpreter begins when `a` is the only server.
            bench = Bench(cluster, client)
            for node in [cluster.join(name) for name in "bc"]:
                node.ready(PATIENCE)
            cluster.settled(3)
            bench.receive()
            assert bench.run("import helpers; helpers.x + 1") == "42"
            two_writers_of_one_file_lose_nothing(bench)
            files_that_the_notes_have_no_room_for_are_listed(bench)
            without_a_majority_cells_run_and_a_task_waits(bench)
            nothing_is_lost_when_other_processes_are_killed(bench)
            the_kernel_follows_its_note(bench)
            the_next_interpreter_sends_the_rest_and_the_old_credential_nothing(bench)
            a_machine_that_comes_back_replaces_no_note(bench)
