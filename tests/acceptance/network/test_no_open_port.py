"""A service on a worker that no server can dial."""

import socket
import ssl
import sys
from contextlib import ExitStack, closing, suppress

import httpx
import pytest
import websocket

from tests.acceptance import walled
from tests.support.processes.cluster import site
from tests.support.processes.node import PATIENCE, until

pytestmark = [pytest.mark.raft, pytest.mark.workbench, pytest.mark.timeout(240)]

PROGRAM = """
import asyncio, os
from tornado import web, websocket

class Stream(web.RequestHandler):
    async def get(self):
        self.write("first\\n")
        await self.flush()
        await asyncio.sleep(600)

class Echo(web.RequestHandler):
    def post(self):
        self.write(self.request.body)

class Shout(websocket.WebSocketHandler):
    def on_message(self, text):
        self.write_message(text.upper())

async def main():
    routes = [(".*/stream", Stream), (".*/ws", Shout), (".*", Echo)]
    web.Application(routes).listen(int(os.environ["PORT"]), "127.0.0.1")
    await asyncio.Event().wait()

asyncio.run(main())
"""


def test_a_replica_is_ready_once_its_worker_can_call_back_and_streams_survive_restarts(tmp_path):
    with site(tmp_path, "a", tls=True) as ground, ExitStack() as stack:
        ground.found()
        # In the server's network, the worker's address belongs to somebody else.
        port = stack.enter_context(socket.create_server(("127.0.0.1", 0))).getsockname()[1]
        wall = tmp_path / "wall"
        wall.touch()
        prefix = [sys.executable, walled.__file__, str(port), str(wall)]
        ground.worker("w", prefix=prefix)
        client = stack.enter_context(ground.client())
        program = ground.write("echo.py", PROGRAM)
        client.apply(
            ground.write("echo.yaml", f"service: echo\nshell: {sys.executable} {program}\n")
        )
        reason = f"no gateway reaches its worker at 127.0.0.1:{port}"
        until(lambda: reason in str(client.service("echo").info()), PATIENCE, 0.5)
        assert client.service("echo").info().ready == 0
        wall.unlink()
        client.service("echo").wait(PATIENCE)

        base = f"127.0.0.1:{ground.ports['a'] + 2}/services/echo"
        headers = {"Authorization": f"Bearer {client.service('echo').token()}"}
        tls = ssl.create_default_context(cafile=ground.folder_of("a") / "tls/ca.pem")
        tls.check_hostname = False
        http = httpx.Client(verify=tls, headers=headers, trust_env=False, timeout=PATIENCE)
        stack.enter_context(http)

        def echoes():
            with suppress(httpx.TransportError):
                return http.post(f"https://{base}/", content=b"x" * 10**6).text == "x" * 10**6

        def open_streams():
            """They take more connections than a gateway keeps ready."""
            until(echoes, PATIENCE, 0.2)
            for _ in range(8):
                lines = stack.enter_context(
                    http.stream("GET", f"https://{base}/stream")
                ).iter_lines()
                assert next(stack.enter_context(closing(lines))) == "first"

        open_streams()
        shout = websocket.create_connection(
            f"wss://{base}/ws", PATIENCE, header=headers, sslopt={"context": tls},
            suppress_origin=True, http_no_proxy=["*"],
        )  # fmt: skip
        stack.callback(shout.close)
        ground.launch("a").ready()
        ground.kill("w")
        ground.worker("w", prefix=prefix)
        shout.send("still here")
        assert shout.recv() == "STILL HERE"
        until(lambda: "calls it back" in ground.workers["w"].said())
        open_streams()
