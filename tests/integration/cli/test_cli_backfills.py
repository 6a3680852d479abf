"""`grampus backfill` with the real API and the real ledger."""

from __future__ import annotations

import json
import shlex
from collections.abc import Iterator
from datetime import UTC, datetime
from pathlib import Path
from unittest.mock import Mock

import pytest

from grampus.cli.backfill import progress
from grampus.sdk.client import Client
from tests.integration.cli_node import Call, Node, caller, found

YAML = """
workflow: load
schedule: {cron: "0 2 * * *", tz: Europe/Paris}
tasks:
  a: {shell: "true"}
"""


@pytest.fixture
def node(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> Iterator[Node]:
    with found(tmp_path, monkeypatch) as node:
        yield node


@pytest.fixture
def grampus(node: Node, capsys: pytest.CaptureFixture[str]) -> Call:
    return caller(capsys)


def test_commands_that_steer_print_the_state_as_those_of_runs(
    grampus: Call, tmp_path: Path
) -> None:
    path = tmp_path / "load.yaml"
    path.write_text(YAML)
    assert grampus("workflow", "apply", str(path))[0] == 0
    span = ("--from", "2026-01-01", "--to", "2026-01-03")
    code, id, _ = grampus("backfill", "start", "load", *span)
    id = id.strip()
    assert code == 0
    with Client() as client:
        view = client.backfills.show(id)
    assert view.first == datetime(2026, 1, 1, 1, tzinfo=UTC)
    assert "3 from 2026-01-01 02:00 to 2026-01-03 02:00" in grampus("backfill", "show", id)[1]
    assert grampus("backfill", "pause", id)[:2] == (0, f"{id} PAUSED\n")
    code, out, _ = grampus("backfill", "resume", id, "-o", "json")
    assert (code, json.loads(out)["state"]) == (0, "RUNNING")
    code, out, _ = grampus("backfill", "cancel", "last", "-o", "json")
    assert (code, json.loads(out)["id"], json.loads(out)["state"]) == (0, id, "CANCELLED")


def test_a_moved_schedule_warns_once_in_the_terminal_and_in_python(
    grampus: Call, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    route = "grampus.api.routes.runs.backfills"
    monkeypatch.setattr(f"{route}.describe_former_ticks", lambda *_: ["it has moved"])
    (path := tmp_path / "load.yaml").write_text(YAML)
    assert grampus("workflow", "apply", str(path))[0] == 0
    code, _, err = grampus("backfill", "start", "load", "--from=2026-01-01", "--to=2026-01-01")
    assert (code, err.count("it has moved")) == (0, 1)
    with Client() as client, pytest.warns(UserWarning, match="it has moved"):
        client.backfills.start("load", "2026-01-02", "2026-01-02")


def test_progress_without_a_terminal_says_why_nothing_runs(capsys, monkeypatch) -> None:
    monkeypatch.setattr(progress, "INTERVAL_S", 0)
    client, idle = Mock(), Mock(state="RUNNING", active=0, reason="workflow mail is paused")
    client.backfills.show.side_effect = idle, Mock(state="SUCCEEDED")
    progress._watch_lines(client, "bf-a")
    assert "; waits: workflow mail is paused\n" in capsys.readouterr().err


def test_a_backfill_of_one_of_several_schedules_is_shown_with_its_name(
    grampus: Call, tmp_path: Path
) -> None:
    path = tmp_path / "load.yaml"
    line = 'schedule: {cron: "0 2 * * *", tz: Europe/Paris}'
    path.write_text(YAML.replace(line, 'schedule: {eu: {cron: "0 2 * * *"}, us: "0 8 * * *"}'))
    assert grampus("workflow", "apply", str(path))[0] == 0
    span = ("--from", "2026-01-01", "--to", "2026-01-03")
    id = grampus("backfill", "start", "load/eu", *span)[1].strip()
    assert f"{id} of load/eu, version 1" in grampus("backfill", "show", id)[1]
    assert f"{id}  load/eu v1  " in grampus("backfill", "list")[1]


def test_reverse_begins_with_the_newest_tick_unless_runs_wait_for_earlier_ones(
    grampus: Call, tmp_path: Path
) -> None:
    path = tmp_path / "load.yaml"
    path.write_text(YAML)
    assert grampus("workflow", "apply", str(path))[0] == 0
    start = ("backfill", "start", "load", "--from")
    code, _, err = grampus(*start, "2026-01-03", "--to", "2026-01-01")
    assert code != 0
    assert "--reverse" in err
    code, out, _ = grampus(*start, "2026-01-01", "--to", "2026-01-03", "--reverse", "-o", "json")
    assert (code, json.loads(out)["reverse"], json.loads(out)["next"][:10]) == (
        0,
        True,
        "2026-01-03",
    )
    assert "is not finished" in grampus(*start, "2026-01-01", "--to", "2026-01-03")[2]
    path.write_text(YAML + "  b: {wait: {after: load, tick: previous}}\n")
    assert grampus("workflow", "apply", str(path))[0] == 0
    assert "cannot run newest first" in grampus(*start, "2026-02-01", "--reverse")[2]


def test_a_run_like_another_one_keeps_its_schedule(grampus: Call, tmp_path: Path) -> None:
    path = tmp_path / "load.yaml"
    path.write_text(
        "workflow: load\n"
        'schedule: {eu: {cron: "0 2 * * *"}, asia: {cron: "0 2 * * *", tz: Asia/Tokyo}}\n'
        'params: {start: {type: str, default: "{{ tick.start }}"}}\n'
        'tasks: {a: {shell: "true"}}\n'
    )
    assert grampus("workflow", "apply", str(path))[0] == 0
    with Client() as client:
        first = client.start("load", tick="2026-01-05T02:00+09:00")
        assert client.run(first).params == {"start": "2026-01-04T02:00:00+09:00"}
        again = client.start_like(first, tick="2026-02-05")
        assert client.run(again).params == {"start": "2026-02-04T02:00:00+09:00"}


def test_a_retry_says_how_to_use_a_newer_version(grampus, tmp_path, monkeypatch):
    with Client() as client:  # No scheduler runs here, so no tick can fail.
        backfills = type(client.backfills)
    monkeypatch.setattr(backfills, "retry", backfills.show)
    path = tmp_path / "load.yaml"
    path.write_text(YAML.replace("tasks:", "params: {mode: delta}\ntasks:"))
    grampus("workflow", "apply", str(path))
    span = ("--from", "2026-01-01", "--to", "2026-01-03")
    id = grampus("backfill", "start", "load", *span, "--reverse", "-p", "mode=a b")[1].strip()
    assert "version" not in grampus("backfill", "retry", id)[2]
    path.write_text(path.read_text().replace("true", "echo fixed"))
    grampus("workflow", "apply", str(path))
    *_, said, cancel, start = grampus("backfill", "retry", id)[2].splitlines()
    assert "keeps version 1 of load; to use version 2" in said
    assert grampus(*shlex.split(cancel)[1:])[0] == 0
    assert grampus(*shlex.split(start)[1:])[0] == 0
    with Client() as client:
        old, new = client.backfills.show(id), client.backfills.show("last")
    assert (new.version, new.reverse, new.params) == (2, True, {"mode": "a b"})
    assert (new.first, new.last) == (old.first, old.last)


def test_the_tick_of_a_run_is_shown_in_its_time_zone(grampus, tmp_path):
    path = tmp_path / "load.yaml"
    path.write_text(YAML.replace("Europe/Paris", "Pacific/Auckland"))
    grampus("run", "start", str(path), "--tick", "2026-01-05")
    assert "tick      2026-01-05 02:00:00 +13:00\n" in grampus("run", "show", "last")[1]
    assert "2026-01-05T02:00:00+13:00" in grampus("run", "list", "-o", "json")[1]
