"""Reads streams of events and logs, as clients do."""

from __future__ import annotations

import asyncio
import json
from collections.abc import AsyncIterator
from contextlib import asynccontextmanager
from typing import Any

import httpx

from tests.integration.api_node import Node

SSE = {"Accept": "text/event-stream"}


@asynccontextmanager
async def events(
    client: httpx.AsyncClient, path: str, **headers: str
) -> AsyncIterator[AsyncIterator[dict[str, str]]]:
    """Yields the server-sent events of a stream; a comment is {"": text}."""

    async def read(answer: httpx.Response) -> AsyncIterator[dict[str, str]]:
        event: dict[str, str] = {}
        async for line in answer.aiter_lines():
            if line:
                name, _, value = line.partition(":")
                event[name] = value.strip()
            elif event:
                yield event
                event = {}

    async with client.stream("GET", path, headers={**SSE, **headers}) as answer:
        assert answer.status_code == 200
        assert answer.headers["content-type"].startswith("text/event-stream")
        yield read(answer)


async def lines(client: httpx.AsyncClient, path: str) -> list[dict[str, Any]]:
    """Returns all JSON lines of a stream that ends."""
    async with client.stream("GET", path) as answer:
        assert answer.status_code == 200
        assert answer.headers["content-type"].startswith("application/x-ndjson")
        return [json.loads(line) async for line in answer.aiter_lines() if line]


def told(pieces: list[dict[str, Any]]) -> dict[tuple[str, str], str]:
    """Returns the text of each (task, stream). Checks that no byte is missing or repeated."""
    texts: dict[tuple[str, str], str] = {}
    ends: dict[tuple[str, str, int], int] = {}
    for piece in pieces:
        key = (piece["task"], piece["stream"])
        exact = (*key, piece["attempt"])
        assert piece["offset"] == ends.get(exact, 0) + piece["skipped"]
        ends[exact] = piece["next"]
        texts[key] = texts.get(key, "") + piece["text"]
    return texts


async def streams(node: Node, count: int) -> None:
    """Waits until `count` streams are open."""
    for _ in range(500):
        if node.notifier.streams == count:
            return
        await asyncio.sleep(0.01)
    raise AssertionError(f"{node.notifier.streams} streams are open, not {count}")
