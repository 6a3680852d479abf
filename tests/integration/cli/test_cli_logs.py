"""Tests the commands for logs and results with the real API."""

from __future__ import annotations

import json
import pickle
import re
import sys
from collections.abc import Iterator
from pathlib import Path
from threading import Timer

import pytest

from grampus.api.logs import reader
from grampus.cli.run.logs import LinePrinter, last_lines
from grampus.domain.run import AttemptState, Value
from grampus.errors import Refused, ServerUnreachable
from grampus.sdk.answers import LogPiece
from grampus.sdk.client import Client
from tests.integration.cli_etl import BOOM, ETL, Loaded, json_value, load_fails, play
from tests.integration.cli_node import Call, Node, caller, found


@pytest.fixture
def node(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> Iterator[Node]:
    with found(tmp_path, monkeypatch) as node:
        yield node


@pytest.fixture
def client(node: Node) -> Iterator[Client]:
    with Client() as client:
        client.apply_loaded(Loaded(ETL))
        yield client


@pytest.fixture
def grampus(client: Client, capsys: pytest.CaptureFixture[str]) -> Call:
    return caller(capsys)


def test_logs_that_are_not_there_are_told(node: Node, grampus: Call, client: Client) -> None:
    run = play(node, client)
    assert "nothing was written\n" in grampus("run", "logs", run, "--attempt", "9")[2]


def test_logs_that_may_be_on_a_silent_server_are_no_empty_logs(
    node: Node, grampus: Call, client: Client, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(reader, "FINAL_WAIT_S", 0.2)
    run = play(node, client)
    node.silent = ["s3"]
    for more in ((), ("load",), ("-f",), ("--tail", "3"), ("-o", "json"), ("--grep", "x")):
        code, out, err = grampus("run", "logs", run, *more)
        assert code == 3
        assert "server s3 does not respond" in err or "server s3 do not respond" in out + err
        assert "nothing was written" not in err
        assert "no line contains" not in err
    node.silent = []
    assert grampus("run", "logs", run)[0] == 0


@pytest.mark.parametrize(
    "options", ["", "--tail 5", "--timestamps", "--tail 5 --timestamps", "--tail 1 --grep o"]
)
def test_missing_output_is_reported_after_the_lines(
    node: Node, grampus: Call, client: Client, monkeypatch: pytest.MonkeyPatch, options: str
) -> None:
    run = play(node, client)
    about = {"task": "load", "attempt": 1, "stream": "stdout"}
    pieces = [
        LogPiece(**about, offset=0, next=8, text="one\ntwo\n"),
        LogPiece(
            **about, offset=8, next=8, text="", note="2 bytes are missing", silent_servers=["s2"]
        ),
    ]
    monkeypatch.setattr(Client, "logs", lambda *_, **__: iter(pieces))
    code, out, err = grampus("run", "logs", run, *options.split())
    assert (code, "does not respond: s2" in err, "two" in out) == (3, True, True)


def test_a_log_that_was_read_later_is_complete(node: Node, grampus: Call, client: Client) -> None:
    run = play(node, client)
    node.silent = ["s3"]
    back = Timer(0.3, lambda: setattr(node, "silent", []))
    back.start()
    code, out, err = grampus("run", "logs", run, "-f")
    back.join()
    assert (code, "may be missing" in err) == (0, False), err
    assert out != ""


def test_logs_of_a_run_say_whose_they_are(node: Node, grampus: Call, client: Client) -> None:
    run = play(node, client, load_fails)
    code, out, err = grampus("run", "logs", run)
    assert (code, err) == (0, "")
    assert out.splitlines() == [
        "extract | extract was here",
        "load | Traceback (most recent call last):",
        "load |   File 'x.py'",
        "load | ValueError: no rows",
        "load/2 | Traceback (most recent call last):",
        "load/2 |   File 'x.py'",
        "load/2 | ValueError: no rows",
    ]


def test_logs_of_one_attempt_are_as_they_were_written(
    node: Node, grampus: Call, client: Client
) -> None:
    run = play(node, client, load_fails)
    assert grampus("run", "logs", run, "load", "--attempt", "2")[1] == BOOM
    assert grampus("run", "logs", run, "load", "--stream", "stdout")[1] == ""
    lines = grampus("run", "logs", run, "extract", "-f", "-o", "json")[1].splitlines()
    assert [json.loads(line)["text"] for line in lines] == ["extract was here\n"]


def test_the_last_lines_of_a_log_are_shown(node: Node, grampus: Call, client: Client) -> None:
    run = play(node, client, load_fails)
    assert grampus("run", "logs", run, "load", "--attempt", "2", "--tail", "1")[1] == (
        "ValueError: no rows"
    )
    assert grampus("run", "logs", run, "--tail", "1")[1].splitlines() == [
        "extract | extract was here",
        "load | ValueError: no rows",
        "load/2 | ValueError: no rows",
    ]
    assert grampus("run", "logs", run, "load", "--attempt", "1", "--tail", "9")[1] == BOOM
    (line,) = grampus("run", "logs", run, "load", "--attempt", "1", "--tail", "2", "-o", "json")[
        1
    ].splitlines()
    piece = json.loads(line)
    assert (piece["text"], piece["next"]) == ("  File 'x.py'\nValueError: no rows", len(BOOM))
    assert piece["offset"] == BOOM.index("  File")


@pytest.mark.parametrize("more", [(), ("--timestamps",)])
def test_a_tail_says_if_it_is_shorter_than_asked(
    node: Node, grampus: Call, client: Client, more: tuple[str, ...]
) -> None:
    text = "".join(f"line {number:04}\n" for number in range(9_000))
    run = play(node, client, lambda task, attempt: (text, AttemptState.SUCCEEDED, None))
    _, out, err = grampus("run", "logs", run, "load", "--tail", "8000", *more)
    lines = out.splitlines()
    assert 5_000 < len(lines) < 8_000
    assert re.search(r"(^|Z )line \d{4}$", lines[0])
    assert err == "load attempt 1 stderr: these are the last 60 kB; for all: without --tail\n"
    _, out, err = grampus("run", "logs", run, "load", "--tail", "5000", *more)
    assert (len(out.splitlines()), err) == (5_000, "")


def test_only_lines_with_a_text_are_shown(node: Node, grampus: Call, client: Client) -> None:
    run = play(node, client, load_fails)
    assert grampus("run", "logs", run, "--grep", "Error")[1].splitlines() == [
        "load | ValueError: no rows",
        "load/2 | ValueError: no rows",
    ]
    select = ("run", "logs", run, "load", "--attempt", "2", "--grep", "e")
    assert grampus(*select)[1] == BOOM
    assert grampus(*select, "--tail", "2")[1] == "  File 'x.py'\nValueError: no rows"
    assert grampus(*select, "--tail", "2", "-f")[1] == "  File 'x.py'\nValueError: no rows"
    code, out, err = grampus("run", "logs", run, "--grep", "nobody wrote this")
    assert (code, out, err) == (0, "", "no line contains nobody wrote this\n")
    code, _, err = grampus("run", "logs", run, "--grep", "")
    assert code == 2
    assert "--grep needs a text" in err
    assert [piece.text for piece in client.logs(run, "load", attempt=1, grep="File")] == [
        "  File 'x.py'\n"
    ]


def test_lines_begin_with_their_time(node: Node, grampus: Call, client: Client) -> None:
    run = play(node, client, load_fails)
    time = r"\d{4}-\d\d-\d\dT\d\d:\d\d:\d\dZ"
    out = grampus("run", "logs", run, "load", "--attempt", "1", "--timestamps")[1]
    assert re.fullmatch(rf"{time} Trace.*\n{time}   File 'x.py'\n{time} ValueError: no rows\n", out)
    out = grampus("run", "logs", run, "--timestamps", "--tail", "1")[1]
    assert re.fullmatch(rf"extract \| {time} extract.*\nload \| {time} V.*\nload/2 \| .*\n", out)


def test_a_terminal_shows_where_the_next_attempt_begins(
    capsys: pytest.CaptureFixture[str], monkeypatch: pytest.MonkeyPatch
) -> None:
    pieces = [
        LogPiece(task="a", attempt=1, text="one"),
        LogPiece(task="a", attempt=2, text="two\n"),
        LogPiece(task="a", attempt=2, text="three\n"),
    ]
    for is_terminal, expected in (
        (False, "onetwo\nthree\n"),
        (True, "one\n==> attempt 2 <==\ntwo\nthree\n"),
    ):
        monkeypatch.setattr(sys.stdout, "isatty", lambda is_terminal=is_terminal: is_terminal)
        printer = LinePrinter(named=False)
        for piece in pieces:
            printer.add(piece)
        printer.end()
        assert capsys.readouterr().out == expected


@pytest.mark.parametrize(
    ("named", "expected"), [(False, "1\n2\n9\n"), (True, "a | 1\na | 2\na | 9\n")]
)
def test_the_two_sides_of_a_gap_do_not_form_a_line(
    capsys: pytest.CaptureFixture[str], named: bool, expected: str
) -> None:
    printer = LinePrinter(named=named)
    printer.add(LogPiece(task="a", attempt=1, text="1\n2"))
    printer.add(LogPiece(task="a", attempt=1, text="9\n", skipped=500))
    printer.end()
    out, err = capsys.readouterr()
    assert out == expected
    assert "500 bytes are missing" in err


def test_attempts_that_start_later_are_followed_from_their_first_line() -> None:
    def piece(attempt: int, text: str) -> LogPiece:
        return LogPiece(task="a", attempt=attempt, text=text)

    pieces = [piece(1, "1\nü\n3\n"), piece(1, "4\n5\n6\n"), piece(2, "7\n8\n9\n")]
    cut = list(last_lines(pieces, 2, {("a", 1)}))
    assert [(p.offset, p.text) for p in cut] == [(2, "ü\n3\n"), (0, "4\n5\n6\n"), (0, "7\n8\n9\n")]


def test_results_are_json_text_or_refused(node: Node, grampus: Call, client: Client) -> None:
    big = json.dumps({"big": "x" * 2_000_000}).encode()
    pickled = pickle.dumps({1, 2})

    def script(task: str, attempt: int) -> tuple[str, AttemptState, Value | None]:
        values = {
            "extract": json_value("two\nlines"),
            "load": Value("json", None, node.blobs.put(big), len(big)),
            "report": Value("pickle", pickled, None, len(pickled)),
        }
        return "", AttemptState.SUCCEEDED, values[task]

    run = play(node, client, script)
    assert grampus("run", "result", run, "extract")[1] == "two\nlines\n"
    assert grampus("run", "result", run, "extract", "-o", "json")[1] == '"two\\nlines"\n'
    assert json.loads(grampus("run", "result", run, "load")[1]) == json.loads(big)
    code, out, err = grampus("run", "result", "last", "report")
    assert (code, out) == (4, "")
    assert "unpickle=True" in err
    with pytest.raises(Refused):
        client.result(run, "report")
    assert client.result(run, "report", unpickle=True) == {1, 2}


def test_bytes_in_a_result_can_be_saved(node: Node, grampus: Call, client: Client) -> None:
    """Bytes in a result, as those of an `http` task."""
    answer = {"status": 200, "headers": {"it's": "zip"}, "body": b"\x00\xff\x00"}
    pickled = pickle.dumps(answer, protocol=5)
    value = Value("pickle", pickled, None, len(pickled))
    run = play(node, client, lambda _task, _attempt: ("", AttemptState.SUCCEEDED, value))
    code, out, err = grampus("run", "result", run, "extract")
    assert (code, out) == (4, "")
    assert "contains 3 bytes of binary data" in err
    (call,) = re.findall(r"write\((.*)\)'", err)
    assert call == f'Client().result("{run}", "extract", unpickle=True)["body"]'
    assert eval(call, {"Client": lambda: client}) == answer["body"]


@pytest.mark.parametrize("options", ["", "--tail 5", "--grep x", "-o json"])
def test_a_log_on_a_worker_that_is_away_is_no_empty_log(
    node: Node, grampus: Call, client: Client, options: str
) -> None:
    class Away(dict):  # type: ignore[type-arg]
        def get(self, *_: object) -> bytes:
            raise ServerUnreachable("w1 is not connected")

    run = play(node, client)
    node.logs = Away()
    code, _, err = grampus("run", "logs", run, *options.split())
    assert (code, "the worker that has it does not respond" in err) == (3, True)
