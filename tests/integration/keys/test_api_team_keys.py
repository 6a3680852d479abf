"""A team's keys, locks and registrations are its own."""

from __future__ import annotations

from pathlib import Path
from unittest.mock import AsyncMock

import httpx
import pytest

from grampus.cluster.server_side.server import ClusterServer
from grampus.domain.access.roles import Grant, Role
from grampus.domain.cluster.session_deadline import LIFETIME_INSTANCE
from grampus.ledger.access.commands import GrantRole
from tests.integration.api_node import Node, play, play_live, problem_of, shell
from tests.integration.api_team import Stream, add_user, begin_task, upgrade
from tests.integration.keys.test_api_short_path import ask, batching, request, status


def requests_for(name: str, session: int) -> list[tuple[str, str, object]]:
    keys = (f"/{name}/dsn", f"{name}/dsn", f"/{name}", f"/locks/{name}/x", f"/members/{name}/x")
    found: list[tuple[str, str, object]] = []
    for key in keys:
        found += [("PUT", f"/kv/{key}", b"1"), ("GET", f"/kv/{key}", None)]
        found += [("GET", f"/kv?prefix={key}", None), ("DELETE", f"/kv/{key}", None)]
        found += [("DELETE", f"/kv?prefix={key}", None)]
        if not key.startswith("/locks/"):
            found += [("POST", "/sessions", {"name": "s", "put": {"key": key, "value": ""}})]
        found += [("POST", "/kv:txn", {"compare": [{"key": key, "version": 0}]})]
        for op in ({"put": {"key": key, "value": ""}}, {"get": {"prefix": key}}):
            found += [("POST", "/kv:txn", {"else": [op]})]
    lock = f"/locks/{name}?session={session}"
    found += [("POST", f"{lock}&wait=20000", None), ("GET", f"/locks/{name}", None)]
    return [*found, ("DELETE", lock, None)]


def test_every_route_refuses_another_teams_name_and_names_the_grant(tmp_path: Path) -> None:
    async def scenario(node: Node) -> None:
        await upgrade(node)
        anna = await add_user(node, "anna", "author", "etl_*")
        max = await add_user(node, "max", "author", "ml_*")
        await add_user(node, "all", "author", "*")
        await node.proposer.propose(GrantRole(1, "max", Grant(Role.VIEWER, "*")))
        await max.apply(shell("ml_fit"))
        task = await begin_task(node, await max.start("ml_fit"))
        for caller in (max, task):
            session = (await caller.do("POST", "/sessions", {"name": "s"}))["session"]
            for name in ("ml_cache", "ml", "common"):
                for method, path, body in requests_for(name, session):
                    await caller.do(method, path, body)
            for method, path, body in [
                *requests_for("etl_config", session),
                *requests_for("etl", session),
                ("POST", "/locks:break", {"name": "etl_config", "token": 1}),
                ("GET", "/kv?prefix=/etl_&watch=true", None),
                ("DELETE", "/kv?prefix=/e", None),
                ("DELETE", "/kv?prefix=/members/", None),
                ("POST", "/kv:txn", {"then": [{"get": {"prefix": "/lo"}}]}),
            ]:
                refusal = problem_of(await caller.send(method, path, body), 403, "forbidden")
                assert "for etl_*" in refusal["detail"], (method, path)
        await anna.do("PUT", "/kv//etl_config/dsn", b"1")
        await anna.do("PUT", "/kv//etl/dsn", b"1")
        await max.do("PUT", "/kv//etl2/dsn", b"1")

    play(tmp_path, scenario)


def test_wider_lists_and_watches_leave_out_other_teams(tmp_path: Path) -> None:
    async def scenario(node: Node) -> None:
        root = await upgrade(node)
        anna = await add_user(node, "anna", "author", "etl_*")
        max = await add_user(node, "max", "author", "ml_*")
        eva = await add_user(node, "eva", "author", "etl_eu_*")
        async with Stream(max, "GET", "/api/v1/kv?watch=true") as watch:
            for user, name in ((anna, "etl_a"), (anna, "etl_b"), (eva, "etl_eu_a"), (max, "ml_a")):
                id = (await user.do("POST", "/sessions", {"name": name}))["session"]
                await user.do("POST", f"/locks/{name}?session={id}&wait=20000")
                for key in (f"/members/{name}/1", f"/{name}/1", f"/{name}/2", f"/{name}/3"):
                    await user.do("PUT", f"/kv/{key}?session={id}", b"1")
            assert b"etl" not in await watch.read_until(b"/ml_a/3")
        for path in ("/locks", "/registrations", "/sessions"):
            assert await max.list(f"{path}?limit=1") == ["ml_a"]
            assert len(await root.list(path)) == 4
        assert await max.list("/kv?limit=1", "key") == [f"/locks/ml_a/{id:016x}"]
        assert await eva.list("/kv?prefix=/etl_&limit=2", "key") == ["/etl_eu_a/1", "/etl_eu_a/2"]
        refusal = problem_of(await anna.send("DELETE", f"/sessions/{id}"), 403, "forbidden")
        assert "/" not in refusal["detail"]

    play(tmp_path, scenario)


def test_a_new_team_closes_its_names_on_the_short_path_too(tmp_path: Path) -> None:
    async def scenario(node: Node, client: httpx.AsyncClient) -> None:
        await upgrade(node)
        max = await add_user(node, "max", "author", "ml_*")
        headers, key = {"Authorization": f"Bearer {max.token}"}, "/api/v1/kv//etl_config/dsn"
        watch = "/api/v1/kv?watch=true&prefix=/etl_"
        async with batching(node), client.stream("GET", watch, headers=headers) as changes:
            assert (await client.put(key, headers=headers)).status_code == 200
            anna = await add_user(node, "anna", "author", "etl_*")
            await anna.do("PUT", "/kv//etl_secret", b"1")
            assert b"etl_secret" not in await changes.aread()
            for method, url in (("PUT", key), ("GET", key), ("GET", watch)):
                problem_of(await client.request(method, url, headers=headers), 403, "forbidden")
            assert status(await ask(client, request("PUT", "/etl_x", anna.token))) == 200

    play_live(tmp_path, scenario)


@pytest.fixture
def keep_alives(monkeypatch) -> None:
    """Confirms every keep-alive, because these nodes don't time their sessions."""
    monkeypatch.setattr(ClusterServer, "keep_alive", AsyncMock())


def test_a_session_is_only_for_its_team(tmp_path: Path, keep_alives) -> None:
    async def scenario(node: Node, client: httpx.AsyncClient) -> None:
        root = await upgrade(node)
        anna = await add_user(node, "anna", "author", "etl_*")
        max = await add_user(node, "max", "author", "ml_*")
        await anna.apply(shell("etl_load"))
        task = await begin_task(node, await anna.start("etl_load"))
        for owner in (anna, task):
            body = {"name": "s", "instance": "the-same-on-each-host"}
            id = (await owner.do("POST", "/sessions", body))["session"]
            uses = [
                ("POST", f"/sessions/{id}/keep-alive", None),
                ("PUT", f"/kv//common?session={id}", b"1"),
                ("POST", f"/locks/common?session={id}&wait=20000", None),
                ("POST", "/kv:txn", {"session": id, "sequence": 1}),
            ]
            for each in [*uses, ("POST", "/sessions", body), ("DELETE", f"/sessions/{id}", None)]:
                problem_of(await max.send(*each), 403, "forbidden")
            async with batching(node):
                headers = {"Authorization": f"Bearer {max.token}"}
                put = await client.put(f"/api/v1/kv//ml_a?session={id}", headers=headers)
                problem_of(put, 403, "forbidden")
            assert await max.list("/sessions") == []
            assert await anna.list("/sessions") == ["s"]
            for user in (root, anna, task):
                for each in uses:
                    await user.do(*each)
            await max.do("DELETE", f"/sessions/{id}")  # It has only shared keys, so he may.
            await owner.do("DELETE", f"/sessions/{id}")

    play_live(tmp_path, scenario)


def test_breaking_a_lock_takes_the_right_to_all_keys_of_its_session(
    tmp_path: Path,
) -> None:
    async def scenario(node: Node) -> None:
        await upgrade(node)
        anna = await add_user(node, "anna", "author", "etl_*")
        max = await add_user(node, "max", "author", "ml_*")
        body = {"name": "s", "put": {"key": "/members/etl_api/1", "value": ""}}
        id = (await anna.do("POST", "/sessions", body))["session"]
        lock = f"/locks/common?session={id}"
        assert (await anna.do("POST", f"{lock}&wait=20000"))["held"]
        problem_of(await max.send("DELETE", lock), 403, "forbidden")
        over_it = {"name": "s", "put": {"key": f"/locks/common/{id:016x}", "value": ""}}
        problem_of(await max.send("POST", "/sessions", over_it), 403, "forbidden")
        await anna.do("DELETE", lock)

    play(tmp_path, scenario)


def test_the_session_of_a_key_with_a_ttl_is_for_its_writers(tmp_path: Path, keep_alives) -> None:
    async def scenario(node: Node) -> None:
        await upgrade(node)
        anna, eva = [await add_user(node, name, "author", "etl_*") for name in ("anna", "eva")]
        max = await add_user(node, "max", "author", "ml_*")
        body = {"name": "s", "instance": LIFETIME_INSTANCE + "0" * 64}
        await max.do("POST", "/sessions", body)
        for user in (anna, eva):
            id = (await user.do("POST", "/sessions", body))["session"]
            await user.do("PUT", f"/kv//etl_pause?session={id}", b"1")
            await user.do("POST", f"/sessions/{id}/keep-alive")
        refusal = problem_of(await max.send("POST", f"/sessions/{id}/keep-alive"), 403, "forbidden")
        assert "for etl_*" in refusal["detail"]

    play(tmp_path, scenario)
