"""Tests `grampus kv txn`, which changes several keys in one revision."""

from __future__ import annotations

import io
import json
import sys
from collections.abc import Iterator
from pathlib import Path
from typing import Any

import pytest

from grampus.sdk.client import Client
from tests.integration.cli_node import Call, Node, caller, found


@pytest.fixture
def node(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> Iterator[Node]:
    with found(tmp_path, monkeypatch) as node:
        yield node


@pytest.fixture
def grampus(node: Node, capsysbinary: pytest.CaptureFixture[bytes]) -> Call:
    return caller(capsysbinary)


MOVE: dict[str, Any] = {
    "compare": [{"key": "/owner", "version": 0}],
    "then": [
        {"put": {"key": "/owner", "text": "é me"}},
        {"put": {"key": "/raw", "value": "/w=="}},
        {"get": {"prefix": "/"}},
    ],
    "else": [{"get": {"key": "/owner"}}],
}


def test_then_or_else_is_done_and_the_exit_code_says_which(grampus: Call, tmp_path: Path) -> None:
    file = tmp_path / "move.json"
    file.write_text(json.dumps(MOVE))
    code, out, err = grampus("kv", "txn", str(file))
    assert (code, err) == (0, "")
    assert out.splitlines()[0] == "1"
    assert [line.split()[:3] for line in out.splitlines()[1:]] == [
        ["KEY", "REVISION", "VERSION"], ["/owner", "1", "1"], ["/raw", "1", "1"]
    ]  # fmt: skip
    code, out, err = grampus("kv", "txn", str(file))
    assert code == 4
    assert "/owner" in out
    assert err == "the comparisons do not hold: `else` was done\n"
    with Client() as client:
        assert client.kv.get("/owner").value.decode() == "é me"
        assert client.kv.get("/raw").value == b"\xff"


def test_a_document_comes_from_stdin_and_the_answer_is_one(
    grampus: Call, monkeypatch: pytest.MonkeyPatch
) -> None:
    text = json.dumps({"then": [{"put": {"key": "/a", "text": "1"}}]})
    monkeypatch.setattr(sys, "stdin", io.TextIOWrapper(io.BytesIO(text.encode())))
    code, out, err = grampus("kv", "txn", "-o", "json")
    assert (code, err) == (0, "")
    assert json.loads(out) == {
        "revision": 1, "succeeded": True,
        "results": [{"type": "put", "deleted": 0, "items": [], "more": False}],
    }  # fmt: skip


@pytest.mark.parametrize(
    ("text", "said"),
    [
        ("{", "not valid JSON"),
        (" ", "it.json: the file is empty"),
        ("\udcff", "it.json:1: is not UTF-8"),
        (
            '{"then":\n[{“put”: {}}]}',
            "it.json:2: not valid JSON: U+201C (left double quotation mark): ty",
        ),
        ("[]", "a transaction must be one JSON object"),
        ('{"than": []}', "than: a transaction has no such field (allowed: compare, then, else)"),
        ('{"then": [1], "else": {}}', "else: must be a list of objects"),
        ('{"then": [{"put": {"key": "/a", "value": "no"}}]}', "then.0.put.value: must be base64"),
        ('{"then": [{"put": {"key": "/a", "text": 1}}]}', "then.0.put.text: must be a string"),
        ('{"then": [{"putt": {}}]}', "did you mean `put`"),
        ('{"compare": [{"key": "/a"}]}', "a comparison needs exactly one of these fields"),
    ],
)
def test_a_document_that_means_nothing_is_refused(
    grampus: Call, tmp_path: Path, text: str, said: str
) -> None:
    file = tmp_path / "it.json"
    file.write_bytes(text.encode("utf-8", "surrogateescape"))
    code, out, err = grampus("kv", "txn", str(file))
    assert (code, out) == (2, "")
    assert said in err
    assert grampus("kv", "txn", str(tmp_path / "none.json"))[0] == 2


@pytest.mark.parametrize("encoding", ["utf-8-sig", "utf-16", "utf-16-le"])
def test_a_document_may_be_saved_by_any_editor(
    grampus: Call, tmp_path: Path, encoding: str
) -> None:
    file = tmp_path / "notepad.json"
    text = '{"then": [\r\n{"put": {"key": "/colour", "text": "türkis"}}\r\n]}'
    file.write_bytes(text.encode(encoding))
    assert grampus("kv", "txn", str(file)) == (0, "1\n", "")
    with Client() as client:
        assert client.kv.get("/colour").value.decode() == "türkis"
