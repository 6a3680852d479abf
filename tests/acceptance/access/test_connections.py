"""A workflow is applied before its secrets exist, then runs with them, also without a node."""

from __future__ import annotations

import importlib
import json
import threading
from collections.abc import Iterator
from contextlib import contextmanager
from http.server import BaseHTTPRequestHandler, HTTPServer
from pathlib import Path

import pytest

from grampus.domain.run import RunState
from tests.support.processes.node import Ground

SOURCE = """
from grampus import context, http, shell, sql, task, workflow


@task(secrets=["crm_token"])
def pull() -> str:
    return str(len(context().secrets["crm_token"]))


@workflow
def reads():
    pull()
    shell(
        'echo "size=$(wc -c < "$KEY")" >> "$GRAMPUS_OUTPUT"',
        env={"KEY": "{{ secrets.crm_token | file }}"},
    )
    sql("SELECT 7 AS n", connection="warehouse")
    http("/orders?day=1", connection="crm")
"""
TOKEN, HEADER = "a token with 'quotes'", "X-Key: correct-horse"


class Orders(BaseHTTPRequestHandler):
    """Answers with the path, and whether the header was right."""

    def do_GET(self) -> None:
        found = {"path": self.path, "is_known": self.headers["X-Key"] == "correct-horse"}
        body = json.dumps(found).encode()
        self.send_response(200)
        self.send_header("Content-Type", "application/json")
        self.send_header("Content-Length", str(len(body)))
        self.end_headers()
        self.wfile.write(body)

    def log_message(self, *_: object) -> None:
        pass


@contextmanager
def orders() -> Iterator[str]:
    """Yields the URL of a server with orders."""
    server = HTTPServer(("127.0.0.1", 0), Orders)
    thread = threading.Thread(target=server.serve_forever)
    thread.start()
    try:
        yield f"http://127.0.0.1:{server.server_port}/api"
    finally:
        server.shutdown()
        thread.join()
        server.server_close()


def test_a_workflow_reads_its_secrets_and_connections(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    ground = Ground(tmp_path)
    file = ground.write("reads.py", SOURCE)
    database = f"sqlite:///{tmp_path}/dw.db"
    expected = {
        "pull": str(len(TOKEN)), "shell": {"size": str(len(TOKEN))}, "sql": [{"n": 7}],
        "http": {"path": "/api/orders?day=1", "is_known": True},
    }  # fmt: skip
    with orders() as url, ground.up(), ground.client() as client:
        done = ground.cli("workflow", "apply", str(file))
        assert done.returncode == 0
        for missing in ("connection crm", "secret crm_token", "connection warehouse"):
            assert f"the {missing} does not exist yet" in done.stderr
        run = client.wait(client.submit("reads").id, 30)
        assert run.state == RunState.FAILED
        assert "grampus " in run.reason
        assert " put " in run.reason

        client.secrets.put("crm_token", TOKEN)
        client.connections.put("warehouse", database)
        client.connections.put("crm", url, header=HEADER)
        assert "does not exist" not in ground.cli("workflow", "apply", str(file)).stderr
        used = "uses      connection crm, connection warehouse, secret crm_token\n"
        assert used in ground.cli("workflow", "show", "reads").stdout
        client.retry(run.id)
        assert client.wait(run.id, 30).state == RunState.SUCCEEDED
        found = {name: client.result(run.id, name) for name in expected}
        assert {**found, "http": found["http"]["body"]} == expected

        monkeypatch.syspath_prepend(tmp_path)
        local = importlib.import_module("reads").reads.local(
            secrets={"crm_token": TOKEN},
            connections={"warehouse": database, "crm": {"url": url, "header": HEADER}},
        )
        assert {**local.outputs, "http": local.outputs["http"]["body"]} == expected
