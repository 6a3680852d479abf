"""Generated histories get the same answers, events and rows on the short and the ordinary path,
while rights change in the middle of connections and watches."""

import random
import re
from contextlib import AsyncExitStack

import pytest

from grampus.api.http import plain_requests, request_guard
from grampus.api.short_path import handler
from grampus.cluster.server_side import watch
from grampus.domain.access.roles import Grant, Role
from grampus.errors import Compacted, NoQuorum
from grampus.ledger.access.commands import GrantRole, RevokeRole
from tests.integration import people
from tests.integration.api_node import TOKEN, play_live, shell
from tests.integration.api_team import Member, add_user, begin_task, upgrade
from tests.integration.keys.test_api_short_path import (
    Gate,
    ask,
    batching,
    call,
    connected,
    request,
    response,
    revoke,
    status,
    txn_of,
)
from tests.support.examples import examples
from tests.support.waiting_async import until

TIMES_AND_IDS = re.compile(rb"(?<=date: )[^\r]+|\d{4}-\d\d-\d\d[T ]?[\d:.]*|\b[a-z2-7]{12}\b")
HOUR_MS = 3_600_000
KEYS = ["/a", "/b", "/grampus/x", "/grampus/people/anna/x"]
SENDERS = ["node", "anna", "bob", "task"]
MOVES = ["put"] * 12 + ["get"] * 6 + ["watch"] * 2 + ["role", "role", "revoke", "expire", "end"]
MOVES += ["delete"] + ["txn", "lock", "lock", "unlock"] * 2


def watch_request(token, query=""):
    return request("GET", "", token).replace(b"/ ", f"?watch=true{query} ".encode())


async def next_chunk(reader):
    """Returns whole events, which can take several chunks of HTTP."""
    data = b""
    while not data.endswith(b"\n\n") and (size := int(await reader.readline(), 16)):
        data += (await reader.readexactly(size + 2))[:-2]
    return data


async def events_until(reader, revision):
    """Returns the events up to a revision, and None at the end of the stream."""
    events = []
    while chunk := await next_chunk(reader):
        events += [each for each in chunk.split(b"\n\n") if b"data: " in each]
        if any(int(each) >= revision for each in re.findall(rb"(?m)^id: (\d+)", chunk)):
            return events
    return [*events, None]


class History:
    def __init__(self, node, client, stack, patch):
        self.node, self.client, self.stack = node, client, stack
        self.seen, self.watches, self.tokens, self.hours = [], [], {"node": TOKEN}, 0
        clock = node.app.state.shared.backend.clock
        real = clock.now
        patch.setattr(clock, "now", lambda: real() + self.hours * HOUR_MS)
        self.now = clock.now

    async def begin(self):
        self.admin = await upgrade(self.node)
        await self.admin.apply(shell("etl_daily"))
        self.connections = [await self.connect() for _ in SENDERS]
        for name in ("anna", "bob"):
            await add_user(self.node, name, "author", "*")
            await self.renew(name)
        await self.renew("task")
        self.sessions = {}
        for name, token in self.tokens.items():
            body = {"name": name, "ttl": HOUR_MS}
            self.sessions[name] = (await Member(self.node, token).do("POST", "/sessions", body))[
                "session"
            ]

    async def connect(self):
        return await self.stack.enter_async_context(connected(self.client))

    async def renew(self, name):
        if name == "task":
            self.tokens[name] = (
                await begin_task(self.node, await self.admin.start("etl_daily"))
            ).token
        else:
            headers = await people.add_token(self.node, name, expires=self.now() + HOUR_MS)
            self.tokens[name] = headers["Authorization"].split()[1]

    async def draw_condition(self, draw, key):
        item = (await self.node.app.state.shared.backend.keys.get(key.encode())).item
        revision = item.modified if item else 1
        matches = [f'If-Match: "{each}"' for each in (revision, revision, revision + 1)]
        return draw.choice(["", "", "", "If-None-Match: *", *matches])

    def draw_coordination(self, draw, kind, who):
        if kind == "txn":
            return call("POST", "kv:txn", self.tokens[who], body=txn_of(*draw.sample(KEYS, 2)))
        session = self.sessions[who if draw.random() < 0.8 else draw.choice(SENDERS)]
        path = f"locks/of{session}?session={session}"
        if kind == "lock":
            return call("POST", f"{path}&wait=20000", self.tokens[who])
        return call("DELETE", path, self.tokens[who])

    async def move(self, draw):
        kind, who, user = draw.choice(MOVES), draw.choice(SENDERS), draw.choice(["anna", "bob"])
        if kind in ("put", "get", "delete"):
            # Mostly, a sender keeps to one connection.
            own = SENDERS.index(who) if draw.random() < 0.8 else draw.randrange(len(SENDERS))
            reader, writer = self.connections[own]
            body = "v" * draw.choice([1, 10, 2000]) if kind == "put" else ""
            key = draw.choice(KEYS)
            condition = await self.draw_condition(draw, key) if kind == "put" else ""
            writer.write(request(kind.upper(), key, self.tokens[who], condition, body))
            self.seen.append(answer := await response(reader))
            if status(answer) == 401 and draw.random() < 0.5:
                await self.renew(who)
        elif kind in ("txn", "lock", "unlock"):
            reader, writer = self.connections[SENDERS.index(who)]
            writer.write(self.draw_coordination(draw, kind, who))
            self.seen.append(await response(reader))
        elif kind == "watch":
            reader, writer = await self.connect()
            writer.write(watch_request(self.tokens[who], draw.choice(["", "&from=1"])))
            self.seen.append(answer := await response(reader))
            self.watches += [reader] if status(answer) == 200 else []
        elif kind == "role":
            grants = [GrantRole(1, user, Grant(role, "*")) for role in (Role.AUTHOR, Role.ADMIN)]
            await self.node.proposer.propose(
                draw.choice([*grants, RevokeRole(1, user, None, None)])
            )
        elif kind == "revoke":
            await Member(self.node, TOKEN).send(
                "DELETE", f"/tokens/{self.tokens[user].split('_')[1]}"
            )
        elif kind == "expire":
            self.hours += 1
        elif kind == "end":
            sql = "SELECT max(n) FROM attempt WHERE ended IS NULL"
            if number := await self.node.reads.query(lambda q: q.database.value(sql)):
                await self.node.finish(number)
        await self.read_watches()

    async def read_watches(self):
        revision = (await self.admin.do("PUT", "/kv//mark", b""))["revision"]
        for reader in list(self.watches):
            self.seen += (events := await events_until(reader, revision))
            if None in events:
                self.watches.remove(reader)


def record(folder, seed):
    found = []

    async def scenario(node, client):
        with pytest.MonkeyPatch.context() as patch:
            async with batching(node), AsyncExitStack() as stack:
                history, draw = History(node, client, stack, patch), random.Random(seed)
                await history.begin()
                for _ in range(120):
                    await history.move(draw)
        found.extend(each and TIMES_AND_IDS.sub(b"", each) for each in history.seen)
        for sql in (
            "SELECT who, operation, outcome, sum(count) FROM audit WHERE target = 'keys'"
            " GROUP BY 1, 2, 3",
            "SELECT * FROM kv ORDER BY key",
        ):
            found.extend(await node.reads.query(lambda q, sql=sql: q.database.query(sql)))
        guard = node.app.state.short_path.args[0].guard
        await until(lambda: guard._active == 0 and not node.app.state.shared.watches)

    folder.mkdir()
    play_live(folder, scenario)
    return found


@pytest.mark.parametrize("seed", range(examples(3)))
def test_both_paths_agree_while_rights_change(tmp_path, monkeypatch, seed):
    short = record(tmp_path / "short", seed)
    monkeypatch.setattr(plain_requests.HeadReader, "read", lambda self, data: None)
    for one, other in zip(short, record(tmp_path / "ordinary", seed), strict=True):
        assert one == other
    answers = [each for each in short if isinstance(each, bytes) and each.startswith(b"HTTP")]
    assert set(map(status, answers)) >= {200, 401, 403, 412}


@pytest.mark.parametrize("history", ["kept", "compacted"])
def test_a_slow_watcher_costs_little_and_misses_nothing_untold(tmp_path, monkeypatch, history):
    monkeypatch.setattr(watch, "MAX_RECENT_CHANGES", 4)
    streams, begin = [], handler.WatchStream.begin
    monkeypatch.setattr(
        handler.WatchStream, "begin", lambda self, *rest: streams.append(self) or begin(self, *rest)
    )

    async def compacted(after, start, end):
        raise Compacted("the history is gone", 999)

    async def scenario(node, client):
        keys = node.app.state.shared.backend.keys
        if history == "compacted":
            monkeypatch.setattr(keys._reads, "history", compacted)
        async with connected(client) as (reader, writer):
            writer.write(watch_request(TOKEN))
            await response(reader)
            written = [(await keys.put(b"k", b"v" * 60_000)).revision for _ in range(200)]
            assert 0 < streams[0]._connection.transport.get_write_buffer_size() < 500_000
            events = await events_until(reader, written[-1])
        ids = [int(each.split()[1]) for each in events if each and each.startswith(b"id")]
        if history == "kept":
            assert ids == written
        else:
            assert ids == written[: len(ids)]
            assert events[-2:] == [b'event: compacted\ndata: {"first":999}', None]

    play_live(tmp_path, scenario)


def test_an_idle_watch_gives_signs_of_life_until_the_majority_is_lost(tmp_path, monkeypatch):
    monkeypatch.setattr("grampus.api.routes.keys.kv.HEARTBEAT_S", 0.01)
    monkeypatch.setattr("grampus.cluster.server_side.server.MAJORITY_CHECK_TTL_S", 0)

    async def lost():
        raise NoQuorum("there is no leader")

    async def scenario(node, client):
        async with connected(client) as (reader, writer):
            writer.write(watch_request(TOKEN))
            await response(reader)
            for _ in range(3):
                assert (await next_chunk(reader)).startswith(b": told up to")
            monkeypatch.setattr(node.status._log, "read_barrier", lost)
            while (last := await next_chunk(reader)).startswith(b": told up to"):
                pass
            assert b"continue at another one" in last
            assert await next_chunk(reader) == b""
            writer.write(request("GET", "a"))
            assert status(await response(reader)) == 503

    play_live(tmp_path, scenario)


def test_a_remembered_sender_meets_the_limits_of_the_guard(tmp_path, monkeypatch):
    async def scenario(node, client):
        anna = await add_user(node, "anna", "author", "*")
        async with connected(client) as (reader, writer):

            async def get():
                writer.write(request("GET", "a", anna.token))
                return status(await response(reader))

            assert await get() == 404
            with monkeypatch.context() as patch:
                patch.setattr(request_guard, "MAX_REQUESTS", 0)
                assert await get() == 429
            assert await get() == 404
            with monkeypatch.context() as patch:
                patch.setattr(node.app.state.authenticator, "has_lost_leader", lambda: True)
                assert await get() == 503
            assert await get() == 404
            await revoke(node, anna)
            assert await get() == 401
        assert status(await ask(client, request("GET", "a"))) == 404

    play_live(tmp_path, scenario)


def test_a_token_is_checked_once_and_a_refused_put_is_not_repeated(tmp_path, monkeypatch):
    checks = []

    async def scenario(node, client):
        guard = node.app.state.short_path.args[0].guard
        authenticate = guard._authenticate
        monkeypatch.setattr(guard, "_authenticate", lambda s: checks.append(1) or authenticate(s))
        async with batching(node), connected(client) as (reader, writer):
            for key, expected in (("a", 200), ("a", 200), ("a?session=7", 409)):
                writer.write(request("PUT", key, body="v"))
                assert status(await response(reader)) == expected
        assert len(checks) == 1

    play_live(tmp_path, scenario)


def test_a_watch_begins_after_a_barrier_and_outlasts_a_new_role(tmp_path, monkeypatch):
    async def lost():
        raise NoQuorum("there is no leader")

    async def scenario(node, client):
        anna = await add_user(node, "anna", "author", "etl_*")
        with monkeypatch.context() as patch:
            patch.setattr(node.status._log, "read_barrier", lost)
            assert status(await ask(client, watch_request(anna.token))) == 503
        async with connected(client) as (reader, writer):
            writer.write(watch_request(anna.token))
            await response(reader)
            await node.proposer.propose(GrantRole(1, "anna", Grant(Role.AUTHOR, "hr_*")))
            written = await node.app.state.shared.backend.keys.put(b"k", b"v")
            (event,) = await events_until(reader, written.revision)
            assert b'"key":"k"' in event

    play_live(tmp_path, scenario)


def test_a_watch_whose_token_is_revoked_during_its_barrier_is_refused(tmp_path, monkeypatch):
    async def scenario(node, client):
        anna = await add_user(node, "anna", "author", "*")
        gate = Gate(node, monkeypatch, "read_barrier")
        async with connected(client) as (reader, writer):
            writer.write(watch_request(anna.token))
            await gate.reached.wait()
            await revoke(node, anna)
            gate.opened.set()
            assert status(await response(reader)) == 401

    play_live(tmp_path, scenario)
