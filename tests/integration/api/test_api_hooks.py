"""Webhooks over HTTP, with the requests that services send, and the runs that they start."""

from __future__ import annotations

import base64
import hashlib
import hmac
import json
from pathlib import Path
from typing import Any

import pytest

from grampus.api.http import request_guard
from grampus.api.routes.workflows import deliveries
from grampus.clock import SystemClock
from grampus.domain.schedules.event_schedule import MAX_EVENT_BYTES
from grampus.ledger.restores.commands import MarkRestored
from grampus.ledger.runs.queries.queries import RunQueries
from grampus.ledger.topics import publishing
from tests.integration.api_node import Node, problem_of, shell
from tests.integration.api_senders import HOOKS, play_staffed, post, start_runs

#: The beginning of what GitHub sends for a push, with its headers.
PUSH = json.dumps(
    {
        "ref": "refs/heads/main", "before": "6113728f27ae82c7b1a177c8d03f9e96e0adf246",
        "after": "0000000000000000000000000000000000000000",
        "repository": {"id": 186853002, "full_name": "Codertocat/Hello-World", "private": False},
        "pusher": {"name": "Codertocat", "email": "21031067+Codertocat@users.noreply.github.com"},
        "created": False, "deleted": True, "forced": False, "commits": [], "head_commit": None,
    },
    separators=(",", ":"),
).encode()  # fmt: skip
GITHUB = {
    "User-Agent": "GitHub-Hookshot/044aadd",
    "Content-Type": "application/json",
    "X-GitHub-Delivery": "72d3162e-cc78-11e3-81ab-4c9367dc0958",
    "X-GitHub-Event": "push",
    "X-GitHub-Hook-ID": "292430182",
}


N = {"name": "n", "type": "int", "required": True}


def follows(topic: str, **more: Any) -> dict[str, Any]:
    return {"event": topic, "overlap": "allow", **more}


def test_github_starts_a_workflow(tmp_path: Path) -> None:
    async def scenario(node: Node) -> None:
        where = "{{ event.ref == 'refs/heads/main' }}"
        params = {"commit": "{{ event.before }}", "repo": "{{ event.repository.full_name }}"}
        schedule = follows("hook/build", where=where, params=params)
        declared = [{"name": name, "required": True} for name in params]
        await node.apply(shell("build", schedule=schedule, params=declared))
        made = (await node.client.put(f"{HOOKS}/build", json={"scheme": "github"})).json()
        assert (made["is_new"], made["token"], made["workflows"]) == (True, None, ["build"])

        def signed(body: bytes) -> dict[str, str]:
            digest = hmac.new(made["value"].encode(), body, hashlib.sha256).hexdigest()
            return {**GITHUB, "X-Hub-Signature-256": f"sha256={digest}"}

        ping = await post(node, "build", b"{}", {**signed(b"{}"), "X-GitHub-Event": "ping"})
        assert (ping.status_code, ping.json()["event"]) == (202, None)
        answer = await post(node, "build", PUSH, signed(PUSH))
        assert answer.status_code == 202, answer.text
        event = answer.json()["event"]
        again = await post(node, "build", PUSH, signed(PUSH))
        assert again.json() == {"event": event, "created": False}, "GitHub delivers it once more"
        problem_of(await post(node, "build", PUSH + b" ", signed(PUSH)), 401, "unauthorized")
        (tick,) = await start_runs(node, "build", 1)
        assert (tick["event"], tick["topic"], tick["outcome"]) == (event, "hook/build", "run")
        run = (await node.client.get(f"/api/v1/runs/{tick['run']}")).json()
        assert run["params"] == {
            "commit": "6113728f27ae82c7b1a177c8d03f9e96e0adf246", "repo": "Codertocat/Hello-World",
        }  # fmt: skip
        story = (await node.client.get(f"/api/v1/runs/{tick['run']}/story")).json()["items"]
        assert story[0]["text"].startswith(f"submitted by event {event} of hook/build")
        why = (await node.client.get(f"/api/v1/runs/{tick['run']}/explain")).json()["reasons"]
        assert f"event {event} of hook/build started the run" in [each["text"] for each in why]
        assert (await node.client.delete(f"{HOOKS}/build")).status_code == 204
        secrets = (await node.client.get("/api/v1/secrets")).json()["items"]
        assert secrets == [], "that of the hook is gone with it"

    play_staffed(tmp_path, scenario)


def test_standard_webhooks_sign_with_a_stored_secret(tmp_path: Path) -> None:
    async def scenario(node: Node) -> None:
        key = bytes(range(24))
        value = "whsec_" + base64.b64encode(key).decode()
        await node.client.put("/api/v1/secrets/pay", json={"value": value})
        made = await node.client.put(f"{HOOKS}/paid", json={"scheme": "standard", "secret": "pay"})
        assert (made.json()["secret"], made.json()["value"]) == ("pay", None)
        time, body = str(SystemClock().now() // 1000), b'{"type": "invoice.paid"}'

        def signed(id: str) -> dict[str, str]:
            digest = hmac.new(key, f"{id}.{time}.".encode() + body, hashlib.sha256).digest()
            return {
                "webhook-id": id, "webhook-timestamp": time,
                "webhook-signature": "v1," + base64.b64encode(digest).decode(),
            }  # fmt: skip

        first = (await post(node, "paid", body, signed("msg_1"))).json()
        assert first["created"]
        assert not (await post(node, "paid", body, signed("msg_1"))).json()["created"]
        assert (await post(node, "paid", body, signed("msg_2"))).json()["created"]
        changed = {**signed("msg_1"), "webhook-id": "msg_3"}
        problem_of(await post(node, "paid", body, changed), 401, "unauthorized")
        await node.client.delete("/api/v1/secrets/pay")
        document = problem_of(await post(node, "paid", body, signed("msg_4")), 503, "not-ready")
        assert "grampus secret put pay" in document["detail"]

    play_staffed(tmp_path, scenario)


@pytest.mark.parametrize("asked", [{"scheme": "standard", "secret": "pay"}, {"scheme": "token"}])
def test_a_hook_that_is_checked_otherwise_leaves_no_secret_behind(
    tmp_path: Path, asked: dict[str, str]
) -> None:
    async def scenario(node: Node) -> None:
        await node.client.put("/api/v1/secrets/pay", json={"value": "correct horse"})
        for request in ({"scheme": "standard"}, {"scheme": "github"}, asked):
            assert (await node.client.put(f"{HOOKS}/paid", json=request)).status_code == 200
            items = (await node.client.get("/api/v1/secrets")).json()["items"]
            names = ["pay"] if request is asked else ["hook_paid", "pay"]
            assert [each["name"] for each in items] == names

    play_staffed(tmp_path, scenario)


def test_a_token_opens_one_hook_and_nothing_else(tmp_path: Path) -> None:
    async def scenario(node: Node) -> None:
        token = (await node.client.put(f"{HOOKS}/orders", json={})).json()["token"]
        await node.client.put(f"{HOOKS}/returns", json={})
        bearer = {"Authorization": f"Bearer {token}"}
        assert (await post(node, "orders", b"", bearer)).status_code == 202
        refused = [await post(node, name, b"", bearer) for name in ("returns", "nothing")]
        texts = {problem_of(answer, 401, "unauthorized")["detail"] for answer in refused}
        assert len(texts) == 1, "a stranger does not learn which hooks there are"
        for method, path in (("GET", HOOKS), ("PUT", f"{HOOKS}/orders"), ("GET", "/api/v1/runs")):
            answer = await node.client.request(method, path, headers=bearer)
            problem_of(answer, 401, "unauthorized")
        renewed = (await node.client.put(f"{HOOKS}/orders", json={})).json()
        assert not renewed["is_new"]
        problem_of(await post(node, "orders", b"", bearer), 401, "unauthorized")
        assert (await node.client.delete(f"{HOOKS}/orders")).status_code == 204
        problem_of(await node.client.delete(f"{HOOKS}/orders"), 404, "not-found")

    play_staffed(tmp_path, scenario)


def test_a_restored_hook_takes_no_events_until_it_is_released(tmp_path: Path) -> None:
    async def scenario(node: Node) -> None:
        token = (await node.client.put(f"{HOOKS}/orders", json={})).json()["token"]
        bearer, held = {"Authorization": f"Bearer {token}"}, "/api/v1/cluster/held"
        await node.app.state.shared.backend.propose(MarkRestored(1, True))
        refusal = problem_of(await post(node, "orders", b"", bearer), 503, "not-ready")
        assert refusal["detail"].endswith("grampus cluster held release hook/orders")
        problem_of(await post(node, "orders", b"", {}), 401, "unauthorized")
        answer = await node.client.post(f"{held}/cancel", json={"ids": ["hook/orders"]})
        assert problem_of(answer, 409, "conflict")["detail"].endswith("webhook delete orders")
        await node.client.post(f"{held}/release", json={"all": True})
        assert (await post(node, "orders", b"", bearer)).status_code == 202

    play_staffed(tmp_path, scenario)


def test_events_start_runs_in_order_or_say_why_not(tmp_path: Path) -> None:
    async def scenario(node: Node) -> None:
        schedule = follows("orders", where="{{ event.n > 1 }}", params={"n": "{{ event.n }}"})
        await node.apply(shell("ship", schedule=schedule, params=[N]))
        bodies = [b'{"n": 1}', b'{"n": 0}', b'{"n": 7}', b'{"n": "x"}', b'{"n": 9}', b"n=3"]
        for body in bodies:
            kind = "application/x-www-form-urlencoded"
            answer = await node.client.post(
                "/api/v1/topics/orders", content=body, headers={"Content-Type": kind}
            )
            assert answer.status_code == 202, answer.text
        ticks = await start_runs(node, "ship", len(bodies))
        outcomes = [(each["outcome"], each["count"]) for each in ticks]
        assert outcomes == [("skipped", 2), ("run", 1), ("failed", 1), ("run", 1), ("failed", 1)]
        assert "`where` is false" in ticks[0]["reason"]
        assert not ticks[0]["by_overlap"]
        assert "is compared with a number" in ticks[2]["reason"], "a form has texts"
        runs = [(await node.reads.query(RunQueries.run, each["run"])) for each in ticks[1::2]]
        assert [run.params for run in runs if run] == [{"n": 7}, {"n": 9}]

    play_staffed(tmp_path, scenario)


def test_an_expression_that_takes_too_long_stops_nothing(tmp_path: Path) -> None:
    async def scenario(node: Node) -> None:
        # Each part compares 10,000 numbers with up to 10,000 others.
        part = "(range(10000) | select('in', range(10000) | list) | list | length)"
        where = "{{ " + " + ".join([part] * 40) + " > 0 }}"
        await node.apply(shell("slow", schedule=follows("all", where=where)))
        await node.apply(shell("quick", schedule=follows("all")))
        await node.client.post("/api/v1/topics/all", json=1)
        (tick,) = await start_runs(node, "slow", 1)
        assert (tick["outcome"], "2 s of CPU time" in tick["reason"]) == ("failed", True)
        (tick,) = await start_runs(node, "quick", 1)
        assert tick["outcome"] == "run"

    play_staffed(tmp_path, scenario)


def test_wrong_events_are_refused(tmp_path: Path) -> None:
    async def scenario(node: Node) -> None:
        topic = "/api/v1/topics/a"
        problem_of(await node.client.post(topic, content=b"{"), 400, "malformed")
        problem_of(await node.client.post(topic, content=b"[" * 60000), 400, "malformed")
        problem_of(
            await node.client.post(topic, content=b"1" * (MAX_EVENT_BYTES + 1)), 413, "too-large"
        )
        problem_of(await node.client.post("/api/v1/topics/a//b", json=1), 422, "invalid-input")
        problem_of(await node.client.put(f"{HOOKS}/a-b", json={}), 422, "invalid-input")
        answer = await node.client.put(f"{HOOKS}/a", json={"scheme": "github", "secret": "none"})
        assert "grampus secret put none" in answer.json()["detail"]

    play_staffed(tmp_path, scenario)


def test_too_many_events_are_told_to_come_later(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    async def scenario(node: Node) -> None:
        await node.apply(shell("ship", schedule=follows("hook/orders")))
        token = (await node.client.put(f"{HOOKS}/orders", json={})).json()["token"]
        bearer = {"Authorization": f"Bearer {token}"}
        monkeypatch.setattr(publishing, "MAX_WAITING_BYTES", 1500)
        assert (await post(node, "orders", b"{}", bearer)).status_code == 202
        full = await post(node, "orders", b"{}", bearer)
        assert "wait for their runs" in problem_of(full, 429, "overloaded")["detail"]
        assert full.headers["Retry-After"] == "30"
        monkeypatch.setattr(request_guard, "MAX_HOOK_REQUESTS", 0)
        busy = await post(node, "orders", b"{}", bearer)
        assert "are being received" in problem_of(busy, 429, "overloaded")["detail"]
        assert (await node.client.get(HOOKS)).status_code == 200, "others go on"

    play_staffed(tmp_path, scenario)


@pytest.mark.parametrize("scheme", ["token", "github"])
@pytest.mark.parametrize("knows_old_hook", [False, True])
def test_a_server_that_is_behind_catches_up_before_it_refuses(
    tmp_path, monkeypatch, scheme, knows_old_hook
):
    async def scenario(node):
        read, barrier = deliveries.read_hook, node.status._log.read_barrier
        if knows_old_hook:
            other = "github" if scheme == "token" else "token"
            await node.client.put(f"{HOOKS}/orders", json={"scheme": other})
        old = await node.reads.query(read, "orders")
        made = (await node.client.put(f"{HOOKS}/orders", json={"scheme": scheme})).json()
        if knows_old_hook and scheme == "token":
            await node.client.put("/api/v1/secrets/hook_orders", json={"value": "the old secret"})

        async def catch_up():
            monkeypatch.setattr(deliveries, "read_hook", read)
            await barrier()

        monkeypatch.setattr(deliveries, "read_hook", lambda *_: old)
        monkeypatch.setattr(node.status._log, "read_barrier", catch_up)
        digest = hmac.new((made["value"] or "").encode(), b"{}", hashlib.sha256).hexdigest()
        headers = {**GITHUB, "X-Hub-Signature-256": f"sha256={digest}"}
        headers["Authorization"] = f"Bearer {made['token']}"
        assert (await post(node, "orders", b"{}", headers)).status_code == 202

    play_staffed(tmp_path, scenario)
