"""Programs call services with the tokens of users and tasks, which the server checks."""

import asyncio
import os

import pytest

from grampus.auth.endpoints import attempt_credential, attempt_secret
from grampus.auth.tokens import make_secret
from grampus.domain.access.roles import ADMIN, Grant, Role
from grampus.domain.service import OPENED_PORT, WORKBENCH
from grampus.gateway.core import credentials, token_holders
from grampus.gateway.core.token_holders import ALONE_MS, VALID_MS, Holder, TokenHolders
from tests.integration.services.test_gateway_visitors import as_, site
from tests.support.looped import gateway_looped as looped
from tests.support.processes.gateway_ground import KEY, Service, gateway, raw, read_message, until

PERSONAL = make_secret(os.urandom(35)).text
TASK = attempt_credential("run1", 3, attempt_secret(KEY, "run1", 3), is_scoped=True)
ANNA = Holder("", "anna", (Grant(Role.GUEST, "etl_*"),), "/data")
REVOKED = Holder("the token was revoked")


def get(path, token=PERSONAL):
    return f"GET {path}\nAuthorization: Bearer {token}"


@pytest.mark.parametrize("token", [PERSONAL, TASK], ids=["personal", "task"])
def test_a_token_opens_the_services_of_its_holder_and_never_reaches_them(token):
    @looped
    async def test():
        async with gateway() as ground:
            await ground.add(own := Service("etl_a"), Service("etl_b"), Service("hr"), model=1)
            ground.set_site(site())
            ground.holders[token] = Holder("", "anna", ANNA.grants, "/data", barred=("etl_b",))
            for path in ("/services/{}/", "/v2/models/{}/ready"):
                got = [
                    await ground.ask(get(path.format(each), token))
                    for each in ("etl_a", "etl_b", "hr")
                ]
                assert [each.status for each in got] == [200, 404, 404]
            index = await ground.ask(get("/v2/repository/index", token).replace("GET", "POST"))
            assert [name in index.body for name in (b"etl_a", b"etl_b", b"hr")] == [
                True,
                False,
                False,
            ]
            told = own.requests[0]
            assert [told.headers[f"grampus-{name}"] for name in ("user", "role", "groups")] == [
                "anna", "guest", "/data",
            ]  # fmt: skip
            assert token not in "".join(told.lines)

    test()


@looped
async def test_not_even_an_admins_token_opens_a_notebook_or_the_port_of_a_task():
    async with gateway() as ground:
        port = OPENED_PORT + "abc"
        await ground.add(Service(WORKBENCH), Service(port), owner="root")
        ground.holders[PERSONAL] = Holder("", "root", (ADMIN,))
        for path in ("/workbench/", f"/services/{port}/", f"/services/{WORKBENCH}/"):
            assert (await ground.ask(get(path))).status in (401, 404)
        assert not any(each.requests for each in ground.services)


@looped
async def test_a_login_works_beside_any_authorization_header_and_a_forged_task_token_is_not_asked():
    async with gateway() as ground:
        await ground.add(Service("etl_a"))
        ground.set_site(site())
        for header in ("Basic YTpi", "Bearer own", f"Bearer {PERSONAL}"):
            got = await ground.ask(f"GET /services/etl_a/\nAuthorization: {header}\n{as_('guest')}")
            assert got.status == 200
        ground.holders[TASK + "x"] = ANNA
        assert (await ground.ask(get("/services/etl_a/", TASK + "x"))).status == 401


@looped
async def test_a_revocation_ends_open_responses_and_kept_connections(monkeypatch):
    monkeypatch.setattr(token_holders, "REFRESH_MS", 0)
    monkeypatch.setattr(credentials, "REFRESH_MS", 0)

    async def stream(got, reader, writer):
        writer.write(b"HTTP/1.1 200 OK\r\nTransfer-Encoding: chunked\r\n\r\n")

    async with gateway() as ground:
        await ground.add(Service("etl_a"), Service("etl_stream", stream))
        ground.holders[PERSONAL] = ANNA
        (kept, asking), (streamed, waiting) = await ground.connect(), await ground.connect()
        asking.write(raw(get("/services/etl_a/")))
        waiting.write(raw(get("/services/etl_stream/")))
        assert (await read_message(kept)).status == 200
        assert (await read_message(streamed, has_body=False)).status == 200
        ground.proxy.end_forbidden()
        ground.holders[PERSONAL] = REVOKED
        await until(lambda: ground.router.tokens.find(PERSONAL) == REVOKED)
        assert len(ground.proxy.clients) == 2
        ground.proxy.end_forbidden()
        with pytest.raises((ConnectionError, asyncio.IncompleteReadError)):
            await streamed.readexactly(1)
        asking.write(raw(get("/services/etl_a/")))
        assert b"The token was revoked" in (await read_message(kept)).body


@looped
async def test_losing_the_role_ends_an_open_response_although_the_token_is_valid(monkeypatch):
    monkeypatch.setattr(token_holders, "REFRESH_MS", 0)
    moved = Holder("", "anna", (Grant(Role.GUEST, "hr"),), "/data")

    async def stream(got, reader, writer):
        writer.write(b"HTTP/1.1 200 OK\r\nTransfer-Encoding: chunked\r\n\r\n")

    async with gateway() as ground:
        await ground.add(Service("etl_stream", stream))
        ground.holders[PERSONAL] = ANNA
        reader, writer = await ground.connect()
        writer.write(raw(get("/services/etl_stream/")))
        assert (await read_message(reader, has_body=False)).status == 200
        ground.holders[PERSONAL] = moved
        await until(lambda: ground.router.tokens.find(PERSONAL) == moved)
        ground.proxy.end_forbidden()
        await until(lambda: not ground.proxy.clients)


@looped
async def test_without_its_server_a_gateway_accepts_no_new_token():
    async with gateway() as ground:
        await ground.add(Service("etl_a"))
        ground.holders = None
        assert (await ground.ask(get("/services/etl_a/"))).status == 503


def test_an_answer_holds_for_seconds_or_for_a_minute_without_the_server():
    holders = TokenHolders()
    holders.on_answer("t", ANNA, 0)
    assert [holders.find("t", now) for now in (VALID_MS - 1, VALID_MS)] == [ANNA, None]
    holders.on_answer("t", None, VALID_MS)
    assert [holders.find("t", now) for now in (ALONE_MS - 1, ALONE_MS)] == [ANNA, None]
    holders.on_answer("t", ANNA, ALONE_MS)
    assert holders.find("t", ALONE_MS + VALID_MS) is None
