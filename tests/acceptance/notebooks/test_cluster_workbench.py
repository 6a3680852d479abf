"""The Workbench on a cluster whose first server is gone."""

from __future__ import annotations

from contextlib import closing, suppress
from pathlib import Path
from typing import Any

import httpx
import pytest
from websocket import WebSocketBadStatusException

from tests.support.processes.cluster import Site, site
from tests.support.processes.node import until
from tests.support.processes.workbench_ground import Page

pytest.importorskip("grampus_raft")
pytestmark = [pytest.mark.raft, pytest.mark.workbench, pytest.mark.timeout(240)]

WORKBENCH = "grampus.workbench"


class Browser:
    """Requests of a page, through the gateway of any server."""

    def __init__(self, site: Site) -> None:
        self._site = site
        with site.client() as client:
            client.interpreters.start_workbench()
            client.service(WORKBENCH).wait(120)
            token = client.service(WORKBENCH).token()
        self.headers = {"Authorization": f"Bearer {token}"}

    def url(self, server: str) -> str:
        return f"http://127.0.0.1:{self._site.ports[server] + 2}/workbench/api"

    def ask(self, server: str, method: str, path: str, body: Any = None) -> Any:
        """Returns the answer, or None if it is an error."""
        try:
            answer = httpx.request(
                method, self.url(server) + path, json=body, headers=self.headers, timeout=90
            )
        except httpx.TransportError:
            return None
        return answer.json() if answer.is_success else None

    def open(self, server: str, note: str) -> str:
        """Returns the id of the interpreter of a note."""
        body = {"path": note, "name": "", "type": "notebook", "kernel": {"name": "python3"}}
        return str(self.ask(server, "POST", "/sessions", body)["kernel"]["id"])

    def run(self, server: str, id: str, cell: str) -> str:
        """Returns the output of a cell. Connects until the interpreter answers, as pages do."""
        url = f"{self.url(server).replace('http', 'ws', 1)}/kernels/{id}"

        def connect() -> Page | None:
            with suppress(WebSocketBadStatusException):
                return Page(url, self.headers)
            return None

        with closing(until(connect, every=0.5)) as page:
            return str(page.run(cell))


def test_a_notebook_server_finds_servers_that_joined_after_its_start(tmp_path: Path) -> None:
    with site(tmp_path) as cluster:
        cluster.found("a")
        cluster.worker("w")
        browser = Browser(cluster)
        note = {"type": "file", "format": "text", "content": "kept"}
        assert browser.ask("a", "PUT", "/contents/n.txt", note)
        id = browser.open("a", "n.ipynb")
        assert browser.run("a", id, "x = 41; x + 1") == "42"
        for name in "bc":
            cluster.join(name).ready()
        cluster.settled(3)
        assert browser.open("b", "n.ipynb") == id
        cluster.kill("a")
        found = until(lambda: browser.ask("b", "GET", "/contents/n.txt"), 60, 0.5)
        assert found["content"] == "kept"
        assert browser.run("c", id, "x") == "41"
