"""A rented machine: far away, behind NAT, and with a way to only one port of one follower."""

import ssl
import subprocess
import time
from contextlib import closing, suppress

import httpx
import pytest
import websocket

from tests.support.processes.lan import NAT_IDLE_S, PORT, SeparateMachines, machines
from tests.support.processes.node import PATIENCE, until
from tests.support.processes.workbench_ground import Page

pytestmark = [
    pytest.mark.peers, pytest.mark.raft, pytest.mark.workbench, pytest.mark.serving,
    pytest.mark.timeout(900),
]  # fmt: skip

PIPELINE = """
import http.server, pathlib, threading, time
from grampus import task, workflow

@task
def step(folder: str, name: str, data: bytes = b"") -> bytes:
    page = http.server.HTTPServer(("127.0.0.1", 6006), http.server.SimpleHTTPRequestHandler)
    threading.Thread(target=page.serve_forever, daemon=True).start()
    with open(f"{folder}/starts", "a") as file:
        file.write(name)
    while not pathlib.Path(folder, f"go-{name}").exists():
        time.sleep(0.05)
    return data + name.encode() * 1_000_000

@task
def check(data: bytes):
    assert data == b"1" * 1_000_000 + b"2" * 1_000_000

@workflow
def far(folder: str):
    check(step(folder, "2", step(folder, "1")))
"""
WORKBENCH = "grampus.workbench"


class Visitor:
    """Uses a model and a notebook through the gateway of any server."""

    def __init__(self, ground, client) -> None:
        self._hosts = ground.lan.hosts
        tls = ssl.create_default_context(cafile=ground.folder_of("a") / "tls/ca.pem")
        self.http = httpx.Client(verify=tls, trust_env=False, timeout=2 * PATIENCE)
        ground.write("double.py", "def predict(X):\n    return {'Y': 2 * X}\n")
        client.models.add("double", "double:predict", alias="prod")
        client.apply(ground.write("double.yaml", "service: double\nmodel: double@prod\n"))
        client.interpreters.start_workbench()
        self._headers = {}
        for name in ("double", WORKBENCH):
            client.service(name).wait(3 * PATIENCE)
            self._headers[name] = {"Authorization": f"Bearer {client.service(name).token()}"}

    def _post(self, server, service, path, body):
        url = f"https://{self._hosts[server]}:{PORT + 2}{path}"
        return (
            self.http.post(url, json=body, headers=self._headers[service]).raise_for_status().json()
        )

    def predict(self, server):
        body = {"inputs": [{"name": "X", "shape": [1], "datatype": "FP64", "data": [1.5]}]}
        return self._post(server, "double", "/v2/models/double/infer", body)["outputs"][0]["data"]

    def is_served(self, server):
        with suppress(httpx.HTTPError):
            return self.predict(server)

    def open_notebook(self, server):
        body = {"path": "n.ipynb", "name": "", "type": "notebook", "kernel": {"name": "python3"}}
        kernel = self._post(server, WORKBENCH, "/workbench/api/sessions", body)["kernel"]["id"]
        url = f"wss://{self._hosts[server]}:{PORT + 2}/workbench/api/kernels/{kernel}"

        def connect():
            with suppress(websocket.WebSocketBadStatusException):
                return Page(url, self._headers[WORKBENCH])

        return closing(until(connect, every=0.5))


def test_a_pipeline_a_notebook_and_a_model_survive_two_leaders(tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)
    with machines(tmp_path, workers="w", kind=SeparateMachines) as ground:
        ground.lan.move_away("w", delay_ms=80, loss=0.002, nat=True)
        ground.grow()
        entry = ground.others(ground.leader())[0]
        ground.lan.allow_only("w", entry, PORT + 1)
        ground.worker("w", "--join", f"{entry}.test:{PORT}")
        authority = str(ground.folder_of(entry) / "tls/ca.pem")
        monkeypatch.setenv("WEBSOCKET_CLIENT_CA_BUNDLE", authority)
        monkeypatch.setenv("no_proxy", "*")
        ground.env |= {
            "GRAMPUS_SERVER": f"https://{ground.address(entry)}",
            "GRAMPUS_TOKEN_FILE": str(ground.folder_of(entry) / "token"),
            "GRAMPUS_CA": authority,
        }
        with ground.client(PATIENCE, servers=entry) as client:
            starts = ground.write("starts", "")
            run = client.start(ground.write("far.py", PIPELINE), {"folder": str(tmp_path)})
            visitor = Visitor(ground, client)
            for server in "abc":
                until(lambda server=server: visitor.is_served(server), every=0.2)
            with closing(visitor.http), visitor.open_notebook(entry) as page:
                assert page.run("x = 0; x") == "0"
                until(starts.read_text)
                visit_task(ground, run)
                ground.name_servers[ground.lan.host].set()
                for step in "12":
                    until(lambda step=step: step in starts.read_text())
                    lose_leader(ground, entry, visitor)
                    assert page.run("x += 1; x") == step
                    (tmp_path / f"go-{step}").touch()
                assert client.wait(run, timeout=2 * PATIENCE).state == "SUCCEEDED"
                time.sleep(NAT_IDLE_S + 10)
                assert page.run("x") == "2"
                for server in "abc":
                    assert visitor.predict(server) == [3.0]
                    with visitor.open_notebook(server) as other:
                        assert other.run("x") == "2"
        assert starts.read_text() == "12"
        assert "fenced" not in ground.workers["w"].said()
        assert not any(" on worker w" in line and " lost " in line for line in logs_of(ground))


def visit_task(ground, run):
    """The command keeps running as a local proxy, because browsers don't know the authority."""
    command = [*ground.base_command, "run", "open", run.id, "6006", "--no-browser"]
    with (
        subprocess.Popen(command, env=ground.env, stdout=subprocess.PIPE, text=True) as opened,
        httpx.Client(trust_env=False, follow_redirects=True, timeout=PATIENCE) as browser,
    ):
        try:
            url = browser.get(opened.stdout.readline().strip()).url
            # Unlike httpx, a browser sends a secure cookie to loopback without TLS.
            browser.headers["Cookie"] = "; ".join(map("=".join, browser.cookies.items()))
            until(lambda: "Directory listing" in browser.get(url).text, every=0.2)
        finally:
            opened.kill()


def lose_leader(ground, entry, visitor):
    """Its gateway goes with it. No prediction through another server fails."""
    if ground.leader() == entry:
        done = ground.cli("cluster", "transfer", ground.others(entry)[0])
        assert done.returncode == 0, done.stderr
    leader = ground.leader(among=ground.others(entry))
    ground.kill_machine(leader)
    for server in 10 * ground.others(leader):
        assert visitor.predict(server) == [3.0]
    ground.leader(among=ground.others(leader))
    ground.launch(leader)
    ground.ready(leader)
    ground.settled(3)
    until(lambda: visitor.is_served(leader), every=0.2)


def logs_of(ground):
    return "".join(each.said() for each in ground.servers.values()).splitlines()


def test_a_gang_says_which_address_is_out_of_reach(tmp_path):
    with machines(tmp_path, "ab", "vw") as ground:
        ground.lan.move_away("w", delay_ms=1, nat=True)
        ground.launch("a", "--init")
        ground.ready("a")
        ground.join("b")
        ground.ready("b")
        ground.worker("v")
        ground.worker("w")
        gang = "workflow: gang\ntasks: {fit: {shell: sleep 600, nodes: 2, timeout: 60s}}\n"
        with ground.client() as client:
            run = client.start(ground.write("gang.yaml", gang))
            until(lambda: "at 198.19.3.2:3" in str(client.explain(run)), every=0.5)
            (warning,) = client.wait(run, PATIENCE).warnings
            assert "at 198.19.3.2:3" in warning.text
