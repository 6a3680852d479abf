"""The gateway lets people into the pages of their kernels, and editors into their Workbench."""

import asyncio
import os
from contextlib import asynccontextmanager
from unittest.mock import AsyncMock, Mock
from urllib.parse import urlsplit

import pytest
from msgspec.structs import replace

from grampus.api.opened_ports import OpenedPorts
from grampus.auth.kernel_pages import page_name
from grampus.auth.tickets import read_ticket
from grampus.auth.tokens import make_secret
from grampus.cli.console.relay import Relay, port_of
from grampus.domain.service import WORKBENCH
from grampus.errors import NotFound, Refused
from grampus.gateway.core.token_holders import Holder
from grampus.gateway.core.visitors.site import Site
from grampus.gateway.messages import PageRefused
from grampus.http_client.address import Address
from grampus.protocol import PortOpened
from grampus.server.gateway import page_answers
from tests.integration.services.test_gateway_visitors import (
    GRANTS,
    HALVES,
    KERNEL,
    PAGE,
    SOCKET,
    TABLE,
    _stay_open,
    as_,
    at_host,
    link,
    site,
    without_login_of,
)
from tests.support.looped import looped_within
from tests.support.processes.gateway_ground import KEY, Service, bearer, gateway, raw, read_message
from tests.support.waiting_async import until

NAME, OTHER = page_name(KEY, "abcd", 6006), page_name(KEY, "abcd", 6007)
LINK, HOME = f"GET /workbench/ports/{KERNEL}/6006/", f"GET /services/{NAME}/"
TOKEN = make_secret(os.urandom(35)).text


@asynccontextmanager
async def workbench(handler=None, owner="author"):
    async with gateway(trusted_proxies=["127.0.0.1"]) as ground:
        names = WORKBENCH, "grampus.interpreter", NAME, OTHER, "etl_page"
        await ground.add(*(Service(name, handler) for name in names))
        ground.server, ground.kernel, ground.page, *more = ground.services
        views = [ground.kernel.view("abcd", name=KERNEL, owner=owner), ground.server.view()]
        ground.router.replace([*views, *(x.view(strip_path=True) for x in (ground.page, *more))])
        ground.set_site(site(is_workbench=True, pages_port=8))
        yield ground


def cookie_from(answer):
    lines = (line.partition(";")[0].partition(": ") for line in answer.lines)
    return "Cookie: " + "; ".join(value for name, _, value in lines if name == "Set-Cookie")


def entry_of(answer):
    return "GET {0.path}?{0.query}".format(urlsplit(answer.headers["location"]))


async def enter(ground):
    sent = await ground.ask(f"{LINK}\n{as_('author')}")
    ground.set_site(site(is_pages=True))
    return cookie_from(await ground.ask(entry_of(sent)))


@looped_within(20)
async def test_a_link_leads_only_the_owner_to_the_page_which_gets_no_login():
    async with workbench() as ground:
        found = {name: await ground.ask(f"{LINK}a%20b?c=d&e\n{as_(name)}") for name in GRANTS}
        assert [name for name, answer in found.items() if answer.status == 307] == ["author"]
        assert f"grampus run open {KERNEL} 6006".encode() in found["root"].body
        assert b"author" not in found["viewer"].body
        assert (await ground.ask(f"{LINK}\n{bearer(WORKBENCH)}")).status == 404
        assert (await ground.ask(f"{LINK.replace('6006', '65536')}\n{as_('author')}")).status == 404
        assert found["author"].headers["cross-origin-opener-policy"] == "same-origin"

        ground.set_site(site(is_pages=True))
        entry = entry_of(found["author"])
        for wrong in entry.replace(NAME, OTHER), f"{entry}%0D%0AX:1":
            assert (await ground.ask(wrong)).status == 401
        entered = await ground.ask(entry)
        assert entered.headers["location"] == f"/services/{NAME}/a%20b?c=d&e"
        assert any(f"Path=/services/{NAME}; HttpOnly" in line for line in entered.lines)
        await ground.ask(f"{HOME}x\n{cookie_from(entered)}; own=1\n{as_('author')}")
        (got,) = ground.page.requests
        assert got.first == "GET /x HTTP/1.1"
        assert [line for line in got.lines if line.startswith("Cookie")] == ["Cookie: own=1"]


@pytest.mark.parametrize("has_ticket", [True, False])
@looped_within(20)
async def test_a_browser_is_in_the_pages_of_one_owner_at_a_time(has_ticket):
    async with workbench() as ground:
        name, views = page_name(KEY, "efgh", 1), [each.view for each in ground.router.endpoints]
        views += [ground.kernel.view("efgh", name=KERNEL[::-1], owner="root")]
        ground.router.replace([*views, replace(ground.page.view("page"), workflow=name)])
        entry = link(name, HALVES["root"].id)
        if has_ticket:
            sent = await ground.ask(f"GET /workbench/ports/{KERNEL[::-1]}/1/\n{as_('root')}")
            entry = entry_of(sent)
        cookies = await enter(ground)
        again = f"{link(OTHER, HALVES['author'].id)}\n{cookies}\nSec-Fetch-Site: none"
        same = await ground.ask(again)
        assert (same.status, same.headers.get("clear-site-data")) == (303, None)

        # Such a request from another site would have no cookies.
        assert (await ground.ask(entry.replace("GET", "POST"))).status == 405
        for source in "none", "same-site", "cross-site":
            asked = await ground.ask(f"{entry}\n{cookies}\nSec-Fetch-Site: {source}")
            assert (asked.status, asked.headers.get("set-cookie")) == (409, None)
            assert b"belongs to root" in asked.body
        onward = asked.body.decode().split()[-1]
        entered = await ground.ask(f"GET {onward}\n{cookies}\nSec-Fetch-Site: same-origin")
        assert entered.headers["clear-site-data"] == '"storage"'
        login, later, page = cookies.split(";")[0], cookie_from(entered), f"GET /services/{name}/"
        for request, status in {
            f"{page}\n{login}\n{later}": 200,
            f"{HOME}\n{login}\n{later}": 401,
            f"{HOME}\n{login}": 401,
            f"{page}\n{later}\n{cookies}": 401,
        }.items():
            assert (await ground.ask(request)).status == status, request
        ground.router.replace([])
        assert b"kernel has ended" in (await ground.ask(entry)).body


@looped_within(20)
async def test_a_websocket_seems_to_come_from_the_programs_own_address():
    async with workbench(_stay_open) as ground:
        reader, writer = await ground.connect()
        writer.write(raw(f"{HOME}\n{await enter(ground)}\n{SOCKET}"))
        await read_message(reader, has_body=False)
        (got,), own = ground.page.requests, f"localhost:{ground.page.port}"
        assert (got.headers["host"], got.headers["origin"]) == (own, f"http://{own}")
        assert "gate:1" not in str(got.lines)


@pytest.mark.parametrize(
    ("host", "fields", "expected"),
    [
        ("gate:1", {"service_domain": "apps.test"}, "http://gate:8/"),
        ("gate", {"pages_url": "https://pages.test"}, "https://pages.test/"),
        ("gate", {}, "set `pages_url`"),
        ("gate:1", {"pages_problem": "the port is in use"}, "the port is in use"),
        ("gate:1", {"pages_port": 0}, "is starting"),
    ],
)
@looped_within(20)
async def test_where_pages_are(host, fields, expected):
    async with workbench() as ground:
        ground.set_site(site(is_workbench=True, **{"pages_port": 8, **fields}))
        reader, writer = await ground.connect()
        lines = f"sec-grampus-pages: 5\r\nHost: {host}".encode()
        writer.write(raw(LINK, as_("author")).replace(b"Host: gate:1", lines))
        sent = await read_message(reader)
        assert expected in sent.headers.get("location", sent.body.decode())


@looped_within(20)
async def test_the_origin_of_pages_serves_nothing_else_and_no_other_origin_serves_them():
    async with workbench() as ground:
        cookie, foreign = await enter(ground), "Sec-Fetch-Site: same-site\nSec-Fetch-Dest:"
        for request, status in {
            f"{HOME}\n{foreign} iframe": 200,
            f"{HOME}\n{foreign} script": 403,
            f"{HOME}\n{SOCKET.replace('gate:1', 'gate:2')}": 403,
            HOME.rstrip("/"): 308,
            f"GET /services/{OTHER}/": 401,
            "GET /services/etl_page/": 404,
            "GET /workbench/api/contents": 404,
            LINK: 404,
            link("etl_page"): 404,
        }.items():
            assert (await ground.ask(f"{request}\n{cookie}\n{as_('author')}")).status == status
        for path in "/assets/a.js?b", "/login?user=a", "/v1/models":
            moved = await ground.ask(f"GET {path}\nReferer: http://gate:1/services/{NAME}/x")
            assert moved.headers["location"] == f"/services/{NAME}{path}"
        for name, status in ("root", 200), ("operator", 404):
            by_link = cookie_from(await ground.ask(link(NAME, HALVES[name].id)))
            assert (await ground.ask(f"{HOME}\n{by_link}")).status == status
        for elsewhere in site(), site(is_workbench=True):
            ground.set_site(elsewhere)
            assert (await ground.ask(f"{HOME}\n{cookie}")).status == 404
        ground.set_site(Site())
        picture = f"GET /workbench/files/a.png\n{ground.cookie()}\n{foreign} image"
        assert (await ground.ask(picture)).status == 403


@pytest.mark.parametrize(
    "after", [without_login_of("author"), replace(TABLE, grants={"author": GRANTS["viewer"]})]
)
@looped_within(20)
async def test_a_websocket_ends_with_the_right(after):
    async with workbench(_stay_open) as ground:
        reader, writer = await ground.connect()
        writer.write(raw(f"{HOME}\n{await enter(ground)}\n{SOCKET}"))
        assert (await read_message(reader, has_body=False)).status == 101
        ground.set_site(site(is_pages=True))
        writer.write(b"still")
        assert await reader.readexactly(5) == b"still"
        ground.set_site(site(after, is_pages=True))
        assert await reader.read() == b""


@looped_within(20)
async def test_a_gateway_asks_for_a_page_that_it_lacks_until_the_kernel_has_ended():
    async with workbench() as ground:
        request, router = f"{HOME}\n{await enter(ground)}", ground.router
        views = [each.view for each in router.endpoints]
        router.replace(each for each in views if each.workflow != NAME)
        router.pages.on_refusal(NAME, "nothing listens")
        assert b"Nothing listens." in (await ground.ask(request)).body
        ground.proxy.patience, router.pages._ask = 20, lambda name: router.replace(views)
        assert (await ground.ask(request)).status == 200
        router.replace(each for each in views if each.name != KERNEL)
        assert b"kernel has ended" in (await ground.ask(request)).body


@looped_within(20)
async def test_the_relay_of_the_cli_gives_pages_a_local_origin(monkeypatch):
    monkeypatch.setattr("grampus.cli.console.relay.PAGES_PORT", 0)
    async with workbench() as ground:
        relay = Relay([Address(f"http://127.0.0.1:{ground.port}", None)])
        async with await relay.start_pages() as pages, await relay.start(0) as main:
            ground.port, host = port_of(main), f"127.0.0.1:{port_of(pages)}"
            sent = await at_host(ground, f"127.0.0.1:{ground.port}", f"{LINK}\n{as_('author')}")
            assert sent.headers["location"].startswith(f"http://{host}/")
            ground.port = port_of(pages)
            cookie = cookie_from(await at_host(ground, host, entry_of(sent)))
            reader, writer = await ground.connect()
            lab = "GET /workbench/lab\nX-Forwarded-Host: elsewhere"
            for request, status in (HOME, 200), (lab, 404), (HOME, 200):
                writer.write(raw(request, cookie, as_("author")).replace(b"gate:1", host.encode()))
                assert (await read_message(reader)).status == status
            writer.close()


@looped_within(20)
async def test_a_server_looks_for_a_page_among_the_kernels_of_its_owner_on_that_worker():
    def kernel(run, n, session=1, owner="ada", workflow="grampus.interpreter"):
        return Mock(run=run, n=n, session=session, owner=owner, workflow=workflow)

    endpoints = [kernel("b", 1, owner="bob"), kernel("c", 2, 2), kernel("d", 3, workflow="web")]
    endpoints += [kernel("e", 4), kernel("abcd", 5)]
    ports = OpenedPorts(lambda: KEY)
    ports.visit = AsyncMock(side_effect=[Refused("own"), Refused(""), Refused(""), PortOpened("")])
    with pytest.raises(NotFound):
        await ports.open_named_page(NAME.replace("6006", "6007"), endpoints)
    with pytest.raises(Refused, match="own"):
        await ports.open_named_page(NAME, endpoints)
    await ports.open_named_page(NAME, endpoints)
    assert [call.args[0].n for call in ports.visit.await_args_list] == [5, 4, 5, 4]
    assert (ports.confirmed[NAME].n, ports.confirmed[NAME].port) == (4, 6006)


@looped_within(20)
async def test_a_worker_is_asked_once_for_all_requests_that_wait(monkeypatch):
    monkeypatch.setattr(page_answers, "MAX_ASKED", 2)
    monkeypatch.setattr(page_answers, "INTERVAL_S", 0)
    sent = []
    answers = page_answers.PageAnswers(AsyncMock(side_effect=Refused("closed")), sent.append)
    running = asyncio.create_task(answers.run())
    for names in "aabc", "a":
        for name in names:
            answers.add(name)
        await until(lambda: not answers._asked)
    running.cancel()
    assert sent == [PageRefused(name, "closed") for name in "aba"]


@pytest.mark.parametrize("owner", ["author", "root"])
@looped_within(20)
async def test_an_editors_token_opens_only_its_own_workbench(owner):
    async with workbench(owner=owner) as ground:
        ground.set_site(site())
        ground.holders[TOKEN] = Holder("", "author", GRANTS["author"], editor="its-id")
        header, query = f"Authorization: token {TOKEN}", f"GET /workbench/api?a=1&token={TOKEN}"
        for request, status in {
            query: 200,
            f"{query}\n{PAGE}": 307,
            f"{query}\nSec-Fetch-Dest: script": 401,
            f"GET /workbench/api/kernels/{KERNEL}\n{header}": 200 if owner == "author" else 404,
            f"GET /services/etl_page/\n{header}": 401,
            f"GET /v1/models\n{header}": 401,
        }.items():
            assert (await ground.ask(request)).status == status, request
        (got,) = ground.server.requests
        assert got.first == "GET /workbench/api?a=1 HTTP/1.1"
        assert read_ticket(KEY, got.headers["grampus-ticket"], 0) == "its-id"


@looped_within(20)
async def test_a_token_in_a_query_counts_for_one_request():
    async with workbench() as ground:
        ground.set_site(Site())
        ground.holders[TOKEN] = Holder("", "user", editor="its-id")
        reader, writer = await ground.connect()
        for query, status in (f"?token={TOKEN}", 200), ("", 401):
            writer.write(raw(f"GET /workbench/api{query}"))
            assert (await read_message(reader)).status == status


@looped_within(20)
async def test_an_editors_websocket_waits_for_a_kernel_that_the_gateway_has_yet_to_learn_of():
    async with workbench(_stay_open) as ground:
        ground.holders[TOKEN] = Holder("", "author", GRANTS["author"], editor="its-id")
        router, ground.proxy.patience = ground.router, 20
        views = [each.view for each in router.endpoints]
        router.replace(each for each in views if each.name != KERNEL)
        router.endpoints.find = Mock(wraps=router.endpoints.find)
        reader, writer = await ground.connect()
        writer.write(raw(f"GET /workbench/api/kernels/{KERNEL}/channels?token={TOKEN}\n{SOCKET}"))
        await until(lambda: router.endpoints.find.called)
        router.replace(views)
        await read_message(reader, has_body=False)
        assert (len(ground.kernel.requests), ground.server.requests) == (1, [])


@looped_within(20)
async def test_the_first_link_waits_until_the_port_of_pages_is_open():
    async with workbench() as ground:
        ground.set_site(site(is_workbench=True))
        ground.proxy.patience = 20
        ground.router.pages._ask = lambda _: ground.set_site(site(is_workbench=True, pages_port=8))
        assert (await ground.ask(f"{LINK}\n{as_('author')}")).status == 307


@looped_within(20)
async def test_open_pages_and_remembered_refusals_are_limited(monkeypatch):
    monkeypatch.setattr("grampus.api.opened_ports.MAX_PORTS", 1)
    monkeypatch.setattr("grampus.gateway.page_gate._MAX_REFUSALS", 1)
    ports = OpenedPorts(lambda: KEY)
    ports.visit = AsyncMock(return_value=PortOpened(""))
    for _ in range(2):
        assert await ports.open_page("abcd", Mock(), 6006, "ada") == NAME
    with pytest.raises(Refused, match="open ports"):
        await ports.open_page("abcd", Mock(), 6007, "ada")
    async with gateway() as ground:
        for name in NAME, OTHER:
            ground.router.pages.on_refusal(name, "nothing listens")
        assert list(ground.router.pages._refusals) == [OTHER]
