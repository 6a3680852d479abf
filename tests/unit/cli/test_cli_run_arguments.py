"""Tests the description of params and the errors about their values."""

from __future__ import annotations

from typing import Any

import pytest

from grampus.cli.run.arguments import describe_param, given_params, values_for, values_for_new
from grampus.domain.workflow import Param, Schema, Workflow
from grampus.errors import InvalidInput


@pytest.mark.parametrize(
    ("param", "text"),
    [
        ({"name": "p", "required": True}, "p: str, required"),
        ({"name": "p", "default": "a b"}, "p: str, default 'a b'"),
        ({"name": "p", "type": "list", "default": ["é"]}, 'p: list, default ["é"]'),
        ({"name": "p", "nullable": True}, "p: str, default null (text, or null)"),
        (
            {"name": "p", "choices": ["full", "delta"], "required": True},
            "p: str, required (one of full, delta)",
        ),
        ({"name": "p", "type": "colour", "shade": 3, "default": 1}, "p: colour, default 1"),
    ],
)
def test_a_param_is_told_in_one_line(param: dict[str, Any], text: str) -> None:
    assert describe_param(param) == text


def test_a_missing_param_is_told_with_what_it_takes() -> None:
    workflow = Workflow("w", (), (Param("ids", "list", required=True, items=Schema("int")),))
    with pytest.raises(InvalidInput, match=r"-p ids: is missing.*a list, each element a whole"):
        values_for_new(workflow, {})
    assert values_for_new(workflow, {"ids": "3,4"}) == {"ids": [3, 4]}


TYPED = Workflow(
    "w", (), (Param("tag"), Param("day", "date"), Param("any", "json"), Param("ids", "list"))
)


@pytest.mark.parametrize("encoding", ["utf-8", "utf-8-sig", "utf-16"])
@pytest.mark.parametrize(
    ("name", "text"),
    [
        ("p.yaml", "# prod\r\ntag: 1.10\r\nday: 2026-01-02\r\nany: '7'\r\nids: [1, é]\r\n"),
        ("p.json", '{\n\t"tag": "1.10", "day": "2026-01-02", "any": "7", "ids": [1, "é"]\n}'),
        ("p.toml", 'tag = 1.10\nday = 2026-01-02\nany = "7"\nids = [1, "é"]'),
    ],
)
def test_params_from_a_file_keep_their_text_and_types(tmp_path, name, text, encoding):
    (tmp_path / name).write_bytes(text.encode(encoding))
    found = values_for(TYPED, given_params([], [str(tmp_path / name)]))
    assert found == {"tag": "1.10", "day": "2026-01-02", "any": "7", "ids": [1, "é"]}


@pytest.mark.parametrize(
    ("text", "message"),
    [
        ("tag: a\ndya: 1", r"p.yaml:2: .*no param `dya`"),
        ("day: soon", r"p.yaml:1: day"),
        ("tag:", r"p.yaml:1: tag"),
        ("tag: a\ntag: b", "p.yaml:2"),
        ("tag: a\n---\ntag: b", "has to map params"),
        ("tag=a", "has to map params"),
        ("", "has to map params"),
    ],
)
def test_a_wrong_params_file_is_refused(tmp_path, text, message):
    (tmp_path / "p.yaml").write_text(text)
    with pytest.raises(InvalidInput, match=message):
        values_for(TYPED, given_params([], [str(tmp_path / "p.yaml")]))


@pytest.mark.parametrize(
    ("word", "cure"),
    [("no", 'false or "no"'), ("10_000", '10000 or "10_000"'), ("{0: a}", "Put it in quotes")],
)
def test_a_word_that_may_mean_something_else_is_refused(tmp_path, word, cure):
    def read(text):
        (tmp_path / "p.yaml").write_text(f"options:\n  value: {text}\n")
        flow = Workflow("w", (), (Param("options", "json"),))
        return values_for(flow, given_params([], [str(tmp_path / "p.yaml")]))

    with pytest.raises(InvalidInput, match=f"p.yaml:2: .*{cure}"):
        read(word)
    assert read(f"'{word}'") == {"options": {"value": word}}
