"""DAGs for what `dag.test()` can't show."""

import os
import signal
import sys
import time
from datetime import datetime, timedelta
from pathlib import Path

from airflow.providers.common.sql.operators.sql import SQLExecuteQueryOperator
from airflow.providers.standard.operators.bash import BashOperator
from airflow.providers.standard.operators.empty import EmptyOperator
from airflow.providers.standard.operators.python import BranchPythonOperator, PythonOperator
from airflow.providers.standard.operators.trigger_dagrun import TriggerDagRunOperator
from airflow.providers.standard.sensors.external_task import ExternalTaskSensor
from airflow.sdk import DAG, BaseHook, BaseOperator, TaskGroup, dag, task
from airflow.utils.session import create_session
from include.words import WORD

DAILY = {"schedule": "0 6 * * *", "start_date": datetime(2020, 1, 1)}


class OwnOperator(BaseOperator):
    def execute(self, context):
        return [WORD, BaseHook.get_connection("shop").conn_type, context["run_id"]]


def push(logical_date, ti):
    ti.xcom_push(key="day", value=logical_date.day)


def choose(logical_date, ti):
    return "pulled" if ti.xcom_pull("push", key="day") == logical_date.day else "not_pulled"


with DAG("dated", max_active_tasks=4, **DAILY):
    (
        PythonOperator(task_id="push", python_callable=push)
        >> BranchPythonOperator(task_id="choose", python_callable=choose)
        >> [EmptyOperator(task_id="pulled"), EmptyOperator(task_id="not_pulled")]
        >> OwnOperator(task_id="own", trigger_rule="none_failed_min_one_success")
    )
    with TaskGroup("group"):
        command = "echo {{ ds }} {{ data_interval_end | ds }} {{ macros.own.twice(2) }}"
        BashOperator(task_id="dates", bash_command=command)
    SQLExecuteQueryOperator(task_id="query", conn_id="shop", sql="sql/day.sql")

with DAG("waiting", **DAILY):
    for name, options in {
        "run": {"mode": "reschedule"},
        "task": {"external_task_id": "own"},
        "group": {"external_task_group_id": "group"},
        "deferred": {"external_task_id": "own", "deferrable": True},
    }.items():
        ExternalTaskSensor(task_id=name, external_dag_id="dated", poke_interval=1, **options)


@dag(**DAILY)
def past():
    @task(depends_on_past=True)
    def step(dag_run=None, prev_data_interval_end_success=None):
        assert not dag_run.conf.get("fail")
        return str(prev_data_interval_end_success)

    step()


past()

with DAG("target"):
    BashOperator(task_id="echo", bash_command="echo {{ dag_run.conf.word }} {{ run_id }}")

with DAG("triggering"):
    same = {
        "trigger_dag_id": "target",
        "trigger_run_id": "mine",
        "wait_for_completion": True,
        "poke_interval": 1,
    }

    @task
    def fetch(ti=None):
        return ti.xcom_pull("echo", dag_id="target", run_id="mine")

    (
        TriggerDagRunOperator(task_id="first", conf={"word": "one"}, **same)
        >> TriggerDagRunOperator(task_id="reset", conf={"word": "two"}, reset_dag_run=True, **same)
        >> fetch()
        >> TriggerDagRunOperator(task_id="again", skip_when_already_exists=True, **same)
    )


def record(what):
    def callback(context):
        subject = context.get("reason") or context["ti"].task_id
        with Path(context["dag_run"].conf["log"]).open("a") as log:
            print(what, subject, file=log)

    return callback


CALLBACKS = {"on_failure_callback": record("failure"), "on_success_callback": record("success")}

with DAG("calling", default_args=CALLBACKS, **CALLBACKS):
    EmptyOperator(task_id="empty")
    PythonOperator(
        task_id="dies",
        python_callable=lambda: os._exit(9),
        retries=1,
        retry_delay=0,
        on_retry_callback=record("retry"),
    )
    BashOperator(
        task_id="fails",
        bash_command="false",
        retries=1,
        retry_delay=0,
        on_retry_callback=record("retry"),
    )
    PythonOperator(task_id="term", python_callable=lambda: signal.raise_signal(signal.SIGTERM))
    EmptyOperator(task_id="broken", on_success_callback=lambda context: 1 / 0)

with DAG("slow", dagrun_timeout=timedelta(seconds=2), **CALLBACKS):
    PythonOperator(task_id="sleeps", python_callable=lambda: time.sleep(600))

with DAG("swallowing"):

    @task
    def database():
        try:
            create_session().__enter__()
        except Exception:
            return "went on"

    @task
    def request(ti=None):
        try:
            ti.get_previous_ti()
        except Exception:
            return "went on"

    database(), request()

with DAG("other_python"):

    @task.external_python(python=sys.executable)
    def child():
        from airflow.sdk import Connection, Variable

        return [Variable.get("region", "default"), Connection.get("shop").conn_type]

    child()
