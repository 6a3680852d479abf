"""Tests the overview over HTTP, and that all clients share one answer."""

from __future__ import annotations

import asyncio
import threading
from pathlib import Path
from typing import Any
from unittest.mock import Mock

import msgspec
import pytest

from grampus.api import shared_answer
from grampus.api.shared_answer import SharedAnswer
from grampus.cli.submit.definition import job_task, with_kept_files
from grampus.domain.access.visible import ALL_NAMES
from grampus.domain.run import AttemptState
from grampus.errors import Overloaded
from grampus.ledger.restores.commands import DecideHeld, MarkRestored
from grampus.ledger.runs.queries.jobs import MAX_JOBS_OF_USER
from grampus.ledger.runs.queries.queries import RunQueries
from grampus.sdk.models.scoring import score_workflow
from grampus.sdk.models.update_task import update_workflow
from tests.integration.api_node import Node, play, problem_of, shell
from tests.integration.api_team import Member, add_user, upgrade

OVERVIEW = "/api/v1/overview"


async def read(node: Node) -> dict[str, Any]:
    answer = await node.client.get(OVERVIEW)
    assert answer.status_code == 200, answer.text
    found: dict[str, Any] = answer.json()
    return found


def test_the_overview_shows_what_fails_and_what_waits(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(shared_answer, "MIN_LIFE_MS", 0)
    monkeypatch.setattr(shared_answer, "LIFE_FACTOR", 0)

    async def scenario(node: Node) -> None:
        await node.apply(shell("hello"))
        await node.apply(shell("idle"))
        await node.staff()
        run = await node.start("hello")
        await node.finish(await node.begin(run), AttemptState.FAILED)
        waiting = await node.start("hello")
        found = await read(node)
        hello, idle = found["workflows"]
        assert idle == {
            "name": "idle", "paused": False, "newest": None, "failing": None, "history": [],
            "tags": [], "owners": [],
        }  # fmt: skip
        shown = (await node.client.get(f"/api/v1/runs/{run}")).json()
        assert shown.pop("may_have_models") is False
        assert shown.pop("outdated") == ""
        assert shown.pop("has_drafts") is False
        assert shown.pop("why_unshared") == ""
        assert shown.pop("team") == ""
        origin = [shown.pop(name) for name in ("by", "event", "topic", "is_replica")]
        assert origin == ["", None, "", False]
        details = [shown.pop(name) for name in ("datasets", "private_datasets", "undone_writes")]
        assert details == [[], False, False]
        assert hello["failing"] == {
            "run": shown,
            "since": shown["ended"],
            "in_a_row": 1,
            "newest_version": 1,
        }
        assert [each["id"] for each in hello["history"]] == [waiting, run]
        assert hello["newest"] == hello["history"][0] == found["runs"][0]
        assert found["runs"][1] == {key: shown[key] for key in found["runs"][1]}
        assert found["running"] == {"count": 0, "runs": []}
        assert found["waiting"]["count"] == 1
        assert found["waiting"]["runs"][0]["id"] == waiting
        assert (found["more"], found["next"]) == (0, [])
        assert found["revision"] > 0

    play(tmp_path, scenario)


async def submit(member: Member, name: str, *command: str, each: tuple[str, ...] = ()) -> str:
    action = {"type": "shell", "command": job_task(command, each, [], [], {})["shell"]}
    task: dict[str, Any] = {"name": "job", "action": action}
    if each:
        task["map"] = [{"lr": 1}]
    body = {"definition": {"name": name, "tasks": [task]}}
    id: str = (await member.do("POST", "/runs:trial", body))["id"]
    return id


def test_jobs_and_held_work_are_shown_to_those_who_may_see_them(tmp_path: Path) -> None:
    async def scenario(node: Node) -> None:
        root = await upgrade(node)
        ann = await add_user(node, "ann", "author", "ml_*")
        bob = await add_user(node, "bob", "author", "ml_*", "hr_*")
        first = await submit(ann, "ml_job", "train", "postgres://u:hunter22@db/x", "{a}")
        await ann.do("POST", "/runs:trial", {"definition": shell("ml_no_job")})
        for number in range(MAX_JOBS_OF_USER + 1):
            await submit(bob, "hr_job", "train", "--seed", str(number))
        await submit(ann, "ml_sweep", "train", "--lr={lr}", each=("lr=1",))
        await node.proposer.propose(MarkRestored(1, True))
        await node.proposer.propose(DecideHeld(2, "ann", True, "root"))

        hers = await ann.get("/overview")
        assert [each["job"] for each in hers["jobs"]] == [
            {"command": "train --lr={lr}", "by": "ann"},
            {"command": "train postgres://u:***@db/x '{a}'", "by": "ann"},
        ]
        assert (await ann.get("/runs"))["items"][-1] == hers["jobs"][1]
        everyone = await root.get("/overview")
        assert [each["job"]["by"] for each in everyone["jobs"]].count("bob") == MAX_JOBS_OF_USER
        assert everyone["jobs"][-1]["id"] == first
        # An admin also counts bob, whom nobody has released.
        assert (hers["held"], everyone["held"]) == (3, 5 + MAX_JOBS_OF_USER)

    play(tmp_path, scenario)


def test_a_job_shows_its_variables_and_flags_but_no_secrets(tmp_path: Path) -> None:
    async def scenario(node: Node) -> None:
        root = await upgrade(node)
        command = ["train", "--hub-token", "hf_abc", "--max-tokens", "9"]
        env = ["LR=3e-4", "CONF={a}", "WANDB_API_KEY=abc", "DB=postgres://u:a/b c@db/x"]
        task = with_kept_files(job_task(command, [], env, [], {}), "1G")
        task |= {"name": "job", "action": {"type": "shell", "command": task.pop("shell")}}
        await root.do("POST", "/runs:trial", {"definition": {"name": "fit", "tasks": [task]}})
        (run,) = (await root.get("/overview"))["jobs"]
        assert run["job"]["command"] == (
            "CONF={a} DB=postgres://u:***@db/x LR=3e-4 WANDB_API_KEY=***"
            " train --hub-token *** --max-tokens 9"
        )

    play(tmp_path, scenario)


def test_scoring_and_updating_a_model_are_jobs(tmp_path: Path) -> None:
    async def scenario(node: Node) -> None:
        root = await upgrade(node)
        await root.add_model("m", b"weights")
        for loaded in (
            update_workflow("m@prod", Mock(requires=()), "new.npz", [], None),
            score_workflow("m", ["/in/*.csv"], "/out", parts=2),
        ):
            await root.do(
                "POST", "/runs:trial", {"definition": msgspec.to_builtins(loaded.workflow)}
            )
        assert [each["job"]["command"] for each in (await root.get("/overview"))["jobs"]] == [
            "model score m --in '/in/*.csv' --out /out",
            "model update m@prod new.npz",
        ]

    play(tmp_path, scenario)


def test_all_clients_share_an_answer_for_a_second(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(shared_answer, "MIN_LIFE_MS", 3_600_000)

    async def scenario(node: Node) -> None:
        await node.apply(shell("hello"))
        before, *others = await asyncio.gather(*(read(node) for _ in range(5)))
        assert others == [before] * 4
        await node.start("hello")
        assert await read(node) == before
        node.app.state.shared.overviews[ALL_NAMES]._until = 0
        assert (await read(node))["waiting"]["count"] == 1

    play(tmp_path, scenario)


def test_a_client_that_has_the_kept_answer_gets_304(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(shared_answer, "MIN_LIFE_MS", 3_600_000)

    async def scenario(node: Node) -> None:
        await node.apply(shell("hello"))
        tag = (await node.client.get(OVERVIEW)).headers["etag"]
        headers = {"If-None-Match": tag}
        assert (await node.client.get(OVERVIEW, headers=headers)).status_code == 304
        await node.start("hello")
        same = await node.client.get(OVERVIEW, headers=headers)
        assert (same.status_code, same.headers["etag"]) == (304, tag)
        node.app.state.shared.overviews[ALL_NAMES]._until = 0
        answer = await node.client.get(OVERVIEW, headers=headers)
        assert (answer.status_code, answer.headers["etag"] != tag) == (200, True)

    play(tmp_path, scenario)


def test_an_answer_is_computed_once_for_all_clients_that_wait(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    calls, arrived, all_wait = [], [], threading.Event()
    get = SharedAnswer.get

    def counted(*arguments):
        arrived.append(True)
        if len(arrived) == 5:
            asyncio.get_running_loop().call_soon(all_wait.set)
        return get(*arguments)

    monkeypatch.setattr(SharedAnswer, "get", counted)

    def slow(queries: RunQueries, visible: object) -> None:
        calls.append(queries)
        assert all_wait.wait(10)
        raise Overloaded("this read takes too long")

    monkeypatch.setattr(RunQueries, "overview", slow)

    async def scenario(node: Node) -> None:
        for answer in await asyncio.gather(*(node.client.get(OVERVIEW) for _ in range(5))):
            problem_of(answer, 429, "overloaded")
        assert len(calls) == 1
        problem_of(await node.client.get(OVERVIEW), 429, "overloaded")
        assert len(calls) == 2

    play(tmp_path, scenario)


def test_health_and_status_take_stale_like_other_reads(tmp_path: Path, monkeypatch) -> None:
    monkeypatch.setattr("grampus.api.stale_header.MAX_SILENCE_MS", 0)

    async def scenario(node: Node) -> None:
        node.status.cut_off = True
        for path in ("health", "health?stale=true", "cluster?stale=true"):
            answer = await node.client.get(f"/api/v1/{path}")
            assert (answer.status_code, "grampus-stale" in answer.headers) == (200, True)

    play(tmp_path, scenario)


def test_without_a_majority_the_overview_needs_stale(tmp_path: Path) -> None:
    async def scenario(node: Node) -> None:
        await read(node)
        node.status.cut_off = True
        problem_of(await node.client.get(OVERVIEW), 503, "no-quorum")
        answer = await node.client.get(f"{OVERVIEW}?stale=true")
        assert answer.status_code == 200
        assert "grampus-stale" in answer.headers

    play(tmp_path, scenario)


def test_an_answer_without_a_majority_is_not_kept_for_clients_that_need_a_current_one(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(shared_answer, "MIN_LIFE_MS", 3_600_000)

    async def scenario(node: Node) -> None:
        await node.apply(shell("hello"))
        node.status.cut_off = True
        before = await node.client.get(f"{OVERVIEW}?stale=true")
        node.status.cut_off = False
        await node.start("hello")
        again = await node.client.get(f"{OVERVIEW}?stale=true")
        assert again.json() == before.json()
        assert (await read(node))["waiting"]["count"] == 1

    play(tmp_path, scenario)
