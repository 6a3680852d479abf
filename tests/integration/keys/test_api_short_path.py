"""The short path for keys must respond, write and audit exactly as h11 and FastAPI do."""

from __future__ import annotations

import asyncio
import itertools
import json
import re
from collections.abc import AsyncIterator
from contextlib import asynccontextmanager, closing
from pathlib import Path
from socket import SO_SNDBUF, SOL_SOCKET

import httpx
import pytest

from grampus.api.http import connection_limits, listener, plain_requests, request_guard
from grampus.api.requests import bodies
from grampus.api.short_path.sender import ROUTES
from grampus.api.short_path.watch_stream import WatchStream
from grampus.cluster.server_side import watch
from grampus.errors import NoQuorum
from grampus.ledger.keys.limits import VALUE_LIMIT
from tests.integration.api_node import TOKEN, Node, play_live, shell
from tests.integration.api_team import Member, add_user, begin_task, upgrade
from tests.support.waiting_async import until

KEYS = [
    "a", "/a/b", "%2Fa%20b", "%C3%A4", "%FF", "a%0A", "a%0Ab", "a%00", "", "k" * 513, "a#b", "a?",
    "a?stale=true", "a?session=7", "a?nonsense=1", "/grampus/services/etl_x/1",
    "%22%5C%01%7F%E2%80%A8%F0%9F%90%8B", "/locks/y/1", "a?session=0",
    "a?session=7&session=8", f"a?session={'9' * 18}", f"a?session={'9' * 19}",
]  # fmt: skip
HEADERS = [
    'If-Match: "1"', "If-Match: *", "If-Match: 7", "If-Match: ", "If-None-Match: *",
    'If-None-Match: "1"', f'If-Match: "{"1" * 510}"', f'If-Match: "{"1" * 511}"',
    'If-Match: *\r\nIf-Match: "1"', "Grampus-Seen: h1:1", "Grampus-Seen: h2:1", "Grampus-Seen: x",
    f"Grampus-Seen: {'h' * 99}:1", "Accept: application/octet-stream", "Accept-Encoding: gzip",
    "Connection: close", "Connection: Keep-Alive", "Upgrade: h2c", "Host: twice", "Bad Name: 1",
    "Folded: a\r\n b", "Content-Length: -1", "Content-Length: +1", "Content-Length: 0",
    "Transfer-Encoding: gzip", "Authorization: Bearer second", "Expect: 100-continue",
    "Grampus-Run: none", "Grampus-Run: r1", "Grampus-Cluster: other", "Grampus-Connection: 1 a 2",
    "Content-Range: bytes 0-0/9", 'If-Match: "0"', 'If-Match: W/"1"', f'If-Match: "{"9" * 18}"',
    'If-Match: "1"\r\nIf-None-Match: *',
]  # fmt: skip


def request(method: str, key: str, token: str = TOKEN, header: str = "", body: str = "") -> bytes:
    lines = [f"{method} /api/v1/kv/{key} HTTP/1.1", "Host: localhost"]
    lines += [f"Authorization: Bearer {token}"] if token else []
    lines += [header] if header else []
    lines += [f"Content-Length: {len(body)}"] if body else []
    return "\r\n".join([*lines, "", body]).encode()


def call(method: str, path: str, token: str = TOKEN, header: str = "", body: str = "") -> bytes:
    return request(method, "", token, header, body).replace(b"kv/", path.encode(), 1)


def txn_of(*keys: str, **more: object) -> str:
    puts = [{"put": {"key": key, "value": "MQ=="}} for key in keys]
    return json.dumps({"then": [*puts, {"get": {"prefix": "a"}}], **more})


async def coordination_requests(anna: Member, tokens: list[str]) -> list[bytes]:
    session = (await anna.do("POST", "/sessions", {"name": "s", "ttl": 3_600_000}))["session"]
    own = f"session={session}"
    locks = [
        f"x?{own}", f"x?{own}&wait=20000", f"x?{own}&wait=20001", f"x?wait=0&{own}", "x", f"?{own}",
        "x?session=999999", f"x?{own}&more=1", f"a%20b?{own}", f"a/b?{own}", f"{'n' * 129}?{own}",
    ]  # fmt: skip
    lock_cases = [
        *((each, anna.token, "", "") for each in locks),
        *((locks[0], token, "", "") for token in tokens),
        (locks[0], anna.token, "", '{"dry_run": true}'),
        (locks[0], anna.token, "Grampus-Run: r1", ""),
    ]
    bodies = [
        txn_of("b", "c"), txn_of("b", "b"), txn_of("/grampus/x"), txn_of("b", session=999999),
        txn_of("b", compare=[{"key": "b", "op": "=", "version": 0}]), txn_of("b", nonsense=1),
        txn_of(f"/locks/x/{session}"), txn_of(*map(str, range(129))), "", "{", "[]",
    ]  # fmt: skip
    txn_cases = [
        *((anna.token, "", each) for each in bodies),
        *((token, "", bodies[0]) for token in tokens),
        (anna.token, "Content-Type: text/plain", bodies[0]),
        (anna.token, "Accept-Encoding: gzip", json.dumps({"then": [{"get": {"prefix": ""}}]})),
    ]
    lists = [
        "", "prefix=/&limit=2&after=/a", "prefix=%C3%A4", "prefix=%FF", "prefix=a+b", "limit=0",
        "limit=1001", "limit=+1", "limit=1&limit=2", "stale=true", f"after={'k' * 513}",
    ]  # fmt: skip
    headers = ["Grampus-Seen: x", "Grampus-Seen: h2:1", f"Last-Event-ID: {'1' * 21}"]
    return [
        *(call("GET", f"kv?{query}", anna.token) for query in lists),
        *(call("GET", "kv?prefix=/", token) for token in tokens),
        *(call("GET", "kv?prefix=a", header=each) for each in headers),
        *(
            call(method, f"locks/{path}", *rest)
            for path, *rest in lock_cases
            for method in ("POST", "POST", "DELETE", "DELETE")
        ),
        *(call("POST", "kv:txn", *case) for case in txn_cases),
        *(call(method, "kv:txn", body=bodies[0]) for method in ("GET", "PUT", "DELETE")),
        call("POST", "kv:txn?dry_run=true", body=bodies[0]),
        call("GET", "locks/x?watch=true"),
        call("PUT", f"locks/x?{own}"),
    ]


@asynccontextmanager
async def connected(client: httpx.AsyncClient) -> AsyncIterator[tuple]:
    reader, writer = await asyncio.open_connection(client.base_url.host, client.base_url.port)
    with closing(writer):
        yield reader, writer


@asynccontextmanager
async def batching(node: Node) -> AsyncIterator[None]:
    """Without this, the short path leaves puts to the ordinary one."""
    running = asyncio.create_task(node.app.state.shared.backend.keys.writes.run())
    await asyncio.sleep(0)
    yield
    running.cancel()


async def response(reader: asyncio.StreamReader) -> bytes:
    head = await reader.readuntil(b"\r\n\r\n")
    size = re.search(rb"content-length: (\d+)", head)
    rest = await reader.readexactly(int(size[1])) if size else b""
    return head + (await response(reader) if status(head) == 100 else rest)


def status(answer: bytes) -> int:
    return int(answer.split()[1])


async def ask(client: httpx.AsyncClient, data: bytes) -> bytes:
    async with connected(client) as (reader, writer):
        writer.write(data)
        return await response(reader)


async def revoke(node: Node, member: Member) -> None:
    await Member(node, TOKEN).do("DELETE", f"/tokens/{member.token.split('_')[1]}")


class Gate:
    """Holds back the first call of a method of the log until it is opened."""

    def __init__(self, node: Node, patch: pytest.MonkeyPatch, name: str) -> None:
        self.reached, self.opened = asyncio.Event(), asyncio.Event()
        log = node.status._log
        method = getattr(log, name)

        async def held(*arguments):
            if not self.reached.is_set():
                self.reached.set()
                await self.opened.wait()
            return await method(*arguments)

        patch.setattr(log, name, held)


async def all_requests(node: Node) -> list[bytes]:
    admin = await upgrade(node)
    await admin.apply(shell("etl_daily"))
    anna = await add_user(node, "anna", "author", "etl_*")
    gone = await add_user(node, "gone", "author", "*")
    await revoke(node, gone)
    disabled = await add_user(node, "off", "author", "*")
    await admin.do("POST", "/users/off/disable")
    viewer = await add_user(node, "vera", "viewer", "*")
    task = await begin_task(node, await admin.start("etl_daily"))
    tokens = [each.token for each in (admin, anna, gone, disabled, viewer, task)]
    tokens += ["", "wrong", anna.token[:-8] + "b" * 8]
    places = ["a", "/grampus/x", "/grampus/people/anna/x"]
    cases = [
        *itertools.product(places, tokens, [""]),
        *(
            (key, token, "If-None-Match: *")
            for key in ("new", *places[1:])
            for token in tokens[1::4]
        ),
        *itertools.product(["a?session=7", "%FF", "missing"], [anna.token], ['If-Match: "1"']),
        *itertools.product(KEYS, [anna.token], [""]),
        *itertools.product(["a"], [anna.token], HEADERS),
    ]
    refused_watches = [
        "watch=true&from=x", "watch=true&nonsense=1", "watch=true&prefix=a&prefix=b",
        f"watch=true&prefix={'k' * 513}", "watch=", "watch=true&from=", "prefix=a",
    ]  # fmt: skip
    return [
        *(
            request("GET", "", anna.token).replace(b"/ ", f"?{q} ".encode())
            for q in refused_watches
        ),
        *(
            request(method, *case, body)
            for case in cases
            for method, body in (("PUT", "v" * 1000), ("GET", ""), ("PUT", "v"), ("GET", ""))
        ),
        *(request("PUT", "big", body="v" * size) for size in (0, VALUE_LIMIT, VALUE_LIMIT + 1)),
        request("GET", "a", body='{"stale": true}'),
        request("PUT", "a", header="Transfer-Encoding: chunked") + b"1\r\nv\r\n0\r\n\r\n",
        request("GET", "a").replace(b"Host: localhost", b"Host: elsewhere"),
        request("GET", "a").replace(b"Host: localhost\r\n", b""),
        request("GET", "a").replace(b"1.1", b"1.0"),
        *await coordination_requests(anna, tokens),
        request("DELETE", "a"),
    ]


async def responses_in_trouble(node: Node, client: httpx.AsyncClient) -> list[bytes]:
    found = []
    for method, step in (("PUT", "propose"), ("GET", "read_barrier")):
        # The token is revoked after the server has accepted it.
        late = await add_user(node, f"late_{step}", "author", "*")
        with pytest.MonkeyPatch.context() as patch:
            gate = Gate(node, patch, step)
            asking = asyncio.create_task(ask(client, request(method, "big", late.token)))
            await gate.reached.wait()
            await revoke(node, late)
            gate.opened.set()
            # The short path hands the request over, so it gets the headers of a later one.
            found.append(re.sub(rb"(?s)\r\n.*\r\n\r\n", b" ", await asking))
    for method, path, body in (
        ("POST", "kv:txn", txn_of("late")), ("POST", "locks/late", ""), ("GET", "kv?prefix=a", ""),
    ):  # fmt: skip
        late = await add_user(node, f"late_{len(path)}", "author", "*")
        opened = await late.do("POST", "/sessions", {"name": "s", "ttl": 3_600_000})
        path += f"?session={opened['session']}" if "locks" in path else ""
        with pytest.MonkeyPatch.context() as patch:
            gate = Gate(node, patch, "read_barrier" if method == "GET" else "propose")
            asking = asyncio.create_task(ask(client, call(method, path, late.token, body=body)))
            await gate.reached.wait()
            await revoke(node, late)
            gate.opened.set()
            found.append(re.sub(rb"(?s)\r\n.*\r\n\r\n", b" ", await asking))
    for error in (NoQuorum("there is no leader"), RuntimeError("a bug")):

        async def fail(error: Exception = error) -> None:
            raise error

        with pytest.MonkeyPatch.context() as patch:
            patch.setattr(node.status._log, "read_barrier", fail)
            found.append(await ask(client, request("GET", "big")))
    with pytest.MonkeyPatch.context() as patch:
        patch.setattr(bodies, "BODY_TIMEOUT_S", 0.01)
        found.append(await ask(client, request("PUT", "a", body="123")[:-1]))
        patch.setattr(request_guard, "MAX_REQUESTS", 0)
        found.append(await ask(client, request("GET", "big")))
    assert [status(each) for each in found] == [401, 401, 401, 401, 401, 503, 500, 408, 429]
    return found


def record(folder: Path, *, batching: bool) -> tuple[list[bytes], list[object]]:
    """Returns all responses without times and IDs, and the rows of the keys and the audit log."""
    answers, rows = [], []

    async def scenario(node: Node, client: httpx.AsyncClient) -> None:
        writes = node.app.state.shared.backend.keys.writes
        running = asyncio.create_task(writes.run() if batching else asyncio.sleep(0))
        answers.extend([await ask(client, each) for each in await all_requests(node)])
        answers.extend(await responses_in_trouble(node, client))
        running.cancel()
        for (token,) in await node.reads.query(
            lambda q: q.database.query("SELECT id FROM api_token")
        ):
            answers[:] = [each.replace(token.encode(), b"ID") for each in answers]
        for sql in (
            "SELECT who, token <> '', operation, outcome, sum(count) FROM audit"
            " WHERE target = 'keys' GROUP BY 1, 2, 3, 4",
            "SELECT * FROM kv ORDER BY key",
        ):
            rows.extend(await node.reads.query(lambda q, sql=sql: q.database.query(sql)))

    folder.mkdir()
    play_live(folder, scenario)
    times = rb"(?<=date: )[^\r]+|\d{4}-\d\d-\d\d[T ]?[\d:.]*"
    return [re.sub(times, b"TIME", each) for each in answers], rows


def test_both_paths_respond_write_and_audit_alike(tmp_path, monkeypatch) -> None:
    monkeypatch.setattr("grampus.api.routes.keys.kv_sessions.FIRST_TRY_S", 20)
    fast, fast_rows = record(tmp_path / "fast", batching=True)
    monkeypatch.setattr(plain_requests.HeadReader, "read", lambda self, data: None)
    slow, slow_rows = record(tmp_path / "slow", batching=False)
    for one, other in zip(fast, slow, strict=True):
        assert one == other
    assert fast_rows == slow_rows
    assert ("anna", 1, "putKey", "ok") in [row[:4] for row in fast_rows]
    assert set(map(status, fast)) >= {200, 304, 400, 401, 403, 404, 409, 412, 413, 421, 422}


def test_an_ordinary_client_needs_neither_h11_nor_the_router(tmp_path, monkeypatch) -> None:
    async def scenario(node: Node, client: httpx.AsyncClient) -> None:
        running = asyncio.create_task(node.app.state.shared.backend.keys.writes.run())
        await client.get("/healthz")
        monkeypatch.setattr(connection_limits.HttpConnection, "handle_events", None)
        node.app.router.routes.clear()
        written = await client.put("/api/v1/kv/a", content=b"1")
        seen = {"Grampus-Seen": written.headers["Grampus-Seen"]}
        assert (await client.get("/api/v1/kv/a", headers=seen)).json()["value"] == "MQ=="
        assert (await client.get("/api/v1/kv/b")).status_code == 404
        for condition in ({"If-Match": written.headers["ETag"]}, {"If-None-Match": "*"}):
            key = "a" if "If-Match" in condition else "b"
            for expected in (200, 412):
                put = await client.put(f"/api/v1/kv/{key}", content=b"2", headers=condition)
                assert put.status_code == expected
        assert (await client.post("/api/v1/kv:txn", content=txn_of("c"))).json()["succeeded"]
        assert len((await client.get("/api/v1/kv?limit=2")).json()["items"]) == 2
        session = await node.app.state.shared.backend.keys.open_session("s", 60_000)
        assert (await client.post(f"/api/v1/locks/x?session={session}&wait=20000")).json()["held"]
        assert (await client.delete(f"/api/v1/locks/x?session={session}")).status_code == 204
        async with client.stream("GET", "/api/v1/kv?watch=true&from=1") as stream:
            async for line in stream.aiter_lines():
                if '"key":"a"' in line:
                    break
        running.cancel()

    play_live(tmp_path, scenario)


@pytest.mark.parametrize("method", ["POST", "DELETE"])
def test_a_request_for_a_lock_changes_nothing_if_its_client_has_gone(tmp_path, method) -> None:
    async def scenario(node: Node, client: httpx.AsyncClient) -> None:
        keys = node.app.state.shared.backend.keys
        guard = node.app.state.short_path.args[0].guard
        async with batching(node):
            session = await keys.open_session("s", 60_000)
            if method == "DELETE":
                await keys.lock("x", session, 60)
            before = await keys.range(b"/locks/")
            async with connected(client) as (reader, writer):
                writer.write(request("GET", "a"))
                await response(reader)
                # The server shares this loop, so it gets the request together with the end.
                writer.write(call(method, f"locks/x?session={session}"))
                writer.write_eof()
                assert await reader.read() == b""
            await until(lambda: guard._active == 0)
            assert (await keys.range(b"/locks/")).items == before.items

    play_live(tmp_path, scenario)


def test_a_fragment_does_not_replace_a_value(tmp_path) -> None:
    async def scenario(node: Node, client: httpx.AsyncClient) -> None:
        async with batching(node):
            await ask(client, request("PUT", "a", body="whole"))
            fragment = request("PUT", "a", header="Content-Range: bytes 0-0/5", body="W")
            assert status(await ask(client, fragment)) == 400
        assert (await client.get("/api/v1/kv/a")).json()["value"] == "d2hvbGU="

    play_live(tmp_path, scenario)


@pytest.mark.parametrize("change", ["put", "delete"])
def test_a_condition_is_tried_again_if_its_key_changes_before_the_refusal(
    tmp_path, monkeypatch, change
) -> None:
    """The refusal must not contradict itself, or show a new value to a revoked token."""

    async def scenario(node: Node, client: httpx.AsyncClient) -> None:
        keys = node.app.state.shared.backend.keys
        anna, get = await add_user(node, "anna", "author", "*"), keys.get

        async def get_later(key, view):
            if change == "put":
                await revoke(node, anna)
            await (keys.put(key, b"secret") if change == "put" else keys.delete(key))
            return await get(key, view)

        await upgrade(node)
        await keys.put(b"a", b"old")
        monkeypatch.setattr(keys, "get", get_later)
        async with batching(node):
            answer = await ask(client, request("PUT", "a", anna.token, "If-None-Match: *", "new"))
        assert status(answer) == (401 if change == "put" else 200)

    play_live(tmp_path, scenario)


def test_the_short_path_knows_every_parameter_and_dependency_of_its_routes() -> None:
    """If this fails, give the short path what you have added to the routes."""
    routes = [ROUTES[name].dependant for name in ("getKey", "putKey", "listKeys")]
    needed = [each for route in routes for each in route.dependencies]
    names = {each.call.__name__ for each in needed}
    assert names == {
        "check_request", "get_backend", "get_state", "get_rights", "key_of", "view_of"
    }  # fmt: skip
    headers = {field.alias.lower() for each in routes + needed for field in each.header_params}
    assert headers == {"if-match", "if-none-match", "grampus-seen", "last-event-id"}


def test_one_connection_keeps_requests_apart_however_they_arrive(tmp_path) -> None:
    within = request("PUT", "within-a-body").decode()
    requests = [
        (request("PUT", "a", body=within), 200),
        (request("PUT", "a", "wrong", body=within), 401),
        (request("GET", "a"), 200),
        (request("GET", "a", "w" * len(TOKEN)), 401),
        (request("POST", "a", "wrong", body=within), 401),
        (request("DELETE", "a"), 200),
        (request("GET", "within-a-body"), 404),
    ]
    data = b"".join(each for each, _ in requests)
    divisions = [[data[at : at + size] for at in range(0, len(data), size)] for size in (50, 150)]
    divisions += [[data], re.split(rb"(?<=\r\n\r\n)", data)]

    async def scenario(node: Node, client: httpx.AsyncClient) -> None:
        async with batching(node), connected(client) as (reader, writer):
            for pieces in divisions:
                for piece in pieces:
                    writer.write(piece)
                    await asyncio.sleep(0.005)
                for _, expected in requests:
                    assert status(await response(reader)) == expected

    play_live(tmp_path, scenario)


@pytest.mark.parametrize("data", [request("GET", "a"), request("PUT", "a", "no", body="12")[:-1]])
def test_a_silent_connection_is_closed_after_its_response(tmp_path, monkeypatch, data) -> None:
    monkeypatch.setattr(listener, "KEEP_ALIVE_S", 0.05)

    async def scenario(node: Node, client: httpx.AsyncClient) -> None:
        async with connected(client) as (reader, writer):
            writer.write(data)
            await response(reader)
            assert await reader.read() == b""

    play_live(tmp_path, scenario)


def test_a_slow_request_outlasts_the_idle_timer_and_a_shutdown(tmp_path, monkeypatch) -> None:
    monkeypatch.setattr(listener, "KEEP_ALIVE_S", 0.02)
    connections = []
    monkeypatch.setattr(
        connection_limits.HttpConnection, "_start_timer", lambda self: connections.append(self)
    )

    async def scenario(node: Node, client: httpx.AsyncClient) -> None:
        gate = Gate(node, monkeypatch, "propose")
        async with batching(node), connected(client) as (reader, writer):
            writer.write(request("GET", "a") + request("PUT", "a") + request("GET", "a"))
            await gate.reached.wait()
            await asyncio.sleep(0.05)
            connections[0].shutdown()
            gate.opened.set()
            assert [status(await response(reader)) for _ in range(2)] == [404, 200]
            assert await reader.read() == b""

    play_live(tmp_path, scenario)


def test_half_a_value_is_not_written_when_its_client_leaves(tmp_path, monkeypatch) -> None:
    monkeypatch.setattr(bodies, "BODY_TIMEOUT_S", 3600)

    def is_answering() -> bool:
        return any("run_asgi" in repr(task) for task in asyncio.all_tasks())

    async def scenario(node: Node, client: httpx.AsyncClient) -> None:
        async with connected(client) as (_, writer):
            writer.write(request("PUT", "a", body="1234")[:-2])
            await until(is_answering)
        await until(lambda: not is_answering())
        assert status(await ask(client, request("GET", "a"))) == 404

    play_live(tmp_path, scenario)


def test_users_in_one_batch_are_checked_and_audited_separately(tmp_path, monkeypatch) -> None:
    async def scenario(node: Node, client: httpx.AsyncClient) -> None:
        users = {name: await add_user(node, name, "author", "*") for name in ("ann", "bob", "cy")}
        writes = node.app.state.shared.backend.keys.writes
        running = asyncio.create_task(writes.run())
        monkeypatch.setattr(writes._pacer, "schedule", lambda: None)
        asking = asyncio.gather(
            *(ask(client, request("PUT", name, user.token)) for name, user in users.items())
        )
        await until(lambda: len(writes._waiting) == 3)
        await revoke(node, users["bob"])
        writes._propose_waiting()
        assert [status(each) for each in await asking] == [200, 401, 200]
        sql = "SELECT who, count FROM audit WHERE operation = 'putKey' ORDER BY who"
        assert await node.reads.query(lambda q: q.database.query(sql)) == [("ann", 1), ("cy", 1)]
        assert await Member(node, TOKEN).list("/kv", "key") == ["ann", "cy"]
        running.cancel()

    play_live(tmp_path, scenario)


def test_a_shutdown_does_not_wait_for_the_body_of_a_refused_request(tmp_path, monkeypatch) -> None:
    connections = []
    monkeypatch.setattr(
        connection_limits.HttpConnection, "_start_timer", lambda self: connections.append(self)
    )

    async def scenario(node: Node, client: httpx.AsyncClient) -> None:
        async with connected(client) as (reader, writer):
            writer.write(request("PUT", "a", "wrong", body="12")[:-1])
            assert status(await response(reader)) == 401
            connections[0].shutdown()
            assert connections[0].transport.is_closing()

    play_live(tmp_path, scenario)


def test_an_offer_to_switch_to_http_2_is_ignored_without_a_warning(tmp_path, caplog) -> None:
    async def scenario(node: Node, client: httpx.AsyncClient) -> None:
        offer = request("PUT", "a", header="Connection: Upgrade\r\nUpgrade: h2c", body="1")
        assert status(await ask(client, offer)) == 200

    play_live(tmp_path, scenario)
    assert "uvicorn" not in caplog.text


def watch_with(query: str) -> bytes:
    return request("GET", "").replace(b"/ ", f"?watch=true&{query} ".encode())


def test_watches_that_come_back_together_catch_up_in_turns(tmp_path, monkeypatch) -> None:
    """After an election, one barrier releases all watches that have moved to this server."""
    monkeypatch.setattr(watch, "WAKES_PER_TURN", 2)
    monkeypatch.setattr(watch, "MAX_HISTORY_REVISIONS", 1)
    send, this_turn, counts = WatchStream._send, [], []

    def count(self: WatchStream, page) -> None:
        this_turn.append(page)
        counts.append(len(this_turn))
        send(self, page)

    monkeypatch.setattr(WatchStream, "_send", count)

    async def mark_turns() -> None:
        while True:
            this_turn.clear()
            await asyncio.sleep(0)

    async def scenario(node: Node, client: httpx.AsyncClient) -> None:
        for key in "abc":
            await client.put(f"/api/v1/kv/{key}")
        barrier = asyncio.Barrier(8)
        keys = node.app.state.shared.backend.keys
        monkeypatch.setattr(keys, "_prepare_read", lambda view: barrier.wait())

        async def follow() -> list[bytes]:
            async with connected(client) as (reader, writer):
                writer.write(watch_with("from=1"))
                return re.findall(rb'"key":"(.)"', await reader.readuntil(b'"key":"c"'))

        marking = asyncio.create_task(mark_turns())
        assert await asyncio.gather(*(follow() for _ in range(8))) == [[b"a", b"b", b"c"]] * 8
        marking.cancel()

    play_live(tmp_path, scenario)
    assert max(counts) == 2


def test_an_idle_watch_from_a_later_revision_keeps_its_place(tmp_path, monkeypatch) -> None:
    monkeypatch.setattr("grampus.api.routes.keys.kv.HEARTBEAT_S", 0.01)

    async def scenario(node: Node, client: httpx.AsyncClient) -> None:
        async with connected(client) as (reader, writer):
            writer.write(watch_with("from=1000"))
            await reader.readuntil(b"\n\n")
            assert (await reader.readuntil(b"\n\n")).endswith(b"id: 999\n\n")

    play_live(tmp_path, scenario)


def test_a_shutdown_does_not_wait_for_a_watcher_that_has_stopped_reading(
    tmp_path, monkeypatch
) -> None:
    connections = []
    monkeypatch.setattr(
        connection_limits.HttpConnection, "_start_timer", lambda self: connections.append(self)
    )

    async def scenario(node: Node, client: httpx.AsyncClient) -> None:
        shared = node.app.state.shared
        async with connected(client) as (reader, writer):
            writer.write(watch_with("prefix=a"))
            await reader.readuntil(b"\n\n")
            (connection,) = connections
            connection.transport.get_extra_info("socket").setsockopt(SOL_SOCKET, SO_SNDBUF, 4096)
            while not shared.watches.blocked_bytes:
                await client.put("/api/v1/kv/a", content=b"v" * VALUE_LIMIT)
            shared.backend.keys.close()
            await until(lambda: not shared.watches and connection not in connection.connections)

    play_live(tmp_path, scenario)
