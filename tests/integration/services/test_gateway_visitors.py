"""The gateway once there are users: who opens what, what services are told, and origins."""

from __future__ import annotations

import asyncio
import os
from urllib.parse import parse_qs, quote

import pytest
from msgspec.structs import replace

from grampus.auth.login import make_service_code
from grampus.auth.tickets import link_scope, read_ticket
from grampus.auth.tokens import make_secret
from grampus.clock import SystemClock
from grampus.domain.access.people import ApiToken, Person, TokenKind
from grampus.domain.access.roles import ADMIN, Grant, Role
from grampus.domain.access.service_hosts import service_host
from grampus.domain.access.table import AccessTable
from grampus.domain.service import WORKBENCH
from grampus.gateway.core.visitors.site import Site
from grampus.gateway.core.visitors.team import team_of
from grampus.gateway.messages import Audience, encode
from tests.support.looped import looped_within
from tests.support.processes.gateway_ground import (
    KEY,
    TOKEN,
    Ground,
    Received,
    Service,
    bearer,
    gateway,
    raw,
    read_message,
)

GRANTS = {
    "root": (ADMIN,),
    "nobody": (),
    **{role.value: (Grant(role, "etl_*"),) for role in Role if role is not Role.ADMIN},
}
HALVES = {name: make_secret(os.urandom(35)) for name in GRANTS}
COOKIES = {name: make_secret(os.urandom(35), half.id) for name, half in HALVES.items()}
TABLE = AccessTable(
    has_users=True,
    people={name: Person(name, 1, 0, groups=("/data/etl", "a,b\r\nX: ü")) for name in GRANTS},
    grants=GRANTS,
    tokens={
        half.id: ApiToken(half.id, name, TokenKind.BROWSER, half.hash, 0, 2**50, COOKIES[name].hash)
        for name, half in HALVES.items()
    },
)
KERNEL = "0d3b9a52-6c1f-4a43-9d57-2f0e6a1b8c11"
PAGE = "Accept: text/html"
SOCKET = "Connection: Upgrade\nUpgrade: websocket\nOrigin: http://gate:1"


def site(table: AccessTable = TABLE, **more: object) -> Site:
    team = team_of(table, SystemClock().now())
    return Site(team, workbench_port=9, console="http://server:8470", **more)


def without_login_of(name: str) -> AccessTable:
    id = HALVES[name].id
    return replace(TABLE, tokens={**TABLE.tokens, id: replace(TABLE.tokens[id], ended=1)})


def as_(name: str) -> str:
    return f"Cookie: grampus-abc={COOKIES[name].text}"


def link(service: str, login: str = "") -> str:
    scope, now = link_scope(service, login), SystemClock().now()
    return f"GET /login?code={quote(make_service_code(TOKEN, scope, now, os.urandom(12), 9999))}"


def cookie_from(answer: Received) -> str:
    return f"Cookie: {answer.headers['set-cookie'].partition(';')[0]}"


async def at_host(ground: Ground, host: str, request: str) -> Received:
    reader, writer = await ground.connect()
    writer.write(raw(request).replace(b"Host: gate:1", f"Host: {host}".encode()))
    return await read_message(reader)


@looped_within(20)
async def test_a_teams_page_is_refused_to_a_browser_that_opens_other_teams_services() -> None:
    async with gateway() as ground:
        await ground.add(page := Service("etl_page"), Service("etl_api"), scope="etl_*")
        ground.set_site(site())
        get = "GET /services/etl_page/"
        assert (await ground.ask(f"{get}\n{as_('root')}")).status == 200
        await ground.add(Service("hr_pay"), scope="etl_*")
        own, other = [
            cookie_from(await ground.ask(link(name, HALVES["root"].id)))
            for name in ("etl_page", "hr_pay")
        ]
        both = f"{own}; {other.removeprefix('Cookie: ')}"
        for cookies, status in [(as_("root"), 403), (both, 403), (as_("viewer"), 200), (own, 200)]:
            answer = await ground.ask(f"{get}\n{cookies}")
            assert (answer.status, b"service_domain" in answer.body) == (status, status == 403)
        assert len(page.requests) == 3
        posted = await ground.ask(f"POST /services/etl_page/\n{as_('root')}\nOrigin: http://gate:1")
        assert posted.status == 200
        ground.set_site(site(service_domain="apps.test"))
        host = "etl_page.apps.test"
        own = cookie_from(await at_host(ground, host, link("etl_page", HALVES["root"].id)))
        assert (await at_host(ground, host, f"{get}\n{own}")).status == 200


@looped_within(20)
async def test_each_role_opens_the_services_within_its_pattern() -> None:
    async with gateway() as ground:
        own, other = Service("etl_page"), Service("hr_page")
        await ground.add(own, other, model=1)
        ground.set_site(site())
        for name in GRANTS:
            expected = [name != "nobody", name == "root"]
            for path in ("/services/{}/", "/v2/models/{}/ready"):
                found = [
                    await ground.ask(f"GET {path.format(each.name)}\n{as_(name)}")
                    for each in (own, other)
                ]
                assert [each.status for each in found] == [200 if ok else 404 for ok in expected]
            for lister in ("GET /", "POST /v2/repository/index"):
                body = (await ground.ask(f"{lister}\n{as_(name)}\nOrigin: http://gate:1")).body
                assert [b"etl_page" in body, b"hr_page" in body] == expected
            if expected[0]:
                told = own.requests[-1].headers
                role = "admin" if name == "root" else name
                assert (told["grampus-user"], told["grampus-role"]) == (name, role)
                assert told["grampus-groups"] == "/data/etl,a%2Cb%0D%0AX:%20%C3%BC"
        hidden = await ground.ask(f"GET /services/hr_page/\n{as_('author')}")
        missing = await ground.ask(f"GET /services/hr_none/\n{as_('author')}")
        assert hidden.body.replace(b"hr_page", b"hr_none") == missing.body

        assert (await ground.ask(f"GET /services/hr_page/\n{bearer('hr_page')}")).status == 200
        told = other.requests[-1].headers
        assert (told["grampus-user"], told["grampus-role"]) == ("user", "guest")


@looped_within(20)
async def test_only_the_cookie_of_a_present_login_is_accepted() -> None:
    async with gateway() as ground:
        await ground.add(Service("etl_page"))
        earlier = [ground.cookie(), cookie_from(await ground.ask(link("etl_page")))]
        ground.set_site(site())
        wrong = [
            *earlier,
            f"Cookie: grampus-abc={HALVES['root'].text}",
            f"Cookie: grampus-other={COOKIES['root'].text}",
            f"Authorization: Bearer {HALVES['root'].text}",
        ]
        for credential in wrong:
            assert (await ground.ask(f"GET /services/etl_page/\n{credential}")).status == 401
        sent = await ground.ask(f"GET /services/etl_page/a?b=c\n{PAGE}")
        console, _, query = sent.headers["location"].partition("?")
        assert console == "http://gate:8470/#/open"
        assert parse_qs(query) == {"service": ["etl_page"], "page": ["/services/etl_page/a?b=c"]}
    assert not any(half.hash in encode(Audience(site())) for half in HALVES.values())


@looped_within(20)
async def test_a_client_cannot_name_itself_and_a_service_gets_no_credential() -> None:
    forged = [
        f"{name}: forged"
        for word in ("User", "Role", "Groups", "Ticket", "Login")
        for name in (
            f"Grampus-{word}",
            f"GRAMPUS-{word.upper()}",
            f"grampus_{word}",
            f"Grampus.{word}",
        )
    ]
    async with gateway() as ground:
        await ground.add(service := Service("etl_page"))
        ground.set_site(site())
        cookies = f"{as_('guest')}; own=1; __Host-grampus-abc-x=forged"
        lines = [cookies, "Authorization: Basic forged", "Connection: Grampus-User", *forged]
        assert (await ground.ask("\n".join(["GET /services/etl_page/", *lines]))).status == 200
        head = "\n".join(service.requests[0].lines)
        assert "forged" not in head
        assert COOKIES["guest"].id not in head
        assert "Cookie: own=1\n" in head
        assert "Grampus-User: guest\n" in head


async def _stay_open(
    got: Received, reader: asyncio.StreamReader, out: asyncio.StreamWriter
) -> None:
    if "upgrade" in got.headers:
        out.write(b"HTTP/1.1 101 Switching\r\nConnection: Upgrade\r\nUpgrade: websocket\r\n\r\n")
    else:
        out.write(b"HTTP/1.1 200 OK\r\nTransfer-Encoding: chunked\r\n\r\n1\r\nx\r\n")
    while data := await reader.read(10):
        out.write(data)


@pytest.mark.parametrize(
    "after",
    [
        without_login_of("author"),
        replace(TABLE, grants={**GRANTS, "author": (Grant(Role.AUTHOR, "hr_*"),)}),
        replace(TABLE, grants={**GRANTS, "author": (Grant(Role.GUEST, "etl_*"),)}),
        replace(TABLE, people={**TABLE.people, "author": Person("author", 2, 0, disabled=True)}),
    ],
    ids=["logout", "other-pattern", "lower-role", "disabled"],
)
@looped_within(20)
async def test_open_connections_end_with_the_right(after: AccessTable) -> None:
    async with gateway() as ground:
        await ground.add(Service("etl_page", _stay_open))
        ground.set_site(site())
        by_link = cookie_from(await ground.ask(link("etl_page", HALVES["author"].id)))
        opened = []
        for lines in ((as_("guest"), SOCKET), (as_("author"), SOCKET), (by_link,)):
            reader, writer = await ground.connect()
            writer.write(raw("\n".join(["GET /services/etl_page/", *lines])))
            assert (await read_message(reader, has_body=False)).status in (101, 200)
            opened.append((reader, writer))
        ground.set_site(site(after))
        for reader, _ in opened[1:]:
            await reader.read()
        reader, writer = opened[0]
        writer.write(b"still")
        assert await reader.readexactly(5) == b"still"


@looped_within(20)
async def test_a_connection_that_is_kept_alive_is_checked_again() -> None:
    async with gateway() as ground:
        await ground.add(Service("etl_page"))
        reader, writer = await ground.connect()
        for table, status in ((TABLE, 200), (TABLE, 200), (without_login_of("guest"), 401)):
            if status == 401 or not ground.services[0].requests:
                ground.set_site(site(table))
            writer.write(raw(f"GET /services/etl_page/\n{as_('guest')}"))
            assert (await read_message(reader)).status == status


@looped_within(20)
async def test_the_workbench_has_its_own_port_and_a_kernel_only_its_owner() -> None:
    async with gateway() as ground:
        server, kernel = Service(WORKBENCH), Service("grampus.interpreter")
        await ground.add(server, kernel, Service("etl_page"), name=KERNEL, owner="author")
        ground.set_site(site())
        moved = await ground.ask(f"GET /workbench/lab?x\n{as_('author')}")
        assert moved.headers["location"] == "http://gate:9/workbench/lab?x"

        ground.set_site(site(is_workbench=True))
        assert (await ground.ask(f"GET /services/etl_page/\n{as_('root')}")).status == 404
        for name in GRANTS:
            page = await ground.ask(f"GET /workbench/lab\n{as_(name)}")
            cells = await ground.ask(f"GET /workbench/api/kernels/{KERNEL}\n{as_(name)}")
            if name in ("nobody", "guest"):
                assert (page.status, cells.status) == (403, 403)
                continue
            assert (page.status, cells.status) == (200, 200 if name == "author" else 404)
            ticket, now = server.requests[-1].headers["grampus-ticket"], SystemClock().now()
            assert read_ticket(KEY, ticket, now) == HALVES[name].id
            assert read_ticket(KEY, ticket, now + 60_000) is None
        assert ["grampus-ticket" in each.headers for each in kernel.requests] == [False]

        path, token = f"/workbench/api/kernels/{KERNEL}", bearer(WORKBENCH)
        assert (await ground.ask(f"GET {path}\n{token}")).status == 200
        assert (await ground.ask(f"GET {path}/channels\n{token}")).status == 404
        assert (await ground.ask(f"DELETE {path}\n{token}")).status == 404


@pytest.mark.parametrize(
    ("source", "use", "status"),
    [
        ("same-origin", "iframe", 200),
        ("cross-site", "document", 200),
        ("same-site", "iframe", 403),
        ("same-site", "script", 403),
        ("cross-site", "image", 403),
    ],
)
@looped_within(20)
async def test_another_origin_can_only_open_a_page(source: str, use: str, status: int) -> None:
    async with gateway() as ground:
        await ground.add(Service("etl_page"))
        ground.set_site(site())
        lines = f"{as_('guest')}\nSec-Fetch-Site: {source}\nSec-Fetch-Dest: {use}"
        assert (await ground.ask(f"GET /services/etl_page/\n{lines}")).status == status


@looped_within(20)
async def test_with_a_service_domain_a_login_opens_one_service_at_its_own_host() -> None:
    async with gateway(trusted_proxies=["127.0.0.1"]) as ground:
        await ground.add(Service("etl_a"), Service("etl_b"))
        ground.set_site(site(service_domain="apps.test"))
        own, code = "etl_a.apps.test:1", link("etl_a", HALVES["guest"].id)
        moved = await ground.ask(f"GET /services/etl_a/x\n{as_('guest')}")
        assert moved.headers["location"] == f"http://{own}/services/etl_a/x"
        assert (await ground.ask(code)).headers["location"].startswith(f"http://{own}/login?")
        assert (await at_host(ground, own, "GET /")).headers["location"] == "/services/etl_a/"
        sent = await at_host(ground, own, f"GET /services/etl_a/\n{as_('guest')}\n{PAGE}")
        assert sent.headers["location"].startswith("http://server:8470/#/open?")

        tls = "X-Forwarded-Proto: https"
        cookie = cookie_from(await at_host(ground, own, f"{code}\n{tls}"))
        assert cookie.startswith("Cookie: __Host-grampus-abc-etl_a=")
        asked = {
            (own, "etl_a", cookie): 200,
            (own, "etl_a", cookie.replace("__Host-", "")): 401,
            (own, "etl_b", cookie): 307,
            ("etl_b.apps.test:1", "etl_b", cookie.replace("etl_a", "etl_b")): 401,
            ("gate:1", "etl_b", bearer("etl_b")): 200,
        }
        for (host, name, line), status in asked.items():
            found = await at_host(ground, host, f"GET /services/{name}/\n{line}\n{tls}")
            assert found.status == status


def test_no_two_services_share_a_host() -> None:
    names = [
        "hr_a",
        "HR_a",
        "hr_A",
        "x" * 64,
        "x" * 63,
        service_host("HR_a", "d").partition(".")[0],
    ]
    hosts = {service_host(name, "d") for name in names}
    assert len(hosts) == len(names)
    assert all(host == host.lower() and len(host.partition(".")[0]) <= 63 for host in hosts)


@looped_within(20)
async def test_a_page_cannot_slip_another_login_in_front_of_that_of_its_visitor() -> None:
    """A page at any port can set a cookie with a longer path, which browsers send first."""
    async with gateway() as ground:
        await ground.add(Service("etl_page"))
        ground.set_site(site())
        author, root = [
            cookie_from(await ground.ask(link("etl_page", HALVES[name].id)))
            for name in ("author", "root")
        ]
        for first, second, status in [
            (as_("author"), as_("root"), 401),
            (author, root, 401),
            (as_("root"), as_("root"), 200),
            ("Cookie: grampus-abc=old", as_("root"), 200),
            (author, as_("root"), 200),
        ]:
            cookies = f"{first}; {second.removeprefix('Cookie: ')}"
            assert (await ground.ask(f"GET /services/etl_page/\n{cookies}")).status == status
