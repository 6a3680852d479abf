"""Notebooks as tasks on a real node, and the commands of the user page."""

from __future__ import annotations

import json
import re
import shlex
from collections.abc import Iterator
from pathlib import Path
from typing import Any

import pytest

from grampus.domain.run import RunState
from grampus.sdk.client import Client
from tests.support.manual.pages import comes_out, commands_of
from tests.support.processes.node import Ground
from tests.support.samples.notebooks import notebook

pytestmark = pytest.mark.workbench

PAGE = Path(__file__).parents[3] / "docs" / "data/notebooks.md"
#: Files in the commands of the page.
FILES = ("report.ipynb", "copy.ipynb", "executed.ipynb")

REPORT = notebook("rows = 1", "print('rows:', rows)", "{'total': sum(range(rows + 1))}")


@pytest.fixture(scope="module")
def ground(tmp_path_factory: pytest.TempPathFactory) -> Iterator[Ground]:
    ground = Ground(tmp_path_factory.mktemp("notebooks"))
    with ground.up(slots=4):
        yield ground


@pytest.fixture
def client(ground: Ground) -> Iterator[Client]:
    with ground.client() as client:
        yield client


def log_of(client: Client, run: Any) -> str:
    return "".join(piece.text for piece in client.logs(run))


def test_the_user_page_is_true(ground: Ground, client: Client) -> None:
    ground.write("report.ipynb", REPORT)
    folder = str(ground.folder)
    for command, wanted in commands_of(PAGE.read_text()):
        words = shlex.split(command)[1:]
        words = [f"{folder}/{word}" if word in FILES else word for word in words]
        done = ground.cli(*words, timeout=120)
        assert done.returncode == 0, done.stderr
        wanted = re.sub(r"\d+ B|\S+(?= ago)|\byou\b", "…", wanted)
        assert comes_out(wanted, done.stdout), (command, done.stdout)
    assert "rows = 3" in Path(folder, "executed.ipynb").read_text()
    page = PAGE.read_text()
    (declared,) = re.findall(r"```yaml\n(.*?)```", page, re.S)
    run = client.start(ground.write("nightly.yaml", declared), wait=True)
    assert (run.state, client.result(run, "report")) == (RunState.SUCCEEDED, {"total": 10})
    assert "the total is 10" in log_of(client, run)


def test_a_cell_fails(client: Client) -> None:
    client.notes.put("bad.ipynb", notebook("print('before')", "1 / 0", "print('after')"))
    run = client.wait(client.notes.run("bad.ipynb"))
    assert run.state == RunState.FAILED
    assert run.failure is not None
    assert "cell [2] failed: ZeroDivisionError: division by zero" in run.failure.error
    log = log_of(client, run)
    assert "before" in log
    assert "----> 1 1 / 0" in log
    cells = json.loads(client.result_bytes(run, "notebook"))["cells"]
    assert [len(cell["outputs"]) for cell in cells] == [1, 1, 0]
    assert cells[1]["outputs"][0]["ename"] == "ZeroDivisionError"


def test_a_retry_runs_the_same_text(client: Client) -> None:
    flag = "import os; assert os.path.exists(flag); 'first'"
    client.notes.put("again.ipynb", notebook("flag = ''", flag))
    run = client.wait(client.notes.run("again.ipynb", {"flag": "/none"}))
    assert run.state == RunState.FAILED
    client.notes.put("again.ipynb", notebook("flag = ''", "'second'"), replace=True)
    client.retry(run)
    assert client.wait(run).state == RunState.FAILED
    run = client.wait(client.notes.run("again.ipynb", {"flag": "/"}, version=1))
    assert client.result(run, "notebook") == "first"


def test_files_of_the_bundle_and_values_of_all_kinds(ground: Ground, client: Client) -> None:
    folder = ground.folder / "own"
    (folder / "nb").mkdir(parents=True)
    (folder / "nb/kind.txt").write_text("set")
    (folder / "nb/words.py").write_text("def count(text):\n    return len(text.split())\n")
    source = "import words; [words.count(text), data, open('kind.txt').read()]"
    (folder / "nb/count.ipynb").write_text(notebook("text, data = '', None", source))
    (folder / "flow.py").write_text(
        "from grampus import notebook, workflow\n"
        "@workflow\n"
        "def counted(text: str):\n"
        "    data = {'ü': [1.5, None, True]}\n"
        "    notebook(file='nb/count.ipynb', params={'text': text, 'data': data})\n"
    )
    run = client.start(folder / "flow.py", {"text": 'a "b" {{ c'}, wait=True)
    assert run.state == RunState.SUCCEEDED, log_of(client, run)
    assert client.result(run, "notebook") == [4, {"ü": [1.5, None, True]}, "set"]


def test_what_is_missing_is_said(client: Client) -> None:
    client.notes.put("odd.ipynb", notebook("1"))
    client.notes.put("text.txt", "text")
    with pytest.raises(Exception, match="there is no note none"):
        client.notes.run("none.ipynb")
    with pytest.raises(Exception, match="is not a notebook"):
        client.notes.run("text.txt")
    started = client.notes.run("odd.ipynb", {"x": 1}, version=7)
    run = client.wait(started)
    assert run.failure is not None
    assert "there was no notebook odd.ipynb, or no version 7 of it" in run.failure.error


def test_params_follow_their_defaults_in_runs_schedules_and_files(
    ground: Ground, client: Client
) -> None:
    defaults = "dry_run = True\nlimit = 10\nmonth = '202601'\nrelease = '1.0'"
    for path in ("a/weekly.ipynb", "b/weekly.ipynb"):
        client.notes.put(path, notebook(defaults, "[dry_run, limit, month, release]"))
    given = "-p dry_run=False -p limit=None -p month=202602 -p release=1.10".split()
    wanted = [False, None, "202602", "1.10"]
    runs = [ground.cli("note", "run", "a/weekly.ipynb", *given).stdout.strip()]

    schedule = ("note", "schedule", "a/weekly.ipynb", "0 6 1 1 *", "--tz", "Europe/Paris", *given)
    printed = ground.write("weekly.yaml", ground.cli(*schedule, "-o", "yaml").stdout)
    assert "note_weekly" not in [each.name for each in client.workflows()]
    assert ground.cli(*schedule).stdout == "note_weekly\n"
    assert not client.apply(printed)[0].created
    assert client.next_ticks("note_weekly", 1)[0].local[4:].startswith("-01-01T06:00:00+01")
    runs.append(client.submit("note_weekly").id)
    refused = ground.cli("note", "schedule", "b/weekly.ipynb", "0 6 * * *")
    assert (refused.returncode, "another name with --name" in refused.stderr) == (4, True)

    params = "{dry_run: 'False', limit: None, month: 202602, release: 1.10}"
    task = f"{{notebook: {{path: a/weekly.ipynb, params: {params}}}}}"
    file = ground.write("typed.yaml", f"workflow: typed\ntasks: {{notebook: {task}}}")
    runs.append(client.start(file).id)
    assert client.workflow("typed").definition["tasks"][0]["action"]["folder"] == "read"
    for run in runs:
        assert client.wait(run).state == RunState.SUCCEEDED, log_of(client, run)
        assert client.result(run, "notebook") == wanted


CELL_SECRETS = """
workflow: cell_secrets
tasks:
  bundled: {notebook: {file: keys.ipynb}, secrets: [api_key]}
  note: {notebook: keys.ipynb, secrets: [api_key]}
  refused: {notebook: keys.ipynb, secrets: [payroll], optional: true}
"""
WITHOUT_TOKEN = """import os
os.environ["GRAMPUS_STATE"] = os.path.abspath("none")
os.environ["GRAMPUS_SERVER"] = os.environ["GRAMPUS_API"]
client = grampus.Client()
client.models.list()
try:
    list(client.workflows())
except grampus.GrampusError as error:
    print(error)"""


def test_cells_of_notes_get_only_secrets_for_notes(ground: Ground, client: Client) -> None:
    text = notebook(
        "import grampus\nkey = grampus.context().secrets['api_key']\nprint(key)",
        WITHOUT_TOKEN,
        "key[-5:]",
    )
    ground.write("keys.ipynb", text)
    client.notes.put("keys.ipynb", text)
    client.secrets.put("api_key", "k-81c2-of-flows")
    client.secrets.put("api_key", "k-55a9-of-notes", workflows="grampus.notes")
    client.secrets.put("payroll", "p-17d4-of-flows")
    run = client.start(ground.write("cell_secrets.yaml", CELL_SECRETS), wait=True)
    assert run.state == RunState.SUCCEEDED, log_of(client, run)
    assert [client.result(run, task) for task in ("bundled", "note")] == ["flows", "notes"]
    assert "cells can only use notes and models" in log_of(client, run)
    shown = ground.cli("run", "show", run.id).stdout
    assert "secret put payroll --for grampus.notes" in " ".join(shown.split())
