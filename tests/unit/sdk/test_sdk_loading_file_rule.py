"""`submit`, `deploy` and `apply` agree on which files leave the machine."""

from __future__ import annotations

import io
import sqlite3
import zipfile
from contextlib import closing
from pathlib import Path

import pytest

from grampus.cli.submit.sent_files import select
from grampus.errors import InvalidInput
from grampus.sdk.deploying.reading import load_project, open_project
from grampus.sdk.loading.load import load
from grampus.sdk.loading.missing_code import files_of
from tests.support.samples.checkouts import commit_all, git, write_files

FLOW = "workflow: w\ntasks: {a: {shell: date}}\n"


@pytest.mark.parametrize("has_git", [True, False])
@pytest.mark.parametrize("command", ["submit", "deploy", "file", "folder"])
def test_one_rule(tmp_path: Path, command: str, has_git: bool) -> None:
    names = "kept private ignored a.csv sub/b.csv a.tsv sub/b.tsv env/conda-meta/history env/x"
    files = {f"conf/{name}": "" for name in names.split()}
    files |= {".grampusignore": "private", ".gitignore": "ignored"}
    files["w.yaml"] = FLOW if command == "deploy" else f"{FLOW}include: [conf]"
    is_project = command not in ("file", "folder")
    if is_project:
        files["grampus.yaml"] = "project: p\nexclude: [conf/**/*.csv, conf/*.tsv]\n"
        files["grampus.yaml"] += "format: 3\nworkflows: [w.yaml]"
    write_files(tmp_path, files)
    if has_git:
        commit_all(tmp_path)
    expected = {"kept", "sub/b.tsv"}
    if command == "submit":
        sent = list(select(tmp_path, [], []).sizes)
    elif is_project:
        sent = files_of(load_project(open_project(tmp_path))[0].bundle)
    else:
        (loaded,) = load(tmp_path / "w.yaml" if command == "file" else tmp_path)
        sent = files_of(loaded.bundle)
        expected |= {"ignored", "a.csv", "sub/b.csv", "a.tsv"}
        assert "sending files that git ignores: conf/ignored" in str(loaded.notes)
        assert "conf/private" in str(loaded.notes)
    assert {name[5:] for name in sent if name.startswith("conf/")} == expected


def test_git_decides_and_credentials_need_include(tmp_path: Path) -> None:
    root = tmp_path / "shop"
    tracked = ["src/data/x.py", "src/venv/y.py", ".project-root", ".conf/a", ".env.example"]
    credentials = [".env", "src/.env.prod", ".aws/config", ".streamlit/secrets.toml"]
    write_files(root, dict.fromkeys([*tracked, *credentials], ""))
    commit_all(root)
    write_files(root, dict.fromkeys(["key.json", "src/data/big", "new.py", ".mine"], ""))
    write_files(tmp_path, {"global": "key.json\ndata"})
    git(root, "config", "core.excludesFile", str(tmp_path / "global"))

    sent = select(root, [], [])
    assert set(sent.sizes) == {*tracked, "new.py"}
    assert "sending hidden files: .conf/, .env.example, .project-root" in sent.remarks([])
    assert set(sent.withheld) == {*credentials, ".aws", ".mine"} - {".aws/config"}
    assert "--secret VARIABLE=NAME" in "".join(sent.remarks([]))
    more = select(root, [".env", ".mine", "src"], []).sizes.keys() - sent.sizes.keys()
    assert more == {".env", ".mine", "src/data/big"}


def test_a_version_from_git_tags_travels_with_the_files(tmp_path: Path) -> None:
    write_files(tmp_path, {"pyproject.toml": 'build-system.requires = ["hatch-vcs"]'})
    commit_all(tmp_path)
    git(tmp_path, "tag", "v1.2")
    with zipfile.ZipFile(io.BytesIO(select(tmp_path, [], []).pack())) as bundle:
        assert b"describe-name: v1.2\n" in bundle.read(".git_archival.txt")


def test_apply_refuses_to_leave_out_files_that_the_code_names(tmp_path: Path) -> None:
    flow = "workflow: w\ntasks: {a: {python: 'jobs:run'}}"
    code = "def run(): open('conf/params.yml')"
    write_files(tmp_path, {"w.yaml": flow, "jobs.py": code, "conf/params.yml": ""})
    with pytest.raises(InvalidInput, match=r"jobs.py:1: the code names conf/params.yml"):
        load(tmp_path / "w.yaml")


def test_a_log_that_nothing_has_written_to_is_not_missed(tmp_path: Path) -> None:
    flow = "workflow: w\ntasks: {a: {python: 'jobs:run'}}"
    write_files(tmp_path, {"w.yaml": flow, "jobs.py": "def run(): open('a.log')", "a.log": ""})
    assert load(tmp_path / "w.yaml")
    write_files(tmp_path, {"a.log": "GET /"})
    with pytest.raises(InvalidInput, match=r"the code names a\.log"):
        load(tmp_path / "w.yaml")


OPENING = """
import logging, os, sqlite3
from grampus import task, workflow
{code}
@task
def load(): pass
@workflow
def w(): load()
"""
CONNECT = "db = sqlite3.connect('out.db'); db.execute('CREATE TABLE IF NOT EXISTS t (n)')"


def write_opening(folder: Path, code: str, command: str, exclude: str = "") -> Path:
    files = {"w.py": OPENING.format(code=code), ".gitignore": "out*", ".grampusignore": exclude}
    if command == "deploy":
        files["grampus.yaml"] = "project: p\nformat: 3\nworkflows: [w.py]"
    write_files(folder, files)
    return folder / "w.py"


@pytest.mark.parametrize("command", ["deploy", "file"])
@pytest.mark.parametrize(
    "code",
    [
        "with open('out.txt', 'a') as log: log.write('started')",
        "logging.FileHandler('out.log').close()",
        "os.makedirs('out', exist_ok=True); logging.FileHandler('out/a.log').close()",
        "sqlite3.connect('out.db').close()",
        f"{CONNECT}; db.close()",
    ],
)
def test_what_the_import_creates_is_not_missed(tmp_path, monkeypatch, command, code) -> None:
    monkeypatch.chdir(tmp_path)
    for _ in range(2):  # The second import finds the file of the first.
        (loaded,) = load(write_opening(tmp_path, code, command))
        assert not [name for name in files_of(loaded.bundle) if name.startswith("out")]


@pytest.mark.parametrize("command", ["deploy", "file"])
def test_a_log_does_not_excuse_the_rest_of_its_folder(tmp_path, monkeypatch, command) -> None:
    monkeypatch.chdir(tmp_path)
    write_files(tmp_path, {"out/a.csv": "1"})
    code = "logging.FileHandler(os.path.join('out', 'a.log')).close()"
    with pytest.raises(InvalidInput, match="the code names out, which"):
        load(write_opening(tmp_path, code, command))


@pytest.mark.parametrize("command", ["deploy", "file"])
def test_a_database_with_rows_has_to_be_included_or_excluded(tmp_path, monkeypatch, command):
    monkeypatch.chdir(tmp_path)
    with closing(sqlite3.connect("out.db")) as database:
        database.executescript("CREATE TABLE a (n); CREATE TABLE t (n); INSERT INTO t VALUES (1)")
    with pytest.raises(InvalidInput, match=r"out\.db, which isn't sent .*`include`.*`exclude`"):
        load(write_opening(tmp_path, f"{CONNECT}; db.close()", command))
    assert load(write_opening(tmp_path, f"{CONNECT}; db.close()", command, exclude="out.db"))


@pytest.mark.parametrize("command", ["deploy", "file"])
@pytest.mark.parametrize("named", ["data", "data/raw"])
@pytest.mark.parametrize("others", [[], [".gitkeep"]])
def test_a_folder_with_only_ignored_files_is_missed(tmp_path, command, named, others) -> None:
    write_files(tmp_path, {f"data/raw/{name}": "" for name in ("out.csv", *others)})
    source = write_opening(tmp_path, f"FOLDER = {named!r}", command)
    commit_all(tmp_path)
    with pytest.raises(InvalidInput, match=f"the code names {named}, which"):
        load(source)
    if command == "deploy":
        assert load(write_opening(tmp_path, f"FOLDER = {named!r}", command, exclude="out.csv"))
        write_files(tmp_path, {"data/raw/sent.csv": ""})
        assert load(write_opening(tmp_path, f"FOLDER = {named!r}", command))
