"""Tests logins in the ledger: invitations, passwords, codes and logging out."""

from __future__ import annotations

import asyncio
import hashlib
import os
import threading

import pytest

from grampus.api.logins import password_checks
from grampus.auth import passwords
from grampus.auth.login import OUTAGE_LOGIN_LIFE_MS, make_code
from grampus.clock import SystemClock
from grampus.consensus.single_node.replica import SingleNodeReplica
from grampus.domain.access.people import DAY_MS
from grampus.errors import NoQuorum
from tests.integration.api_node import TOKEN, Node, play, problem_of
from tests.integration.browsers import CHEAP, PASSWORD, Browser, invite, second_server
from tests.integration.people import add_user

NEW = "another long password"


@pytest.fixture(autouse=True)
def cheap(monkeypatch):
    monkeypatch.setattr(passwords, "COSTS", CHEAP)


@pytest.fixture
def later(monkeypatch):
    """Returns a function that sets the clock of all servers ahead."""
    now = SystemClock.now
    return lambda ms: monkeypatch.setattr(SystemClock, "now", lambda self: now(self) + ms)


async def anna(node: Node) -> Browser:
    await add_user(node, "anna", "viewer")
    browser = Browser(node.app)
    answer = await browser.log_in(invitation=await invite(node, "anna"), password=PASSWORD)
    assert answer.status_code == 200, answer.text
    return browser


def refusal(answer) -> str:
    return problem_of(answer, 401, "unauthorized")["detail"]


def test_an_invitation_sets_a_password_once_also_at_two_servers(tmp_path, later):
    async def scenario(node: Node) -> None:
        one, two = Browser(node.app), Browser(second_server(node))
        assert (await one.get("/login")).json() == {"users": False, "sso": False, "url": None}
        await add_user(node, "anna", "viewer")
        replaced, link = await invite(node, "anna"), await invite(node, "anna")
        assert "withdrawn" in refusal(await one.log_in(invitation=replaced, password=PASSWORD))
        assert "incomplete" in refusal(await one.log_in(invitation=link[:-1], password=PASSWORD))
        assert "incomplete" in refusal(await one.log_in(code=link))
        problem_of(await one.log_in(invitation=link, password="short"), 422, "invalid-input")
        shown = await one.post("/login/invitation", json={"invitation": link})
        assert shown.json()["user"] == "anna"

        both = await asyncio.gather(
            one.log_in(invitation=link, password=PASSWORD),
            two.log_in(invitation=link, password=NEW),
        )
        assert sorted(each.status_code for each in both) == [200, 401]
        for answer, password in zip(both, (PASSWORD, NEW), strict=True):
            again = await Browser(node.app).log_in(user=" Anna", password=password)
            assert again.status_code == answer.status_code
        stored = b"".join(file.read_bytes() for file in tmp_path.rglob("*") if file.is_file())
        assert not any(text.encode() in stored for text in (PASSWORD, NEW, link, "scrypt$"))

        link = await invite(node, "anna")
        later(DAY_MS + 1)
        assert "expired" in refusal(await one.log_in(invitation=link, password=PASSWORD))

    play(tmp_path, scenario)


def test_a_login_needs_both_halves_and_ends_on_every_server(tmp_path):
    async def scenario(node: Node) -> None:
        first, second = await anna(node), Browser(node.app)
        await second.log_in(user="anna", password=PASSWORD)
        elsewhere = Browser(second_server(node))
        elsewhere.cookies = first.cookies
        assert await elsewhere.name() is None
        elsewhere.headers["Grampus-Login"] = second.headers["Grampus-Login"]
        assert await elsewhere.name() is None
        elsewhere.headers["Grampus-Login"] = first.headers["Grampus-Login"]
        assert await elsewhere.name() == "anna"
        for half in (first.headers["Grampus-Login"], *first.cookies.values()):
            refusal(await Browser(node.app).get("/me", headers={"Authorization": f"Bearer {half}"}))
        # A form of another site can send neither JSON nor a header.
        form = await first.post("/login", data={"user": "anna", "password": PASSWORD})
        problem_of(form, 415, "unsupported-media-type")

        assert (await first.post("/logout")).status_code == 204
        assert (await elsewhere.name(), await second.name()) == (None, "anna")
        await node.client.post("/api/v1/users/anna/disable")
        assert await second.name() is None
        assert "disabled" in refusal(await second.log_in(user="anna", password=PASSWORD))

    play(tmp_path, scenario)


def test_a_new_password_ends_the_other_logins(tmp_path):
    async def scenario(node: Node) -> None:
        browser, terminal = await anna(node), Browser(node.app)
        answer = await terminal.log_in(user="anna", password=PASSWORD, cli=True)
        assert "set-cookie" not in answer.headers
        made = await browser.post("/tokens", json={"name": "ci"})
        token = {"Authorization": f"Bearer {made.json()['token']}"}
        body = {"old": PASSWORD, "password": NEW}
        program = Browser(node.app)
        problem_of(await program.put("/me/password", json=body, headers=token), 403, "forbidden")
        problem_of(await program.post("/login/codes", json={}, headers=token), 403, "forbidden")
        assert "programs" in refusal(await program.log_in(token=made.json()["token"]))
        wrong = await browser.put("/me/password", json={**body, "old": NEW})
        assert NEW not in str(problem_of(wrong, 422, "invalid-input"))

        assert (await browser.put("/me/password", json=body)).status_code == 204
        assert (await browser.name(), await terminal.name()) == ("anna", None)
        assert (await program.get("/me", headers=token)).status_code == 200
        refusal(await program.log_in(user="anna", password=PASSWORD))
        assert (await program.log_in(user="anna", password=NEW)).status_code == 200
        rows = (await node.client.get("/api/v1/audit?user=anna")).json()["items"]
        assert {"login", "acceptInvitation", "changePassword"} <= {r["operation"] for r in rows}

    play(tmp_path, scenario)


def test_a_code_gives_one_login_that_does_not_outlast_its_maker(tmp_path, later):
    async def scenario(node: Node) -> None:
        browser, one, two = await anna(node), Browser(node.app), Browser(second_server(node))

        async def code(**body) -> str:
            return (await browser.post("/login/codes", json=body)).json()["code"]

        later(DAY_MS)
        text = await code()
        both = await asyncio.gather(one.log_in(code=text), two.log_in(code=text))
        assert sorted(each.status_code for each in both) == [200, 401]

        text = await code(challenge=hashlib.sha256(b"mine").hexdigest())
        terminal = Browser(node.app)
        assert "another command" in refusal(await terminal.log_in(code=text))
        refusal(await terminal.log_in(code=text, verifier="yours", cli=True))
        refusal(await terminal.log_in(code=await code(), verifier="", cli=True))
        answer = await terminal.log_in(code=text, verifier="mine", cli=True)
        assert await terminal.name() == "anna"
        assert answer.json()["expires"] == (await browser.get("/me")).json()["expires"]

        late, orphan = await code(), await code(expires_in=600)
        later(DAY_MS + 61_000)
        assert "expired" in refusal(await one.log_in(code=late))
        await browser.post("/logout")
        assert "has ended" in refusal(await one.log_in(code=orphan))

    play(tmp_path, scenario)


def test_the_token_of_the_node_logs_in_with_users_and_in_an_outage(tmp_path, monkeypatch, later):
    async def scenario(node: Node) -> None:
        before, one, two = Browser(node.app), Browser(node.app), Browser(second_server(node))
        await before.log_in(token=TOKEN)
        await add_user(node, "anna", "viewer")
        assert await before.name() is None
        code = make_code(TOKEN, SystemClock().now(), os.urandom(12))
        assert (await one.log_in(code=code)).json()["user"] == await one.name() == "user"
        assert "already been used" in refusal(await two.log_in(code=code))

        async def refuse(*_):
            raise NoQuorum("there is no leader")

        monkeypatch.setattr(SingleNodeReplica, "propose", refuse)
        await two.log_in(token=TOKEN)
        assert await two.name() == "user"
        later(OUTAGE_LOGIN_LIFE_MS)
        assert await two.name() is None

    play(tmp_path, scenario)


def test_wrong_passwords_pause_only_their_sender_and_tell_no_names(tmp_path, monkeypatch):
    monkeypatch.setattr("grampus.auth.throttle.FIRST_PAUSE_MS", 60_000)

    async def scenario(node: Node) -> None:
        await anna(node)
        far = Browser(node.app, "192.0.2.1")
        said = {refusal(await far.log_in(user=n, password=NEW)) for n in ["anna", "nobody"] * 5}
        assert said == {"the user name or the password is wrong"}
        for name in ("anna", "nobody"):
            answer = await far.log_in(user=name, password=PASSWORD)
            assert "try again in" in problem_of(answer, 429, "overloaded")["detail"]
            assert int(answer.headers["Retry-After"]) > 1
        assert (await Browser(node.app).log_in(user="anna", password=PASSWORD)).status_code == 200

    play(tmp_path, scenario)


def test_a_flood_of_passwords_waits_on_two_threads_of_low_priority(tmp_path, monkeypatch):
    go, threads = threading.Event(), {}

    def slow(password, hashed):
        own = threading.get_native_id()
        threads[own] = os.getpriority(os.PRIO_PROCESS, own)
        return go.wait(30) and passwords.is_password(password, hashed)

    async def scenario(node: Node) -> None:
        browser, far = await anna(node), Browser(node.app, "192.0.2.1")
        monkeypatch.setattr(password_checks, "is_password", slow)
        flood = [asyncio.create_task(far.log_in(user=f"u{n}", password=NEW)) for n in range(100)]
        refused = 100 - password_checks.MAX_WAITING_PER_NETWORK
        while sum(each.done() for each in flood) < refused or len(threads) < 2:  # noqa: ASYNC110
            await asyncio.sleep(0.01)
        assert (await node.client.put("/api/v1/kv/a", content=b"1")).is_success
        assert await browser.name() == "anna"
        own = asyncio.create_task(browser.log_in(user="anna", password=PASSWORD))
        go.set()
        assert (await own).status_code == 200
        assert [each.status_code for each in await asyncio.gather(*flood)].count(429) == refused

    play(tmp_path, scenario)
    assert list(threads.values()) == [min(os.getpriority(os.PRIO_PROCESS, 0) + 10, 19)] * 2


def test_passwords_are_in_the_backup_key_and_a_lost_key_blocks_no_new_ones(tmp_path, monkeypatch):
    async def scenario(node: Node) -> None:
        browser = await anna(node)
        assert len((await node.client.get("/api/v1/cluster/backup-key")).json()["keys"]) == 1
        keys = node.app.state.shared.backend.vault.keys
        (lost,), find = keys.ids(), keys._find
        monkeypatch.setattr(keys, "_find", lambda id: None if id == lost else find(id))
        answer = await browser.log_in(user="anna", password=PASSWORD)
        assert "user invite" in problem_of(answer, 409, "conflict")["detail"]
        await browser.log_in(invitation=await invite(node, "anna"), password=NEW)
        assert (await browser.log_in(user="anna", password=NEW)).status_code == 200

    play(tmp_path, scenario)
