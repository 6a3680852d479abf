"""Tests how people of an OpenID Connect provider become users, and stop being them."""

from __future__ import annotations

from types import SimpleNamespace
from urllib.parse import parse_qs

import httpx
import pytest

from grampus.api.notes import workbench_callers
from grampus.auth import oidc, passwords
from grampus.clock import SystemClock
from grampus.domain.access.people import PROVIDER_GRACE_MS
from grampus.errors import Unauthorized
from tests.integration.api_node import Node, play, problem_of
from tests.integration.browsers import CHEAP, PAGE, PASSWORD, Browser, invite, second_server
from tests.integration.people import add_user
from tests.support.fakes.identity_provider import SECRET, providing


@pytest.fixture
def idp(monkeypatch):
    monkeypatch.setattr(passwords, "COSTS", CHEAP)
    with providing() as provider:
        yield provider


async def put(node: Node, fields: dict[str, str], name: str = "sso"):
    body = {"kind": "oidc", "fields": fields}
    return await node.client.put(f"/api/v1/connections/{name}", json=body)


async def set_up(node: Node, idp) -> Browser:
    await add_user(node, "boss", "admin")
    assert (await put(node, idp.fields())).status_code == 200
    grant = {"who": "group:/data/etl", "role": "author", "pattern": "etl_*"}
    assert (await node.client.post("/api/v1/grants", json=grant)).is_success
    return Browser(node.app)


async def begin(browser: Browser, idp, page: str = PAGE) -> dict[str, str]:
    started = (await browser.post("/login/sso", json={"page": page})).json()
    return {**idp.approve(started["url"]), "flow": started["flow"], "page": page}


async def sign_on(browser: Browser, idp, **more):
    return await browser.log_in(sso=await begin(browser, idp), **more)


def forbidden(answer) -> str:
    return problem_of(answer, 403, "forbidden")["detail"]


def test_a_login_can_end_at_another_server_but_only_in_its_browser(tmp_path, idp, monkeypatch):
    async def scenario(node: Node) -> None:
        browser, other = await set_up(node, idp), Browser(second_server(node))
        assert (await browser.get("/login")).json()["sso"]
        strangers = await begin(browser, idp)
        own = await begin(browser, idp, "https://proxy.example.org/grampus/")
        assert idp.asked["redirect_uri"] == "https://proxy.example.org/grampus/sso/callback"
        back = await browser.get(f"{PAGE}/sso/callback?code=a%26b&state=c&session_state=d")
        place, _, query = back.headers["location"].partition("?")
        assert (place, parse_qs(query)) == ("../#/sso", {"code": ["a&b"], "state": ["c"]})

        for field in ("state", "flow", "code"):
            problem_of(await other.log_in(sso=own | {field: strangers[field]}), 401, "unauthorized")
        answer = await other.log_in(sso=own)
        assert "Max-Age=43200" in answer.headers["set-cookie"]
        me = (await other.get("/me")).json()
        assert (me["name"], me["grants"]) == ("anna", [{"role": "author", "pattern": "etl_*"}])
        problem_of(await browser.log_in(sso=own), 401, "unauthorized")

        slow, now = await begin(browser, idp), SystemClock.now
        monkeypatch.setattr(SystemClock, "now", lambda self: now(self) + oidc.FLOW_LIFE_MS)
        assert "10 minutes" in (await browser.log_in(sso=slow)).text

    play(tmp_path, scenario)


def test_a_login_behind_a_proxy_returns_to_the_address_in_the_setting(tmp_path, idp):
    url = "https://example.org/grampus"

    async def scenario(node: Node) -> None:
        await set_up(node, idp)
        object.__setattr__(node.app.state.shared.backend, "url", url)

        async def proxy(scope, receive, send):
            headers = {**dict(scope["headers"]), b"host": b"127.0.0.1:8470"}
            path = scope["path"].removeprefix("/grampus")
            inner = {"scheme": "http", "path": path, "headers": list(headers.items())}
            await node.app(scope | inner, receive, send)

        browser = Browser(proxy)
        browser.base_url, browser.headers["Origin"] = f"{url}/api/v1", "https://example.org"
        given = await begin(browser, idp)
        assert idp.asked["redirect_uri"] == f"{url}/sso/callback"
        back = await browser.get(idp.asked["redirect_uri"], params={"error": "invalid_scope"})
        place = str(httpx.URL(idp.asked["redirect_uri"]).join(back.headers["location"]))
        assert place.startswith(f"{url}/#/sso?error=invalid_scope")
        assert "--scopes" in place
        assert "Secure" in (await browser.log_in(sso=given)).headers["set-cookie"]
        assert await browser.name() == "anna"

    play(tmp_path, scenario)


def test_a_kernel_rests_with_the_tokens_of_its_owner(tmp_path, idp, monkeypatch):
    view = SimpleNamespace(setup=SimpleNamespace(person="anna"))
    monkeypatch.setattr(workbench_callers, "read_interpreter", lambda queries, run: view)

    async def scenario(node: Node) -> None:
        browser, state, now = await set_up(node, idp), node.app.state.shared, SystemClock.now

        async def cell() -> str:
            return (await workbench_callers.kernel_caller(state.backend, state.access, "r")).name

        await sign_on(browser, idp)
        assert await cell() == "anna"
        monkeypatch.setattr(SystemClock, "now", lambda self: now(self) + PROVIDER_GRACE_MS)
        with pytest.raises(Unauthorized, match="log in again"):
            await cell()
        idp.claims["exp"] = 2**40
        await sign_on(browser, idp)
        assert await cell() == "anna"

    play(tmp_path, scenario)


def test_groups_are_replaced_at_each_login_also_for_tokens(tmp_path, idp):
    async def scenario(node: Node) -> None:
        browser = await set_up(node, idp)
        idp.claims["groups"] = ["/sales"]
        assert "has a role here: /sales" in forbidden(await sign_on(browser, idp))
        assert len((await node.client.get("/api/v1/users")).json()["items"]) == 1

        idp.claims["groups"] = [*(f"/a/{n}" for n in range(1000)), "/data/etl"]
        await sign_on(browser, idp)
        made = (await browser.post("/tokens", json={"name": "ci"})).json()
        token = {"Authorization": f"Bearer {made['token']}"}
        # The person is the subject, whatever they are called later.
        idp.claims |= {"preferred_username": "boss", "groups": ["/data/etl"]}
        assert (await sign_on(browser, idp)).json()["user"] == "anna"
        assert (await node.client.get("/api/v1/me", headers=token)).json()["grants"]
        idp.claims["groups"] = []
        assert "no groups" in forbidden(await sign_on(browser, idp))
        assert (await node.client.get("/api/v1/me", headers=token)).json()["grants"] == []

        idp.claims["groups"] = ["/data/etl"]
        await node.client.post("/api/v1/users/anna/disable")
        assert "disabled" in (await sign_on(browser, idp)).text

    play(tmp_path, scenario)


def test_a_namesake_in_another_domain_gets_their_whole_address(tmp_path, idp):
    async def scenario(node: Node) -> None:
        browser = await set_up(node, idp)
        for subject, given, name in (
            ("1", "anna@a.example", "anna"),
            ("2", "Anna@B.example", "anna@b.example"),
            ("3", "CORP\\anna", "anna@corp"),
            ("2", "anna@a.example", "anna@b.example"),
        ):
            idp.claims |= {"sub": subject, "preferred_username": given}
            assert (await sign_on(browser, idp)).json().get("user") == name
        await node.client.post("/api/v1/users/anna/disable")
        for given in ("anna@a.example", "boss@a.example"):
            idp.claims |= {"sub": "4", "preferred_username": given}
            assert "is taken" in forbidden(await sign_on(browser, idp))

    play(tmp_path, scenario)


def test_a_taken_name_needs_an_invitation_which_decides_how_one_logs_in(tmp_path, idp):
    async def scenario(node: Node) -> None:
        browser, old = await set_up(node, idp), Browser(node.app)
        await old.log_in(invitation=await invite(node, "boss"), password=PASSWORD)
        for name in ("user", "boss"):
            idp.claims["preferred_username"] = name
            assert f"{name} is taken" in forbidden(await sign_on(browser, idp))

        link = await invite(node, "boss")
        assert (await sign_on(browser, idp, invitation=link)).json()["user"] == "boss"
        assert (await sign_on(browser, idp)).json()["user"] == "boss"
        assert (await sign_on(browser, idp, invitation=link)).status_code == 401
        assert await old.name() is None
        assert (await old.log_in(user="boss", password=PASSWORD)).status_code == 401
        await add_user(node, "second", "viewer")
        twice = await sign_on(old, idp, invitation=await invite(node, "second"))
        assert "belongs to the user boss" in twice.text

        await old.log_in(invitation=await invite(node, "boss"), password=PASSWORD)
        assert ((await old.get("/me")).json()["groups"], await browser.name()) == ([], None)
        forbidden(await sign_on(browser, idp))

    play(tmp_path, scenario)


def test_the_connection_is_checked_hidden_and_can_be_replaced(tmp_path, idp):
    async def scenario(node: Node) -> None:
        browser = Browser(node.app)
        problem_of(await browser.post("/login/sso", json={"page": PAGE}), 404, "not-found")
        await set_up(node, idp)
        for wrong in (
            {"url": "http://id.example.org"},
            {"client": ""},
            {"secret": "***"},
            {"ca": "x"},
        ):
            (found,) = problem_of(await put(node, idp.fields(**wrong)), 422, "invalid-input")[
                "problems"
            ]
            assert [found["field"]] == list(wrong)
        assert "name it sso" in (await put(node, idp.fields(), "keycloak")).text
        assert SECRET not in (await node.client.get("/api/v1/connections")).text

        idp.secret = "a renewed secret"
        problem_of(await sign_on(browser, idp), 503, "unreachable")
        await put(node, idp.fields())
        assert (await sign_on(browser, idp)).status_code == 200

    play(tmp_path, scenario)
