"""Tests trials, which run a definition without publishing it, over HTTP and in the client."""

from __future__ import annotations

import asyncio
import datetime
import inspect
import io
import subprocess
from collections.abc import Callable, Iterator
from pathlib import Path
from typing import Any

import httpx
import pytest

from grampus.errors import GrampusError, InvalidInput, UsageError
from grampus.ledger.runs.queries.queries import RunQueries
from grampus.sdk.answers import Retried, Started, Submitted
from grampus.sdk.client import Client
from grampus.sdk.loading.load import load
from tests.integration.api_node import TOKEN, Node, an_id, play, play_live, problem_of, shell

TRIAL = "/api/v1/runs:trial"


def test_a_definition_runs_and_is_not_published(tmp_path: Path) -> None:
    async def scenario(node: Node) -> None:
        await node.apply(shell("w", "a"))
        params = [{"name": "n", "type": "int", "default": 3}]
        body = {"definition": shell("w", "a", "b", params=params), "id": an_id(7)}
        answer = await node.client.post(TRIAL, json=body)
        assert (answer.status_code, answer.json()) == (202, {"id": an_id(7), "created": True})
        assert answer.headers["location"] == f"/api/v1/runs/{an_id(7)}"
        assert (await node.client.post(TRIAL, json=body)).json()["created"] is False
        run = (await node.client.get(f"/api/v1/runs/{an_id(7)}")).json()
        assert (run["workflow"], run["version"], run["trial"]) == ("w", 2, True)
        assert (run["tasks"], run["params"]) == (2, {"n": 3})
        (listed,) = (await node.client.get("/api/v1/workflows")).json()["items"]
        assert (listed["version"], len(listed["definition"]["tasks"])) == (1, 1)
        story = (await node.client.get(f"/api/v1/runs/{an_id(7)}/story")).json()["items"]
        assert story[0]["text"] == "submitted as a trial: w version 2"
        for path in ("overview", "workflows/w/grid"):
            (brief,) = (await node.client.get(f"/api/v1/{path}")).json()["runs"]
            assert brief["trial"] is True
        # The definition of a trial can be read, but only its run can be retried.
        tried = (await node.client.get("/api/v1/workflows/w?version=2")).json()
        assert (tried["trial"], len(tried["definition"]["tasks"])) == (True, 2)
        again = {"workflow": "w", "version": 2}
        said = problem_of(await node.client.post("/api/v1/runs", json=again), 409, "conflict")
        assert "version 2 of w was tried and not published" in said["detail"]
        batch = (await node.client.post("/api/v1/runs:batch", json={"items": [again]})).json()
        assert "not published" in batch["items"][0]["problem"]["detail"]
        # A different request with the same ID.
        other = {**body, "priority": 5}
        problem_of(await node.client.post(TRIAL, json=other), 409, "conflict")
        other = {"workflow": "w", "id": an_id(7)}
        problem_of(await node.client.post("/api/v1/runs", json=other), 409, "conflict")

    play(tmp_path, scenario)


def test_what_is_wrong_with_a_trial_is_told_and_nothing_is_there(tmp_path: Path) -> None:
    async def scenario(node: Node) -> None:
        needed = shell("w", "a", params=[{"name": "n", "type": "int", "required": True}])
        for body, status, kind in (
            ({"definition": needed}, 422, "invalid-input"),
            ({"definition": needed, "params": {"n": "x"}}, 422, "invalid-input"),
            ({"definition": shell("w!", "a")}, 422, "invalid-input"),
            ({"definition": shell("w", "a", bundle="a" * 64)}, 409, "missing-bundle"),
            ({"definition": shell("w", "a"), "version": 1}, 422, "invalid-input"),
        ):
            problem_of(await node.client.post(TRIAL, json=body), status, kind)
        assert (await node.client.get("/api/v1/runs")).json()["items"] == []
        assert await node.reads.query(RunQueries.workflow, "w", 1) is None

    play(tmp_path, scenario)


def in_a_thread(folder: Path, ask: Callable[[Client, Node], None]) -> None:
    async def scenario(node: Node, http: httpx.AsyncClient) -> None:
        await node.apply(shell("w", "a"))
        with Client(str(http.base_url), TOKEN) as client:
            await asyncio.to_thread(ask, client, node)

    play_live(folder, scenario)


def test_the_client_tries_a_file_or_a_function(tmp_path: Path) -> None:
    file = tmp_path / "w.yaml"
    file.write_text("workflow: w\ntasks:\n  a: {shell: 'true'}\n  b: {shell: 'true'}\n")

    async def scenario(node: Node, http: httpx.AsyncClient) -> None:
        await node.apply(shell("w", "a"))
        with Client(str(http.base_url), TOKEN) as client:
            run = await asyncio.to_thread(client.start, file, trial=True)
            assert (run.trial, run.version, run.tasks) == (True, 2, 2)
            (loaded,) = load(file)
            first, again = [
                await asyncio.to_thread(client.submit_trial, loaded, key="k") for _ in range(2)
            ]
            assert (first.created, again.created, again.id) == (True, False, first.id)
            assert (await asyncio.to_thread(client.workflow, "w")).version == 1
            with pytest.raises(UsageError, match="not the name 'w'"):
                client.start("w", trial=True)

    play_live(tmp_path, scenario)


CALLING = """
from grampus import task, workflow

@task
def fit():
    return 1

@workflow
def inner():
    return fit()

@workflow
def outer():
    return inner()
"""


def commit_all(folder: Path) -> str:
    git = ["git", "-C", str(folder), "-c", "user.name=a", "-c", "user.email=a@example.com"]
    for words in ("init -q", "add -A", "commit -qm one"):
        subprocess.run([*git, *words.split()], check=True)
    return subprocess.check_output([*git, "rev-parse", "HEAD"], text=True).strip()


def test_a_trial_and_the_workflows_that_it_calls_have_their_commit(tmp_path: Path) -> None:
    file = tmp_path / "code" / "calling.py"
    file.parent.mkdir()
    file.write_text(CALLING)
    commit = commit_all(file.parent)
    (outer,) = (each for each in load(file) if each.workflow.name == "outer")

    def ask(client: Client, node: Node) -> None:
        client.submit_trial(outer)
        origins = [client.version_origin(name, 1) for name in ("outer", "inner")]
        assert [each and each.commit for each in origins] == [commit, commit]

    in_a_thread(tmp_path, ask)


def test_a_start_from_python_that_is_refused_has_published_nothing(tmp_path: Path) -> None:
    file = tmp_path / "new.yaml"
    file.write_text(
        "workflow: new\nparams: {day: {type: date}, n: {type: list, default: []}}\n"
        "tasks: {a: {shell: 'true'}}\n"
    )

    def ask(client: Client, node: Node) -> None:
        for params, key in (({"day": "soon"}, None), ({}, None), ({"day": "2026-01-01"}, " ")):
            with pytest.raises(InvalidInput):
                client.start(file, params, key=key)
        assert [each.name for each in client.workflows()] == ["w"]
        # Values are what they are in JSON.
        run = client.start(file, {"day": datetime.date(2026, 1, 2), "n": (1, 2)})
        assert run.params == {"day": "2026-01-02", "n": [1, 2]}

    in_a_thread(tmp_path, ask)


def test_a_run_may_be_given_what_numpy_made(tmp_path: Path) -> None:
    np = pytest.importorskip("numpy")
    file = tmp_path / "new.yaml"
    file.write_text("workflow: new\nparams: {n: 1, l: [], f: 1.5}\ntasks: {a: {shell: 'true'}}\n")

    def ask(client: Client, node: Node) -> None:
        given = {"n": np.int64(3), "l": np.arange(2), "f": np.float64(0.5)}
        for what in (file, "new"):
            assert client.start(what, given).params == {"n": 3, "l": [0, 1], "f": 0.5}
        with pytest.raises(UsageError, match="a value of type range cannot be sent"):
            client.start("new", {"l": range(3)})

    in_a_thread(tmp_path, ask)


#: What each method takes beside the run.
MORE: dict[str, tuple[Any, ...]] = {
    "download_file": ("missing", "name", io.BytesIO()),
    "download_result": ("missing", Path("unused")),
    "download_table": ("missing", Path("unused.csv")),
    "download_input": ("missing", "code", "", Path("unused")),
    "declare_lost": ("a",), "result": ("a",), "result_info": ("a",), "result_bytes": ("a",),
    "wait": (0,), "task": ("a",), "elements": ("a",),
    "set_task": ("a", "SUCCEEDED"), "approve": ("a",), "decline": ("a",), "question": ("a",),
    "curves": ("a",), "files": ("a",), "read_file": ("a", "x"), "rendered_inputs": ("a",),
}  # fmt: skip
METHODS = [
    name
    for name, method in inspect.getmembers(Client, inspect.isfunction)
    if not name.startswith("_")
    and "run" in inspect.signature(method).parameters
    # They make another run each time.
    and name not in ("start_like", "submit_like")
]


def test_a_run_is_named_by_what_started_it_in_every_method(tmp_path: Path) -> None:
    def outcome(client: Client, name: str, run: object) -> object:
        try:
            answer = getattr(client, name)(run, *MORE.get(name, ()))
            return next(answer, None) if isinstance(answer, Iterator) else answer
        except (GrampusError, TimeoutError) as error:
            return type(error), str(error)

    def ask(client: Client, node: Node) -> None:
        assert {"wait", "run", "cancel", "tasks", "logs", "events", "story"} <= set(METHODS)
        for name in METHODS:
            run = client.start("w")
            whole = [run, Started(id=run.id), Submitted(id=run.id), Retried(id=run.id, round=2)]
            expected = outcome(client, name, run.id)
            assert [outcome(client, name, each) for each in whole] == [expected] * 4, name
            with pytest.raises(TypeError, match="by its id or by what `start` returned, not by 5"):
                getattr(client, name)(5, *MORE.get(name, ()))

    in_a_thread(tmp_path, ask)
