"""Large responses are built in child processes, whose failures only affect their own request."""

import asyncio
import os
from pathlib import Path

import psutil
import pytest

from grampus.api.offloading import offload
from grampus.errors import Overloaded, Refused
from grampus.ledger.runs.queries.work_process import processes
from grampus.ledger.runs.queries.work_process.main import MAX_MEMORY_BYTES
from tests.integration import work_functions
from tests.integration.api_node import play, shell
from tests.support.waiting_async import until


def test_size_decides_where_a_response_is_built_but_not_what_it_is(tmp_path, monkeypatch):
    async def scenario(node):
        reads = node.app.state.shared.backend.reads
        for name in "ab":
            await node.apply(shell(name))
        paths = [f"/api/v1/workflows{rest}" for rest in ("", "?limit=1", "/a", "/a?version=9")]
        light = [(await node.client.get(path)).json() for path in paths]
        assert [each["name"] for each in light[0]["items"]] == ["a", "b"]
        assert not reads.work._idle
        monkeypatch.setattr(offload, "ALLOWANCE", 0)
        assert [(await node.client.get(path)).json() for path in paths] == light
        (child,) = reads.work._idle
        await node.client.post("/api/v1/workflows/a/pause")
        assert (await node.client.get(paths[2])).json()["paused"]
        await node.start("b")
        reads.work.close()
        assert child.process.returncode is not None

    play(tmp_path, scenario)


def test_users_take_turns_and_failures_end_only_their_request(tmp_path, monkeypatch):
    monkeypatch.setenv("PYTHONPATH", str(Path(__file__).parents[3]), prepend=os.pathsep)
    monkeypatch.setattr(processes, "MAX_PER_USER", 2)
    os.mkfifo(pipe := tmp_path / "pipe")

    async def scenario(node):
        run = node.app.state.shared.backend.reads.work.run
        held = asyncio.create_task(run("anna", work_functions.read, pipe))
        queued = asyncio.create_task(run("anna", work_functions.pid))
        await asyncio.sleep(0)
        with pytest.raises(Overloaded, match="2 of your large requests"):
            await run("anna", work_functions.pid)
        with pytest.raises(Refused, match="4 GiB of memory"):
            await run("ben", work_functions.allocate, MAX_MEMORY_BYTES)
        with pytest.raises(Overloaded, match="process for large requests has failed"):
            await run("ben", work_functions.die)
        assert not queued.done()
        await asyncio.to_thread(pipe.write_bytes, data := os.urandom(3_000_000))
        assert await held == data
        stuck = int(await queued)

        with monkeypatch.context() as patch:
            patch.setattr(processes, "TIMEOUT_S", 0.05)
            with pytest.raises(Overloaded, match="took over"):
                await run("anna", work_functions.read, pipe)
        monkeypatch.setattr(processes, "IDLE_S", 0)
        idle = int(await run("anna", work_functions.pid))
        await until(lambda: not psutil.pid_exists(stuck) and not psutil.pid_exists(idle))

    play(tmp_path, scenario)
