"""Tests the requests of the client to servers that fail: repetitions, other servers, errors."""

from __future__ import annotations

import json
import os
import threading
import time
from collections.abc import Callable, Iterator
from pathlib import Path
from types import SimpleNamespace
from typing import Any

import pytest

from grampus.domain.workflow import Shell, Task, Workflow
from grampus.errors import (
    GrampusError,
    InvalidInput,
    NoQuorum,
    NotFound,
    OutcomeUnknown,
    Overloaded,
    ProtocolError,
    Refused,
    ServerUnreachable,
    Unauthorized,
)
from grampus.http_client import transport
from grampus.sdk.client import Client
from grampus.sdk.http.discovery import publish
from grampus.sdk.loading.load import Loaded
from tests.integration.scripted_server import (
    RUN,
    Request,
    Script,
    client_of,
    fact,
    one_after_another,
    run_view,
    serving,
)


@pytest.fixture
def script() -> Iterator[Script]:
    with serving() as script:
        yield script


@pytest.fixture
def client(script: Script, tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> Iterator[Client]:
    with client_of(script, tmp_path, monkeypatch) as client:
        yield client


def test_a_start_whose_answer_got_lost_is_sent_again_with_the_same_id(
    script: Script, client: Client
) -> None:
    def lose(request: Request) -> None:
        request.close_connection = True

    script.answer = one_after_another(lose, lambda r: r.json(202, {"id": RUN, "created": False}))
    assert client.submit("w").id == RUN
    first, second = (json.loads(r.body) for r in script.asked)
    assert first == second
    assert len(first["id"]) == 12


def test_a_start_that_nobody_answers_may_have_happened(script: Script, client: Client) -> None:
    """The same command again would start a second run, so the error names the first one."""

    def lose(request: Request) -> None:
        request.close_connection = True

    script.answer = lose
    with pytest.raises(OutcomeUnknown, match="before you repeat it: grampus run show") as lost:
        client.submit("w")
    assert str(lost.value).endswith(json.loads(script.asked[0].body)["id"])
    script.shutdown()
    script.server_close()  # Now nobody can have received it.
    with pytest.raises(ServerUnreachable, match="no server responds") as refused:
        client.submit("w")
    assert not isinstance(refused.value, OutcomeUnknown)


def test_two_starts_have_two_ids_and_a_key_takes_their_place(
    script: Script, client: Client
) -> None:
    script.answer = lambda r: r.json(202, {"id": RUN, "created": True})
    client.submit("w")
    client.submit("w")
    client.submit("w", {"a": 1}, key="k-1", priority=3)
    bodies = [json.loads(r.body) for r in script.asked]
    assert bodies[0]["id"] != bodies[1]["id"]
    assert bodies[2] == {"workflow": "w", "params": {"a": 1}, "priority": 3}
    assert script.asked[2].headers["Idempotency-Key"] == "k-1"


def test_what_must_not_be_sent_twice_is_not(script: Script, client: Client) -> None:
    def lose(request: Request) -> None:
        request.close_connection = True

    script.answer = lose
    with pytest.raises(OutcomeUnknown, match="may have been carried out"):
        client.delete(RUN)
    assert len(script.asked) == 1


def test_what_must_not_be_sent_twice_has_the_time_of_all_servers(
    script: Script, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    """During an election, a write is answered only when there is a leader again."""
    monkeypatch.setenv("GRAMPUS_STATE", str(tmp_path))
    elected = threading.Event()

    def answer(request: Request) -> None:
        elected.wait(1.5)
        request.json(200, {"revision": 7})

    script.answer = answer
    with serving() as second, serving() as third:
        with Client([script.url, second.url, third.url], token="t0k", timeout=3) as client:
            assert client.kv.put("/a", "1") == 7
        assert (second.asked, third.asked) == ([], [])


def test_who_has_no_majority_is_asked_last_and_only_when_all_are_alone_it_is_an_error(
    script: Script, client: Client
) -> None:
    """This includes requests that are not idempotent: the server has not carried them out."""
    nobody = {"type": "urn:grampus:problem:no-quorum", "detail": "its disk does not respond"}
    with Script(("127.0.0.1", 0)) as other:
        thread = threading.Thread(target=other.serve_forever, args=[0.01])
        thread.start()
        script.answer = lambda r: r.json(503, nobody)
        other.answer = lambda r: r.json(200, {})
        with Client([script.url, other.url], token="t0k", timeout=2) as both:
            both.delete(RUN)
            both.delete(RUN)
            assert (len(script.asked), len(other.asked)) == (1, 2)
            other.answer = lambda r: r.json(503, nobody)
            with pytest.raises(NoQuorum, match="its disk does not respond"):
                both.delete(RUN)
        assert (len(script.asked), len(other.asked)) == (2, 3)
        other.shutdown()
        thread.join()


def replace_sleep(monkeypatch: pytest.MonkeyPatch, sleep: Callable[[float], None]) -> None:
    """Replaces `time.sleep` for the module `transport` only. Other threads of this process, for
    example those that an earlier test left, still sleep, and their calls are not recorded.
    """
    monkeypatch.setattr(transport, "time", SimpleNamespace(sleep=sleep))


def test_too_much_to_do_is_tried_again_after_a_while(
    script: Script, client: Client, monkeypatch: pytest.MonkeyPatch
) -> None:
    waits: list[float] = []
    replace_sleep(monkeypatch, waits.append)
    script.answer = one_after_another(
        lambda r: r.json(429, {"detail": "busy"}, Retry_After="2"),
        lambda r: r.json(429, {"detail": "busy"}, Retry_After="Wed, 21 Oct 2026 07:28:00 GMT"),
        lambda r: r.json(503, {"detail": "not yet"}, Retry_After="99999"),
        lambda r: r.json(200, {"items": []}),
    )
    assert client.workers() == []
    assert waits == [2, 1, transport.MAX_RETRY_AFTER_S]


def test_too_much_to_do_for_too_long_is_an_error(
    script: Script, client: Client, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(client._transport, "_max_overload_wait_ms", 200)
    script.answer = lambda r: r.json(429, {"detail": "busy"})
    with pytest.raises(Overloaded, match="busy"):
        client.workers()


def test_the_next_server_is_asked_when_one_stops_or_is_gone(
    script: Script, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setenv("GRAMPUS_STATE", str(tmp_path))
    replace_sleep(monkeypatch, lambda seconds: None)
    with Script(("127.0.0.1", 0)) as other:
        thread = threading.Thread(target=other.serve_forever, args=[0.01])
        thread.start()
        other.answer = lambda r: r.json(503, {"detail": "it stops"})
        script.answer = lambda r: r.json(200, {"items": []})
        with Client([other.url, script.url], timeout=2) as client:
            assert client.workers() == []
            assert client.workers() == []
        other.shutdown()
        thread.join()
        url = other.url
    assert (len(other.asked), len(script.asked)) == (1, 2)
    with Client([url, script.url], timeout=2) as client:
        assert client.workers() == []


@pytest.mark.parametrize(
    ("status", "document", "kind", "told"),
    [
        (401, {"detail": "no token"}, Unauthorized, "GRAMPUS_TOKEN"),
        (404, {"detail": "there is no run x"}, NotFound, "there is no run x"),
        (409, {"title": "Conflict"}, Refused, "Conflict"),
        (412, {"detail": "revision 7"}, Refused, "revision 7"),
        (421, {}, Refused, "421"),
        (422, {"detail": "bad", "problems": [{"message": "m", "line": 3}]}, InvalidInput, "3: m"),
        (400, {"detail": "bad"}, InvalidInput, "bad"),
        (500, {"detail": "a defect"}, GrampusError, "a defect"),
        (504, {"detail": "unknown outcome"}, OutcomeUnknown, "may have been carried out"),
        (301, {}, ProtocolError, "is that address a Grampus server"),
    ],
)
def test_each_problem_is_its_error(
    script: Script,
    client: Client,
    status: int,
    document: object,
    kind: type[GrampusError],
    told: str,
) -> None:
    script.answer = lambda r: r.json(status, document)
    with pytest.raises(kind, match=told):
        client.workers()


@pytest.mark.parametrize("body", [[], {}, {"items": 3}, {"items": [{"name": "x"}]}])
def test_an_answer_of_another_shape_breaks_the_protocol(
    script: Script, client: Client, body: object
) -> None:
    script.answer = lambda r: r.json(200, body)
    with pytest.raises(ProtocolError, match="GET /api/v1/workers"):
        client.workers()


def test_pages_are_asked_for_until_there_is_enough(script: Script, client: Client) -> None:
    def answer(request: Request) -> None:
        first = "cursor" not in request.path
        request.json(200, {"items": [run_view("FAILED")] * 3, "next": "c 1" if first else None})

    script.answer = answer
    assert len(list(client.runs(state="FAILED"))) == 6
    assert len(list(client.runs(limit=2))) == 2
    assert [r.path for r in script.asked] == [
        "/api/v1/runs?state=FAILED&limit=100",
        "/api/v1/runs?state=FAILED&limit=100&cursor=c+1",
        "/api/v1/runs?limit=2",
    ]


def test_names_are_quoted_in_addresses(script: Script, client: Client) -> None:
    for name in ("a/../b", "..", "", "x?y#z", "é\n"):
        with pytest.raises(NotFound):
            client.workflow(name)
    assert [r.path.removeprefix("/api/v1/workflows/") for r in script.asked] == [
        "a%2F..%2Fb",
        "%20",
        "%20",
        "x%3Fy%23z",
        "%C3%A9%0A",
    ]


@pytest.mark.parametrize("how", ["ask", "stream"])
def test_a_node_that_began_after_the_client_is_asked_with_its_token(
    script: Script, tmp_path: Path, monkeypatch: pytest.MonkeyPatch, how: str
) -> None:
    monkeypatch.setenv("GRAMPUS_STATE", str(tmp_path))
    monkeypatch.delenv("GRAMPUS_TOKEN", raising=False)

    def answer(request: Request) -> None:
        if request.headers.get("Authorization") != "Bearer t0k":
            request.json(401, {"detail": "send the token"})
        elif "events" in request.path:
            request.stream(fact(3, "run.finished", state="SUCCEEDED"))
        else:
            request.json(200, run_view("SUCCEEDED"))

    script.answer = answer
    with Client(script.url, timeout=2) as client:
        with pytest.raises(Unauthorized):
            client.run(RUN)
        publish(tmp_path, script.url, "that of a node before", os.getpid())
        with pytest.raises(Unauthorized):
            client.run(RUN)
        publish(tmp_path, script.url, "t0k", os.getpid())
        if how == "ask":
            assert client.run(RUN).id == RUN
        else:
            assert next(iter(client.events(RUN))).revision == 3
        # Later requests are answered immediately.
        client.run(RUN)
    assert [a.headers.get("Authorization") for a in script.asked[-2:]] == ["Bearer t0k"] * 2


def test_a_value_of_a_key_that_is_no_text_is_named(client: Client) -> None:
    with pytest.raises(TypeError, match="a value is a str or bytes, not int"):
        client.kv.put("/count", 5)  # type: ignore[arg-type]
    with pytest.raises(TypeError, match="a value is a str or bytes, not int"):
        client.kv.txn([], [{"put": {"key": "/count", "value": 5}}])


@pytest.mark.parametrize("how", ["apply_loaded", "submit_trial"])
def test_a_server_has_more_time_to_check_a_large_workflow(
    script: Script, client: Client, how: str
) -> None:
    def check_slowly(request: Request) -> None:
        time.sleep(0.3)
        request.json(200, {"id": RUN, "name": "w", "version": 1, "created": True})

    def send(count: int) -> Any:
        tasks = tuple(Task(f"t{n}", Shell("true")) for n in range(count))
        with Client(script.url, token="t", timeout=0.1) as hasty:
            return getattr(hasty, how)(Loaded(Workflow("w", tasks), None, Path("w")))

    script.answer = check_slowly
    assert send(5000).created
    assert len(script.asked) == 1
    with pytest.raises((ServerUnreachable, OutcomeUnknown), match="no response in time"):
        send(1)
