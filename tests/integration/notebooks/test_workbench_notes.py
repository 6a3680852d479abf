"""Notes in notebook servers: two editors at two servers, files, folders and checkpoints."""

from __future__ import annotations

import asyncio
import base64
import io
import json
from collections.abc import Iterator
from contextlib import ExitStack, closing
from urllib.parse import quote

import httpx
import pytest

from grampus.domain.note_sync import Edit
from grampus.http_client.address import Address
from grampus.http_client.transport import Transport
from grampus.sdk.operations.note_sync import NoteSync
from tests.integration.cli_node import TOKEN, Node
from tests.integration.notebook_servers import Page, notebook_server

pytestmark = pytest.mark.workbench

EMPTY = {"cells": [], "metadata": {}, "nbformat": 4, "nbformat_minor": 5}


@pytest.fixture(scope="module")
def node(tmp_path_factory: pytest.TempPathFactory) -> Iterator[Node]:
    with Node(tmp_path_factory.mktemp("node")) as made:
        yield made


@pytest.fixture(scope="module")
def pages(node: Node, tmp_path_factory: pytest.TempPathFactory) -> Iterator[list[Page]]:
    """The pages of two users at two notebook servers of one cluster."""
    folder = tmp_path_factory.mktemp("workbench")
    with ExitStack() as stack:
        env = {"GRAMPUS_SERVER": node.url, "GRAMPUS_TOKEN": TOKEN}
        made = []
        for user in ("ada", "bob"):
            url = stack.enter_context(notebook_server(folder / user, env))
            made.append(Page(url, user))
            stack.callback(made[-1].close)
        yield made


def test_no_save_undoes_what_it_has_not_seen(pages: list[Page]) -> None:
    ada, bob = pages
    assert ada.save("shared.ipynb", dict(EMPTY), "first")[0] == 201
    hers, his = ada.open("shared.ipynb")["content"], bob.open("shared.ipynb")["content"]
    for text in ("ada 1", "ada 2"):  # Her page keeps the tag that it got when it was opened.
        assert ada.save("shared.ipynb", hers, text)[0] == 200
    status, answer = bob.save("shared.ipynb", his, "bob, who has not seen that")
    assert status == 409
    assert "ada has saved version 3" in answer["message"]
    his = bob.open("shared.ipynb")["content"]
    assert his["cells"][0]["source"] == "ada 2"
    assert bob.save("shared.ipynb", his, "bob, who has")[0] == 200
    assert ada.save("shared.ipynb", hers, "ada 3, who has not seen bob")[0] == 409
    # The page keeps its text, and "Save As" sends the same metadata.
    assert ada.save("hers.ipynb", hers, "ada 3")[0] == 201


def test_a_note_that_was_deleted_or_renamed_while_a_page_had_it(pages: list[Page]) -> None:
    ada, bob = pages
    ada.save("gone.ipynb", dict(EMPTY), "text")
    hers = ada.open("gone.ipynb")["content"]
    assert bob.ask("PATCH", "gone.ipynb", {"path": "moved.ipynb"})[0] == 200
    assert ada.save("moved.ipynb", hers, "at its new path")[0] == 200
    assert ada.save("gone.ipynb", hers, "at its old path")[0] == 201
    assert bob.open("moved.ipynb")["content"]["cells"][0]["source"] == "at its new path"
    assert bob.ask("DELETE", "moved.ipynb")[0] == 204
    assert ada.save("moved.ipynb", hers, "kept")[0] == 201
    assert ada.save("moved.ipynb", hers, "and edited further")[0] == 200
    assert bob.save("moved.ipynb", bob.open("moved.ipynb")["content"], "his")[0] == 200
    assert ada.save("moved.ipynb", hers, "not over his")[0] == 409


def test_trusted_output_stays_trusted_at_each_server(pages: list[Page]) -> None:
    ada, bob = pages
    cell = {
        "cell_type": "code", "id": "a", "source": "1", "execution_count": 1, "outputs": [],
        "metadata": {"trusted": True},
    }  # fmt: skip
    model = {"type": "notebook", "format": "json", "content": {**EMPTY, "cells": [cell]}}
    output = {"output_type": "display_data", "data": {"text/html": "<b>1</b>"}, "metadata": {}}
    cell["outputs"] = [output]
    assert ada.ask("PUT", "trusted.ipynb", model)[0] == 201
    assert bob.open("trusted.ipynb")["content"]["cells"][0]["metadata"]["trusted"] is True
    cell["metadata"] = {"trusted": False}
    assert ada.ask("PUT", "foreign.ipynb", model)[0] == 201
    assert bob.open("foreign.ipynb")["content"]["cells"][0]["metadata"]["trusted"] is False
    assert ada.ask("POST", "foreign.ipynb/trust")[0] == 201
    assert bob.open("foreign.ipynb")["content"]["cells"][0]["metadata"]["trusted"] is True


@pytest.mark.parametrize("was_trusted", [True, False])
def test_a_program_keeps_only_the_trust_of_output_that_it_leaves_alone(
    node: Node, pages: list[Page], was_trusted: bool
) -> None:
    ada, path = pages[0], f"late-{was_trusted}.ipynb"
    output = {"output_type": "display_data", "data": {"text/html": "<b>1</b>"}, "metadata": {}}
    cell = {"cell_type": "code", "source": "1", "execution_count": 1, "outputs": [output]}
    cells = [cell | {"id": id, "metadata": {"trusted": was_trusted}} for id in "ab"]
    _, saved = ada.ask("PUT", path, {"type": "notebook", "content": {**EMPTY, "cells": cells}})
    stored = ada.download(path).json()
    stored["metadata"].setdefault("signature", "made up")
    stored["cells"][1]["outputs"][0]["data"]["text/html"] = "<b>2</b>"
    with closing(Transport([Address(node.url, TOKEN)], 30)) as transport:
        store = NoteSync(transport)
        digest, size = store.upload(io.BytesIO(json.dumps(stored).encode()))
        store.change([Edit(path, "save", saved["revision"], digest, size)], author="ada")
    shown = ada.open(path)["content"]["cells"]
    assert [each["metadata"]["trusted"] for each in shown] == [was_trusted, False]


def test_files_and_folders(pages: list[Page]) -> None:
    ada, bob = pages
    assert ada.ask("POST", "", {"type": "directory"})[1]["path"] == "Untitled Folder"
    assert ada.ask("PATCH", "Untitled Folder", {"path": "größe"})[0] == 200
    data = binary(b"\xff\0")
    assert ada.ask("PUT", "größe/a.txt", text("plain"))[0] == 201
    assert ada.ask("PUT", "größe/b.bin", data)[0] == 201
    assert ada.ask("POST", "größe", {"copy_from": "größe/a.txt"})[1]["path"] == "größe/a-Copy1.txt"
    folder = bob.open("größe")
    assert [(item["name"], item["type"]) for item in folder["content"]] == [
        ("a-Copy1.txt", "file"), ("a.txt", "file"), ("b.bin", "file"),
    ]  # fmt: skip
    assert bob.open("größe/a.txt")["content"] == "plain"
    found = bob.open("größe/b.bin")
    assert (found["format"], base64.b64decode(found["content"])) == ("base64", b"\xff\0")
    assert bob.open("größe/a.txt", hash=1, content=0)["hash_algorithm"] == "sha256"
    assert bob.ask("GET", "größe/b.bin", format="text")[0] == 400
    assert bob.ask("GET", "none.txt")[0] == 404
    assert bob.ask("DELETE", "größe")[0] == 204
    assert ada.ask("GET", "größe/a.txt")[0] == 404


def piece(number, data, **more):
    return {**binary(data), "chunk": number, **more}


def binary(data):
    return {"type": "file", "format": "base64", "content": base64.b64encode(data).decode()}


def text(content, **more):
    return {"type": "file", "format": "text", "content": content, **more}


def test_the_pieces_of_large_files_arrive_at_any_server(pages):
    ada, bob = pages
    ada_at_his = Page(bob.url, "ada")
    files = {"first": (b"a" * 700_000, b"b" * 700_000, b"c"), "second": (b"x", b"y", b"z")}
    for index, (number, page) in enumerate(((1, ada), (2, ada_at_his), (-1, ada))):
        for upload, pieces in files.items():
            for _ in range(2):  # The gateway repeats a request whose answer was lost.
                body = piece(number, pieces[index], upload=upload)
                status, answer = page.ask("PUT", "large.txt", body)
                assert status in (200, 201), answer
            if number == -1:
                assert bob.download("large.txt").content == b"".join(pieces)
    ada_at_his.close()
    status, answer = ada.ask("PUT", "other.txt", piece(2, b"x"))
    assert (status, "upload it again" in answer["message"]) == (409, True)


def test_no_save_of_a_text_undoes_what_it_has_not_seen(pages):
    ada, bob = pages
    ada.ask("PUT", "helpers.py", text("first"))
    seen = bob.open("helpers.py")["revision"]
    saved = ada.ask("PUT", "helpers.py", text("hers", revision=seen))[1]
    status, answer = bob.ask("PUT", "helpers.py", text("his", revision=seen))
    assert (status, "ada has saved version 2" in answer["message"]) == (409, True)
    assert ada.ask("PUT", "helpers.py", text("hers again", revision=saved["revision"]))[0] == 200
    assert ada.ask("PUT", "helpers.py", text("", revision="x"))[0] == 400


def test_a_download_is_in_a_sandbox_and_is_cached_by_its_hash(pages):
    ada, bob = pages
    ada.ask("PUT", "page.html", text("<script>alert(1)</script>"))
    found = bob.download("page.html")
    assert "sandbox allow-scripts" in found.headers["content-security-policy"]
    assert found.headers["x-content-type-options"] == "nosniff"
    known = {"If-None-Match": found.headers["etag"]}
    assert bob.download("page.html", **known).status_code == 304
    ada.ask("PUT", "page.html", text("new"))
    assert bob.download("page.html", **known).content == b"new"
    assert bob.download("page.html", "HEAD").headers["content-length"] == "3"
    assert httpx.get(f"{bob.url}/files/page.html").status_code in (302, 403)


LINES = {**binary(b""), "content": base64.encodebytes(bytes(range(256))).decode()}
#: Requests below the folder `same`, to which Jupyter's own contents manager gives the same answers.
REQUESTS = [
    ("PUT", "", {"type": "directory"}),
    ("POST", "", {"type": "directory"}),
    ("POST", "", {"type": "directory"}),
    ("POST", "", {"type": "file", "ext": ".py"}),
    ("POST", "", {"type": "notebook"}),
    ("POST", "none", {"type": "file"}),
    ("GET", "Untitled Folder", None),
    ("PUT", "Untitled Folder", {"type": "directory"}),
    ("PUT", "empty.txt", text("")),
    ("PUT", "a b#c%d?.csv", text("é,1\r\n")),
    ("PUT", "latin.txt", binary("größe".encode("latin-1"))),
    ("PUT", "lines.bin", LINES),
    ("PUT", "README", text("no suffix")),
    ("PUT", "data.csv.gz", binary(b"\x1f\x8b")),
    ("PUT", "raw.ipynb", binary(json.dumps(EMPTY).encode())),
    ("PUT", "pieces.png", piece(1, b"\x89PNG")),
    ("PUT", "pieces.png", piece(-1, b"rest")),
    ("PUT", "bad.txt", {**text("x"), "format": "json"}),
    ("PUT", ".hidden", text("x")),
    *(
        (method, name, None)
        for name in (
            "empty.txt", "a b#c%d?.csv", "latin.txt", "lines.bin", "README", "data.csv.gz",
            "raw.ipynb", "pieces.png", ".hidden", "none",
        )
        for method in ("GET", "DOWNLOAD")
    ),
    ("GET", "latin.txt", {"format": "text"}),
    ("GET", "README", {"format": "base64", "hash": 1}),
    ("GET", "a b#c%d?.csv", {"content": 0, "hash": 1}),
    ("GET", "raw.ipynb", {"type": "file"}),
    ("GET", "README", {"type": "notebook"}),
    ("GET", "README", {"type": "directory"}),
    ("GET", "Untitled Folder", {"type": "file"}),
    ("PATCH", "README", {"path": "same/empty.txt"}),
    ("PATCH", "README", {"path": "same/README"}),
    ("PATCH", "README", {"path": "same/.README"}),
    ("PATCH", "none", {"path": "same/other"}),
    ("PATCH", "README", {"path": "same/Untitled Folder/README"}),
    ("PATCH", "Untitled Folder", {"path": "same/d"}),
    *[("POST", "", {"copy_from": f"same/{name}"}) for name in ("raw.ipynb", "data.csv.gz", "d")],
    ("POST", "", {"copy_from": "same/raw-Copy1.ipynb"}),
    ("POST", "", {"copy_from": "same/none"}),
    ("POST", "d", {"copy_from": "same/lines.bin"}),
    ("DOWNLOAD", "d/lines.bin", None),
    ("DOWNLOAD", "d-Copy1/README", None),
    ("GET", "none/checkpoints", None),
    ("DELETE", "d", None),
    ("DELETE", "d", None),
    ("DELETE", "Untitled Folder 1", None),
    ("GET", "d/README", None),
    ("GET", "", None),
]  # fmt: skip


def comparable(model):
    """Returns a model without what differs between any two servers."""
    found = {name: model[name] for name in ("name", "path", "type", "format", "mimetype")}
    if model["type"] == "directory":
        return found, sorted(map(comparable, model["content"] or ()), key=str)
    if model["type"] == "notebook":
        return found, model["content"] and model["content"]["cells"]
    content = model["content"]
    return (
        found,
        model["size"],
        base64.b64decode(content) if found["format"] == "base64" else content,
    )


def answer_of(page, method, name, body):
    path = quote(f"same/{name}".rstrip("/"))
    if method == "DOWNLOAD":
        found = page.download(path)
        return found.status_code, found.is_success and (
            found.headers["content-type"],
            found.content,
        )
    query, body = (body or {}, None) if method == "GET" else ({}, body)
    status, model = page.ask(method, path, body, **query)
    if status >= 300 or not isinstance(model, dict) or (body or {}).get("chunk") == 1:
        return max(status, 299)
    return status // 100, comparable(model), "hash" in query and model["hash"]


def test_the_answers_are_those_of_jupyter(pages, tmp_path):
    with notebook_server(tmp_path / "plain", {}, plain=True) as url:
        jupyter = Page(url, "ada")
        differences = [
            (request[:2], ours, theirs)
            for number, request in enumerate(REQUESTS)
            if (ours := answer_of(pages[number % 2 if number > 20 else 0], *request))
            != (theirs := answer_of(jupyter, *request))
        ]
        jupyter.close()
    assert not differences, "\n".join(map(str, differences))


def test_checkpoints_are_versions(pages: list[Page]) -> None:
    ada, bob = pages
    ada.save("kept.ipynb", dict(EMPTY), "one")
    notebook = ada.open("kept.ipynb")["content"]
    ada.save("kept.ipynb", notebook, "two")
    assert ada.ask("POST", "kept.ipynb/checkpoints")[1]["id"] == "2"
    listed = bob.ask("GET", "kept.ipynb/checkpoints")[1]
    assert [each["id"] for each in listed] == ["1", "2"]
    assert bob.ask("POST", "kept.ipynb/checkpoints/1")[0] == 204
    assert bob.open("kept.ipynb")["content"]["cells"][0]["source"] == "one"
    assert ada.save("kept.ipynb", notebook, "three")[0] == 409


def test_the_start_of_a_kernel_outlasts_an_election_but_not_an_outage(monkeypatch):
    from unittest.mock import Mock

    from grampus.errors import NoQuorum
    from grampus.workbench import cluster_client

    monkeypatch.setattr(cluster_client, "connect", Mock())
    monkeypatch.setattr(cluster_client, "PAUSE_S", 0)
    call = cluster_client.ClusterClient().call_patiently
    assert asyncio.run(call(Mock(side_effect=[NoQuorum("no leader"), 7]))) == 7
    monkeypatch.setattr(cluster_client, "PATIENCE_S", 0)
    with pytest.raises(Exception, match=r"503.*no leader"):
        asyncio.run(call(Mock(side_effect=NoQuorum("no leader"))))
