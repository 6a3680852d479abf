"""An `http` task that starts as a fork behaves like a cold one."""

import json
import threading
from http.server import BaseHTTPRequestHandler, HTTPServer

import psutil

from tests.support.processes.node import Ground, until

FLOW = """
workflow: calls
params: {url: "", status: 200, key: open-sesame}
tasks:
  get:
    http:
      url: "{{ params.url }}/{{ params.status }}"
      headers: {Key: "{{ params.key }}"}
"""


def is_from_fork(ground, port):
    for pid, command in ground.processes().items():
        if "forkserver_main" in command:
            try:
                if any(each.laddr.port == port for each in psutil.Process(pid).net_connections()):
                    return True
            except psutil.Error:
                continue
    return False


def test_later_requests_come_from_forks_with_the_same_outcome(tmp_path):
    ground, forks = Ground(tmp_path), []

    class Handler(BaseHTTPRequestHandler):
        def do_GET(self):
            forks.append(is_from_fork(ground, self.client_address[1]))
            self.send_response_only(int(self.path[1:]))
            self.send_header("Content-Type", "application/json")
            self.end_headers()
            self.wfile.write(json.dumps(self.headers["Key"] == "open-sesame").encode())

    with HTTPServer(("127.0.0.1", 0), Handler) as server, ground.up(), ground.client() as client:
        client.apply(ground.write("calls.yaml", FLOW))

        def call(status):
            threading.Thread(target=server.handle_request, daemon=True).start()
            params = {"url": f"http://127.0.0.1:{server.server_port}", "status": status}
            return client.start("calls", params, wait=True)

        def succeeds_in_fork():
            run = call(200)
            assert client.result(run, "get")["body"] is True
            assert not run.warnings
            assert not list(client.logs(run))
            return forks[-1]

        assert not succeeds_in_fork()
        until(succeeds_in_fork)
        assert "status 503, expected 200" in client.task(call(503), "get").attempts[0].error
