"""Alerts over the HTTP API: rules, muted workflows, messages."""

from __future__ import annotations

from pathlib import Path
from typing import Any

import httpx
import msgspec
import pytest

from grampus.clock import SystemClock
from grampus.domain.run import AttemptState
from grampus.ledger.alerts.commands import OpenNotification
from grampus.ledger.alerts.queries import read_notification
from grampus.scheduler.core.notifications import TryResult
from grampus.server.alerts.message import compose
from grampus.server.alerts.workflow_runs import AlertRuns
from tests.integration.api_node import Node, play, problem_of

API = "/api/v1/alerts"


async def ready(node: Node) -> httpx.AsyncClient:
    """Stores connections."""
    kinds = {"team": ("slack", "https://chat.example/x"), "dw": ("sql", "sqlite:////x.db")}
    for name, (kind, url) in kinds.items():
        body = {"kind": kind, "fields": {"url": url}}
        made = await node.client.put(f"/api/v1/connections/{name}", json=body)
        assert made.status_code == 200, made.text
    return node.client


def test_a_rule_is_added_once_and_removed(tmp_path: Path) -> None:
    async def scenario(node: Node) -> None:
        api = await ready(node)
        body = {"on": ["late", "failed"], "to": "team", "workflows": "etl_*"}
        first, again = [await api.post(f"{API}/rules", json=body) for _ in range(2)]
        assert first.json() == again.json()
        assert (await api.get(f"{API}/rules")).json()["items"] == [first.json()]
        assert first.json()["on"] == ["failed", "late"]
        path = f"{API}/rules/{first.json()['id']}"
        assert (await api.delete(path)).status_code == 204
        problem_of(await api.delete(path), 404, "not-found")

    play(tmp_path, scenario)


@pytest.mark.parametrize(
    ("body", "place"),
    [
        ({"on": [], "to": "team"}, "on"),
        ({"on": ["broken"], "to": "team"}, "on.0"),
        ({"on": ["failed"], "to": "dw"}, "to"),
        ({"on": ["failed"], "to": "team", "workflows": "*etl"}, "workflows"),
        ({"on": ["failed"]}, "to"),
        ({"on": ["failed"], "to": "team", "run": "page_me"}, "to"),
        ({"on": ["worker"], "to": "team", "workflows": "etl"}, "workflows"),
    ],
)
def test_a_wrong_rule_has_one_problem(tmp_path: Path, body: dict[str, Any], place: str) -> None:
    async def scenario(node: Node) -> None:
        api = await ready(node)
        answer = await api.post(f"{API}/rules", json=body)
        found = problem_of(answer, 422, "invalid-input")
        assert [each["field"] for each in found["problems"]] == [place]
        assert (await api.get(f"{API}/rules")).json()["items"] == []

    play(tmp_path, scenario)


def test_mutes_and_messages(tmp_path: Path) -> None:
    async def scenario(node: Node) -> None:
        api = await ready(node)
        muted = await api.put(f"{API}/mutes", json={"workflows": "etl_*", "seconds": 60})
        assert (await api.get(f"{API}/mutes")).json()["items"] == [muted.json()]
        await api.put(f"{API}/mutes", json={"workflows": "etl_*", "seconds": 0})
        assert (await api.get(f"{API}/mutes")).json()["items"] == []
        problem_of(await api.post(f"{API}/notifications", json={"to": "no"}), 404, "not-found")
        # Nothing sends here: this node has no leader.
        ids = []
        for _ in range(3):
            made = await api.post(f"{API}/notifications", json={"to": "team"})
            assert made.status_code == 202
            ids.append(made.json()["id"])
        page = (await api.get(f"{API}/notifications", params={"limit": 2})).json()
        rest = await api.get(f"{API}/notifications", params={"limit": 2, "cursor": page["next"]})
        shown = page["items"] + rest.json()["items"]
        assert [each["id"] for each in shown] == ids[::-1]
        one = (await api.get(f"{API}/notifications/{ids[0]}")).json()
        assert (one["state"], one["alerts"]) == ("waiting", [])
        assert one["title"] == "A test message of Grampus for team"

    play(tmp_path, scenario)


def test_an_alert_starts_its_workflow_once(tmp_path: Path) -> None:
    """The leader tries again when it does not know the outcome. The message then says so."""

    async def scenario(node: Node) -> None:
        api = await ready(node)
        params = [{"name": "alert", "type": "dict", "default": {}}]
        task = {"name": "a", "action": {"type": "shell", "command": "true"}}
        await node.apply({"name": "page_me", "params": params, "tasks": [task]})
        rule = {"on": ["failed"], "run": "page_me"}
        assert (await api.post(f"{API}/rules", json=rule)).status_code == 200
        made = await api.post(f"{API}/notifications", json={"to": "run:page_me"})
        found = await node.reads.query(read_notification, made.json()["id"], 10)
        assert found is not None
        runs = AlertRuns(node.proposer, node.reads, SystemClock())
        for is_repeated in (False, True, True):
            view = msgspec.structs.replace(found[0], is_repeated=is_repeated)
            assert await runs.start("page_me", compose("c1", "", view, found[1])) == TryResult()
        (run,) = (await api.get("/api/v1/runs")).json()["items"]
        assert run["workflow"] == "page_me"

    play(tmp_path, scenario)


def test_the_log_has_the_titles_that_receivers_saw(tmp_path: Path) -> None:
    async def scenario(node: Node) -> None:
        api = await ready(node)
        await node.staff()
        await api.post(f"{API}/rules", json={"on": ["failed"], "to": "team"})
        task = {"name": "a", "action": {"type": "shell", "command": "no"}}
        await node.apply({"name": "etl", "tasks": [task]})
        for _ in range(3):
            run = await node.start("etl")
            await node.finish(await node.begin(run), AttemptState.FAILED)
        await node.proposer.propose(OpenNotification(1, node.epoch, "team"))  # type: ignore[arg-type]
        (message,) = (await api.get(f"{API}/notifications")).json()["items"]
        assert (message["count"], message["title"]) == (3, "3 runs failed: etl")
        found = await node.reads.query(read_notification, message["id"], 10)
        assert found is not None
        assert compose("c1", "", *found).title == message["title"]

    play(tmp_path, scenario)


def test_the_run_for_an_alert_has_the_window_of_the_run_that_failed(tmp_path: Path) -> None:
    async def scenario(node: Node) -> None:
        api = await ready(node)
        await node.staff()
        task = {"name": "a", "action": {"type": "shell", "command": "true"}}
        params = [
            {"name": "alert", "type": "dict", "default": {}},
            {"name": "start", "default": "{{ tick.start }}"},
        ]
        await node.apply({"name": "page_me", "params": params, "tasks": [task]})
        schedule = {"cron": "0 2 * * *", "tz": "Asia/Tokyo"}
        await node.apply({"name": "etl", "schedule": schedule, "tasks": [task]})
        await api.post(f"{API}/rules", json={"on": ["failed"], "run": "page_me"})
        made = await api.post("/api/v1/runs", json={"workflow": "etl", "tick": "2026-01-20"})
        await node.finish(await node.begin(made.json()["id"]), AttemptState.FAILED)
        await node.proposer.propose(OpenNotification(1, node.epoch, "run:page_me"))  # type: ignore[arg-type]
        (message,) = (await api.get(f"{API}/notifications")).json()["items"]
        found = await node.reads.query(read_notification, message["id"], 10)
        runs = AlertRuns(node.proposer, node.reads, SystemClock())
        assert await runs.start("page_me", compose("c1", "", *found)) == TryResult()
        handler, failed = (await api.get("/api/v1/runs")).json()["items"]
        assert handler["tick"] == failed["tick"]
        assert handler["params"]["start"] == "2026-01-19T02:00:00+09:00"
        tick = handler["params"]["alert"]["alerts"][0]["tick"]
        assert (tick["date"], tick["tz"]) == ("2026-01-20", "Asia/Tokyo")

    play(tmp_path, scenario)
