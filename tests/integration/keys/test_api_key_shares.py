"""One user's keys and watches leave room for the others'."""

from __future__ import annotations

import json
from contextlib import AsyncExitStack
from pathlib import Path

import httpx
import pytest

from grampus.api import open_watches, topic_listeners
from grampus.api.routes.keys import open_watch
from grampus.domain.health.crowding import Usage, judge_usage
from grampus.domain.run import AttemptState
from grampus.ledger.health.usage import read_usage
from grampus.ledger.keys import limits
from tests.integration.api_node import Node, play, play_live, problem_of, shell
from tests.integration.api_team import Member, Stream, add_user, begin_task, upgrade
from tests.integration.keys.test_api_short_path import connected, request, revoke
from tests.support.waiting_async import until

#: The short path answers the first, and FastAPI the second.
PATHS = ["watch=true&prefix=a", "watch=true&prefix=a&stale=true"]


def test_a_full_share_stops_only_its_user_who_can_clean_up(tmp_path: Path, monkeypatch) -> None:
    monkeypatch.setattr(limits, "MAX_USERS_BYTES", 100_000)

    async def scenario(node: Node) -> None:
        root = await upgrade(node)
        anna = await add_user(node, "anna", "author", "etl_*")
        max = await add_user(node, "max", "author", "ml_*")
        await max.apply(shell("ml_fit"))
        task = await begin_task(node, await max.start("ml_fit"))
        for first in (0, 100, 200):
            puts = [{"put": {"key": f"/ml_c/{first + n:03}", "value": ""}} for n in range(100)]
            await task.do("POST", "/kv:txn", {"then": puts})
        await task.do("PUT", "/kv//ml_c/big", bytes(17_000))
        refusal = problem_of(await task.send("PUT", "/kv//ml_c/x", bytes(999)), 409, "conflict")
        assert "the tasks of ml_*" in refusal["detail"]
        with_key = {"name": "s", "put": {"key": "/ml_c/x", "value": "A" * 1332}}
        problem_of(await task.send("POST", "/sessions", with_key), 409, "conflict")
        assert await root.list("/sessions") == []
        keys, _ = await node.reads.query(read_usage)
        assert ["the tasks of ml_*" in each.cause for each in judge_usage(keys)] == [True]
        assert (
            'grampus_largest_share_ratio{what="keys"} 0.99'
            in (await node.client.get("/metrics")).text
        )
        await anna.do("PUT", "/kv//etl_a", bytes(9_000))
        await task.do("PUT", "/kv//ml_c/big", bytes(16_999))
        id = (await task.do("POST", "/sessions", {"name": "s"}))["session"]
        assert (await task.do("POST", f"/locks/ml_l?session={id}&wait=20000"))["held"]
        assert (await max.do("DELETE", "/kv?prefix=/ml_c/&limit=130"))["deleted"] == 130
        assert (await max.do("DELETE", "/kv?prefix=/ml_c/"))["deleted"] == 171
        problem_of(await root.send("DELETE", "/kv?prefix="), 422, "invalid-input")
        assert len(await root.list("/kv", "key")) == 2

    play(tmp_path, scenario)


def test_each_user_has_a_share_of_the_watches(tmp_path: Path, monkeypatch) -> None:
    monkeypatch.setattr(open_watches, "watch_limit", lambda: 4)

    async def scenario(node: Node, client: httpx.AsyncClient) -> None:
        await upgrade(node)
        anna, max = [await add_user(node, name, "author", "*") for name in ("anna", "max")]
        async with AsyncExitStack() as stack:

            async def watch(user: Member, query: str) -> int:
                headers = {"Authorization": f"Bearer {user.token}"}
                stream = client.stream("GET", f"/api/v1/kv?{query}", headers=headers)
                return (await stack.enter_async_context(stream)).status_code

            assert [await watch(max, query) for query in PATHS * 2] == [200, 200, 429, 429]
            assert await watch(anna, PATHS[0]) == 200
            (condition,) = judge_usage(node.app.state.shared.watches.usage(), "s1")
            assert "max" in condition.cause
        await until(lambda: not node.app.state.shared.watches)

    play_live(tmp_path, scenario)


def watch_request(query: str, token: str) -> bytes:
    return request("GET", "", token).replace(b"/ ", f"?{query} ".encode())


@pytest.mark.parametrize("query", PATHS)
def test_the_watch_of_a_task_gets_nothing_after_its_attempt(tmp_path: Path, query: str) -> None:
    async def scenario(node: Node, client: httpx.AsyncClient) -> None:
        root = await upgrade(node)
        await root.apply(shell("fit"))
        attempts = []
        begin = node.begin

        async def note(run: str):
            attempts.append(await begin(run))

        node.begin = note
        task = await begin_task(node, await root.start("fit"))
        async with connected(client) as (reader, writer):
            writer.write(watch_request(query, task.token))
            await reader.readuntil(b"\n\n")
            await root.do("PUT", "/kv/a-before", b"1")
            await reader.readuntil(b"a-before")
            await node.finish(attempts[0], AttemptState.FAILED)
            await root.do("PUT", "/kv/a-after", b"1")
            assert b"a-after" not in await reader.readuntil(b"\r\n0\r\n\r\n")

    play_live(tmp_path, scenario)


@pytest.mark.parametrize("query", PATHS)
@pytest.mark.parametrize("reason", ["revoked", "too long", "too much"])
def test_a_blocked_watch_is_cut_off(tmp_path: Path, monkeypatch, query: str, reason: str) -> None:
    monkeypatch.setattr(open_watch, "CHECK_INTERVAL_S", 0.01)
    monkeypatch.setattr(open_watch, "MAX_BLOCKED_S", 0.05 if reason == "too long" else 3600)

    async def scenario(node: Node, client: httpx.AsyncClient) -> None:
        root, watches = await upgrade(node), node.app.state.shared.watches
        max = await add_user(node, "max", "author", "*")
        if reason == "too much":
            monkeypatch.setattr(open_watches, "MAX_BLOCKED_BYTES", 50_000)
        async with connected(client) as (reader, writer):
            writer.write(watch_request(query, max.token))
            await reader.readuntil(b"\n\n")
            while watches and not (reason == "revoked" and watches.blocked_bytes):
                await root.do("PUT", "/kv/a", bytes(60_000))
            if reason == "revoked":
                await revoke(node, max)
            await until(lambda: not watches)
            assert not watches.blocked_bytes
            with pytest.raises(ConnectionResetError):
                await reader.read()

    play_live(tmp_path, scenario)


@pytest.mark.parametrize("query", PATHS)
def test_a_watch_that_was_blocked_misses_nothing(tmp_path: Path, query: str) -> None:
    async def scenario(node: Node, client: httpx.AsyncClient) -> None:
        root, count = await upgrade(node), 0
        async with client.stream("GET", f"/api/v1/kv?{query}") as response:
            while not node.app.state.shared.watches.blocked_bytes:
                count += 1
                await root.do("PUT", f"/kv/a{count}", bytes(60_000))
            await root.do("PUT", "/kv/a0", b"")
            keys = []
            async for line in response.aiter_lines():
                if line.startswith("data: "):
                    keys.append(json.loads(line[6:])["changes"][0]["key"])
                    if keys[-1] == "a0":
                        break
        assert keys == [f"a{n}" for n in (*range(1, count + 1), 0)]

    play_live(tmp_path, scenario)


def test_deleting_by_a_wide_prefix_spares_grampus_and_counts_a_lock_once(tmp_path: Path) -> None:
    async def scenario(node: Node) -> None:
        root = await upgrade(node)
        spared = ["/grampus/people/anna/x", "/servers/s1", "/workers/default/w1"]
        for key in ("/app/a", "/zoo", *spared):
            await root.do("PUT", f"/kv/{key}", b"{}")
        id = (await root.do("POST", "/sessions", {"name": "s"}))["session"]
        await root.do("POST", f"/locks/l?session={id}&wait=20000")
        assert (await root.do("DELETE", "/kv?prefix=/"))["deleted"] == 3
        assert (await root.do("DELETE", "/kv?prefix=/locks/"))["deleted"] == 0
        assert [key for key in await root.list("/kv", "key") if "broken" not in key] == spared
        assert (await root.do("DELETE", "/kv?prefix=/grampus/people/"))["deleted"] == 1

    play(tmp_path, scenario)


def test_a_leak_of_listeners_leaves_streams_for_the_others(tmp_path: Path, monkeypatch) -> None:
    monkeypatch.setattr(topic_listeners, "MAX_STREAMS", 4)

    async def scenario(node: Node) -> None:
        await upgrade(node)
        anna, max = [await add_user(node, name, "author", "*") for name in ("anna", "max")]
        for _ in range(2):
            async with AsyncExitStack() as stack:
                for user, status in ((max, 200), (max, 200), (max, 429), (anna, 200)):
                    stream = await stack.enter_async_context(
                        Stream(user, "GET", "/api/v1/topics/news")
                    )
                    assert stream.status == status
                    await stream.read_until(b"id:" if status == 200 else b"listeners of max")
            await until(lambda: not node.app.state.shared.notifier.streams)

    play(tmp_path, scenario)


def test_keys_from_before_the_upgrade_are_not_blamed_on_the_nodes_token_alone() -> None:
    (condition,) = judge_usage(Usage("keys", 100, {"": 90}, 90))
    assert "from before users had shares" in condition.cause
