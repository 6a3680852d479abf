"""A request that moves to a work process has the same response and the same effects."""

import asyncio
import json
import os
from pathlib import Path

import pytest

from grampus.api.offloading import offload as offloading
from grampus.api.offloading.offload import offload
from grampus.errors import OutcomeUnknown
from grampus.http_client.connections import ConnectionPool
from grampus.http_client.transport import LARGE_WORK_S
from grampus.ledger.runs.queries.work_process import processes
from grampus.sdk.client import Client
from grampus.storage.sqlite.damage_reports import receiving
from grampus.storage.sqlite.errors import Damaged
from tests.integration import work_functions
from tests.integration.api_node import TOKEN, play, play_live, problem_of, shell
from tests.support.waiting_async import until

MUCH = 10**9


def test_a_moved_request_keeps_its_caller_and_errors_and_writes_once(tmp_path, monkeypatch):
    monkeypatch.setenv("PYTHONPATH", str(Path(__file__).parents[3]), prepend=os.pathsep)

    async def scenario(node):
        backend, client, here = node.app.state.shared.backend, node.client, os.getpid()
        assert await offload(backend, work_functions.read_much, backend) != here
        assert await offload(backend, work_functions.spend_in_another_task) == here
        before = node.status.applied_index()
        assert await offload(backend, work_functions.set_pool, backend, cost_before=MUCH) != here
        assert await offload(backend, work_functions.set_pool, backend, cost_after=MUCH) == here
        assert node.status.applied_index() == before + 2

        monkeypatch.setattr(offloading, "ALLOWANCE", 0)
        for name in ("hidden", "own"):
            await node.apply(shell(name, "a", "b", schedule={"cron": "0 0 * * *"}))
        grants = [{"role": "operator", "pattern": "own"}]
        await client.post("/api/v1/users", json={"name": "anna", "grants": grants})
        made = await client.post("/api/v1/tokens", json={"name": "t", "user": "anna"})
        anna = {"Authorization": f"Bearer {made.json()['token']}"}
        (listed,) = (await client.get("/api/v1/workflows?view=brief", headers=anna)).json()["items"]
        assert (listed["task_count"], sorted(listed["definition"])) == (2, ["name", "schedule"])

        asked = {"workflow": "own", "first": "soon", "last": "2020-01-02"}
        refused = await client.post("/api/v1/backfills", json=asked, headers=anna)
        assert problem_of(refused, 422, "invalid-input")["problems"][0]["field"] == "first"
        await client.post("/api/v1/backfills", json=asked | {"first": "2020-01-01"}, headers=anna)
        assert (await client.get("/api/v1/backfills/last")).json()["by"] == "anna"
        (row,) = (await client.get("/api/v1/audit?operation=startBackfill")).json()["items"]
        assert (row["who"], row["count"]) == ("anna", 1)
        assert (await client.get("/api/v1/audit?operation=deploy")).json()["items"] == []
        problem_of(await client.get("/api/v1/audit?operation=deplyo"), 422, "invalid-input")

        reported = []
        with receiving(tmp_path, reported.append), pytest.raises(Damaged):
            await offload(backend, work_functions.find_damage, tmp_path / "file")
        assert len(reported) == 1

        with pytest.raises(OutcomeUnknown):
            await offload(backend, work_functions.set_pool, backend, MUCH, dies=True)

        monkeypatch.setattr(processes, "RELEASE", "11")
        refused = await client.get("/api/v1/workflows")
        assert "restart it" in problem_of(refused, 503, "lagging")["detail"]

    play(tmp_path, scenario, patience=120)


def test_a_queue_holds_neither_scrapes_nor_abandoned_writes_and_clients_wait(tmp_path, monkeypatch):
    timeouts, send = [], ConnectionPool.send

    def record(*args, **options):
        timeouts.append(options["read_timeout"])
        return send(*args, **options)

    async def scenario(node, http):
        work = node.app.state.shared.backend.reads.work
        await node.apply(shell("kept"))
        monkeypatch.setattr(offloading, "ALLOWANCE", 0)
        async with work._turns.setdefault("", asyncio.Lock()):
            body = json.dumps({"definition": shell("abandoned")}) + " " * 1_000_000
            posting = asyncio.create_task(http.post("/api/v1/workflows", content=body))
            await until(lambda: work._requests[""])
            posting.cancel()
            assert (await http.get("/metrics", timeout=60)).is_success
        monkeypatch.setattr(ConnectionPool, "send", record)
        with Client(str(http.base_url), TOKEN, timeout=60) as client:
            assert await asyncio.to_thread(lambda: [x.name for x in client.workflows()]) == ["kept"]
        assert [each > LARGE_WORK_S for each in timeouts] == [False, True]

    play_live(tmp_path, scenario)
