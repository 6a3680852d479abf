"""Prints what MLflow's client reads back from the store in MLFLOW_TRACKING_URI."""

import json
import tempfile
from pathlib import Path

import mlflow
from mlflow.entities import Dataset, DatasetInput, Metric
from mlflow.exceptions import MlflowException

OTHER = "0123456789abcdef" * 2
client = mlflow.MlflowClient()


def error_of(call, *arguments):
    try:
        call(*arguments)
    except MlflowException as error:
        return error.error_code


def log_model(text):
    model = mlflow.initialize_logged_model("model")
    Path("weights").write_text(text)
    client.log_model_artifact(model.model_id, "weights")
    return mlflow.finalize_logged_model(model.model_id, "READY")


def weights(uri):
    target = tempfile.mkdtemp(dir=".")
    return Path(mlflow.artifacts.download_artifacts(uri, dst_path=target), "weights").read_text()


found = {"no experiment": mlflow.get_experiment_by_name("a") is None}
first, _ = mlflow.set_experiment("a"), mlflow.set_experiment("b")
client.set_experiment_tag(first.experiment_id, "team", "x")
with mlflow.start_run(run_name="fit") as started:
    id = started.info.run_id
    models = [log_model(text) for text in "123"]
    mlflow.set_logged_model_tags(models[0].model_id, {"stage": "old"})
    mlflow.log_model_params({"depth": "3"}, models[0].model_id)
    mlflow.log_metric("auc", 0.5, model_id=models[0].model_id)
    mlflow.log_metric("late", 0.1, step=9)
    mlflow.log_metric("late", 0.7, step=3)
    mlflow.log_param("lr", 0.1)
    found["changed param"] = error_of(mlflow.log_param, "lr", 0.2)
    mlflow.set_tag("draft", "yes")
    mlflow.delete_tag("draft")
    client.log_inputs(id, [DatasetInput(Dataset("rows", "abc", "local", "{}"))])
    client.log_batch(id, [Metric("x" * 200, step, 1, step) for step in range(1500)])
run, model = client.get_run(id), client.get_logged_model(models[0].model_id)
experiment = client.get_experiment(first.experiment_id)
found |= {
    "experiment": [experiment.name, experiment.tags["team"]],
    "run": [run.info.status, run.data.metrics, run.data.params, run.data.tags.get("draft")],
    "data sets": [each.dataset.name for each in run.inputs.dataset_inputs],
    "points": len(client.get_metric_history(id, "x" * 200)),
    "model": [model.tags["stage"], model.params, [each.value for each in model.metrics]],
    "newest": weights(f"runs:/{id}/model"),
    "by address": [[weights(each.model_uri), weights(each.artifact_location)] for each in models],
    "other run": [error_of(client.get_run, OTHER), error_of(weights, f"runs:/{OTHER}/model")],
    "other model": error_of(client.get_logged_model, f"m-{OTHER}"),
}
print(json.dumps(found))
