"""DAGs run on a node with the library of Airflow 3."""

import json
import re
from pathlib import Path

import pytest

from grampus.errors import InvalidInput, Refused
from tests.support.processes.node import Ground
from tests.support.requirements import AIRFLOW_PYTHON as PYTHON
from tests.support.waiting import until

pytestmark = pytest.mark.airflow
HEAD = "import os, signal, time\nfrom airflow.models import DAG, Variable\n"
FILES = {
    "airflow.yaml": f"""
airflow: 3
python: {PYTHON}
env: {{AIRFLOW__SCHEDULER__CREATE_CRON_DATA_INTERVALS: "True"}}
accept: [may_fail, deferred_keeps_slot]
""",
    "plugins/own.py": """
from airflow.plugins_manager import AirflowPlugin
def twice(n): return 2 * n
class Own(AirflowPlugin):
    name, macros = "own", [twice]
""",
    "include/words.py": "WORD = 'included'",
    "dags/cases.py": (Path(__file__).parents[1] / "airflow_peer/project_cases.py").read_text(),
    "dags/at_home.py": (Path(__file__).parents[1] / "airflow_peer/at_home_2.py").read_text(),
    "dags/changing.py": """
from airflow.sdk import DAG, Variable, task
with DAG("changing"):
    for number in range(int(Variable.get("count"))):
        task(lambda: Variable.set("count", "2"), task_id=f"set_{number}")()
""",
    "dags/sql/day.sql": "SELECT '{{ ds }} {{ var.value.region }}'",
}
FAULTY = {
    "airflow.yaml": f"""
airflow: 3
python: {PYTHON}
project: faulty
env: {{AIRFLOW__CORE__DAGBAG_IMPORT_TIMEOUT: 15}}
""",
    "dags/removed.py": HEAD + "import airflow.providers.http.sensors.gone",
    "dags/executor.py": HEAD + "from airflow.operators.empty import EmptyOperator\n"
    "with DAG('executor'): EmptyOperator(task_id='a', executor='KubernetesExecutor')",
    "dags/lends.py": HEAD + "from airflow.operators.empty import EmptyOperator\n"
    "with DAG('lent'): EmptyOperator(task_id='a')",
    "dags/borrows.py": HEAD + "import lends",
    "dags/.airflowignore": "ign?red.py",
    "dags/ignored.py": HEAD + "1 / 0",
    "dags/exits.py": HEAD + "print('noise'); os._exit(3)",
    "dags/hangs.py": HEAD + "signal.alarm(0); time.sleep(600)",
    "dags/syntax.py": HEAD + "def (",
    "dags/unset.py": HEAD + "Variable.get('unset')",
}


def write_files(root, files):
    for name, text in files.items():
        (root / name).parent.mkdir(parents=True, exist_ok=True)
        (root / name).write_text(text)
    return root


@pytest.fixture(scope="module")
def ground(tmp_path_factory):
    ground = Ground(tmp_path_factory.mktemp("node"))
    with ground.up(slots=8):
        yield ground


@pytest.fixture(scope="module")
def client(ground):
    with ground.client(60) as client:
        yield client


@pytest.fixture(scope="module")
def deployed(ground, client, tmp_path_factory):
    if not any(Path(PYTHON).parents[1].glob("lib/*/site-packages/apache_airflow-3.3.*")):
        pytest.skip("these DAGs are written for Airflow 3.3")
    client.variables.put("count", "1")
    client.variables.put("region", "eu")
    shop = {"conn_type": "sqlite", "host": str(ground.folder / "shop.db")}
    client.variables.put("shop", json.dumps(shop), kind="connection")
    client.deploy(write_files(tmp_path_factory.mktemp("project"), FILES))


@pytest.fixture(scope="module")
def planned(client, tmp_path_factory):
    root = write_files(tmp_path_factory.mktemp("faulty"), FAULTY)
    return client.deploy(root, dry_run=True, skip_refused=True)


def finish(client, run, state="SUCCEEDED"):
    """Returns the tasks of a run by name, when it has ended."""
    ended = client.wait(run, 120)
    tasks = {task.name: task for task in client.tasks(run)}
    assert ended.state == state, str({name: task.reason for name, task in tasks.items()})
    return tasks


def value(client, run, task):
    return client.result(run, task)["return_value"]


def test_files_that_cannot_be_deployed_are_named(planned):
    found = {Path(x.file).stem: x.findings for x in planned.dags if not x.deployable}
    assert "changelog" in found.pop("removed")[0].text
    assert {name: [(x.line, x.text[:28]) for x in each] for name, each in found.items()} == {
        "executor": [(4, "executor has no effect")],
        "exits": [(None, "importing it ended the proce")],
        "hangs": [(None, "importing it takes over 25 s")],
        "syntax": [(3, "SyntaxError: invalid syntax")],
        "unset": [(3, "the variable unset isn't set")],
    }


def test_an_imported_dag_belongs_to_the_file_that_creates_it(planned):
    assert {Path(x.file).stem for x in planned.dags} & {"lends", "borrows"} == {"lends"}


def test_files_for_airflow_2_cannot_be_deployed_on_airflow_3(client, tmp_path):
    files = {"airflow.yaml": f"airflow: 2\npython: {PYTHON}\nproject: two", "dags/a.py": HEAD}
    with pytest.raises(Refused, match="pin the version of Airflow 2 that you use"):
        client.deploy(write_files(tmp_path, files))


def test_dates_and_sensors_on_them(client, deployed):
    waiting = client.start("waiting", tick="2026-09-22T06:00")
    until(lambda: "condition" in client.task(waiting, "run").reason, 60)
    tasks = finish(client, run := client.start("dated", tick="2026-09-22T06:00"))
    assert (tasks["pulled"].state, tasks["not_pulled"].state) == ("SUCCEEDED", "SKIPPED")
    assert value(client, run, "group__dates") == "2026-09-21 2026-09-22 4"
    assert value(client, run, "own") == [
        "included",
        "sqlite",
        "scheduled__2026-09-22T06:00:00+00:00",
    ]
    assert "2026-09-21 eu" in str(value(client, run, "query"))
    finish(client, waiting)


def check_at_home(client):
    client.connections.put("crm", "https://ada:battery-staple@crm.invalid")
    with pytest.raises(InvalidInput, match="maximum of 5"):
        client.start("at_home", {"n": 6})
    (task,) = finish(client, run := client.start("at_home", {"n": 2})).values()
    assert (task.task_group, task.operator) == ("outer.inner", "PythonOperator")
    link, *params = value(client, run, "inner__look")
    assert link.endswith(f"/#/runs/{run.id}/inner__look")
    assert params == [2, {"n": 2}]
    (rendered,) = client.rendered_inputs(run, "inner__look").items
    assert re.fullmatch(r"2x+\*+y{100}", json.loads(rendered.text)["text"])


def test_params_groups_templates_and_links(client, deployed):
    check_at_home(client)


def test_depends_on_past_waits_until_the_previous_tick_is_repaired(client, deployed):
    finish(client, client.start("past", {"conf": {"fail": 1}}, tick="2026-09-21T06:00"), "FAILED")
    second = client.start("past", tick="2026-09-22T06:00")
    until(lambda: "depends_on_past" in client.task(second, "step").reason, 60)
    finish(client, client.start("past", tick="2026-09-21T06:00"))
    finish(client, second)
    assert value(client, second, "step") == "2026-09-21 06:00:00+00:00"


def test_a_run_id_is_triggered_once_unless_it_is_reset(client, deployed):
    tasks = finish(client, run := client.start("triggering"))
    assert value(client, run, "fetch") == "one mine"
    assert tasks["again"].state == "SKIPPED"


def test_each_callback_is_called_once(client, deployed, tmp_path):
    params = {"conf": {"log": str(tmp_path / "log")}}
    run, slow = client.start("calling", params), client.start("slow", params)
    finish(client, run, "FAILED")
    client.wait(slow, 120)
    assert sorted((tmp_path / "log").read_text().splitlines()) == [
        "failure dies", "failure fails", "failure task_failure", "failure term",
        "failure timed_out", "retry dies", "retry fails", "success empty",
    ]  # fmt: skip
    assert "on_success_callback failed with ZeroDivisionError" in str(client.run(run).warnings)


def test_a_changed_graph_fails(client, deployed):
    tasks = finish(client, client.start("changing"), "FAILED")
    assert tasks["set_0"].state == "SUCCEEDED"
    assert "grampus deploy" in tasks["airflow_callbacks"].reason


def test_a_refused_request_fails_the_task_that_ignores_it(client, deployed):
    tasks = finish(client, client.start("swallowing"), "FAILED")
    assert "Airflow's database" in tasks["database"].reason
    assert "GetPreviousTI" in tasks["request"].reason


def test_another_python_gets_variables_and_connections(client, deployed):
    finish(client, run := client.start("other_python"))
    assert value(client, run, "child") == ["eu", "sqlite"]


def test_hooks_of_the_scheduler_are_a_difference(client, tmp_path):
    files = {
        "airflow.yaml": f"airflow: 3\npython: {PYTHON}\nprefix: hooks_\nproject: hooks",
        "config/airflow_local_settings.py": "def task_instance_mutation_hook(task_instance): pass",
        "plugins/own.py": """
from airflow.listeners import hookimpl
from airflow.plugins_manager import AirflowPlugin
class Listener:
    @hookimpl
    def on_dag_run_failed(self, dag_run, msg): pass
class Own(AirflowPlugin):
    name, listeners = "own", [Listener()]
""",
        "dags/a.py": "from airflow.sdk import DAG, task\ndef f(): pass\nwith DAG('a'): task(f)()",
    }
    for name, text in files.items():
        (tmp_path / name).parent.mkdir(exist_ok=True)
        (tmp_path / name).write_text(text)
    (dag,) = client.deploy(tmp_path, dry_run=True, skip_refused=True).dags
    assert not dag.deployable
    listener, policy = dag.findings[0].text.partition(": ")[2].split(", ")
    assert listener.startswith("on_dag_run_failed in ")
    assert policy == "task_instance_mutation_hook in airflow_local_settings"


TRIGGERING = """
from airflow.providers.standard.operators.trigger_dagrun import TriggerDagRunOperator
from airflow.sdk import DAG, task

with DAG("callee"):
    task(lambda: 1, task_id="one")()
with DAG("caller"):
    TriggerDagRunOperator(
        task_id="call", trigger_dag_id="callee", wait_for_completion=True, poke_interval=1
    )
"""


def test_a_task_triggers_another_dag_and_waits_for_it(client, tmp_path):
    (tmp_path / "airflow.yaml").write_text(f"airflow: 3\npython: {PYTHON}\nprefix: calls_")
    (tmp_path / "calls.py").write_text(TRIGGERING)
    client.deploy(tmp_path)
    finish(client, client.start("calls_caller"))
    assert [run.state for run in client.runs(workflow="calls_callee")] == ["SUCCEEDED"]


REPAIRED = """
from airflow.sdk import DAG, TaskGroup, task

def log(text):
    with open(LOG, "a") as file:
        print(text, file=file)

with DAG(
    "repaired", schedule="@daily", default_args={"retries": 1, "retry_delay": 0},
    on_success_callback=lambda context: log("success"),
):
    @task
    def step(ti): log(ti.task_id)
    @task
    def numbers(): log("numbers"); return [1, 2]
    @task
    def double(n): log("double"); return 2 * n
    @task.branch
    def choose(): return "load.the-rows"
    @task(task_id="the-rows")
    def rows(n, ti, run_id, ds):
        log(f"{n} try {ti.try_number}/{ti.max_tries + 1} {run_id} {ds}")
        assert n == 2 or FIXED

    up, other, down = (step.override(task_id=id)() for id in ("up", "other", "down"))
    doubled = double.expand(n=(first := numbers()))
    with TaskGroup("load"):
        loaded = rows.expand(n=doubled)
    up >> first >> choose() >> [loaded, other]
    loaded >> down.as_teardown(setups=up)
"""


def test_a_rerun_is_like_clearing_with_downstream(client, tmp_path):
    log, root = tmp_path / "log", tmp_path / "repaired"
    (root / "dags").mkdir(parents=True)
    (root / "airflow.yaml").write_text(f"airflow: 3\npython: {PYTHON}\n")

    def deploy(fixed):
        (root / "dags/dag.py").write_text(f"LOG, FIXED = {str(log)!r}, {fixed}{REPAIRED}")
        client.deploy(root)

    def logged(run, state="SUCCEEDED"):
        assert finish(client, run, state)["other"].state == "SKIPPED"
        text = log.read_text().replace(" scheduled__2026-09-22T00:00:00+00:00 2026-09-22", "")
        log.unlink()
        return text.splitlines()

    deploy(False)
    run = client.start("repaired", tick="2026-09-22")
    assert "4 try 2/2" in logged(run, "FAILED")
    client.retry(run)
    assert logged(run, "FAILED") == ["up", "4 try 3/4", "4 try 4/4", "down"]
    deploy(True)
    run = client.rerun(run, ["other"])
    assert logged(run) == ["up", "4 try 5/6", "down", "success"]
    run = client.rerun(run, ["load.the-rows.0", "other"])
    assert logged(run) == ["up", "2 try 2/3", "down", "success"]
    client.retry(run, "load")
    assert sorted(logged(run)) == ["2 try 3/4", "4 try 6/7", "down", "success", "up"]
    client.backfills.start("repaired", "2026-09-22", "2026-09-22", tasks="load.the-rows.1")
    until(lambda: len(list(client.runs(workflow="repaired"))) == 4, 60)
    newest = next(iter(client.runs(workflow="repaired")))
    assert logged(newest) == ["up", "4 try 7/8", "down", "success"]


DAILY = """
from airflow.sdk import DAG, task

with DAG("daily", schedule="@daily"):
    @task
    def extract(ds): return f"{VERSION} {ds}"
    @task
    def load(rows, ti, run_id, ds):
        assert VERSION == "new" or ds == "2026-09-20"
        return [rows, run_id, ti.try_number]

    load(extract())
"""


def test_a_range_keeps_each_dates_run_id_and_xcoms(client, tmp_path):
    (tmp_path / "dags").mkdir()
    (tmp_path / "airflow.yaml").write_text(f"airflow: 3\npython: {PYTHON}\n")
    for version, tasks, state in (("old", (), "FAILED"), ("new", "load", "SUCCEEDED")):
        (tmp_path / "dags/dag.py").write_text(f"VERSION = {version!r}{DAILY}")
        client.deploy(tmp_path)
        backfill = client.backfills.start(
            "daily", "2026-09-20", "2026-09-21", tasks=tasks, max_parallel=2
        )
        assert client.backfills.wait(backfill.id, 180).state == state
    runs = client.runs(backfill=backfill.id)
    assert sorted(client.result(run, "load")["return_value"] for run in runs) == [
        [f"old {day}", f"backfill__{day}T00:00:00+00:00", 2] for day in ("2026-09-20", "2026-09-21")
    ]


SENSED = """
from datetime import timedelta
from airflow.providers.standard.sensors.external_task import ExternalTaskSensor
from airflow.sdk import DAG, task

with DAG("sensed", schedule="@daily"):
    @task
    def rows(dag_run): return dag_run.clear_number
    rows(), rows.override(task_id="other")()

with DAG("sensing", schedule="@daily"):
    ExternalTaskSensor(
        task_id="wait", external_dag_id="sensed", external_task_id="rows",
        execution_delta=timedelta(days=1),
    )

with DAG("pulling", schedule="@daily"):
    @task
    def pull(ti): return ti.xcom_pull(dag_id="sensed", task_ids="rows")
    pull()
"""


def test_a_repair_follows_sensors_and_xcoms_into_other_dags(client, tmp_path):
    root = tmp_path / "sensed"
    (root / "dags").mkdir(parents=True)
    (root / "airflow.yaml").write_text(f"airflow: 3\npython: {PYTHON}\n")
    (root / "dags/dag.py").write_text(SENSED)
    client.deploy(root)
    for name, day in ("sensed", 22), ("pulling", 22), ("sensing", 23):
        finish(client, client.start(name, tick=f"2026-09-{day}"))
    for name in "other", "rows":
        source = next(iter(client.runs(workflow="sensed")))
        finish(client, client.rerun(source, [name], dependents=True))
    for each in client.backfills.list():
        client.backfills.wait(each.id, 120)
    pulled = [value(client, run, "pull") for run in client.runs(workflow="pulling")]
    assert pulled == [2, 0]
    assert len(list(client.runs(workflow="sensing"))) == 2
    client.backfills.accept("sensed", "2026-09-10", "2026-09-10", only="missing")
    finish(client, client.start("sensing", tick="2026-09-11"))
