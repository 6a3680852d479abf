"""Listing holders and breaking locks, with the real API, client and commands."""

import json
import os
from concurrent.futures import ThreadPoolExecutor

import pytest

from grampus.cluster.locks import place_key
from grampus.errors import LockLost, NotFound, Refused
from grampus.sdk.client import Client
from tests.integration.cli_node import caller, found
from tests.support.waiting import PATIENCE, until


@pytest.fixture
def client(tmp_path, monkeypatch):
    with found(tmp_path, monkeypatch), Client() as client:
        yield client


@pytest.fixture
def grampus(client, capsys):
    return caller(capsys)


@pytest.mark.parametrize("way", ["command", "delete"])
def test_the_next_in_line_waits_until_the_holder_has_noticed(client, grampus, way):
    def follow():
        with Client() as other, other.kv.lock("job", PATIENCE) as second:
            return first.held, second.token > first.token

    with ThreadPoolExecutor() as pool, client.kv.lock("job", ttl=3) as first:
        following = pool.submit(follow)
        until(lambda: client.holders.lock("job").waiting)
        if way == "command":
            code, _, err = grampus("kv", "break", "job")
            assert (code, first.held) == (0, False), err
            assert f"-{os.getpid()} to stop" in err
        else:
            client.kv.delete(client.holders.lock("job").holder.key)
        assert following.result() == (False, True)
        with pytest.raises(LockLost):
            first.check()


def test_a_holder_that_gives_up_a_broken_lock_frees_it_at_once(client, grampus):
    with client.kv.session("me", ttl=3600) as session:
        key = place_key("job", session.id).decode()
        client.kv.put(key, "a key without a session is taken over")
        session.lock("job")
        client.kv.delete(key)
        assert "job   broken  me" in grampus("kv", "locks")[1]
        assert "ending" in grampus("kv", "sessions")[1]
        with pytest.raises(LockLost):
            session.unlock("job")
        assert client.holders.locks() == []


def test_only_the_intended_holder_loses_its_lock(client, grampus):
    assert grampus("kv", "break", "job")[0] == 6
    with client.kv.lock("job", ttl=60) as lock:
        assert grampus("kv", "break", "job", "--if-token", str(lock.token + 1))[0] == 4
        client.kv.put("/locks/own/recipe", "", session=lock.session)
        with pytest.raises(Refused, match="wouldn't notice"):
            client.holders.break_lock("own")
        assert not client.holders.lock("job").holder.session.revoked
    client.kv.put("/locks/job/stray", "")
    assert client.holders.break_lock("job").holder.session is None
    with pytest.raises(NotFound):
        client.holders.lock("job")


def test_the_commands_name_the_holders(client, grampus):
    assert grampus("kv", "locks") == (0, "", "there are no locks\n")
    with client.kv.session("late-2", 60) as late, client.kv.session("host-1", 60) as first:
        client.kv.put(place_key("job", first.id).decode(), "10.0.0.1", session=first)
        token = first.lock("job")
        client.kv.put(place_key("job", late.id).decode(), b"\xff\x1b", session=late)
        client.kv.put("/members/web/a", "10.0.0.1:80", session=first)
        client.kv.put("/members/flat", "no registration")
        _, holder, waiter = map(str.split, grampus("kv", "locks")[1].splitlines())
        assert holder[:5] == ["job", "held", "host-1", "-", str(first.id)]
        assert holder[-3:] == ["ago", str(token), "10.0.0.1"]
        assert (waiter[1:3], waiter[-1]) == (["waiting", "late-2"], r"\xff\x1b")
        _, member = map(str.split, grampus("kv", "registrations")[1].splitlines())
        assert (member[:2], member[-2:]) == (["web", "host-1"], ["ago", "10.0.0.1:80"])
        assert grampus("kv", "sessions")[1].endswith(", /members/web/a\n")
        listed = json.loads(grampus("kv", "sessions", "-o", "json")[1])
        assert [(s["name"], s["key_count"]) for s in listed] == [("late-2", 1), ("host-1", 2)]


def test_long_lists_are_complete_or_say_what_is_missing(client, grampus):
    names = [f"n{number}" for number in range(102)]
    with client.kv.session("me", 60) as session:
        for form in ("/locks/{}/a", "/members/{}/a", "/locks/n0/{}"):
            client.kv.txn([], [{"put": {"key": form.format(n), "value": ""}} for n in names])
        for name in names[:22]:
            client.kv.put(name, "", session=session)
        assert grampus("kv", "sessions")[1].endswith(" and 2 more\n")
    assert [each.name for each in client.holders.locks()] == sorted(names)
    assert [each.name for each in client.holders.registrations()] == sorted(names)
    assert "82 more" in grampus("kv", "locks")[1]
