"""Tests `grampus service` and `Client().service` with a real API and ledger. A thread plays the
worker."""

from __future__ import annotations

import json
import re
import threading
import time
import webbrowser
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path
from typing import Any

import pytest

from grampus.api.backend import GatewayStatus
from grampus.domain.cluster.lease import KEEP
from grampus.domain.workflow import Endpoint, Param, Shell, Task, Workflow
from grampus.errors import NotFound, UsageError
from grampus.http_client.author import author
from grampus.ids import run_id_of_key
from grampus.ledger.commands import Refusal
from grampus.ledger.runs.commands import ApplyWorkflow2, SubmitRun, pack_definition
from grampus.ledger.runs.queries.queries import RunQueries
from grampus.ledger.services.queries.services import read_service
from grampus.protocol import ServiceTraffic, VersionTraffic
from grampus.sdk.client import Client
from tests.integration.cli_node import Call, Node, caller, found
from tests.integration.service_ground import Crew

#: A definition whose program contains this word ends at once.
BROKEN = "broken"


class Worker:
    """Runs the replicas of `pages` until the `with` block ends."""

    def __init__(self, node: Node) -> None:
        self._node, self._crew = node, Crew()
        self._crew.begun([node.command(command) for command in self._crew.begin()])
        self._numbers: dict[str, int] = {}
        self._stop = threading.Event()

    def _round(self) -> None:
        view: Any = self._node.ask(self._node.reads.query(read_service, "pages"))
        for member in view.members if view else ():
            if member.state == "STARTING" and not member.worker:
                self._start(member)
            elif member.state == "STOPPING" and member.run in self._numbers:
                written = len(self._node.logs.get((member.run, "main", 1, "stderr"), b""))
                self._node.command(self._crew.end(self._numbers.pop(member.run), stderr=written))

    def _start(self, member: Any) -> None:
        answer: Any = self._node.command(self._crew.start(member.run, member.attempt + 1))
        if isinstance(answer, Refusal):
            return  # It is not due yet, or not needed any more.
        (n,) = answer
        self._numbers[member.run] = n
        version: Any = self._node.ask(
            self._node.reads.query(RunQueries.workflow, "pages", member.version)
        )
        if BROKEN in version.definition.tasks[0].action.command:
            self._node.command(self._crew.end(n))
        else:
            self._node.command(self._crew.health(n))
            self._node.logs[member.run, "main", 1, "stdout"] = b"it serves\n"

    def _work(self) -> None:
        while not self._stop.wait(0.02):
            self._round()

    @contextmanager
    def working(self) -> Iterator[None]:
        thread = threading.Thread(target=self._work)
        thread.start()
        try:
            yield
        finally:
            self._stop.set()
            thread.join(10)


@pytest.fixture
def node(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> Iterator[Node]:
    for name in ("SSH_CONNECTION", "DISPLAY", "WAYLAND_DISPLAY", "BROWSER"):
        monkeypatch.delenv(name, raising=False)
    with found(tmp_path, monkeypatch) as node, Worker(node).working():
        node.gateway = GatewayStatus(9002)
        yield node


@pytest.fixture
def grampus(node: Node, capsys: pytest.CaptureFixture[str]) -> Call:
    return caller(capsys)


@pytest.fixture
def client(node: Node) -> Iterator[Client]:
    with Client() as client:
        yield client


def write(folder: Path, text: str) -> str:
    (folder / "pages.yaml").write_text(f"service: pages\n{text}\n")
    return str(folder / "pages.yaml")


def test_an_update_is_followed_to_its_end(grampus: Call, tmp_path: Path) -> None:
    code, out, err = grampus(
        "service", "apply", write(tmp_path, "replicas: 2\nshell: one"), "--wait"
    )
    assert (code, out) == (0, "pages 1\n")
    first, *_, last = err.splitlines()
    assert first == "service pages revision 1 starts, 2 replicas"
    assert last.startswith(
        "pages revision 1 is ready: 2 replicas at http://127.0.0.1:9002/services/pages/"
    )

    code, out, err = grampus("service", "apply", write(tmp_path, "shell: two"), "--wait")
    assert (code, out) == (0, "pages 2\n")
    assert err.startswith("service pages revision 2 is being updated (revision 1 before)\n")
    assert "pages revision 2 is ready: 2 replicas" in err
    head, row = grampus("service", "list")[1].splitlines()
    assert head.split() == ["NAME", "REVISION", "READY", "WANTED", "WHERE", "RESTARTS", "NOTE"]
    assert row.split() == ["pages", "2", "2", "2", "w1", "0"]
    assert "unchanged (revision 2)" in grampus("service", "apply", write(tmp_path, "shell: two"))[2]


def test_an_update_that_stands_still_ends_the_command_with_its_reason(
    grampus: Call, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr("grampus.sdk.services.FAILING_MS", 0)
    grampus("service", "apply", write(tmp_path, "shell: one"), "--wait")
    code, _, err = grampus("service", "apply", write(tmp_path, f"shell: {BROKEN}"), "--wait")
    assert code == 1
    assert "the update of pages has stalled: revision 2: 0 of 1 ready: " in err
    assert "it ended: it broke" in err
    assert "revision 1 is still serving; to return to it: grampus service rollback pages" in err
    assert grampus("service", "rollback", "pages", "--wait")[0] == 0
    assert "FAILED on w1" in grampus("service", "story", "pages")[1]


def test_a_service_without_a_worker_names_the_command_that_says_why(
    grampus: Call, tmp_path: Path
) -> None:
    # The worker of these tests runs no other service than `pages`.
    (tmp_path / "lone.yaml").write_text("service: lone\nshell: serve")
    _, _, err = grampus(
        "service", "apply", str(tmp_path / "lone.yaml"), "--wait", "--timeout", "300ms"
    )
    hint = "waits for a worker; why: grampus service explain lone"
    assert hint in err
    assert hint in grampus("service", "list")[1]
    assert hint not in grampus("service", "explain", "lone")[1]


def test_updates_of_several_services_are_followed_together(
    grampus: Call, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr("grampus.sdk.services.FAILING_MS", 0)
    # No worker starts `other`, which the file has first.
    (tmp_path / "two.yaml").write_text(
        f"service: other\nshell: one\n---\nservice: pages\nshell: {BROKEN}\n"
    )
    code, _, err = grampus(
        "service", "apply", str(tmp_path / "two.yaml"), "--wait", "--timeout", "3s"
    )
    assert code == 1
    assert err.index("the update of pages has stalled") < err.index("other is not ready after 3 s")


def test_an_update_in_steps_is_followed_and_controlled(
    node: Node, grampus: Call, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr("grampus.cli.service.traffic.REPORT_INTERVAL_S", 0.1)
    update = "update: {steps: [5, 25, 100], each: 1m, least: 200}"
    grampus("service", "apply", write(tmp_path, f"shell: one\n{update}"), "--wait")
    one = VersionTraffic("pages", 1, 4_000, latency={20: 4_000})
    two = VersionTraffic("pages", 2, 60, failed=3, latency={20: 57})
    node.traffic = ServiceTraffic(300_000, [one, two], [one, two])
    file = write(tmp_path, f"shell: two\n{update}")
    code, _, err = grampus("service", "apply", file, "--wait", "--timeout", "2s")
    assert code == 130
    assert "pages: revision 2 gets 5 % of requests: 5.0 % errors, live 0.0 %\n" in err
    assert "revision 2 gets 5 % of requests; the update continues" in err

    shown = grampus("service", "show", "pages")[1]
    assert "replicas  1 of 1 ready, and 1 of revision 2\n" in shown
    *_, live, following = (line.split() for line in shown.splitlines())
    assert live == "1 95 % 4000 0 (0.0 %) 0 3.2 ms 3.2 ms 0".split()
    assert following == "2 5 % 60 3 (5.0 %) 0 3.2 ms 3.2 ms 0".split()
    waits = "step 1 of 3 ends after 1m and 200 requests (revision 2 has received 60), at the latest"
    assert waits in grampus("service", "explain", "pages")[1]
    node.traffic = None  # there is no leader
    assert "requests" not in grampus("service", "show", "pages", "-o", "yaml")[1]
    assert "VERSION  SHARE" not in grampus("service", "show", "pages")[1]

    said = grampus("service", "update", "pages", "pause")[2]
    assert said == "the update of pages is paused: revision 2 gets 5 % of requests\n"
    assert "grampus service rollout pages resume" in grampus("service", "explain", "pages")[1]
    assert grampus("service", "update", "pages", "resume")[0] == 0
    said = grampus("service", "update", "pages", "reject", "--reason", "it is odd")[2]
    assert said == "pages revision 2 is rejected; revision 1 is serving\n"
    assert "revision 2 was rejected: it is odd" in grampus("service", "list")[1]
    assert (
        f"revision 2 rejected by {author()}: it is odd" in grampus("service", "story", "pages")[1]
    )
    code, _, err = grampus("service", "update", "pages", "pause")
    assert (code, err) == (4, "error: pages is not being updated\n")
    # What was rejected before is not a failure of a change that has nothing to do with it.
    assert grampus("service", "scale", "pages", "2", "--wait")[0] == 0
    said = grampus("service", "apply", file)[2]
    assert said == "service pages revision 2 was rejected, and is tried again\n"
    assert grampus("service", "update", "pages", "finish")[0] == 0
    assert grampus("service", "restart", "pages", "--wait")[0] == 0
    assert grampus("service", "list")[1].splitlines()[1].split()[:4] == ["pages", "2", "2", "2"]


def test_explain_shows_the_traceback_of_a_rejected_version(
    node: Node, grampus: Call, client: Client, tmp_path: Path
) -> None:
    update = "update: {steps: [5, 100], each: 1m}"
    grampus("service", "apply", write(tmp_path, f"shell: one\n{update}"), "--wait")
    grampus("service", "apply", write(tmp_path, f"shell: two\n{update}"))
    while client.service("pages").info().ready < 2:  # one of each version
        time.sleep(0.02)
    newest = next(client.runs("pages")).id
    node.logs[newest, "main", 1, "stderr"] = b"Traceback (most recent call last):\nKeyError: 1\n"
    grampus("service", "update", "pages", "reject")
    out = grampus("service", "explain", "pages")[1]
    assert out.endswith("\n  Traceback (most recent call last):\n  KeyError: 1\n")
    assert f"grampus run logs {newest}\n" in out


def test_a_service_is_scaled_stopped_restarted_and_deleted(grampus: Call, tmp_path: Path) -> None:
    grampus("service", "apply", write(tmp_path, "shell: one"))
    code, out, err = grampus("service", "scale", "pages", "3", "--wait")
    assert (code, out, err.splitlines()[0]) == (0, "", "pages has 3 replicas")
    assert err.splitlines()[-1].startswith("pages revision 1 is ready: 3 replicas")
    assert "grampus service restart pages" in grampus("service", "stop", "pages")[2]
    assert "stopped" in grampus("service", "list")[1]
    assert grampus("service", "restart", "pages", "--wait")[0] == 0
    assert grampus("service", "delete", "pages", "--yes")[0] == 0
    assert "there are no services yet" in grampus("service", "list")[2]
    code, _, err = grampus("service", "show", "pages")
    list_hint = "  to list them: grampus service list\n"
    assert (code, err) == (6, "error: there is no service pages\n" + list_hint)


def test_commands_that_change_a_service_print_it_as_json(
    grampus: Call, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr("grampus.sdk.services.FAILING_MS", 0)
    grampus("service", "apply", write(tmp_path, "shell: one"), "--wait")

    def changed(*words: str) -> Any:
        code, out, _ = grampus("service", *words, "-o", "json")
        return code, json.loads(out)

    assert changed("scale", "pages", "2", "--wait")[1]["ready"] == 2
    assert changed("stop", "pages")[1]["stopped"]
    assert not changed("restart", "pages", "--wait")[1]["stopped"]
    grampus("service", "apply", write(tmp_path, f"shell: {BROKEN}"))
    assert changed("rollback", "pages")[1]["version"] == 3
    # Also if the update fails.
    assert "retry" in grampus("service", "apply", write(tmp_path, f"shell: {BROKEN}"))[2]
    assert changed("update", "pages", "retry")[1]["version"] == 4
    code, found = changed("restart", "pages", "--wait")
    assert (code, found["failing"]) == (1, True)


def test_a_service_is_shown_with_its_replicas_and_as_a_file(grampus: Call, tmp_path: Path) -> None:
    grampus("service", "apply", write(tmp_path, "replicas: 2\nshell: one"), "--wait")
    out = grampus("service", "show", "pages")[1]
    assert "address   http://127.0.0.1:9002/services/pages/\n" in out
    assert "replicas  2 of 2 ready\n" in out
    assert out.count("READY") == 2
    (tmp_path / "again.yaml").write_text(grampus("service", "show", "pages", "-o", "yaml")[1])
    assert "unchanged" in grampus("service", "apply", str(tmp_path / "again.yaml"))[2]
    shown = json.loads(grampus("service", "show", "pages", "-o", "json")[1])
    assert (shown["ready"], len(shown["members"])) == (2, 2)
    assert "2 of 2 replicas are ready" in grampus("service", "explain", "pages")[1]


def test_the_logs_of_all_replicas_have_their_names(grampus: Call, tmp_path: Path) -> None:
    grampus("service", "apply", write(tmp_path, "replicas: 2\nshell: one"), "--wait")
    runs = [
        m["run"]
        for m in json.loads(grampus("service", "show", "pages", "-o", "json")[1])["members"]
    ]
    lines = grampus("service", "logs", "pages")[1].splitlines()
    assert sorted(lines) == sorted(f"{run[:4]} | it serves" for run in runs)
    for options in ((), ("--tail", "1")):
        selected = grampus("service", "logs", "pages", "--grep", "serves", "--timestamps", *options)
        for line in selected[1].splitlines():
            assert re.fullmatch(r"\w{4} \| [-0-9]{10}T[:0-9]{8}Z it serves", line)
        assert len(selected[1].splitlines()) == 2
    code, out, err = grampus("service", "logs", "pages", "--grep", "fails")
    assert (code, out, err) == (0, "", "no line contains fails yet\n")


def test_logs_of_a_service_that_may_be_on_a_silent_server_are_not_complete(
    node: Node, grampus: Call, tmp_path: Path
) -> None:
    grampus("service", "apply", write(tmp_path, "shell: one"), "--wait")
    node.silent = ["s3"]
    for options in ((), ("--tail", "1"), ("-o", "json")):
        code, _, err = grampus("service", "logs", "pages", *options)
        assert (code, "server s3 does not respond" in err or "not respond: s3" in err) == (3, True)


def test_a_service_is_opened_with_a_code(
    grampus: Call, tmp_path: Path, monkeypatch: pytest.MonkeyPatch, node: Node
) -> None:
    grampus("service", "apply", write(tmp_path, "shell: one"))
    out = grampus("service", "open", "pages", "--no-browser")[1]
    start = "http://127.0.0.1:9002/login?code=pages~"
    assert out.startswith(start)
    assert out.endswith("&next=/services/pages/\n")
    opened: list[str] = []
    monkeypatch.setenv("DISPLAY", ":0")
    monkeypatch.setattr(webbrowser, "open", lambda url: opened.append(url) or True)
    code, out, err = grampus("service", "open", "pages")
    assert (code, out) == (0, "")
    assert "code=" not in err
    assert opened[0].startswith(start)
    node.gateway = GatewayStatus(9002, problem="port 9002 is in use")
    code, _, err = grampus("service", "open", "pages", "--no-browser")
    assert (code, "port 9002 is in use" in err) == (3, True)


def test_draining_the_only_worker_says_that_its_replicas_stay(
    grampus: Call, tmp_path: Path
) -> None:
    grampus("service", "apply", write(tmp_path, "shell: one"), "--wait")
    assert "no other worker can replace them" in grampus("worker", "drain", "w1")[2]


def test_a_drained_worker_keeps_its_interpreters_until_they_are_ended(
    node: Node, grampus: Call, client: Client
) -> None:
    endpoint = Endpoint(ready_within=None, unhealthy_for=None, restart="never")
    task = Task("main", Shell("kernel"), slots=0, lease=KEEP, endpoint=endpoint)
    flow = Workflow("grampus.interpreter", (task,), (Param("id", required=True),))
    id = "7d0f0d5e-0000-4000-8000-000000000001"
    run = run_id_of_key(id)
    packed = pack_definition(flow.content())
    node.command(ApplyWorkflow2(1, flow.name, 3, packed))
    params = json.dumps({"id": id, "kernel": "python3", "note": ""}).encode()
    node.command(SubmitRun(1, run, flow.name, 1, params, "", 0, 1))
    crew = Crew()
    crew.begun([node.command(command) for command in crew.begin()])
    (n,) = node.command(crew.start(run))  # type: ignore[misc]
    node.command(crew.health(n))

    assert client.workers()[0].endpoints == 1
    err = grampus("worker", "drain", "w1")[2]
    assert f"kernel {id} stays, with its variables" in err
    assert client.run(run).state == "RUNNING"
    assert f"kernel {id} is ended" in grampus("worker", "drain", "w1", "--end-interpreters")[2]
    assert client.run(run).state == "CANCELLING"


def test_one_file_may_have_both_and_each_command_applies_them(
    grampus: Call, tmp_path: Path
) -> None:
    (tmp_path / "both.yaml").write_text(
        "workflow: flow\ntasks: {a: {shell: 'true'}}\n---\nservice: pages\nshell: one\n"
    )
    assert grampus("workflow", "apply", str(tmp_path / "both.yaml"))[1] == "flow 1\npages 1\n"
    assert grampus("service", "apply", str(tmp_path / "both.yaml"))[1] == "flow 1\npages 1\n"
    assert (
        "service pages is valid" in grampus("workflow", "validate", str(tmp_path / "both.yaml"))[1]
    )
    assert grampus("run", "start", str(tmp_path / "both.yaml"))[2].startswith("flow is unchanged")
    assert "pages is a service: see" in grampus("workflow", "show", "pages")[2]
    code, _, err = grampus("run", "start", write(tmp_path, "shell: one"))
    assert (code, "pages is a service: to start it, grampus service apply" in err) == (2, True)
    assert "pages is a service" in grampus("run", "start", "pages")[2]


def test_a_workflow_cannot_have_the_name_of_a_service(grampus: Call, tmp_path: Path) -> None:
    grampus("service", "apply", write(tmp_path, "shell: one"))
    (tmp_path / "flow.yaml").write_text("workflow: pages\ntasks: {a: {shell: 'true'}}\n")
    code, _, err = grampus("service", "apply", str(tmp_path / "flow.yaml"))
    assert code == 4
    assert "there is a service pages: delete it first, or choose another name" in err


def test_the_client_has_a_service_by_name(client: Client, tmp_path: Path) -> None:
    (applied,) = client.apply(write(tmp_path, "replicas: 2\nshell: one"))
    assert (applied.name, applied.version, applied.created) == ("pages", 1, True)
    pages = client.service("pages")
    changes: list[str] = []
    info = pages.wait(30, lambda info: changes.append(info.note))
    assert (info.ready, info.is_complete, changes[-1]) == (2, True, "")
    assert pages.url == "http://127.0.0.1:9002/services/pages/"
    assert pages.headers() == {"Authorization": f"Bearer {pages.token()}"}
    old = pages.token()
    assert pages.token(renew=True) != old
    assert pages.scale(1).replicas == 1
    assert [each.name for each in client.services()] == ["pages"]
    assert next(line.text for line in pages.story()).startswith(
        f"revision 1 applied by {author()}:"
    )
    pages.delete()
    with pytest.raises(NotFound):
        pages.info()
    with pytest.raises(UsageError, match="pages is a service"):
        client.start(Path(write(tmp_path, "shell: one")))
