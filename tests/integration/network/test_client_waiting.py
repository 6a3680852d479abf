"""Tests how the client waits for the end of a run while servers fail."""

from __future__ import annotations

import threading
import time
from collections.abc import Iterator
from pathlib import Path

import pytest

from grampus.cli import main as cli
from grampus.sdk.client import Client
from grampus.sdk.http import streams, waiting
from tests.integration.scripted_server import (
    RUN,
    TIME,
    Request,
    Script,
    client_of,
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


def test_waiting_survives_a_server_that_is_away_for_a_moment(
    script: Script, client: Client
) -> None:
    def lose(request: Request) -> None:
        request.close_connection = True

    script.answer = one_after_another(
        lambda r: r.json(200, run_view("RUNNING")),
        lose,
        lose,
        lose,
        lambda r: r.json(200, run_view("CANCELLED")),
    )
    assert client.wait(RUN).state == "CANCELLED"


@pytest.mark.parametrize(
    "command", ["backfill show b-1 --watch -o json", "worker drain w1 --wait -o json"]
)
def test_commands_that_wait_survive_a_server_that_is_away_for_a_moment(
    script: Script, client: Client, monkeypatch: pytest.MonkeyPatch, command: str
) -> None:
    backfill = {
        "id": "b-1", "workflow": "w", "version": 1, "first": TIME, "last": TIME, "ticks": 2,
        "created": TIME,
    }  # fmt: skip
    worker = {"session": 1, "name": "w1", "group": "g", "slots": 2, "state": "LIVE", "since": TIME}

    def answer(request: Request) -> None:
        number = len(script.asked)
        if 5 <= number < 12:  # The first requests have begun the wait.
            request.close_connection = True
        elif "/backfills" in request.path:
            state = "RUNNING" if number < 12 else "SUCCEEDED"
            request.json(200, backfill | {"state": state})
        elif "/kv" in request.path or "/interpreters" in request.path:
            request.json(200, {"revision": 1, "items": []})
        else:
            now = worker | {"busy": int(number < 12)}
            request.json(200, now if request.path.endswith("/drain") else {"items": [now]})

    script.answer = answer
    monkeypatch.setattr("grampus.cli.backfill.progress.INTERVAL_S", 0.01)
    monkeypatch.setattr("grampus.cli.commands.worker.POLL_INTERVAL_S", 0.01)
    monkeypatch.setenv("GRAMPUS_TOKEN", "t0k")
    with pytest.raises(SystemExit) as left:
        cli.main([*command.split(), "--server", script.url])
    assert left.value.code == 0


def test_a_run_is_awaited_without_a_stream_when_there_are_too_many(
    script: Script,
    client: Client,
    monkeypatch: pytest.MonkeyPatch,
    capsys: pytest.CaptureFixture[str],
) -> None:
    def answer(request: Request) -> None:
        if "/events" in request.path:
            request.json(429, {"detail": "256 streams are open"})
        elif "/tasks" in request.path:
            request.json(200, {"items": []})
        else:
            is_over = "Prefer" in request.headers
            request.json(200, run_view("SUCCEEDED" if is_over else "RUNNING"))

    script.answer = answer
    monkeypatch.setattr(streams, "RECONNECT_TIMEOUT_MS", 200)
    monkeypatch.setenv("GRAMPUS_TOKEN", "t0k")
    with pytest.raises(SystemExit) as left:
        cli.main(["run", "wait", RUN, "--server", script.url])
    assert left.value.code == 0
    assert "the progress is not shown: 256 streams are open" in capsys.readouterr().err


def test_waiting_ends_when_its_time_is_up(script: Script, client: Client) -> None:
    script.answer = lambda r: r.json(200, run_view("RUNNING"))
    begun = time.monotonic()
    with pytest.raises(TimeoutError, match=f"{RUN} is still RUNNING after 0.3 s"):
        client.wait(RUN, timeout=0.3)
    assert time.monotonic() - begun < 20


def test_the_server_is_asked_to_answer_when_the_run_is_over(script: Script, client: Client) -> None:
    over = threading.Event()

    def answer(request: Request) -> None:
        if "Prefer" in request.headers:
            # This takes longer than the timeout of a request without `Prefer: wait`.
            over.wait(2.5)
            request.json(200, run_view("SUCCEEDED"))
        else:
            request.json(200, run_view("RUNNING"))

    script.answer = answer
    assert client.wait(RUN).state == "SUCCEEDED"
    assert [r.headers.get("Prefer") for r in script.asked] == [None, "wait=10"]


def test_waiting_goes_on_elsewhere_when_a_server_hangs(
    script: Script, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setenv("GRAMPUS_STATE", str(tmp_path))
    monkeypatch.setattr(waiting, "MAX_SERVER_WAIT_S", 1)
    hangs, over = threading.Event(), threading.Event()

    def hang(request: Request) -> None:
        if hangs.is_set():
            over.wait(10)
        hangs.set()
        request.json(200, run_view("RUNNING"))

    with Script(("127.0.0.1", 0)) as first:
        thread = threading.Thread(target=first.serve_forever, args=[0.01])
        thread.start()
        first.answer = hang
        script.answer = lambda r: r.json(200, run_view("SUCCEEDED"))
        with Client([first.url, script.url], token="t0k", timeout=0.6) as client:
            assert client.wait(RUN).state == "SUCCEEDED"
        over.set()
        first.shutdown()
        thread.join()
    assert (len(first.asked), len(script.asked)) == (2, 1)
