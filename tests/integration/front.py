"""Runs the API of one of three servers, and commands that use it."""

from __future__ import annotations

import asyncio
import os
import sys
from collections.abc import AsyncIterator
from contextlib import asynccontextmanager
from pathlib import Path
from typing import Any, cast

from grampus.api.app import create_app
from grampus.api.backend import Backend
from grampus.api.http.listener import ApiServer
from grampus.api.run_notifier import RunNotifier
from grampus.clock import SystemClock
from grampus.consensus.raft.snapshots import LEDGER_FILE
from grampus.ledger.runs.queries.reader_pool import RunReaders
from grampus.scheduler.trusted_clock import TrustedClock
from grampus.storage.generation import Generation
from tests.integration.cli_node import NodeStatus
from tests.integration.three_servers import OneServer

TOKEN = "correct-horse"
#: Timeout of a command in seconds.
COMMAND = 30.0


@asynccontextmanager
async def front(server: OneServer, cluster: str = "c1") -> AsyncIterator[str]:
    """Starts the API of this server and returns its URL."""
    reads = RunReaders(Generation.current(server.folder).ledger / LEDGER_FILE)
    backend = Backend(
        **dict.fromkeys(
            ("propose", "blobs", "read_log", "explain", "connected_workers",
             "clock_status", "entropy", "cluster", "vault"), cast(Any, None)
        ),
        reads=reads, status=NodeStatus(), clock=TrustedClock(SystemClock()), keys=server.keys,
        keep_alive=server.keys.keep_alive, barrier=server.replica.read_barrier,
        unheard=lambda: server.replica.leader_silence_ms,
    )  # fmt: skip
    app = create_app(backend, RunNotifier(), token=TOKEN, listen="127.0.0.1", cluster_id=cluster)
    api = ApiServer(app, "127.0.0.1", 0)
    await api.start()
    running = asyncio.ensure_future(api.run())
    try:
        yield api.url
    finally:
        api._server.should_exit = True
        await running
        reads.close()


async def by_the_command(url: str, folder: Path, arguments: tuple[str, ...]) -> tuple[int, str]:
    """Runs a command. Returns its exit code and stderr."""
    (folder / "wrong-token").write_text("wrong")
    env = {
        "PATH": os.environ["PATH"], "HOME": str(folder), "GRAMPUS_STATE": str(folder / "state"),
        "GRAMPUS_SERVER": url, "PYTHONPATH": ":".join(sys.path),
    }  # fmt: skip
    if "--token-file" not in arguments:
        env["GRAMPUS_TOKEN"] = TOKEN
    process = await asyncio.create_subprocess_exec(
        sys.executable, "-m", "grampus.cli.main", *arguments, env=env, cwd=folder,
        stdout=asyncio.subprocess.DEVNULL, stderr=asyncio.subprocess.PIPE,
    )  # fmt: skip
    async with asyncio.timeout(COMMAND):
        _, err = await process.communicate()
    assert process.returncode is not None
    return process.returncode, err.decode()
