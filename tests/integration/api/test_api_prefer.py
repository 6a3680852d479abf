"""Tests the header `Prefer`: answers that are held back until something has changed."""

from __future__ import annotations

import asyncio
from pathlib import Path

import httpx
import pytest

from grampus.api import run_notifier
from grampus.api.requests import preferences
from grampus.ledger.runs.events import RunFinished, RunPaused
from tests.integration.api_node import Node, play_live, shell
from tests.integration.api_streams import streams


def test_an_answer_is_held_back_until_the_run_is_final(tmp_path: Path) -> None:
    async def scenario(node: Node, client: httpx.AsyncClient) -> None:
        await node.apply(shell("w", "a", "b"))
        await node.staff()
        run = await node.start("w")

        async def state(**headers: str) -> str:
            answer = await client.get(f"/api/v1/runs/{run}", headers=headers)
            return str(answer.json()["state"])

        asked = asyncio.create_task(state(Prefer="respond-async, wait=30"))
        await streams(node, 1)
        with (
            node.notifier.watch(run) as everything,
            node.notifier.watch(run, (RunFinished,)) as end,
        ):
            await node.finish(await node.begin(run, 0))
            assert (everything.consume(), end.consume()) == (True, False)
            assert await state() == await state(Prefer="wait=0") == "RUNNING"
            assert not asked.done()
            await node.finish(await node.begin(run, 1))
            assert end.consume()
        assert await asked == await state(Prefer="wait=30") == "SUCCEEDED"
        await streams(node, 0)

    play_live(tmp_path, scenario)


def test_an_answer_is_not_held_back_by_a_server_that_stops_or_has_too_many(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    async def scenario(node: Node, client: httpx.AsyncClient) -> None:
        await node.apply(shell("w"))
        run = await node.start("w")
        with monkeypatch.context() as patch:
            patch.setattr(preferences, "MAX_STREAMS", 0)
            await client.get(f"/api/v1/runs/{run}", headers={"Prefer": "wait=30"})
        asked = asyncio.create_task(
            client.get(f"/api/v1/runs/{run}", headers={"Prefer": "wait=30"})
        )
        await streams(node, 1)
        node.notifier.close()
        assert (await asked).json()["state"] == "RUNNING"

    play_live(tmp_path, scenario)


@pytest.mark.parametrize(
    ("prefer", "seconds"),
    [
        (None, 0),
        ("", 0),
        ("wait=7", 7),
        ('respond-async; x=1, Wait = "7"', 7),
        ("wait=3600", 30),
        ("wait=-1", 0),
        ("wait=1.5", 0),
        ("await=7", 0),
        ("wait", 0),
    ],
)
def test_what_may_be_preferred(prefer: str | None, seconds: int) -> None:
    assert preferences.wait_seconds(prefer) == seconds


def test_a_bell_rung_while_reading_is_heard() -> None:
    facts = [(1, "r"), (2, "nobody")]

    async def scenario() -> None:
        bells = run_notifier.RunNotifier()
        with bells.watch("r") as woken, bells.watch("other") as other:
            woken.clear()
            bells.on_commit(1, [RunPaused(revision=n, at=1, run=run, by="u") for n, run in facts])
            assert await woken.wait(0.0) is True
            assert woken.consume() is True
            assert woken.consume() is False
            assert await woken.wait(0.0) is False
            assert other.consume() is False
            assert bells.streams == 2
            assert bells.has_waiters
            bells.close()
            assert woken.closed
            assert await woken.wait(0.0) is True
        assert bells.streams == 0
        assert not bells.has_waiters
        with bells.watch("late") as late:
            assert late.closed

    asyncio.run(scenario())
