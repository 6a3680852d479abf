"""Notes over the HTTP API."""

from __future__ import annotations

import asyncio
import json
from pathlib import Path
from urllib.parse import quote

import httpx
import pytest

from grampus.ledger.backup import unpack
from grampus.ledger.ledger import Ledger
from grampus.ledger.notes.queries import note_history
from grampus.ledger.runs.graph_cache import GraphCache
from grampus.ledger.runs.queries.queries import RunQueries
from grampus.storage.blob_store import LocalBlobStore
from tests.integration.api_node import Node, play, play_live, problem_of

NOTES = "/api/v1/notes"
NOTEBOOK = b'{"cells": [], "metadata": {}, "nbformat": 4, "nbformat_minor": 5}'


def test_save_read_and_save_again(tmp_path: Path) -> None:
    async def scenario(node: Node) -> None:
        api = node.client
        made = await api.put(
            f"{NOTES}/a/b.txt", content=b"one", headers={"Grampus-Author": "J%C3%B6"}
        )
        assert (made.status_code, made.json()["version"]) == (200, 1), made.text
        got = await api.get(f"{NOTES}/a/b.txt")
        assert (got.content, got.headers["grampus-version"]) == (b"one", "1")
        assert got.headers["content-type"] == "application/octet-stream"
        mine = {"If-Match": got.headers["etag"]}
        for text in (b"two", b"three"):
            saved = await api.put(f"{NOTES}/a/b.txt", content=text, headers=mine)
            assert saved.status_code == 200, saved.text
        info = (await api.get(f"{NOTES}/a/b.txt", params={"view": "info"})).json()
        assert (info["version"], info["kind"], info["size"]) == (3, "file", 5)
        old = await api.get(f"{NOTES}/a/b.txt", params={"version": 1})
        assert (old.content, old.headers["grampus-author"]) == (b"one", "J%C3%B6")
        same = {"If-None-Match": saved.headers["etag"]}
        assert (await api.get(f"{NOTES}/a/b.txt", headers=same)).status_code == 304

    play(tmp_path, scenario)


def test_a_save_that_has_not_seen_the_newest_one(tmp_path: Path) -> None:
    async def scenario(node: Node) -> None:
        api, url = node.client, f"{NOTES}/n.ipynb"
        await api.put(url, content=NOTEBOOK)
        tags = [(await api.get(url)).headers["etag"] for _ in range(2)]
        assert tags[0] != tags[1]
        other = NOTEBOOK.replace(b"5", b"4")
        headers = {"If-Match": tags[0], "Grampus-Author": "ada"}
        assert (await api.put(url, content=other, headers=headers)).status_code == 200
        late = await api.put(url, content=NOTEBOOK, headers={"If-Match": tags[1]})
        assert "ada has saved version 2" in problem_of(late, 412, "precondition-failed")["detail"]
        blind = problem_of(await api.put(url, content=NOTEBOOK), 428, "precondition-required")
        assert "If-Match" in blind["detail"]
        again = await api.put(url, content=other)  # The same bytes undo nothing.
        assert (again.status_code, again.json()["version"]) == (200, 2)
        anyway = await api.put(url, params={"replace": True}, content=NOTEBOOK)
        assert (anyway.status_code, anyway.json()["version"]) == (200, 3)
        wrong = await api.put(url, content=other, headers={"If-Match": '"x"'})
        problem_of(wrong, 422, "invalid-input")

    play(tmp_path, scenario)


@pytest.mark.parametrize(
    "name", ["grüße 日本.txt", " x ", "CON", "a%2Fb?c#d", "tab&=+;", "move", "\\"]
)
def test_names_that_people_and_systems_use(tmp_path: Path, name: str) -> None:
    async def scenario(node: Node) -> None:
        api = node.client
        url = f"{NOTES}/{quote(name, safe='')}"
        assert (await api.put(url, content=b"x")).status_code == 200
        assert (await api.get(url)).content == b"x"
        assert [item["path"] for item in (await api.get(NOTES)).json()["items"]] == [name]
        moved = await api.post(f"{url}/move", json={"to": "there/" + name})
        assert moved.json() == {"path": "there/" + name, "count": 1}

    play(tmp_path, scenario)


def test_names_that_are_refused(tmp_path: Path) -> None:
    async def scenario(node: Node) -> None:
        api = node.client
        for path in ("a%00b", "a%07b", "%FF", "a/%2E%2E/b", "x" * 256, "a/" * 40 + "b"):
            answer = await api.put(f"{NOTES}/{path}", content=b"x")
            assert problem_of(answer, 422, "invalid-input")["problems"][0]["field"] == "path.path"
        bodies = {
            b"text": "", b"[1]": "", b"{}": "", b"": "it is empty",
            b'{"nbformat": "\xf6"}': "not UTF-8",
            b"\xef\xbb\xbf" + NOTEBOOK: "save it as UTF-8 without one",
        }  # fmt: skip
        for body, reason in bodies.items():
            refused = problem_of(
                await api.put(f"{NOTES}/n.ipynb", content=body), 422, "invalid-input"
            )
            assert "n.ipynb is not a notebook" in refused["detail"]
            assert reason in refused["detail"]
        assert (await api.get(NOTES)).json()["items"] == []

    play(tmp_path, scenario)


def test_folders_moves_deletes_and_restores(tmp_path: Path) -> None:
    async def scenario(node: Node) -> None:
        api = node.client
        assert (await api.post(f"{NOTES}/a/create-folder")).json() == {"path": "a", "created": True}
        assert (await api.post(f"{NOTES}/a/create-folder")).json()["created"] is False
        for number in range(3):
            await api.put(f"{NOTES}/a/{number}", content=b"%d" % number)
        first = (await api.get(NOTES, params={"folder": "a", "limit": 2})).json()
        rest = await api.get(NOTES, params={"folder": "/a/", "limit": 2, "cursor": first["next"]})
        found = [item["path"] for item in first["items"] + rest.json()["items"]]
        assert (found, rest.json()["next"]) == (["a/0", "a/1", "a/2"], None)
        problem_of(await api.get(f"{NOTES}/a"), 409, "conflict")
        problem_of(await api.get(NOTES, params={"folder": "a/0"}), 409, "conflict")
        problem_of(await api.get(NOTES, params={"folder": "b"}), 404, "not-found")
        problem_of(await api.delete(f"{NOTES}/a"), 409, "conflict")
        assert (await api.delete(f"{NOTES}/a", params={"all": True})).json()["count"] == 4
        gone = (await api.get(NOTES, params={"deleted": True})).json()["items"]
        assert {item["path"] for item in gone} == {"a/0", "a/1", "a/2"}
        problem_of(await api.get(f"{NOTES}/a/1"), 404, "not-found")
        back = await api.post(f"{NOTES}/a/1/restore", json={"version": 1})
        assert back.json()["version"] == 2
        history = (await api.get(f"{NOTES}/a/1", params={"view": "history"})).json()["items"]
        assert [item["version"] for item in history] == [2, 1]
        problem_of(await api.post(f"{NOTES}/a/1/restore", json={"version": 7}), 404, "not-found")

    play(tmp_path, scenario)


def test_the_stream_of_changes(tmp_path: Path) -> None:
    async def scenario(node: Node, client: httpx.AsyncClient) -> None:
        await client.put(f"{NOTES}/old", content=b"x")
        seen: list[dict[str, object]] = []
        last = ""

        async def follow(headers: dict[str, str], until: int) -> None:
            nonlocal last
            async with client.stream("GET", NOTES, params={"watch": True}, headers=headers) as sent:
                assert sent.headers["content-type"].startswith("text/event-stream")
                async for line in sent.aiter_lines():
                    if line.startswith("id: "):
                        last = line[4:]
                        begun.set()
                    if line.startswith("data: "):
                        seen.append(json.loads(line[6:]))
                        if len(seen) == until:
                            return

        begun = asyncio.Event()
        async with asyncio.TaskGroup() as group:
            group.create_task(follow({}, 2))
            await begun.wait()
            await client.put(f"{NOTES}/a/n", content=b"1", headers={"Grampus-Author": "ada"})
        assert [(c["change"], c["path"], c["by"]) for c in seen] == [
            ("created", "a", "ada"), ("saved", "a/n", "ada"),
        ]  # fmt: skip
        await client.post(f"{NOTES}/a/move", json={"to": "b"})
        await follow({"Last-Event-ID": last}, 3)
        assert (seen[2]["change"], seen[2]["was"], seen[2]["path"]) == ("moved", "a", "b")

    play_live(tmp_path, scenario)


def test_a_restored_snapshot_has_the_notes(tmp_path: Path) -> None:
    async def scenario(node: Node) -> None:
        api = node.client
        for text in (b"one", b"two"):
            await api.put(f"{NOTES}/a/n", params={"replace": True}, content=text)
        (tmp_path / "snapshot").write_bytes((await api.get("/api/v1/cluster/snapshot")).content)

    play(tmp_path, scenario)
    blobs = LocalBlobStore(tmp_path / "restored")
    found = unpack(tmp_path / "snapshot", tmp_path / "restored.db", blobs)
    assert not found.missing
    ledger = Ledger(tmp_path / "restored.db")
    queries = RunQueries(ledger.database, GraphCache())
    versions = note_history(queries, "a/n")
    assert [blobs.read(each.hash, 0, 10) for each in versions] == [b"two", b"one"]
    ledger.close()
