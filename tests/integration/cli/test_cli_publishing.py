"""Tests the messages of `run start FILE`, trials, and the meaning of `last`."""

from __future__ import annotations

import json
import re
from collections.abc import Iterator
from pathlib import Path

import pytest

from grampus.sdk.client import Client
from grampus.sdk.operations.recent_runs import MAX_CLUSTERS, MAX_RUNS, StartedRuns
from tests.integration.cli_node import Call, Node, Puppet, all_succeed, caller, found

REPORT = """
workflow: report
schedule: {{cron: "0 6 * * *", tz: Europe/Paris}}
params: {{day: {{type: date, default: 2026-01-01}}}}
tasks: {{a: {{shell: "{command}"}}}}
"""


@pytest.fixture
def node(request, tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> Iterator[Node]:
    monkeypatch.delenv("GRAMPUS_RUN", raising=False)
    with found(tmp_path, monkeypatch, getattr(request, "param", None)) as node:
        yield node


@pytest.fixture
def grampus(node: Node, capsys: pytest.CaptureFixture[str]) -> Call:
    return caller(capsys)


def report(folder: Path, command: str = "true") -> str:
    file = folder / "report.yaml"
    file.write_text(REPORT.format(command=command))
    return str(file)


def first(text: str) -> str:
    return text.splitlines()[0]


def test_a_start_of_a_file_says_that_it_publishes_and_when_it_runs_by_itself(
    grampus: Call, tmp_path: Path
) -> None:
    _, out, err = grampus("run", "start", report(tmp_path), "-o", "json")
    assert sorted(json.loads(out)) == ["created", "id"]
    assert re.fullmatch(
        r'report v1 published; scheduled at "0 6 \* \* \*" Europe/Paris,'
        r" next run \d{4}-\d\d-\d\d 06:00; to run a file without publishing it: --trial",
        first(err),
    )
    assert first(grampus("run", "start", report(tmp_path))[2]) == "report is unchanged (v1)"
    grampus("schedule", "pause", "report")
    err = grampus("run", "start", report(tmp_path, "false"))[2]
    assert first(err).startswith("report v2 published (v1 before); its schedule (at ")
    assert "is paused; to run" in first(err)
    plain = tmp_path / "plain.yaml"
    plain.write_text("workflow: report\ntasks: {a: {shell: 'true'}}\n")
    err = grampus("run", "start", str(plain))[2]
    assert first(err).startswith("report v3 published (v2 before); no longer scheduled; to run")


def test_a_trial_publishes_nothing_and_is_called_one(
    node: Node, grampus: Call, tmp_path: Path
) -> None:
    file = report(tmp_path)
    grampus("run", "start", file)
    before = [
        grampus("workflow", *verb, "-o", "json")[1] for verb in (["list"], ["show", "report"])
    ]
    code, out, err = grampus("run", "start", report(tmp_path, "false"), "--trial")
    assert code == 0
    assert first(err) == "report runs as a trial: nothing is published, and no schedule changes"
    assert "version 2, a trial: not published" in grampus("run", "show", out.strip())[1]
    assert "report v2 (trial)" in grampus("run", "list")[1]
    assert json.loads(grampus("run", "show", out.strip(), "-o", "json")[1])["trial"] is True
    after = [grampus("workflow", *verb, "-o", "json")[1] for verb in (["list"], ["show", "report"])]
    assert [re.sub(r'"active_runs": ?\d', "", text) for text in after] == [
        re.sub(r'"active_runs": ?\d', "", text) for text in before
    ]
    assert "--trial needs a file" in grampus("run", "start", "report", "--trial")[2]
    assert "this runs the published version" in grampus("run", "start", "--like", out.strip())[2]


@pytest.mark.parametrize("trial", [(), ("--trial",)])
def test_a_start_that_is_refused_has_published_nothing(
    node: Node, grampus: Call, tmp_path: Path, trial: tuple[str, ...]
) -> None:
    for options, why in (
        (("-p", "day=soon"), "day"),
        (("-p", "dya=2026-01-01"), "did you mean `day`"),
        (("--key", " x "), "key"),
    ):
        code, out, err = grampus("run", "start", report(tmp_path), *options, *trial)
        assert (code, out) == (2, ""), err
        assert why in err
        assert "published" not in err
    assert "there are no workflows yet" in grampus("workflow", "list")[2]


def test_last_is_the_newest_run_of_this_user_from_this_machine(
    node: Node, grampus: Call, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    def last() -> tuple[str, str]:
        _, out, err = grampus("run", "show", "last", "-o", "json")
        run: str = json.loads(out)["id"]
        assert first(err).startswith(f"last is run {run} of report")
        return run, first(err)

    grampus("workflow", "apply", report(tmp_path))
    with Client() as client:
        with monkeypatch.context() as task:
            task.setenv("GRAMPUS_RUN", "a task of some run")
            of_a_task = client.submit("report").id
            assert last()[0] == of_a_task
        none = (
            f"last is run {of_a_task} of report: the newest of all, because you started none from"
            " this machine"
        )
        assert last() == (of_a_task, none)
        mine = grampus("run", "start", "report")[1].strip()
        with monkeypatch.context() as task:
            task.setenv("GRAMPUS_RUN", "a task of some run")
            client.start("report")
            (newest,) = client.submit_many([{"workflow": "report"}])
            # Inside a task, `last` is the newest run of all, which the task has just started.
            assert last()[0] == newest.id
        assert last() == (mine, f"last is run {mine} of report")
        # Runs that a script of the user starts count too.
        by_script = client.start("report")
        assert last()[0] == by_script.id
        many = client.submit_many([{"workflow": "report"}, {"workflow": "nobody"}])
        assert last()[0] == many[0].id
        # Deleted runs do not count.
        Puppet(node, all_succeed).run(many[0].id)
        client.delete(many[0])
        assert last()[0] == by_script.id


@pytest.mark.parametrize("damage", [b"", b"{", b"[1]", b'{"": ["../x", "last", 5]}', b"\0" * 99999])
def test_a_damaged_memory_is_none(tmp_path: Path, damage: bytes) -> None:
    (tmp_path / "started.json").write_bytes(damage)
    started = StartedRuns(tmp_path, {})
    assert started.newest("") == []
    started.record("", "a" * 12)
    assert started.newest("") == ["a" * 12]


def test_the_memory_is_small_and_by_cluster(tmp_path: Path) -> None:
    started = StartedRuns(tmp_path / "new", {})
    runs = [letter * 12 for letter in "abcdefghijklmnop"]
    for cluster in range(2 * MAX_CLUSTERS):
        for run in runs:
            started.record(str(cluster), run)
    assert started.newest("39") == runs[::-1][:MAX_RUNS]
    assert started.newest("0") == []
    assert [path.name for path in (tmp_path / "new").iterdir()] == ["started.json"]
    assert len((tmp_path / "new" / "started.json").read_bytes()) < 5_000
    (tmp_path / "file").touch()
    StartedRuns(tmp_path / "file", {}).record("", runs[0])  # a folder that cannot be written


def test_an_apply_says_when_the_workflow_runs_by_itself(grampus: Call, tmp_path: Path) -> None:
    _, out, err = grampus("workflow", "apply", report(tmp_path))
    assert out == "report 1\n"
    assert err.startswith('report v1 published; scheduled at "0 6 * * *" Europe/Paris, next run 2')
    assert "--trial" not in err
    assert grampus("workflow", "apply", report(tmp_path))[2] == "report is unchanged (v1)\n"
