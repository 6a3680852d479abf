"""How the gateway carries single requests: to whom, with which headers, and who may send them."""

from __future__ import annotations

import asyncio
import os

import pytest

from grampus.auth.login import make_service_code
from grampus.clock import SystemClock
from tests.support.looped import gateway_looped as looped
from tests.support.processes.gateway_ground import (
    KEY,
    TOKEN,
    Received,
    Service,
    answer,
    bearer,
    gateway,
    raw,
    read_message,
    until,
)


@looped
async def test_two_requests_on_one_connection_reach_two_services() -> None:
    async with gateway() as ground:
        await ground.add(one := Service("one"), two := Service("two"))
        reader, writer = await ground.connect()
        # The second one is sent before the first one is answered.
        writer.write(
            raw("POST /services/one/a", bearer("one"), "Content-Length: 3")
            + b"abc"
            + raw("GET /services/two/b?c=/services/one/", bearer("two"))
            + raw("GET /services/one/d", bearer("one"))
        )
        bodies = [(await read_message(reader)).body for _ in range(3)]
    assert bodies == [
        b"one POST /services/one/a HTTP/1.1 abc",
        b"two GET /services/two/b?c=/services/one/ HTTP/1.1 ",
        b"one GET /services/one/d HTTP/1.1 ",
    ]
    assert len(one.requests) == 2
    assert len(two.requests) == 1


@looped
async def test_a_service_gets_no_credentials_and_no_forged_headers() -> None:
    async with gateway() as ground:
        await ground.add(service := Service("one"))
        cookie = ground.cookie() + "; theme=dark; grampus-other=x"
        forged = "Grampus-User: root\nGrampus_User: root\nX-Forwarded-For: 1.2.3.4"
        await ground.ask(f"GET /services/one/\n{cookie}\n{forged}\nX-Mine: 1\nConnection: x-mine")
        await ground.ask(f"GET /services/one/\n{bearer('one')}")
    from grampus.auth.endpoints import attempt_secret

    seen, by_token = service.requests
    assert seen.headers == {
        "x-request-id": seen.headers["x-request-id"],
        "host": "gate:1",
        "cookie": "theme=dark",
        "grampus-user": "user",
        "grampus-secret": attempt_secret(KEY, "one", 7),
        "via": "1.1 grampus",
        "x-forwarded-for": "127.0.0.1",
        "x-forwarded-proto": "http",
        "x-forwarded-host": "gate:1",
        "x-forwarded-prefix": "/services/one",
    }
    assert "authorization" not in by_token.headers


@looped
async def test_nothing_is_reachable_without_credentials() -> None:
    async with gateway() as ground:
        await ground.add(service := Service("one"), Service("two"))
        for credentials in (
            "X-A: b",
            "Authorization: Bearer " + TOKEN,
            bearer("two"),
            bearer("one", 5),
            "Cookie: grampus-abc=x.9999999999999.y",
        ):
            for path in ("/services/one/", "/services/one", "/services/none/", "/", "/workbench/"):
                assert (await ground.ask(f"GET {path}\n{credentials}")).status == 401, path
        page = await ground.ask("GET /services/one/\nAccept: text/html")
    assert not service.requests
    assert b"<code>grampus service open one</code>" in page.body


@looped
async def test_with_a_cookie_writes_and_websockets_need_the_origin_of_the_gateway() -> None:
    async with gateway() as ground:
        await ground.add(service := Service("one"))
        cookie = ground.cookie()
        socket = "Connection: Upgrade\nUpgrade: websocket"
        for method, lines in (("POST", "X: y"), ("DELETE", "X: y"), ("GET", socket)):
            for origin in ("X-A: b", "Origin: http://gate:2", "Origin: null", "Origin: http://x"):
                got = await ground.ask(f"{method} /services/one/\n{cookie}\n{origin}\n{lines}")
                assert got.status == 403, (method, origin)
            got = await ground.ask(
                f"{method} /services/one/\n{cookie}\nOrigin: http://gate:1\n{lines}"
            )
            assert got.status == 200
        # A token is not sent by a browser on its own.
        assert (await ground.ask(f"POST /services/one/\n{bearer('one')}")).status == 200
    assert len(service.requests) == 4


@looped
async def test_a_code_becomes_a_cookie_once() -> None:
    async with gateway() as ground:
        await ground.add(Service("one"))
        code = make_service_code(TOKEN, "one", SystemClock().now(), os.urandom(12), 60_000)
        path = f"GET /login?code={code}&next=/services/one/%3Fa=b"
        got = await ground.ask(path)
        assert (got.status, got.headers["location"]) == (303, "/services/one/?a=b")
        cookie, _, rest = got.headers["set-cookie"].partition(";")
        assert cookie.startswith("grampus-abc-one=")
        assert {"HttpOnly", "SameSite=Lax", "Path=/"} <= set(rest.split("; "))
        assert (await ground.ask(f"GET /services/one/\nCookie: {cookie}")).status == 200
        again = await ground.ask(path)
        assert again.status == 401
        assert b"already been used: run `grampus service open one` again" in again.body
        assert "set-cookie" not in again.headers
        # The page was only loaded again.
        assert (await ground.ask(f"{path}\nCookie: {cookie}")).status == 303
        code = make_service_code(TOKEN, "one", SystemClock().now(), os.urandom(12), 60_000)
        away = await ground.ask(f"GET /login?code={code}&next=//evil.example/")
        assert (away.status, away.headers["location"]) == (303, "/services/one/")


@pytest.mark.parametrize(
    ("request_", "status", "says"),
    [
        ("POST /services/one/ HTTP/1.1\nHost: a\nContent-Length: 3\nTransfer-Encoding: chunked",
         400, "Content-Length"),
        ("POST /services/one/ HTTP/1.1\nHost: a\nTransfer-Encoding: chunked\nContent-Length: 3",
         400, "Transfer-Encoding"),
        ("POST /services/one/ HTTP/1.1\nHost: a\nContent-Length: 3\nContent-Length: 4",
         400, "Content-Length"),
        ("POST /services/one/ HTTP/1.1\nHost: a\nTransfer-Encoding: gzip, chunked", 501, "chunked"),
        ("GET /services/one/ HTTP/1.1\nHost: a\nHost: b", 400, "Host"),
        ("GET /services/one/ HTTP/1.1", 400, "Host"),
        ("GET /services/one/ HTTP/1.1\nHost: a\nX: " + "y" * 40_000, 431, "32 KiB"),
        ("GET /services/one/ HTTP/1.1\nHost : a", 400, ""),
        ("\x16\x03\x01", 400, ""),
        ("CONNECT a:1 HTTP/1.1\nHost: a", 405, "proxy"),
    ],
)  # fmt: skip
def test_what_cannot_be_read_gets_one_clear_answer(request_: str, status: int, says: str) -> None:
    @looped
    async def test() -> None:
        async with gateway() as ground:
            await ground.add(service := Service("one"))
            reader, writer = await ground.connect()
            writer.write(request_.replace("\n", "\r\n").encode("latin-1") + b"\r\n\r\n")
            writer.write(b"GET /services/one/ HTTP/1.1\r\nHost: a\r\n\r\n")
            everything = await reader.read()
        head, _, body = everything.partition(b"\r\n\r\n")
        got = Received(head + b"\r\n\r\n")
        assert got.status == status
        assert got.headers["connection"] == "close"
        assert everything.count(b"HTTP/1.1 ") - body.count(b"HTTP/1.1 ") == 1
        assert says in body.decode()
        assert not service.requests
        print(body.decode())

    test()


@looped
async def test_paths() -> None:
    async with gateway() as ground:
        id = "01234567-89ab-4cde-8f01-23456789abcd"
        bench, plain, kernel = Service("grampus.workbench"), Service("plain"), Service("kernel")
        await ground.add(bench, plain, kernel)
        ground.router.replace([
            bench.view(),
            plain.view(strip_path=True),
            kernel.view(workflow="grampus.interpreter.gpu", name=id),
        ])  # fmt: skip
        cookie = ground.cookie()

        async def ask(path: str) -> Received:
            return await ground.ask(f"GET {path}\n{cookie}")

        moved = await ask("/services/plain?a=b")
        assert (moved.status, moved.headers["location"]) == (308, "/services/plain/?a=b")
        assert (await ask("/workbench")).headers["location"] == "/workbench/"
        assert (
            b"GET /x?y=/services/plain/ "
            in (await ask("/services/plain/x?y=/services/plain/")).body
        )
        assert plain.requests[-1].headers["x-forwarded-prefix"] == "/services/plain"
        assert b"GET /x " in (await ask("http://gate:1/services/plain/x")).body
        path = f"/workbench/api/kernels/{id}"
        for each in (path, f"{path}/channels?session_id=1"):
            assert (await ask(each)).body == f"kernel GET {each} HTTP/1.1 ".encode()
        for each in (path + "0", path[:-1] + "e", "/workbench/lab", "/workbench/?x"):
            assert (await ask(each)).body.startswith(b"grampus.workbench")
        for each in ("/services/grampus.workbench/", "/other", "/services/", "/services"):
            assert (await ask(each)).status == 404, each
        gone = await ask("/services/gone/")
        assert (gone.status, gone.headers["retry-after"]) == (503, "2")
        assert b"grampus service explain gone" in gone.body
        assert b"/services/plain/" in (await ask("/")).body
        # The token of the workbench opens its interpreters too.
        assert (await ground.ask(f"GET {path}\n{bearer('grampus.workbench')}")).status == 200


@looped
async def test_requests_to_a_stopped_service_do_not_wait() -> None:
    # With this patience the test would end by its deadline.
    async with gateway(patience=600) as ground:
        service = Service("one")
        await ground.add(service)
        for wanted, command in ((None, b"restart one`"), (0, b"scale one 1`")):
            ground.router.replace([service.view()])
            ground.router.replace([], {"one": wanted})
            got = await ground.ask(f"GET /services/one/\n{bearer('one')}")
            assert got.status == 503
            assert b"The service one is stopped" in got.body
            assert b"`grampus service " + command in got.body


class LateClock(SystemClock):
    late = 0

    def now(self) -> int:
        return super().now() + self.late


@looped
async def test_requests_wait_for_a_service_that_has_lost_its_last_replica_again() -> None:
    async with gateway(patience=600) as ground:
        ground.router._clock = clock = LateClock()
        await ground.add(service := Service("one"))
        ground.router.replace([])
        clock.late = 50_000
        ground.router.replace([service.view()])
        ground.router.replace([])
        clock.late = 70_000  # The first loss was more than a minute ago.
        request = asyncio.create_task(ground.ask(f"GET /services/one/\n{bearer('one')}"))
        await until(lambda: request.done() or any(not c.is_idle for c in ground.proxy.clients))
        ground.router.replace([service.view()])
        assert (await request).status == 200


@looped
async def test_heads_old_clients_and_answers_without_a_body() -> None:
    async def serve(got: Received, _: object, writer: object) -> None:
        path = got.first.split(" ")[1].rpartition("/")[2]
        writer.write({  # type: ignore[attr-defined]
            "empty": b"HTTP/1.1 204 No Content\r\n\r\n",
            "chunks": b"HTTP/1.1 200 OK\r\nTransfer-Encoding: chunked\r\n\r\n3\r\nabc\r\n0\r\n\r\n",
            "end": b"HTTP/1.0 200 OK\r\n\r\nabc",
            "cookie": answer(b"", "Set-Cookie: grampus-abc=stolen", "Set-Cookie: a=b"),
            "head": b"HTTP/1.1 200 Fine\r\nContent-Length: 5\r\n\r\n",
        }[path])  # fmt: skip
        if path == "end":
            writer.close()  # type: ignore[attr-defined]

    async with gateway() as ground:
        await ground.add(service := Service("one", serve))
        token, id = bearer("one") + "\nX-Request-Id: 7", {"x-request-id": "7"}
        got = await ground.ask(f"HEAD /services/one/head\n{token}")
        assert (got.first, got.headers) == ("HTTP/1.1 200 Fine", {"content-length": "5", **id})
        assert (await ground.ask(f"GET /services/one/empty\n{token}")).headers == id
        for path in ("chunks", "end"):
            got = await ground.ask(f"GET /services/one/{path}\n{token}")
            assert (got.headers, got.body) == ({"transfer-encoding": "chunked", **id}, b"abc")
            reader, writer = await ground.connect()
            writer.write(
                f"GET /services/one/{path} HTTP/1.0\n{token}\n\n".replace("\n", "\r\n").encode()
            )
            assert (
                await reader.read()
                == b"HTTP/1.1 200 OK\r\nX-Request-Id: 7\r\nConnection: close\r\n\r\nabc"
            )
        assert (await ground.ask(f"GET /services/one/cookie\n{token}")).headers[
            "set-cookie"
        ] == "a=b"
    assert service.connections == 3, "connections are used again"


@looped
async def test_a_broken_body_gets_an_answer_and_reaches_nobody_as_a_whole() -> None:
    async with gateway() as ground:
        await ground.add(service := Service("one"))
        reader, writer = await ground.connect()
        head = raw("POST /services/one/", bearer("one"), "Transfer-Encoding: chunked")
        writer.write(raw(f"GET /services/one/\n{bearer('one')}") + head + b"3\r\nabc\r\nzz\r\n")
        assert (await read_message(reader)).status == 200
        assert (await read_message(reader)).status == 400
        assert await reader.read() == b""
    assert len(service.requests) == 1


@looped
async def test_nothing_follows_the_last_answer() -> None:
    async with gateway() as ground:
        await ground.add(Service("one"))
        reader, writer = await ground.connect()
        last = raw(f"GET /services/one/\n{bearer('one')}\nConnection: close")
        writer.write(last + last)
        assert (await read_message(reader)).headers["connection"] == "close"
        assert await reader.read() == b""


@looped
async def test_a_head_that_does_not_end_gets_an_answer_after_its_time() -> None:
    async with gateway() as ground:
        reader, writer = await ground.connect()
        writer.write(b"GET /services/one/ HTTP/1.1\r\nHost: a\r\n")
        await until(lambda: any(not client.is_idle for client in ground.proxy.clients))
        (client,) = ground.proxy.clients
        client.check(ground.proxy.second + 9)
        client.check(ground.proxy.second + 11)
        assert (await read_message(reader)).status == 408
        assert await reader.read() == b""
