"""DAGs that publish and consume assets, for Airflow 2.10 and later."""

from datetime import UTC, datetime

import airflow
from airflow.exceptions import AirflowSkipException
from airflow.timetables.trigger import CronTriggerTimetable

if IS_2 := airflow.__version__.startswith("2."):
    from airflow import DAG
    from airflow.datasets import Dataset as Asset
    from airflow.datasets import DatasetAlias as AssetAlias
    from airflow.datasets.metadata import Metadata
    from airflow.decorators import task
    from airflow.operators.empty import EmptyOperator
    from airflow.timetables.datasets import DatasetOrTimeSchedule as AssetOrTimeSchedule
else:
    from airflow.providers.standard.operators.empty import EmptyOperator
    from airflow.sdk import DAG, Asset, AssetAlias, Metadata, asset, task
    from airflow.timetables.assets import AssetOrTimeSchedule

ORDERS = Asset("x-shop://db/orders", extra={"owner": "sales"})
PARTS, MODEL, DONE, NEVER = (Asset(name) for name in ("parts", "model", "done", "never"))
OPTIONS = {"start_date": datetime(2024, 1, 1, tzinfo=UTC), "catchup": False}

with DAG("producer", schedule=None, **OPTIONS):

    @task(outlets=[ORDERS])
    def orders():
        yield Metadata(ORDERS, {"rows": 3})
        return "path"

    @task(outlets=[PARTS])
    def part(number, outlet_events=None):
        outlet_events[PARTS].extra = {"number": number}
        if number == 0:
            raise AirflowSkipException

    @task(outlets=[AssetAlias("dbt")] if IS_2 else [])
    def like_cosmos(outlet_events=None, task=None):
        if not IS_2:
            task.outlets.append(AssetAlias("dbt"))
        outlet_events[AssetAlias("dbt")].add(MODEL)
        outlet_events[NEVER].extra = {"is_outlet": False}

    orders() >> like_cosmos() >> part.expand(number=[0, 1])

with DAG("closer", schedule=None, **OPTIONS):
    EmptyOperator(task_id="close", outlets=[DONE])


def described(event):
    of = event.dataset if IS_2 else event.asset
    source = event.source_dag_id, event.source_task_id, event.source_run_id, event.source_map_index
    return [of.uri, of.extra or {}, event.extra, *source]


@task(inlets=[ORDERS])
def look(**context):
    run = context["dag_run"]
    events = context["triggering_dataset_events" if IS_2 else "triggering_asset_events"]
    newest = context["inlet_events"][ORDERS][-1]
    interval = run.data_interval_start, run.data_interval_end
    return {
        "type": [getattr(run.run_type, "value", run.run_type), run.run_id.partition("__")[0]],
        "date_is_in_id": run.logical_date and run.logical_date.isoformat() in run.run_id,
        "interval": [each and each.isoformat() for each in interval],
        "events": sorted((described(x) for each in events.values() for x in each), key=str),
        "history": [len(context["inlet_events"][ORDERS]), described(newest)],
        "xcom": newest.source_task_instance.xcom_pull(**{"task_ids": "orders"} if IS_2 else {}),
    }


with DAG("consumer", schedule=ORDERS & PARTS & (MODEL | NEVER) & DONE, **OPTIONS):
    look()

with DAG("starved", schedule=[ORDERS, NEVER], **OPTIONS):
    EmptyOperator(task_id="nothing")

leap_days = CronTriggerTimetable("0 0 29 2 *", timezone="UTC")
either = AssetOrTimeSchedule(timetable=leap_days, **{"datasets" if IS_2 else "assets": [DONE]})
with DAG("late", schedule=either, **OPTIONS):
    look()

if not IS_2:

    @asset(schedule=Asset.ref(name="model"))
    def report(self, model):
        return [self.name, model.uri]
