"""Taking a capture of Airflow, and planning a project from it."""

import ast
import io
import json
import subprocess
import sys
import zipfile

import msgspec
import pytest

from grampus.cli.commands.airflow_import import write_script
from grampus.errors import Refused, UsageError
from grampus.importers.airflow import capture as capturing
from grampus.importers.airflow import capture_script
from grampus.importers.airflow.capture import Capture, Dag, Package, keep_private, take_capture
from grampus.importers.airflow.handover import last_run_of
from grampus.importers.airflow.packages import REQUIREMENTS
from grampus.importers.airflow.project import plan_project
from grampus.sdk.checkout.file_rule import FileRule
from grampus.sdk.deploying.airflow import dags
from grampus.sdk.deploying.airflow.config import TIME_ZONE
from grampus.sdk.deploying.airflow.file import read_airflow_file
from grampus.sdk.deploying.reading import open_project
from grampus.sdk.loading.dag_files import has_airflow_file
from tests.support.samples.checkouts import write_files

HOME = "/opt/airflow"
TOKYO = {"core": {"default_timezone": "Asia/Tokyo"}}


def captured(folders=(), **fields):
    usual = Capture(1, 0, "2.10.5", (3, 12), HOME, f"{HOME}/dags", f"{HOME}/plugins", True)
    folders = {f"{HOME}/dags": ["sales.py"], **dict(folders)}
    return msgspec.structs.replace(usual, folders=folders, **fields)


def imported(root, files=(), **fields):
    write_files(root, {"dags/sales.py": "", **dict(files)})
    plan = plan_project(captured(**fields), root)
    plan.write_files(root)
    return plan, read_airflow_file(root)


def test_a_plain_installation_needs_no_warning_and_imports_again_unchanged(tmp_path):
    fields = {"settings": TOKYO, "env": {"DATA": f"{HOME}/dags"}, "queues": ("heavy",)}
    plan, file = imported(tmp_path, **fields)
    assert (file.airflow, file.python, file.requires) == (2, "3.12", (REQUIREMENTS,))
    assert (file.config, file.plugins, file.groups) == (False, None, {"heavy": "default"})
    assert file.env == {TIME_ZONE: "Asia/Tokyo", "DATA": f"{HOME}/dags"}
    assert plan.warnings == plan.conflicts == []
    assert imported(tmp_path, **fields)[0] == plan
    assert imported(tmp_path, packages=(Package("a", "1"),))[0].conflicts


@pytest.mark.parametrize(
    ("name", "value"),
    [
        ("DB_PASSWORD", "hunter"),
        ("AIRFLOW__API__CRM_TOKEN", "elephants"),
        ("AIRFLOW__TOKEN", "elephants"),
        ("DB_PW", "elephants"),
        ("AIRFLOW_CONN_DWH", "postgres://dwh"),
        ("AIRFLOW_VAR_CRM", '{"bearer": "elephants"}'),
        ("DWH", "postgresql://me:elephants@dwh"),
        ("ALERTS", "https://chat.invalid/T0/aB3dE6gH9"),
        ("CRM", "123e4567-e89b-12d3-a456-426614174000"),
        ("COPY", "dwh-login"),
        ("A" * 70 + "_TOKEN", "elephants"),
    ],
)
def test_credentials_become_secrets(tmp_path, name, value):
    plan, file = imported(tmp_path, env={name: value}, connections={"c": {"password": "dwh-login"}})
    ((secret, stored),) = plan.secrets.items()
    assert stored == value
    assert len(secret) < 64
    assert file.env[name].startswith(f"{{{{ secrets.{secret} ")
    assert value.encode() not in b"".join(plan.files.values())


def test_other_values_stay_readable(tmp_path):
    env = {"USE_AUTH": "True", "V": "1.10", "PASSWORD": "", "AUTH_TYPE": "basic", "B": "s3://a-1/b"}
    assert imported(tmp_path, env=env)[1].env == env


def test_a_secrets_backend_is_kept_with_its_token_as_a_secret(tmp_path):
    settings = {"secrets": {"backend": "a.SecretsBackend", "backend_kwargs": '{"token": "t"}'}}
    plan, file = imported(tmp_path, settings=settings | {"core": {"executor": "Celery"}})
    assert list(file.env) == ["AIRFLOW__SECRETS__BACKEND", *plan.secrets]
    assert list(plan.secrets.values()) == ['{"token": "t"}']
    assert "no effect: core.executor" in plan.notes[0]


def test_only_the_variables_that_a_project_uses_are_taken_from_a_shell(tmp_path):
    env = dict.fromkeys(["AWS_REGION", "DO_NOT_TRACK", "STAGE", "MINE"], "a")
    files = {"profiles.yml": "env_var('STAGE')", ".env": f"{TIME_ZONE}=Asia/Tokyo"}
    plan, file = imported(tmp_path, files, env=env, saw_scheduler=False)
    assert list(file.env) == ["AWS_REGION", "DO_NOT_TRACK", "STAGE"]
    assert plan.warnings[0].endswith(": MINE")
    assert f".env:1 has another {TIME_ZONE}" in plan.warnings[2]


@pytest.mark.parametrize(
    ("fields", "warning"),
    [
        ({"python": (3, 9)}, "will use 3.11"),
        ({"airflow": "2.5.0"}, "Grampus supports"),
        ({"env": {"DATA": f"{HOME}/data"}}, "doesn't have: DATA"),
        ({"connections": {"dwh": {"host": "db"}}}, "Docker's network: dwh"),
        ({"connections": {"s3": {"extra": '{"endpoint_url": "http://db:9"}'}}}, "network: s3"),
        ({"connections": {"api": {"host": "http://db/v1"}}}, "network: api"),
        ({"env": {"AIRFLOW_CONN_A": "mysql://me:elephants@db:1/x"}}, "network: AIRFLOW_CONN_A"),
        ({"env": {"AIRFLOW_CONN_A": '{"host": "db"}'}}, "network: AIRFLOW_CONN_A"),
        ({"variables": {"a": "db", "b": "x://db:y@db.invalid", "host": "db"}}, "network: host"),
        ({"dags": {"a": Dag(), "b": Dag(is_paused=True)}}, "paused in Airflow: b."),
        ({"folders": {f"{HOME}/dags": ["sales.py", "made.py"]}}, "lacks: made.py"),
        ({"folders": {f"{HOME}/config": ["airflow_local_settings.py"]}}, "lacks airflow_local"),
        ({"packages": (Package("ours", "1", folder="/src"),)}, "from /src, which isn't here"),
        ({"indexes": ("corp.invalid",)}, "installs from corp.invalid"),
    ],
)
def test_what_cannot_move_gets_a_warning(tmp_path, fields, warning):
    (text,) = imported(tmp_path, {"compose.yml": "services:\n  db:\n"}, **fields)[0].warnings
    assert warning in text


def test_folders_are_found_by_their_files(tmp_path):
    names = ("a/sales.py", "ext/macros.py", "etl/src/shop/a.py", "etl/src/shop/b.py", "x/shop/a.py")
    folders = {f"{HOME}/plugins": ["macros.py"], "/lib": ["shop/a.py", "shop/b.py"]}
    _, file = imported(
        tmp_path, dict.fromkeys(names, ""), folders=folders, python_path=("/lib", HOME)
    )
    assert (file.dags, file.plugins, file.paths) == ("dags", "ext", ("etl/src", "."))
    with pytest.raises(UsageError, match="name it with --to"):
        plan_project(captured(), tmp_path / "ext")


def test_a_bundle_an_unused_plugin_folder_and_an_unusual_home(tmp_path):
    files, dags = {"plugins/a.py": "'/srv/af/x'"}, {"a": Dag("/tmp/bundle/sales.py")}
    _, file = imported(tmp_path, files, dags=dags, dags_folder="/empty", home="/srv/af")
    assert (file.dags, file.plugins, file.env) == ("dags", False, {"AIRFLOW_HOME": "/srv/af"})


@pytest.mark.parametrize("uses_mysql", [False, True])
def test_the_packages_of_an_image_become_installable(tmp_path, uses_mysql):
    packages = (
        Package(
            "apache-airflow", "2.10.5+astro.1", ('mysqlclient; extra == "a"',), url="file:///a"
        ),
        Package("astronomer-cosmos", "1"),
        Package("astronomer-airflow-scripts", "1"),
        Package("edited", "1", folder="/edited"),
        Package("built", "1", url="file:///b.whl", wheel_name="b.whl", wheel=b"PK"),
        Package("large", "1", url="git+https://git.invalid/l@1"),
        Package("apache-airflow-providers-mysql", "1", ("apache-airflow[a]",)),
        Package("mysqlclient", "1"),
    )
    files = {
        "dags/sales.py": "import airflow" + ".providers.mysql" * uses_mysql,
        "libs/e/setup.py": "",
        "libs/e/e.py": "",
        "requirements.txt": "-i https://a.invalid\n--extra-index-url https://me:pw@b.invalid",
        ".gitignore": "*.whl",
    }
    imported(tmp_path, files, packages=packages, folders={"/edited": ["e.py"]})
    assert (tmp_path / REQUIREMENTS).read_text().splitlines() == [
        "-i https://a.invalid", "apache-airflow==2.10.5", "astronomer-cosmos==1", "./libs/e",
        "./airflow-wheels/b.whl", "large @ git+https://git.invalid/l@1",
        *["apache-airflow-providers-mysql==1", "mysqlclient==1"] * uses_mysql,
    ]  # fmt: skip
    assert "airflow-wheels/b.whl" in FileRule(tmp_path).select().sizes


def test_a_virtual_environment_that_dags_call_gets_a_stand_in(tmp_path):
    environments = {"dbt_venv": [Package("dbt-core", "1", programs=("dbt", "x"))], "unused": []}
    plan, _ = imported(tmp_path, {"dags/sales.py": "'dbt_venv/bin/dbt'"}, environments=environments)
    assert [x[13:] for x in plan.files if "/bin/" in x] == ["activate", "dbt", "python"]
    assert (tmp_path / "dbt_venv/bin/dbt").stat().st_mode & 0o100
    assert plan.files["dbt_venv/requirements.txt"] == b"dbt-core==1\n"
    with pytest.raises(UsageError, match="checkout without it"):
        imported(
            tmp_path, {"dbt_venv/pyvenv.cfg": "", "a.py": "dbt_venv"}, environments=environments
        )


def test_a_package_from_a_private_url_is_copied_without_its_login(tmp_path):
    url = "https://me:hunter2@git.invalid/a"
    info = {
        "METADATA": f"Name: My.Lib\nVersion: 1\nRequires-Dist: b @ {url}?key=hunter2",
        "WHEEL": "Tag: py2-none-any\nTag: py3-none-any",
        "direct_url.json": json.dumps({"url": url, "vcs_info": {"vcs": "git", "commit_id": "1"}}),
    }
    files = {f"my_lib-1.dist-info/{name}": text for name, text in info.items()} | {"a.py": ""}
    write_files(tmp_path, files | {"my_lib-1.dist-info/RECORD": ",,\n".join([*files, ""])})
    (package,) = msgspec.convert(capture_script._packages([str(tmp_path)]), list[Package])
    assert package.url == "git+https://git.invalid/a@1"
    assert package.wheel_name == "my_lib-1-py3-none-any.whl"
    with zipfile.ZipFile(io.BytesIO(package.wheel)) as wheel:
        assert "a.py" in wheel.namelist()
        assert "hunter2" not in str([package.requires, *map(wheel.read, wheel.namelist())])


@pytest.mark.parametrize(
    "env", ["env: {A: mine}", "env:\n    A: mine  # why", "env:\n A: |-\n  mine", "env:", "env: {}"]
)
def test_an_existing_file_keeps_its_values_and_comments(tmp_path, env):
    files = {"airflow.yaml": f"airflow: 2\n{env}\n# Ours\npython: '3.11'"}
    plan, file = imported(tmp_path, files, env={"A": "theirs"}, settings=TOKYO)
    assert file.env == {"A": "mine" if "mine" in env else "theirs", TIME_ZONE: "Asia/Tokyo"}
    assert b"# Ours\npython: '3.11'" in plan.files["airflow.yaml"]
    assert 'python (captured: "3.12")' in plan.warnings[-1]
    assert ("env.A" in plan.warnings[-1]) == ("mine" in env)
    assert "dates of deployed DAGs" in plan.conflicts[0]
    with pytest.raises(UsageError, match="capture of Airflow 3"):
        imported(tmp_path, airflow="3.1.8")


@pytest.mark.parametrize(
    ("name", "text"), [("terminal", '"$@" | sed "s/$/\\r/"'), ("ssh", 'printf log; sh -c "$*"')]
)
def test_a_capture_arrives_through_terminals_and_shells(tmp_path, monkeypatch, name, text):
    fixed = f"capture = lambda: {msgspec.to_builtins(captured())}\nif __name__".encode()
    script = capturing.script().replace(b"if __name__", fixed)
    monkeypatch.setattr(capturing, "script", lambda: script)
    write_files(tmp_path, {name: text})
    path = tmp_path / "capture.json"
    assert take_capture(f"sh {tmp_path / name} {sys.executable}", path) == captured()
    assert path.stat().st_mode & 0o777 == 0o600
    with pytest.raises(Refused, match="last line was: no Airflow"):
        take_capture("sh -c 'echo no Airflow'", path)
    with pytest.raises(UsageError, match="isn't a capture"):
        take_capture("true", tmp_path / name)


def test_a_capture_stays_out_of_git_and_deployments(tmp_path):
    write_files(tmp_path, {"c[1].json": "", ".gitignore": "logs"})
    keep_private(path := tmp_path / "c[1].json", tmp_path)
    assert (FileRule(tmp_path).select().sizes, path.stat().st_mode & 0o777) == ({}, 0o600)
    subprocess.run("git init -q && git add -f .", shell=True, cwd=tmp_path, check=True)
    with pytest.raises(UsageError, match="git tracks"):
        keep_private(path, tmp_path / "elsewhere")


@pytest.mark.parametrize(
    ("fields", "refusal"),
    [
        ({"dags": {}}, "has no DAG"),
        ({"dags": {"a": Dag()}}, "still active"),
        ({"dags": {"a": Dag("", True, "DATE", 1)}}, "unfinished.*--last-run DATE"),
        ({"dags": {"a": Dag("", True)}}, "no scheduled run"),
        ({"at": -3_600_001}, "over an hour"),
        ({"variables": {"cursor": "2", "new": ""}}, "in Airflow: cursor, new"),
    ],
)
def test_a_schedule_continues_only_after_a_dag_that_has_stopped(fields, refusal):
    stopped = {"dags": {"a": Dag("", True, "DATE")}, "variables": {"cursor": "1", "token": "t"}}
    variables = {"cursor": "1", "token": None}
    assert last_run_of("a", captured(**stopped), variables, 0, True) == "DATE"
    with pytest.raises(Refused, match=refusal):
        last_run_of("a", captured(**stopped | fields), variables, 0, True)


@pytest.mark.parametrize(
    "mail",
    [
        {},
        {"has_mail_server": True},
        {"settings": {"smtp": {"smtp_host": "a"}}},
        {"connections": {"smtp_default": {}}},
    ],
)
def test_lost_emails_are_accepted_only_if_airflow_loses_them_too(tmp_path, mail):
    _, file = imported(tmp_path, {"dags/sales.py": "email=[]"}, **{"has_mail_server": False} | mail)
    assert file.accept == (() if mail else ("no_email",))


def test_the_script_is_written_for_an_old_python_without_grampus(tmp_path):
    write_script(path := tmp_path / "capture.py", force=False)
    tree = ast.parse(path.read_text(), feature_version=(3, 8))
    assert "module='grampus" not in ast.dump(tree)
    with pytest.raises(UsageError, match="--force"):
        write_script(path, force=False)


def test_a_secret_that_is_just_long_enough_is_stored_as_it_is(tmp_path):
    assert imported(tmp_path, env={"TOKEN": "12345678"})[0].secrets == {"airflow_TOKEN": "12345678"}


def test_an_empty_plugin_folder_stays_in_use(tmp_path):
    assert imported(tmp_path, {"plugins/.gitkeep": ""})[1].plugins is None


@pytest.mark.parametrize("files", [{"run.sh": "tools/bin/python"}, {"a.py": "HOME / 'tools'"}])
def test_a_script_or_a_joined_path_can_name_a_virtual_environment(tmp_path, files):
    assert "tools/bin/python" in imported(tmp_path, files, environments={"tools": []})[0].files


@pytest.mark.parametrize(("core", "expected"), [({}, "300"), ({"dagbag_import_timeout": "9"}, "9")])
def test_cosmos_gets_time_to_fill_its_cache(tmp_path, core, expected):
    fields = {"packages": (Package("astronomer-cosmos", "1"),), "settings": {"core": core}}
    assert imported(tmp_path, **fields)[1].env == {"AIRFLOW__CORE__DAGBAG_IMPORT_TIMEOUT": expected}


@pytest.mark.parametrize(
    ("file", "ignored", "shown"),
    [
        ("data/in/a.csv", "*.csv", "data/in/a.csv"),
        ("data/in/a.csv", "data/", "data/"),
        ("dags/a.sql", "*.sql", "dags/a.sql"),
        ("rates.csv", "*.csv", "rates.csv"),
        ("dags/target/manifest.json", "target", "dags/target/"),
        ("dags/target/a.sql", "target", ""),
        ("dags/.env", ".env", ""),
        ("dags/a.pyc", "*.pyc", ""),
        ("data/airflow.cfg", "*.cfg", ""),
        ("site/a.html", "site", ""),
    ],
)
def test_ignored_files_that_tasks_may_read_get_a_warning(tmp_path, file, ignored, shown):
    subprocess.run(["git", "init", "-q", tmp_path], check=True)
    code = "glob('/opt/airflow/data/*/*'), 'rates.csv', 'manifest.json'"
    files = {"dags/sales.py": code, ".gitignore": ignored, file: ""}
    lines = [text.split("`")[1] for text in imported(tmp_path, files)[0].warnings]
    assert lines == ([f"!/{shown}"] if shown else [])
    project = open_project(tmp_path, "shop")
    dags._pack(project, (read := read_airflow_file(tmp_path)), dags.packages_of(read, tmp_path, []))
    assert ("what git ignores" in str(project.notes)) == bool(shown)
    for line in lines:
        assert not imported(tmp_path, files | {".grampusignore": line[1:]})[0].warnings
        assert not imported(tmp_path, files | {".grampusignore": line})[0].warnings
        assert file in FileRule(tmp_path).select().sizes


@pytest.mark.parametrize("encoding", ["utf-8-sig", "utf-16", "utf-16-be", "utf-32"])
def test_the_version_is_found_in_any_encoding_and_in_quotes(tmp_path, encoding):
    (tmp_path / "airflow.yaml").write_text('airflow: "2"\r\n', encoding)
    assert has_airflow_file(tmp_path)
    assert read_airflow_file(tmp_path).airflow == 2
