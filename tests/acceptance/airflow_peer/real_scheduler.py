"""real_scheduler.py RESULT: plays `scheduled_story` with the scheduler of Airflow 2 or 3."""

import json
import os
import signal
import subprocess
import sys
from contextlib import ExitStack, contextmanager, suppress
from pathlib import Path

import airflow
import psutil
import scheduled_story
from airflow.api.common.trigger_dag import trigger_dag
from airflow.models import DagModel, DagRun, TaskInstance
from airflow.models import xcom as xcoms
from airflow.utils.session import create_session

IS_2 = airflow.__version__.startswith("2.")
HOME = Path(os.environ["AIRFLOW_HOME"])
COMMAND = [sys.executable, "-m", "airflow"]


def cli(*arguments):
    subprocess.run([*COMMAND, *arguments], check=True, timeout=scheduled_story.PATIENCE)


@contextmanager
def service(name, *options):
    with open(HOME / f"{name}.log", "w") as log:
        process = subprocess.Popen(
            [*COMMAND, name, *options], stdout=log, stderr=log, start_new_session=True
        )
    try:
        yield
    finally:
        # Airflow 2's DAG processor has a process group of its own.
        others = psutil.Process(process.pid).children(recursive=True)
        os.killpg(process.pid, signal.SIGKILL)
        for each in others:
            with suppress(psutil.NoSuchProcess):
                each.kill()
        process.wait()


@contextmanager
def scheduling():
    with ExitStack() as services:
        if not IS_2:
            services.enter_context(service("api-server", "--host", "127.0.0.1"))
            services.enter_context(service("dag-processor"))
            log = HOME / "api-server.log"
            scheduled_story.until(lambda: "Uvicorn running" in log.read_text(), log.read_text)
        services.enter_context(service("scheduler", "--skip-serve-logs"))
        yield


class Airflow:
    def pause(self, dag, is_paused=True):
        with create_session() as session:
            session.query(DagModel).filter_by(dag_id=dag).update({"is_paused": is_paused})

    def resume(self, dag, last_run=None):
        self.pause(dag, is_paused=False)

    def trigger(self, dag, run_id, date, conf=None):
        options = {"execution_date": date}
        if not IS_2:
            by = airflow.utils.types.DagRunTriggeredByType.CLI
            options = {"logical_date": date, "run_after": date, "triggered_by": by}
        try:
            trigger_dag(dag, run_id=run_id, conf=conf, **options)
        except Exception as error:
            print(f"{dag} {run_id} is refused: {error!r}")
            return False
        return True

    def clear(self, dag, run_id, task):
        cli("tasks", "clear", dag, "--task-regex", task, "--downstream", "--yes")

    def backfill(self, dag, date, tick):
        day = date.isoformat()
        if IS_2:
            cli("dags", "backfill", dag, "--start-date", day, "--end-date", day)
        else:
            cli("backfill", "create", "--dag-id", dag, "--from-date", day, "--to-date", day)
            self.resume(dag)

    def runs(self, dag):
        with create_session() as session:
            found = {
                run.run_id: {"state": run.state, "tasks": {}}
                for run in session.query(DagRun).filter_by(dag_id=dag)
            }
            for ti in session.query(TaskInstance).filter_by(dag_id=dag):
                if ti.run_id in found:
                    found[ti.run_id]["tasks"][ti.task_id] = {"state": ti.state, "value": None}
            model = xcoms.BaseXCom if IS_2 else xcoms.XComModel
            for row in session.query(model).filter_by(dag_id=dag, key="return_value"):
                if row.run_id in found:
                    found[row.run_id]["tasks"][row.task_id]["value"] = row.value
        return found


if __name__ == "__main__":
    cli("dags", "reserialize")
    system = Airflow()
    for dag in ("manual", "cleared", "killed", "timed_out", "triggering"):
        system.resume(dag)
    with scheduling():
        Path(sys.argv[1]).write_text(json.dumps(scheduled_story.play(system, IS_2)))
