"""Test data, and other projects' writes, don't reach a dataset unnoticed."""

import io
import re
import subprocess
import sys
import zipfile
from importlib import import_module

import pytest

from grampus import Client, InvalidInput
from grampus.cli.submit.sent_files import select
from grampus.sdk.loading.load import load
from tests.integration.cli_node import caller, found
from tests.support.samples.dataset_folders import write

PROJECT = b"project: %s\nformat: 3\nworkflows: [.]\n"
CRAWL = b"""
import os, sqlite3
from pathlib import Path
from grampus import at_publish, shell, task, workflow

@task(writes={"pages": "state"})
def fetch(name):
    global db
    if name == "db":
        db = sqlite3.connect("state/db")
        db.executescript("pragma journal_mode = wal; create table t (n)")
        return
    with open(f"state/{name}", "a") as file:
        file.write("x")
"""
FLOW = b"""
@workflow(%s)
def crawl(name: str = "cursor"):
    fetch(name)
    shell("ls ./state", reads={"pages": "state"})
"""


@pytest.fixture
def project(tmp_path, monkeypatch):
    files = {"grampus.yaml": PROJECT % b"one", "crawling.py": CRAWL + FLOW % b""}
    monkeypatch.chdir(folder := write(tmp_path / "one", files))
    monkeypatch.syspath_prepend(folder)
    yield folder
    sys.modules.pop("crawling", None)


def sent(folder):
    (loaded,) = load(folder / "crawling.py")
    names = zipfile.ZipFile(io.BytesIO(loaded.bundle)).namelist()
    return [x for x in names if "/" in x], [x.message.partition(". ")[0] for x in loaded.notes]


@pytest.mark.parametrize(
    ("is_project", "options"), [(1, b""), (1, b"include=['state']"), (0, b"include=['state/*']")]
)
def test_what_local_created_is_not_sent(project, is_project, options):
    write(project, {"crawling.py": CRAWL + FLOW % options})
    if not is_project:
        (project / "grampus.yaml").unlink()
    module = import_module("crawling")
    for name in ("cursor", "cursor", "db"):
        module.crawl.local(name=name)
    assert not any("/" in name for name in select(project, [], []).sizes)
    module.db.close()
    module.crawl.local()
    moved = project.rename(project.with_name("moved"))
    note = "not sending what local() wrote into datasets: state/cursor, state/db"
    assert sent(moved) == ([], [note])


def test_nothing_advises_sending_an_ignored_folder(project):
    write(project, {".gitignore": b"state\n"})
    for _ in range(2):
        assert not import_module("crawling").crawl.local().warnings
    assert sent(project) == ([], [])


def test_your_own_content_is_sent_with_a_warning(project):
    write(project, {"state/seed": b"1", "state/untouched": b"1"})
    crawl = import_module("crawling").crawl
    for name in ("seed", "added", "edited"):
        crawl.local(name=name)
    subprocess.run("git init -q && git add . :!state/edited", shell=True, check=True)
    write(project, {"state/edited": b"2"})
    for _ in range(2):
        files, notes = sent(project)
        assert files == ["state/added", "state/edited", "state/seed", "state/untouched"]
        assert notes[-1].endswith("test data: state/added, state/edited, state/seed")
        crawl.local(name="edited")
    write(project, {"state/seed": b"1"})
    assert sent(project)[1][-1].endswith("test data: state/added, state/edited")


@pytest.mark.parametrize(
    ("top", "value", "is_refused"),
    [
        ("", "Path('state/cursor').read_text()", True),
        ("", "Path('state/none').exists()", True),
        ("", "[Path(x).read_text() for x in ('states/all', 'state/cursor')]", True),
        ("", "sqlite3.connect('state/db').close()", True),
        ("A = os.listdir(Path(__file__).parent / 'state')", "A", True),
        ("A = os.listdir('state')", "1", False),
        ("with at_publish(): A = os.listdir('state')", "A", False),
        ("", "Path('states/all').read_text()", False),
        ("", "Path('state/cursor').resolve().name", False),
    ],
)
def test_a_datasets_folder_is_outside_data_for_a_graph(project, top, value, is_refused):
    flow = f"{top}\n@workflow\ndef crawl(): fetch({value})\n".encode()
    write(project, {"crawling.py": CRAWL + flow, "state/cursor": b"1", "states/all": b"1"})
    if is_refused:
        with pytest.raises(InvalidInput, match="your local folder, not the dataset"):
            sent(project)
    else:
        assert sent(project)[1] == []


def test_a_plan_lists_datasets_and_a_terminal_asks_before_joining(tmp_path, monkeypatch, capsys):
    flow = b"workflow: %s\ntasks: {it: {shell: 'true', writes: {state: s}, reads: {raw: r}}}"
    files = {"grampus.yaml": PROJECT % b"one", "a.yaml": flow % b"a", "b.yaml": flow % b"b"}
    one = write(tmp_path / "one", files | {"s/seed": b"1", "s2/other": b"1"})
    two = write(tmp_path / "two", {"grampus.yaml": PROJECT % b"two", "c.yaml": flow % b"c"})
    grampus, warning = caller(capsys), "dataset state, which another workflow (a, b) already writes"

    def deploy(folder, *options):
        code, *texts = grampus("deploy", str(folder), *options)
        return code, " ".join(" ".join(texts).split())

    with found(tmp_path, monkeypatch), Client() as client:
        assert (
            "needs dataset raw read by a, b new dataset state written by a, b"
            " deployed into its folder: s/seed Plan"
        ) in deploy(one, "--dry-run")[1]
        assert "already writes" not in deploy(one)[1]
        client.datasets.put("state", one / "s")
        for options in (["--dry-run"], ["--yes"]):
            code, text = deploy(two, *options)
            assert code
            assert re.search("c.yaml:2.* belongs to the project one.*`shared: true`", text)
        write(two, {"c.yaml": (flow % b"c").replace(b": s}", b": {folder: s, shared: true}}")})
        code, plan = deploy(two, "--dry-run")
        assert "uses dataset state@1 written by c written outside this project by a, b" in plan
        assert (code, warning in plan) == (0, False)
        for name in "ab":  # Without their project, they are only other writers.
            client.delete_workflow(name)
        for name in "ab":
            client.apply(write(tmp_path / "lone", {"f.yaml": flow % name.encode()}) / "f.yaml")
        assert warning in deploy(write(two, {"c.yaml": flow % b"c"}), "--dry-run")[1]
        monkeypatch.setattr(sys, "stdin", io.StringIO("n\ny\n"))
        for stream in (sys.stdin, sys.stderr):
            monkeypatch.setattr(stream, "isatty", lambda: True)
        assert (deploy(two)[0], len([*client.workflows()])) == (130, 2)
        code, text = deploy(two)
        assert (code, warning in text.partition("Deployed")[0]) == (0, True)
        code, text = deploy(write(two, {"more": b""}))
        assert (code, warning in text) == (0, False)


def test_a_job_does_not_replace_a_projects_dataset(tmp_path, monkeypatch, capsys):
    flow = b"workflow: a\ntasks: {it: {shell: 'true', writes: {state: s}}}"
    files = {"grampus.yaml": PROJECT % b"one", "a.yaml": flow, "sub/x": b""}
    one, grampus = write(tmp_path / "one", files), caller(capsys)
    two = write(tmp_path / "two", {"grampus.yaml": PROJECT % b"two"})
    lone = write(tmp_path / "lone", {"x": b""})

    def submit(folder, *options):
        monkeypatch.chdir(folder)
        code, _, error = grampus("submit", "-d", *options, "--", "true")
        return " ".join(error.split()) if code else ""

    with found(tmp_path, monkeypatch):
        grampus("deploy", str(one))
        for folder, entry in [(lone, "state=s"), (two, "state/day=1=s")]:
            assert re.search("project one.*--shared", submit(folder, "--writes", entry))
        assert submit(one / "sub", "--writes", "state=s") == ""
        assert submit(lone, "--reads", "state=s", "--writes", "other=o") == ""
        assert submit(lone, "--shared", "state=s") == ""
        assert "keep one" in submit(lone, "--shared", "state=s", "--writes", "state=s")


def test_an_experiment_does_not_replace_a_project(tmp_path, monkeypatch, capsys):
    flow = b"workflow: %s\nschedule: {cron: '0 0 1 1 *'}\ntasks: {it: {shell: 'true'}}"
    files = {"grampus.yaml": PROJECT % b"one", "a.yaml": flow % b"a", "b.yaml": flow % b"b"}
    one, grampus = write(tmp_path / "one", files), caller(capsys)
    experiment = {"n.yaml": b"workflow: a\ntasks: {it: {shell: 'false'}}"}

    def run(*words):
        code, *texts = grampus(*map(str, words))
        return code, " ".join(" ".join(texts).split())

    with found(tmp_path, monkeypatch), Client() as client:
        write(tmp_path, {"twice.py": b"def predict(x): return 2 * x"})
        monkeypatch.chdir(tmp_path)
        client.models.add("twice", "twice:predict")
        run("deploy", write(one, {"m.yaml": b"service: m\nmodel: twice@1\nreplicas: 0"}))
        assert run("service", "apply", one / "m.yaml")[0] == 0
        outside = write(tmp_path / "lone", {"m.yaml": b"service: m\nmodel: twice@1"})
        assert "belongs to the project one" in run("service", "apply", outside / "m.yaml")[1]
        for folder in (tmp_path / "lone", one):
            code, text = run("run", "start", write(folder, experiment) / "n.yaml")
            assert (code > 0, "project one" in text, "--trial" in text) == (True, True, True)
        (one / "n.yaml").unlink()
        write(one, {"more": b""})
        assert run("workflow", "apply", one / "a.yaml")[0] == 0
        assert run("workflow", "apply", one / "a.yaml", one / "b.yaml")[0] == 0
        write(one, {"b.yaml": (flow % b"b").partition(b"\n")[2]})
        assert "may only have been skipped" in run("deploy", one)[1]
        assert not any(each.paused for each in client.schedules())
        (one / "b.yaml").unlink()
        for options in (["--dry-run"], []):
            assert "gone workflow b its schedule is paused" in run("deploy", one, *options)[1]
        assert [each.paused for each in client.schedules()] == [False, True]


@pytest.mark.parametrize(
    ("value", "is_refused"),
    [
        ("open('state/in/rows').close()", True),
        ("os.listdir('state')", True),
        ("os.listdir('state/in')", True),
        ("open('state/in/row').close()", False),
    ],
)
def test_what_local_wrote_is_outside_data_for_other_workflows_too(project, value, is_refused):
    write(project, {"state/in/row": b"1"})
    import_module("crawling").crawl.local(name="in/rows")
    flow = f"@task\ndef show(x): ...\n@workflow\ndef report(): show({value})\n"
    write(
        project, {"report.py": b"import os\nfrom grampus import task, workflow\n" + flow.encode()}
    )
    if is_refused:
        with pytest.raises(InvalidInput, match="your local folder, not the dataset"):
            load(project / "report.py")
    else:
        assert load(project / "report.py")
