"""`grampus deploy` of Airflow DAGs, with a fixed answer in place of the run that reads them."""

import io
import json
import zipfile
from pathlib import Path

import pytest
from msgspec.structs import replace

from grampus.domain.airflow.facts import DagFacts, FileFacts, Finding, TaskFacts, Timetable
from grampus.errors import InvalidInput
from grampus.sdk.deploying.airflow.dags import DagReader
from grampus.sdk.deploying.airflow.file import read_airflow_file
from tests.integration.cli_node import caller, found


def facts(name, *uses):
    task = TaskFacts("t", 5, decides=True, uses=uses)
    return FileFacts(f"dags/{name}.py", (DagFacts(name, (task,), 2),))


@pytest.fixture
def root(tmp_path, monkeypatch):
    (tmp_path / "repo/dags").mkdir(parents=True)
    monkeypatch.chdir(tmp_path / "repo")
    Path("dags/a.py").write_text("from airflow import DAG\nDAG('a')\n")
    return Path.cwd()


@pytest.fixture
def cli(root, tmp_path, monkeypatch, capsys):
    with found(tmp_path, monkeypatch, None):
        yield caller(capsys)


def test_every_command_says_what_to_write(cli):
    for command in ("deploy", "workflow apply", "workflow validate", "run start"):
        for path in ("./", "dags/", "dags/a.py"):
            code, _, error = cli(*command.split(), path)
            assert code != 0
            assert "write airflow.yaml with the line `airflow: 2`" in error, (command, path)
    Path("airflow.yaml").write_text("airflow: 3")
    assert "run `grampus deploy .`" in cli("workflow", "apply", "dags")[2]


def test_refused_dags_stop_a_deployment_and_are_never_pruned(cli, monkeypatch):
    files = [facts("a"), facts("b", "executor"), facts("c", "run_as_user")]
    monkeypatch.setattr(DagReader, "_read_dags", lambda *args: files)
    Path("airflow.yaml").write_text("airflow: 3")
    Path("own.yaml").write_text("workflow: own\ntasks: {a: {shell: 'true'}}")
    Path("grampus.yaml").write_text("project: repo\nformat: 3\nworkflows: [own.yaml]")

    def deployed():
        return [each["name"] for each in json.loads(cli("workflow", "list", "-o", "json")[1])]

    code, output, _ = cli("deploy", "--dry-run", "-o", "json")
    assert code != 0
    assert [x["status"] for x in json.loads(output)["dags"]] == ["same", "differs", "refused"]
    assert "dags/c.py:5: c.t: refused: run_as_user" in cli("deploy")[2]
    assert deployed() == []
    assert "`accept: [no_effect]`" in cli("deploy", "--skip-refused")[1]
    assert deployed() == ["a", "own"]
    Path("airflow.yaml").write_text("airflow: 3\naccept: {no_effect: [b]}")
    for files[0] in (facts("a", "fail_fast"), FileFacts("dags/moved.py", error=Finding("broken"))):
        assert "would delete a" in cli("deploy", "--skip-refused", "--prune")[2]
        assert "may only have been skipped" in cli("deploy", "--skip-refused")[1]
    files[0] = FileFacts("dags/a.py")
    assert "may only have been skipped" not in cli("deploy", "--skip-refused", "--dry-run")[1]
    assert cli("deploy", "--skip-refused", "--prune")[0] == 0
    assert deployed() == ["b", "own"]


def test_a_workflow_joins_deployed_dags_without_a_question_about_files(cli, monkeypatch):
    monkeypatch.setattr(DagReader, "_read_dags", lambda *args: [facts("a")])
    Path("airflow.yaml").write_text("airflow: 3\nproject: repo")
    assert cli("deploy")[0] == 0
    Path("own.yaml").write_text("workflow: own\ntasks: {a: {shell: 'true'}}")
    assert "Begin the new grampus.yaml with `project: repo`" in cli("deploy")[2]
    Path("grampus.yaml").write_text("project: repo\nformat: 3\nworkflows: [own.yaml]")
    assert cli("deploy")[0] == 0


def test_paths_of_airflows_image_get_one_warning(cli, monkeypatch):
    homes = {f"helper.py:{line}": "/opt/airflow" for line in range(1, 6)}
    files = [replace(facts(name), missing_homes=homes) for name in "ab"]
    monkeypatch.setattr(DagReader, "_read_dags", lambda *args: files)
    Path("airflow.yaml").write_text("airflow: 3\nhome: private")
    code, _, error = cli("deploy")
    assert (code, error.count("/opt/airflow doesn't exist")) == (0, 1)
    assert "in helper.py:1, helper.py:2, helper.py:3 and 2 more" in error


def test_a_deployed_project_keeps_its_kind_of_home_until_it_asks(cli, monkeypatch):
    monkeypatch.setattr(DagReader, "_read_dags", lambda *args: [facts("a")])

    def deploy(line, *options):
        Path("airflow.yaml").write_text(f"airflow: 3\n{line}")
        code, _, error = cli("deploy", *options)
        assert code == 0
        return '"home"' in cli("workflow", "show", "a", "-o", "json")[1], "home: shared" in error

    assert deploy("home: private") == (False, False)
    assert deploy("") == deploy("project: renamed", "--take-over") == (False, True)
    assert deploy("home: shared", "--take-over") == deploy("") == (True, False)


def test_code_that_reads_earlier_runs_gets_a_note_when_its_dag_is_new(cli, monkeypatch):
    monkeypatch.setattr(DagReader, "_read_dags", lambda *args: [facts("a")])
    Path("airflow.yaml").write_text("airflow: 3")
    assert "earlier runs" not in cli("deploy", "--dry-run")[2]
    Path("dags/new.sql").write_text("SELECT *\nWHERE at > '{{ prev_start_date_success }}'")
    assert "earlier runs (prev_start_date_success in dags/new.sql:2)" in cli("deploy")[2]
    assert "earlier runs" not in cli("deploy")[2]


def test_files_for_airflow_2_are_refused_on_airflow_3(cli, monkeypatch):
    monkeypatch.setattr(DagReader, "_read_dags", lambda *_: [replace(facts("a"), library="3.3.2")])
    Path("airflow.yaml").write_text("airflow: 3")
    output = cli("deploy", "--dry-run")[1]
    assert "a: runs as it is" in output
    assert "1 as in Airflow" in output
    Path("airflow.yaml").write_text("airflow: 2")
    code, _, error = cli("deploy")
    assert (code != 0, "pin the version of Airflow 2 that you use" in error) == (True, True)


@pytest.mark.parametrize(
    "line",
    ["acept: []", "accept: [late]", "paths: [../x]", "dags: none", "groups: 3", "project: /"],
)
def test_a_wrong_setting_is_reported_with_its_line(root, line):
    Path("airflow.yaml").write_text(f"airflow: 3\n{line}")
    with pytest.raises(InvalidInput, match=f"airflow.yaml:2: {line.partition(':')[0]}"):
        read_airflow_file(root)


@pytest.mark.parametrize(
    ("image", "line"),
    [
        ("", "such as `apache-airflow==2.10.5`"),
        ("apache/airflow:slim-2.9.1-python3.11", "`apache-airflow==2.9.1`, the version in Docker"),
        ("quay.io/astronomer/astro-runtime:12.6.0", "`apache-airflow==2.10.*`"),
    ],
)
def test_an_unpinned_airflow_gets_a_note_with_the_line_to_add(cli, monkeypatch, image, line):
    files = [replace(facts("a"), library="2.10.5")]
    monkeypatch.setattr(DagReader, "_read_dags", lambda *args: files)
    Path("airflow.yaml").write_text("airflow: 2")
    Path("Dockerfile").write_text(f"# FROM apache/airflow:2.0.0\nFROM {image}")
    assert line in cli("deploy", "--dry-run")[2]

    Path("requirements.txt").write_text("apache-airflow==2.10.5")
    _, output, error = cli("deploy", "--dry-run")
    assert "a: runs as it is" in output
    assert "that you haven't pinned get their newest versions" in error
    Path("constraints.txt").write_text("idna==3\nmarkupsafe==2\npendulum==3\nsqlalchemy==1.4")
    code, _, error = cli("deploy")
    assert code == 0
    assert "pinned" not in error


def test_settings_that_change_the_dates_of_a_deployed_dag_have_to_be_accepted(cli, monkeypatch):
    sent = []

    def deploy(timetable, catchup=False):
        def read(self, reading, progress):
            sent.append(reading)
            dag = replace(facts("a").dags[0], timetable=timetable, catchup=catchup)
            return [FileFacts("dags/a.py", (dag,))]

        monkeypatch.setattr(DagReader, "_read_dags", read)
        code, _, error = cli("deploy")
        return error if code else ""

    Path("airflow.yaml").write_text("airflow: 3")
    assert not deploy(Timetable("0 12 * * *"))
    assert not deploy(Timetable("0 12 * * *", tz="Europe/Berlin"))  # The file's own change.
    Path("config").mkdir()
    Path("config/airflow.cfg").write_text(
        "[core]\ndefault_timezone = Asia/Tokyo\nfernet_key = hunter2\n"
        "[scheduler]\ncreate_cron_data_intervals = True\ncatchup_by_default = True"
    )
    tokyo = Timetable("0 12 * * *", tz="Asia/Tokyo", interval=None)
    error = deploy(tokyo, catchup=True)
    assert "default_timezone moves its schedule from Europe/Berlin to Asia/Tokyo" in error
    assert "logical date the start of the previous interval" in error
    assert "catchup_by_default makes it run the dates" in error
    assert "`accept: [changed_dates]`" in error
    Path("airflow.yaml").write_text("airflow: 3\naccept: changed_dates")
    assert not deploy(tokyo, catchup=True)
    Path("airflow.yaml").write_text("airflow: 3")
    assert not deploy(tokyo, catchup=True)
    # What you set by hand needs no second consent.
    Path("airflow.yaml").write_text("airflow: 3\nenv: {AIRFLOW__CORE__DEFAULT_TIMEZONE: UTC}")
    assert not deploy(replace(tokyo, tz="UTC"), catchup=True)
    assert "hunter2" not in repr(sent[-1].workflow)
    assert "config/airflow.cfg" not in zipfile.ZipFile(io.BytesIO(sent[-1].bundle)).namelist()


def test_a_time_zone_in_compose_stops_new_dags_and_warns_of_deployed_ones(cli, monkeypatch):
    def daily(name):
        dag = replace(facts(name).dags[0], timetable=Timetable("0 6 * * *"))
        return FileFacts(f"dags/{name}.py", (dag,))

    files = [daily("old"), facts("manual")]
    monkeypatch.setattr(DagReader, "_read_dags", lambda *args: files)
    Path("airflow.yaml").write_text("airflow: 3")
    assert cli("deploy")[0] == 0
    zone = "AIRFLOW__CORE__DEFAULT_TIMEZONE"
    Path("compose.yaml").write_text(f"x-common:\n  environment:\n    {zone}: Asia/Tokyo")
    advice = f"env: {{{zone}: Asia/Tokyo}}"
    code, output, error = cli("deploy")
    assert (code, error.count(advice)) == (0, 1)
    assert "compose.yaml:3" in error
    assert "1 as in Airflow, 1 with differences" in output

    files.append(daily("new"))
    code, _, error = cli("deploy")
    assert code != 0
    assert "new: differs" in error
    assert advice in error
    for decision in (advice, f"env: {{{zone}: UTC}}", "accept: other_settings"):
        Path("airflow.yaml").write_text(f"airflow: 3\n{decision}")
        code, _, error = cli("deploy", "--dry-run")
        assert (code, advice in error) == (0, False)


def test_files_that_share_their_optional_variables_share_a_note(cli, monkeypatch):
    files = [replace(facts(name), missing=("x", "y")) for name in "abc"]
    files[2] = replace(files[2], missing=("x", "y", "z"))
    monkeypatch.setattr(DagReader, "_read_dags", lambda *args: files)
    Path("airflow.yaml").write_text("airflow: 3")
    assert [line for line in cli("deploy")[2].splitlines() if "aren't set" in line] == [
        "note: dags/a.py and 2 more files use defaults for variables that aren't set: x, y",
        "note: dags/c.py uses defaults for variables that aren't set: z",
    ]


def test_no_effect_allows_lost_emails_but_does_not_hide_them(cli, monkeypatch):
    monkeypatch.setattr(DagReader, "_read_dags", lambda *args: [facts(x, "mail") for x in "ab"])
    Path("airflow.yaml").write_text("airflow: 3")
    assert "`accept: [no_email]`" in cli("deploy")[2]
    for name, notes in (("no_effect", 1), ("no_email", 0)):
        Path("airflow.yaml").write_text(f"airflow: 3\naccept: {name}")
        code, _, error = cli("deploy")
        assert (code, error.count("no email is sent")) == (0, notes)


def test_a_dag_folder_that_git_ignores_is_named_as_the_cause(cli, monkeypatch):
    def read(self, reading, progress):
        names = zipfile.ZipFile(io.BytesIO(reading.bundle)).namelist()
        return [facts("a")] if "dags/a.py" in names else []

    monkeypatch.setattr(DagReader, "_read_dags", read)
    Path("airflow.yaml").write_text("airflow: 3")
    Path(".gitignore").write_text("dags/")
    assert "add the line `!dags/` to .grampusignore" in cli("deploy")[2]
    Path(".grampusignore").write_text("!dags/")
    assert cli("deploy")[0] == 0


def test_each_difference_is_printed_once(cli, monkeypatch):
    hook = Finding("a hook isn't called", 2, difference="no_effect")
    files = [facts(name, "resources") for name in "abcd"]
    more = [{"variables": ("region",)}] * 2 + [{"findings": (hook,)}] * 2
    files = [replace(x, dags=(replace(x.dags[0], **y),)) for x, y in zip(files, more, strict=True)]
    monkeypatch.setattr(DagReader, "_read_dags", lambda *args: files)
    Path("airflow.yaml").write_text("airflow: 3")
    assert "c, d: differs: a hook" in cli("deploy")[2]
    for options in (["--dry-run"], []):
        text = "".join(cli("deploy", "--skip-refused", *options)[1:])
        assert [text.count(x) for x in ("region", "resources", "a hook", "as it is")] == [
            1,
            1,
            1,
            0,
        ]
        assert "0 as in Airflow, 4 with differences, 0 refused (2 left out)" in text
