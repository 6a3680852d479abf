"""Tests that repeated reads are answered 304 until a run or a workflow changes."""

from __future__ import annotations

import asyncio
from pathlib import Path

import pytest

from tests.integration.api_node import Node, play, problem_of, shell


def test_a_read_is_repeated_only_after_a_change(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    async def scenario(node: Node) -> None:
        await node.apply(shell("w"))
        run = await node.start("w")
        paths = ["runs", "runs?state=RUNNING", f"runs/{run}", "runs/last", f"runs/{run}/tasks"]
        paths.append("workflows/w/grid")
        tags = {}
        for path in paths:
            answer = await node.client.get(f"/api/v1/{path}")
            assert answer.status_code == 200
            tags[path] = answer.headers["etag"]
        with monkeypatch.context() as patch:
            patch.setattr(node.reads, "query", None)  # There is no query for a 304.
            for path, tag in tags.items():
                for given in (tag, tag.removeprefix("W/"), f'"x", {tag}'):
                    headers = {"If-None-Match": given}
                    answer = await node.client.get(f"/api/v1/{path}", headers=headers)
                    assert (answer.status_code, answer.content) == (304, b"")
                    assert answer.headers["etag"] == tag
        # Nodes write keys all the time. An unchanged workflow changes nothing either.
        await node.client.put("/api/v1/kv/a", content=b"1")
        await node.apply(shell("w"))
        for path, tag in tags.items():
            answer = await node.client.get(f"/api/v1/{path}", headers={"If-None-Match": tag})
            assert answer.status_code == 304
        await node.start("w")
        for path, tag in tags.items():
            answer = await node.client.get(f"/api/v1/{path}", headers={"If-None-Match": tag})
            assert (answer.status_code, answer.headers["etag"] != tag) == (200, True)

    play(tmp_path, scenario)


@pytest.mark.parametrize(("given", "status"), [("*", 200), ("", 200), ('"x"', 200), ("x", 422)])
def test_another_tag_gets_the_answer_and_a_malformed_one_an_error(
    tmp_path: Path, given: str, status: int
) -> None:
    async def scenario(node: Node) -> None:
        answer = await node.client.get("/api/v1/runs", headers={"If-None-Match": given})
        assert answer.status_code == status
        if status == 422:
            (found,) = problem_of(answer, 422, "invalid-input")["problems"]
            assert found["field"] == "header.If-None-Match"

    play(tmp_path, scenario)


def test_without_a_majority_a_known_answer_is_not_confirmed(tmp_path: Path) -> None:
    async def scenario(node: Node) -> None:
        tag = (await node.client.get("/api/v1/runs")).headers["etag"]
        node.status.cut_off = True
        headers = {"If-None-Match": tag}
        problem_of(await node.client.get("/api/v1/runs", headers=headers), 503, "no-quorum")
        answer = await node.client.get("/api/v1/runs?stale=true", headers=headers)
        assert (answer.status_code, "grampus-stale" in answer.headers) == (304, True)

    play(tmp_path, scenario)


def test_a_request_that_waits_for_the_end_of_a_run_is_compared_when_it_has_waited(
    tmp_path: Path,
) -> None:
    async def scenario(node: Node) -> None:
        await node.apply(shell("w"))
        await node.staff()
        run = await node.start("w")
        n = await node.begin(run)
        path = f"/api/v1/runs/{run}"
        tag = (await node.client.get(path)).headers["etag"]
        headers = {"If-None-Match": tag, "Prefer": "wait=1"}
        assert (await node.client.get(path, headers=headers)).status_code == 304
        headers["Prefer"] = "wait=30"
        waiting = asyncio.create_task(node.client.get(path, headers=headers))
        while not node.notifier.streams:  # noqa: ASYNC110, there is no notification
            await asyncio.sleep(0.01)
        await node.finish(n)
        answer = await waiting
        assert (answer.status_code, answer.json()["state"]) == (200, "SUCCEEDED")
        headers = {"If-None-Match": answer.headers["etag"], "Prefer": "wait=30"}
        assert (await node.client.get(path, headers=headers)).status_code == 304

    play(tmp_path, scenario)
