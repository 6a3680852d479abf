"""Tests what users decide about single tasks, from the command line to the ledger."""

from __future__ import annotations

import getpass
import json
from collections.abc import Iterator
from pathlib import Path

import pytest

from grampus.domain.run import AttemptState, Value
from grampus.domain.workflow import Shell, Task, Workflow
from grampus.errors import Refused
from grampus.ledger.runs.commands import ApplyWorkflow2, pack_definition
from grampus.ledger.versions import newest
from grampus.sdk.client import Client
from tests.integration.cli_node import Call, Node, Puppet, all_succeed, caller, found

ETL = Workflow(
    "etl",
    (
        Task("load", Shell("x")),
        Task("report", Shell("x"), after=("load",)),
        Task("drop", Shell("x"), cleanup="load"),
    ),
)


@pytest.fixture
def node(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> Iterator[Node]:
    with found(tmp_path, monkeypatch) as node:
        node.command(ApplyWorkflow2(1, "etl", newest(), pack_definition(ETL.content())))
        yield node


@pytest.fixture
def grampus(node: Node, capsys: pytest.CaptureFixture[str]) -> Call:
    return caller(capsys)


def load_fails(task: str, attempt: int) -> tuple[str, AttemptState, Value | None]:
    return "no rows\n", AttemptState.FAILED if task == "load" else AttemptState.SUCCEEDED, None


def test_a_cancel_names_what_still_cleans_up(node: Node, grampus: Call) -> None:
    run = grampus("run", "start", "etl")[1].strip()
    told = list[str]()

    def cancel(task: str) -> None:
        if task == "load":
            code, out, err = grampus("run", "cancel", run)
            assert (code, out) == (0, f"{run} CANCELLING\n")
            told.append(err)
        else:
            _, out, _ = grampus("run", "cancel", run, "--now", "-o", "json")
            told.append(json.loads(out)["cleaning"])

    Puppet(node, all_succeed, while_running=cancel).run(run)
    assert "still cleans up: drop" in told[0]
    assert f"grampus run cancel {run} --now" in told[0]
    assert told[1:] == [[]]
    assert grampus("run", "show", run, "-o", "json")[0] == 0


def test_one_task_is_cancelled(node: Node, grampus: Call) -> None:
    run = grampus("run", "start", "etl")[1].strip()
    assert grampus("run", "cancel", run, "report")[:2] == (0, "report CANCELLED\n")
    assert grampus("run", "cancel", run, "report", "--now")[0] == 2
    assert grampus("run", "cancel", run, "nope")[0] == 6
    _, out, _ = grampus("run", "show", run)
    assert f"cancelled by {getpass.getuser()}" in out


def test_a_failed_run_goes_on_with_a_value_by_hand(node: Node, grampus: Call) -> None:
    run = grampus("run", "start", "etl")[1].strip()
    Puppet(node, load_fails).run(run)
    code, out, err = grampus("run", "set", run, "load", "succeeded", "--value", '{"rows": 12}')
    assert (code, out) == (0, "load SUCCEEDED\n")
    assert f"grampus run retry {run}" in err
    with Client() as client:
        assert client.result(run, "load") == {"rows": 12}
        assert client.retry(run).tasks == ("report", "drop")
        Puppet(node, all_succeed).run(run)
        assert client.run(run).state == "SUCCEEDED"
        # A large value is a blob.
        client.set_task(run, "load", "succeeded", ["x" * 100] * 1_000)
        assert len(client.result(run, "load")) == 1_000
        with pytest.raises(Refused, match="was cancelled, and is not run again"):
            client.set_task(client.cancel(client.submit("etl").id, now=True), "load", "skipped")
