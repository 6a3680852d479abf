"""The recipes of the metadata center, on a node whose requests and responses can get lost."""

from __future__ import annotations

import asyncio
import queue
import re
import signal
import subprocess
import sys
import threading
from concurrent.futures import ThreadPoolExecutor
from contextlib import suppress
from itertools import islice
from pathlib import Path

import pytest

from grampus import Client
from grampus.errors import (
    Compacted,
    ConditionFailed,
    InvalidInput,
    LockLost,
    Overloaded,
    Refused,
    ServerUnreachable,
    Unauthorized,
    UsageError,
    WritesNotSent,
)
from grampus.http_client.connections import ExchangeFailed, NotConnected
from grampus.sdk.coordination import background, key_store, registration, write_queue
from grampus.sdk.sessions import end_session
from tests.integration.cli_node import caller, found
from tests.support.waiting import PATIENCE, until

ROOT = Path(__file__).parents[3]
#: Long enough for a slow machine. A holder notices the end of its session after a fifth of it.
TTL = 5


@pytest.fixture
def client(tmp_path, monkeypatch):
    monkeypatch.setattr(background, "MAX_RETRY_S", 0.02)
    with found(tmp_path, monkeypatch), Client(timeout=PATIENCE) as client:
        yield client


class Wire:
    """A second client, whose connections the test controls. Keep-alives don't pass through it."""

    def __init__(self, client):
        self.client, self.kv = client, client.kv
        self.error, self.failures = None, 0
        self.after_txn = lambda: None
        self._streams = []
        pool = client._transport._connections
        self._send, pool.send = pool.send, self.send

    def cut(self, error=None):
        self.error = error or NotConnected("cut")
        for response in self._streams:
            response.interrupt()

    def mend(self):
        self.error = None

    def send(self, address, method, target, content, headers, **options):
        if error := self.error:
            self.failures += 1
            raise error
        response = self._send(address, method, target, content, headers, **options)
        if headers.get("Accept") == "text/event-stream":
            self._streams.append(response)
        if target.endswith(":txn"):
            try:
                self.after_txn()
            except (ExchangeFailed, InvalidInput):
                response.close()
                raise
        return response


@pytest.fixture
def wire(client):
    with client.copy() as other:
        yield Wire(other)


def end(client, session):
    end_session(client._transport, session)


def keys(client, prefix):
    return {each.key: each.value for each in client.kv.range(prefix)}


def test_the_guide_prints_what_it_shows(client, capsys):
    page = (ROOT / "docs/running/coordinate.md").read_text()
    names = {}
    for code, shown in re.findall(r"```python\n(.*?)```\n(?:```text\n(.*?)```)?", page, re.S):
        exec(code, names)
        assert capsys.readouterr() == (shown, "")
    names["client"].close()


def test_the_example_elects_another_leader(client):
    command = [sys.executable, ROOT / "examples/coordinate.py", "b:1"]
    first = client.kv.elect("search", "a:1")
    with subprocess.Popen(command, stdout=subprocess.PIPE, text=True) as example:
        try:
            assert set(islice(example.stdout, 2)) == {"members: b:1\n", "leader: a:1\n"}
            first.release()
            assert next(example.stdout) == "new leader: b:1\n"
            example.send_signal(signal.SIGINT)
            assert example.wait(PATIENCE) == 0
        finally:
            example.kill()
    assert client.kv.leader("search") is None
    assert not keys(client, "/members/")


# Subscriptions

KINDS = {
    "keys": (lambda c, **o: c.kv.watch("/a", **o), lambda c: c.kv.put("/a", "1")),
    "events": (lambda c, **o: c.listen("a", **o), lambda c: c.send_event("a")),
    "notes": (lambda c, **o: c.notes.changes(**o), lambda c: c.notes.put("a.txt", b"1")),
}


@pytest.mark.parametrize("kind", KINDS)
def test_a_subscription_starts_at_the_call_outlasts_an_outage_and_is_cancelled(client, wire, kind):
    subscribe, change = KINDS[kind]
    with ThreadPoolExecutor() as pool, subscribe(wire.client, reconnect_timeout=None) as items:
        impatient = subscribe(wire.client, reconnect_timeout=0)
        wire.cut()
        change(client)
        with pytest.raises(ServerUnreachable):
            next(impatient)
        first, before = pool.submit(next, items), wire.failures
        until(lambda: wire.failures > before)
        assert not items.connected
        wire.mend()
        assert first.result(PATIENCE)
        rest = pool.submit(list, items)
        until(lambda: items._items.gi_running)
        items.close()
        assert rest.result(PATIENCE) == []


def test_a_subscription_gives_a_silent_server_three_heartbeats(client):
    for items, seconds in ((client.kv.watch("/a"), 6), (client.listen("a"), 15)):
        with items:
            assert items._reader.response._socket.gettimeout() == seconds


def test_a_watch_that_could_not_start_fails_instead_of_starting_late(client, wire):
    wire.cut()
    changes = wire.kv.watch("/a")
    wire.mend()
    with pytest.raises(ServerUnreachable):
        next(changes)


# Registrations and members


def test_a_registration_returns_after_an_outage_with_its_newest_data(client, wire):
    seen, lost = queue.Queue(), threading.Event()
    members = client.kv.members("s", on_change=lambda now: seen.put([m.data for m in now]))
    with wire.kv.register("s", "http://a:1/x", ttl=TTL, on_lost=lost.set) as entry:
        assert entry.registered
        wire.cut()
        end(client, client.kv.get(entry.key).session)
        assert lost.wait(PATIENCE)
        assert not entry.registered
        entry.update({"load": 1})
        entry.update({"load": 2})
        wire.mend()
        until(lambda: entry.registered and members.addresses == ["http://a:1/x"])
    assert [seen.get(timeout=PATIENCE) for _ in range(5)] == [[], [{}], [], [{"load": 2}], []]


def test_an_address_is_listed_once_while_any_of_its_programs_runs(client, monkeypatch):
    monkeypatch.setattr(registration, "CHECK_INTERVAL_S", 0.02)
    with client.copy() as other:
        other.kv.register("s", "a:1")
        with client.kv.register("s", "a:1"):
            assert keys(client, "/members/") == {"/members/s/a:1": b"a:1"}
        until(lambda: keys(client, "/members/"))
    assert not keys(client, "/members/")


def test_a_program_can_register_before_the_servers_are_up(client, wire):
    wire.cut()
    with pytest.raises(ServerUnreachable):
        wire.kv.register("s", "a:1")
    entry = wire.kv.register("s", "b:1", wait=False)
    with pytest.raises(Refused, match="only 0 of 1"):
        client.kv.members("s").wait(timeout=0)
    wire.mend()
    assert [each.key for each in client.kv.members("s").wait()] == [entry.key]


def test_registering_takes_one_request(tmp_path, monkeypatch):
    with found(tmp_path, monkeypatch), Client(timeout=PATIENCE) as client:
        methods, send = [], client._transport.request
        monkeypatch.setattr(
            client._transport, "request", lambda *a, **k: methods.append(a[0]) or send(*a, **k)
        )
        with client.kv.register("search", "a:1", ttl=60) as registered:
            assert methods == ["POST"]
            assert registered.registered
            assert client.kv.get(registered.key).value == b"a:1"
        assert list(client.kv.range("/members/")) == []


def test_a_command_is_registered_while_it_runs(client, capfd):
    grampus = caller(capfd)
    code = "import grampus; print(grampus.Client().kv.members('s').addresses); exit(7)"
    done = grampus("kv", "register", "s", "a:1", "--", sys.executable, "-c", code)
    assert done[:2] == (7, "['a:1']\n")
    assert grampus("kv", "register", "s", "a:1", "true")[0] == 0
    for wrong in (["--", "true"], ["a:1", "--ttl", "5s"], ["a:1", "no-such-program"]):
        assert grampus("kv", "register", "s", *wrong)[0] == 2
    assert not keys(client, "/members/")
    assert grampus("kv", "put", "/t", "1", "--ttl", "1s")[0] == 0
    watch = ("kv", "watch", "/t", "--from", "1", "--limit", "2", "--reconnect-timeout", "never")
    assert grampus(*watch)[1].endswith("delete /t\n")


def test_what_nobody_could_use_is_not_registered(client):
    for address in ("0.0.0.0:80", "http://[::]:80/", ":80", "", ("a", 1)):
        with pytest.raises(UsageError, match="cannot connect"):
            client.kv.register("s", address)
    with pytest.raises(UsageError, match="without `/`"):
        client.kv.register("s/t", "a:1")
    with pytest.raises(UsageError, match="another name"):
        client.kv.register("s", "a:1", {"address": "b"})
    with pytest.raises(TypeError, match=r"client\.aio"):
        client.kv.register("s", "a:1", on_lost=asyncio.sleep)
    assert client.kv.register("s", "unix:///run/s").registered


@pytest.mark.parametrize("error", [NotConnected(), Compacted("", 1), Unauthorized("revoked")])
def test_a_list_of_members_catches_up(client, wire, monkeypatch, caplog, error):
    monkeypatch.setattr(key_store, "PAGE_SIZE", 2)
    for name in "bcd":
        client.kv.put(f"/members/s/{name}", name)
    client.kv.put("/members/s2/x", "x")
    members = wire.kv.members("s", on_change=lambda now: 1 / 0)
    assert members.connected
    wire.cut(error)
    client.kv.delete("/members/s/c")
    client.kv.put("/members/s/a", "a")
    until(lambda: wire.failures > 1)
    assert not members.connected
    if isinstance(error, Unauthorized):
        with pytest.raises(Unauthorized):
            list(members)
    else:
        assert members.addresses == ["b", "c", "d"]
    wire.mend()
    until(lambda: members.connected and members.addresses == ["a", "b", "d"])
    assert "ZeroDivisionError" in caplog.text


def test_a_list_that_could_not_be_kept_up_to_date_is_refused(client, monkeypatch):
    monkeypatch.setattr("grampus.api.open_watches.MAX_WATCHES", 0)
    monkeypatch.setattr("grampus.sdk.coordination.members.RECONNECT_TIMEOUT_S", 0)
    with pytest.raises(Overloaded, match="watches are open"):
        client.kv.members("s")


def test_a_forked_child_leaves_its_parents_recipes_alone_and_an_exit_ends_them(client):
    code = """if True:
        import os, sys, grampus
        kv = grampus.Client(timeout=60).kv
        kv.register("s", "a:1", ttl=600)
        members, queue = kv.members("s"), kv.queue()
        with kv.lock("l"):
            if not os.fork():
                members.addresses
            os.wait()
            print(len(list(kv.range("/members/"))), len(list(kv.range("/locks/"))))
        queue.put("/last", "1")
        queue.put("", "1")
    """
    done = subprocess.run([sys.executable, "-c", code], capture_output=True, text=True, timeout=90)
    assert done.stdout == "1 1\n"
    assert "not updated in a forked process" in done.stderr
    assert "grampus: 1 queued write is not confirmed" in done.stderr
    assert keys(client, "/last")
    assert not keys(client, "/members/")


# Leaders and losses


def test_candidates_lead_in_turn_even_if_they_lose_their_place(client):
    kv, lost = client.kv, threading.Event()
    with ThreadPoolExecutor() as pool:
        with kv.elect("e", "a", on_lost=lost.set) as first:
            with pytest.raises(Refused, match="not free"):
                kv.elect("e", "never", wait=0)
            second = pool.submit(kv.elect, "e", "b", wait=PATIENCE)
            end(client, until(lambda: list(kv.range("/locks/e/"))[1:])[0].session)
            until(lambda: len(keys(client, "/locks/e/")) == 2)
            assert (kv.leader("e").value, kv.leader("e").token) == ("a", first.token)
        with second.result() as leadership:
            assert leadership.token > first.token
            assert kv.leader("e").value == "b"
    assert kv.leader("e") is None
    assert not lost.is_set()


@pytest.mark.parametrize("loss", ["its session", "an outage"])
def test_a_waiter_for_a_lock_gets_in_line_again(client, wire, loss):
    told = []
    with ThreadPoolExecutor() as pool:
        with client.kv.lock("l") as first:
            second = pool.submit(wire.kv.lock, "l", ttl=TTL, in_line=lambda: told.append(1))
            until(lambda: told)
            lost = list(client.kv.range("/locks/l/"))[1]
            if loss == "an outage":
                wire.cut()
            end(client, lost.session)
            until(lambda: loss != "an outage" or wire.failures > 2)
            wire.mend()
            until(lambda: len(keys(client, "/locks/l/").keys() - {lost.key}) == 2)
        with second.result(PATIENCE) as lock:
            assert lock.token > first.token
    assert told == [1]


def test_no_loss_goes_unnoticed(client, caplog):
    kv, calls = client.kv, queue.Queue()
    told = [
        make(make.__name__, ttl=TTL, on_lost=lambda: calls.put(1))
        for make in (kv.session, kv.lock, kv.elect)
    ]
    checked, leadership = kv.elect("checked", ttl=TTL), kv.elect("e", ttl=TTL)
    lock, session = kv.lock("l", ttl=TTL), kv.session("s", TTL)
    sessions = [getattr(x, "session", x) for x in (*told, checked, leadership, lock, session)]
    for each in sessions:
        end(client, each.id)
    until(lambda: calls.qsize() == 3 and all(each._ended.is_set() for each in sessions))
    with told[0], told[1], told[2], checked:
        assert not checked.held
    assert "was lost" not in caplog.text
    with pytest.raises(LockLost, match="no longer leads e"), leadership, lock, session:
        pass
    assert "lock l was lost" in caplog.text
    assert "session s was lost" in caplog.text


def test_a_key_with_a_lifetime_expires_unless_it_is_replaced(client):
    kv = client.kv
    for wrong in (0.9, 3601, "5s"):
        with pytest.raises(UsageError, match="from 1 to 3600"):
            kv.put("/t/wrong", "1", ttl=wrong)
    kv.put("/t/kept", "1", ttl=2)
    kv.put("/t/kept", "2")
    kv.put("/t/long", "1", ttl=600)
    session = kv.get("/t/long").session
    kv.put("/t/long", "2", ttl=600)
    assert kv.get("/t/long").session == session
    kv.put("/t/short", "1", ttl=2)

    def take_over():
        with suppress(ConditionFailed):  # A failed try must not prolong the key.
            return kv.put("/t/short", "2", ttl=2, if_revision=0)

    until(take_over, every=0.2)
    assert (kv.get("/t/kept").value, kv.get("/t/long").value) == (b"2", b"2")


def test_keys_with_a_lifetime_leave_sessions_for_locks(client, monkeypatch):
    monkeypatch.setattr("grampus.ledger.keys.apply_sessions.MAX_SESSIONS_WITH_LIFETIMES", 1)
    client.kv.put("/a", "1", ttl=600)
    client.kv.put("/a", "2", ttl=600)
    with pytest.raises(Refused, match="keys with a ttl already"):
        client.kv.put("/b", "1", ttl=600)
    with client.kv.lock("l") as lock:
        assert lock.held


# The retry queue


def test_queued_writes_are_applied_once_and_in_order(client, wire, monkeypatch):
    monkeypatch.setattr(write_queue, "RENEW_AFTER_MS", -1)
    responses = []

    def lose_every_other_response():
        responses.append(1)
        if len(responses) % 2:
            raise ExchangeFailed("lost")

    wire.after_txn = lose_every_other_response
    wire.cut()
    with client.kv.watch("/q/") as watch, wire.kv.queue(limit=10) as writes:
        for number in range(9):
            writes.put(f"/q/{number % 3}", str(number))
        writes.delete("/q/0")
        with pytest.raises(Overloaded, match="full"):
            writes.put("/q/more", "")
        until(lambda: wire.failures > 1)
        with pytest.raises(WritesNotSent, match="10 queued writes") as waiting:
            writes.flush(0)
        assert not any(each.may_be_applied for each in waiting.value.writes)
        wire.mend()
        writes.flush()
        values = (change.value for changed in watch for change in changed.changes)
        assert list(islice(values, 10)) == [*(b"%d" % n for n in range(9)), None]
    with pytest.raises(UsageError, match="closed"):
        writes.put("/q/late", "")


def test_a_refused_write_is_reported_and_holds_up_no_other(client, wire):
    wire.cut()
    writes = wire.kv.queue()
    for key in ("/q/a", "/q/b", "/grampus/services/x", "/q/c"):
        writes.put(key, "1")
    writes.put("/q/large", "x" * 70_000)
    writes.delete("/q/missing")
    wire.mend()
    with pytest.raises(WritesNotSent) as unsent:
        wire.client.close()
    reported = [(each.key, each.may_be_applied) for each in unsent.value.writes]
    assert reported == [("/grampus/services/x", False), ("/q/large", False)]
    assert list(keys(client, "/q/")) == ["/q/a", "/q/b", "/q/c"]


def test_a_write_is_not_repeated_once_the_servers_have_forgotten_it(client, wire):
    def forget():
        wire.after_txn = lambda: None
        end(client, writes._sender._session)
        raise ExchangeFailed("lost")

    with wire.kv.queue() as writes:
        writes.put("/q", "1")
        writes.flush()
        end(client, writes._sender._session)  # Harmless while nothing is in doubt.
        writes.put("/q", "2")
        writes.flush()
        wire.after_txn = forget
        writes.put("/q", "3")
        with pytest.raises(WritesNotSent) as unsent:
            writes.flush()
    assert [each.may_be_applied for each in unsent.value.writes] == [True]
    assert client.kv.get("/q").version == 3


def test_a_late_copy_of_a_numbered_request_is_refused(client):
    def send(**body):
        body = {"then": [{"put": {"key": "/q", "value": ""}}], **body}
        client._transport.request("POST", "/api/v1/kv:txn", body=body)

    with client.kv.session("s", 60) as session:
        send(session=session.id, sequence=2)
        with pytest.raises(Refused, match="acknowledged before"):
            send(session=session.id, sequence=1)
        with pytest.raises(InvalidInput, match="only for writes"):
            send(session=session.id, sequence=3, then=[{"get": {"key": "/q"}}])
    with pytest.raises(InvalidInput, match="needs a session"):
        send(sequence=1)


# asyncio


def test_asyncio_has_the_same_operations(client):
    async def main(kv):
        seen = asyncio.Queue()
        async with kv.members("s", on_change=seen.put) as members, kv.register("s", "a:1"):
            assert await seen.get() == []
            assert await seen.get() == await members.wait_async()
        async with kv.session("s") as session, kv.queue() as writes:
            await asyncio.gather(*(kv.put(f"/a/{n}", "1", session=session) for n in range(8)))
            writes.put("/a/queued", "1")
            await writes.flush_async()
            assert len(await kv.range("/a/")) == 9
        assert (await kv.snapshot("/a/"))[0] == [await kv.get("/a/queued")]
        await kv.delete("/a/queued")
        assert (await kv.txn([{"key": "/a/queued", "version": 0}], [])).succeeded

    asyncio.run(asyncio.wait_for(main(client.aio.kv), PATIENCE))


def test_cancelling_in_asyncio_loses_no_change_and_leaves_no_lock(client):
    async def main(kv):
        async with kv.watch("/locks/l/") as changes:
            with pytest.raises(TimeoutError):
                await asyncio.wait_for(anext(changes), 0.01)
            async with kv.lock("l") as lock:
                assert (await anext(changes)).revision == lock.token
                waiter = asyncio.ensure_future(kv.elect("l"))
                await anext(changes)
                waiter.cancel()
                await asyncio.wait([waiter])
            assert await kv.range("/locks/") == []

    asyncio.run(asyncio.wait_for(main(client.aio.kv), PATIENCE))


def test_a_lost_leadership_cancels_its_async_block(client):
    async def lead():
        async with client.aio.kv.elect("e", ttl=TTL) as leadership:
            end(client, leadership.session.id)
            await asyncio.sleep(PATIENCE)
            pytest.fail("still running")

    with pytest.raises(LockLost, match="no longer leads e"):
        asyncio.run(lead())
