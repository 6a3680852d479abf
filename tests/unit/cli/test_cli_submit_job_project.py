"""Which packages a submitted job gets from its project, and which files uv needs for that."""

import pytest

from grampus.cli.submit.job_project import with_checkout, with_packages
from grampus.cli.submit.sent_files import SentFiles
from grampus.domain.workflow import Shell, Task
from grampus.errors import UsageError
from grampus.sdk.tracing.uv_projects import (
    is_package,
    is_uv_project,
    local_paths,
    locked_versions,
    workspace_lock,
)
from tests.support.samples.checkouts import write_files

BUILT = 'build-system.requires = ["hatchling"]\n'
PLAIN = {"pyproject.toml": "", "uv.lock": ""}
PACKAGE = PLAIN | {"pyproject.toml": BUILT}
LOCKED = """package = [
    {name = "a", version = "1", source = {registry = "https://index.invalid"}},
    {name = "a", version = "2", source = {registry = "https://index.invalid"}},
    {name = "grampus", version = "3", source = {registry = "wheels"}},
    {name = "shop", version = "4", source = {editable = "."}},
    {name = "lib", version = "5", source = {editable = "libs/lib"}},
    {name = "far", version = "6", source = {directory = "/opt/far"}},
]"""


def sent(folder, files):
    write_files(folder, files)
    return SentFiles(folder, dict.fromkeys(files, 1))


@pytest.mark.parametrize(
    ("files", "task", "program", "requires", "note"),
    [
        (PLAIN, {}, "python", ["uv.lock"], "installing uv.lock"),
        (PACKAGE, {}, "python", ["uv.lock", "./."], "installing uv.lock"),
        (PACKAGE, {}, "uv", None, None),
        (PACKAGE, {"image": "i"}, "python", None, None),
        ({"uv.lock": ""}, {}, "python", None, None),
        ({"pyproject.toml": ""}, {}, "python", None, None),
        ({"pyproject.toml": BUILT}, {}, "python", None, "to install this project for the job"),
        (PACKAGE, {"requires": ["numpy"]}, "python", ["numpy"], "uv.lock isn't used"),
        (PACKAGE, {"requires": ["uv.lock[gpu]"]}, "python", ["uv.lock[gpu]", "./."], None),
        (PACKAGE, {"requires": ["uv.lock:dev"]}, "python", ["uv.lock:dev"], None),
        (PACKAGE, {"requires": ["sub/uv.lock"]}, "python", ["sub/uv.lock"], None),
    ],
)
def test_the_packages_of_a_job(tmp_path, files, task, program, requires, note):
    fields, notes = with_packages(task, sent(tmp_path, files), program)
    assert fields.get("requires") == requires
    assert [each[: len(note or "")] for each in notes] == ([note] if note else [])


@pytest.mark.parametrize(
    ("files", "fields", "path"),
    [
        ({}, {}, '"$PWD"; run'),
        ({"src/shop/a.py": ""}, {}, '"$PWD/src"; run'),
        ({"src/__init__.py": ""}, {}, '"$PWD"; run'),
        ({}, {"cwd": "sub"}, ""),
        ({}, {"env": {"PYTHONPATH": "lib"}}, ""),
        ({}, {"requires": ("numpy",)}, ""),
    ],
)
def test_a_job_imports_its_project_from_its_own_folder(tmp_path, files, fields, path):
    task = Task(name="job", action=Shell(command="run"), **{"requires": ("./.",)} | fields)
    command = with_checkout(task, sent(tmp_path, files)).action.command
    assert command.partition("export PYTHONPATH=")[2] == path


@pytest.mark.parametrize("missing", ["uv.lock", "pyproject.toml", "uv.toml", "libs/lib"])
def test_all_that_uv_reads_must_be_sent(tmp_path, missing):
    files = {"uv.lock": LOCKED, "pyproject.toml": "#", "uv.toml": "#"}
    found = sent(tmp_path, files | {"libs/lib/a.py": "", "libs/lib2/a.py": ""})
    task = Task(name="job", action=Shell(command="run"), requires=("./uv.lock",))
    with_checkout(task, found)
    del found.sizes[missing if missing in files else f"{missing}/a.py"]
    with pytest.raises(UsageError, match=f"uv needs {missing} to"):
        with_checkout(task, found)


@pytest.mark.parametrize(
    ("files", "python", "requires"),
    [
        ({}, None, ["python>=3.12"]),
        ({".python-version": "3.13"}, None, ["python>=3.12", "--constraint python==3.13.*"]),
        ({"uv.lock": ""}, None, ["uv.lock"]),
        ({"uv.lock": ""}, "3.13", ["uv.lock", "python==3.13"]),
        ({}, ">=3.9,<3.11", ["python>=3.9,<3.11"]),
    ],
)
def test_the_python_of_a_job(tmp_path, files, python, requires):
    files = {"pyproject.toml": '[project]\nrequires-python = ">=3.12"', **files}
    assert with_packages({}, sent(tmp_path, files), "python", python)[0]["requires"] == requires


@pytest.mark.parametrize(("task", "python"), [({}, "python3"), ({"image": "ubuntu"}, "3.13")])
def test_a_python_that_no_worker_could_provide_is_refused(tmp_path, task, python):
    with pytest.raises(UsageError, match="--python"):
        with_packages(task, sent(tmp_path, {}), "python", python)


def test_local_paths_and_versions_leave_out_grampus_and_the_project():
    sources = 'tool.uv.sources = {grampus = {path = "g"}, b = {path = "../b"}, c = {git = "c"}}'
    read = {"pyproject.toml": sources.encode(), "uv.lock": LOCKED.encode()}.get
    assert local_paths(read) == ["../b", "libs/lib"]
    assert locked_versions(read) == {"a": ["1", "2"]}


def test_a_workspace_lock_counts_only_for_its_members(tmp_path):
    (tmp_path / "uv.lock").write_text(LOCKED)
    assert workspace_lock(tmp_path / "libs/lib") == tmp_path / "uv.lock"
    assert workspace_lock(tmp_path / "libs/other") is None


@pytest.mark.parametrize(
    ("text", "expected"),
    [(BUILT, True), (BUILT + "tool.uv.package = false", False), ("tool.uv.package = true", True)],
)
def test_the_package_setting_overrides_the_build_system(tmp_path, text, expected):
    (tmp_path / "pyproject.toml").write_text(text)
    assert is_package(tmp_path) == expected


DYNAMIC = {"pyproject.toml": 'project.dynamic = ["dependencies"]\ntool.uv.package = true'}


@pytest.mark.parametrize(
    ("files", "has_all_files", "expected"),
    [
        ({"pyproject.toml": BUILT}, True, False),
        ({"uv.toml": "#"}, False, True),
        (DYNAMIC, False, False),
        (DYNAMIC, True, True),
        (DYNAMIC | {"uv.lock": "#"}, False, True),
    ],
)
def test_which_projects_uv_installs(tmp_path, files, has_all_files, expected):
    write_files(tmp_path, files)
    assert is_uv_project(tmp_path, has_all_files=has_all_files) == expected
