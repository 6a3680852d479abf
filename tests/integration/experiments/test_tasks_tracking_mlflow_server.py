"""The server of `mlflow: true`, as plain HTTP. `acceptance/experiments/test_tracking.py` uses the
client."""

import http.client
import json
import os
import subprocess
import sys
import threading
from functools import partial
from pathlib import Path

import pytest

from grampus.tasks.tracking import mlflow_launch
from grampus.tasks.tracking.metric_writer import MetricWriter
from grampus.tasks.tracking.mlflow_routes import MlflowRoutes
from grampus.tasks.tracking.mlflow_server import MlflowServer


@pytest.fixture
def post(tmp_path):
    with MlflowServer(str(tmp_path / "metrics"), str(tmp_path / "artifacts")) as server:
        threading.Thread(target=server.serve_forever, args=(0.01,), daemon=True).start()

        def post(route, body, token=server.token):
            connection = http.client.HTTPConnection(*server.server_address, timeout=30)
            data = body if isinstance(body, bytes) else json.dumps(body)
            headers = {"Authorization": f"Bearer {token}"}
            try:
                connection.request("POST", f"/api/2.0/mlflow/{route}", data, headers)
                response = connection.getresponse()
                return response.status, json.load(response)
            finally:
                connection.close()

        yield post
        server.shutdown()


def test_refused_requests_write_nothing(post, tmp_path):
    metric = {"run_id": "r", "key": "loss", "value": 1}
    assert post("runs/log-metric", metric, token="wrong")[0] == 401
    for body in (b"[", b"[]", {"key": "loss"}, metric | {"value": "high"}):
        assert post("runs/log-metric", body)[0] == 400
    status, answer = post("runs/search", {})
    assert (status, "grampus run metrics" in answer["message"]) == (501, True)
    assert not (tmp_path / "metrics").exists()


def test_nested_runs_get_different_folders_below_the_artifacts(post, tmp_path):
    nested = {"run_name": "../fold", "tags": [{"key": "mlflow.parentRunId", "value": "r"}]}
    found = [post("runs/create", nested)[1]["run"]["info"]["artifact_uri"] for _ in range(2)]
    assert found == [(tmp_path / "artifacts" / name).as_uri() for name in ("_fold", "_fold-2")]


def test_a_resumed_search_does_not_overwrite_its_earlier_trials(tmp_path, monkeypatch):
    stream = tmp_path / "metrics"
    stream.touch()
    monkeypatch.setenv("GRAMPUS_CHECKPOINTS", str(tmp_path))
    nested, folders = {"tags": [{"key": "mlflow.parentRunId", "value": "r"}]}, set()
    for attempt in "123":
        monkeypatch.setenv("GRAMPUS_ATTEMPT", attempt)
        routes = MlflowRoutes(MetricWriter(str(stream)), str(tmp_path / "artifacts"))
        create = partial(routes.answer, "POST", "/api/2.0/mlflow/runs/create")
        create({})
        folders |= {create(nested)["run"]["info"]["artifact_uri"] for _ in range(2)}
    assert (len(folders), "may replace" in stream.read_text()) == (6, False)
    for _ in range(2):
        create(nested | {"run_name": "trial"})
    assert "may replace" in stream.read_text()


def test_consecutive_runs_do_not_overwrite_each_other(post, tmp_path):
    for name, prefix in (("a", ""), ("b", "b/"), ("b", "b-2/"), ("", "run/")):
        info = post("runs/create", {"run_name": name})[1]["run"]["info"]
        assert info["artifact_uri"] == (tmp_path / "artifacts" / prefix).as_uri()
        post("runs/log-metric", {"run_id": info["run_id"], "key": "loss", "value": 1})
        post("runs/update", {"run_id": info["run_id"], "status": "FINISHED"})
        assert (tmp_path / "metrics").read_text().count(f'"{prefix}loss"') == 1


def test_the_client_ignores_the_login_of_another_server(tmp_path):
    (tmp_path / ".mlflow").mkdir()
    login = "[mlflow]\nmlflow_tracking_username = ann\nmlflow_tracking_password = other\n"
    (tmp_path / ".mlflow/credentials").write_text(login)
    env = os.environ | {
        "HOME": str(tmp_path), "GRAMPUS_METRICS": str(tmp_path / "metrics"), "no_proxy": "*",
        "MLFLOW_WORKSPACE": "other", "MLFLOW_DISABLE_TELEMETRY": "true",
    }  # fmt: skip
    code = "import mlflow, os; mlflow.log_metric('loss', 1); assert os.environ['no_proxy'] == '*'"
    argv = mlflow_launch.argv(str(tmp_path), [sys.executable, "-c", code])
    done = subprocess.run(argv, env=env, cwd=tmp_path, capture_output=True, text=True)
    assert done.returncode == 0, done.stderr
    assert "loss" in (tmp_path / "metrics").read_text()


def run_client(folder, arguments, is_served=True, **variables):
    """Returns the last line that a program prints."""
    folder.mkdir()
    own = {"GRAMPUS_METRICS": str(folder / "metrics"), "MLFLOW_DISABLE_TELEMETRY": "true"}
    command = [sys.executable, *arguments]
    argv = mlflow_launch.argv(str(folder), command) if is_served else command
    env = os.environ | own | variables
    done = subprocess.run(argv, env=env, cwd=folder, capture_output=True, text=True)
    assert done.returncode == 0, done.stderr
    return done.stdout.splitlines()[-1]


def test_the_client_reads_back_the_same_as_from_its_own_store(tmp_path):
    script = ["-P", str(Path(__file__).parent.with_name("mlflow_read_back.py"))]
    store = {
        "MLFLOW_TRACKING_URI": (tmp_path / "store").as_uri(),
        "MLFLOW_ALLOW_FILE_STORE": "true",
    }
    expected = json.loads(run_client(tmp_path / "real", script, is_served=False, **store))
    assert json.loads(run_client(tmp_path / "own", script)) == expected
    assert (tmp_path / "own/.mlflow/artifacts/model/weights").read_text() == "3"
    stream = (tmp_path / "own/metrics").read_text()
    assert all(name in stream for name in ("dataset/rows", "model/stage", "model/depth"))


RESUME = """
import sys, mlflow
mlflow.set_experiment("named")
try:
    with mlflow.start_run(run_id=sys.argv[1]):
        mlflow.log_metric("loss", 1)
    print("resumed")
except mlflow.MlflowException as error:
    print(error.error_code)
"""


def test_only_its_own_task_resumes_a_run(post, tmp_path, monkeypatch):
    monkeypatch.setenv("GRAMPUS_TASK", "train")
    experiment = post("experiments/create", {"name": "named"})[1]
    for name in ("first", "fold"):
        id = post("runs/create", experiment | {"run_name": name})[1]["run"]["info"]["run_id"]
    script = ["-c", RESUME, id]
    assert run_client(tmp_path / "a", script, GRAMPUS_TASK="check") == "RESOURCE_DOES_NOT_EXIST"
    assert run_client(tmp_path / "b", script, GRAMPUS_ATTEMPT="2") == "resumed"
    stream = (tmp_path / "b/metrics").read_text()
    assert '"fold/loss"' in stream
    assert "was resumed" in stream
