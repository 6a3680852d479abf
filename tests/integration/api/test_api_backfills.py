"""Backfills over HTTP, with the driver of the leader."""

from __future__ import annotations

import asyncio
from collections.abc import Awaitable, Callable
from pathlib import Path
from typing import Any

from grampus.clock import SystemClock
from grampus.scheduler.starts.backfill_driver import BackfillDriver
from tests.integration.api_node import Node, play, problem_of, shell

BACKFILLS = "/api/v1/backfills"
DAILY = {"cron": "0 2 * * *", "tz": "Europe/Paris"}
WEEK = {"workflow": "load", "first": "2026-01-01", "last": "2026-01-07"}


def play_staffed(folder: Path, scenario: Callable[[Node], Awaitable[None]]) -> None:
    async def go(node: Node) -> None:
        await node.staff()
        await scenario(node)

    play(folder, go)


async def until(node: Node, id: str, **wanted: Any) -> dict[str, Any]:
    """Lets the leader start runs until the backfill has these values."""
    driver = BackfillDriver(node.proposer, node.reads, SystemClock())
    async with asyncio.TaskGroup() as tasks:
        running = tasks.create_task(driver.run(node.epoch))
        while True:
            view: dict[str, Any] = (await node.client.get(f"{BACKFILLS}/{id}")).json()
            if {name: view[name] for name in wanted} == wanted:
                break
            await asyncio.sleep(0.02)
        running.cancel()
    return view


def test_a_backfill_runs_its_ticks_and_says_what_it_waits_for(tmp_path: Path) -> None:
    async def scenario(node: Node) -> None:
        day = {"name": "day", "default": "{{ tick.date }}"}
        mode = {"name": "mode", "default": "delta"}
        await node.apply(shell("load", schedule=DAILY, params=[day, mode]))
        asked = {**WEEK, "params": {"mode": "full"}}
        plan = (await node.client.post(f"{BACKFILLS}:preview", json=asked)).json()
        assert (plan["ticks"], plan["runs"]) == (7, 7)
        started = await node.client.post(BACKFILLS, json=asked)
        id = started.json()["id"]
        assert (started.status_code, started.headers["location"]) == (202, f"{BACKFILLS}/{id}")
        again = (await node.client.post(BACKFILLS, json=asked)).json()
        assert again == {"id": id, "created": False, "warnings": []}
        other = await node.client.post(BACKFILLS, json={**asked, "first": "2026-01-05"})
        assert id in problem_of(other, 409, "conflict")["detail"]
        view = await until(node, id, active=1)
        assert view["reason"] == "max_parallel: 1 of 1 active"
        assert view["next"] == "2026-01-02T02:00:00+01:00"
        (run,) = (await node.client.get(f"/api/v1/runs?backfill={id}")).json()["items"]
        assert (run["backfill"], run["priority"], run["tick"]) == (
            id, -100, "2026-01-01T01:00:00.000Z",
        )  # fmt: skip
        assert run["params"] == {"day": "2026-01-01", "mode": "full"}
        story = (await node.client.get(f"/api/v1/runs/{run['id']}/story")).json()["items"]
        assert story[0]["text"].startswith(f"submitted by backfill {id}, for 2026-01-01")
        assert (await node.client.post(f"{BACKFILLS}/last/pause")).json()["state"] == "PAUSED"
        cancelled = await node.client.post(f"{BACKFILLS}/{id[:5]}/cancel")
        assert cancelled.json() == {"id": id, "state": "CANCELLED"}
        view = await until(node, id, active=0)
        assert [each["run"] for each in view["failures"]] == [run["id"]]
        assert view["failures"][0]["reason"] == f"cancelled by user with {id}"
        problem_of(await node.client.post(f"{BACKFILLS}/{id}/retry"), 409, "conflict")

    play_staffed(tmp_path, scenario)


def test_what_cannot_be_a_backfill_is_refused(tmp_path: Path) -> None:
    async def scenario(node: Node) -> None:
        await node.apply(
            shell("load", schedule=DAILY, params=[{"name": "n", "type": "int", "default": 1}])
        )
        await node.apply(shell("plain"))
        for change, status, kind, text in (
            ({"workflow": "nix"}, 404, "not-found", "there is no workflow nix"),
            ({"workflow": "plain"}, 409, "conflict", "plain has no planned ticks"),
            ({"first": "x"}, 422, "invalid-input", "not a date or a time"),
            ({"max_parallel": 0}, 422, "invalid-input", "max_parallel"),
            ({"params": {"n": "x"}}, 422, "invalid-input", "n"),
        ):
            answer = await node.client.post(BACKFILLS, json={**WEEK, **change})
            assert text in str(problem_of(answer, status, kind)), answer.text
        problem_of(await node.client.get(f"{BACKFILLS}/bf-aaaa"), 404, "not-found")
        problem_of(await node.client.get(f"{BACKFILLS}/x~"), 404, "not-found")
        assert (await node.client.get(BACKFILLS)).json() == {"items": [], "next": None}

    play_staffed(tmp_path, scenario)
