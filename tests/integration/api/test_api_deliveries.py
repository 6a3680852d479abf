"""What real senders do at a hook: signatures, tokens in URLs, large events, refused requests."""

from __future__ import annotations

import asyncio
import gzip
import hmac
import json
import random
from contextlib import asynccontextmanager

from grampus.api import refused_deliveries
from grampus.api.event_bodies import FORM
from grampus.api.routes.workflows import deliveries
from grampus.clock import SystemClock
from grampus.domain.schedules.event_schedule import MAX_EVENT_BYTES
from grampus.ledger.runs.queries.queries import RunQueries
from tests.integration.api_node import problem_of, shell
from tests.integration.api_senders import HOOKS, play_staffed, post, start_runs

SECRET = "whsec_made-up-secret"


async def follow(node, hook, value="{{ event }}", scheme="token", **schedule):
    """Creates a hook and a workflow with its name, whose param `x` is `value`. Returns the hook."""
    schedule |= {"event": f"hook/{hook}", "overlap": "allow", "params": {"x": value}}
    await node.apply(shell(hook, schedule=schedule, params=[{"name": "x", "type": "json"}]))
    return (await node.client.put(f"{HOOKS}/{hook}", json={"scheme": scheme})).json()


async def params_of(node, name, count):
    ticks = await start_runs(node, name, count)
    runs = [await node.reads.query(RunQueries.run, each["run"]) for each in ticks if each["run"]]
    return [run.params["x"] for run in runs]


def signed(scheme, body, age=0):
    time = SystemClock().now() // 1000 - age
    prefix = f"{time}." if scheme == "stripe" else f"v0:{time}:"
    digest = hmac.new(SECRET.encode(), prefix.encode() + body, "sha256").hexdigest()
    if scheme == "stripe":
        return {"Stripe-Signature": f"t={time},v1={digest}"}
    return {"X-Slack-Request-Timestamp": str(time), "X-Slack-Signature": f"v0={digest}"}


def test_stripe_starts_one_run_for_each_event(tmp_path):
    async def scenario(node):
        made = await follow(node, "pay", "{{ event.id }}", "stripe")
        assert (made["secret"], made["value"]) == ("hook_pay", None)
        body = b'{"id": "evt_1", "pending_webhooks": 2}'
        early = await post(node, "pay", body, signed("stripe", body))
        assert "secret put hook_pay" in problem_of(early, 503, "not-ready")["detail"]
        await node.client.put("/api/v1/secrets/hook_pay?workflows=pay", json={"value": SECRET})
        await node.client.put(f"{HOOKS}/pay", json={"scheme": "stripe"})
        assert (await post(node, "pay", body, signed("stripe", body, 9))).json()["created"]
        again = body.replace(b"2", b"1")
        assert not (await post(node, "pay", again, signed("stripe", again))).json()["created"]
        problem_of(await post(node, "pay", body, signed("stripe", body, 400)), 401, "unauthorized")
        assert await params_of(node, "pay", 1) == ["evt_1"]

    play_staffed(tmp_path, scenario)


def test_slack_gets_the_answers_that_it_needs(tmp_path):
    async def scenario(node):
        await follow(node, "bot", "{{ event.text }}", "slack")
        await node.client.put("/api/v1/secrets/hook_bot", json={"value": SECRET})
        challenge = b'{"type": "url_verification", "challenge": "abc"}'
        answer = await post(node, "bot", challenge, signed("slack", challenge))
        assert (answer.status_code, answer.json()) == (200, {"challenge": "abc"})
        problem_of(await post(node, "bot", challenge, {}), 401, "unauthorized")
        event, command = b'{"event_id": "Ev1", "text": "hi"}', b"text=load+it&trigger_id=1.2"
        for body in (b"ssl_check=1", event, event, command, command):
            answer = await post(node, "bot", body, {**signed("slack", body), "Content-Type": FORM})
            assert (answer.status_code, answer.content) == (200, b"")
        assert await params_of(node, "bot", 2) == ["hi", "load it"]
        assert (await node.client.get(HOOKS)).json()["items"][0]["events"] == 2

    play_staffed(tmp_path, scenario)


def test_headers_and_query_reach_the_run_and_the_token_no_file(tmp_path):
    async def scenario(node):
        where = "{{ headers['X-GitHub-Event'] == 'push' }}"
        token = (await follow(node, "git", "{{ [event, query] }}", where=where))["token"]
        url = f"git?source=shop&token={token}"
        for kind in ("issues", "push"):
            headers = {"X-GitHub-Event": kind, "X-Original-Uri": url, "Content-Type": FORM}
            assert (await post(node, url, b"t=a&t=b", headers)).status_code == 202
        assert token not in (await post(node, url, b"{", {})).text
        assert await params_of(node, "git", 2) == [[{"t": ["a", "b"]}, {"source": "shop"}]]
        stored = b"".join(file.read_bytes() for file in tmp_path.rglob("*") if file.is_file())
        assert (b'"source":"shop"' in stored, token.encode() in stored) == (True, False)
        waiting = "SELECT value FROM meta WHERE key = 'topic_bytes'"
        assert await node.reads.query(lambda queries: queries.database.value(waiting)) == 0

    play_staffed(tmp_path, scenario)


def test_a_large_push_starts_a_run(tmp_path, monkeypatch):
    async def scenario(node):
        token = (await follow(node, "git", "{{ event.added | length }}"))["token"]
        url = f"git?token={token}"
        for count in (2_500, 80_000):
            push = {"added": [f"reports/monthly/sales_{n}.sql" for n in range(count)]}
            assert (await post(node, url, json.dumps(push).encode(), {})).status_code == 202
        assert await params_of(node, "git", 2) == [2_500, 80_000]
        noise = json.dumps(random.Random(1).randbytes(1 << 20).hex()).encode()
        assert (
            "compressed" in problem_of(await post(node, url, noise, {}), 413, "too-large")["detail"]
        )
        monkeypatch.setattr(deliveries, "MAX_RECEIVING_BYTES", 1000)
        problem_of(await post(node, url, noise, {}), 429, "overloaded")
        assert (await post(node, url, b" " * 2000, {})).status_code == 202

    play_staffed(tmp_path, scenario)


@asynccontextmanager
async def recording(node):
    shared = node.app.state.shared
    async with asyncio.TaskGroup() as tasks, asyncio.timeout(30):
        running = tasks.create_task(shared.refusals.run(shared.backend))
        yield
        running.cancel()


async def refused(node, count):
    """Returns the only hook, after it has recorded this number of refusals."""
    while True:
        (hook,) = (await node.client.get(HOOKS)).json()["items"]
        if hook["refused"] >= count:
            return hook
        await asyncio.sleep(0.01)


def test_each_refused_request_leaves_a_trace(tmp_path):
    async def scenario(node):
        url = f"git?token={(await follow(node, 'git'))['token']}"
        requests = [
            ("git", b"", {}, "has no token"),
            (url, b"{", {}, "not valid JSON"),
            (url, b" " * (MAX_EVENT_BYTES + 1), {}, "at most"),
            (url, b"", {"Host": "proxy.example.org"}, "only requests to localhost"),
            ("git", b"", {}, "has no token"),
        ]
        async with recording(node):
            await post(node, "other", b"", {"Host": "proxy.example.org"})
            for count, (path, body, headers, reason) in enumerate(requests, 1):
                await post(node, path, body, headers)
                assert reason in (await refused(node, count))["refusal"]
        ticks = (await node.client.get("/api/v1/schedules/git/ticks")).json()["items"]
        assert [(each["outcome"], each["count"]) for each in ticks] == [
            ("refused", count) for count in (2, 1, 1, 1)
        ]
        await post(node, url, b"7", {})
        assert await params_of(node, "git", 6) == [7]

    play_staffed(tmp_path, scenario)


def test_strangers_cannot_fill_the_log(tmp_path, monkeypatch):
    async def scenario(node):
        await follow(node, "git")
        status = node.app.state.shared.backend.status
        before = status.applied_index()
        monkeypatch.setattr(refused_deliveries, "BURST", 2)
        async with recording(node):
            for count in (1, 2):
                await post(node, "git?token=guess", b"", {})
                await refused(node, count)
            for _ in range(48):
                await post(node, "git?token=guess", b"", {})
            assert status.applied_index() == before + 2
        async with recording(node):
            assert (await refused(node, 50))["refused"] == 50
        assert status.applied_index() == before + 3

    play_staffed(tmp_path, scenario)


def test_a_sender_may_compress_and_is_told_to_post(tmp_path):
    async def scenario(node):
        token = {"Authorization": f"Bearer {(await follow(node, 'logs'))['token']}"}
        await post(node, "logs", gzip.compress(b'{"n": 1}'), {**token, "Content-Encoding": "gzip"})
        assert await params_of(node, "logs", 1) == [{"n": 1}]
        answer = await node.client.get(f"{HOOKS}/logs", headers=token)
        assert "only by POST" in problem_of(answer, 401, "unauthorized")["detail"]

    play_staffed(tmp_path, scenario)
