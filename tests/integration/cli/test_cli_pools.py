"""`grampus pool`, the client and both languages with the real API and the real ledger."""

from __future__ import annotations

import json
from collections.abc import Iterator
from pathlib import Path

import pytest

from grampus.domain.workflow import PoolClaim
from grampus.ledger.runs.commands import BeginLeadership, OpenWorkerSession, StartAttempts
from grampus.ledger.runs.flow_commands import AddItems, DecideTasks, Decision, FillMap
from grampus.ledger.runs.queries.work.open_work import open_work
from grampus.sdk.client import Client
from grampus.sdk.loading.load import load
from grampus.sdk.loading.yaml.dump import dump
from tests.integration.cli_node import Call, Node, caller, found

YAML = """
workflow: etl
tasks:
  load: {shell: "true", pool: warehouse}
  more: {shell: "true", pool: {warehouse: 2}}
"""
PYTHON = """
from grampus import shell, workflow


@workflow
def etl():
    shell("true", name="load", pool="warehouse")
    shell("true", name="more", pool={"warehouse": 2})
"""


@pytest.fixture
def node(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> Iterator[Node]:
    with found(tmp_path, monkeypatch) as node:
        yield node


@pytest.fixture
def grampus(node: Node, capsys: pytest.CaptureFixture[str]) -> Call:
    return caller(capsys)


def test_both_languages_say_the_same(tmp_path: Path) -> None:
    definitions = []
    for name, text in (("etl.yaml", YAML), ("etl_too.py", PYTHON)):
        (tmp_path / name).write_text(text)
        (loaded,) = load(tmp_path / name)
        definitions.append(loaded.workflow.tasks)
    assert definitions[0] == definitions[1]
    assert [task.pool for task in definitions[0]] == [
        PoolClaim("warehouse"),
        PoolClaim("warehouse", 2),
    ]
    (tmp_path / "again.yaml").write_text(dump(loaded.workflow))
    (again,) = load(tmp_path / "again.yaml")
    assert again.workflow.tasks == definitions[0]


def test_a_pool_from_its_creation_to_its_end(node: Node, grampus: Call, tmp_path: Path) -> None:
    path = tmp_path / "etl.yaml"
    path.write_text(YAML)
    code, out, err = grampus("workflow", "apply", str(path))
    assert (code, out) == (4, "")
    assert "there is no pool warehouse. Create it first, such as with `grampus pool set" in err
    code, out, err = grampus("pool", "set", "warehouse", "2")
    assert (code, out) == (0, ""), err
    assert "pool warehouse has 2 places" in err
    assert grampus("workflow", "apply", str(path))[0] == 0
    assert "uses      pool warehouse\n" in grampus("workflow", "show", "etl")[1]

    with Client() as client:
        run = client.submit("etl").id
        epoch = node.command(BeginLeadership(1, "n", 1))
        opened = OpenWorkerSession(1, "w1", "i", "m", "b", True, "default", 4)
        session = node.command(opened)
        node.command(StartAttempts(1, epoch, session, run, [(1, 1)]))
        pool = client.pools.show("warehouse")
        assert (pool.places, pool.used, pool.waiting) == (2, 2, 1)
        assert [(each.run, each.task, each.worker) for each in pool.holders] == [
            (run, "more", "w1")
        ]
    code, out, err = grampus("pool", "list")
    assert out.splitlines()[1].split() == ["warehouse", "2", "of", "2", "1", f"{run}/more"]
    code, out, err = grampus("pool", "show", "warehouse")
    assert "2 of 2 places in use" in out
    assert "more/1" in out
    code, out, err = grampus("pool", "set", "warehouse", "1", "-o", "json")
    assert json.loads(out)["places"] == 1
    code, out, err = grampus("pool", "delete", "warehouse", "--yes")
    assert code == 4
    assert "tasks of etl use pool warehouse: change them first" in err


def test_wrong_pools_are_refused(grampus: Call, tmp_path: Path) -> None:
    path = tmp_path / "etl.yaml"
    wrong = YAML.replace("pool: warehouse", "pool: 'a b'").replace("warehouse: 2", "a: 1, b: x")
    path.write_text(wrong + "  nap: {sleep: 1s, pool: {warehouse: 0}}\n")
    _, _, err = grampus("workflow", "validate", str(path))
    assert "tasks.load.pool: not a valid name of a pool" in err
    assert "tasks.more.pool: cannot be used" in err
    assert "{NAME: PLACES}" in err
    assert "tasks.nap.pool" in err
    code, _, err = grampus("pool", "set", "a b", "1")
    assert (code, "not a valid name of a pool" in err) == (2, True)
    assert grampus("pool", "show", "warehouse")[0] == 6


@pytest.mark.parametrize("written", ["[warehouse, crm]", "{crm: 1, warehouse: 1}"])
def test_a_task_with_several_pools_is_a_user_of_each(
    grampus: Call, tmp_path: Path, written: str
) -> None:
    path = tmp_path / "copy.yaml"
    path.write_text(f"workflow: copy\ntasks: {{copy: {{shell: 'true', pool: {written}}}}}\n")
    grampus("pool", "set", "crm", "1")
    assert "there is no pool warehouse" in grampus("workflow", "apply", str(path))[2]
    grampus("pool", "set", "warehouse", "1")
    assert grampus("workflow", "apply", str(path))[0] == 0
    assert "pool crm, pool warehouse" in grampus("workflow", "show", "copy")[1]
    assert "crm: 1\n      warehouse: 1" in grampus("workflow", "show", "copy", "-o", "yaml")[1]
    for name in ("crm", "warehouse"):
        assert f"tasks of copy use pool {name}" in grampus("pool", "delete", name, "--yes")[2]


def test_all_missing_pools_are_named_at_once(grampus, tmp_path):
    path = tmp_path / "etl.yaml"
    path.write_text(YAML.replace("{warehouse: 2}", "[crm, warehouse]"))
    code, _, err = grampus("workflow", "apply", str(path))
    assert code == 4
    assert "`grampus pool set warehouse 3`" in err
    assert "`grampus pool set crm 3`" in err


def test_a_map_whose_elements_wait_for_a_pool_is_explained_by_its_name(node, grampus, tmp_path):
    path = tmp_path / "etl.yaml"
    path.write_text('workflow: etl\ntasks: {load: {shell: "true", pool: crm, map: [a, b]}}')
    assert grampus("pool", "set", "crm", "0")[0] == 0
    run = grampus("run", "start", str(path))[1].strip()
    epoch = node.command(BeginLeadership(1, "n", 1))
    ((_, index, opened),) = node.ask(node.reads.query(open_work, 9))
    node.command(AddItems(1, epoch, run, index, opened, 0, ((2, b'["a","b"]'),)))
    node.command(DecideTasks(1, epoch, (Decision(run, index, opened, "go", total=2),)))
    for key in node.ask(node.reads.query(open_work, 9)):
        node.command(FillMap(1, epoch, *key))
    code, out, err = grampus("run", "explain", "last", "load", "-o", "json")
    assert code == 0, err
    assert [each["task"] for each in json.loads(out)["tasks"]] == ["load", "load.0"]
