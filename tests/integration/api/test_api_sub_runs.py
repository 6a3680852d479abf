"""Tests runs over HTTP that tasks of other runs have started."""

from __future__ import annotations

from pathlib import Path
from typing import Any

from grampus.ledger.runs.commands import BeginLeadership
from grampus.ledger.runs.flow_commands import DecideTasks, Decision, NewRun
from tests.integration.api_node import Node, play, shell


def report(**params: str) -> dict[str, Any]:
    action = {"type": "workflow", "name": "clean", "params": params}
    return {"name": "report", "tasks": [{"name": "first", "action": action}]}


def test_publishing_says_what_will_go_wrong(tmp_path: Path) -> None:
    async def scenario(node: Node) -> None:
        note = (await node.apply(report(dya="2026-11-21")))["note"]
        assert note == "first will fail: there is no workflow clean yet"
        await node.apply(shell("clean", params=[{"name": "day", "required": True}]))
        note = (await node.apply(report(dya="2026-11-21")))["note"]
        assert note == "first will fail: clean has no param `dya` (did you mean `day`?)"
        assert (await node.apply(report()))["note"] == "first will fail: clean needs day"

    play(tmp_path, scenario)


def test_publishing_says_which_wait_will_fail(tmp_path: Path) -> None:
    def waits(after: str) -> dict[str, Any]:
        action = {"type": "wait", "after": after}
        return {"name": "report", "tasks": [{"name": "first", "action": action}]}

    async def scenario(node: Node) -> None:
        note = (await node.apply(waits("clean/load")))["note"]
        assert note == "first will fail: there is no workflow clean yet"
        await node.apply(shell("clean"))
        assert (await node.apply(waits("clean")))["note"] == ""
        note = (await node.apply(waits("clean/laod")))["note"]
        assert note.startswith("first will fail: clean has no task `laod`")

    play(tmp_path, scenario)


def test_each_run_names_the_other(tmp_path: Path) -> None:
    async def scenario(node: Node) -> None:
        await node.apply(shell("clean"))
        await node.apply(report())
        run = (await node.client.post("/api/v1/runs", json={"workflow": "report"})).json()["id"]
        opened = next(
            event["revision"]
            for event in (await node.client.get(f"/api/v1/runs/{run}/story")).json()["items"]
            if event["type"] == "task.work"
        )
        decision = Decision(run, 0, opened, "go", start=NewRun(1, b"{}"))
        (epoch,) = await node.proposer.propose(BeginLeadership(1, "n", 1))
        assert await node.proposer.propose(DecideTasks(1, epoch, (decision,))) == [[True]]
        (child,) = (await node.client.get(f"/api/v1/runs?parent={run}")).json()["items"]
        assert (child["workflow"], child["parent"], child["parent_task"]) == (
            "clean", run, "first",
        )  # fmt: skip
        (task,) = (await node.client.get(f"/api/v1/runs/{run}/tasks")).json()["items"]
        assert (task["state"], task["sub_run"]) == ("RUNNING", child["id"])
        parent = (await node.client.get(f"/api/v1/runs/{run}")).json()
        assert (parent["parent"], parent["parent_task"]) == (None, "")
        found = (await node.client.get(f"/api/v1/runs/{run}/explain")).json()
        assert [reason["code"] for reason in found["tasks"][0]["reasons"]] == ["sub-run"]

    play(tmp_path, scenario)
