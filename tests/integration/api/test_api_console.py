"""Tests how a server returns the page of the console and its files."""

from __future__ import annotations

import asyncio
import gzip
import re
from pathlib import Path

import httpx
import pytest

from grampus.console import files
from grampus.console.files import POLICY, read_files
from tests.integration.api_node import TOKEN, Node, play, play_live, problem_of

BROWSER = {"Accept": "text/html,application/xhtml+xml,application/xml;q=0.9,*/*;q=0.8"}
FILES = {
    "index.html": ("text/html; charset=utf-8", b"<!doctype html><title>x</title>"),
    "console.js": ("text/javascript; charset=utf-8", b"let a = 1;\n" * 100),
    "console.css": ("text/css; charset=utf-8", b"a {}\n"),
    "icon.svg": ("image/svg+xml", b"<svg/>"),
    "mono.woff2": ("font/woff2", b"wOF2\0\xff"),
    "licenses.md": ("text/plain; charset=utf-8", b"# Licenses\n"),
}


@pytest.fixture
def static(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> Path:
    folder = tmp_path / "static"
    folder.mkdir()
    monkeypatch.setattr(files, "FOLDER", folder)
    return folder


@pytest.fixture
def node_folder(tmp_path: Path) -> Path:
    (tmp_path / "node").mkdir()
    return tmp_path / "node"


@pytest.fixture
def built(static: Path) -> Path:
    for name, (_, content) in FILES.items():
        (static / name).write_bytes(content)
    (static / "sources.sha256").write_text("secret")
    return static


@pytest.mark.parametrize("name", FILES)
def test_a_file_needs_no_login_and_is_checked_at_each_use(
    built: Path, node_folder: Path, name: str
) -> None:
    path, (media_type, content) = "/" if name == "index.html" else f"/{name}", FILES[name]

    async def scenario(node: Node) -> None:
        del node.client.headers["Authorization"]
        plain = await node.client.get(path, headers={**BROWSER, "Accept-Encoding": "identity"})
        assert (plain.status_code, plain.content) == (200, content)
        packed = await node.client.get(path, headers=BROWSER)
        assert packed.content == content
        is_packed = packed.headers.get("content-encoding") == "gzip"
        assert is_packed is (name != "mono.woff2")
        tag = packed.headers["etag"]
        for known in (tag, tag.removeprefix("W/"), f'"other", {tag}', "*"):
            same = await node.client.get(path, headers={**BROWSER, "If-None-Match": known})
            assert (same.status_code, same.content) == (304, b"")
            assert same.headers["etag"] == tag
        other = await node.client.get(path, headers={**BROWSER, "If-None-Match": 'W/"other"'})
        assert other.status_code == 200
        for answer in (plain, packed, same):
            assert answer.headers.get_list("cache-control") == ["no-cache"]
            assert answer.headers["content-security-policy"] == POLICY
            assert answer.headers["x-content-type-options"] == "nosniff"
        assert plain.headers["content-type"] == packed.headers["content-type"] == media_type
        assert "accept-encoding" in packed.headers["vary"].lower()
        head = await node.client.head(path, headers=BROWSER)
        assert (head.status_code, head.content) == (200, b"")

    play(node_folder, scenario)


@pytest.mark.parametrize("accept", ["*/*", "", "application/json", "text/plain, */*"])
def test_programs_get_text(built: Path, node_folder: Path, accept: str) -> None:
    async def scenario(node: Node) -> None:
        answer = await node.client.get("/", headers={"Accept": accept})
        assert answer.headers["content-type"].startswith("text/plain")
        assert answer.text.startswith("This is a Grampus server.")
        assert answer.headers["vary"] == "Accept"

    play(node_folder, scenario)


def test_other_files_and_other_names_stay_closed(built: Path, node_folder: Path) -> None:
    async def scenario(node: Node) -> None:
        foreign = await node.client.get("/console.js", headers={"Host": "evil.example"})
        problem_of(foreign, 421, "misdirected")
        problem_of(await node.client.get("/sources.sha256"), 404, "not-found")
        del node.client.headers["Authorization"]
        for path in ("/sources.sha256", "/index.html", "/console.js/", "/%2e%2e/files.py", "/x.js"):
            problem_of(await node.client.get(path), 401, "unauthorized")

    play(node_folder, scenario)


def test_an_installation_without_the_files_says_so(static: Path, node_folder: Path) -> None:
    async def scenario(node: Node) -> None:
        answer = await node.client.get("/", headers=BROWSER)
        assert answer.status_code == 200
        assert "does not contain the web console" in answer.text
        text = await node.client.get("/")
        assert text.text.startswith("This is a Grampus server.")

    play(node_folder, scenario)


def test_files_are_compressed_once_and_always_alike(built: Path) -> None:
    one, two = read_files()["console.js"], read_files()["console.js"]
    assert one.compressed is one.compressed
    assert one.compressed == two.compressed
    assert gzip.decompress(one.compressed) == one.content
    assert one.etag == two.etag


def test_the_console_works_behind_a_proxy_below_a_path(built: Path, node_folder: Path) -> None:
    async def scenario(node: Node, client: httpx.AsyncClient) -> None:
        server = f"127.0.0.1:{client.base_url.port}"

        async def proxy(reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
            """Removes the path, and names the server in `Host`, as nginx does."""
            head = await reader.readuntil(b"\r\n\r\n")
            assert b" /ops/grampus/" in head
            head = head.replace(b" /ops/grampus/", b" /", 1)
            head = re.sub(rb"(?i)\r\n(host|connection): [^\r]*", b"", head)
            more = f"\r\nHost: {server}\r\nConnection: close\r\n\r\n".encode()
            length = re.search(rb"(?i)content-length: (\d+)", head)
            body = await reader.readexactly(int(length[1]) if length else 0)
            from_server, to_server = await asyncio.open_connection(*server.split(":"))
            to_server.write(head.removesuffix(b"\r\n\r\n") + more + body)
            writer.write(await from_server.read())
            for each in (writer, to_server):
                each.close()

        async with await asyncio.start_server(proxy, "127.0.0.1", 0) as listener:
            port = listener.sockets[0].getsockname()[1]
            base = httpx.URL(f"http://127.0.0.1:{port}/ops/grampus/")
            # The name under which the browser knows the proxy.
            headers = {"Host": "ops.example.org", "Origin": "https://ops.example.org"}
            async with httpx.AsyncClient(headers=headers, trust_env=False) as browser:
                page = await browser.get(base, headers=BROWSER)
                assert page.headers["content-type"].startswith("text/html")
                assert (await browser.get(base.join("console.js"))).status_code == 200
                address = base.join("api/v1/login")
                answer = await browser.post(address, json={"token": TOKEN})
                assert answer.status_code == 200
                cookie = answer.headers["set-cookie"]
                # The page came by HTTPS, which only the proxy speaks.
                assert cookie.endswith("; Secure")
                login = {
                    "Grampus-Login": answer.json()["login"],
                    "Cookie": cookie.partition(";")[0],
                }
                runs = await browser.get(base.join("api/v1/runs"), headers=login)
                assert runs.status_code == 200

    play_live(node_folder, scenario)
