"""What apply version 9 added: a project of format 2, the task cache, dynamic workflows,
experiments, Airflow DAGs and a bucket."""

from __future__ import annotations

import os
import tempfile
from pathlib import Path

import httpx

from tests.promises.publishing_again import check_versions
from tests.support.requirements import AIRFLOW_PYTHON
from tests.support.waiting import until

#: The ledger stores the bucket's URL. This one follows the servers' working directory, so each test
#: can have its own copy of the bucket.
BUCKET = "/proc/self/cwd/bucket"
LARGE = b"krill " * 200_000
PROJECT = {
    "grampus.yaml": "project: analytics\nformat: 3\nworkflows: [teams]\nparts: [teams/*]\n",
    "shared/__init__.py": "",
    "shared/money.py": "def euros(cents):\n    return f'{cents / 100:.2f} EUR'\n",
    "teams/finance/prices.txt": "1250\n99\n",
    "teams/finance/revenue.py": """
from pathlib import Path

from grampus import task, workflow
from shared.money import euros


@task
def total() -> str:
    assert not Path("teams/research").exists()
    return euros(sum(map(int, Path("teams/finance/prices.txt").read_text().split())))


@task
def export() -> bytes:
    return b"krill " * 200_000


@task
def measure(data: bytes) -> int:
    return len(data)


@workflow
def revenue():
    total()
    measure(export())
""",
    "teams/research/sample.yaml": """
workflow: sample
params: {size: {type: int, default: 3}}
tasks:
  draw: {shell: "echo size={{ params.size }} >> $GRAMPUS_OUTPUT", cache: true}
""",
    "teams/research/tune.py": """
import os
import time
from pathlib import Path

import grampus
from grampus import task, workflow


def record(call):
    with Path(os.environ["TMPDIR"], "calls").open("a") as file:
        print(call, file=file)


@task
def fit(depth: int) -> int:
    record(f"fit({depth})")
    if depth < 0:
        raise ValueError("negative depth")
    return depth * 10


@task
def review(scores: list[int], began: str) -> int:
    while not Path(os.environ["TMPDIR"], "go").exists():
        time.sleep(0.1)
    record("review")
    return max(scores)


@workflow(dynamic=True)
def tune():
    began = grampus.now().isoformat()
    scores = fit.map([1, 2])
    try:
        fit(-1)
    except ValueError as error:
        problem = str(error)
    return [scores, problem, fit(review(scores, began))]
""",
}
DAGS = {
    "airflow.yaml": "airflow: 3\nproject: warehouse\npython: airflow-python\n",
    "dags/sales.py": """
from airflow.sdk import DAG, Variable, task


@task
def extract(ti=None):
    ti.xcom_push("region", Variable.get("region"))
    return [3, 4]


@task
def double(number):
    return 2 * number


@task
def load(numbers, ti=None, ds=None):
    return f"{ds} {ti.xcom_pull('extract', key='region')} {sum(numbers)}"


with DAG("sales", schedule="@yearly"):
    load(double.expand(number=extract()))
""",
}


def write_files(folder, files):
    for name, text in files.items():
        (folder / name).parent.mkdir(parents=True, exist_ok=True)
        (folder / name).write_text(text)
    return folder


def provide_airflow(ground):
    """Puts `airflow-python` on the workers' PATH, so that the DAG names no path of this machine."""
    folder = Path(tempfile.mkdtemp(dir=ground.tmp))
    script = folder / "airflow-python"
    script.write_text(f'#!/bin/sh\nexec "{AIRFLOW_PYTHON}" "$@"\n')
    script.chmod(0o755)
    ground.env["PATH"] += f"{os.pathsep}{folder}"


def succeeded(client, run):
    ended = client.wait(run, 180)
    assert ended.state == "SUCCEEDED", {task.name: task.reason for task in client.tasks(run)}
    return ended


def mlflow_address(client):
    variables = client.experiments.variables()
    return httpx.Client(
        base_url=f"{variables['MLFLOW_TRACKING_URI']}/api/2.0",
        headers={"Authorization": f"Bearer {variables['MLFLOW_TRACKING_TOKEN']}"},
        event_hooks={"response": [httpx.Response.raise_for_status]},
        timeout=120,
    )


def artifact_route(run, name):
    return f"mlflow-artifacts/artifacts{run['artifact_uri'].partition(':')[2]}/{name}"


def fill_analytics(client, ground, servers):
    """`servers` are the servers' data folders. All runs end, except the dynamic one."""
    (ground.folder / "bucket").mkdir()
    for folder in servers:
        (folder / "bucket.toml").touch(0o600)
        (folder / "bucket.toml").write_text(f'shared_folder = "{BUCKET}"\n')
    client.set_storage(f"file://{BUCKET}")

    client.deploy(write_files(ground.folder / "analytics", PROJECT))
    succeeded(client, client.submit("revenue"))
    computed, reused = (succeeded(client, client.submit("sample")) for _ in range(2))
    assert client.task(reused, "draw").reason == f"cached from run {computed.id}"
    assert (client.storage().objects, client.storage().pending) == (1, 0)

    client.variables.put("region", "eu")
    client.deploy(write_files(ground.folder / "warehouse", DAGS))
    succeeded(client, client.start("sales", tick="2026-01-01"))

    fill_experiment(client)
    tune = client.submit("tune")
    until(lambda: ("review.0", "RUNNING") in {(c.name, c.state) for c in client.calls(tune)})


def fill_experiment(client):
    with mlflow_address(client) as mlflow:
        experiment = mlflow.post("mlflow/experiments/create", json={"name": "forecast"}).json()
        for name, losses in (("shallow", [0.9, 0.6]), ("deep", [0.8, 0.3])):
            created = mlflow.post("mlflow/runs/create", json=experiment | {"run_name": name})
            run = created.json()["run"]["info"]
            batch = {
                "run_id": run["run_id"],
                "params": [{"key": "model", "value": name}],
                "metrics": [
                    {"key": "loss", "value": loss, "step": step, "timestamp": 1}
                    for step, loss in enumerate(losses)
                ],
            }
            mlflow.post("mlflow/runs/log-batch", json=batch)
            mlflow.put(artifact_route(run, "notes.txt"), content=f"a {name} model")
            mlflow.post("mlflow/runs/update", json={"run_id": run["run_id"], "status": "FINISHED"})


def evict_large_blobs(folder):
    """Leaves the bucket with the only copy of the large result."""
    for path in folder.rglob("*"):
        if path.is_file() and "blobs" in path.parts and path.stat().st_size >= len(LARGE):
            path.unlink()


def check_analytics(client, ground, *, is_restored, is_converted):
    check_large_result(client, is_restored)
    check_cache(client, is_restored)
    check_project(client, ground, is_converted)
    check_dynamic_run(client, ground)
    check_dag(client)
    check_experiment(client)


def check_large_result(client, is_restored):
    """A snapshot has the result itself, and restores without the bucket."""
    (run,) = client.runs("revenue")
    assert client.storage().state == ("embedded" if is_restored else "bucket")
    assert client.result(run, "export", unpickle=True) == LARGE
    client.retry(run, "measure")
    assert client.result(succeeded(client, run), "measure") == len(LARGE)


def check_project(client, ground, is_converted):
    """The stored bundle runs, and the project can be deployed again."""
    run = succeeded(client, client.submit("revenue"))
    assert client.result(run, "total") == "13.49 EUR"
    deployed = client.deploy(write_files(ground.folder / "analytics", PROJECT))
    check_versions(deployed.items, ["revenue", "sample", "tune"], is_converted=is_converted)


def check_cache(client, is_restored):
    """The entry can't hit, because it depends on where Python and Grampus are installed. The reason
    shows that the leader found it under the same key, and that the worker read its record. A
    restored cluster has a new secret for its cache keys, so it finds no old entries."""
    reused, computed = client.runs("sample")
    assert client.task(reused, "draw").attempts[0].cached_from == computed.id
    assert client.result(reused, "draw") == {"size": "3"}
    first, second = (succeeded(client, client.submit("sample")) for _ in range(2))
    if not is_restored:
        assert client.task(first, "draw").reason == "ran because its Python interpreter changed"
    assert client.task(second, "draw").reason == f"cached from run {first.id}"


def check_dynamic_run(client, ground):
    (run,) = client.runs("tune")
    assert client.result(succeeded(client, run), "tune") == [[10, 20], "negative depth", 200]
    assert (ground.tmp / "calls").read_text().split() == ["review", "fit(20)"]


def check_dag(client):
    """Reading the DAG's run needs no Airflow."""
    (run,) = client.runs("sales")
    assert run.state == "SUCCEEDED"
    assert client.result(run, "extract") == {"region": "eu", "return_value": [3, 4]}
    assert client.result(run, "load") == {"return_value": "2026-01-01 eu 14"}
    assert client.variables.get("region") == "eu"
    assert "sales" in {each.name for each in client.schedules()}


def check_dag_runs(client, ground):
    """A task that runs again pulls the old XComs, and a new run uses the stored definition."""
    (old,) = client.runs("sales")
    client.variables.put("region", "us")
    client.retry(old, "load")
    new = client.start("sales", tick="2025-01-01")
    assert client.result(succeeded(client, old), "load") == {"return_value": "2026-01-01 eu 14"}
    assert client.task(old, "load").attempts[-1].ended > old.ended
    assert client.result(succeeded(client, new), "load") == {"return_value": "2025-01-01 us 14"}
    deployed = client.deploy(write_files(ground.folder / "warehouse", DAGS))
    assert [(each.before, each.version) for each in deployed.items] == [(1, 1)]


def check_experiment(client):
    best, other = client.experiments.runs("forecast", sort=["metrics.loss"])
    assert (best.status, best.params, best.metrics) == (
        "FINISHED",
        {"model": "deep"},
        {"loss": 0.3},
    )
    assert other.name == "shallow"
    with mlflow_address(client) as mlflow:
        run = mlflow.get("mlflow/runs/get", params={"run_id": best.id}).json()["run"]["info"]
        assert mlflow.get(artifact_route(run, "notes.txt")).text == "a deep model"
        point = {"run_id": best.id, "key": "loss", "value": 0.1, "step": 2, "timestamp": 2}
        mlflow.post("mlflow/runs/log-metric", json=point)
        query = {"run_id": best.id, "metric_key": "loss", "max_results": 10}
        history = mlflow.get("mlflow/metrics/get-history", params=query).json()["metrics"]
        assert [each["value"] for each in history] == [0.8, 0.3, 0.1]
