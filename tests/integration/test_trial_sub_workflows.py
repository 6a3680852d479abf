"""A trial never runs a published sub-workflow in place of a different one in the tried code."""

import re
import shlex
import sys
from pathlib import Path

import pytest
from cli_node import caller, found

from grampus.errors import Refused
from grampus.sdk.client import Client

CHILD = """
import helper
from grampus import start, task, workflow

@task
def count(n: int):
    return helper.scale(n) + 1

@workflow(description="Cleans.")
def clean(n: int = 1):
    return count(n * 2)
"""
PARENT = """
@task
def report():
    return "old"

@workflow({options})
def nightly():
    {call}
    report()
"""
MIDDLE = "\n@workflow\ndef middle():\n    clean()\n"
IMPORTS = "from grampus import start, task, workflow\nfrom child import clean\n"
TRIAL = "run", "start", "flows.py:nightly", "--trial"


def parent(call="clean()", options=""):
    return PARENT.format(call=call, options=options)


def edit(file, old, new):
    text = Path(file).read_text()
    assert old in text
    Path(file).write_text(text.replace(old, new))


@pytest.fixture
def cli(tmp_path, monkeypatch, capsys):
    (tmp_path / "code").mkdir()
    monkeypatch.chdir(tmp_path / "code")
    Path("helper.py").write_text("def scale(n):\n    return n\n")
    Path("flows.py").write_text(CHILD + parent())
    with found(tmp_path, monkeypatch):
        yield caller(capsys)


def succeeds(cli, *command):
    code, _, error = cli(*command)
    assert code == 0, error


def refusal(cli, *command):
    code, output, error = cli(*command)
    assert (code, output) == (4, ""), error
    return error


def follow(cli, advice, command):
    succeeds(cli, *shlex.split(re.search(rf"grampus ({command} .*)", advice)[1]))


@pytest.mark.parametrize(
    "rest",
    [
        parent("clean.map([1, 2])"),
        parent("start('clean')"),
        parent(options="dynamic=True"),
        MIDDLE + parent("middle()"),
    ],
    ids=["map", "by name", "dynamic", "nested"],
)
def test_an_edited_task_of_a_sub_workflow_is_refused_until_it_is_published(cli, rest):
    Path("flows.py").write_text(CHILD + rest)
    succeeds(cli, "workflow", "apply", "flows.py")
    succeeds(cli, *TRIAL)
    edit("flows.py", "+ 1", "+ 2")
    advice = refusal(cli, *TRIAL)
    assert "clean: flows.py has changed since v1" in advice
    follow(cli, advice, "run start")
    follow(cli, advice, "workflow apply")
    succeeds(cli, *TRIAL)


def test_the_refusal_names_the_cause(cli):
    assert "clean: it isn't published" in refusal(cli, *TRIAL)
    succeeds(cli, "run", "start", "flows.py:clean", "--trial")
    assert "clean: it isn't published" in refusal(cli, *TRIAL)
    succeeds(cli, "run", "start", "flows.py:nightly")
    edit("helper.py", "return n", "return -n")
    assert "clean: helper.py has changed" in refusal(cli, *TRIAL)
    assert "clean: helper.py has changed" in refusal(cli, *TRIAL, "--like", "last")
    edit("flows.py", "n * 2", "n * 3")
    assert "clean: its definition has changed" in refusal(cli, *TRIAL)


def test_edits_that_the_sub_workflow_cannot_notice_are_tried(cli):
    succeeds(cli, "workflow", "apply", "flows.py")
    edit("flows.py", '"old"', '"new"')
    edit("flows.py", "    report()", "    report()\n    report()")
    edit("flows.py", "import helper", "# This moves every line.\nimport helper")
    edit("flows.py", '"Cleans."', '"Tidies.", tags="daily"')
    succeeds(cli, *TRIAL)


def test_a_workflow_outside_the_tried_code_is_started_by_name(cli):
    Path("child.py").write_text(CHILD)
    Path("flows.py").write_text(IMPORTS.splitlines()[0] + parent("start('clean')"))
    succeeds(cli, *TRIAL)
    succeeds(cli, "workflow", "apply", "child.py")
    edit("child.py", "+ 1", "+ 2")
    succeeds(cli, *TRIAL)


@pytest.mark.parametrize("project", ["", "project: p", "project: p\nformat: 2\nworkflows: [.]"])
def test_a_sub_workflow_from_another_file_is_compared_too(cli, project):
    Path("child.py").write_text(CHILD)
    Path("flows.py").write_text(IMPORTS + parent())
    if project:
        Path("grampus.yaml").write_text(project)
    succeeds(cli, "workflow", "apply", ".")
    edit("flows.py", "from child", "import json\nfrom child")
    succeeds(cli, *TRIAL)
    edit("child.py", "+ 1", "+ 2")
    advice = refusal(cli, *TRIAL)
    assert "clean: child.py has changed" in advice
    follow(cli, advice, "workflow apply")
    succeeds(cli, *TRIAL)


@pytest.mark.parametrize("head", [b"", b"\0\xff", b"x" * 2**20], ids=["text", "binary", "large"])
def test_a_file_that_only_the_published_version_has_counts(cli, head):
    Path("rates.dat").write_bytes(head + b"1")
    succeeds(cli, "workflow", "apply", ".")
    succeeds(cli, *TRIAL)
    Path("rates.dat").write_bytes(head + b"2")
    assert "clean: rates.dat has changed" in refusal(cli, *TRIAL)
    Path("rates.dat").unlink()
    assert "clean: rates.dat has changed" in refusal(cli, *TRIAL)


def test_yaml_workflows_of_one_file_are_compared(cli):
    Path("flows.yaml").write_text(
        "workflow: clean\ntasks: {a: {shell: 'true', env: {PGPASSWORD: one}}}\n---\n"
        "workflow: nightly\ntasks: {b: {workflow: clean}}\n"
    )
    succeeds(cli, "workflow", "apply", "flows.yaml")
    succeeds(cli, "run", "start", "flows.yaml", "--trial")
    edit("flows.yaml", "one", "two")
    assert "its definition has changed" in refusal(cli, "run", "start", "flows.yaml", "--trial")


def test_the_client_refuses_files_and_functions(cli, monkeypatch):
    succeeds(cli, "workflow", "apply", "flows.py")
    monkeypatch.syspath_prepend(Path.cwd())
    try:
        import flows

        with Client() as client:
            assert client.start(flows.nightly, trial=True).trial
            edit("helper.py", "return n", "return -n")
            for what in (flows.nightly, Path("flows.py")):
                with pytest.raises(Refused, match=r"clean: helper\.py has changed"):
                    client.start(what, trial=True)
            client.apply(flows.clean)
            for what in (flows.nightly, Path("flows.py")):
                assert client.start(what, trial=True).trial
            assert client.workflow("nightly").version == 1
    finally:
        for name in ("flows", "helper"):
            sys.modules.pop(name, None)
