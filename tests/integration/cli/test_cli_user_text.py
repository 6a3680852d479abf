"""Text from users can't control a terminal or become a spreadsheet formula."""

from __future__ import annotations

import csv
import json
from types import SimpleNamespace

import pytest

from grampus.cli.output import note, print_table
from grampus.cli.run.tracking.metrics import _print_points
from tests.integration.cli_node import caller, found

TEXT = "one\x1b]0;title\x07\x1b[2J\x9b2J\r\u202etwo"


def is_plain(output: str) -> bool:
    return output.replace("\n", "").isprintable()


def test_commands_escape_the_text_of_a_workflow(tmp_path, monkeypatch, capsys):
    definition = {
        "workflow": "w",
        "description": f"{TEXT}\nruns      forged",
        "params": {"p": {"type": "str", "default": TEXT, "description": TEXT}},
        "schedule": {"a": {"cron": "0 3 * * *", "params": {"p": TEXT}}},
        "tasks": {"a": {"shell": f"echo '{TEXT}'", "env": {"A": TEXT}}},
    }
    (tmp_path / "w.yaml").write_text(json.dumps(definition))
    monkeypatch.chdir(tmp_path)
    commands = (
        "workflow apply w.yaml", "workflow show w", "workflow show w -o json", "workflow list",
        "workflow diff w", "schedule list", "run start w", "run show last", "run list",
        "run history last", "audit list",
    )  # fmt: skip
    with found(tmp_path, monkeypatch):
        for command in commands:
            code, out, err = caller(capsys)(*command.split())
            assert code == 0, err
            assert is_plain(out + err), command
            assert "\nruns      forged" not in out


def test_messages_and_the_headings_of_tables_are_escaped(capsys):
    note(TEXT)
    print_table(["TASK", TEXT], [["a", TEXT]])
    assert all(is_plain(each) and "two" in each for each in capsys.readouterr())


@pytest.mark.parametrize("text", ["=3+3", "+A1", "-1+2", "@SUM(A1)", "\t=1", " =1"])
def test_csv_has_no_formulas_and_keeps_negative_numbers(text, capsys):
    client = SimpleNamespace(curves=lambda run, task: {text: [(0, -1.5, 0, 1)]})
    rows = [
        SimpleNamespace(run="r", task="a", name="a", metrics={}, params={text: value})
        for value in (text, "-1e-3")
    ]
    _print_points(client, rows, None)
    first, second = csv.DictReader(capsys.readouterr().out.splitlines())
    assert first["metric"] == first[f"'{text}"] == f"'{text}"
    assert (second["value"], second[f"'{text}"]) == ("-1.5", "-1e-3")
