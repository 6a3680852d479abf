"""Projects in format 2, the warnings outside of it, and the files that `init` writes."""

from __future__ import annotations

import subprocess
import sys
from pathlib import Path

import jsonschema
import pytest
import yaml

from grampus.cli.project.template import project_files
from grampus.domain.required_version import required_apply_version
from grampus.errors import InvalidInput
from grampus.sdk.deploying.reading import load_project, open_project
from grampus.sdk.loading.load import load
from grampus.sdk.loading.missing_code import files_of
from grampus.sdk.loading.yaml.schema import workflow_schema
from tests.checkouts import git, write_files

FILES = {
    "grampus.yaml": "project: p\nworkflows: [flows]\nformat: 2",
    "flows/plain.yaml": "workflow: plain\ntasks: {a: {python: 'jobs:run'}}",
    "flows/jobs.py": "def run(): pass",
    "team.py": "from grampus import shell, workflow\ndaily = workflow(schedule='0 6 * * *')\n"
    "def make(f): return workflow(name='orders')(f)",
    "conf/db.ini": "",
    "setup.py": "raise SystemExit",
}
BODY = "def orders(): team.shell('true', name='a')\n"


@pytest.mark.parametrize(
    "text",
    [
        f"@team.daily\n{BODY}",
        f"{BODY}orders = team.workflow(orders)",
        f"{BODY}team.make(orders)",
        f"{BODY}made = [{{'a': team.make}}['a'](orders)]",
    ],
)
def test_workflows_are_found_by_importing_or_named_in_a_warning(tmp_path: Path, text: str) -> None:
    files = FILES | {"flows/eu/sales.py": f"import team\n{text}"}
    write_files(tmp_path, files)
    orders, plain = load_project(open_project(tmp_path))
    assert orders.workflow.name == "orders"
    assert set(files_of(orders.bundle)) == set(files)
    assert required_apply_version(plain.workflow) == 9
    assert load(tmp_path / "flows/eu")[0].workflow == orders.workflow

    write_files(tmp_path, {"grampus.yaml": "project: p", "uv.lock": ""})
    (plain,) = load_project(project := open_project(tmp_path))
    unread, left = (note.message for note in project.notes)
    assert "flows/eu/sales.py" in unread
    assert "conf/db.ini" in left
    assert "uv.lock" in str(plain.notes)
    assert all("`format: 2`" in note.message for note in (*project.notes, *plain.notes))


@pytest.mark.parametrize(
    ("name", "text", "error"),
    [
        ("grampus.yaml", "project: p\nformat: 2", "needs the folders"),
        ("grampus.yaml", "project: p\nformat: 3", "not a known format"),
        ("flows/helper.py", "import no_such_module", "cannot be imported"),
        ("model.bin", "version https://git-lfs.github.com/spec/v1", "LFS pointer"),
        (
            "flows/s.yaml",
            "workflow: s\ntasks: {a: {notebook: {file: n.ipynb}}}",
            "start at its root",
        ),
        (
            "flows/w.py",
            "from grampus import shell, workflow\n@workflow\ndef w():\n"
            "  try: shell('false', name='a')\n  except Exception: shell('true', name='b')",
            "`try`",
        ),
    ],
)
def test_refusals(tmp_path: Path, name: str, text: str, error: str) -> None:
    write_files(tmp_path, FILES | {name: text})
    with pytest.raises(InvalidInput, match=error):
        load_project(open_project(tmp_path))


def test_a_workflow_outside_of_the_listed_folders_gets_a_warning(tmp_path: Path) -> None:
    write_files(tmp_path, FILES | {"stray.yaml": "workflow: s\ntasks: {a: {shell: date}}"})
    load_project(project := open_project(tmp_path))
    assert [Path(note.file).name for note in project.notes] == ["stray.yaml"]


def test_a_service_gets_the_files_that_it_lists(tmp_path: Path) -> None:
    write_files(tmp_path, FILES | {"flows/s.yaml": "service: s\nshell: serve\ninclude: [conf]"})
    assert files_of(load(tmp_path / "flows/s.yaml")[0].bundle) == ["conf/db.ini", "flows/s.yaml"]


@pytest.mark.parametrize(
    ("host", "job"), [("gitlab", ".gitlab-ci.yml"), ("github", ".github/workflows/grampus.yml")]
)
def test_the_ci_job_fits_the_repository(tmp_path: Path, host: str, job: str) -> None:
    write_files(tmp_path, {".python-version": "3.13.1"})
    git(tmp_path, "init")
    git(tmp_path, "remote", "add", "origin", f"git@{host}.example.org:team/gitlab-tools.git")
    text = str(yaml.safe_load(project_files(tmp_path, "p", with_example=True)[tmp_path / job]))
    for part in ("3.13", "uv sync --locked", "recursive", "grampus deploy --prune"):
        assert part in text


def test_the_schema_accepts_the_examples_and_flags_unknown_fields() -> None:
    validator = jsonschema.Draft7Validator(workflow_schema())
    examples = list((Path(__file__).parents[2] / "examples").rglob("*.yaml"))
    assert examples
    for path in examples:
        for document in yaml.safe_load_all(path.read_text()):
            validator.validate(document)
    for task in ({"shel": "date"}, {"http": {"ulr": "x"}}, "date"):
        assert not validator.is_valid({"workflow": "w", "tasks": {"a": task}})


def test_a_local_run_starts_at_the_root(tmp_path: Path) -> None:
    text = (
        "import os\nfrom grampus import task, workflow\n@task\ndef a(): os.stat('conf/db.ini')\n"
        "@workflow\ndef w(): a()\nw.local()"
    )
    write_files(tmp_path, FILES | {"flows/w.py": text})
    subprocess.run([sys.executable, "w.py"], cwd=tmp_path / "flows", check=True, timeout=60)
