"""Tests `grampus service open` where the browser does not know the authority of the servers."""

from __future__ import annotations

import asyncio
import os
import re
import signal
import socket
import subprocess
import sys
from dataclasses import replace
from pathlib import Path

import httpx

from grampus.api.backend import GatewayStatus
from grampus.clock import SystemClock
from grampus.rpc.tls import Https
from grampus.rpc.tls_folder import TlsFolder
from tests.integration.api_node import TOKEN, Node, play_live
from tests.integration.service_ground import definition


def test_requests_of_the_browser_are_passed_on_to_the_gateway(tmp_path: Path) -> None:
    for name in ("node", "tls"):
        (tmp_path / name).mkdir()
    folder = TlsFolder(tmp_path / "tls")
    folder.found("c1", "s1", ["127.0.0.1"], SystemClock().now())
    env = {name: value for name, value in os.environ.items() if not name.startswith("GRAMPUS_")}
    env |= {"GRAMPUS_STATE": str(tmp_path / "state"), "GRAMPUS_TOKEN": TOKEN}

    async def scenario(node: Node, client: httpx.AsyncClient) -> None:
        body = {"definition": definition("service: pages\nshell: serve")}
        assert (await node.client.post("/api/v1/services", json=body)).status_code == 200
        # The API itself stands for the gateway.
        gateway = GatewayStatus(client.base_url.port or 0, tls=True)
        state = node.app.state
        backend = replace(state.shared.backend, gateway=lambda: gateway)
        state.shared = replace(state.shared, backend=backend)
        server = str(client.base_url).rstrip("/")
        # Nobody listens there, as on a server that is down.
        closed = socket.socket()
        closed.bind(("127.0.0.1", 0))
        down = f"https://127.0.0.1:{closed.getsockname()[1]}"
        process = await asyncio.create_subprocess_exec(
            sys.executable, "-m", "grampus.cli.main", "service", "open", "pages", "--no-browser",
            "--server", f"{down},{server}", "--ca", str(folder.ca),
            env=env, stdout=subprocess.PIPE, stderr=subprocess.PIPE,
        )  # fmt: skip
        assert process.stdout is not None
        link = (await process.stdout.readline()).decode().strip()
        match = re.fullmatch(
            r"(http://127\.0\.0\.1:\d+)/login\?code=\S+&next=/services/pages/", link
        )
        assert match, (link, (await process.communicate())[1])
        async with httpx.AsyncClient(base_url=match[1], trust_env=False) as browser:
            assert (await browser.get("/healthz")).json() == {"status": "ok"}
            process.send_signal(signal.SIGINT)
            _, err = await process.communicate()
        closed.close()
        assert (process.returncode, "Traceback" in err.decode()) == (0, False)

    play_live(tmp_path / "node", scenario, Https(folder).context)
