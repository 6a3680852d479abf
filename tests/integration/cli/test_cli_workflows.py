"""Tests the commands and client methods for workflows with the real API."""

from __future__ import annotations

import importlib.util
import json
import os
from collections.abc import Iterator
from pathlib import Path

import pytest

from grampus.domain.workflow import Schedule, Workflow
from grampus.errors import UsageError
from grampus.sdk.client import Client
from tests.integration.cli_etl import ETL, TASKS, Loaded
from tests.integration.cli_node import Call, Node, caller, found


@pytest.fixture
def node(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> Iterator[Node]:
    with found(tmp_path, monkeypatch) as node:
        yield node


@pytest.fixture
def client(node: Node) -> Iterator[Client]:
    with Client() as client:
        client.apply_loaded(Loaded(ETL))
        yield client


@pytest.fixture
def grampus(client: Client, capsys: pytest.CaptureFixture[str]) -> Call:
    return caller(capsys)


def test_workflows_are_listed_shown_paused_and_deleted(grampus: Call, client: Client) -> None:
    later = Schedule(cron="0 6 * * *", tz="Europe/Paris")
    other = Workflow("other", TASKS[:1], schedule=later)
    assert client.apply_loaded(Loaded(other)).note == ""
    names = [w["name"] for w in json.loads(grampus("workflow", "list", "-o", "json")[1])]
    assert names == ["etl", "other"]
    assert "0 6 * * * Europe/Paris" in grampus("workflow", "list")[1]
    assert grampus("workflow", "pause", "etl")[:2] == (0, "")
    assert "etl, version 1, PAUSED" in grampus("workflow", "show", "etl")[1]
    run = client.submit("etl").id
    assert client.run(run).state == "QUEUED"
    assert grampus("workflow", "delete", "etl", "--yes")[0] == 4
    assert "still paused" not in grampus("workflow", "resume", "other")[2]
    assert "paused" not in grampus("workflow", "list")[1]
    client.pause_schedule("other")
    assert "ACTIVE, schedule paused " in grampus("workflow", "list")[1].splitlines()[2]
    assert "grampus schedule resume other" in grampus("workflow", "resume", "other")[2]
    assert grampus("workflow", "resume", "etl") == (0, "", "etl is resumed\n")
    assert client.run(run).state == "RUNNING"
    assert grampus("workflow", "delete", "other", "--yes")[:2] == (0, "")
    assert [w.name for w in client.workflows()] == ["etl"]


def test_the_list_names_the_paused_ones_of_several_schedules(grampus: Call, client: Client) -> None:
    schedules = dict.fromkeys(("asia", "eu", "us"), Schedule(cron="0 6 * * *"))
    client.apply_loaded(Loaded(Workflow("report", TASKS[:1], schedules=schedules)))
    for name, state in ("eu", "schedule eu paused"), ("us", "schedules eu, us paused"):
        client.pause_schedule(f"report/{name}")
        _, etl, report = grampus("workflow", "list")[1].splitlines()
        assert f"ACTIVE, {state} " in report
        assert "paused" not in etl


def test_versions_are_listed_newest_first(grampus: Call, client: Client) -> None:
    client.apply_loaded(Loaded(Workflow("etl", TASKS[:1])))
    rows = grampus("workflow", "versions", "etl")[1].splitlines()
    assert [row.split()[0] for row in rows] == ["VERSION", "2", "1"]
    found = json.loads(grampus("workflow", "versions", "etl", "-o", "json")[1])
    assert [(each["version"], each["trial"]) for each in found] == [(2, False), (1, False)]
    assert grampus("workflow", "versions", "nothing")[0] == 6


def test_a_bundle_goes_before_its_workflow_and_only_once(node: Node, client: Client) -> None:
    from grampus.ids import content_hash

    bundle = os.urandom(2_000_000)
    loaded = Loaded(Workflow("b", TASKS[:1], bundle=content_hash(bundle)), bundle)
    assert client.apply_loaded(loaded).created
    assert node.blobs.size(content_hash(bundle)) == len(bundle)
    assert not client.apply_loaded(loaded).created


def test_the_client_applies_files_and_workflow_functions(client: Client, tmp_path: Path) -> None:
    file = tmp_path / "two.py"
    file.write_text(
        "from grampus import shell, workflow\n"
        "@workflow\ndef one(): shell('true', name='a')\n"
        "@workflow\ndef two(day: str = 'x'): shell('true', name='a')\n"
    )
    assert [(a.name, a.version) for a in client.apply(file)] == [("one", 1), ("two", 1)]
    spec = importlib.util.spec_from_file_location("two", file)
    assert spec is not None
    assert spec.loader is not None
    module = importlib.util.module_from_spec(spec)
    spec.loader.exec_module(module)
    run = client.start(module.two, {"day": "y"})
    assert (run.workflow, run.params) == ("two", {"day": "y"})
    with pytest.raises(UsageError):
        client.apply(print)
