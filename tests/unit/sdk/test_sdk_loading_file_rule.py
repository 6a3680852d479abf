"""`submit`, `deploy` and `apply` agree on which files leave the machine."""

from __future__ import annotations

import io
import zipfile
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
