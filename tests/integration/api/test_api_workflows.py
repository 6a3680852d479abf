"""Tests workflows and bundles over HTTP, and the errors about invalid ones."""

from __future__ import annotations

import hashlib
import secrets
from collections.abc import AsyncIterator
from pathlib import Path

import msgspec
import pytest

from grampus.domain import required_version
from grampus.domain.workflow import read_workflow
from grampus.ledger import versions
from grampus.ledger.commands import RaiseVersion
from grampus.ledger.runs.queries.queries import RunQueries
from grampus.ledger.vault.commands import AddVaultKey, PutItem
from tests.integration.api_node import Node, play, problem_of, shell


def test_a_definition_is_stored_once_and_read_back_as_it_was(tmp_path: Path) -> None:
    async def scenario(node: Node) -> None:
        definition = shell("hello", "a", "b", description="greets")
        assert await node.apply(definition) == {
            "name": "hello", "version": 1, "created": True, "note": "",
        }  # fmt: skip
        assert (await node.apply(definition))["created"] is False
        assert (await node.apply(shell("hello", "a")))["version"] == 2
        newest = (await node.client.get("/api/v1/workflows/hello")).json()
        assert (newest["version"], len(newest["definition"]["tasks"])) == (2, 1)
        first = (await node.client.get("/api/v1/workflows/hello?version=1")).json()
        given = msgspec.json.encode(definition)
        shown = msgspec.json.encode(first["definition"])
        assert read_workflow(shown) == read_workflow(given)
        assert first["applied_at"].endswith("Z")
        assert first["paused"] is False
        problem_of(await node.client.get("/api/v1/workflows/hello?version=9"), 404, "not-found")
        problem_of(await node.client.get("/api/v1/workflows/nobody"), 404, "not-found")

    play(tmp_path, scenario)


def test_what_the_cluster_cannot_read_yet_is_refused_with_the_reason(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    slots = required_version.Feature(
        versions.newest(), "Task.slots", "slots of tasks", lambda w: w.tasks[0].slots > 1
    )
    monkeypatch.setattr(required_version, "NEW_FEATURES", (slots,))

    async def scenario(node: Node) -> None:
        definition = shell("wide", "a")
        await node.apply(definition)
        definition["tasks"][0]["slots"] = 2
        answer = await node.client.post("/api/v1/workflows", json={"definition": definition})
        said = problem_of(answer, 409, "version-mismatch")["detail"]
        assert said.startswith("this workflow needs slots of tasks, which the cluster will")
        await node.proposer.propose(RaiseVersion(1, versions.newest()))  # type: ignore[arg-type]
        assert (await node.apply(definition))["version"] == 2

    play(tmp_path, scenario, version=versions.OLDEST_APPLIED)


def test_mentioned_tasks_become_upstream_whatever_the_client_forgot(tmp_path: Path) -> None:
    async def scenario(node: Node) -> None:
        definition = shell("chain", "a", "b")
        definition["tasks"][1]["action"]["command"] = "echo {{ tasks.a.output }}"
        await node.apply(definition)
        shown = (await node.client.get("/api/v1/workflows/chain")).json()["definition"]
        assert shown["tasks"][1]["after"] == ["a"]

    play(tmp_path, scenario)


def test_all_that_is_wrong_is_told_at_once_and_nothing_is_stored(tmp_path: Path) -> None:
    async def scenario(node: Node) -> None:
        definition = shell("bad name!", "a", "a")
        definition["tasks"][0]["after"] = ["nobody"]
        answer = await node.client.post("/api/v1/workflows", json={"definition": definition})
        found = problem_of(answer, 422, "invalid-input")["problems"]
        assert {"workflow", "tasks.a", "tasks.a.after"} <= {p["field"] for p in found}
        assert (await node.client.get("/api/v1/workflows")).json() == {"items": [], "next": None}

    play(tmp_path, scenario)


@pytest.mark.parametrize(
    ("body", "field", "words"),
    [
        ({"definitoin": {}}, "definitoin", "did you mean `definition`"),
        ({}, "definition", "required"),
        ({"definition": []}, "definition", "dictionary"),
        ([], "", "dictionary"),
        (
            {"definition": {"name": "x", "tasks": [], "descripton": ""}},
            "descripton",
            "did you mean `description`",
        ),
        (
            {"definition": {"name": "x", "tasks": [{**shell("x", "a")["tasks"][0], "retries": 2}]}},
            "tasks.a.retries",
            "no field `retries`",
        ),
        ({"definition": {"name": 5, "tasks": []}}, "name", "expected `str`"),
        ({"definition": {"name": "x", "tasks": [{"name": "a", "action": {"type": "exec"}}]}},
         "tasks.a.action.type", "exec"),
    ],
)  # fmt: skip
def test_a_wrong_field_is_named_with_what_was_meant(
    tmp_path: Path, body: object, field: str, words: str
) -> None:
    async def scenario(node: Node) -> None:
        answer = await node.client.post("/api/v1/workflows", json=body)
        found = problem_of(answer, 422, "invalid-input")["problems"]
        assert words in {p.get("field", ""): p["message"] for p in found}[field]

    play(tmp_path, scenario)


@pytest.mark.parametrize(
    "content",
    [
        b"", b"{", b"\xff\xfe", b'{"definition": NaN}', b"[" * 100_000,
        b'{"definition": "\\ud800"}', '{"definition": "größe"}'.encode("latin-1"),
    ],
)  # fmt: skip
def test_what_is_no_json_is_malformed(tmp_path: Path, content: bytes) -> None:
    async def scenario(node: Node) -> None:
        problem_of(await node.client.post("/api/v1/workflows", content=content), 400, "malformed")
        problem_of(await node.client.post("/api/v1/runs", content=content), 400, "malformed")

    play(tmp_path, scenario)


def test_another_content_type_is_refused(tmp_path: Path) -> None:
    async def scenario(node: Node) -> None:
        answer = await node.client.post(
            "/api/v1/runs", content=b"a=b", headers={"Content-Type": "text/plain"}
        )
        problem_of(answer, 415, "unsupported-media-type")

    play(tmp_path, scenario)


async def endless(size: int) -> AsyncIterator[bytes]:
    """Yields a body, so that the request has no Content-Length."""
    for _ in range(size // 65536 + 1):
        yield b" " * 65536


@pytest.mark.parametrize(("path", "limit"), [("workflows", 8 << 20), ("runs", 1 << 20)])
def test_a_huge_body_is_cut_off_whether_or_not_it_says_its_size(
    tmp_path: Path, path: str, limit: int
) -> None:
    async def scenario(node: Node) -> None:
        told = await node.client.post(f"/api/v1/{path}", content=b" " * (limit + 1))
        problem_of(told, 413, "too-large")
        untold = await node.client.post(f"/api/v1/{path}", content=endless(limit))
        problem_of(untold, 413, "too-large")

    play(tmp_path, scenario)


def test_a_definition_that_fits_no_command_is_told_so(tmp_path: Path) -> None:
    async def scenario(node: Node) -> None:
        definition = shell("wide", *[f"t{i}" for i in range(2000)])
        for task in definition["tasks"]:
            task["description"] = secrets.token_hex(200)
        answer = await node.client.post("/api/v1/workflows", json={"definition": definition})
        assert "the limit is" in problem_of(answer, 413, "too-large")["detail"]

    play(tmp_path, scenario)


def test_workflows_are_paged_by_name(tmp_path: Path) -> None:
    async def scenario(node: Node) -> None:
        for name in ("b", "a", "c", "e", "d"):
            await node.apply(shell(name))
        seen: list[str] = []
        query: dict[str, str | int] = {"limit": 2}
        while True:
            page = (await node.client.get("/api/v1/workflows", params=query)).json()
            seen += [item["name"] for item in page["items"]]
            if page["next"] is None:
                break
            query["cursor"] = page["next"]
        assert seen == ["a", "b", "c", "d", "e"]

    play(tmp_path, scenario)


def test_a_paused_workflow_queues_its_runs_until_it_is_resumed(tmp_path: Path) -> None:
    async def scenario(node: Node) -> None:
        await node.apply(shell("w"))
        paused = await node.client.post("/api/v1/workflows/w/pause")
        assert paused.json() == {"name": "w", "paused": True}
        run = await node.start("w")
        assert (await node.client.get(f"/api/v1/runs/{run}")).json()["state"] == "QUEUED"
        resumed = await node.client.post("/api/v1/workflows/w/resume")
        assert resumed.json() == {"name": "w", "paused": False}
        assert (await node.client.get(f"/api/v1/runs/{run}")).json()["state"] == "RUNNING"
        problem_of(await node.client.post("/api/v1/workflows/x/pause"), 404, "not-found")

    play(tmp_path, scenario)


def test_a_workflow_with_active_runs_is_not_deleted(tmp_path: Path) -> None:
    async def scenario(node: Node) -> None:
        await node.apply(shell("w"))
        run = await node.start("w")
        problem_of(await node.client.delete("/api/v1/workflows/w"), 409, "conflict")
        await node.client.post(f"/api/v1/runs/{run}/cancel")
        deleted = await node.client.delete("/api/v1/workflows/w")
        assert (deleted.status_code, deleted.content) == (204, b"")
        problem_of(await node.client.delete("/api/v1/workflows/w"), 404, "not-found")

    play(tmp_path, scenario)


def test_a_bundle_is_stored_under_its_hash_and_only_then_may_be_named(tmp_path: Path) -> None:
    async def scenario(node: Node) -> None:
        data = b"bundle" * 100_000
        hash = hashlib.sha256(data).hexdigest()
        definition = shell("w", bundle=hash)
        refused = await node.client.post("/api/v1/workflows", json={"definition": definition})
        assert hash in problem_of(refused, 409, "missing-bundle")["detail"]
        assert (await node.client.head(f"/api/v1/bundles/{hash}")).status_code == 404
        for _ in range(2):
            stored = await node.client.put(f"/api/v1/bundles/{hash}", content=data)
            assert (stored.status_code, stored.content) == (204, b"")
        assert (await node.client.head(f"/api/v1/bundles/{hash}")).status_code == 200
        assert node.blobs.read(hash, 0, 1 << 20) == data
        assert (await node.apply(definition))["version"] == 1

    play(tmp_path, scenario)


def test_a_bundle_that_is_not_what_it_says_leaves_nothing_behind(tmp_path: Path) -> None:
    async def scenario(node: Node) -> None:
        hash = hashlib.sha256(b"right").hexdigest()
        wrong = await node.client.put(f"/api/v1/bundles/{hash}", content=b"wrong")
        problem_of(wrong, 422, "invalid-input")
        large = await node.client.put(f"/api/v1/bundles/{hash}", content=endless(256 << 20))
        problem_of(large, 413, "too-large")
        assert (await node.client.head(f"/api/v1/bundles/{hash}")).status_code == 404
        assert [p for p in (node.folder / "blobs").rglob("*") if p.is_file()] == []
        problem_of(await node.client.put("/api/v1/bundles/ABC", content=b""), 422, "invalid-input")
        problem_of(await node.client.put("/api/v1/bundles/..%2fx", content=b""), 404, "not-found")

    play(tmp_path, scenario)


def test_the_grid_shows_the_tasks_of_the_newest_runs(tmp_path: Path) -> None:
    async def scenario(node: Node) -> None:
        await node.apply(shell("hello", "a", "b"))
        await node.staff()
        runs = [await node.start("hello") for _ in range(3)]
        await node.finish(await node.begin(runs[2]))
        address = "/api/v1/workflows/hello/grid"
        found = (await node.client.get(f"{address}?runs=2")).json()
        assert found["tasks"] == ["a", "b"]
        assert [run["id"] for run in found["runs"]] == [runs[2], runs[1]]
        assert found["cells"] == ["SY", "YY"]
        assert (found["legend"]["S"], found["legend"]["Y"]) == ("SUCCEEDED", "READY")
        assert len((await node.client.get(address)).json()["runs"]) == 3
        problem_of(await node.client.get("/api/v1/workflows/none/grid"), 404, "not-found")
        problem_of(await node.client.get(f"{address}?runs=201"), 422, "invalid-input")

    play(tmp_path, scenario)


URL = "postgresql://etl:pa55word@db.example.org/dw"


def sql_task(url: str) -> dict[str, object]:
    action = {"type": "sql", "url": url, "statement": "SELECT 1"}
    return {"name": "w", "tasks": [{"name": "load", "action": action}]}


def test_who_reads_definitions_sees_no_password_and_can_still_apply_them(tmp_path: Path) -> None:
    async def scenario(node: Node) -> None:
        path = "/api/v1/workflows"
        applied = await node.apply(sql_task(URL))
        assert "tasks.load.sql.url has a password" in applied["note"]
        for place in (path, f"{path}/w", f"{path}/w?version=1"):
            text = (await node.client.get(place)).text
            assert "postgresql://etl:***@db.example.org/dw" in text
            assert "pa55word" not in text
        read = (await node.client.get(f"{path}/w")).json()["definition"]
        again = await node.apply(read)
        assert (again["version"], again["created"], again["note"]) == (1, False, "")
        read["tasks"][0]["action"]["statement"] = "SELECT 2"
        assert (await node.apply(read))["version"] == 2
        whole = (await node.client.get(f"{path}/w?passwords=true")).json()["definition"]
        assert whole["tasks"][0]["action"] == {"type": "sql", "url": URL, "statement": "SELECT 2"}

        read["name"] = "other"
        answer = await node.client.post(path, json={"definition": read})
        (problem,) = problem_of(answer, 422, "invalid-input")["problems"]
        assert problem["field"] == "tasks.load.action.url"
        assert "the password in this URL is hidden" in problem["message"]

    play(tmp_path, scenario)


def test_secret_values_of_env_are_hidden_like_passwords_in_urls(tmp_path: Path) -> None:
    async def scenario(node: Node) -> None:
        path, definition = "/api/v1/workflows", shell("w", "a", "b")
        env = {"PGPASSWORD": "hunter2secret", "PGUSER": "etl"}
        for task in definition["tasks"]:
            task["env"] = env
        note = (await node.apply(definition))["note"]
        assert "tasks.a.env.PGPASSWORD (and 1 more tasks) seems to be a secret" in note
        assert "grampus secret put pgpassword" in note
        assert '`PGPASSWORD: "{{ secrets.pgpassword }}"`' in note
        for place in (path, f"{path}/w"):
            assert "hunter2secret" not in (await node.client.get(place)).text
        read = (await node.client.get(f"{path}/w")).json()["definition"]
        assert read["tasks"][0]["env"] == env | {"PGPASSWORD": "***"}
        assert (await node.apply(read))["created"] is False
        whole = (await node.client.get(f"{path}/w?passwords=true")).json()["definition"]
        assert whole["tasks"][0]["env"] == env
        read["name"] = "other"
        answer = await node.client.post(path, json={"definition": read})
        problems = problem_of(answer, 422, "invalid-input")["problems"]
        fields = [problem["field"] for problem in problems]
        assert fields == ["tasks.a.env.PGPASSWORD", "tasks.b.env.PGPASSWORD"]
        assert "name a secret" in problems[0]["message"]

    play(tmp_path, scenario)


def test_a_sql_task_with_a_file_server_is_refused(tmp_path: Path) -> None:
    async def scenario(node: Node) -> None:
        connection = {"kind": "sql", "fields": {"url": "ftp://u:pa55word@files.example.org/"}}
        await node.client.put("/api/v1/connections/files?workflows=w*", json=connection)
        by_name = sql_task("{{ connections.files.url }}")
        for path, definition, field, reason in (
            ("workflows", by_name, "connection", "connections.files.url"),
            ("runs:trial", by_name, "connection", "connections.files.url"),
            ("workflows", sql_task("ftp://u@files.example.org/"), "url", "is not a database"),
        ):
            body = {"definition": definition}
            answer = await node.client.post(f"/api/v1/{path}", json=body)
            (problem,) = problem_of(answer, 422, "invalid-input")["problems"]
            assert problem["field"] == f"tasks.load.sql.{field}"
            assert reason in problem["message"]
        assert (await node.apply({**by_name, "name": "other"}))["created"], "it has another one"

    play(tmp_path, scenario)


def test_a_run_can_be_started_with_the_params_of_another_one(tmp_path: Path) -> None:
    async def scenario(node: Node) -> None:
        definition = shell("w", "a")
        default = "mysql://a:defau1t@h/1"
        definition["params"] = [
            {"name": "url", "required": True},
            {"name": "other", "default": default},
        ]
        await node.apply(definition)
        run = "/api/v1/runs"
        body = {"workflow": "w", "params": {"url": URL}}
        first = (await node.client.post(run, json=body)).json()["id"]
        shown = (await node.client.get(f"{run}/{first}")).json()["params"]
        assert shown == {
            "url": "postgresql://etl:***@db.example.org/dw", "other": "mysql://a:***@h/1",
        }  # fmt: skip
        assert "pa55word" not in (await node.client.get(run)).text
        again = {"workflow": "w", "params": shown}
        made = (await node.client.post(run, json=again)).json()["id"]
        batch = (await node.client.post(f"{run}:batch", json={"items": [again]})).json()
        for id in (made, batch["items"][0]["id"]):
            view = await node.reads.query(RunQueries.run, id)
            assert view.params == {"url": URL, "other": default}
        body["params"] = {"url": "postgresql://etl:***@elsewhere/dw"}
        (problem,) = problem_of(await node.client.post(run, json=body), 422, "invalid-input")[
            "problems"
        ]
        assert (problem["field"], "no recent run" in problem["message"]) == ("params.url", True)

    play(tmp_path, scenario)


def test_a_note_names_secrets_that_do_not_exist_yet(tmp_path: Path) -> None:
    async def scenario(node: Node) -> None:
        key = AddVaultKey(1, "k", "root", b"x", "")
        items = [
            PutItem(1, name, scope, kind, {}, "k", b"x", None, "user")
            for name, scope, kind in (
                ("secrets.there", "*", "secret"),
                ("secrets.elsewhere", "hr_*", "secret"),
                ("connections.dw", "w", "sql"),
            )
        ]
        await node.proposer.propose(key, *items)  # type: ignore[arg-type]
        definition = sql_task("{{ connections.dw.url }}")
        definition["tasks"][0]["env"] = {  # type: ignore[index]
            "A": "{{ secrets.there }}", "B": "{{ secrets.elsewhere }}",
            "C": "{{ secrets.missing }}", "D": "{{ connections.dw.header }}",
            "E": "{{ secrets.ther }}",
        }  # fmt: skip
        call = {"type": "http", "url": "", "connection": "dw"}
        definition["tasks"].append({"name": "call", "action": call})  # type: ignore[attr-defined]
        assert (await node.apply(definition))["note"].splitlines() == [
            "connections.dw.header does not exist: a connection of the kind sql has url, user,"
            " password, host, port, database",
            "the secret elsewhere is only for hr_*, and tasks that use it fail: grampus secret put"
            " elsewhere --for w",
            "the secret missing does not exist yet, and tasks that use it fail: grampus secret put"
            " missing",
            "the secret ther does not exist yet (did you mean `there`?), and tasks that use it"
            " fail: grampus secret put ther",
            "tasks.call needs a connection of the kind http, and dw is of the kind sql",
        ]

    play(tmp_path, scenario)
