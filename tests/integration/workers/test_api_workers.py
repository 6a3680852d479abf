"""Tests the list of live attempts over HTTP."""

from __future__ import annotations

from pathlib import Path

from tests.integration.api_node import Node, play, shell


def test_the_attempts_of_a_worker_are_listed_until_they_end(tmp_path: Path) -> None:
    async def scenario(node: Node) -> None:
        await node.apply(shell("hello"))
        await node.staff()
        run = await node.start("hello")
        n = await node.begin(run)
        (worker,) = (await node.client.get("/api/v1/attempts")).json()["items"]
        assert (worker["worker"], worker["session"], worker["count"]) == ("w1", node.session, 1)
        (attempt,) = worker["attempts"]
        assert attempt.pop("started").endswith("Z")
        assert attempt == {
            "run": run, "workflow": "hello", "task": "one", "attempt": 1, "state": "STARTING"
        }  # fmt: skip
        await node.finish(n)
        assert (await node.client.get("/api/v1/attempts")).json() == {"items": []}

    play(tmp_path, scenario)
