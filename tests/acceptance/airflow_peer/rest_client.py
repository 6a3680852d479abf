"""rest_client.py URL TOKEN DAG: starts a run with Airflow's own client, and waits for its end.

It works with apache-airflow-client 2 and 3. The DAG needs an integer Param `n`, and a task `one`
with the outlet s3://shop/orders.
"""

import json
import sys
import time
import urllib.request
from datetime import UTC, datetime
from importlib.metadata import version

from airflow_client import client

URL, TOKEN, DAG = sys.argv[1:]
MAJOR = int(version("apache-airflow-client")[0])
DATE = datetime(2026, 1, MAJOR, tzinfo=UTC)

if MAJOR == 2:
    from airflow_client.client.api.dag_api import DAGApi
    from airflow_client.client.api.dag_run_api import DAGRunApi
    from airflow_client.client.api.task_instance_api import TaskInstanceApi
    from airflow_client.client.model.dag_run import DAGRun as Body

    api = client.ApiClient(client.Configuration(f"{URL}/api/v1", username="x", password=TOKEN))
    runs = DAGRunApi(api)
    trigger = runs.post_dag_run
else:
    from airflow_client.client import DAGApi, TaskInstanceApi
    from airflow_client.client import TriggerDAGRunPostBody as Body

    login = json.dumps({"username": "x", "password": TOKEN}).encode()
    request = urllib.request.Request(
        f"{URL}/auth/token", login, {"Content-Type": "application/json"}
    )
    with urllib.request.urlopen(request, timeout=60) as response:
        access_token = json.load(response)["access_token"]
    api = client.ApiClient(client.Configuration(URL, access_token=access_token))
    runs = client.DagRunApi(api)
    trigger = runs.trigger_dag_run


def refusal(call, *arguments):
    try:
        call(*arguments)
    except client.ApiException as error:
        return error.status
    return None


def state_of(item):
    return item.state.value


body = Body(dag_run_id=f"from {MAJOR}", logical_date=DATE, conf={"n": MAJOR})
run = trigger(DAG, body)
assert (run.dag_id, run.logical_date, run.conf) == (DAG, DATE, {"n": MAJOR}), run
assert refusal(trigger, DAG, body) == 409
assert refusal(trigger, DAG, Body(conf={"n": "many"})) == 400
assert refusal(trigger, DAG, Body(note="text")) == {2: 400, 3: 422}[MAJOR]
assert refusal(trigger, "missing", Body()) == refusal(runs.get_dag_run, DAG, "missing") == 404
assert refusal(DAGApi(api).get_dag, DAG) == 405
instances = TaskInstanceApi(api)
unnamed = trigger(DAG, Body())
assert instances.get_task_instances(DAG, unnamed.dag_run_id).total_entries
deadline = time.monotonic() + 300
for each in (run, unnamed):
    while state_of(found := runs.get_dag_run(DAG, each.dag_run_id)) in ("queued", "running"):
        assert time.monotonic() < deadline
        time.sleep(0.2)
    assert state_of(found) == "success", found
listed = runs.get_dag_runs(DAG, state=["success"], limit=10).dag_runs
assert {run.dag_run_id, unnamed.dag_run_id} <= {each.dag_run_id for each in listed}
(first, *_) = instances.get_task_instances(DAG, run.dag_run_id).task_instances
one = instances.get_task_instance(DAG, run.dag_run_id, "one")
assert (state_of(first), state_of(one), one.try_number) == ("success", "success", 1)

if MAJOR == 2:
    from airflow_client.client.api.dataset_api import DatasetApi
    from airflow_client.client.model.create_dataset_event import CreateDatasetEvent

    posted = CreateDatasetEvent("s3://shop/orders", extra={"n": 1})
    event = DatasetApi(api).create_dataset_event(posted)
else:
    assets = client.AssetApi(api)
    (asset,) = assets.get_assets(uri_pattern="orders").assets
    assert [(each.dag_id, each.task_id) for each in asset.producing_tasks] == [(DAG, "one")]
    posted = client.CreateAssetEventsBody(asset_id=asset.id, extra={"n": 1})
    event = assets.create_asset_event(posted)
assert event.extra["n"] == 1

lost = client.ApiClient(client.Configuration({2: URL, 3: f"{URL}/api/v2"}[MAJOR]))
said = ""
try:
    type(runs)(lost).get_dag_runs(DAG)
except client.ApiException as error:
    said = str(error)
assert f"{URL}/api/v1" in said, said
