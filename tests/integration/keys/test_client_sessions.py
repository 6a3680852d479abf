"""Tests sessions and locks of the Python client and of `grampus kv lock` with a real server."""

from __future__ import annotations

import json
import os
import signal
import subprocess
import sys
import threading
import time
from collections.abc import Callable, Iterator
from pathlib import Path
from types import SimpleNamespace

import psutil
import pytest

from grampus.cli.kv import foreground
from grampus.cli.kv.lock import run
from grampus.errors import (
    InvalidInput,
    LockLost,
    NoQuorum,
    NotFound,
    OutcomeUnknown,
    Refused,
    ServerUnreachable,
    SessionUnknown,
)
from grampus.sdk.client import Client
from tests.integration.cli_node import Node, published
from tests.support.waiting import PATIENCE

COMMAND = [sys.executable, "-m", "grampus.cli.main", "kv", "lock"]


@pytest.fixture
def node(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> Iterator[Node]:
    for name in list(os.environ):
        if name.startswith("GRAMPUS_"):
            monkeypatch.delenv(name)
    monkeypatch.setenv("GRAMPUS_STATE", str(tmp_path / "state"))
    monkeypatch.setenv("XDG_CONFIG_HOME", str(tmp_path / "etc"))
    with published(tmp_path, tmp_path / "state") as node:
        yield node


@pytest.fixture
def client(node: Node) -> Iterator[Client]:
    with Client() as client:
        yield client


def within(seconds: float, what: Callable[[], bool]) -> None:
    end = time.monotonic() + seconds
    while not what():
        assert time.monotonic() < end
        time.sleep(0.02)


def test_a_session_outlives_its_time_while_it_is_kept_and_takes_its_keys_along(
    client: Client,
) -> None:
    # On a busy machine, a keep-alive may take a second or two.
    with client.kv.session("s", ttl=3.0) as session:
        client.kv.put("/mine", "1", session=session)
        time.sleep(3.3)
        assert session.lives
        assert client.kv.get("/mine").session == session.id
    assert not session.lives
    with pytest.raises(NotFound):
        client.kv.get("/mine")
    with pytest.raises(SessionUnknown):
        client.kv.put("/mine", "2", session=session)


def test_a_transaction_is_done_in_a_session_only_while_that_lives(client: Client) -> None:
    mine = {"put": {"key": "/mine", "value": "1", "ephemeral": True}}
    stays = {"put": {"key": "/stays", "value": "1"}}
    with client.kv.session("s") as session:
        assert client.kv.txn([], [mine, stays], session=session).succeeded
        assert client.kv.get("/mine").session == session.id
        client._transport.request("DELETE", f"/api/v1/sessions/{session.id}")
        # The client has not noticed yet that the session is over.
        with pytest.raises(SessionUnknown):
            client.kv.txn([], [{"put": {"key": "/late", "value": ""}}], session=session)
    assert [key.key for key in client.kv.range("/")] == ["/stays"]
    with pytest.raises(SessionUnknown):
        client.kv.txn([], [stays], session=session)
    with pytest.raises(InvalidInput, match="`/mine` is ephemeral: this requires a session"):
        client.kv.txn([], [mine])


def test_who_is_not_confirmed_lets_go_though_nobody_says_so(client: Client, node: Node) -> None:
    session = client.kv.session("s", ttl=3.0)
    client.kv.put("/mine", "1", session=session)
    node.cut_off = True
    within(PATIENCE, lambda: not session.lives)
    node.cut_off = False
    within(PATIENCE, lambda: "/mine" not in [key.key for key in client.kv.range("/mine")])
    with pytest.raises(SessionUnknown):
        session.lock("job")
    session.close()


def test_a_lock_is_waited_for_and_its_token_grows(client: Client) -> None:
    told: list[str] = []
    first = client.kv.lock("job")
    with pytest.raises(Refused, match=r"not free within 0\.3 s"):
        client.kv.lock("job", 0.3)
    assert len(list(client.kv.range("/locks/job/"))) == 1

    def in_line() -> None:
        told.append("waits")
        first.release()

    with client.kv.lock("job", 60, in_line=in_line) as second:
        assert second.token > first.token
        assert second.held
        assert not first.held
        with pytest.raises(LockLost):
            first.check()
    assert told == ["waits"]
    assert list(client.kv.range("/locks/")) == []


def test_who_stands_in_line_stays_while_nobody_answers(client: Client, node: Node) -> None:
    first = client.kv.lock("job")
    session = client.kv.session("s", ttl=10.0)
    place = node.keys.lock
    asked: list[str] = []

    async def lost(name: str, session: int, patience: float) -> int:
        asked.append(name)
        raise NoQuorum("nobody leads")

    node.keys.lock = lost  # type: ignore[method-assign]
    later = threading.Timer(1.0, lambda: (setattr(node.keys, "lock", place), first.release()))
    later.start()
    # This is less than the timeout of one request: an unanswered one must not use it up.
    assert session.lock("job", 8) > first.token
    assert asked
    later.join()
    session.close()


@pytest.mark.parametrize("method", ["POST", "DELETE"])
def test_a_server_that_hung_does_nothing_for_a_client_that_has_gone(
    client: Client, node: Node, method: str
) -> None:
    """The client has asked another server meanwhile, and does not expect a change any more."""
    session = client.kv.session("s", ttl=30.0)
    if method == "DELETE":
        session.lock("job")
    before = list(client.kv.range("/locks/job/"))
    wakes = threading.Event()
    node.loop.call_soon_threadsafe(wakes.wait, 10)
    impatient = client._transport.with_timeout(0.3)
    with pytest.raises((ServerUnreachable, OutcomeUnknown)):
        impatient.request(
            method, "/api/v1/locks/job", query={"session": session.id}, idempotent=method == "POST"
        )
    impatient.close()
    wakes.set()
    time.sleep(1.0)  # The late request would need some ms.
    assert list(client.kv.range("/locks/job/")) == before
    session.close()


def lock(*arguments: str) -> subprocess.Popen[str]:
    return subprocess.Popen(
        [*COMMAND, *arguments], stdout=subprocess.PIPE, stderr=subprocess.PIPE, text=True
    )


def test_a_command_runs_while_its_lock_is_held(client: Client) -> None:
    script = "echo $GRAMPUS_LOCK $GRAMPUS_FENCING_TOKEN; exit 3"
    process = lock("job", "--", "sh", "-c", script)
    out, err = process.communicate(timeout=20)
    assert (process.returncode, err) == (3, "")
    name, token = out.split()
    assert name == "job"
    with client.kv.lock("job") as held:
        assert held.token > int(token)
        busy = lock("--wait", "100ms", "job", "true")
        _, err = busy.communicate(timeout=20)
        assert (busy.returncode, "not free within 0.1 s" in err) == (4, True)
    missing = lock("job", "no-such-command")
    _, err = missing.communicate(timeout=20)
    assert (missing.returncode, "cannot be started" in err) == (2, True)
    killed = lock("job", "sh", "-c", "kill -9 $$")
    killed.communicate(timeout=20)
    assert killed.returncode == 137
    assert list(client.kv.range("/locks/")) == []


@pytest.mark.parametrize("number", [signal.SIGINT, signal.SIGTERM])
def test_without_a_command_it_is_held_until_it_is_told_to_stop(client: Client, number: int) -> None:
    process = lock("-o", "json", "job")
    assert process.stdout is not None
    told = json.loads("".join(iter(process.stdout.readline, "}\n")) + "}")
    assert told["lock"] == "job"
    (place,) = client.kv.range("/locks/job/")
    assert (place.session, place.create_revision) == (told["session"], told["token"])
    process.send_signal(number)
    _, err = process.communicate(timeout=20)
    assert (process.returncode, "lock job is released" in err) == (0, True)
    assert list(client.kv.range("/locks/")) == []


@pytest.mark.parametrize("trap", ["trap 'echo told; exit 0' TERM", "trap '' TERM"])
def test_a_command_is_ended_before_its_lock_is_lost(node: Node, trap: str) -> None:
    """The command gets SIGTERM, and SIGKILL if it does not end."""
    script = f"{trap}; echo $$; while :; do sleep 0.05; done"
    process = lock("--ttl", "5s", "job", "sh", "-c", script)
    assert process.stdout is not None
    pid = int(process.stdout.readline())
    node.cut_off = True
    begun = time.monotonic()
    within(20, lambda: not alive(pid))
    assert time.monotonic() - begun < 5.0
    out, err = process.communicate(timeout=20)
    assert process.returncode == 4
    assert out == ("told\n" if "told" in trap else "")
    assert "its command was stopped" in err
    node.cut_off = False


@pytest.mark.parametrize("is_broken", [True, False])
def test_a_lock_passes_on_once_its_processes_have_stopped(client: Client, is_broken: bool) -> None:
    child = (
        'trap "sleep 0.2; echo told; exit" TERM; echo $$; for n in $(seq 400); do sleep 0.05; done'
    )
    with lock("--ttl", "10s", "job", "sh", "-c", f"sh -c '{child}'; echo next step") as process:
        assert process.stdout is not None
        pid = int(process.stdout.readline())
        if is_broken:
            client.kv.delete(client.holders.lock("job").holder.key)
        else:
            process.terminate()
        assert process.wait(PATIENCE) == (4 if is_broken else 143)
        assert (alive(pid), client.holders.locks()) == (False, [])
        out, err = process.communicate()
    assert (out, "somebody broke" in err) == ("told\n", is_broken)


def held_lock(left: float = 10) -> SimpleNamespace:
    session = SimpleNamespace(left=left, _is_revoked=True, _time_to_stop=lambda: 10)
    session._keep_alive_every = lambda seconds: None
    return SimpleNamespace(name="job", token=1, held=True, session=session)


@pytest.mark.parametrize("number", [signal.SIGTERM, signal.SIGHUP])
def test_a_signal_during_the_start_stops_the_children_too(monkeypatch, number) -> None:
    children = []
    popen = subprocess.Popen

    def start_slowly(*arguments, **options):
        process = popen(*arguments, stdout=subprocess.PIPE, **options)
        with process.stdout:
            children.append(int(process.stdout.readline()))
        signal.raise_signal(number)
        return process

    monkeypatch.setattr(foreground, "subprocess", SimpleNamespace(Popen=start_slowly))
    # The script ends its child, and leaves its grandchild behind.
    script = "trap 'kill -9 $!; wait; exit 9' TERM HUP; (sleep 20 & echo $!; wait) & wait"
    assert run(held_lock(), 10, ["sh", "-c", script]) == 9
    assert not alive(children[0])


@pytest.mark.parametrize("is_broken", [True, False])
def test_a_step_that_starts_just_before_the_signal_is_stopped(
    tmp_path, monkeypatch, is_broken
) -> None:
    started = tmp_path / "started"
    started.touch()
    list_children = psutil.Process.children

    def list_slowly(process, **options):
        found = list_children(process, **options)
        if process.ppid() == os.getpid():
            time.sleep(0.1)
        return found

    monkeypatch.setattr(psutil.Process, "children", list_slowly)
    steps = f"for n in $(seq 200); do sleep 20 & echo $! >> '{started}'; sleep 0.04; done"
    if is_broken:
        with pytest.raises(LockLost):
            run(held_lock(left=0), 10, ["sh", "-c", steps])
    else:
        assert run(held_lock(), 10, ["sh", "-c", f"kill $PPID; {steps}"]) == 143
    assert [pid for pid in started.read_text().split() if alive(int(pid))] == []


def test_a_command_does_not_outlive_a_killed_holder(node: Node) -> None:
    with lock("job", "sh", "-c", "echo $$; exec sleep 40") as process:
        assert process.stdout is not None
        pid = int(process.stdout.readline())
        process.kill()
        within(20, lambda: not alive(pid))


def alive(pid: int) -> bool:
    try:
        return psutil.Process(pid).status() != psutil.STATUS_ZOMBIE
    except psutil.NoSuchProcess:
        return False
