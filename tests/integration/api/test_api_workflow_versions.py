"""Tests the versions of a workflow over HTTP, and their graphs."""

from __future__ import annotations

from pathlib import Path

from tests.integration.api_node import Node, play, problem_of, shell


def test_versions_are_told_newest_first_also_after_the_workflow_was_deleted(tmp_path: Path) -> None:
    async def scenario(node: Node) -> None:
        for tasks in ("a", "ab", "abc"):
            await node.apply(shell("w", *tasks))
        trial = await node.client.post("/api/v1/runs:trial", json={"definition": shell("w", "t")})
        assert trial.status_code == 202, trial.text
        path = "/api/v1/workflows/w/versions"
        first = (await node.client.get(f"{path}?limit=2")).json()
        rest = (await node.client.get(f"{path}?limit=2&cursor={first['next']}")).json()
        told = first["items"] + rest["items"]
        assert [(v["version"], v["trial"]) for v in told] == [
            (4, True), (3, False), (2, False), (1, False)
        ]  # fmt: skip
        assert rest["next"] is None
        newest = (await node.client.get("/api/v1/workflows/w")).json()
        assert told[1]["applied_at"] == newest["applied_at"]
        await node.client.post(f"/api/v1/runs/{trial.json()['id']}/cancel")
        assert (await node.client.delete("/api/v1/workflows/w")).status_code == 204
        assert len((await node.client.get(path)).json()["items"]) == 4
        problem_of(await node.client.get("/api/v1/workflows/v/versions"), 404, "not-found")

    play(tmp_path, scenario)


def test_the_graph_has_the_tasks_that_each_task_waits_for(tmp_path: Path) -> None:
    async def scenario(node: Node) -> None:
        await node.apply(shell("w", "a"))
        flow = shell("w", "a", "b", "c")
        flow["tasks"][0]["after"] = ["c"]
        flow["tasks"][1]["after"] = ["a", "c"]
        await node.apply(flow)
        path = "/api/v1/workflows/w/graph"
        plain = {"kind": "shell", "task_group": "", "operator": ""}
        assert (await node.client.get(path)).json() == {
            "datasets": [],
            "name": "w",
            "version": 2,
            "tasks": [
                {"name": "a", **plain, "after": [2], "rules": []},
                {"name": "b", **plain, "after": [0, 2], "rules": []},
                {"name": "c", **plain, "after": [], "rules": []},
            ],
        }
        old = (await node.client.get(f"{path}?version=1")).json()
        assert (old["version"], [task["name"] for task in old["tasks"]]) == (1, ["a"])
        problem_of(await node.client.get(f"{path}?version=3"), 404, "not-found")
        await node.client.delete("/api/v1/workflows/w")
        problem_of(await node.client.get(path), 404, "not-found")
        assert (await node.client.get(f"{path}?version=2")).status_code == 200

    play(tmp_path, scenario)
