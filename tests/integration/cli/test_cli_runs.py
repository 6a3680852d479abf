"""Tests the commands that start, await, list and delete runs, with the real API."""

from __future__ import annotations

import json
import re
import time
from collections.abc import Iterator
from pathlib import Path

import pytest

from grampus.api.routes.runs import selections
from grampus.cli.run import wait
from grampus.errors import NotFound, UsageError
from grampus.ids import is_run_id
from grampus.sdk.answers import RunsChanged
from grampus.sdk.client import Client
from tests.integration.cli_etl import ETL, Loaded, load_fails, play
from tests.integration.cli_node import TOKEN, Call, Node, Puppet, all_succeed, caller, found, newest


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


def test_start_prints_the_id_and_nothing_else_on_stdout(grampus: Call) -> None:
    code, out, err = grampus("run", "start", "etl", "-p", "year=2014", "-p", "tables=a,b")
    assert code == 0
    assert is_run_id(out.removesuffix("\n"))
    assert f"grampus run cancel {out}" in err + "\n"
    view = json.loads(grampus("run", "show", out.strip(), "-o", "json")[1])
    assert view["params"] == {"year": 2014, "tables": ["a", "b"]}
    assert [t["name"] for t in view["task_runs"]] == ["extract", "load", "report"]


def test_wrong_params_are_told_all_at_once_and_start_nothing(grampus: Call) -> None:
    code, out, err = grampus("run", "start", "etl", "-p", "year=soon", "-p", "tabels=a")
    assert (code, out) == (2, "")
    assert "-p year: 'soon' is not a whole number" in err
    assert "did you mean `tables`?" in err
    assert json.loads(grampus("run", "list", "-o", "json")[1]) == []


def test_a_file_is_applied_only_when_its_run_can_start(grampus: Call, tmp_path: Path) -> None:
    path = tmp_path / "fresh.yaml"
    path.write_text("workflow: fresh\nparams: {n: {type: int}}\ntasks: {a: {shell: 'true'}}\n")
    assert "-p n: is missing" in grampus("run", "start", str(path))[2]
    assert grampus("run", "start", str(path), "-p", "n=x")[0] == 2
    assert grampus("workflow", "show", "fresh")[0] == 6
    assert grampus("run", "start", str(path), "-p", "n=3")[0] == 0


def test_a_name_that_is_nearly_right_is_answered(
    grampus: Call, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.chdir(tmp_path)
    assert "did you mean `etl`?" in grampus("run", "start", "elt")[2]
    assert "did you mean `etl`?" in grampus("run", "start", "elt", "-p", "year=1")[2]
    (tmp_path / "other.py").touch()
    assert "grampus run start other.py" in grampus("run", "start", "other")[2]


def test_the_same_key_is_the_same_run_and_another_request_is_a_conflict(grampus: Call) -> None:
    first = grampus("run", "start", "etl", "--key", "nightly-1", "-o", "json")[1]
    code, again, err = grampus("run", "start", "etl", "--key", "nightly-1", "-o", "json")
    assert code == 0
    assert json.loads(again) == {"id": json.loads(first)["id"], "created": False}
    assert "already started by the same request" in err
    assert grampus("run", "start", "etl", "--key", "nightly-1", "-p", "year=1")[0] == 4


def test_waiting_for_a_run_that_succeeds(node: Node, grampus: Call) -> None:
    with Puppet(node, all_succeed).playing(newest(node)):
        code, out, err = grampus("run", "start", "etl", "--wait")
    assert code == 0
    assert is_run_id(out.strip())
    assert re.search(r"^\d\d:\d\d:\d\d  load +RUNNING +on w1$", err, re.M)
    assert re.search(r"^\d\d:\d\d:\d\d  report +SUCCEEDED +after ", err, re.M)
    assert f"run {out.strip()} of etl SUCCEEDED in " in err


def test_waiting_for_a_run_that_fails_tells_its_last_words(node: Node, grampus: Call) -> None:
    with Puppet(node, load_fails).playing(newest(node)):
        code, out, err = grampus("run", "start", "etl", "--wait", "-o", "json")
    assert code == 1
    view = json.loads(out)
    assert (view["state"], view["counts"]["FAILED"]) == ("FAILED", 1)
    assert re.search(r"load +RETRYING +attempt 2: ValueError: no rows", err)
    assert "load FAILED (attempt 2 of 2)" in err
    assert "    Traceback (most recent call last):\n" in err
    assert f"grampus run logs {view['id']} load" in err


def test_of_many_tasks_only_those_that_fail_are_told(
    node: Node, grampus: Call, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(wait, "MAX_TASKS_IN_FULL", 1)
    with Puppet(node, load_fails).playing(newest(node)):
        code, _, err = grampus("run", "start", "etl", "--wait")
    assert code == 1
    assert "tasks: only those that do not succeed are shown" in err
    assert re.search(r"load +RETRYING +attempt 2: ValueError: no rows", err)
    assert re.search(r"load +FAILED", err)
    assert not re.search(r"RUNNING +on w1|  SUCCEEDED", err)


def test_waiting_for_a_run_that_is_cancelled(node: Node, grampus: Call, client: Client) -> None:
    run = client.submit("etl").id
    code, out, _ = grampus("run", "cancel", "last")
    assert (code, out) == (0, f"{run} CANCELLED\n")
    code, out, err = grampus("run", "wait", run[:6])
    assert (code, out) == (5, "CANCELLED\n")
    assert f"{run[:6]} is run {run} of etl" in err


def test_wait_leaves_when_its_time_is_up(grampus: Call, client: Client) -> None:
    run = client.submit("etl").id
    begun = time.monotonic()
    code, out, err = grampus("run", "wait", run, "--timeout", "0.5")
    assert time.monotonic() - begun < 30
    assert (code, out) == (130, "")
    assert "has not ended after 500ms and is still running" in err
    assert f"grampus run cancel {run}" in err


def test_what_there_is_not_exits_with_6(grampus: Call, client: Client, node: Node) -> None:
    for arguments in (
        ["run", "show", "last"],
        ["run", "show", "aaaaaaaaaaaa"],
        ["run", "show", "NOT-AN-ID"],
        ["run", "start", "nothing"],
        ["run", "start", "nothing", "-p", "a=1"],
        ["workflow", "show", "nothing"],
        ["workflow", "show", "etl", "--version", "9"],
        ["workflow", "pause", "nothing"],
    ):
        assert (arguments, grampus(*arguments)[:2]) == (arguments, (6, ""))
    run = play(node, client)
    code, _, err = grampus("run", "logs", run, "extrct")
    assert code == 6
    assert "did you mean `extract`?" in err
    assert grampus("run", "result", run, "nobody")[0] == 6
    assert grampus("run", "result", client.submit("etl").id, "load")[0] == 6


def test_a_prefix_of_several_runs_is_refused(node: Node, grampus: Call, client: Client) -> None:
    for id in ("aaaabbbbcccc", "aaaaddddeeee"):
        client._transport.request("POST", "/api/v1/runs", body={"workflow": "etl", "id": id})
    code, _, err = grampus("run", "show", "aaaa")
    assert code == 4
    assert "aaaabbbbcccc and aaaaddddeeee" in err


def test_a_run_is_deleted_when_it_is_over_and_was_meant(
    node: Node, grampus: Call, client: Client
) -> None:
    run = play(node, client)
    assert grampus("run", "delete", "last")[0] == 2
    assert grampus("run", "delete", run[:5], "--yes")[:2] == (0, "")
    with pytest.raises(NotFound):
        client.run(run)
    active = client.submit("etl").id
    assert grampus("run", "delete", active, "--yes")[0] == 4


def test_runs_are_cancelled_and_deleted_by_filters(grampus: Call, client: Client) -> None:
    kept, *_ = (client.submit("etl", {"year": year}).id for year in (2013, 2014, 2014))
    chosen = ("--workflow", "etl", "-p", "year=2014")
    for wrong in (["cancel"], ["delete", "--yes"], ["cancel", kept, *chosen]):
        assert grampus("run", *wrong)[0] == 2
    assert "Cancel 2 runs of etl? There is no terminal" in grampus("run", "cancel", *chosen)[2]
    assert client.cancel_runs("etl", confirm=lambda runs: False).count == 0
    assert "none were deleted" in grampus("run", "delete", *chosen)[2]
    assert grampus("run", "cancel", *chosen, "--yes") == (0, "", "cancelled 2 runs of etl\n")
    deleted = grampus("run", "delete", "--since", "1h", "--yes", "-o", "json")[1]
    assert json.loads(deleted)["count"] == 2
    assert [run.id for run in client.runs()] == [kept]


def test_runs_that_are_created_after_the_question_stay(
    client: Client, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(selections, "RUNS_PER_PAGE", 2)
    monkeypatch.setattr(selections, "COUNTED_PER_PAGE", 2)
    client.submit_many([{"workflow": "etl"}] * 3)
    counts: list[int] = []

    def confirm(runs: RunsChanged) -> bool:
        counts.append(runs.count)
        return client.submit("etl").created

    client.cancel_runs("etl", confirm=confirm, on_progress=lambda runs: counts.append(runs.count))
    assert counts == [3, 2, 3]
    assert [run.state for run in client.runs()] == ["RUNNING", *["CANCELLED"] * 3]


def test_runs_are_listed_newest_first(node: Node, grampus: Call, client: Client) -> None:
    over = play(node, client)
    active = client.submit("etl").id
    ids = [r["id"] for r in json.loads(grampus("run", "list", "-o", "json")[1])]
    assert ids == [active, over]
    assert [x.id for x in client.runs(limit=1)] == [active]
    rows = grampus("run", "list", "--state", "succeeded")[1].splitlines()
    assert len(rows) == 2
    assert rows[1].split()[:5] == [over, "etl", "v1", "SUCCEEDED", "3/3"]
    assert json.loads(grampus("run", "list", "--workflow", "none", "-o", "json")[1]) == []


def test_runs_are_selected_by_states_time_and_params(
    node: Node, grampus: Call, client: Client
) -> None:
    over = play(node, client)
    runs = [client.submit("etl", {"year": year, "tables": ["a", "b"]}).id for year in (2013, 2014)]
    client.cancel(runs[0])

    def listed(*options: str) -> list[str]:
        code, out, err = grampus("run", "list", "-o", "json", *options)
        assert code == 0, err
        return [run["id"] for run in json.loads(out)]

    assert listed("--state", "succeeded", "--state", "CANCELLED") == [runs[0], over]
    assert listed("--since", "1h", "--until", "0s") == [runs[1], runs[0], over]
    assert listed("--until", "1h") == []
    assert listed("--since", "2999-01-01") == []
    assert listed("--workflow", "etl", "-p", "year=2013") == [runs[0], over]
    assert listed("--workflow", "etl", "-p", "year=2013", "-p", "tables=a,b") == [runs[0]]
    wanted = {"year": 2014, "tables": ["a", "b"]}
    found = client.runs("etl", ["RUNNING", "CANCELLED"], params=wanted)
    assert [run.id for run in found] == [runs[1]]
    created = client.run(runs[1]).created
    local = created.astimezone().replace(tzinfo=None)
    assert [run.id for run in client.runs(since=created)] == [runs[1]]
    assert [list(client.runs(parent=run)) for run in (next(client.runs()), "last")] == [[], []]
    assert [run.id for run in client.runs(since=local)] == [runs[1]]
    assert [run.id for run in client.runs(until=local)] == [runs[0], over]


@pytest.mark.parametrize(
    ("options", "told"),
    [
        (["--state", "DONE"], "--state: there is no such state (found DONE"),
        (["--since", "yesterday"], "--since: not a time (found 'yesterday'"),
        (["-p", "year=1"], "-p needs --workflow"),
        (["--workflow", "etl", "-p", "yaer=1"], "did you mean `year`?"),
        (["--workflow", "etl", "-p", "year=soon"], "'soon' is not a whole number"),
    ],
)
def test_a_wrong_filter_is_told(grampus: Call, options: list[str], told: str) -> None:
    code, out, err = grampus("run", "list", *options)
    assert (code, out) == (2, "")
    assert told in err


def test_a_failed_run_says_why(node: Node, grampus: Call, client: Client) -> None:
    run = play(node, client, load_fails)
    why = "load failed after 2 attempts: ValueError: no rows"
    assert grampus("run", "list")[1].splitlines()[1].endswith(f"ago  {why}")
    assert f"state     FAILED: {why}\n" in grampus("run", "show", run)[1]
    failure = {
        "task": "load", "attempt": 2, "tries": 2, "exit": 3, "error": "ValueError: no rows",
        "more": 0, "call": "", "worker": "",
    }  # fmt: skip
    (listed,) = json.loads(grampus("run", "list", "-o", "json")[1])
    shown = json.loads(grampus("run", "show", run, "-o", "json")[1])
    assert (listed["failure"], shown["failure"], shown["reason"]) == (failure, failure, why)
    # The summary tells it once, with the task.
    assert grampus("run", "wait", run)[2].count("ValueError: no rows") == 2


def test_workers_are_listed_with_their_slots(node: Node, grampus: Call) -> None:
    assert json.loads(grampus("worker", "list", "-o", "json")[1]) == []
    Puppet(node, all_succeed)
    head, row = grampus("worker", "list")[1].splitlines()[:2]
    assert head.split()[:6] == ["NAME", "STATE", "GROUP", "BUSY", "ENDPOINTS", "CPU"]
    assert row.split()[:6] == ["w1", "LIVE", "default", "0/4", "0", "12%"]


def test_without_its_token_a_client_is_refused_and_told_where_tokens_are(
    node: Node, grampus: Call, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setenv("GRAMPUS_STATE", str(tmp_path / "other"))
    code, out, err = grampus("run", "list", "--server", node.url)
    assert (code, out) == (4, "")
    assert "GRAMPUS_TOKEN" in err
    file = tmp_path / "token"
    file.write_text(TOKEN + "\n")
    assert grampus("run", "list", "--server", node.url, "--token-file", str(file))[0] == 0
    monkeypatch.setenv("GRAMPUS_TOKEN", TOKEN)
    assert grampus("run", "list", "--server", node.url)[0] == 0
    assert TOKEN not in err


def test_the_client_starts_and_waits(node: Node, client: Client) -> None:
    with Puppet(node, load_fails).playing(newest(node)):
        run = client.start("etl", {"year": 1}, wait=True)
    assert (run.state, run.final, run.params["year"]) == ("FAILED", True, 1)
    tasks = {task.name: task for task in client.tasks(run.id)}
    assert [a.error for a in tasks["load"].attempts] == ["ValueError: no rows"] * 2
    assert client.task(run, "load") == tasks["load"]
    assert client.result(run.id, "extract") == {"rows": 3}
    kinds = [event.type for event in client.events("last")]
    assert (kinds[0], kinds[-1]) == ("run.submitted", "run.finished")
    assert [p.text for p in client.logs("last", "extract")] == ["extract was here\n"]


def test_a_param_that_is_not_utf8_is_refused(client: Client) -> None:
    with pytest.raises(UsageError, match="not valid UTF-8"):
        client.submit("etl", {"file": "caf\udce9.csv"})


def test_an_option_overrides_the_params_file(grampus: Call, tmp_path: Path) -> None:
    (file := tmp_path / "params.yaml").write_text("year: 2013\ntables: [a, b]\n")
    _, out, _ = grampus("run", "start", "etl", "-p", "year=2014", "--params-file", str(file))
    view = json.loads(grampus("run", "show", out.strip(), "-o", "json")[1])
    assert view["params"] == {"year": 2014, "tables": ["a", "b"]}


@pytest.mark.parametrize(
    "command",
    [
        "run cancel last", "run cancel last load", "run pause last", "run resume last",
        "run retry last", "run set last load succeeded", "run delete last --yes",
        "run approve last load", "run decline last load", "run exec last -- true",
        "run open last 6006", "dataset undo last", "submit --no-folder --resume last",
    ],
)  # fmt: skip
def test_last_changes_or_enters_only_a_run_that_you_started(command, grampus, client, monkeypatch):
    with monkeypatch.context() as elsewhere:
        elsewhere.setattr("grampus.sdk.operations.recent_runs.StartedRuns.record", lambda *_: None)
        run = client.submit("etl").id
    code, _, err = grampus(*command.split())
    assert code != 0
    assert "`grampus run list`" in err
    assert run in grampus("run", "show", "last")[1]
    assert not client.run(run).final
