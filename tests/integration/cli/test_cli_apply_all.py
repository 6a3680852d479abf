"""`workflow apply` publishes all or nothing, and no workflow without its code."""

import os
from functools import partial
from pathlib import Path

import pytest

from grampus.domain.workflow import Notebook, Sql, Task, Workflow
from grampus.errors import InvalidInput, Refused
from grampus.ledger.runs.commands import OpenWorkerSession
from grampus.sdk.client import Client
from grampus.sdk.loading.loaded import Loaded
from tests.integration.cli_node import caller, found

ACTION = {"type": "shell", "command": "x"}
PLAIN = "tasks: {a: {shell: x}}\n"
POOLED = "tasks:\n  a:\n    shell: x\n    pool: db\n"
CALLING = "tasks:\n  a:\n    python: vacuum_lake:run\n"


@pytest.fixture
def node(tmp_path, monkeypatch):
    with found(tmp_path, monkeypatch) as node:
        (tmp_path / "flows").mkdir()
        monkeypatch.chdir(tmp_path / "flows")
        yield node


@pytest.fixture
def grampus(node, capsys):
    return caller(capsys)


@pytest.fixture
def client(node):
    with Client() as client:
        yield client


def write(name, body, kind="workflow"):
    Path(f"{name}.yaml").write_text(f"{kind}: {name}\n{body}")
    return f"{name}.yaml"


def published(client):
    return {each.name: each.version for each in [*client.workflows(), *client.services()]}


def test_all_faulty_files_are_named_and_nothing_is_published(grampus, client):
    grampus("service", "apply", write("taken", "shell: serve", "service"))
    grampus("workflow", "apply", write("outer", "tasks: {a: {workflow: loop}}"))
    before = published(client)
    files = [
        write("good", PLAIN),
        write("pooled", POOLED),
        write("taken", PLAIN),
        write("guess", "replicas: 1\nmodel: none", "service"),
        write("loop", "tasks:\n  b: {workflow: outer}"),
    ]
    code, out, err = grampus("workflow", "apply", *files)
    assert (code, out, published(client)) == (4, "", before)
    expected = [
        ("error: pooled.yaml:5: tasks.a.pool: there is no pool db", "(in workflow pooled)"),
        ("taken.yaml:1: there is a service taken", "(in workflow taken)"),
        ("guess.yaml:3: model: there is no model none", "(in service guess)"),
        ("loop.yaml:3: tasks.b: loop starts itself: loop → outer → loop", "(in workflow loop)"),
        ("nothing was published", ""),
    ]
    for line, (start, end) in zip(err.splitlines(), expected, strict=True):
        assert line.startswith(start), err
        assert line.endswith(end), err
    grampus("pool", "set", "db", "1")
    assert grampus("workflow", "apply", *files[:2])[:2] == (0, "good 1\npooled 1\n")


def test_every_way_to_apply_is_all_or_nothing(grampus, client):
    file = write("top", f"{POOLED}  b: {{workflow: sub}}\n---\nworkflow: sub\n{PLAIN}")
    assert grampus("run", "start", file)[0] == 4
    for call in (client.apply, client.start):
        with pytest.raises(Refused, match=r"top\.yaml:5: tasks\.a\.pool"):
            call(Path(file))
    services = write("one", "shell: x\n---\nservice: two\nmodel: none", "service")
    assert grampus("service", "apply", services)[0] == 4
    assert published(client) == {}


def test_invalid_definitions_and_refusals_are_reported_together(grampus, client):
    ftp = write("ftp", "tasks:\n  a:\n    sql: {url: 'ftp://x', statement: s}")
    files = write("good", PLAIN), ftp, write("pooled", POOLED), write("lost", CALLING)
    code, _, err = grampus("workflow", "apply", *files)
    assert (code, published(client)) == (2, {})
    for text in ("ftp.yaml:4: tasks.a.sql.url", "pooled.yaml:5", "lost.yaml:4", "nothing was"):
        assert text in err


def test_workflows_refer_to_each_other_in_any_order(grampus, client):
    files = [
        write("c", f"schedule: {{after: b}}\n{PLAIN}"),
        write("b", f"schedule: {{after: a}}\n{PLAIN}"),
        write("a", f"schedule: {{cron: 0 6 * * *, tz: Asia/Tokyo}}\n{PLAIN}"),
    ]
    _, out, err = grampus("workflow", "apply", *files)
    assert out == "c 1\nb 1\na 1\n"
    assert "note:" not in err
    assert client.workflow("c").definition["schedule"]["tz"] == "Asia/Tokyo"


def test_a_version_that_was_shown_comes_back_with_its_code(grampus, client):
    for number in (1, 2):
        Path("vacuum_lake.py").write_text(f"def run():\n    return {number}\n")
        Path("q.sql").write_text(f"select {number}")
        client.apply(write("lake", f"{CALLING}  b: {{sql: {{url: 'sqlite://', file: q.sql}}}}"))
    shown = grampus("workflow", "show", "lake", "--version", "1", "-o", "yaml")[1]
    Path("../old").mkdir()
    for file in ("old.yaml", "../old/lake.yaml"):
        Path(file).write_text(shown)
        code, out, err = grampus("workflow", "apply", file)
        assert (code, out) == (0, "lake 3\n")
        assert ("use the stored files" in err) == (file == "old.yaml")
    assert client.workflow("lake").definition == client.workflow("lake", 1).definition
    os.chdir("..")
    Path("old/lake.yaml").write_text(shown.replace("vacuum_lake", "other"))
    assert "module `other` is not among" in grampus("workflow", "apply", "old")[2]
    Path("old/lake.yaml").write_text(shown.partition("bundle: ")[0] + f"bundle: {'a' * 64}")
    code, _, err = grampus("workflow", "apply", "old")
    assert code == 2
    assert "bundle: this cluster does not have these files: remove this line" in err


def test_a_missing_module_is_refused_unless_workers_can_have_it(grampus, client):
    code, _, err = grampus("workflow", "apply", write("lake", CALLING))
    assert (code, published(client)) == (2, {})
    assert err.startswith("error: lake.yaml:4: tasks.a.python.call: the module `vacuum_lake`")
    assert "`installed: [vacuum_lake]`" in grampus("workflow", "validate", "lake.yaml")[2]
    assert client.apply(write("lake", f"installed: [vacuum_lake]\n{CALLING}"))[0].note == ""
    assert "need it installed" in client.apply(write("lake", CALLING))[0].note
    assert client.apply(write("own", f"requires: [vacuum-lake==1]\n{CALLING}"))[0].note == ""
    assert "need it installed" in client.apply(write("dep", f"requires: [x]\n{CALLING}"))[0].note
    assert client.apply(write("here", "tasks: {a: {python: 'json:dumps'}}"))[0].note == ""


def test_code_that_was_lost_is_refused(client):
    Path("vacuum_lake.py").write_text("def run(): ...")
    client.apply(write("lake", f"requires: [duckdb]\n{CALLING}"))
    Path("vacuum_lake.py").write_text("def walk(): ...")
    with pytest.raises(InvalidInput, match="defines no `run`"):
        client.apply(".")
    Path("vacuum_lake.py").unlink()
    with pytest.raises(InvalidInput, match="as it was in version 1"):
        client.apply("lake.yaml")
    Path("jobs").mkdir()
    Path("jobs/__init__.py").touch()
    with pytest.raises(InvalidInput, match=r"the package `jobs` has no module `jobs\.gone`"):
        client.apply(write("job", "python: jobs.gone:run", "service"))


@pytest.mark.parametrize("action", [Sql("sqlite://", file="q.sql"), Notebook(file="n.ipynb")])
def test_the_server_refuses_a_file_that_is_not_in_the_bundle(action, client):
    with pytest.raises(InvalidInput, match="the bundle has no file"):
        client.apply_loaded(Loaded(Workflow("w", (Task("a", action),)), None, Path("w.yaml")))


def test_a_group_without_workers_gets_a_note(node, grampus):
    node.command(OpenWorkerSession(0, "w1", "i1", "m1", "b1", True, "gpu", 1))
    file = write("train", "tasks: {a: {shell: x, group: gpuu}}")
    text = "note: no worker has the group `gpuu` (did you mean `gpu`?): task a waits"
    for command in (
        ("workflow", "apply", file),
        ("workflow", "apply", file, write("other", PLAIN)),
        ("run", "start", file),
        ("run", "start", file, "--trial"),
        ("run", "start", "train"),
    ):
        code, _, err = grampus(*command)
        assert (code, err.count(text)) == (0, 1), command
    file = write("train", "tasks: {a: {shell: x, group: gpu}}")
    for command in (("workflow", "apply", file), ("run", "start", file)):
        code, _, err = grampus(*command)
        assert (code, "note:" in err) == (0, False), command


def test_the_route_checks_without_publishing_and_refuses_a_name_twice(client):
    item = {"definition": {"name": "w", "tasks": [{"name": "a", "action": ACTION}]}}
    post = partial(client._api.post, "/workflows:batch", dict)
    (answer,) = post({"items": [item], "dry_run": True})["items"]
    assert (answer["version"], published(client)) == (1, {})
    with pytest.raises(InvalidInput) as raised:
        post({"items": [item, item, item | {"replicas": 1}, {"definition": 1}]})
    fields = [each.field for each in raised.value.problems]
    assert fields == ["items.1.definition.name", "items.2.definition", "items.3.definition"]
    assert published(client) == {}
