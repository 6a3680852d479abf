"""Tests which answers are compressed, and that their headers describe them."""

from __future__ import annotations

import gzip
from pathlib import Path

import httpx
import pytest

from grampus.api.compression import accepts_gzip
from tests.integration.api_node import Node, json_value, play, play_live, shell

IDENTITY = {"Accept-Encoding": "identity"}
DOCUMENT = "/api/v1/workflows/wide"


async def raw(client: httpx.AsyncClient, method: str, path: str) -> tuple[httpx.Headers, bytes]:
    """Returns the headers and the bytes of the body as they were sent."""
    async with client.stream(method, path) as answer:
        return answer.headers, b"".join([piece async for piece in answer.aiter_raw()])


def test_a_large_text_is_compressed_and_head_has_the_same_headers(tmp_path, monkeypatch) -> None:
    monkeypatch.setattr("grampus.api.compression.MAX_INLINE_BYTES", 1000)

    async def scenario(node: Node, client: httpx.AsyncClient) -> None:
        await node.apply(shell("wide", *(f"t{n}" for n in range(50))))
        plain = await client.get(DOCUMENT, headers=IDENTITY)
        assert "content-encoding" not in plain.headers
        assert plain.headers["content-length"] == str(len(plain.content))
        got, body = await raw(client, "GET", DOCUMENT)
        assert got["content-encoding"] == "gzip"
        assert got["content-length"] == str(len(body))
        assert got["vary"] == plain.headers["vary"] == "Accept-Encoding"
        assert gzip.decompress(body) == plain.content
        head, nothing = await raw(client, "HEAD", DOCUMENT)
        assert nothing == b""
        assert {**head, "date": ""} == {**got, "date": ""}
        small = await client.get("/api/v1/runs")
        assert "content-encoding" not in small.headers

    play_live(tmp_path, scenario)


def test_streams_and_downloads_are_not_compressed(tmp_path: Path) -> None:
    async def scenario(node: Node) -> None:
        await node.apply(shell("hello", "greet"))
        await node.staff()
        run = await node.start("hello")
        value = json_value("x" * 10_000)
        await node.finish(await node.begin(run), output=value, stdout=10_000)
        node.shelf.piece = 10_000
        node.shelf.write("greet", "x" * 10_000)
        node.shelf.end("greet")
        for path, accept in (
            (f"/api/v1/runs/{run}/logs", "application/x-ndjson"),
            (f"/api/v1/runs/{run}/logs", "text/event-stream"),
            (f"/api/v1/runs/{run}/events", "text/event-stream"),
            (f"/api/v1/runs/{run}/tasks/greet/result", "application/octet-stream"),
            ("/api/v1/cluster/snapshot", "*/*"),
        ):
            answer = await node.client.get(path, headers={"Accept": accept})
            assert answer.status_code == 200, answer.text
            assert len(answer.content) > 1_000
            assert "content-encoding" not in answer.headers, path

    play(tmp_path, scenario)


def test_the_tag_of_a_compressed_key_is_weak_and_still_matches(tmp_path: Path) -> None:
    async def scenario(node: Node) -> None:
        address = "/api/v1/kv/%2Fa"
        await node.client.put(address, content=b"x" * 10_000)
        plain = await node.client.get(address, headers=IDENTITY)
        packed = await node.client.get(address)
        assert packed.json() == plain.json()
        assert packed.headers["etag"] == f"W/{plain.headers['etag']}"
        tag = {"If-None-Match": packed.headers["etag"]}
        assert (await node.client.get(address, headers=tag)).status_code == 304
        tag = {"If-Match": packed.headers["etag"]}
        assert (await node.client.put(address, content=b"y", headers=tag)).status_code == 200

    play(tmp_path, scenario)


@pytest.mark.parametrize(
    ("header", "accepted"),
    [
        ("gzip, deflate, br", True),
        ("br;q=1.0, GZIP;q=0.5", True),
        ("deflate, gzip ; q=0.000", False),
        ("gzip;q=0", False),
        ("gzipped", False),
        ("", False),
    ],
)
def test_gzip_needs_a_weight_above_zero(header: str, accepted: bool) -> None:
    assert accepts_gzip(header) is accepted
