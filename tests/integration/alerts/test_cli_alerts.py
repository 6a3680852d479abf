"""Rules for alerts on the command line."""

from __future__ import annotations

import json
from collections.abc import Iterator
from pathlib import Path

import pytest

from grampus.domain.run import AttemptState
from grampus.ledger.alerts.commands import OpenNotification
from grampus.ledger.runs.commands import BeginLeadership
from grampus.sdk.client import Client
from tests.integration.cli_node import Call, Node, Puppet, caller, found


@pytest.fixture
def node(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> Iterator[Node]:
    file = tmp_path / "etl.yaml"
    file.write_text("workflow: etl_nightly\ntasks: {a: {shell: 'true'}}\n")
    node: Node
    with found(tmp_path, monkeypatch) as node:
        with Client() as client:
            client.apply(file)
            client.connections.put("team", "https://chat.example/services/x", kind="slack")
        yield node


@pytest.fixture
def grampus(node: Node, capsys: pytest.CaptureFixture[str]) -> Call:
    return caller(capsys)


@pytest.mark.parametrize(
    "command", [("add", "--on", "failed", "--to", "team", "--for"), ("mute", "--for", "2h")]
)
@pytest.mark.parametrize(
    ("pattern", "message"),
    [
        ("etl_nigthly", "there is no workflow etl_nigthly yet (did you mean `etl_nightly`?)"),
        ("crm_*", "there is no workflow crm_* yet"),
        ("etl_nightly", ""),
        ("etl_*", ""),
        ("*", ""),
    ],
)
def test_a_pattern_without_a_workflow_is_noticed(
    grampus: Call, command: tuple[str, ...], pattern: str, message: str
) -> None:
    code, _, errors = grampus("alert", *command, pattern)
    assert code == 0
    assert errors.splitlines()[1:] == [message] * bool(message)


@pytest.mark.parametrize(
    ("ended", "other", "overlaps"),
    [
        ("etl_a", "*", True),
        ("etl_*", "etl_a", True),
        ("etl_*", "e*", True),
        ("etl", "etl_*", False),
    ],
)
def test_the_end_of_a_mute_names_those_that_still_apply(
    grampus: Call, ended: str, other: str, overlaps: bool
) -> None:
    for pattern in (ended, other):
        grampus("alert", "mute", pattern, "--for", "1h")
    code, _, errors = grampus("alert", "mute", ended, "--for", "0")
    assert code == 0
    assert (f"{other} is still muted" in errors) == overlaps
    assert ("is not muted any more" in errors) != overlaps


@pytest.mark.parametrize(("pattern", "is_noted"), [("etl_*", True), ("*", False)])
def test_a_pattern_of_a_channel_is_said_to_select_no_alerts(
    grampus: Call, pattern: str, is_noted: bool
) -> None:
    addresses = "--from", "a@example.org", "--to", "b@example.org"
    code, _, errors = grampus("connection", "put", "m", "smtp://mail", *addresses, "--for", pattern)
    assert code == 0
    assert ("--for does not select its alerts" in errors) == is_noted


def test_who_deletes_a_connection_hears_of_its_rules(grampus: Call) -> None:
    grampus("alert", "add", "--on", "failed", "--to", "team")
    code, _, errors = grampus("connection", "delete", "team", "--yes")
    assert code == 0
    assert errors.splitlines() == [
        "rule 1 sends alerts to it; to remove the rule: grampus alert remove 1",
        "the connection team for * is deleted",
    ]


def test_the_log_as_json_has_the_alerts_of_each_message(grampus: Call, node: Node) -> None:
    grampus("alert", "add", "--on", "failed", "--to", "team")
    puppet = Puppet(node, lambda task, attempt: ("", AttemptState.FAILED, None))
    with Client() as client:
        for _ in range(2):
            puppet.run(client.start("etl_nightly").id)
    epoch = node.command(BeginLeadership(1, "n1", 1))
    assert isinstance(epoch, int)
    node.command(OpenNotification(2, epoch, "team"))  # type: ignore[arg-type]
    (message,) = json.loads(grampus("alert", "log", "-o", "json")[1])
    assert (message["count"], message["title"]) == (2, "2 runs failed: etl_nightly")
    assert [alert["event"] for alert in message["alerts"]] == ["failed"] * 2
    assert "2 runs failed: etl_nightly" in grampus("alert", "log")[1]
