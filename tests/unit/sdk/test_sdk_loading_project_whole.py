"""What a project sends and refuses, and the files that `init` writes."""

from __future__ import annotations

import json
import os
import py_compile
import re
import subprocess
import sys
from pathlib import Path

import jsonschema
import pytest
import yaml
from uv import find_uv_bin

from grampus.cli.project.template import project_files
from grampus.errors import InvalidInput
from grampus.sdk.deploying.reading import load_project, open_project
from grampus.sdk.loading.load import load
from grampus.sdk.loading.missing_code import files_of
from grampus.sdk.loading.yaml.schema import workflow_schema
from tests.support.samples.checkouts import git, write_files
from tests.support.samples.wheels import make_wheel

FILES = {
    "grampus.yaml": "project: p\nworkflows: [flows]\nformat: 3",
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
def test_workflows_are_found_by_importing(tmp_path: Path, text: str) -> None:
    files = FILES | {"flows/eu/sales.py": f"import team\n{text}"}
    write_files(tmp_path, files)
    orders, _ = load_project(open_project(tmp_path))
    assert orders.workflow.name == "orders"
    assert set(files_of(orders.bundle)) == set(files)
    assert load(tmp_path / "flows/eu")[0].workflow == orders.workflow


@pytest.mark.parametrize(
    ("name", "text", "error"),
    [
        ("grampus.yaml", "project: p\nformat: 3", "workflows: is missing"),
        ("grampus.yaml", "project: p\nformat: 4", "not a known format"),
        ("flows/helper.py", "import no_such_module", "cannot be imported.*inside the task"),
        ("grampus.yaml", FILES["grampus.yaml"] + "\nparts: [taems/*]", "matches no folder"),
        ("grampus.yaml", FILES["grampus.yaml"] + "\nscratch: [../logs]", "outside of the project"),
        (
            "grampus.yaml",
            "{project: p, format: 3, workflows: flows, scratch: logs, exclude: grampus.yaml}",
            "needs grampus.yaml on the workers",
        ),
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
    examples = list((Path(__file__).parents[3] / "examples").rglob("*.yaml"))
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


def flow(top: str, options: str = "") -> str:
    return (
        f"from pathlib import Path\nfrom grampus import task, workflow\n{top}\n"
        f"@task\ndef a(): pass\n@workflow({options})\ndef w(): a()\n"
    )


@pytest.mark.parametrize(
    "top",
    [
        "import private",
        "try: import private\nexcept ImportError: pass",
        "Path('private.py').read_text()",
        "(Path(__file__).parent / '../private.py').read_bytes()",
    ],
)
def test_an_import_may_only_read_files_that_are_sent(tmp_path: Path, top: str) -> None:
    files = {".gitignore": "private.py", "private.py": "", "flows/w.py": flow(top)}
    write_files(tmp_path, FILES | files)
    py_compile.compile(str(tmp_path / "private.py"))
    with pytest.raises(InvalidInput, match=r"w\.py.*reads private\.py.*add it to `include`"):
        load_project(open_project(tmp_path))
    write_files(tmp_path, {"flows/w.py": flow(top, "include=['private.py']")})
    assert len(load_project(open_project(tmp_path))) == 2


@pytest.mark.parametrize(
    ("pin", "is_met"),
    [("3.1", False), ("# old\ncpython@3.9.1", False), ("<3", False), (">=3.9", True),
     (f"3.{sys.version_info.minor}.99\r\n3.8", True), ("my-env", True)],
)  # fmt: skip
def test_the_python_version_is_checked(tmp_path: Path, pin: str, is_met: bool) -> None:
    write_files(tmp_path, FILES | {"flows/w.py": flow(""), ".python-version": pin})
    assert ("asks for Python" not in str(load(tmp_path / "flows/w.py")[0].notes)) == is_met
    write_files(tmp_path, {"pyproject.toml": "project.requires-python = '>=4'"})
    with pytest.raises(InvalidInput, match="requires Python >=4"):
        load(tmp_path / "flows/w.py")


def test_imported_packages_must_have_the_locked_versions(tmp_path: Path) -> None:
    pyproject = (
        "project = {name = 'p', version = '1', dependencies = ['pyyaml']}\n"
        "tool.uv = {no-index = true, find-links = ['wheels']}"
    )
    files = {"pyproject.toml": pyproject, "lib.py": "import yaml", "flows/w.py": flow("import lib")}
    write_files(tmp_path, FILES | files)
    make_wheel(tmp_path / "wheels", "pyyaml", "")
    subprocess.run([find_uv_bin(), "lock", "-p", sys.executable], cwd=tmp_path, check=True)
    with pytest.raises(InvalidInput, match=r"pyyaml 6.* uv\.lock has 1\.0.*uv run"):
        load(tmp_path / "flows/w.py")
    for text in (flow(""), flow("import lib", "requires=[]")):
        write_files(tmp_path, {"flows/w.py": text})
        assert load(tmp_path / "flows/w.py")


def test_a_part_gets_the_project_without_the_other_parts(tmp_path: Path) -> None:
    files = {
        f"flows/{x}/w.yaml": f"workflow: {x}\ntasks: {{t: {{shell: date}}}}" for x in ("a", "ab")
    }
    files["grampus.yaml"] = FILES["grampus.yaml"] + "\nparts: [flows/*]"
    write_files(tmp_path, FILES | files)
    loaded = load_project(open_project(tmp_path))
    own = {each.workflow.name: set(files_of(each.bundle)) ^ set(FILES) for each in loaded}
    assert own == {"a": {"flows/a/w.yaml"}, "ab": {"flows/ab/w.yaml"}, "plain": set()}


def test_a_part_does_not_include_paths_that_only_begin_like_it(tmp_path: Path) -> None:
    shared = FILES | {"flows/ml.sql": "", "flows/ml_shared/data.csv": ""}
    shared["grampus.yaml"] += "\nparts: [flows/ml, flows/ml_ops]"
    parts = {
        x: {
            f"flows/{x}/w.yaml": f"workflow: {x}\ntasks: {{t: {{shell: date}}}}",
            # A workflow's own file is always sent, so it proves nothing.
            f"flows/{x}/data.csv": "",
        }
        for x in ("ml", "ml_ops")
    }
    write_files(tmp_path, shared | parts["ml"] | parts["ml_ops"])
    loaded = load_project(open_project(tmp_path))
    own = {each.workflow.name: set(files_of(each.bundle)) ^ set(shared) for each in loaded}
    assert own == {"ml": set(parts["ml"]), "ml_ops": set(parts["ml_ops"]), "plain": set()}


def test_a_project_that_is_too_large_is_refused_with_its_largest_folders(tmp_path: Path) -> None:
    write_files(tmp_path, FILES | {"data/a": "", "data/raw/b": ""})
    os.truncate(tmp_path / "data/a", 17 << 20)
    assert "data/a" in files_of(load_project(open_project(tmp_path))[0].bundle)
    os.truncate(tmp_path / "data/raw/b", 240 << 20)
    with pytest.raises(InvalidInput, match=r"largest: data/ \(2 files, 257 MiB\)"):
        load_project(open_project(tmp_path))


def test_a_local_run_warns_about_files_that_stay_behind(tmp_path: Path) -> None:
    body = "Path('c.csv').write_text(''); [Path(f'{x}.csv').read_text() for x in 'abc']"
    text = flow("", "include=['b.csv']").replace("pass", body) + "w.local()"
    files = {"flows/w.py": text, ".gitignore": "*.csv", "a.csv": "", "b.csv": ""}
    write_files(tmp_path, FILES | files)
    argv = [sys.executable, "flows/w.py"]
    done = subprocess.run(argv, cwd=tmp_path, check=True, capture_output=True, timeout=60)
    assert b"read a.csv, which workers don't get" in done.stderr


def test_a_service_also_gets_what_its_packages_are_built_from(tmp_path: Path) -> None:
    needed = {
        "pyproject.toml": "project = {name = 'my-shop', dependencies = ['core']}\n"
        "tool.uv = {package = true, sources.core.path = 'libs/core'}",
        "flows/s.yaml": "service: s\nshell: serve\ninclude: [conf]\nrequires: pyproject.toml",
        "README.md": "", "libs/core/core.py": "", "src/my_shop/__init__.py": "",
    }  # fmt: skip
    write_files(tmp_path, FILES | needed | {"libs/core2/a.py": ""})
    sent = files_of(load(tmp_path / "flows/s.yaml")[0].bundle)
    assert set(sent) == {*needed, "conf/db.ini", "setup.py"}


@pytest.mark.parametrize("requires", ["pyproject.toml", "requirements.txt"])
@pytest.mark.parametrize("field", ["dependencies = ['six']", "dynamic = ['dependencies']"])
def test_uv_reads_its_own_settings(tmp_path: Path, requires: str, field: str) -> None:
    files = {
        "pyproject.toml": f"project.{field}\ntool.uv.override-dependencies = ['six<2']",
        "requirements.txt": "-r pyproject.toml",
        "flows/w.py": flow("", f"requires={requires!r}"),
    }
    write_files(tmp_path, FILES | files)
    (line,) = load(tmp_path / "flows/w.py")[0].workflow.tasks[0].requires
    assert line.startswith("./pyproject.toml#sha256=")


def test_a_local_sub_workflow_adds_no_warning_about_ignore_files(tmp_path: Path) -> None:
    text = flow("", "").replace("pass", "Path(__file__).read_text()")
    text += "@workflow\ndef outer(): w()\nouter.local()"
    write_files(tmp_path, FILES | {"flows/w.py": text, ".gitignore": "", ".grampusignore": ""})
    argv = [sys.executable, "flows/w.py"]
    done = subprocess.run(argv, cwd=tmp_path, check=True, capture_output=True, timeout=60)
    assert done.stderr == b""


@pytest.mark.parametrize(
    ("command", "unsent"),
    [
        ("cd conf && dbt run --profiles-dir ..", []),
        ("cd 'conf'; cd ../flows\ndbt run --profiles-dir=../ && cd ..", []),
        ("if true; then pushd conf >/dev/null; ls ..; fi", []),
        ("# it's nested\nbash -ec 'cd conf && ls ..'; cat top.db", ["top.db"]),
        ("cd $DBT && cd conf && ls .. low.db", []),
        ("cd /tmp && ls .. top.db", []),
        ("cd; ls ..", []),
        ("cd conf && cat low.db top.db ../top.db", ["conf/low.db", "top.db"]),
        ("(cd conf && ls ..) && cat top.db", ["top.db"]),
        ("echo cd conf; ls ..", [".."]),
    ],
)
def test_the_paths_of_a_command_follow_cd(tmp_path: Path, command: str, unsent: list[str]) -> None:
    text = f"workflow: plain\ntasks: {{a: {{shell: {json.dumps(command)}}}}}"
    files = {".gitignore": "*.db", "top.db": "", "conf/low.db": "", "flows/plain.yaml": text}
    write_files(tmp_path, FILES | files)
    try:
        said = load_project(open_project(tmp_path))[0].notes
    except InvalidInput as error:
        said = error.problems
    assert re.findall(r"(\S+?)(?:, which)? isn't sent", "\n".join(map(str, said))) == unsent


NAMING = """
from grampus import at_publish, shell, task, workflow
@task({options})
def total():
    return {code}
@workflow({include})
def w():
    total()
    assert "data/a.csv"  # Only publishing runs this.
    shell("cat {word}", name="cat")
"""
OTHER = """
@task
def read():
    open({1!r})

@workflow(include=[{0!r}])
def other():
    read()
"""


@pytest.mark.parametrize("is_project", [True, False])
@pytest.mark.parametrize(
    ("given", "ignored", "refused"),
    [
        ({"code": "glob('data/*.csv')"}, "", "data/a.csv"),
        ({"code": "open(f'data/{1}.csv')"}, "", "data"),
        ({"code": "load_dotenv('.env')"}, "", ".env"),
        ({"word": "data/*.csv"}, "", "data/a.csv"),
        ({"word": ".env"}, "", ".env"),
        ({"word": ".env", "include": "include=['.env']"}, "", ""),
        ({"code": "glob('data/*.csv')", "include": "include=['data']"}, "", ""),
        ({"code": "glob('data/*.csv')"}, "data", ""),
        ({"code": "open('data/a.csv', 'w')", "options": "files=['data']"}, "", ""),
        ({"code": "open('data/a.csv', 'w')", "options": "scratch=['*.csv']"}, "", ""),
        ({"code": "open('data/a.csv')", "options": "reads={'d': 'data'}"}, "", ""),
        ({"code": "1\n@at_publish()\ndef read(): open('data/a.csv')"}, "", ""),
        ({"code": f"1\n{OTHER.format('data/a.csv', 'data/a.csv')}"}, "", ""),
        ({"code": f"1\n{OTHER.format('data/*.csv', 'data/')}"}, "", ""),
        ({"code": f"1\n{OTHER.format('data/a.csv', '.env')}"}, "", ".env"),
        ({"code": "'data/requirements.txt'"}, "", ""),
        ({"code": "open('data/empty/')"}, "", ""),
        ({"code": "Path('data').glob('*.csv')"}, "", "data"),
        ({"code": "Path(__file__).parent / 'data'"}, "data", ""),
        ({"code": "{'rows': 'other/*.csv', '*.csv': './', 'env': 'docs', 'out': ''}"}, "", ""),
    ],
)
def test_naming_a_file_that_is_not_sent_is_refused(tmp_path, is_project, given, ignored, refused):
    text = NAMING.format(**{"options": "", "code": "1", "include": "", "word": "x"} | given)
    files = {"w.py": text, "data/a.csv": "1", ".env": "", ".gitignore": "data\n.env\nenv\nout"}
    files |= {"env/pyvenv.cfg": "", "docs/a.md": "", "out": ""}
    project = f"project: p\nformat: 3\nworkflows: [w.py]\nexclude: [{ignored}]"
    files |= {"grampus.yaml": project} if is_project else {".grampusignore": ignored}
    write_files(tmp_path, files)
    (tmp_path / "data/empty").mkdir()
    (tmp_path / "data/requirements.txt").touch()
    if not refused:
        assert load(tmp_path / "w.py")
        return
    with pytest.raises(InvalidInput, match=f"names {refused}, which .*`include`.*`exclude`"):
        load(tmp_path / "w.py")
