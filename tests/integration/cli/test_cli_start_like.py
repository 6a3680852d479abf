"""Tests runs that take over the params or results of an earlier one, from the command line."""

from __future__ import annotations

from collections.abc import Iterator
from datetime import UTC, datetime
from pathlib import Path

import pytest

from grampus.domain.workflow import Param, Shell, Task, Workflow
from grampus.errors import InvalidInput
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


def test_a_run_starts_in_the_middle(node: Node, grampus: Call) -> None:
    run = grampus("run", "start", "etl")[1].strip()
    Puppet(node, all_succeed).run(run)
    code, out, _ = grampus("run", "start", "--like", run, "--from", "report")
    assert code == 0
    with Client() as client:
        states = {task.name: str(task.state) for task in client.tasks(out.strip())}
    # What `load` made was cleaned up.
    assert states == {"load": "READY", "report": "WAITING", "drop": "WAITING"}
    for wrong in (
        ["--from", "load"],
        ["--like", run, "--from", "load", "--tick", "2026-11-21"],
        ["--like", run, "--from", "load", "--trial"],
    ):
        assert grampus("run", "start", *wrong)[0] == 2
    code, _, err = grampus("run", "start", "--like", run, "--from", "nope")
    assert code == 6
    assert "etl has no task nope" in err


def test_a_run_has_the_params_of_another_one_for_another_tick(node: Node, grampus: Call) -> None:
    daily = Workflow(
        "daily",
        (Task("load", Shell("x")),),
        (
            Param("region", "str", default="all", required=False),
            Param("day", "date", default="{{ tick.date }}", required=False),
            Param("until", "date", default="{{ tick.date }}", required=False),
        ),
    )
    node.command(ApplyWorkflow2(1, "daily", newest(), pack_definition(daily.content())))
    given = ["-p", "region=north", "-p", "until=2026-12-31"]
    first = grampus("run", "start", "daily", "--tick", "2026-11-20", *given)[1].strip()
    code, out, _ = grampus("run", "start", "--like", first, "--tick", "2026-11-21")
    assert code == 0
    with Client() as client:
        run = client.run(out.strip())
        assert run.params == {"region": "north", "day": "2026-11-21", "until": "2026-12-31"}
        assert run.tick == datetime(2026, 11, 21, tzinfo=UTC)
        assert [task.state for task in client.tasks(run)] == ["READY"]
        again = client.start_like(run, params={"region": "south"}, tick="2026-11-22")
        assert again.params == {"region": "south", "day": "2026-11-22", "until": "2026-12-31"}
        # Without a tick, the run is for now.
        now = client.start_like(first)
        assert now.params["day"] == f"{now.tick:%Y-%m-%d}" != "2026-11-20"
        with pytest.raises(InvalidInput, match="leave out `from` to run all tasks"):
            client.start_like(run, "load", tick="2026-11-22")
    code, _, err = grampus("run", "start", "etl", "--like", first)
    assert (code, f"run {first} is one of daily, not of etl" in err) == (2, True)


def test_a_default_of_an_earlier_version_becomes_that_of_the_new_one(
    node: Node, grampus: Call
) -> None:
    for version, day in enumerate(("{{ tick.date }}", "day-{{ tick.date }}"), 1):
        daily = Workflow(
            "daily",
            (Task("load", Shell("x")),),
            (Param("day", "str", default=day, required=False),),
        )
        node.command(ApplyWorkflow2(version, "daily", newest(), pack_definition(daily.content())))
        if version == 1:
            first = grampus("run", "start", "daily", "--tick", "2026-11-20")[1].strip()
    code, out, _ = grampus("run", "start", "--like", first, "--tick", "2026-11-21")
    assert code == 0
    with Client() as client:
        assert client.run(out.strip()).params == {"day": "day-2026-11-21"}


FAMILY = """
workflow: inner
tasks: {only: {shell: "echo 1"}}
---
workflow: outer
params: {region: {type: str}, day: {type: date, default: "{{ tick.date }}"}}
tasks: {first: {workflow: inner}}
"""


def test_a_file_is_published_with_the_workflows_that_it_starts(
    node: Node, grampus: Call, tmp_path: Path
) -> None:
    file = tmp_path / "family.yaml"
    file.write_text(FAMILY)
    first = grampus("run", "start", str(file), "-p", "region=north")[1].strip()
    file.write_text(FAMILY.replace("echo 1", "echo 2"))
    for key, is_repeated in ((), False), (("--key", "k"), False), (("--key", "k"), True):
        code, out, err = grampus("run", "start", str(file), "--like", first, *key)
        assert (code, "was already started by the same request" in err) == (0, is_repeated)
    with Client() as client:
        assert [client.workflow(name).version for name in ("inner", "outer")] == [2, 1]
        assert client.run(out.strip()).params["region"] == "north"


def test_a_refused_start_publishes_nothing(node: Node, grampus: Call, tmp_path: Path) -> None:
    file = tmp_path / "family.yaml"
    file.write_text(FAMILY)
    first = grampus("run", "start", str(file), "-p", "region=north", "-p", "day=2026-11-20")[1]
    like = ("run", "start", str(file), "--like", first.strip())
    changed = FAMILY.replace("echo 1", "echo 2")
    for text, options, message in (
        (changed, ["--tick", "banana"], "banana"),
        (changed, ["--key", ""], "key"),
        (changed, ["-p", "day=soon"], "-p day"),
        (changed.replace("region", "place"), [], "-p place"),
        (changed.replace("{type: date, ", "{type: int, ").replace('"{{ tick.date }}"', "3"), [],
         "params.day: not of type int"),
    ):  # fmt: skip
        file.write_text(text)
        code, _, err = grampus(*like, *options)
        assert (code, message in err, "published" in err) == (2, True, False), err
    # The day was a default before, so it may have another type now.
    plain = grampus("run", "start", "outer", "-p", "region=north")[1].strip()
    code, _, err = grampus("run", "start", str(file), "--like", plain)
    assert code == 0, err


def test_the_retry_of_a_single_task_has_a_dry_run(node: Node, grampus: Call) -> None:
    single = Workflow("single", ETL.tasks[:1])
    node.command(ApplyWorkflow2(1, "single", newest(), pack_definition(single.content())))
    run = grampus("run", "start", "single")[1].strip()
    Puppet(node, all_succeed).run(run)
    code, out, err = grampus("run", "retry", run, "--from", "load", "--dry-run")
    assert (code, "load" in out) == (0, True), err
    with Client() as client:
        assert client.task(run, "load").state == "SUCCEEDED"
