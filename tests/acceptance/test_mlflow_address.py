"""The cluster's MLflow address on a real node, with MLflow's real client."""

import json

import httpx
import pytest

from grampus.sdk.http.discovery import running_nodes
from tests.acceptance.node import Ground

pytestmark = [pytest.mark.serving, pytest.mark.faults, pytest.mark.filterwarnings("ignore")]


@pytest.fixture(scope="module")
def ground(tmp_path_factory):
    ground = Ground(tmp_path_factory.mktemp("mlflow"))
    with ground.up(), pytest.MonkeyPatch.context() as patch:
        assert not engines(ground)
        (node,) = running_nodes(ground.folder / "state")
        ground.uri, ground.token = f"{node.url}/api/v1/mlflow", node.token
        patch.setenv("MLFLOW_TRACKING_TOKEN", node.token)
        patch.setenv("MLFLOW_TRACKING_URI", ground.uri)
        patch.setenv("MLFLOW_DISABLE_TELEMETRY", "true")
        yield ground


@pytest.fixture
def laptop(ground):
    from mlflow import MlflowClient

    return MlflowClient(ground.uri, ground.uri)


def engines(ground):
    return [pid for pid, line in ground.processes().items() if "grampus.experiments.main" in line]


def cli(ground, *arguments):
    done = ground.cli(*map(str, arguments), timeout=240)
    assert done.returncode == 0, done.stdout + done.stderr
    return done.stdout


def post(ground, route, token=None, **fields):
    headers = {
        "Authorization": f"Bearer {token or ground.token}",
        "Idempotency-Key": fields.pop("once", ""),
    }
    return httpx.post(
        f"{ground.uri}/api/2.0/mlflow/{route}",
        json=fields,
        headers=headers,
        trust_env=False,
        timeout=100,
    )


@pytest.mark.parametrize(
    "seed", [1, *(pytest.param(n, marks=pytest.mark.peers) for n in range(2, 8))]
)
def test_the_same_calls_get_the_same_answers_as_from_mlflows_own_store(ground, seed):
    from tests.acceptance.mlflow_calls import Calls, compare

    ours = Calls(ground.uri, seed, ground.folder)
    theirs = Calls(f"sqlite:///{ground.folder}/own.db", seed, ground.folder)
    compare(ours, theirs, 120 if seed == 1 else 300)


QUICKSTART = """
import mlflow
from mlflow.models import infer_signature
from sklearn.datasets import load_iris
from sklearn.linear_model import LogisticRegression

X, y = load_iris(return_X_y=True)
params = {"solver": "lbfgs", "max_iter": 1000, "random_state": 8888}
lr = LogisticRegression(**params).fit(X, y)
mlflow.set_experiment("MLflow Quickstart")
with mlflow.start_run():
    mlflow.log_params(params)
    mlflow.log_metric("accuracy", lr.score(X, y))
    info = mlflow.sklearn.log_model(
        lr, name="iris_model", signature=infer_signature(X, lr.predict(X)), input_example=X,
        registered_model_name="tracking-quickstart",
    )
    mlflow.set_logged_model_tags(info.model_id, {"Training Info": "Basic LR model"})
mlflow.MlflowClient().set_registered_model_alias("tracking-quickstart", "prod", 1)
for uri in (info.model_uri, "models:/tracking-quickstart@prod"):
    assert list(mlflow.pyfunc.load_model(uri).predict(X)) == list(lr.predict(X))
"""
OPTUNA = """
import mlflow, optuna
from sklearn.datasets import load_iris
from sklearn.linear_model import LogisticRegression

X, y = load_iris(return_X_y=True)

def objective(trial):
    with mlflow.start_run(nested=True):
        model = LogisticRegression(C=trial.suggest_float("C", 1e-4, 10, log=True), max_iter=500)
        error = 1 - model.fit(X, y).score(X, y)
        mlflow.log_params(trial.params)
        mlflow.log_metrics({"error": error, "iterations": model.n_iter_[0]})
    return error

mlflow.set_experiment("optuna")
with mlflow.start_run() as run:
    study = optuna.create_study(sampler=optuna.samplers.TPESampler(seed=0))
    study.optimize(objective, n_trials=100)
    mlflow.log_metric("best_error", study.best_value)
    best = mlflow.search_runs(order_by=["metrics.error"]).iloc[0]
    assert best["metrics.error"] == study.best_value
    model = LogisticRegression(C=float(best["params.C"]), max_iter=500).fit(X, y)
    mlflow.sklearn.log_model(model, name="model", input_example=X[:2])
mlflow.register_model(f"runs:/{run.info.run_id}/model", "tuned")
"""
FLOWERS = [[5.1, 3.5, 1.4, 0.2], [7.7, 2.6, 6.9, 2.3]]


def train(ground, name, script, python="python", **options):
    path = ground.write(f"{name}_script.py", script)
    task = {"shell": f"{python} {path}", "mlflow": True, **options}
    file = ground.write(f"{name}.yaml", json.dumps({"workflow": name, "tasks": {"fit": task}}))
    with ground.client() as client:
        ended = client.start(file, wait=True)
        assert ended.state == "SUCCEEDED", cli(ground, "run", "logs", ended.id)
    return ended.id


def serve(ground, name, model, inputs):
    with ground.client() as client:
        client.apply(ground.write(f"{name}.yaml", f"service: {name}\nmodel: {model}\n"))
        service = client.service(name)
        service.wait(800)
        url = f"{service.url.rstrip('/')}/invocations"
        response = httpx.post(
            url, json={"inputs": inputs}, headers=service.headers(), trust_env=False, timeout=60
        )
    assert response.status_code == 200, response.text
    return response.json()["predictions"]


@pytest.mark.peers
def test_the_quickstart_ends_in_a_served_model(ground):
    run = train(ground, "quickstart", QUICKSTART)
    assert serve(ground, "iris", "tracking-quickstart@prod", FLOWERS) == [0, 2]
    with ground.client() as client:
        assert client.models.show("tracking-quickstart").origin.run == run
        assert b"flavors" in client.read_file(run, "fit", "artifacts/iris_model/MLmodel")
        assert len(client.curves(run, "fit")["accuracy"]) == 1


@pytest.mark.peers
@pytest.mark.timeout(900)
def test_an_optuna_search_ends_in_a_served_model(ground, laptop):
    requires = ["mlflow-skinny", "optuna", "pandas", "scikit-learn", "skops"]
    run = train(ground, "tuning", OPTUNA, requires=requires)
    assert len(laptop.search_runs(laptop.get_experiment_by_name("optuna").experiment_id)) == 101
    assert "best_error" in cli(ground, "run", "metrics", run, "--metric", "best_error")
    assert serve(ground, "best", "tuned", FLOWERS) == [0, 2]
