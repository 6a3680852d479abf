"""Which servers get the keep-alives of a session over HTTP, and when."""

import sys
import threading
from contextlib import suppress
from unittest.mock import Mock

import pytest

from grampus.cli.kv import lock
from grampus.domain.cluster.pace import MAX_BUSY_S
from grampus.domain.cluster.session_deadline import revoked_text
from grampus.errors import Forbidden, NotLeader, SessionUnknown
from grampus.sdk import sessions
from grampus.sdk.sessions import Lock, Servers, Session
from tests.support.waiting import PATIENCE, until


def due(servers):
    return [servers.due_at(server) for server in range(3)]


def test_the_others_are_only_asked_if_a_server_is_late_or_fails():
    servers = Servers(3, ttl=20_000, sent=100)
    assert due(servers) == [4_100, 5_100, 5_100]
    servers.on_sent(0, 4_100)
    servers.on_failed(0)
    assert due(servers) == [5_300, 4_100, 4_100]


@pytest.mark.parametrize("sent", [1_000, 1_500])
@pytest.mark.parametrize("late_answer", ["on_confirmed", "on_failed"])
def test_the_first_server_to_confirm_is_kept(late_answer, sent):
    servers = Servers(3, ttl=5_000, sent=0)
    servers.on_sent(0, sent)
    servers.on_sent(2, 1_500)
    servers.on_confirmed(2)
    getattr(servers, late_answer)(0)
    assert due(servers) == [3_000, 3_000, 2_500]


@pytest.fixture
def session_at(monkeypatch):
    """Opens a session at servers that answer by these functions. Only the test moves its clock."""

    def open_(*answers, ttl):
        clock = Mock(now=0, ticks=lambda: clock.now)
        monkeypatch.setattr(sessions, "SystemClock", lambda: clock)
        monkeypatch.setattr(sessions, "open_session", lambda *_, **__: 1)
        each = [
            Mock(url=str(number), request=lambda *_, answer=answer, **__: answer())
            for number, answer in enumerate(answers)
        ]
        transport = Mock(all_addresses=lambda: each, for_address=lambda address, timeout: address)
        return Session(transport, "s", ttl)

    return open_


@pytest.mark.parametrize("hanging", [1, 2, 4])
def test_servers_that_hang_delay_no_other(session_at, hanging):
    asked = threading.Event()
    with session_at(*[asked.wait] * hanging, asked.set, ttl=0.1) as session:
        session._clock.now = 50
        was_asked = asked.wait(PATIENCE)
        asked.set()
    assert was_asked


def test_a_shorter_interval_and_a_failure_take_effect_at_once(session_at):
    asked = threading.Event()
    with session_at(Mock(side_effect=NotLeader("no")), asked.set, ttl=3_000) as session:
        session._clock.now = 300_000
        session._keep_alive_every(300)
        assert asked.wait(PATIENCE)
    assert session.refusal == ""
    assert session._servers.due_at(1) == 600_000


@pytest.mark.parametrize("ttl", [8, 10])
def test_the_command_of_a_lock_has_time_for_the_replacement_of_a_frozen_leader(session_at, ttl):
    with session_at(Mock(), ttl=ttl) as session:
        assert lock.run(Lock(session, "job", 1), ttl, ["true"]) == 0
    election_s = 1
    assert session._servers.due_at(0) / 1000 + MAX_BUSY_S + election_s < (1 - lock.TERM_LEFT) * ttl


def test_ctrl_c_during_a_check_does_not_block_the_other_threads(session_at):
    def interrupt(frame, event, _):
        """Python may handle a signal whenever it enters a function."""
        if event == "call" and frame.f_code.co_name == "__exit__":
            raise KeyboardInterrupt

    session = session_at(Mock(), ttl=10)
    with suppress(KeyboardInterrupt):
        sys.setprofile(interrupt)
        try:
            session.check()
        finally:
            sys.setprofile(None)
    closer = threading.Thread(target=session.close, daemon=True)
    closer.start()
    closer.join(PATIENCE)
    assert not closer.is_alive()


@pytest.mark.parametrize(
    ("answers", "seconds"), [("broken broken", 9.99), ("broken gone", 0), ("gone broken", 0)]
)
def test_there_is_no_time_to_stop_once_any_server_says_that_the_lock_is_gone(
    session_at, answers, seconds
):
    texts = {"broken": revoked_text(1), "gone": "session 1 is over"}
    with session_at(Mock(), Mock(), ttl=10) as session:
        for server, answer in enumerate(answers.split()):
            session._on_keep_alive_failed(server, SessionUnknown(texts[answer]))
        assert session.lost
        assert session._time_to_stop() == seconds


def test_a_confirmation_counts_from_its_request_and_clears_a_refusal(session_at):
    server = Mock(request=Mock(side_effect=[Forbidden("expired"), NotLeader("no"), None]))
    with session_at(Mock(), ttl=10) as session:
        session._clock.now = 1_500
        for refusal, left in [("expired", 8.49), ("expired", 8.49), ("", 9.49)]:
            session._send_keep_alive(0, server, sent=1_000)
            assert (session.refusal, session.left) == (refusal, left)
    assert server.request.call_args.kwargs == {"retry_overloaded": False, "is_write": False}


def test_the_threads_sleep_until_a_failure_and_end_with_the_session(session_at):
    first, asked = Mock(side_effect=NotLeader("no")), threading.Event()
    with session_at(first, asked.set, ttl=3_000) as session:
        assert all(thread.daemon for thread in session._threads)
        until(lambda: first.called or len(session._changed._waiters) == 2)
        first.assert_not_called()
        session._clock.now = 600_000
        session._on_keep_alive_failed(0, NotLeader("no"))
        assert asked.wait(PATIENCE)
        session._threads = [Mock(wraps=thread) for thread in session._threads]
    assert all(thread.join.called and not thread.is_alive() for thread in session._threads)


def test_a_signal_handler_can_close_a_session_in_the_middle_of_a_check(session_at, monkeypatch):
    monkeypatch.setattr(sessions, "KEEP_ALIVE_TIMEOUT_S", 0.01)
    session = session_at(Mock(), ttl=10)
    with session._guard:
        session.close()
    assert session._transport.with_timeout().request.call_args.args[0] == "DELETE"
