"""Lists, waits and cleanups give the same results on a node and in `local()`."""

from __future__ import annotations

import importlib
import re
import sys
from pathlib import Path

import pytest

from grampus.sdk.local import run_local
from tests.support.processes.node import Ground, until

MANUAL = (Path(__file__).parents[3] / "docs/workflows/conditions.md").read_text()
FLOWS = """
import os
from dataclasses import dataclass
from datetime import date
from enum import Enum
from pathlib import Path

from grampus import default, ended, shell, task, workflow

class Colour(Enum):
    RED = "r"

@dataclass
class Table:
    name: str

@task
def find():
    return [date(2026, 1, 2), (1, "a"), Path("/in/a b"), Colour.RED, Table("t")]

@task
def sizes():
    return {date(2026, 1, 2): 3}

@task
def same(value):
    return value

@task
def show(value):
    return repr(value)

@task
def day_of(day: date):
    return day.day

@workflow
def typed(letters: list[str] = ["a", "b", "c", "d", "e"]):
    found = find()
    show.map(same.map(found))
    shell("echo text={{ item }} >> $GRAMPUS_OUTPUT", name="text", map=found)
    show.options(name="pairs").map(zip(found, letters))
    show.options(name="items").map(sizes().items())
    day_of.map([date(2026, 1, 7)])

@task
def make():
    with open(os.environ["GRAMPUS_OUTPUT"], "a") as file:
        file.write("id=vm-1\\n")
    raise RuntimeError("no disk")

@workflow(on_failure="continue")
def partial():
    made = make()
    same.options(name="remove", cleanup=made)(made.id)
    same.options(name="tell", after=ended(made))(default(made, "nothing"))
    command = "test {{ item }} != b && echo id={{ item }} >> $GRAMPUS_OUTPUT"
    some = shell(command, name="some", map=["a", "b", "c"], max_failed=1)
    same.options(name="all", cleanup=some)(some)
    same.options(name="gaps")(some)
"""
EXPECTED = {
    "typed": {
        "show": ["datetime.date(2026, 1, 2)", "(1, 'a')", "PosixPath('/in/a b')",
                 "<Colour.RED: 'r'>", "Table(name='t')"],
        "text": [{"text": t} for t in ("2026-01-02", '[1,"a"]', "/in/a b", "r", '{"name":"t"}')],
        "pairs": ["(datetime.date(2026, 1, 2), 'a')", "((1, 'a'), 'b')",
                  "(PosixPath('/in/a b'), 'c')", "(<Colour.RED: 'r'>, 'd')",
                  "(Table(name='t'), 'e')"],
        "items": ["(datetime.date(2026, 1, 2), 3)"],
        "day_of": [7],
    },
    "partial": {
        "remove": "vm-1",
        "tell": "nothing",
        "all": [{"id": "a"}, {"id": "c"}],
        "gaps": [{"id": "a"}, None, {"id": "c"}],
    },
}  # fmt: skip


@pytest.fixture(scope="module")
def ground(tmp_path_factory):
    ground = Ground(tmp_path_factory.mktemp("maps"))
    with ground.up(slots=4):
        yield ground


@pytest.fixture
def client(ground):
    with ground.client(timeout=60) as client:
        yield client


def printed(client, run, task):
    return "".join(piece.text for piece in client.logs(run, task))


@pytest.mark.parametrize("name", EXPECTED)
def test_on_a_node(ground, client, name):
    client.apply(ground.write("list_flows.py", FLOWS))
    run = client.start(name).id
    until(lambda: client.run(run).ended)
    assert {task: client.result(run, task) for task in EXPECTED[name]} == EXPECTED[name]


@pytest.mark.parametrize("name", EXPECTED)
def test_in_this_process(tmp_path, monkeypatch, name):
    (tmp_path / "list_flows.py").write_text(FLOWS)
    monkeypatch.syspath_prepend(tmp_path)
    try:
        outputs = run_local(
            getattr(importlib.import_module("list_flows"), name), {}, raises=False
        ).outputs
    finally:
        sys.modules.pop("list_flows", None)
    assert {task: outputs[task] for task in EXPECTED[name]} == EXPECTED[name]


def test_a_cleanup_removes_what_a_failed_map_has_made_and_a_retry_makes_it_again(ground, client):
    [text] = re.findall(r"```yaml\n(# machines.yaml\n.*?)```", MANUAL, re.DOTALL)
    client.apply(ground.write("machines.yaml", text))
    run = client.start("machines").id
    until(lambda: client.run(run).ended)
    assert [printed(client, run, f"remove.{n}") for n in (0, 1)] == [
        "remove vm-a\n",
        "remove vm-b\n",
    ]
    client.retry(run)
    until(lambda: client.run(run).ended)
    assert [element.attempt for element in client.elements(run, "make")][:2] == [2, 2]


def test_a_cleanup_gets_what_a_cancelled_task_has_written(ground, client, tmp_path):
    text = f"""
workflow: cancelled
tasks:
  make:
    shell: (echo id=7; printf cut) >> $GRAMPUS_OUTPUT; touch {tmp_path}/made; sleep 60
  remove: {{shell: "echo {{{{ tasks.make.output.id }}}}", cleanup: make}}
"""
    client.apply(ground.write("cancelled.yaml", text))
    run = client.start("cancelled").id
    until((tmp_path / "made").exists)
    client.cancel(run)
    until(lambda: client.run(run).ended)
    assert printed(client, run, "remove") == "7\n"
    assert not client.tasks(run)[0].output
