"""Sends events to a node as other services do, and lets it start their runs."""

from __future__ import annotations

import asyncio
from collections.abc import Awaitable, Callable
from pathlib import Path
from typing import Any

import httpx

from grampus.clock import SystemClock
from grampus.scheduler.starts.event_driver import EventDriver
from tests.integration.api_node import Node, play

HOOKS = "/api/v1/hooks"


def play_staffed(folder: Path, scenario: Callable[[Node], Awaitable[None]]) -> None:
    async def go(node: Node) -> None:
        await node.staff()
        await scenario(node)

    play(folder, go)


async def start_runs(node: Node, name: str, count: int) -> list[dict[str, Any]]:
    """Lets the leader start runs until that many events have an outcome, and returns these."""
    driver = EventDriver(node.proposer, node.reads, SystemClock())
    async with asyncio.TaskGroup() as tasks:
        running = tasks.create_task(driver.run(node.epoch))
        while True:
            ticks = (await node.client.get(f"/api/v1/schedules/{name}/ticks")).json()["items"]
            ticks = [each for each in ticks if each["outcome"] != "waiting"]
            if sum(each["count"] for each in ticks) >= count:
                break
            await asyncio.sleep(0.02)
        running.cancel()
    return ticks[::-1]


async def post(node: Node, name: str, body: bytes, headers: dict[str, str]) -> httpx.Response:
    """Sends a request without the API token."""
    transport = httpx.ASGITransport(node.app, raise_app_exceptions=False)
    async with httpx.AsyncClient(transport=transport, base_url="http://localhost:8470") as service:
        return await service.post(f"{HOOKS}/{name}", content=body, headers=headers)
