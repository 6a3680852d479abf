"""`grampus run elements` with the real API and the real ledger."""

from __future__ import annotations

import json
from collections.abc import Iterator
from pathlib import Path

import pytest

from grampus.ledger.runs.commands import BeginLeadership
from grampus.ledger.runs.flow_commands import AddItems, DecideTasks, Decision, FillMap
from grampus.ledger.runs.queries.work.open_work import open_work
from grampus.sdk.client import Client
from tests.integration.cli_node import Call, Node, caller, found

YAML = """
workflow: many
tasks:
  load: {shell: "echo {{ item }}", map: [1, 2, 3], max_parallel: 3}
"""


@pytest.fixture
def node(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> Iterator[Node]:
    with found(tmp_path, monkeypatch) as node:
        yield node


@pytest.fixture
def grampus(node: Node, capsys: pytest.CaptureFixture[str]) -> Call:
    return caller(capsys)


def test_a_list_that_is_cut_says_so_also_with_json(
    node: Node, grampus: Call, tmp_path: Path
) -> None:
    path = tmp_path / "many.yaml"
    path.write_text(YAML)
    assert grampus("workflow", "apply", str(path))[0] == 0
    with Client() as client:
        run = client.submit("many").id
    epoch = node.command(BeginLeadership(1, "n", 1))
    ((_, index, opened),) = node.ask(node.reads.query(open_work, 9))  # type: ignore[misc]
    node.command(AddItems(1, epoch, run, index, opened, 0, ((3, b"[1,2,3]"),)))
    node.command(DecideTasks(1, epoch, (Decision(run, index, opened, "go", total=3),)))
    for key in node.ask(node.reads.query(open_work, 9)):  # type: ignore[attr-defined]
        node.command(FillMap(1, epoch, *key))

    code, out, err = grampus("run", "elements", run, "load", "--limit", "2", "-o", "json")
    assert (code, [each["name"] for each in json.loads(out)]) == (0, ["load.0", "load.1"])
    assert "there are more: --limit 20 shows them" in err
    code, out, err = grampus("run", "elements", run, "load", "--state", "ready")
    assert [line.split()[:2] for line in out.splitlines()[1:]] == [
        [f"load.{n}", "READY"] for n in range(3)
    ]
    assert "more" not in err
