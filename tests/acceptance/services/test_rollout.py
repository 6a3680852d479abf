"""Updates in steps with real replicas, gateways and clients, while leaders are killed."""

from __future__ import annotations

import threading
from collections import Counter
from contextlib import suppress
from pathlib import Path

import httpx
import pytest

from grampus.errors import GrampusError
from grampus.sdk.answers import ServiceInfo
from tests.support.processes.cluster import Site, site
from tests.support.processes.node import Ground, until

pytestmark = pytest.mark.timeout(480)

PROGRAM = """
import os
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer

class Page(BaseHTTPRequestHandler):
    protocol_version = "HTTP/1.1"

    def do_GET(self):
        body = os.environ["TEXT"].encode()
        self.send_response(500 if body == b"broken" else 200)
        self.send_header("Content-Length", str(len(body)))
        self.end_headers()
        self.wfile.write(body)

    def log_message(self, *args):
        pass

ThreadingHTTPServer(("127.0.0.1", int(os.environ["PORT"])), Page).serve_forever()
"""
SERVICE = """
service: pages
replicas: 2
shell: exec python3 pages.py
include: [pages.py]
env: {{TEXT: {}}}
update: {{steps: [20, 60, 100], each: 3s, least: 30}}
"""


class Readers:
    """Programs that read the page again and again, at another server if one is gone."""

    def __init__(self, urls: list[str], token: str, count: int = 2) -> None:
        self.answers: Counter[str] = Counter()
        self._urls = urls
        self._headers = {"Authorization": f"Bearer {token}"}
        self._is_over = threading.Event()
        self._threads = [threading.Thread(target=self._read) for _ in range(count)]

    def __enter__(self) -> Readers:
        for thread in self._threads:
            thread.start()
        return self

    def __exit__(self, *error: object) -> None:
        self._is_over.set()
        for thread in self._threads:
            thread.join()

    def _read(self) -> None:
        number = 0
        with httpx.Client(headers=self._headers, timeout=30) as client:
            while not self._is_over.wait(0.01):
                try:
                    answer = client.get(self._urls[number % len(self._urls)])
                except httpx.TransportError:
                    number += 1
                else:
                    self.answers[f"{answer.status_code} {answer.text}"] += 1


def apply(ground: Ground, text: str, *options: str) -> str:
    """Applies the service, and returns what is said about it."""
    (ground.folder / "pages.py").write_text(PROGRAM)
    file = ground.write("pages.yaml", SERVICE.format(text))
    done = ground.cli("service", "apply", str(file), *options, timeout=120)
    return f"{done.returncode} {done.stderr}"


def test_a_version_that_fails_is_rejected_and_no_client_sees_it(tmp_path: Path) -> None:
    ground = Ground(tmp_path)
    with ground.up(), ground.client() as client:
        assert apply(ground, "one", "--wait").startswith("0 ")
        service = client.service("pages")
        with Readers([service.url], service.token()) as readers:
            until(lambda: readers.answers["200 one"] > 50)
            said = apply(ground, "broken", "--wait")
            assert said.startswith("1 "), said
            assert "pages revision 2 is rejected: 100.0 % of " in said
            until(lambda: service.info().ready == 2)
            assert apply(ground, "three", "--wait").startswith("0 ")
            until(lambda: readers.answers["200 three"] > 50)
        assert set(readers.answers) == {"200 one", "200 three"}
        counted = {each.version: each for each in service.traffic().versions}
        assert counted[1].requests > 50
        assert (counted[1].failed, counted[3].failed) == (0, 0)
        assert counted[2].failed == counted[2].requests > 1
        shown = ground.cli("service", "show", "pages").stdout
        assert "requests of the last 5 minutes" in shown


def find(cluster: Site) -> ServiceInfo | None:
    with suppress(GrampusError), cluster.client() as client:
        return client.service("pages").info()
    return None


def next_answers(readers: Readers) -> set[str]:
    readers.answers.clear()
    until(lambda: sum(readers.answers.values()) > 50)
    return set(readers.answers)


def has_reached(cluster: Site, step: int) -> bool:
    """Returns True if the update to version 2 is in this step, or over."""
    info = find(cluster)
    if info is None:
        return False
    return info.live == 2 or (info.update is not None and info.update.step >= step)


@pytest.mark.covered_by(
    "simulation/test_rollouts.py::test_a_new_leader_goes_on_with_the_step",
    "acceptance/services/test_rollout.py"
    "::test_a_version_that_fails_is_rejected_and_no_client_sees_it",
)
@pytest.mark.raft
def test_an_update_goes_on_when_the_leader_is_killed_in_each_step(tmp_path: Path) -> None:
    with site(tmp_path) as cluster:
        cluster.grow()
        cluster.worker("w")
        flags = (
            "--server", ",".join(f"http://{cluster.address(name)}" for name in "abc"),
            "--token-file", str(cluster.folder_of("a") / "token"),
        )  # fmt: skip
        assert apply(cluster, "one", "--wait", *flags).startswith("0 ")
        with cluster.client() as client:
            token = client.service("pages").token()
        urls = [f"http://127.0.0.1:{port + 2}/services/pages/" for port in cluster.ports.values()]
        with Readers(urls, token) as readers:
            until(lambda: readers.answers["200 one"] > 50)
            apply(cluster, "two", *flags)
            for step in (1, 2, 3):
                until(lambda step=step: has_reached(cluster, step), every=0.2)
                leader = cluster.leader()
                cluster.kill(leader)
                cluster.leader(cluster.others(leader))
                cluster.launch(leader).ready()
            until(lambda: (info := find(cluster)) and info.live == 2 and info.is_complete)
            assert set(readers.answers) == {"200 one", "200 two"}
            # The gateway of a server that has just started again can be behind the others.
            until(lambda: next_answers(readers) == {"200 two"})

            said = apply(cluster, "broken", "--wait", *flags)
            assert "pages revision 3 is rejected" in said
            cluster.kill(cluster.leader())
            readers.answers.clear()
            until(lambda: readers.answers["200 two"] > 300)
            info = until(lambda: find(cluster), every=0.2)
            assert (info.live, info.version, info.update) == (2, 3, None)
            assert {member.version for member in info.members} == {2}
            assert set(readers.answers) == {"200 two"}
