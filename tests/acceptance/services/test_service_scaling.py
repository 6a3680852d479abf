"""Real services follow their load, down to zero, without losing a request."""

from __future__ import annotations

from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

import httpx
import pytest

from tests.support.processes.cluster import site
from tests.support.processes.node import Ground, until

#: A response stays open until the file that the request names exists.
CODE = """
import os, time
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer
from grampus import service

class Held(BaseHTTPRequestHandler):
    def do_POST(self):
        file = self.rfile.read(int(self.headers["Content-Length"]))
        self.send_response(200)
        self.end_headers()
        while not os.path.exists(file):
            time.sleep(0.05)
        self.wfile.write(b"done")

@service(replicas={"min": 0, "max": 2, "target": 2, "down_after": "1s"})
def held():
    ThreadingHTTPServer(("127.0.0.1", int(os.environ["PORT"])), Held).serve_forever()
"""


def post(url: str, token: str, file: Path) -> str:
    headers = {"Authorization": f"Bearer {token}"}
    return httpx.post(url, content=str(file), headers=headers, timeout=90, verify=False).text


def test_a_service_wakes_grows_and_finishes_its_streams(tmp_path: Path) -> None:
    ground, first, last = Ground(tmp_path), tmp_path / "first", tmp_path / "last"
    with ThreadPoolExecutor(3) as pool, ground.up(), ground.client() as client:
        applied = ground.cli("service", "apply", str(ground.write("held.py", CODE)), "--wait")
        assert applied.returncode == 0, applied.stderr
        service = client.service("held")
        revoked, token = service.token(), service.token(renew=True)
        until(lambda: not service.info().members)
        assert "asleep: no requests for 1s" in ground.cli("service", "show", "held").stdout
        for wrong in ({}, {"Authorization": f"Bearer {revoked}"}):
            assert httpx.get(service.url, headers=wrong).status_code == 401

        with httpx.Client(headers={"Authorization": f"Bearer {token}"}, timeout=60) as http:
            with http.stream("POST", service.url, content=str(first)) as waking:
                others = [pool.submit(post, service.url, token, first) for _ in range(2)]
                until(lambda: service.info().ready == 2)
                with http.stream("POST", service.url, content=str(last)) as long:
                    first.touch()
                    assert waking.read() == b"done"
                    assert [each.result() for each in others] == ["done"] * 2
                    until(lambda: service.info().replicas == 1)
                    last.touch()
                    assert long.read() == b"done"
        until(lambda: not service.info().members)


@pytest.mark.peers
@pytest.mark.timeout(300)
def test_load_is_summed_over_gateways_and_outlives_the_leader(tmp_path: Path) -> None:
    with ThreadPoolExecutor(4) as pool, site(tmp_path) as cluster:
        cluster.grow()
        cluster.worker("w")
        applied = cluster.cli("service", "apply", str(cluster.write("held.py", CODE)), "--wait")
        assert applied.returncode == 0, applied.stderr
        leader, urls = cluster.leader(), []
        for name in cluster.others(leader):
            with cluster.client(servers=name) as client:
                urls.append(client.service("held").url)
        assert len(set(urls)) == 2
        with cluster.client(30, servers=cluster.others(leader)) as client:
            service, end = client.service("held"), tmp_path / "end"
            until(lambda: not service.info().members)
            answers = [pool.submit(post, url, service.token(), end) for url in urls * 2]
            until(lambda: service.info().ready == 2)
            cluster.kill(leader)
            until(lambda: f"the gateway of {leader}" in service.info().scaling, 60)
            assert service.info().replicas == 2
            end.touch()
            assert [each.result() for each in answers] == ["done"] * 4
            cluster.launch(leader)
            until(lambda: not service.info().members, 60)


#: The second revision passes its health check, and fails every request.
SLEEPY = """
import os, time
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer
from grampus import service

class Held(BaseHTTPRequestHandler):
    def do_POST(self):
        file = self.rfile.read(int(self.headers["Content-Length"]))
        self.send_response(STATUS)
        self.end_headers()
        while not os.path.exists(file):
            time.sleep(0.05)
        self.wfile.write(b"done")

@service(replicas={"max": MAX}, update={"steps": [10, 100], "each": "1s", "least": 50})
def held():
    ThreadingHTTPServer(("127.0.0.1", int(os.environ["PORT"])), Held).serve_forever()
"""


def test_an_update_cuts_no_stream_and_a_revision_that_fails_later_is_rolled_back(tmp_path):
    ground, end = Ground(tmp_path), tmp_path / "end"

    def apply(status, most):
        code = SLEEPY.replace("STATUS", str(status)).replace("MAX", str(most))
        ground.write("held.py", code)
        assert ground.cli("service", "apply", str(tmp_path / "held.py")).returncode == 0

    with ground.up(), ground.client() as client:
        apply(200, 1)
        service = client.service("held")
        until(lambda: service.info().ready and not service.info().url_pending)
        with httpx.Client(headers=service.headers(), timeout=60) as http:
            with http.stream("POST", service.url, content=str(end)) as stream:
                apply(500, 1)
                assert ground.cli("service", "rollout", "held", "finish").returncode == 0
                until(lambda: service.info().probation)
                assert "finishing its open requests" in service.info().members[-1].reason
                why = ground.cli("service", "explain", "held").stdout
                assert "is finishing its open requests" in why
                end.touch()
                assert stream.read() == b"done"
            until(lambda: len(service.info().members) == 1)
            until(lambda: http.post(service.url, content=str(end)).status_code == 200)
        assert "revision 2 failed its probation" in ground.cli("service", "story", "held").stdout
        apply(500, 1)
        assert service.info().version == 3
