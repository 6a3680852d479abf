"""A link to a service, and the cookie that it gives, open that service and nothing else."""

from __future__ import annotations

import base64
import hmac
import os
from urllib.parse import parse_qs, urlsplit

import httpx
import pytest

from grampus.auth.login import (
    CODE_LIFE_MS,
    FOR_A_SERVICE,
    LOGIN_LIFE_MS,
    make_code,
    make_service_cookie,
)
from grampus.cli.console.links import make_service_link
from grampus.clock import SystemClock
from grampus.domain.service import WORKBENCH
from grampus.gateway.core.credentials import MAX_SERVICE_COOKIES
from tests.support.looped import gateway_looped as looped
from tests.support.processes.gateway_ground import KEYS, TOKEN, Ground, Service, bearer, gateway

KERNEL = "01234567-89ab-4cde-8f01-23456789abcd"
SOCKET = "Connection: Upgrade\nUpgrade: websocket"
#: Paths by the service that they belong to.
PATHS = {
    "shop": ["/services/shop/"],
    "shop-2": ["/services/shop-2/"],
    "sho": ["/services/sho/"],
    "Shop": ["/services/Shop/"],
    "workbench": ["/services/workbench/"],
    "churn": ["/services/churn/", "/v2/models/churn/infer", "/v2/models/churn/versions/3/infer"],
    WORKBENCH: ["/workbench/lab", f"/workbench/api/kernels/{KERNEL}/channels"],
}


async def add_all(ground: Ground) -> None:
    await ground.add(*map(Service, PATHS), kernel := Service("grampus.interpreter"))
    views = [each.view(model=3 if each.name == "churn" else 0) for each in ground.services[:-1]]
    ground.router.replace([*views, kernel.view(name=KERNEL)])


def link(service: str, page: str = "", age: int = 0) -> str:
    return make_service_link("", TOKEN, SystemClock().now() - age, CODE_LIFE_MS, service, page)


async def log_in(ground: Ground, address: str) -> str:
    got = await ground.ask(f"GET {address}")
    assert got.status == 303, got.body
    return got.headers["set-cookie"].partition(";")[0]


async def opened_by(ground: Ground, cookie: str) -> set[str]:
    """Returns the paths that the cookie opens, which are the same for all kinds of requests."""
    opened = set()
    for path in ["/", "/v2", *(path for paths in PATHS.values() for path in paths)]:
        lines = f"{path}\nCookie: {cookie}\nOrigin: http://gate:1"
        requests = (f"GET {lines}", f"POST {lines}", f"GET {lines}\n{SOCKET}")
        statuses = {(await ground.ask(each)).status for each in requests}
        if statuses != {401}:
            assert statuses == {200}, path
            opened.add(path)
    return opened


@pytest.mark.parametrize("service", PATHS)
def test_a_link_opens_only_its_service(service: str) -> None:
    @looped
    async def test() -> None:
        async with gateway() as ground:
            await add_all(ground)
            cookie = await log_in(ground, link(service))
            assert await opened_by(ground, cookie) == set(PATHS[service])
            # Its value is of no use under the name of another cookie.
            value = cookie.partition("=")[2]
            names = ["grampus-abc", *(f"grampus-abc-{name}" for name in PATHS if name != service)]
            assert await opened_by(ground, "; ".join(f"{name}={value}" for name in names)) == set()

    test()


@looped
async def test_a_link_cannot_be_changed_into_another_one() -> None:
    async with gateway() as ground:
        await add_all(ground)
        for page in ("/workbench/lab", "/services/shop-2/", "/", "//evil.example/"):
            got = await ground.ask(f"GET {link('shop').replace('/services/shop/', page)}")
            assert got.headers["location"] == "/services/shop/"
            cookie = got.headers["set-cookie"].partition(";")[0]
            assert await opened_by(ground, cookie) == {"/services/shop/"}
        for name in (f"{WORKBENCH}~", "sho~", "~", "", "sho~shop~", "%0d%0aX:%20~"):
            address = link("shop").replace("shop~", name).replace("/services/shop/", "/workbench/")
            got = await ground.ask(f"GET {address}")
            assert (got.status, "set-cookie" in got.headers) == (401, False), name


@looped
async def test_a_link_and_its_cookie_give_no_login_to_the_console() -> None:
    async with gateway() as ground:
        address, now = link("shop"), SystemClock().now()
        (code,) = parse_qs(urlsplit(address).query)["code"]
        assert ground.logins.use_code(code, now) == FOR_A_SERVICE
        assert ground.logins.use_code(code.removeprefix("shop~"), now) != ""
        value = (await log_in(ground, address)).partition("=")[2]
        assert not ground.logins.is_login(value, [value], now)


@looped
async def test_two_links_work_in_one_browser_and_no_service_sees_their_cookies() -> None:
    async with gateway() as ground:
        await add_all(ground)
        base = f"http://127.0.0.1:{ground.port}"
        async with httpx.AsyncClient(base_url=base, follow_redirects=True, trust_env=False) as one:
            first = link("shop", "a b")
            assert (await one.get(first)).text.startswith("shop GET /services/shop/a%20b ")
            assert (await one.get(link("shop-2"))).text.startswith("shop-2 ")
            assert (await one.get("/services/shop/")).status_code == 200
            # The link is used up, but this browser is logged in.
            assert (await one.get(first)).status_code == 200
            # The requests have the same headers and use the same connection.
            other = await one.get("/services/sho/")
            assert (other.status_code, "only its own service" in other.text) == (401, True)
        seen = [request for each in ground.services for request in each.requests]
        assert len(seen) == 4
        assert not any("cookie" in request.headers for request in seen)


@looped
async def test_a_browser_keeps_its_newest_logins() -> None:
    async with gateway() as ground:
        base = f"http://127.0.0.1:{ground.port}"
        names = [f"s{number}" for number in range(10, 12 + MAX_SERVICE_COOKIES)]
        async with httpx.AsyncClient(base_url=base, trust_env=False) as browser:
            for name in (*names, names[-1]):  # Logging in again pushes out no other login.
                await browser.get(link(name))
            assert set(browser.cookies) == {f"grampus-abc-{name}" for name in names[2:]}


@looped
async def test_links_and_cookies_expire() -> None:
    async with gateway() as ground:
        await add_all(ground)
        assert (await ground.ask(f"GET {link('shop', age=CODE_LIFE_MS)}")).status == 401
        for age, status in ((LOGIN_LIFE_MS - 60_000, 200), (LOGIN_LIFE_MS, 401)):
            value = make_service_cookie(KEYS.gateway, "shop", SystemClock().now() - age, b"x" * 12)
            got = await ground.ask(f"GET /services/shop/\nCookie: grampus-abc-shop={value}")
            assert got.status == status


@looped
async def test_codes_of_the_console_and_cookies_for_all_services_open_none() -> None:
    async with gateway() as ground:
        await add_all(ground)
        now = SystemClock().now()
        code = make_code(TOKEN, now, os.urandom(12))
        assert (await ground.ask(f"GET /login?code={code}&next=/services/shop/")).status == 401
        content = f"abcdefgh.{now + LOGIN_LIFE_MS}"
        mac = base64.urlsafe_b64encode(hmac.digest(KEYS.gateway, content.encode(), "sha256"))
        for name in ("grampus-gateway-abc", "grampus-abc-shop", "grampus-abc-"):
            assert await opened_by(ground, f"{name}={content}.{mac.decode().rstrip('=')}") == set()


@looped
async def test_the_login_of_the_console_opens_everything() -> None:
    async with gateway() as ground:
        await add_all(ground)
        both = f"{await log_in(ground, link('shop'))}; {ground.cookie().removeprefix('Cookie: ')}"
        for path in ["/", *(path for paths in PATHS.values() for path in paths)]:
            assert (await ground.ask(f"GET {path}\nCookie: {both}")).status == 200


@looped
async def test_a_token_shows_only_its_own_model() -> None:
    async with gateway() as ground:
        await ground.add(Service("churn"), Service("fraud"), model=3)
        own = await ground.ask(f"POST /v2/repository/index\n{bearer('churn')}")
        assert (b"churn" in own.body, b"fraud" in own.body) == (True, False)
        all_ = await ground.ask(
            f"POST /v2/repository/index\n{ground.cookie()}\nOrigin: http://gate:1"
        )
        assert (b"churn" in all_.body, b"fraud" in all_.body) == (True, True)
