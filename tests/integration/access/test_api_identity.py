"""Who a request comes from, and what happens when their rights change while it runs."""

from __future__ import annotations

import os

import msgspec
import pytest

from grampus.auth.tokens import RANDOM_BYTES, make_secret
from grampus.clock import SystemClock
from grampus.domain.access.people import DAY_MS, TokenKind
from grampus.domain.access.roles import Grant, Role
from grampus.ledger.access.commands import (
    DisablePerson,
    GrantRole,
    RenewNodeToken,
    RevokeApiToken,
    RevokeRole,
)
from grampus.ledger.access.queries import AuditFilter, list_audit
from grampus.ledger.keys.limits import VALUE_LIMIT
from tests.integration.api_node import TOKEN, play, play_live, shell
from tests.integration.people import add_token, add_user, token_id

WORKFLOWS, KEY = "/api/v1/workflows", "/api/v1/kv/a"


async def audit(node, **wanted):
    rows = await node.reads.query(list_audit, AuditFilter(**wanted), None, 100)
    return [(row.who, row.operation, row.target, row.count) for row in reversed(rows)]


def before_next(node, method, *commands):
    """Applies commands just before the next proposal or read barrier, as another server would."""
    replica = node.proposer._replica
    original = getattr(replica, method)

    async def once(*arguments):
        if vars(replica).pop(method, None):
            await apply(node, *commands)
        return await original(*arguments)

    setattr(replica, method, once)


async def apply(node, *commands):
    await node.proposer._replica.propose([msgspec.msgpack.encode(each) for each in commands])


def test_each_invalid_token_is_told_why(tmp_path):
    async def scenario(node):
        async def why(headers):
            answer = await node.client.get(WORKFLOWS, headers=headers)
            assert answer.status_code == 401
            return answer.json()["detail"]

        anna = await add_user(node, "anna", "admin", label="deploy")
        assert (await node.client.get(WORKFLOWS, headers=anna)).status_code == 200
        text = anna["Authorization"]
        assert "incomplete" in await why({"Authorization": text[:-1]})
        assert "does not know" in await why({"Authorization": text[:-8] + "a" * 8})
        assert "Bearer <token>" in await why({"Authorization": text.split()[1]})
        assert "expired at 1970" in await why(await add_token(node, "anna", expires=5))
        for kind in (TokenKind.CODE, TokenKind.INVITATION, TokenKind.BROWSER):
            assert "not a token" in await why(await add_token(node, "anna", kind=kind))
        await apply(node, RevokeApiToken(SystemClock().now(), token_id(anna)))
        assert "the token deploy of anna was revoked" in await why(anna)
        await apply(node, DisablePerson(2, "anna", True))
        assert "anna is disabled" in await why(anna)

    play(tmp_path, scenario)


def test_a_login_needs_both_halves_and_signed_ones_end_with_the_first_user(tmp_path):
    async def scenario(node):
        async def status(header, cookie):
            headers = {"Authorization": "", "Grampus-Login": header, "Cookie": f"grampus-={cookie}"}
            return (await node.client.get(WORKFLOWS, headers=headers)).status_code

        signed = node.app.state.shared.logins.make_login(SystemClock().now(), b"x" * 12)
        assert await status(signed.header, signed.cookie) == 200
        token = (await add_user(node, "anna", "admin"))["Authorization"].split()[1]
        assert await status(signed.header, signed.cookie) == 401
        random = os.urandom(RANDOM_BYTES)
        half = await add_token(
            node, "anna", kind=TokenKind.BROWSER, cookie_hash=make_secret(random).hash
        )
        header, cookie = half["Authorization"].split()[1], make_secret(random, token_id(half)).text
        assert await status(header, cookie) == 200
        for wrong in (header, ""), (header, header), (cookie, cookie), ("", cookie), (token, token):
            assert await status(*wrong) == 401

    play(tmp_path, scenario)


def test_every_write_is_recorded_with_its_operation_and_target(tmp_path):
    async def scenario(node):
        anna = await add_user(node, "anna", "admin")
        await node.client.put(KEY, content=b"of the node")
        node.client.headers.update(anna | {"Grampus-Author": "boss"})
        await node.apply(shell("w", "a"))
        run, _ = await node.start("w"), await node.start("w")
        await node.client.post(f"/api/v1/runs/{run[:8]}/cancel")
        assert (await node.client.put(KEY, content=b"x" * VALUE_LIMIT)).is_success
        await node.client.put("/api/v1/secrets/key?workflows=*", json={"value": "a long password"})
        assert [row[2:] for row in await audit(node, who="anna", tokens=(token_id(anna),))] == [
            ("w", 1), ("w", 2), (run, 1), ("keys", 1), ("key", 1), ("secrets.key", 1),
        ]  # fmt: skip
        assert await audit(node, target=run) == [("anna", "cancelRun", run, 1)]
        assert await audit(node, who="user") == []
        await node.client.delete(KEY)
        await node.client.put("/api/v1/kv/app/a", content=b"x")
        await node.client.delete("/api/v1/kv?prefix=app/")
        assert [row[1:3] for row in await audit(node, who="anna") if "delete" in row[1]] == [
            ("deleteKey", KEY.removeprefix("/api/v1/kv/")), ("deleteKeys", "app/*"),
        ]  # fmt: skip

    play(tmp_path, scenario)


@pytest.mark.parametrize("is_key", [False, True])
def test_a_write_follows_a_change_between_its_check_and_apply(tmp_path, is_key):
    async def scenario(node):
        async def write(headers):
            if is_key:
                return (await node.client.put(KEY, content=b"1", headers=headers)).status_code
            body = {"workflow": "w"}
            return (await node.client.post("/api/v1/runs", json=body, headers=headers)).status_code

        await node.apply(shell("w", "a"))
        anna, bert = await add_user(node, "anna", "admin"), await add_user(node, "bert", "admin")
        before_next(node, "propose", GrantRole(1, "anna", Grant(Role.VIEWER, "x")))
        assert await write(anna) < 300
        before_next(node, "propose", RevokeRole(1, "anna", Role.ADMIN, None))
        assert await write(anna) == 403
        before_next(node, "propose", RevokeApiToken(1, token_id(bert)))
        assert await write(bert) == 401
        assert [row[::3] for row in await audit(node)] == [("user", 1), ("anna", 1)]

    play(tmp_path, scenario)


def test_a_read_is_checked_again_after_its_barrier(tmp_path):
    async def scenario(node):
        await node.apply(shell("secret_name", "a"))
        anna = await add_user(node, "anna", "admin")
        before_next(node, "read_barrier", RevokeApiToken(1, token_id(anna)))
        answer = await node.client.get(WORKFLOWS, headers=anna)
        assert answer.status_code == 401
        assert "secret_name" not in answer.text

    play(tmp_path, scenario)


def test_a_stream_ends_with_its_token(tmp_path):
    async def scenario(node, client):
        await node.apply(shell("w", "a"))
        run, anna = await node.start("w"), await add_user(node, "anna", "admin")
        async with client.stream("GET", f"/api/v1/runs/{run}/events", headers=anna) as stream:
            text = ""
            async for piece in stream.aiter_text():
                if "task.ready" in piece:
                    await apply(node, RevokeApiToken(1, token_id(anna)))
                    await client.post(f"/api/v1/runs/{run}/pause")
                text += piece
        assert "task.ready" in text
        assert "run.paused" not in text

    play_live(tmp_path, scenario)


def test_a_server_without_a_leader_accepts_users_for_ten_minutes(tmp_path):
    async def scenario(node):
        async def status(unheard, headers):
            object.__setattr__(node.app.state.shared.backend, "unheard", lambda: unheard)
            return (await node.client.get(f"{WORKFLOWS}?stale=true", headers=headers)).status_code

        anna = await add_user(node, "anna", "admin")
        narrow, revoked = (
            await add_user(node, "ben", "viewer a*"),
            await add_user(node, "cy", "admin"),
        )
        await node.client.delete(f"/api/v1/tokens/{token_id(revoked)}")
        node.status.cut_off = True
        assert await status(590_000, anna) == 200
        assert await status(610_000, anna) == 503
        assert await status(610_000, {}) == 200

        metrics = (await node.client.get("/metrics", headers=anna)).text
        assert "grampus_has_leader" in metrics
        assert "grampus_runs" not in metrics
        assert "grampus_condition" not in metrics
        assert (await node.client.get("/metrics", headers=revoked)).status_code == 401
        assert (await node.client.get("/metrics", headers=narrow)).status_code == 403
        assert "grampus_runs" in (await node.client.get("/metrics")).text
        await status(590_000, anna)
        assert "grampus_runs" in (await node.client.get("/metrics", headers=anna)).text

    play(tmp_path, scenario)


def test_a_login_with_the_node_token_does_not_outlive_a_renewal_that_overtakes_it(tmp_path):
    async def scenario(node):
        await add_user(node, "anna", "viewer")
        before_next(node, "propose", RenewNodeToken(1, 1))
        answer = await node.client.post("/api/v1/login", json={"token": TOKEN})
        assert answer.status_code == 401
        assert "renewed" in answer.text

    play(tmp_path, scenario)


def test_a_wrong_clock_ends_no_token_for_good_and_revives_no_revoked_one(tmp_path, monkeypatch):
    async def scenario(node):
        async def status(headers):
            return (await node.client.put(KEY, content=b"1", headers=headers)).status_code

        now = SystemClock().now()
        anna = await add_user(node, "anna", "admin")
        early, late = [await add_token(node, "anna") for _ in range(2)]
        for shift, revoked in ((1000 * DAY_MS, early), (-DAY_MS, late)):
            monkeypatch.setattr(SystemClock, "now", lambda self, shift=shift: now + shift)
            assert await status(anna) == (401 if shift > 0 else 200)
            answer = await node.client.delete(f"/api/v1/tokens/{token_id(revoked)}")
            assert answer.status_code == 200
        assert [await status(each) for each in (anna, early, late)] == [200, 401, 401]
        monkeypatch.undo()
        assert [await status(each) for each in (anna, early, late)] == [200, 401, 401]

    play(tmp_path, scenario)
