"""DAGs run on the real library of Airflow 2, which gets a throwaway database."""

import hashlib
import json
import re
import shutil
import sys
from pathlib import Path

import pytest

from tests.acceptance.airflow_dags.test_airflow_peer import HERE, comparable, recorded, run
from tests.acceptance.airflow_dags.test_airflow_project import check_at_home, finish, value
from tests.support.processes import database_servers
from tests.support.processes.node import Ground
from tests.support.requirements import AIRFLOW_2_PYTHON as PYTHON
from tests.support.waiting import until

pytestmark = [pytest.mark.airflow, pytest.mark.timeout(900)]
PASSWORD = "correct-horse-7"


def write_project(root, name, env):
    (root / "dags").mkdir(parents=True)
    shutil.copy(HERE / name, root / "dags")
    (root / "airflow.yaml").write_text(
        f"airflow: 2\npython: {PYTHON}\nenv: {json.dumps(env)}\n"
        "accept: [deferred_keeps_slot, mapped_branches]"
    )


def flattened(runs):
    return {(dag, name): each for dag in runs for name, each in comparable(runs[dag]).items()}


@pytest.mark.parametrize(
    ("file", "failing"),
    [
        ("library_2.py", {"own_endings"}),
        pytest.param("mapped_groups.py", {"own_group_rules"}, marks=pytest.mark.peers),
    ],
)
def test_states_and_xcoms_equal_those_of_airflow_2(tmp_path, pytestconfig, file, failing):
    shop = {"conn_type": "sqlite", "host": str(tmp_path / "shop.db")}
    env = {"AIRFLOW_VAR_LIMIT": "7", "AIRFLOW_CONN_SHOP": json.dumps(shop)}
    write_project(root := tmp_path / "project", file, env)
    result, reference = tmp_path / "result", tmp_path / "reference"
    run(root, sys.executable, "-m", "tests.acceptance.airflow_peer.on_grampus", root, result)
    ours = json.loads(result.read_text())["runs"]
    assert len(ours) == (HERE / file).read_text().count("with DAG(")

    def ask_airflow():
        run(root, PYTHON, HERE / "reference_2.py", reference, *ours, **env)
        return json.loads(reference.read_text())

    if file == "library_2.py":
        theirs = recorded(ask_airflow, PYTHON, (file, "reference_2.py"), env, pytestconfig)
    else:
        theirs = ask_airflow()
    assert flattened(ours) == flattened(theirs)
    failed = {dag for dag in ours if ours[dag]["state"] != "success"}
    assert failed == failing


@pytest.fixture(scope="module")
def client(tmp_path_factory):
    ground, root = Ground(tmp_path_factory.mktemp("node")), tmp_path_factory.mktemp("project")
    write_project(root, "history_2.py", {})
    shutil.copy(HERE / "at_home_2.py", root / "dags")
    with ground.up(slots=8), ground.client(60) as client:
        client.variables.put("region", "eu")
        client.variables.put("vault", f"http://ada:{PASSWORD}@vault", kind="connection")
        client.deploy(root)
        yield client


def log_of(client, run, task):
    return "".join(piece.text for piece in client.logs(run, task))


def warnings_of(client, run):
    return " ".join(map(str, client.run(run).warnings))


@pytest.mark.database("postgresql")
def test_the_projects_own_provider_and_driver_run_its_sql(client):
    fields = {
        "conn_type": "postgres",
        "host": database_servers.url("postgresql").rpartition("host=")[2],
        "schema": "postgres",
        "login": "grampus",
        "password": database_servers.PASSWORD,
    }
    client.variables.put("db", json.dumps(fields), kind="connection")
    finish(client, started := client.start("retention"))
    assert value(client, started, "purge") == 30


def test_sensors_see_a_run_that_starts_after_them(client):
    waiting = client.start("sensing", tick="2026-09-22")
    until(lambda: "condition" in client.task(waiting, "run").reason, 60)
    for name in ("task", "group"):
        until(lambda name=name: "Poking" in log_of(client, waiting, name), 60)
    finish(client, client.start("source", tick="2026-09-21"))
    assert "SUCCEEDED" not in {task.state for task in client.tasks(waiting)}
    finish(client, client.start("source", tick="2026-09-22"))
    finish(client, waiting)
    assert not client.run(waiting).warnings


def test_a_sensor_checks_that_its_task_exists(client):
    assert "roos" in finish(client, client.start("misspelt"), "FAILED")["wait"].reason


def test_a_task_sees_earlier_runs(client):
    finish(client, first := client.start("past", tick="2026-09-01"))
    assert value(client, first, "look") == [None, None, None, ["running"]]
    # More runs than one step loads lie between the task and the last success.
    failing = [
        client.start("past", {"conf": {"fail": 1}}, tick=f"2026-09-{n}") for n in range(10, 20)
    ]
    for each in failing:
        finish(client, each, "FAILED")
    finish(client, last := client.start("past", tick="2026-09-22"))
    states = ["success", *["failed"] * 10, "running"]
    assert value(client, last, "look") == [1, "2026-08-31", "failed", states]
    assert not client.run(last).warnings


def test_a_task_triggers_several_runs_and_resets_one(client):
    finish(client, client.start("all_files"))
    started = list(client.runs(workflow="one_file"))
    for each in started:
        finish(client, each)
    assert sorted(value(client, each, "load") for each in started) == ["0 1", "1 1", "2 1"]
    tasks = finish(client, resetting := client.start("resetting"), "FAILED")
    assert value(client, resetting, "fetch") == "one 2"
    assert "DagRunAlreadyExists" in tasks["again"].reason


def test_callbacks_of_the_scheduler_see_the_ended_run(client, tmp_path):
    started = client.start("calling", {"conf": {"log": str(tmp_path / "log")}})
    finish(client, started, "FAILED")
    assert (tmp_path / "log").read_text().splitlines() == [
        "dies running []",
        "dies failed ['dies True']",
        "task_failure failed ['dies True']",
    ]
    assert "a callback failed with ZeroDivisionError" in warnings_of(client, started)


def test_term_calls_a_failure_callback_once_and_a_cancel_never(client, tmp_path):
    params = {"conf": {"log": str(tmp_path / "log")}}
    stopped, terminated = client.start("stopped", params), client.start("terminated", params)
    until(lambda: "INFO - sleeping" in log_of(client, stopped, "sleeps"), 60)
    until(lambda: "deferred until" in client.task(stopped, "defers").reason, 60)
    client.cancel(stopped)
    finish(client, stopped, "CANCELLED")
    finish(client, terminated, "FAILED")
    assert (tmp_path / "log").read_text().splitlines() == ["ends failed ['ends True']"]


def test_a_run_for_a_future_date_does_not_start_early(client):
    assert "future" in finish(client, client.start("too_early"), "FAILED")["start"].reason


def test_a_files_module_is_named_as_in_airflows_image(client):
    """XComs name their classes by module, so it has to be the same in every copy of the files."""
    finish(client, started := client.start("module"))
    digest = hashlib.sha1(b"/opt/airflow/dags/history_2.py").hexdigest()
    assert value(client, started, "name") == f"unusual_prefix_{digest}_history_2"


def test_a_write_that_is_not_kept_fails_the_task_that_ignores_it(client):
    tasks = finish(client, started := client.start("refused"), "FAILED")
    for name, words in {
        "connection": "INSERT in Airflow's table connection, for new",
        "pause": "UPDATE in Airflow's table dag, for source",
        "fail_run": "UPDATE in Airflow's table dag_run",
        "clear": "UPDATE in Airflow's table task_instance, for first",
        "push": "INSERT in Airflow's table xcom, for first",
        "list": "can't list Airflow's table variable",
        "log": "table log, which is always empty",
        "own_table": "INSERT in Airflow's table seen",
    }.items():
        assert (tasks[name].state, words in tasks[name].reason) == ("FAILED", True), tasks[name]
    assert tasks["cli"].state == "FAILED"
    assert "can't use its database" in log_of(client, started, "cli")


def test_harmless_differences_are_warnings(client):
    finish(client, started := client.start("warned"))
    assert "table xcom stay" in warnings_of(client, started)
    assert "table log, which is always empty" in warnings_of(client, started)


def test_a_task_sees_the_schedules_of_dags(client):
    finish(client, started := client.start("schedules"))
    assert value(client, started, "read") == ["0 0 * * *", None]


def test_a_query_without_a_dag_sees_all_dags(client):
    finish(client, started := client.start("everywhere"))
    assert value(client, started, "running") == [["everywhere"], True]


def test_secrets_reach_neither_the_log_nor_the_private_file(client):
    finish(client, started := client.start("secrets"))
    *found, path = value(client, started, "prints")
    assert found == ["ada", False, 0o600]
    until(lambda: not Path(path).exists(), 60)
    assert value(client, started, "child") == ["eu", "default"]
    for name in ("prints", "child"):
        log = log_of(client, started, name)
        assert "password: ***" in log
        assert PASSWORD not in log


def test_sub_dags_mail_and_dataset_aliases(client, tmp_path):
    write_project(tmp_path, "left_out_2.py", {})
    settings = (tmp_path / "airflow.yaml").read_text()
    (tmp_path / "airflow.yaml").write_text(
        settings.replace("deferred_keeps_slot", "no_asset_events") + "\nproject: left_out"
    )
    client.variables.put("smtp_default", "smtp://mail.invalid", kind="connection")
    reports = {each.dag: each for each in client.deploy(tmp_path, skip_refused=True).dags}
    assert {dag: each.deployable for dag, each in reports.items()} == {
        "mailing": False,
        "outer": False,
        "publishing": True,
    }
    assert "AIRFLOW__SMTP__SMTP_HOST" in reports["mailing"].findings[0].text
    finish(client, client.start("publishing"))


def test_params_groups_templates_and_links(client):
    check_at_home(client)


def test_a_deferred_task_and_a_rescheduled_sensor_time_out(client):
    tasks = finish(client, client.start("timing_out"), "FAILED")
    assert "imeout" in tasks["wait"].reason
    assert "AirflowSensorTimeout" in tasks["poke"].reason


def test_each_try_has_its_number_and_starts_without_xcoms(client):
    finish(client, started := client.start("retrying"))
    assert value(client, started, "third") == 2


def test_attempts_are_forks_of_a_process_that_has_rehearsed(client):
    def is_warm():
        finish(client, started := client.start("warm"))
        return value(client, started, "rehearsed")

    until(is_warm, 120)


def test_a_query_for_running_runs_needs_no_history_and_sees_them_end(client, tmp_path):
    finish(client, client.start("held", {"conf": {"file": str(tmp_path)}}))
    params = {"conf": {"file": str(tmp_path / "go")}}
    watching, _ = client.start("watching", params), client.start("held", params)
    tasks = finish(client, watching, "FAILED")
    assert tasks["until_idle"].state == "SUCCEEDED"
    assert "needs more than 1 runs" in tasks["too_much"].reason


WAITING = """
from datetime import datetime
from airflow import DAG
from airflow.operators.bash import BashOperator
from airflow.operators.trigger_dagrun import TriggerDagRunOperator
from airflow.sensors.external_task import ExternalTaskSensor

with DAG("child", schedule=None, start_date=datetime(2020, 1, 1)):
    BashOperator(task_id="work", bash_command="true")

with DAG("parent", schedule=None, start_date=datetime(2020, 1, 1)):
    ExternalTaskSensor(task_id="sense", external_dag_id="child", poke_interval=0.2)
    TriggerDagRunOperator.partial(
        task_id="start", trigger_dag_id="child", wait_for_completion=True, poke_interval=1,
        pool="one",
    ).expand(execution_date=["2026-01-01", "2026-01-02"])
"""


def test_tasks_that_wait_for_a_dag_leave_it_the_only_slot_and_keep_their_pool(tmp_path):
    (root := tmp_path / "project").mkdir()
    (root / "dag.py").write_text(WAITING)
    (root / "airflow.yaml").write_text(f"airflow: 2\npython: {PYTHON}")
    ground = Ground(tmp_path / "node")
    with ground.up(slots=1), ground.client(60) as client:
        client.pools.set("one", 1)
        client.deploy(root)
        finish(client, started := client.start("parent", {"logical_date": "2026-01-02"}))
        first, second = sorted(client.elements(started, "start"), key=lambda each: each.started)
        assert first.ended <= second.started


MOVED = """
from datetime import datetime
from airflow import DAG
from airflow.operators.empty import EmptyOperator
from airflow.sensors.external_task import ExternalTaskSensor

with DAG("loaded", schedule="@daily", start_date=datetime(2020, 1, 1), catchup=False):
    EmptyOperator(task_id="work")

with DAG("moved", schedule="@daily", start_date=datetime(2020, 1, 1), catchup=False):
    ExternalTaskSensor(
        task_id="sense", external_dag_id="loaded", external_task_id="work", poke_interval=0.5
    )
"""


def test_a_sensor_says_how_to_accept_a_date_from_before_the_move(client, tmp_path):
    (root := tmp_path / "moved").mkdir()
    (root / "dag.py").write_text(MOVED)
    (root / "airflow.yaml").write_text(f"airflow: 2\npython: {PYTHON}")
    client.deploy(root)
    assert "--accept" in client.resume_schedule("moved").notes[0]
    client.pause_schedule("moved")
    started = client.start("moved", tick="2026-09-11")
    advice = re.compile(r"backfill start (\S+) --from (\S+) --to (\S+) --accept")
    until(lambda: client.task(started, "sense").attempts)
    found = until(lambda: advice.search(log_of(client, started, "sense")))
    client.backfills.accept(*found.groups(), only="missing")
    finish(client, started)


def test_airflows_own_queries_need_no_other_runs(client):
    for tick in ("2026-09-01", "2026-09-02"):
        finish(client, client.start("frugal", tick=tick))


def test_unusual_queries_see_all_rows_and_clearing_one_task_resets_no_run(client):
    params = [{"run_id": "oldest"}, {"run_id": "latest"}, *[{"conf": {"code": 1}}] * 8]
    for each in [client.start("pair", x, tick=f"2026-09-1{n}") for n, x in enumerate(params)]:
        client.wait(each, 120)
    tasks = finish(client, started := client.start("digging"), "FAILED")
    assert "only start or clear a whole run" in tasks["clear_one"].reason
    names = "latest_success", "without_dag", "quoted", "raw_cursor"
    assert [value(client, started, name) for name in names] == ["latest", ["pair"], 10, 10]
    assert value(client, started, "after_rollback") == "hi"


def test_each_query_of_a_variable_gets_its_current_value(client):
    finish(client, started := client.start("rereading"))
    assert value(client, started, "read") == ["old", "new"]
