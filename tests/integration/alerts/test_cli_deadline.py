"""`--timeout` of the commands that wait."""

from __future__ import annotations

import pytest

from grampus.sdk.client import Client
from tests.integration.cli_etl import ETL, Loaded, load_fails, play
from tests.integration.cli_node import caller, found

DAILY = 'workflow: daily\nschedule: {cron: "0 2 * * *"}\ntasks:\n  a: {shell: "true"}\n'
BRIEFLY = ("--timeout", "0.1")


@pytest.fixture
def node(tmp_path, monkeypatch):
    with found(tmp_path, monkeypatch) as node:
        yield node


@pytest.fixture
def client(node):
    with Client() as client:
        client.apply_loaded(Loaded(ETL))
        yield client


@pytest.fixture
def grampus(client, capsys):
    return caller(capsys)


def test_start_and_retry_stop_waiting_and_the_run_continues(node, client, grampus):
    for command in ("retry", play(node, client, load_fails)), ("start", "etl"):
        code, out, err = grampus("run", *command, "--wait", *BRIEFLY)
        assert (code, "has not ended after 100ms" in err) == (130, True)
        assert not client.run(out.strip()).final


def test_a_backfill_continues(node, grampus, tmp_path):
    (tmp_path / "daily.yaml").write_text(DAILY)
    grampus("workflow", "apply", str(tmp_path / "daily.yaml"))
    start = ("start", "daily", "--from", "2026-01-01", "--to", "2026-01-02", "--wait")
    for command in start, ("show", "last", "--watch"):
        code, _, err = grampus("backfill", *command, *BRIEFLY)
        assert (code, "has not ended after 100ms" in err) == (130, True)


@pytest.mark.parametrize(
    "command",
    [
        "run start etl",
        "run retry last",
        "backfill start etl --from 2026-01-01",
        "note run a.ipynb",
        "model score m --in a.csv --out b",
        "worker drain w1",
    ],
)
def test_a_timeout_that_cannot_be_used_starts_nothing(client, grampus, command):
    code, _, err = grampus(*command.split(), *BRIEFLY)
    assert (code, "--timeout needs --wait" in err) == (2, True)
    code, _, err = grampus(*command.split(), "--wait", "--timeout", "soon")
    assert (code, "'soon'" in err) == (2, True)
    assert not list(client.runs())
