"""DAGs whose schedules are refused or replaced, and one that a variable shapes."""

import pendulum
from airflow.timetables.events import EventsTimetable

try:
    from airflow.providers.standard.operators.empty import EmptyOperator
    from airflow.sdk import DAG, AssetAlias, Variable, task
except ImportError:
    from airflow.datasets import DatasetAlias as AssetAlias
    from airflow.decorators import task
    from airflow.models import DAG, Variable
    from airflow.operators.empty import EmptyOperator

START = pendulum.datetime(2024, 1, 1, tz="Asia/Tokyo")
SCHEDULES = {"on_alias": [AssetAlias("dbt")], "replaced": EventsTimetable([START])}
for name, schedule in SCHEDULES.items():
    with DAG(name, schedule=schedule, start_date=START):
        EmptyOperator(task_id="nothing")

with DAG("shaped", schedule=None):

    @task
    def copy():
        pass

    [copy.override(task_id=table)() for table in Variable.get("tables").split()]
