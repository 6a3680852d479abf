"""What clients, services and other proxies expect of the gateway as a proxy of HTTP."""

from __future__ import annotations

import asyncio
import json
import os
import re
from email.utils import parsedate_to_datetime

import pytest

from grampus.auth.login import CODE_LIFE_MS, make_service_code
from grampus.clock import SystemClock
from grampus.gateway.access_log import AccessLog
from tests.support.looped import gateway_looped as looped
from tests.support.processes.gateway_ground import (
    TOKEN,
    Service,
    answer,
    bearer,
    gateway,
    raw,
    read_message,
    until,
)

H2C = "Connection: Upgrade, HTTP2-Settings\nHTTP2-Settings: AAEAAEAA\nUpgrade: h2c"
GET = f"GET /services/one/\n{bearer('one')}"
POST = f"POST /services/one/\n{bearer('one')}"


def without_id(data):
    return re.sub(rb"X-Request-Id: \w{32}\r\n", b"", data)


def saying(data: bytes) -> Service:
    async def say(got, reader, writer) -> None:
        writer.write(data)

    return Service("one", say)


@pytest.mark.parametrize("piece", [1, 50, 10_000])
def test_an_offer_of_http2_is_ignored_and_the_body_arrives(piece: int) -> None:
    # A body that looks like a request stays a body.
    inner = raw(GET)
    with_length = raw(f"{POST}\n{H2C}\nContent-Length: {len(inner)}") + inner
    chunked = raw(f"{POST}\n{H2C}\nTransfer-Encoding: chunked") + b"2\r\nab\r\n0\r\n\r\n"
    data = with_length + chunked + raw(f"{GET}\n{H2C}") + with_length

    @looped
    async def test() -> None:
        async with gateway() as ground:
            await ground.add(service := Service("one"))
            reader, writer = await ground.connect()
            for at in range(0, len(data), piece):
                writer.write(data[at : at + piece])
                await asyncio.sleep(0)
            assert [(await read_message(reader)).status for _ in range(4)] == [200] * 4
            for _ in range(2):
                writer.write(with_length)
                assert (await read_message(reader)).status == 200
        assert [each.body for each in service.requests] == [inner, b"ab", b"", inner, inner, inner]
        for each in service.requests:
            assert not {"upgrade", "http2-settings", "connection"} & set(each.headers)

    test()


@looped
async def test_redirects_of_a_service_with_strip_path_stay_in_it() -> None:
    async with gateway() as ground:
        moved = answer(b"", "Location: http://gate:1/sub/", status="307 Temporary Redirect")
        await ground.add(saying(moved), strip_path=True)
        assert (await ground.ask(GET)).headers["location"] == "/services/one/sub/"


@looped
async def test_behind_a_trusted_proxy(tmp_path) -> None:
    told = "X-Forwarded-For: 192.0.2.7\nX-Forwarded-Proto: https\nX-Forwarded-Host: example.org"
    log = AccessLog(tmp_path / "log", SystemClock())
    async with gateway(trusted_proxies=["127.0.0.0/8"], access_log=log) as ground:
        await ground.add(service := Service("one"))
        code = make_service_code(TOKEN, "one", SystemClock().now(), os.urandom(12), CODE_LIFE_MS)
        cookie = (await ground.ask(f"GET /login?code={code}\n{told}")).headers["set-cookie"]
        assert cookie.endswith("; Secure")
        request = f"POST /services/one/\nCookie: {cookie.partition(';')[0]}\n{told}"
        assert (await ground.ask(f"{request}\nOrigin: https://example.org")).status == 200
        assert (await ground.ask(f"{request}\nOrigin: https://other.example")).status == 403
    (seen,) = service.requests
    assert [line for line in seen.lines if line.startswith("X-Forwarded-")] == [
        *told.split("\n"), "X-Forwarded-Prefix: /services/one",
    ]  # fmt: skip
    lines = (tmp_path / "log").read_text().splitlines()
    assert {json.loads(line)["client"] for line in lines} == {"192.0.2.7"}


@pytest.mark.parametrize("count", [1, 3])
def test_a_client_that_closes_its_direction_gets_its_answers(count: int) -> None:
    async def slowly(got, reader, writer) -> None:
        await asyncio.sleep(0.05)
        writer.write(answer(got.body))

    @looped
    async def test() -> None:
        async with gateway() as ground:
            await ground.add(Service("one", slowly))
            reader, writer = await ground.connect()
            writer.write((raw(POST, "Content-Length: 2") + b"Hi") * count)
            writer.write_eof()
            assert without_id(await reader.read()) == answer(b"Hi") * count

    test()


@looped
async def test_the_request_of_a_client_that_has_left_ends() -> None:
    ended = asyncio.Event()

    async def never(got, reader, writer) -> None:
        await reader.read()
        ended.set()

    async with gateway() as ground:
        await ground.add(service := Service("one", never))
        _, writer = await ground.connect()
        writer.write(raw(GET))
        await until(lambda: service.requests)
        writer.close()
        await ended.wait()
        assert not ground.proxy.clients


@looped
async def test_headers_that_connection_names_are_not_passed_on() -> None:
    async with gateway() as ground:
        lines = "X-Hop: 1", "Connection: x-hop, Content-Length", "X-End: 2"
        await ground.add(saying(answer(b"ok", *lines)))
        assert (await ground.ask(f"{GET}\nX-Request-Id: 7")).lines == [
            "Content-Length: 2",
            "X-End: 2",
            "X-Request-Id: 7",
        ]


@pytest.mark.parametrize("coding", ["gzip, chunked", "gzip", "gzip\r\nTransfer-Encoding: chunked"])
def test_an_answer_with_another_transfer_coding_is_refused(coding: str) -> None:
    @looped
    async def test() -> None:
        async with gateway() as ground:
            head = f"HTTP/1.1 200 OK\r\nTransfer-Encoding: {coding}\r\n\r\n".encode()
            await ground.add(saying(head + b"2\r\n\x1f\x8b\r\n0\r\n\r\n"))
            got = await ground.ask(POST)
            assert (got.status, b"`Content-Encoding`" in got.body) == (502, True)

    test()


@looped
async def test_interim_answers_reach_all_clients_but_those_of_http_1_0() -> None:
    hints = b"HTTP/1.1 103 Early Hints\r\nLink: </a.css>\r\n\r\n"
    async with gateway() as ground:
        await ground.add(service := saying(hints + answer(b"ok")))
        reader, writer = await ground.connect()
        writer.write(raw(GET))
        assert without_id(await reader.readuntil(b"\r\n\r\nok")) == hints + answer(b"ok")
        lines = f"{bearer('one')}\r\nExpect: 100-continue\r\nContent-Length: 1\r\nVia: 1.1 first"
        writer.write(f"POST /services/one/ HTTP/1.0\r\n{lines}\r\n\r\n".encode())
        (replica,) = ground.router.endpoints
        await until(lambda: replica.open)
        writer.write(b"x")
        assert without_id(await reader.read()) == answer(b"ok", "Connection: close")
        old = service.requests[1]
        assert old.headers["host"] == f"127.0.0.1:{ground.port}"
        assert [line for line in old.lines if "Via" in line] == [
            "Via: 1.1 first", "Via: 1.0 grampus",
        ]  # fmt: skip


@looped
async def test_answers_of_the_gateway_have_a_date() -> None:
    before = SystemClock().now() // 1000
    async with gateway() as ground:
        for request in ("GET /", "GET /\nHost: twice", "CONNECT a:1"):
            got = await ground.ask(request)
            assert parsedate_to_datetime(got.headers["date"]).timestamp() >= before
        assert (got.status, "GET" in got.headers["allow"]) == (405, True)
