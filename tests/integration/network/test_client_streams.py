"""Tests how the client reads events and logs from servers that fail."""

from __future__ import annotations

import json
import threading
from collections.abc import Iterator
from pathlib import Path

import pytest

from grampus.errors import (
    NoQuorum,
    NotFound,
    ProtocolError,
    ServerUnreachable,
    WrongHistory,
)
from grampus.http_client import connections
from grampus.sdk.client import Client
from grampus.sdk.http import streams
from tests.integration.scripted_server import (
    RUN,
    Request,
    Script,
    client_of,
    fact,
    one_after_another,
    piece,
    run_view,
    serving,
)

#: A change of keys.
CHANGE = b'id: 7\nevent: change\ndata: {"revision": 7, "changes": []}\n\n'


@pytest.fixture
def script() -> Iterator[Script]:
    with serving() as script:
        yield script


@pytest.fixture
def client(script: Script, tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> Iterator[Client]:
    with client_of(script, tmp_path, monkeypatch) as client:
        yield client


def test_events_go_on_where_a_broken_stream_ended(script: Script, client: Client) -> None:
    script.answer = one_after_another(
        lambda r: r.stream(fact(3), fact(5), b"id: 7\nevent: x\nda", end=False),
        lambda r: r.stream(b": still here\n\n", end=False),
        lambda r: r.json(503, {"detail": "it starts"}),
        lambda r: r.stream(fact(5), fact(7), fact(9, "run.finished", state="SUCCEEDED")),
    )
    assert [e.revision for e in client.events(RUN)] == [3, 5, 7, 9]
    assert [r.headers["Last-Event-ID"] for r in script.asked] == ["0", "5", "5", "5"]
    assert {r.headers["Authorization"] for r in script.asked} == {"Bearer t0k"}


def test_a_stream_that_a_stopping_server_ended_goes_on(script: Script, client: Client) -> None:
    def answer(request: Request) -> None:
        if not request.path.endswith("/events"):
            # The run ends between the two streams. Its last events still arrive.
            request.json(200, run_view("SUCCEEDED"))
        elif request.headers["Last-Event-ID"] == "0":
            request.stream(fact(3))
        else:
            request.stream(fact(4, "run.finished", state="SUCCEEDED"))

    script.answer = answer
    assert [e.revision for e in client.events(RUN)] == [3, 4]


def test_streams_of_a_finished_run_survive_that_one_server_stops_after_the_other(
    script: Script, client: Client
) -> None:
    """Each of them closes its stream in the middle, as in an upgrade of a cluster."""
    facts = iter([[fact(3)], [fact(4)], [fact(5, "run.finished")]])
    pieces = iter([[piece(0, "a")], [piece(0, "ab")], [piece(0, "abc")], [piece(0, "abc")]])

    def answer(request: Request) -> None:
        if "/events" in request.path:
            request.stream(*next(facts))
        elif "/logs" in request.path:
            request.stream(*next(pieces))
        else:
            request.json(200, run_view("SUCCEEDED"))

    script.answer = answer
    assert [e.revision for e in client.events(RUN)] == [3, 4, 5]
    assert "".join(p.text for p in client.logs(RUN, follow=True)) == "abc"


def test_the_events_of_a_run_that_was_over_are_none_and_end(script: Script, client: Client) -> None:
    script.answer = lambda r: (
        r.stream() if r.path.endswith("/events") else r.json(200, run_view("FAILED"))
    )
    assert list(client.events(RUN, after=9)) == []
    assert len(script.asked) == 3


def test_a_run_that_is_deleted_meanwhile_is_not_found(script: Script, client: Client) -> None:
    script.answer = one_after_another(
        lambda r: r.stream(fact(3), end=False), lambda r: r.json(404, {"detail": "gone"})
    )
    events = client.events(RUN)
    assert next(events).revision == 3
    with pytest.raises(NotFound, match="gone"):
        next(events)


def test_a_stream_that_never_comes_back_is_given_up(
    script: Script, client: Client, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(streams, "RECONNECT_TIMEOUT_MS", 200)
    script.answer = one_after_another(
        lambda r: r.stream(fact(3), end=False), lambda r: r.stream(end=False)
    )
    events = client.events(RUN)
    next(events)
    with pytest.raises(ServerUnreachable, match="keeps closing"):
        next(events)


def test_who_waits_is_told_that_nobody_answers_and_that_somebody_does_again(
    script: Script, client: Client, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(streams, "REPORT_SILENCE_AFTER_MS", 0)
    told: list[str] = []
    client.on_silence(told.append)
    refused = [lambda r: r.json(503, {"detail": "it starts"})] * 4
    script.answer = one_after_another(
        lambda r: r.stream(fact(3), end=False),
        *refused,
        lambda r: r.stream(fact(4, "run.finished")),
    )
    assert [each.revision for each in client.events(RUN)] == [3, 4]
    assert told == ["no server responds", ""]


def test_a_stream_that_ends_for_want_of_a_majority_goes_on_when_there_is_one(
    script: Script, client: Client, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(streams, "REPORT_SILENCE_AFTER_MS", 0)
    told: list[str] = []
    client.on_silence(told.append)
    nobody = {"type": "urn:grampus:problem:no-quorum", "detail": "there is no leader"}
    refused = [lambda r: r.json(503, nobody)] * 4
    script.answer = one_after_another(
        lambda r: r.stream(fact(3)),
        *refused,
        lambda r: r.stream(fact(4, "run.finished")),
    )
    assert [each.revision for each in client.events(RUN)] == [3, 4]
    assert told == ["no majority of the servers responds", ""]


def test_a_stream_begins_elsewhere_when_a_server_hangs(
    script: Script, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setenv("GRAMPUS_STATE", str(tmp_path))
    monkeypatch.setattr(connections, "FIRST_QUESTION_S", 0.05)
    monkeypatch.setattr(connections, "HEALTH_TIMEOUT_S", 0.2)
    over = threading.Event()

    def hang(request: Request) -> None:
        over.wait(10)
        request.stream(fact(3, "run.finished"))

    script.answer = lambda r: r.stream(fact(4, "run.finished"))
    with serving() as first:
        first.answer = hang
        with Client([first.url, script.url], token="t0k", timeout=2) as client:
            assert [each.revision for each in client.events(RUN)] == [4]
        over.set()


@pytest.mark.parametrize("status", [429, 503])
def test_a_stream_begins_elsewhere_when_a_server_has_too_many_or_stops(
    script: Script, tmp_path: Path, monkeypatch: pytest.MonkeyPatch, status: int
) -> None:
    monkeypatch.setenv("GRAMPUS_STATE", str(tmp_path))
    monkeypatch.setattr(streams, "RECONNECT_TIMEOUT_MS", 500)
    script.answer = lambda r: r.stream(fact(4, "run.finished"))
    with serving() as first:
        first.answer = lambda r: r.json(status, {"detail": "256 streams are open"})
        with Client([first.url, script.url], token="t0k", timeout=2) as client:
            assert [each.revision for each in client.events(RUN)] == [4]
        assert len(first.asked) == 1


def test_a_first_stream_does_not_fail_because_one_server_is_cut_off(
    script: Script, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setenv("GRAMPUS_STATE", str(tmp_path))
    nobody = {"type": "urn:grampus:problem:no-quorum", "detail": "there is no leader"}
    script.answer = lambda r: r.stream(CHANGE)
    with serving() as first:
        first.answer = lambda r: r.json(503, nobody)
        with Client([first.url, script.url], token="t0k", timeout=2) as client:
            assert next(client.kv.watch("/a")).revision == 7
        script.answer = first.answer
        with (
            Client([first.url, script.url], token="t0k", timeout=2) as client,
            pytest.raises(NoQuorum, match="there is no leader"),
        ):
            next(client.kv.watch("/a"))


def test_a_watch_that_goes_on_says_that_the_cluster_was_recovered(
    script: Script, client: Client
) -> None:
    """Changes that it has yielded may be undone since."""
    behind = {"type": "urn:grampus:problem:lagging", "detail": "it is at revision 6"}
    recovered = {"type": "urn:grampus:problem:wrong-history", "detail": "read everything anew"}
    script.answer = one_after_another(
        lambda r: r.stream(CHANGE, end=False, Grampus_Seen="h1:5"),
        lambda r: r.json(503, behind),
        lambda r: r.json(409, recovered, Grampus_Seen="h2:4294967296"),
    )
    changes = client.kv.watch("/a")
    assert next(changes).revision == 7
    with pytest.raises(WrongHistory, match="read everything anew"):
        next(changes)
    assert [r.headers.get("Grampus-Seen") for r in script.asked] == [None, "h1:7", "h1:7"]


def test_an_event_that_makes_no_sense_breaks_the_protocol(script: Script, client: Client) -> None:
    script.answer = lambda r: r.stream(b"data: {\n\n")
    with pytest.raises(ProtocolError):
        list(client.events(RUN))


def test_logs_that_break_off_are_told_once(script: Script, client: Client) -> None:
    script.answer = one_after_another(
        lambda r: r.stream(piece(0, "one\n"), piece(4, "tw"), b'{"task', end=False),
        # The new pieces begin in the middle of what was received before.
        lambda r: r.stream(piece(0, "one\ntwo é\n"), piece(11, "x", stream="stderr")),
    )
    told = [(p.offset, p.text) for p in client.logs(RUN)]
    assert told == [(0, "one\n"), (4, "tw"), (6, "o é\n"), (11, "x")]


def test_followed_logs_end_only_with_the_run(script: Script, client: Client) -> None:
    states = iter(["RUNNING", "SUCCEEDED"])
    streams = iter(
        [
            [piece(0, "a")],
            [piece(0, "a"), piece(1, "b", note="")],
            [piece(0, "abc"), piece(0, "", note="gone"), piece(0, "", note="gone")],
            [piece(0, "abc"), piece(0, "", note="gone")],
        ]
    )

    def answer(request: Request) -> None:
        if "/logs" in request.path:
            assert "follow=true" in request.path
            request.stream(*next(streams))
        else:
            request.json(200, run_view(next(states)))

    script.answer = answer
    pieces = list(client.logs(RUN, follow=True))
    assert "".join(p.text for p in pieces) == "abc"
    assert [p.note for p in pieces if p.note] == ["gone"]


def test_after_a_break_the_end_of_a_log_is_not_cut_again(script: Script, client: Client) -> None:
    def piece(offset: int, text: str) -> bytes:
        line = {"task": "a", "attempt": 1, "offset": offset, "next": offset + len(text)}
        return json.dumps({**line, "text": text}).encode() + b"\n"

    states, paths = iter(["RUNNING", "SUCCEEDED"]), []

    def answer(request: Request) -> None:
        if "/logs" not in request.path:
            request.json(200, run_view(next(states)))
            return
        paths.append("tail=2" in request.path)
        request.stream(piece(2, "cd") if len(paths) == 1 else piece(0, "abcdefgh"))

    script.answer = answer
    pieces = list(client.logs(RUN, follow=True, tail=2))
    assert [(p.offset, p.text) for p in pieces] == [(2, "cd"), (4, "efgh")]
    assert paths == [True, False, False]


def test_a_log_that_a_later_stream_has_read_whole_is_complete(
    script: Script, client: Client
) -> None:
    """The servers with copies did not answer for a while. Nobody has written meanwhile."""
    note = {"note": "s2 does not respond", "silent_servers": ["s2"]}
    begun = piece(0, "a"), piece(0, "", stream="stderr", **note)
    streams = [[*begun], [piece(0, "a")], [piece(0, "a")]]

    def answer(request: Request) -> None:
        if "/logs" in request.path:
            pieces = streams.pop(0)
            request.stream(*pieces, end=len(streams) != 2)
        else:
            request.json(200, run_view("SUCCEEDED"))

    script.answer = answer
    silent = {each.stream: each.silent_servers for each in client.logs(RUN, follow=True)}
    assert silent == {"stdout": [], "stderr": []}
    # If the last stream says it too, the log may be incomplete.
    streams[:] = [[*begun], [*begun], [*begun]]
    silent = {each.stream: each.silent_servers for each in client.logs(RUN, follow=True)}
    assert silent == {"stdout": [], "stderr": ["s2"]}


def test_line_separators_inside_a_text_end_no_line(script: Script, client: Client) -> None:
    script.answer = lambda r: r.stream(
        json.dumps({"task": "a", "attempt": 1, "next": 9, "text": "x\u2028y"}).encode("utf-8")[:20],
        json.dumps({"task": "a", "attempt": 1, "next": 9, "text": "x\u2028y"}).encode("utf-8")[20:],
    )
    assert [p.text for p in client.logs(RUN)] == ["x\u2028y"]
