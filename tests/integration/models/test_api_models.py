"""Models over the HTTP API."""

from __future__ import annotations

from pathlib import Path
from typing import Any
from unittest.mock import ANY

import httpx
import msgspec
import pytest

from grampus.api.attempt_credentials import KEY_PATHS
from grampus.auth.endpoints import attempt_credential, attempt_secret, endpoint_key
from grampus.domain.model import Manifest, ModelFile, ModelFormat, Signature, Tensor
from grampus.http_client.transport import REFRESH_PATH
from grampus.ids import content_hash
from tests.integration.api_node import TOKEN, Node, play, problem_of, shell

MODELS, FILES = "/api/v1/models", "/api/v1/model-files"
SIGNATURE = Signature((Tensor("X", "FP32", (-1, 3)),))


def manifest(*texts: bytes, **more: Any) -> dict[str, Any]:
    files = [ModelFile(f"f{i}", len(t), (content_hash(t),)) for i, t in enumerate(texts)]
    made = Manifest(ModelFormat.ONNX, tuple(files), "f0", SIGNATURE)
    return {**msgspec.to_builtins(made), **more}


async def act_as(node: Node, run: str) -> None:
    """Sends the credential of the newest attempt of a run with all further requests."""
    token = await node.reads.query(
        lambda queries: queries.database.value(
            "SELECT max(token) FROM attempt WHERE run = ?", (run,)
        )
    )
    secret = attempt_secret(endpoint_key(TOKEN), run, token)
    node.client.headers["Authorization"] = f"Bearer {attempt_credential(run, token, secret)}"


async def add(api: httpx.AsyncClient, text: bytes, **more: Any) -> httpx.Response:
    """Stores a file, and adds a version of `delay` with it."""
    stored = await api.put(f"{FILES}/{content_hash(text)}", content=text)
    assert stored.status_code == 204, stored.text
    return await api.post(f"{MODELS}/delay/versions", json={"manifest": manifest(text), **more})


def test_files_are_stored_before_the_version(tmp_path: Path) -> None:
    async def scenario(node: Node) -> None:
        api = node.client
        hashes = [content_hash(text) for text in (b"one", b"two")]
        body = {"manifest": manifest(b"one", b"two"), "metrics": {"auc": 0.9, "n": 3}}
        await api.put(f"{FILES}/{hashes[0]}", content=b"one")
        refused = await api.post(f"{MODELS}/delay/versions", json=body)
        assert problem_of(refused, 409, "missing-files")["missing"] == hashes[1:]
        assert (await api.head(f"{FILES}/{hashes[1]}")).status_code == 404
        wrong = await api.put(f"{FILES}/{hashes[1]}", content=b"other")
        problem_of(wrong, 422, "invalid-input")
        await api.put(f"{FILES}/{hashes[1]}", content=b"two")
        assert (await api.head(f"{FILES}/{hashes[1]}")).status_code == 200
        for created in (True, False):
            made = await api.post(f"{MODELS}/delay/versions", json=body)
            assert made.json() == {"model": "delay", "version": 1, "created": created, "hash": ANY}
        found = (await api.get(f"{MODELS}/delay/versions/1")).json()
        assert (found["files"], found["size"], found["metrics"]) == (2, 6, {"auc": 0.9, "n": 3})
        assert found["manifest"]["signature"]["inputs"][0]["shape"] == [-1, 3]
        parts = [file["parts"] for file in found["manifest"]["files"] if file["size"]]
        contents = [(await api.get(f"{FILES}/{hash}")).content for (hash,) in parts]
        assert contents == [b"one", b"two"]

    play(tmp_path, scenario)


def test_a_version_is_only_lenient_when_its_client_asks(tmp_path: Path) -> None:
    async def scenario(node: Node) -> None:
        api = node.client

        async def added(**more: Any) -> tuple[int, bool]:
            made = (await add(api, b"one", **more)).json()
            found = (await api.get(f"{MODELS}/delay/versions/{made['version']}")).json()
            assert (found["files"], found["hash"]) == (1, made["hash"])
            assert set(found["manifest"]) == set(manifest(b"one"))  # Released clients read it.
            assert found["lenient"] != msgspec.convert(found["manifest"], Manifest).strict
            return made["version"], found["lenient"]

        assert await added() == await added() == (1, False)
        assert await added(lenient=True) == (2, True)
        # A client of 0.8 repeats a stored manifest without its header.
        api.headers["User-Agent"] = "grampus/15"
        assert await added() == (2, True)
        for header, expected in (("true", (1, False)), ("false", (2, True))):
            api.headers["Grampus-Strict"] = header
            assert await added() == expected

    play(tmp_path, scenario)


def test_aliases_and_deletion(tmp_path: Path) -> None:
    async def scenario(node: Node) -> None:
        api = node.client
        await add(api, b"one", alias="prod", if_version=0)
        await add(api, b"two")
        url = f"{MODELS}/delay/aliases/prod"
        late = await api.put(url, json={"version": 2, "if_version": 2})
        detail = problem_of(late, 412, "precondition-failed")["detail"]
        assert detail == "delay@prod is version 1"
        changed = await api.put(url, json={"version": 2, "if_version": 1})
        assert changed.json() == {"model": "delay", "alias": "prod", "version": 2, "before": 1}
        assert (await api.get(f"{MODELS}/delay/versions/prod")).json()["version"] == 2
        shown = (await api.get(f"{MODELS}/delay", params={"limit": 1})).json()
        assert [each["version"] for each in shown["versions"]] == [2]
        assert (shown["count"], shown["newest"]["aliases"]) == (2, ["prod"])
        older = await api.get(f"{MODELS}/delay", params={"limit": 1, "cursor": shown["next"]})
        assert [each["version"] for each in older.json()["versions"]] == [1]
        tag = {"If-None-Match": older.headers["etag"]}
        assert (await api.get(MODELS, headers=tag)).status_code == 304
        problem_of(await api.delete(f"{MODELS}/delay/versions/2"), 409, "conflict")
        assert (await api.get(MODELS, headers=tag)).status_code == 304
        assert (await api.delete(f"{MODELS}/delay/versions/1")).status_code == 204
        assert (await api.get(MODELS, headers=tag)).status_code == 200
        assert (await api.delete(url, params={"if_version": 2})).status_code == 204
        assert (await api.delete(f"{MODELS}/delay")).status_code == 204
        assert (await api.get(MODELS)).json() == {"items": [], "next": None}
        for path in ("", "/versions/2", "/versions/prod"):
            problem_of(await api.get(f"{MODELS}/delay{path}"), 404, "not-found")

    play(tmp_path, scenario)


@pytest.mark.parametrize(
    ("change", "field"),
    [
        ({"entry": "f9"}, "manifest.entry"),
        ({"format": "tensorflow"}, "manifest.format"),
        ({"entri": "f0"}, "manifest.entri"),
        ({"signature": {"inputs": [{"name": "X", "datatype": "FLOAT", "shape": [1]}]}},
         "manifest.signature.inputs[0].datatype"),
        ({"files": [{"path": "../f0", "size": 0, "parts": []}], "entry": "../f0"},
         "manifest.files[0].path"),
        ({"files": [{"path": "/f0", "size": 0, "parts": []}], "entry": "/f0"},
         "manifest.files[0].path"),
        ({"files": [{"path": "f0", "size": 3, "parts": []}]}, "manifest.files[0].parts"),
        ({"files": [{"path": p, "size": 0, "parts": []} for p in ("f0", "f0/a")]},
         "manifest.files[1].path"),
        ({"requires": ["numpy\n--index-url x"]}, "manifest.requires[0]"),
    ],
)  # fmt: skip
def test_what_is_wrong_with_a_manifest(tmp_path: Path, change: dict[str, Any], field: str) -> None:
    async def scenario(node: Node) -> None:
        api = node.client
        answer = await api.post(
            f"{MODELS}/delay/versions", json={"manifest": manifest(b"x", **change)}
        )
        problems = problem_of(answer, 422, "invalid-input")["problems"]
        assert [problem["field"] for problem in problems] == [field]
        assert (await api.get(MODELS)).json()["items"] == []

    play(tmp_path, scenario)


def test_names_that_are_refused(tmp_path: Path) -> None:
    async def scenario(node: Node) -> None:
        api = node.client
        body = {"manifest": manifest(b"x")}
        named = await api.post(f"{MODELS}/a.b/versions", json=body)
        assert (
            "the name of a model has 1 to 63" in problem_of(named, 422, "invalid-input")["detail"]
        )
        for metrics in ({"x" * 201: 1}, {"": 1}, {"auc": "high"}, {"auc": None}):
            answer = await api.post(f"{MODELS}/delay/versions", json={**body, "metrics": metrics})
            problem_of(answer, 422, "invalid-input")
        number = await api.put(f"{MODELS}/delay/aliases/7", json={"version": 1})
        assert "numbers name versions" in problem_of(number, 422, "invalid-input")["detail"]

    play(tmp_path, scenario)


def test_a_task_adds_versions_while_it_runs_and_cannot_delete_them(tmp_path: Path) -> None:
    async def scenario(node: Node) -> None:
        api = node.client
        await node.staff()
        await node.apply(shell("train", "fit"))
        run = await node.start("train")
        n = await node.begin(run)
        await act_as(node, run)
        made = await add(api, b"one", alias="prod", origin=None)
        assert made.json()["version"] == 1, made.text
        found = (await api.get(f"{MODELS}/delay/versions/1")).json()
        assert found["origin"] == {"run": run, "workflow": "train", "task": "fit", "attempt": 1}
        assert found["author"] == f"run {run}"
        for path in ("runs", "notes", "interpreters", "kvx", "modelsx"):
            refused = problem_of(await api.get(f"/api/v1/{path}"), 401, "unauthorized")
            assert "grampus user add" in refused["detail"]
        assert (await add(api, b"two")).json()["version"] == 2
        moved = await api.put(f"{MODELS}/delay/aliases/prod", json={"version": 2, "if_version": 1})
        assert moved.json()["before"] == 1
        for path in ("", "/versions/1", "/aliases/prod"):
            answer = problem_of(await api.delete(f"{MODELS}/delay{path}"), 401, "unauthorized")
            assert "tasks cannot delete models" in answer["detail"]
        node.status.cut_off = True
        problem_of(await api.get(MODELS), 503, "no-quorum")
        node.status.cut_off = False
        await node.finish(n)
        problem_of(await api.get(MODELS), 401, "unauthorized")

    play(tmp_path, scenario)


def test_a_server_that_is_behind_accepts_no_write_of_an_attempt_that_has_ended(tmp_path):
    async def scenario(node):
        api = node.client
        await node.staff()
        await node.apply(shell("train", "fit"))
        run = await node.start("train")
        n = await node.begin(run)
        await act_as(node, run)

        async def catch_up():
            del node.status._log.read_barrier
            await node.finish(n)

        node.status._log.read_barrier = catch_up
        late = await api.put(f"{FILES}/{content_hash(b'late')}", content=b"late")
        problem_of(late, 401, "unauthorized")

    play(tmp_path, scenario)


def test_a_task_that_scores_tables_only_reads_models(tmp_path: Path) -> None:
    async def scenario(node: Node) -> None:
        api = node.client
        await node.staff()
        await add(api, b"one", alias="prod")
        action = {"type": "score", "model": "delay@prod", "source": ["/in.csv"], "target": "/out"}
        await node.apply({"name": "score", "tasks": [{"name": "all", "action": action}]})
        run = await node.start("score")
        await node.begin(run)
        await act_as(node, run)
        assert (await api.get(f"{MODELS}/delay")).status_code == 200
        answer = await api.put(f"{MODELS}/delay/aliases/prod", json={"version": 1})
        assert "only computes" in problem_of(answer, 401, "unauthorized")["detail"]
        problem_of(await add_again(api), 401, "unauthorized")
        for path in KEY_PATHS:
            problem_of(await api.get(path), 401, "unauthorized")

    play(tmp_path, scenario)


def test_without_users_a_task_uses_keys_and_locks_but_is_no_admin(tmp_path: Path) -> None:
    async def scenario(node: Node) -> None:
        api = node.client
        await node.staff()
        await node.apply(shell("train", "fit"))
        run = await node.start("train")
        n = await node.begin(run)
        await act_as(node, run)
        assert (await api.put("/api/v1/kv/color", content=b"red")).is_success
        assert (await api.get("/api/v1/kv/color")).json()["version"] == 1
        for path in ("kv", "locks", "sessions", "registrations"):
            assert (await api.get(f"/api/v1/{path}")).status_code == 200
        # A watch asks for this to hear of new servers.
        me = (await api.get(REFRESH_PATH)).json()
        assert [each["role"] for each in me["grants"]] == ["operator"]
        for key in ("%2Fgrampus%2Fx", "%2Fservers%2Fx", "%2Fworkers%2Fx"):
            problem_of(await api.put(f"/api/v1/kv/{key}", content=b"x"), 403, "forbidden")
        problem_of(await api.get("/api/v1/kv/%2Fgrampus%2Fx"), 403, "forbidden")
        await node.finish(n)
        problem_of(await api.get("/api/v1/kv/color"), 401, "unauthorized")

    play(tmp_path, scenario)


async def add_again(api: httpx.AsyncClient) -> httpx.Response:
    return await api.post(f"{MODELS}/delay/versions", json={"manifest": manifest(b"one")})


def test_the_lineage_names_the_repository_that_a_version_came_from(tmp_path: Path) -> None:
    address = b"hf://acme/tiny@0123abc\n"

    async def scenario(node: Node) -> None:
        api, source = node.client, ModelFile("grampus/source", 23, (content_hash(address),))
        await add(api, b"plain")
        await api.put(f"{FILES}/{content_hash(address)}", content=address)
        body = manifest(b"plain")
        body["files"] = [*body["files"], msgspec.to_builtins(source)]
        await api.post(f"{MODELS}/delay/versions", json={"manifest": body})
        found = [await api.get(f"{MODELS}/delay/versions/{n}/lineage") for n in (1, 2)]
        assert [each.json()["source"] for each in found] == ["", "hf://acme/tiny@0123abc"]

    play(tmp_path, scenario)


def test_a_version_needs_a_manifest_or_kept_files(tmp_path: Path) -> None:
    async def scenario(node: Node) -> None:
        async def post(**body: Any) -> httpx.Response:
            return await node.client.post(f"{MODELS}/delay/versions", json=body)

        await node.apply(shell("fit"))
        run = await node.start("fit")
        kept = {"run": run, "task": "t", "path": "model"}
        origin = {"run": run, "workflow": "fit", "task": "t", "attempt": 1}
        assert "manifest" in (await post()).text
        assert "not allowed together" in (await post(from_run=kept, origin=origin)).text
        assert "no task t that has kept files" in (await post(from_run=kept)).text
        problem_of(await post(from_run=kept | {"run": "a" * 12}), 404, "not-found")

    play(tmp_path, scenario)
