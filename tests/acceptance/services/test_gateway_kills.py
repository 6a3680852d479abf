"""The gateway of a real node, while replicas and the gateway itself are killed."""

from __future__ import annotations

import os
import signal
import threading
import time
from collections import Counter
from pathlib import Path

import httpx

from tests.support.ports import free_port
from tests.support.processes.node import Ground, until

SERVICE = """
service: files
replicas: 2
shell: exec python3 -m http.server $PORT --bind 127.0.0.1
strip_path: true
"""


class Reader(threading.Thread):
    """A program that reads a page again and again."""

    def __init__(self, url: str, token: str) -> None:
        super().__init__()
        self.is_over = threading.Event()
        self.answers: Counter[str] = Counter()
        self._url = url
        self._client = httpx.Client(headers={"Authorization": f"Bearer {token}"}, timeout=30)

    def run(self) -> None:
        with self._client as client:
            while not self.is_over.is_set():
                try:
                    answer = str(client.get(self._url).status_code)
                except httpx.TransportError:
                    answer = "cut off"
                self.answers[answer] += 1


def test_no_read_fails_while_replicas_are_killed(tmp_path: Path) -> None:
    ground = Ground(tmp_path)

    def find(program: str) -> list[int]:
        return [pid for pid, line in ground.processes().items() if program in line]

    with ground.up():
        applied = ground.cli("service", "apply", str(ground.write("files.yaml", SERVICE)), "--wait")
        assert applied.returncode == 0, applied.stderr
        with ground.client() as client:
            service = client.service("files")
            reader = Reader(service.url, service.token())
        reader.start()
        try:
            for _ in range(4):
                until(lambda: reader.answers["200"] > 20)
                reader.answers.clear()
                os.kill(until(lambda: find("-m http.server"))[0], signal.SIGKILL)
                time.sleep(0.5)
                assert set(reader.answers) <= {"200"}
            gateway = ground.wait_for_gateway()
            os.kill(gateway, signal.SIGKILL)
            until(lambda: ground.gateways() not in ([], [gateway]))
            until(lambda: reader.answers["200"] > 20)
            # The request that was under way. The next one waited for the new gateway.
            assert reader.answers["cut off"] <= 2
            assert set(reader.answers) <= {"200", "cut off"}
        finally:
            reader.is_over.set()
            reader.join()


CLOCK = """
service: clock
strip_path: true
python: clock:serve
"""
#: Sends a number ten times a second, as long as the client listens.
CLOCK_CODE = """
import os, time
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer

class Clock(BaseHTTPRequestHandler):
    def do_GET(self):
        self.send_response(200)
        self.end_headers()
        for number in range(10**6):
            self.wfile.write(b"%d\\n" % number)
            time.sleep(0.1)

def serve():
    ThreadingHTTPServer(("127.0.0.1", int(os.environ["PORT"])), Clock).serve_forever()
"""


def test_connections_outlive_a_killed_node(tmp_path: Path) -> None:
    ground, port = Ground(tmp_path), free_port()
    ground.write("clock.py", CLOCK_CODE)
    node = ground.start("--listen", f"127.0.0.1:{port}").ready()
    try:
        applied = ground.cli("service", "apply", str(ground.write("clock.yaml", CLOCK)), "--wait")
        assert applied.returncode == 0, applied.stderr
        with ground.client() as client:
            service = client.service("clock")
            url = service.url
            headers = {"Authorization": f"Bearer {service.token()}"}
        with httpx.stream("GET", url, headers=headers, timeout=30) as answer:
            numbers = map(int, answer.iter_lines())
            assert next(numbers) == 0
            # Until the gateway has started, requests wait at the socket that the node has opened.
            gateway = ground.wait_for_gateway()
            node.kill()
            # Requests are answered also while there is no node.
            with httpx.stream("GET", url, headers=headers, timeout=30) as other:
                assert next(other.iter_lines()) == "0"
            node = ground.start("--listen", f"127.0.0.1:{port}").ready()
            until(lambda: "clock" in ground.cli("service", "list").stdout)
            assert [next(numbers) for _ in range(10)] == list(range(1, 11))
        assert ground.gateways() == [gateway]
        os.kill(gateway, signal.SIGKILL)
        until(lambda: ground.gateways() not in ([], [gateway]))
        # With another port, the gateway of the killed node is of no use.
        node.kill()
        moved = free_port()
        node = ground.start("--listen", f"127.0.0.1:{moved}").ready()
        ground.wait_for_gateway()
        with ground.client() as client:
            url = client.service("clock").url
        assert f":{moved + 2}/" in url
        with httpx.stream("GET", url, headers=headers, timeout=30) as answer:
            assert next(answer.iter_lines()) == "0"
        node.stop()
        until(lambda: not ground.processes())
    finally:
        node.kill()
