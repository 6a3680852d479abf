"""DAGs for Airflow 2 that use its database across runs, or write to it."""

import datetime as dt
import os
import re
import signal
import sys
import time
from pathlib import Path

from airflow import DAG, settings
from airflow.decorators import task
from airflow.hooks.base import BaseHook
from airflow.models import Connection, DagModel, DagRun, Log, TaskInstance, Variable, XCom
from airflow.models.baseoperator import BaseOperator
from airflow.models.taskinstance import clear_task_instances
from airflow.operators.bash import BashOperator
from airflow.operators.python import PythonOperator, ShortCircuitOperator
from airflow.operators.trigger_dagrun import TriggerDagRunOperator
from airflow.providers.postgres.hooks.postgres import PostgresHook
from airflow.sensors.base import BaseSensorOperator
from airflow.sensors.external_task import ExternalTaskSensor
from airflow.sensors.python import PythonSensor
from airflow.sensors.time_delta import TimeDeltaSensorAsync
from airflow.triggers.temporal import TimeDeltaTrigger
from airflow.triggers.testing import SuccessTrigger
from airflow.utils.dag_parsing_context import get_parsing_context
from airflow.utils.session import create_session
from airflow.utils.task_group import TaskGroup
from sqlalchemy import text

DAILY = {"schedule_interval": "@daily", "start_date": dt.datetime(2020, 1, 1)}
MANUAL = {"schedule_interval": None, "start_date": dt.datetime(2020, 1, 1)}

with DAG("retention", **MANUAL):

    @task
    def purge():
        hook = PostgresHook("db")
        hook.run("create table days as select current_date - n as d from generate_series(1, 60) n")
        hook.run("delete from days where d < current_date - interval '%s days'", parameters=(30,))
        return hook.get_first("select count(*) from days where 1 in %s", parameters=((1, 2),))[0]

    purge()

with DAG("source", **DAILY), TaskGroup("loads", prefix_group_id=False):

    @task
    def rows(ds=None, dag_run=None):
        assert not dag_run.conf.get("fail")
        return ds

    rows()

with DAG("sensing", **DAILY):
    for name, options in {
        "run": {"mode": "reschedule"},
        "task": {"external_task_id": "rows", "check_existence": True},
        "group": {"external_task_group_id": "loads", "check_existence": True},
        "deferred": {"external_task_id": "rows", "deferrable": True},
    }.items():
        ExternalTaskSensor(task_id=name, external_dag_id="source", poke_interval=1, **options)

with DAG("misspelt", **DAILY):
    ExternalTaskSensor(
        task_id="wait", external_dag_id="source", external_task_id="roos", check_existence=True,
    )  # fmt: skip

with DAG("past", **DAILY):

    @task
    def look(ti=None, dag_run=None, prev_data_interval_end_success=None, ds=None):
        assert not dag_run.conf.get("fail")
        before = ti.xcom_pull("look", key="day", include_prior_dates=True)
        ti.xcom_push("day", ds)
        previous = ti.get_previous_ti()
        assert (
            not previous
            or 0 <= previous.duration < (ti.start_date - previous.start_date).seconds + 1
        )
        return [
            prev_data_interval_end_success and prev_data_interval_end_success.day,
            before,
            previous and previous.state,
            [run.state for run in DagRun.find(dag_id="past")],
        ]

    look()

with DAG("one_file", **MANUAL):
    BashOperator(task_id="load", bash_command="echo {{ dag_run.conf.n }} {{ ti.try_number }}")

with DAG("all_files", **MANUAL):

    @task
    def each(**context):
        sys.modules["grampus.tasks.airflow.airflow_2.history"].LIMITS["runs"] = 1
        for n in range(3):
            options = {"trigger_dag_id": "one_file", "conf": {"n": n}}
            TriggerDagRunOperator(task_id=f"t{n}", **options).execute(context)

    each()

with DAG("resetting", **MANUAL):
    same = {
        "trigger_dag_id": "one_file", "trigger_run_id": "mine", "execution_date": "2026-01-01",
        "wait_for_completion": True, "poke_interval": 1,
    }  # fmt: skip

    @task
    def fetch():
        return XCom.get_one(dag_id="one_file", run_id="mine", task_id="load")

    (
        TriggerDagRunOperator(task_id="first", conf={"n": "one"}, **same)
        >> TriggerDagRunOperator(task_id="reset", conf={"n": "two"}, reset_dag_run=True, **same)
        >> fetch()
        >> TriggerDagRunOperator(task_id="again", **same)
    )


def record(context):
    run = context["dag_run"]
    failed = sorted(f"{x.task_id} {x.try_number > 0}" for x in run.get_task_instances("failed"))
    with Path(run.conf["log"]).open("a") as log:
        print(context.get("reason") or context["ti"].task_id, run.state, failed, file=log)


with DAG("calling", on_failure_callback=record, **MANUAL):
    PythonOperator(
        task_id="dies",
        python_callable=lambda: os._exit(9),
        retries=1,
        retry_delay=0,
        on_retry_callback=record,
        on_failure_callback=record,
    )
    BashOperator(task_id="broken", bash_command="true", on_success_callback=lambda context: 1 / 0)


class Deferring(BaseSensorOperator):
    def execute(self, context):
        self.defer(trigger=TimeDeltaTrigger(dt.timedelta(hours=1)), method_name="execute")


with DAG("stopped", default_args={"on_failure_callback": record}, **MANUAL):
    BashOperator(task_id="sleeps", bash_command="echo sleeping; sleep 600")
    Deferring(task_id="defers")

with DAG("terminated", default_args={"on_failure_callback": record}, **MANUAL):
    PythonOperator(task_id="ends", python_callable=lambda: signal.raise_signal(signal.SIGTERM))

with DAG("too_early", **MANUAL):
    TriggerDagRunOperator(task_id="start", trigger_dag_id="source", execution_date="2999-01-01")

with DAG("module", **MANUAL):
    PythonOperator(task_id="name", python_callable=lambda: __name__)

with DAG("schedules", **MANUAL):

    @task
    def read():
        return [DagModel.get_dagmodel(id).schedule_interval for id in ("source", "schedules")]

    read()


def caught(write):
    """Returns a task that ignores the error of a write."""

    def run(dag_run):
        try:
            with create_session() as session:
                write(session, dag_run)
        except Exception:
            return "went on"

    return run


WRITES = {
    "connection": lambda session, run: session.add(Connection("new", "http")),
    "pause": lambda session, run: DagModel.get_dagmodel("source").set_is_paused(False),
    "fail_run": lambda session, run: (run.set_state("failed"), session.merge(run)),
    "clear": lambda session, run: clear_task_instances(
        [run.get_task_instance("first", session=session)], session, dag=run.dag
    ),
    "push": lambda session, run: XCom.set(
        "key", 1, task_id="first", dag_id=run.dag_id, run_id=run.run_id
    ),
    "list": lambda session, run: session.query(Variable).all(),
    "log": lambda session, run: session.query(Log).count(),
    "own_table": lambda session, run: [
        session.execute(text(sql))
        for sql in ("CREATE TABLE seen (file TEXT)", "INSERT INTO seen VALUES ('a.csv')")
    ],
}
with DAG("refused", **MANUAL):
    first = BashOperator(task_id="first", bash_command="true")
    for name, write in WRITES.items():
        first >> PythonOperator(task_id=name, python_callable=caught(write))
    first >> BashOperator(task_id="cli", bash_command=f"{sys.executable} -m airflow pools list")

with DAG("warned", **MANUAL):

    @task
    def cleanup(ti=None):
        with create_session() as session:
            session.query(XCom).filter(XCom.dag_id == "warned").delete()
            session.query(Log).delete()
            session.execute(text("\n delete from task_fail"))

    cleanup()

with DAG("everywhere", **MANUAL):

    @task
    def running():
        with create_session() as session:
            found = session.query(TaskInstance).filter_by(task_id="running", state="running")
            paused = session.query(DagModel.is_paused).filter_by(dag_id="source").scalar()
            return [[each.dag_id for each in found], paused]

    running()

with DAG("secrets", **MANUAL):

    @task
    def prints():
        print("password:", BaseHook.get_connection("vault").password)
        with create_session() as session:
            found = session.query(Connection).filter(Connection.conn_id == "vault").one()
            path = session.connection().exec_driver_sql("PRAGMA database_list").one().file
        stored = b"".join(each.read_bytes() for each in Path(path).parent.glob("airflow.db*"))
        return [found.login, found.password.encode() in stored, os.stat(path).st_mode & 0o777, path]

    @task.external_python(python=sys.executable)
    def child():
        from airflow.hooks.base import BaseHook
        from airflow.models import Variable

        print("password:", BaseHook.get_connection("vault").password)
        return [Variable.get("region", "default"), Variable.get("unset", "default")]

    prints(), child()

with DAG("timing_out", **MANUAL):
    TimeDeltaSensorAsync(
        task_id="wait", delta=dt.timedelta(days=1), execution_timeout=dt.timedelta(seconds=2)
    )
    PythonSensor(
        task_id="poke", python_callable=lambda: False, mode="reschedule", poke_interval=1, timeout=1
    )

with DAG("retrying", **MANUAL):

    @task(retries=2, retry_delay=0)
    def third(ti=None):
        assert ti.xcom_pull("third", key="left") is None
        ti.xcom_push("left", 1)
        assert ti.try_number == 3
        return ti.max_tries

    third()

with DAG("warm", **MANUAL):

    @task
    def rehearsed():
        return any(re.fullmatch(r"unusual_prefix_\w+_rehearsal", name) for name in sys.modules)

    rehearsed()

with DAG("watching", **MANUAL):

    @task
    def until_idle(dag_run=None):
        """Releases the run of `held` once it has seen it, and waits for its end."""
        while not DagRun.find(dag_id="held", state="running"):
            time.sleep(0.1)
        Path(dag_run.conf["file"]).touch()
        while DagRun.find(dag_id="held", state="running"):
            time.sleep(0.1)

    @task
    def too_much():
        sys.modules["grampus.tasks.airflow.airflow_2.history"].LIMITS["runs"] = 1
        assert DagRun.find(dag_id="held", state="running") == []
        DagRun.find(dag_id="held")

    until_idle() >> too_much()

with DAG("rereading", **MANUAL):

    @task
    def read():
        from grampus.tasks.airflow.airflow_2 import database

        found = []
        for value in ("old", "new"):
            database._listener.cluster.set_variable("reread", value)  # As another task would.
            with create_session() as session:
                found.append(session.query(Variable).filter_by(key="reread").one().val)
        return found

    read()

with DAG("held", **MANUAL):
    BashOperator(
        task_id="wait", bash_command="until [ -e {{ dag_run.conf.file }} ]; do sleep 0.1; done"
    )


class Untidy(SuccessTrigger):
    def serialize(self):
        return "history_2.Untidy", {}

    async def cleanup(self):
        raise OSError("Airflow ignores this")


class Deferring(BaseOperator):
    def execute(self, context, event=None):
        if not event:
            self.defer(trigger=Untidy(), method_name="execute")


with DAG("frugal", **DAILY):
    if get_parsing_context().dag_id == "frugal":
        sys.modules["grampus.tasks.airflow.airflow_2.history"].LIMITS["runs"] = 1
    commands = BashOperator(task_id="plain", bash_command="echo true").output
    BashOperator.partial(task_id="mapped").expand(bash_command=["true"]) << commands
    Deferring(task_id="deferred")
    ShortCircuitOperator(task_id="stop", python_callable=lambda: 0) >> BashOperator(
        task_id="skipped", bash_command="true"
    )

with DAG("pair", **DAILY):
    for name in ("a", "b"):
        BashOperator(task_id=name, bash_command="echo hi; exit {{ dag_run.conf.get('code', 0) }}")

with DAG("digging", **MANUAL):

    @task
    def latest_success():
        DagRun.find(dag_id="pair", run_id="oldest")
        with create_session() as session:
            runs = session.query(DagRun).filter_by(dag_id="pair", state="success")
            return runs.order_by(DagRun.execution_date.desc()).first().run_id

    @task
    def without_dag():
        return [run.dag_id for run in DagRun.find(run_id="oldest")]

    @task
    def quoted():
        with create_session() as session:
            sql = "SELECT count(*) FROM `dag_run` WHERE dag_id = 'pair'"
            return session.execute(text(sql)).scalar()

    @task
    def raw_cursor():
        cursor = settings.engine.raw_connection().cursor()
        return cursor.execute("SELECT count(*) FROM dag_run WHERE dag_id = 'pair'").fetchone()[0]

    @task
    def after_rollback():
        asked = {"dag_id": "pair", "run_id": "oldest", "task_id": "b"}
        with create_session() as session:
            session.add(Log("undone"))
            session.flush()
            XCom.get_one(**asked, session=session)
            session.rollback()
        return XCom.get_one(**asked)

    @task
    def clear_one():
        with create_session() as session:
            (run,) = DagRun.find(dag_id="pair", run_id="oldest", session=session)
            clear_task_instances([run.get_task_instance("a", session=session)], session)

    [latest_success(), without_dag(), quoted(), raw_cursor(), after_rollback()] >> clear_one()
