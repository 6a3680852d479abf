"""DAGs that rely on Airflow's home, for Airflow 2 and 3."""

import os
import sqlite3
import subprocess
import time
from pathlib import Path

import airflow

if airflow.__version__.startswith("2."):
    from airflow import DAG
    from airflow.decorators import task
else:
    from airflow.sdk import DAG, task

HOME = Path(os.environ["AIRFLOW_HOME"])
FOLDERS = (HOME / "data", Path(__file__).parent / "out", Path("near"), Path("/opt/airflow/far"))
#: Cosmos reads its project like this, while the file is imported.
MODEL = Path("/opt/airflow/dbt/model.sql").read_text()


def note_success(context):
    with open(HOME / "callbacks", "a") as file:
        file.write("x")


with DAG("files", schedule=None, on_success_callback=note_success):

    @task
    def extract(run_id=None):
        for folder in FOLDERS:
            folder.mkdir(exist_ok=True)
            (folder / f"{run_id}.csv").write_text("1\n")
        with sqlite3.connect(HOME / "include/shop.db") as db:
            db.execute("CREATE TABLE IF NOT EXISTS sale (run)")
            db.execute("INSERT INTO sale VALUES (?)", (run_id,))
        subprocess.run(["mkdir", "-p", "dbt_packages/utils"], cwd="/opt/airflow/dbt", check=True)

    @task
    def load():
        return {
            "home": str(HOME),
            "files": [len(list(folder.glob("*.csv"))) for folder in FOLDERS],
            "rows": len(
                sqlite3.connect("include/shop.db").execute("SELECT * FROM sale").fetchall()
            ),
            "packages": os.listdir(HOME / "dbt/dbt_packages"),
            "model": MODEL,
        }

    extract() >> load()


with DAG("watching", schedule=None):

    @task
    def watch():
        """It sees the files of other tasks, callbacks and deployments while it runs."""
        for _ in range(6000):
            if (HOME / "callbacks").exists() and (HOME / "callbacks").read_text() == "xx":
                return (HOME / "dbt/model.sql").read_text()
            time.sleep(0.1)
        raise TimeoutError

    watch()
