"""Tests how a browser logs in, and that nothing else opens."""

from __future__ import annotations

import asyncio
import json
from pathlib import Path

import httpx
import pytest

from grampus.api.routes import login as routes
from grampus.auth.login import INVALID, USED, make_code
from grampus.clock import SystemClock
from tests.integration.api_node import TOKEN, TOKEN_FILE, Node, play, problem_of

PATH = "/api/v1/runs"


def code() -> str:
    return make_code(TOKEN, SystemClock().now(), b"x" * 12)


def leave(node: Node) -> httpx.AsyncClient:
    """Makes the client of the node one without credentials."""
    del node.client.headers["Authorization"]
    return node.client


@pytest.mark.parametrize("way", ["code", "token"])
def test_a_login_has_two_halves_and_each_request_needs_both(tmp_path: Path, way: str) -> None:
    async def scenario(node: Node) -> None:
        browser = leave(node)
        body = {way: code() if way == "code" else TOKEN}
        answer = await browser.post("/api/v1/login", json=body)
        assert answer.status_code == 200, answer.text
        assert answer.headers["cache-control"] == "no-store"
        told = answer.json()
        assert set(told) == {"login", "expires", "user"}
        (cookie,) = answer.headers.get_list("set-cookie")
        assert cookie.endswith("; Max-Age=604800; Path=/; HttpOnly; SameSite=Strict")
        name, _, value = cookie.partition(";")[0].partition("=")
        assert value not in answer.text
        assert TOKEN not in answer.text + cookie
        # The client has kept the cookie, as a browser does.
        assert browser.cookies[name] == value
        header = {"Grampus-Login": told["login"]}
        assert (await browser.get(PATH, headers=header)).status_code == 200
        # A proxy may ask for a password of its own.
        both = {**header, "Authorization": "Basic YTpi"}
        assert (await browser.get(PATH, headers=both)).status_code == 200
        assert TOKEN_FILE in problem_of(await browser.get(PATH), 401, "unauthorized")["detail"]
        wrong = {"Grampus-Login": value}
        problem_of(await browser.get(PATH, headers=wrong), 401, "unauthorized")
        problem_of(await browser.post("/api/v1/logout"), 401, "unauthorized")

        out = await browser.post("/api/v1/logout", headers=header)
        assert (out.status_code, out.content) == (204, b"")
        assert not browser.cookies
        left = problem_of(await browser.get(PATH, headers=header), 401, "unauthorized")
        assert "grampus console" in left["detail"]

    play(tmp_path, scenario)


def test_a_code_works_once(tmp_path: Path) -> None:
    async def scenario(node: Node) -> None:
        browser, one = leave(node), {"code": code()}
        assert (await browser.post("/api/v1/login", json=one)).status_code == 200
        again = await browser.post("/api/v1/login", json=one)
        assert problem_of(again, 401, "unauthorized")["detail"] == USED
        assert "set-cookie" not in again.headers
        old = {"code": make_code(TOKEN, SystemClock().now() - 60_001, b"y" * 12)}
        late = await browser.post("/api/v1/login", json=old)
        assert problem_of(late, 401, "unauthorized")["detail"] == INVALID

    play(tmp_path, scenario)


@pytest.mark.parametrize(
    ("body", "status", "kind"),
    [
        ({}, 422, "invalid-input"),
        ({"code": "x", "token": TOKEN}, 422, "invalid-input"),
        ({"token": TOKEN, "more": 1}, 422, "invalid-input"),
        ({"token": ""}, 401, "unauthorized"),
        ({"token": TOKEN + " "}, 401, "unauthorized"),
        ({"token": "\ud800"}, 400, "malformed"),
        ({"code": ""}, 401, "unauthorized"),
        ({"code": TOKEN}, 401, "unauthorized"),
        ({"token": "x" * 20_000}, 413, "too-large"),
        ([], 422, "invalid-input"),
    ],
)
def test_a_wrong_login_is_refused_and_nothing_is_repeated(
    tmp_path: Path, body: object, status: int, kind: str
) -> None:
    async def scenario(node: Node) -> None:
        sent = {"content": json.dumps(body), "headers": {"Content-Type": "application/json"}}
        answer = await leave(node).post("/api/v1/login", **sent)
        problem_of(answer, status, kind)
        assert TOKEN not in answer.text
        assert "set-cookie" not in answer.headers

    play(tmp_path, scenario)


def test_the_cookie_is_secure_if_the_page_came_by_https(tmp_path: Path) -> None:
    async def scenario(node: Node) -> None:
        for origin, is_secure in (("https://ops.example.org", True), ("http://localhost", False)):
            body, headers = {"token": TOKEN}, {"Origin": origin}
            answer = await node.client.post("/api/v1/login", json=body, headers=headers)
            assert answer.headers["set-cookie"].endswith("; Secure") is is_secure
            assert not [name for name in answer.headers if name.startswith("access-control")]

    play(tmp_path, scenario)


def test_a_body_that_does_not_arrive_ends(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(routes, "BODY_TIMEOUT_S", 0.01)

    async def drip() -> object:
        yield b"{"
        await asyncio.sleep(10)

    async def scenario(node: Node) -> None:
        answer = await node.client.post("/api/v1/login", content=drip())
        problem_of(answer, 408, "request-timeout")

    play(tmp_path, scenario)
