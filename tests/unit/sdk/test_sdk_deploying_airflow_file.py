"""airflow.yaml, and the packages and variables that it gives to tasks."""

import configparser
import tomllib
from types import SimpleNamespace

import httpx
import pytest

from grampus.domain.airflow.facts import IMPORTS_VARIABLE
from grampus.domain.airflow.own_sections import SECTIONS_VARIABLE, add_sections
from grampus.domain.airflow.versions import DEFAULT_REQUIREMENTS, LIMITS_OF_2, PANDAS_OF_2
from grampus.errors import InvalidInput
from grampus.sdk.deploying.airflow.config import read_config
from grampus.sdk.deploying.airflow.file import (
    AirflowFile,
    environment_of,
    read_airflow_file,
)
from grampus.sdk.deploying.airflow.folders import folders_of
from grampus.sdk.deploying.airflow.packages import GENERATED, packages_of
from grampus.worker.staging.environments import other_python
from tests.support.samples.checkouts import write_files


def read(root, text):
    (root / "airflow.yaml").write_text(f"airflow: 3\n{text}")
    return read_airflow_file(root)


def requirements_of(file, root, notes):
    return packages_of(file, root, notes).requires


def install(root, files, **fields):
    """Returns `requires` without the generated file, and the settings for uv in that."""
    write_files(root, files)
    packages = packages_of(AirflowFile(2, **fields), root, [])
    generated = tomllib.loads(packages.files.get(GENERATED, b"tool.uv = {}").decode())
    assert (f"./{GENERATED}" in packages.requires) == bool(packages.files)
    return [line for line in packages.requires if GENERATED not in line], generated["tool"]["uv"]


def test_defaults_single_values_and_variables_as_written(tmp_path):
    assert read(tmp_path, "prefix:") == AirflowFile(3)
    assert read(tmp_path, "exclude: data/\nenv: {V: 1.10}") == AirflowFile(
        3, exclude=("data/",), env={"V": "1.10"}
    )


@pytest.mark.parametrize(
    ("text", "problem"),
    [
        ("dags: ..", "must be below"),
        ("paths: [., /]", "must be below"),
        ("paths: gone", "is not a folder"),
        ("accept: [{late_strat: [a]}]", "unknown difference"),
        ("project: a b", "has to be a name"),
        ("python: /bin/python\nrequires: []", "can't be combined"),
        ("groups: [a]", "has to be a group"),
        ("plugins: gone", "is not a folder"),
        ("config: gone.cfg", "is not a file"),
        ("dag: .", "unknown field"),
    ],
)
def test_mistakes_are_refused(tmp_path, text, problem):
    with pytest.raises(InvalidInput, match=problem):
        read(tmp_path, text)


def test_accepted_differences_add_up():
    file = AirflowFile(3, accept=("x", {"x": ["a"], "y": ["a"]}, {"y": ["b"]}))
    assert file.accepted == {"x": None, "y": ["a", "b"]}


@pytest.mark.parametrize(
    ("line", "gets_default"),
    [
        ("numpy==2.0", True),
        ("apache-airflow-providers-http==2.0", True),
        ("apache-airflow>=2", True),
        ("apache-airflow; python_version < '4'", True),
        ("apache-airflow>=3.1,<4", True),
        ("apache-airflow~=3.1", True),
        ("apache-airflow==3.1.0", False),
        ("apache-airflow<3.2", False),
    ],
)
def test_airflow_is_added_unless_its_version_is_chosen(tmp_path, line, gets_default):
    lines = requirements_of(AirflowFile(3, requires=(line,)), tmp_path, [])
    assert (DEFAULT_REQUIREMENTS[3] in lines) == gets_default


@pytest.mark.parametrize(
    ("given", "added"),
    [
        ("numpy", "apache-airflow~=2.10.5"),
        ("apache-airflow>=2.5", "apache-airflow~=2.10.5"),
        ("apache-airflow>=2.11", "apache-airflow<3"),
    ],
)
def test_unpinned_files_for_airflow_2_get_airflow_2(tmp_path, given, added):
    requires, settings = install(tmp_path, {}, requires=(given,))
    assert (set(requires), settings["constraint-dependencies"]) == (
        {given, added},
        [*LIMITS_OF_2, PANDAS_OF_2],
    )


@pytest.mark.parametrize(
    ("given", "is_limited"),
    [
        ("pandas", True),
        ("pandas>=1.5", True),
        ("numpy==1.24.4", True),
        ("pandas==1.5.3", False),
        ("pandas>=2.2", False),
        ("NumPy>=2", False),
    ],
)
def test_airflow_2_gets_its_pandas_unless_the_project_rules_that_out(tmp_path, given, is_limited):
    _, settings = install(tmp_path, {}, requires=(given,))
    assert (PANDAS_OF_2 in settings["constraint-dependencies"]) == is_limited


@pytest.mark.parametrize("version", ["==2.10.5", "[http]~=2.9", "<3", "==2.9.*", "<=2.11"])
def test_a_pin_of_airflow_2_is_kept_unless_the_files_are_for_3(tmp_path, version):
    requires = (f"apache-airflow{version}",)
    assert install(tmp_path, {}, requires=requires)[0] == list(requires)
    with pytest.raises(InvalidInput, match="change that to `airflow: 2`"):
        requirements_of(AirflowFile(3, requires=requires), tmp_path, [])


@pytest.mark.parametrize(
    ("airflow", "version", "fix"),
    [
        (2, "==2.8.4", "pin apache-airflow==2.9.3"),
        (2, "<2.9", "pin apache-airflow==2.9.3"),
        (2, "==1.10.15", "pin apache-airflow==2.9.3"),
        (2, "==3.1.0", "change that to `airflow: 3`"),
        (3, "==3.0.6", "pin apache-airflow==3.1.8"),
        (3, "==3.9.0", "untested_version"),
    ],
)
def test_an_unsupported_airflow_is_refused_before_it_is_installed(tmp_path, airflow, version, fix):
    with pytest.raises(InvalidInput, match=fix):
        requirements_of(AirflowFile(airflow, requires=(f"apache-airflow{version}",)), tmp_path, [])


@pytest.mark.parametrize(
    ("airflow", "version", "python", "expected"),
    [
        (2, "==2.10.5", (3, 12), ""),
        (2, "<3", (3, 13), ">=3.11,<3.13"),
        (3, "~=3.1.0", (3, 14), ">=3.11,<3.14"),
        (3, "==3.3.2", (3, 14), ""),
    ],
)
def test_a_worker_with_too_new_a_python_uses_another(
    tmp_path, monkeypatch, airflow, version, python, expected
):
    file = AirflowFile(airflow, requires=(f"apache-airflow{version}",))
    packages = packages_of(file, tmp_path, [])
    write_files(tmp_path, {name: data.decode() for name, data in packages.files.items()})
    monkeypatch.setattr(other_python, "sys", SimpleNamespace(version_info=python))
    assert "".join(other_python.other_pythons(packages.requires, tmp_path)) == expected


def test_a_locked_airflow_2_gets_an_older_python_too(tmp_path, monkeypatch):
    lock = '[[package]]\nname = "apache-airflow"\nversion = "2.10.5"\nsource = {registry = "x"}'
    write_files(tmp_path, {"uv.lock": lock})
    monkeypatch.setattr("grampus.sdk.tracing.requirements.check_project", lambda *args: [])
    packages = packages_of(AirflowFile(2), tmp_path, [])
    assert "./uv.lock" in packages.requires
    write_files(tmp_path, {GENERATED: packages.files[GENERATED].decode()})
    monkeypatch.setattr(other_python, "sys", SimpleNamespace(version_info=(3, 13)))
    assert "".join(other_python.other_pythons(packages.requires, tmp_path)) == ">=3.11,<3.13"


def test_a_freeze_is_installed_as_it_is(tmp_path):
    pins = ["idna==3.7", "markupsafe==2.1", "pendulum==3.0", "sqlalchemy==1.4.52"]
    pins += [f"package-{number}==1.0" for number in range(900)]
    others = ["apache-airflow==2.10.5+astro.1", "pkg_resources==0.0.0", "x @ https://a.test/x.zip"]
    lines, _ = install(tmp_path, {"requirements.txt": "\n".join(pins + others)})
    assert lines == ["x @ https://a.test/x.zip"]
    generated = packages_of(AirflowFile(2), tmp_path, []).files[GENERATED]
    frozen = tomllib.loads(generated.decode())["project"]["dependencies"]
    assert set(frozen) == {*pins, "apache-airflow==2.10.5"}


@pytest.mark.parametrize(
    ("line", "name", "field"),
    [
        ("", "constraints-3.11.txt", None),
        ("", "pins.txt", ("pins.txt",)),
        ("-c pins.txt", "pins.txt", None),
        ('--constraint "/usr/local/airflow/dags/pins.txt"', "dags/pins.txt", None),
    ],
)
def test_constraints_apply_and_yield_to_own_pins(tmp_path, line, name, field):
    files = {"requirements.txt": f"{line}\nb==2", name: "apache-airflow==2.9.3\na==1b0\nb==1"}
    lines, uv = install(tmp_path, files, constraints=field)
    assert lines == ["apache-airflow==2.9.3", "b==2"]
    assert uv["constraint-dependencies"] == [
        "a==1b0",
        "apache-airflow==2.9.3",
        *LIMITS_OF_2,
        PANDAS_OF_2,
    ]


def test_constraints_that_nobody_names_are_never_guessed(tmp_path):
    files = {"requirements.txt": "b", "constraints-a.txt": "a==1", "constraints-b.txt": "a==2"}
    assert install(tmp_path, files)[0] == [DEFAULT_REQUIREMENTS[2], "b"]
    with pytest.raises(InvalidInput, match="several constraints files"):
        install(tmp_path, {"requirements.txt": "apache-airflow==2.9.3"})


def test_the_url_of_airflows_constraints_chooses_its_version(tmp_path, monkeypatch):
    def answer(request):
        return httpx.Response(200 if "3.11" in request.url.path else 404, text="cryptography==52")

    monkeypatch.setattr(httpx, "stream", httpx.Client(transport=httpx.MockTransport(answer)).stream)
    line = '--constraint "https://a.test/airflow/constraints-2.10.1/constraints-3.11.txt"'
    lines, uv = install(tmp_path, {"requirements.txt": line})
    assert (lines, uv["constraint-dependencies"]) == (
        ["apache-airflow==2.10.1"],
        ["cryptography==52", PANDAS_OF_2],
    )
    with pytest.raises(InvalidInput, match=r"answered 404\. Save the file"):
        install(tmp_path, {"requirements.txt": line.replace("3.11", "3.1")})


def test_the_requirements_file_counts_only_without_other_settings(tmp_path):
    (tmp_path / "requirements.txt").write_text("numpy")
    assert set(requirements_of(AirflowFile(3), tmp_path, [])) == {"numpy", DEFAULT_REQUIREMENTS[3]}
    assert requirements_of(AirflowFile(3, requires=()), tmp_path, []) == (DEFAULT_REQUIREMENTS[3],)
    assert requirements_of(AirflowFile(3, python="/bin/python"), tmp_path, []) == ()


@pytest.mark.parametrize(("version", "catchup"), [(2, "True"), (3, None)])
def test_the_variables_of_tasks(tmp_path, version, catchup):
    files = {"a.py": "import airflow.b\nfrom airflow.a import x", "b.txt": "import airflow.c"}
    write_files(tmp_path, files)
    syntax = "AIRFLOW__CORE__DAG_IGNORE_FILE_SYNTAX"
    file = AirflowFile(version, env={syntax: "glob", IMPORTS_VARIABLE: "1"})
    env = environment_of(file, tmp_path.iterdir(), {syntax: "regexp"})
    names = syntax, IMPORTS_VARIABLE, "AIRFLOW__SCHEDULER__CATCHUP_BY_DEFAULT"
    assert list(map(env.get, names)) == ["glob", "airflow.a airflow.b", catchup]


CONFIG = """
[core]
default_timezone = Asia/Tokyo
default_task_retries = 3
default_task_execution_timeout =
parallelism = 3
executor = CeleryExecutor
fernet_key = hunter2
default_timezone_cmd = echo hunter2
[database]
sql_alchemy_conn = postgresql://a:hunter2@db/airflow
[smtp]
smtp_password = hunter2
[team]
share = 5%%
api_token = hunter2
warehouse = postgresql://a:hunter2@db/shop
odbc = Server=db;Uid=a;Pwd=hunter2
container = https://a.test/files?sv=2024&sig=hunter2
alerts = https://hooks.slack.com/services/T0/B0/hunter2hunter2hunter2xyz
"""


@pytest.mark.parametrize(
    ("section", "option", "value", "is_used"),
    [
        ("core", "enable_xcom_pickling", "True", True),
        ("core", "max_map_length", "5000", True),
        ("core", "xcom_backend", "include.backend.InS3", True),
        ("core", "xcom_backend", "airflow.models.xcom.BaseXCom", False),
        ("common.io", "xcom_objectstorage_path", "s3://aws@bucket/xcom", True),
        ("scheduler", "allowed_run_id_pattern", ".*", True),
    ],
)
def test_tasks_get_the_settings_of_xcoms_and_run_ids(tmp_path, section, option, value, is_used):
    write_files(tmp_path, {"airflow.cfg": f"[{section}]\n{option} = {value}"})
    notes = []
    assert list(read_config(AirflowFile(2), tmp_path, notes).env.values()) == [value] * is_used
    assert not notes


def test_tasks_get_only_the_settings_that_affect_them(tmp_path):
    write_files(tmp_path, {"config/airflow.cfg": CONFIG})
    file, notes = AirflowFile(2, env={"AIRFLOW__CORE__DEFAULT_TASK_RETRIES": "1"}), []
    env = dict(read_config(file, tmp_path, notes).env)
    assert env.pop(SECTIONS_VARIABLE).startswith('{"team": ["share", "api_token"')
    assert env == {
        "AIRFLOW__CORE__DEFAULT_TIMEZONE": "Asia/Tokyo",
        "AIRFLOW__TEAM__SHARE": "5%",
    }
    unused, by_hand = (note.message for note in notes)
    assert unused.endswith("[core] executor, fernet_key, parallelism and 1 more; all of [database]")
    assert all(name in by_hand for name in ("SMTP_PASSWORD", "API_TOKEN", "WAREHOUSE"))
    assert read_config(AirflowFile(2, config=False), tmp_path, []).env == {}


@pytest.mark.parametrize(
    ("text", "problem"),
    [
        ("key = hunter2", "airflow.cfg:1: expected"),
        ("[core]\nhunter2", "airflow.cfg:2: expected"),
        ("[core]\ndefault_timezone = system", "name the zone"),
    ],
)
def test_a_config_that_cannot_be_used_is_refused(tmp_path, text, problem):
    write_files(tmp_path, {"airflow.cfg": text})
    with pytest.raises(InvalidInput, match=problem) as caught:
        read_config(AirflowFile(2), tmp_path, [])
    assert "hunter2" not in str(caught.value)


@pytest.mark.parametrize(
    ("dags", "plugins", "fields", "expected"),
    [
        ("", "", {}, ("dags", "plugins")),
        ("/opt/airflow/dags", "/opt/airflow/plugins", {}, ("dags", "plugins")),
        ("/Users/a/repo/dags/", "/Users/a/repo/plugins", {}, ("dags", "plugins")),
        ("/srv/repo/etl/dags", "/srv/repo/etl/own", {}, ("etl/dags", "etl/own")),
        ("/srv/repo/dags", "/srv/repo/etl/plugins", {}, ("dags", "")),
        ("", "$AIRFLOW_HOME/etl/own", {}, ("dags", "etl/own")),
        ("/srv/repo/dags", "/srv/other", {}, ("dags", "")),
        ("/srv/repo/dags", "/srv/plugins", {}, "`plugins: plugins` or `plugins: false`"),
        ("/srv/repo/dags", "/srv/plugins", {"plugins": False}, ("dags", "")),
        ("/opt/airflow/dags/repo", "", {}, ("dags", "plugins")),
        ("/srv/flows", "", {}, "set `dags`"),
        ("/srv/flows", "", {"dags": "etl"}, ("etl", "plugins")),
    ],
)
def test_the_folders_of_airflows_server_are_found_in_the_project(
    tmp_path, dags, plugins, fields, expected
):
    files = dict.fromkeys(("dags/a", "plugins/a", "etl/dags/a", "etl/own/a"), "")
    files["airflow.cfg"] = f"[core]\ndags_folder = {dags}\nplugins_folder = {plugins}"
    write_files(tmp_path, files)
    file, notes = AirflowFile(2, **fields), []
    config = read_config(file, tmp_path, notes)
    if isinstance(expected, str):
        with pytest.raises(InvalidInput, match=expected):
            folders_of(file, config, tmp_path, notes)
    else:
        assert folders_of(file, config, tmp_path, notes) == expected
        is_unusual = expected != ("dags", "plugins") or dags.endswith("/repo")
        assert bool(notes) == (not fields and is_unusual)


@pytest.mark.parametrize(("written", "wanted"), [("3.20", "==3.20.*"), ('"3.11"', "")])
def test_a_project_chooses_its_python(tmp_path, monkeypatch, written, wanted):
    file = read(tmp_path, f"python: {written}\nrequires: [duckdb]")
    packages = packages_of(file, tmp_path, [])
    write_files(tmp_path, {GENERATED: packages.files[GENERATED].decode()})
    monkeypatch.setattr(other_python, "sys", SimpleNamespace(version_info=(3, 11)))
    assert "".join(other_python.other_pythons(packages.requires, tmp_path)) == wanted
    assert file.interpreter is None


@pytest.mark.parametrize("python", ["3", "3.10", "3.12.1", "3.14"])
def test_a_python_that_cannot_work_is_refused(tmp_path, python):
    text = f"python: {python}\nrequires: [apache-airflow==3.1.8]"
    with pytest.raises(InvalidInput, match=r"from 3\.11 on|up to 3\.13"):
        packages_of(read(tmp_path, text), tmp_path, [])


def test_tasks_get_the_own_sections_of_a_project_as_they_are_written(tmp_path):
    write_files(tmp_path, {"airflow.cfg": "[My-etl]\nday.format = %%d\ntoken = a\npassword = b"})
    file = AirflowFile(2, env={"AIRFLOW__MY_ETL__TOKEN": "c"})
    conf = configparser.ConfigParser()
    add_sections(conf, environment_of(file, [], read_config(file, tmp_path, []).env))
    assert conf.items("My-etl") == [("day.format", "%d"), ("token", "c")]
