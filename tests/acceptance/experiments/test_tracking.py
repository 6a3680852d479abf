"""Metrics, kept files and MLflow's client on a real node, as the guides describe them."""

import csv
import json
import math
import re
from pathlib import Path

import httpx
import pytest

from grampus.errors import InvalidInput, NotFound
from grampus.sdk.loading.load import load
from tests.support.processes.node import Ground, until

GUIDES = Path(__file__).parents[3] / "docs" / "training"


@pytest.fixture(scope="module")
def ground(tmp_path_factory):
    ground = Ground(tmp_path_factory.mktemp("tracking"))
    with ground.up(slots=2):
        yield ground


@pytest.fixture
def client(ground):
    with ground.client(timeout=30) as client:
        yield client


def from_guide(page, file):
    text = (GUIDES / page).read_text()
    return re.findall(rf"```\w+\n(# {re.escape(file)}\n.*?)```", text, re.DOTALL)[0]


def run_of(ground, client, file, text, state="SUCCEEDED"):
    run = client.start(ground.write(file, text), wait=True)
    assert run.state == state, (run.reason, printed(client, run))
    return run.id


def printed(client, run, task=None):
    return "".join(piece.text for piece in client.logs(run, task))


def test_the_example_of_the_guide(ground, client, tmp_path):
    run = run_of(ground, client, "training.py", from_guide("metrics.md", "training.py"))
    [row] = client.metrics(run)
    curve = client.curves(run, "train")["loss"]
    assert (row.task, row.params) == ("train", {"lr": "0.01"})
    assert [point.step for point in curve] == list(range(200))
    assert (row.metrics["loss"].last, row.metrics["loss"].greatest) == (
        curve[-1].value,
        curve[0].value,
    )
    weight = str(client.result(run, "train"))
    assert printed(client, run) == f"the weight is {weight}\n"
    download = ("run", "files", run, "train", "--to", str(tmp_path))
    assert ground.cli(*download).returncode == 0
    assert (tmp_path / "weight.txt").read_text() == weight
    assert "--force" in ground.cli(*download).stderr
    until(lambda: not [*ground.data.glob("**/files/*"), *ground.data.glob("**/metrics/*")])


@pytest.mark.rotates("reuse")
@pytest.mark.parametrize("reuse", [False, True])
def test_a_sweep_has_a_row_and_a_curve_for_each_element(ground, client, reuse):
    text = from_guide("sweeps.md", "sweep.py").replace("max_failed=1", f"reuse={reuse}")
    run = run_of(ground, client, "sweep.py", text.replace(", step=step", ""))
    head, *rows = map(
        str.split, ground.cli("run", "metrics", run, "--sort", "val_loss").stdout.splitlines()
    )
    best = client.result(run, "choose")
    assert head == ["TASK", "STATE", "lr", "momentum", "val_loss"]
    assert (len(rows), rows[0][2:4]) == (4, [str(best["lr"]), str(best["momentum"])])
    points = list(
        csv.DictReader(ground.cli("run", "metrics", run, "-o", "csv").stdout.splitlines())
    )
    assert [int(point["step"]) for point in points] == list(range(100)) * 4


FAILING = """
workflow: failing
tasks:
  fit:
    map: [1, 2]
    retry: {max: 1, delay: 1ms}
    env: {KEY: "{{ secrets.key }}"}
    files: [report.html, "*.txt"]
    shell: |
      exec >> $GRAMPUS_METRICS
      echo '{"step": '$GRAMPUS_ATTEMPT', "loss": NaN, "params": {"key": "'$KEY'"}}'
      echo "<h1>{{ item }}.$GRAMPUS_ATTEMPT</h1>" > report.html; echo "$KEY" > key.txt; exit 1
  read: {shell: "cd {{ tasks.fit.files }}; cat 0/* 1/*", after: {ended: fit}}
on_failure: continue
"""


def test_failed_attempts_keep_their_files_and_no_secret(ground, client):
    client.secrets.put("key", "correct horse battery")
    run = run_of(ground, client, "failing.yaml", FAILING, "FAILED")
    assert printed(client, run, "read") == "<h1>1.2</h1>\n<h1>2.2</h1>\n"
    assert client.read_file(run, "fit.1", "report.html", attempt=1) == b"<h1>2.1</h1>\n"
    assert client.files(run, "fit.1").left_out[0].startswith("key.txt: it contains the value")
    with pytest.raises(NotFound):
        client.read_file(run, "fit.1", "key.txt")
    assert [point.attempt for point in client.curves(run, "fit.0")["loss"]] == [1, 2]
    assert math.isnan(client.metrics(run, "fit")[0].metrics["loss"].last)
    table = ground.cli("run", "metrics", run, "-o", "json").stdout
    assert json.loads(table)[1]["metrics"]["loss"]["least"] == "NaN"
    assert "horse" not in table + "".join(p.text for p in client.logs(run, stream="metrics"))


def test_a_sweep_says_what_its_table_and_its_files_lack(ground, client):
    many = json.dumps({f"m{number}": 1 for number in range(51)})
    text = f"""
workflow: gaps
on_failure: continue
tasks:
  other: {{map: [1], shell: "false"}}
  fit:
    map: [0, 1]
    shell: |
      test {{{{ item }}}} = 1 && echo '{many}' >> $GRAMPUS_METRICS
"""
    run = run_of(ground, client, "gaps.yaml", text, "FAILED")
    rows = [(row.task, row.state) for row in client.metrics(run)]
    assert rows == [("fit.0", "FAILED"), ("fit.1", "SUCCEEDED")]
    assert "-o csv has all" in ground.cli("run", "metrics", run, "--metric", "m50").stderr
    assert f"run files {run} fit.0" in ground.cli("run", "files", run, "fit").stderr
    assert "has kept no files" in ground.cli("run", "files", run, "fit.0").stderr


def test_a_report_opens_in_a_sandbox_at_its_signed_address_only(ground, client):
    run = run_of(ground, client, "plots.yaml", from_guide("../workflows/data.md", "plots.yaml"))
    base, path = client._transport.urls[0], f"/api/v1/runs/{run}/tasks/plot/files"
    url = json.loads(client._transport.request("GET", path).content)["items"][1]["url"]
    with httpx.Client(base_url=base, trust_env=False) as browser:
        page = browser.get(url)
        assert page.text == "<h1>Loss</h1>\n"
        assert page.headers["content-security-policy"].startswith("sandbox allow-scripts;")
        assert browser.get(url.replace("report.html", "plots/loss.txt")).text == "0.3\n"
        later = re.sub(r"\.(\d+)\.", r".9\1.", url)
        assert [browser.get(each).status_code for each in (later, path)] == [404, 401]


def test_files_are_for_tasks_that_keep_some_and_tasks_that_have_a_process(ground):
    text = """
workflow: wrong
tasks:
  a: {shell: "true"}
  b: {shell: "ls {{ tasks.a.files }}", files: [x]}
  c: {shell: "true", when: "{{ tasks.b.files }}"}
"""
    with pytest.raises(InvalidInput, match=r"(?s)`a` keeps no files.*files of `b` are on a worker"):
        load(ground.write("wrong.yaml", text))


def test_live_values_and_files_survive_a_restart_of_the_node(tmp_path):
    ground = Ground(tmp_path)
    file = ground.write(
        "slow.yaml",
        f"""
workflow: slow
tasks:
  fit:
    files: [out.txt]
    shell: |
      echo '{{"loss": 2}}' >> $GRAMPUS_METRICS
      until test -e {tmp_path}/go; do sleep 0.05; done
      echo '{{"loss": 1}}' >> $GRAMPUS_METRICS; echo done > out.txt
""",
    )
    first = ground.start()
    try:
        first.ready()
        with ground.client() as client:
            run = client.start(file).id
            assert until(lambda: client.metrics(run))[0].metrics["loss"].last == 2
    finally:
        first.kill()
        (tmp_path / "go").touch()
    with ground.up(), ground.client() as client:
        assert client.wait(run).state == "SUCCEEDED"
        [attempt] = client.task(run, "fit").attempts
        assert (attempt.metrics["loss"].least, attempt.metrics["loss"].greatest) == (1, 2)
        assert client.read_file(run, "fit", "out.txt") == b"done\n"


MLFLOW = """
from grampus import task, workflow

@task(mlflow=True, env={"MLFLOW_DISABLE_TELEMETRY": "true"})
def fit():
    import mlflow
    from sklearn.datasets import load_iris
    from sklearn.linear_model import LogisticRegression

    mlflow.set_experiment("iris")
    with mlflow.start_run() as parent:
        mlflow.log_param("seed", 7)
        mlflow.log_metrics({"loss": 0.5, "bad": float("nan")}, step=3)
        mlflow.log_text("hello", "notes/a.txt")
        for number in range(2):
            with mlflow.start_run(run_name="fold", nested=True):
                mlflow.log_metric("auc", number)
        mlflow.sklearn.autolog(log_models=False, log_datasets=True)
        model = LogisticRegression(max_iter=300).fit(*load_iris(return_X_y=True))
        options = {"pip_requirements": [], "serialization_format": "cloudpickle"}
        mlflow.sklearn.log_model(model, name="model", **options)
    return mlflow.get_run(parent.info.run_id).data.params["seed"]

@workflow
def iris():
    fit()
"""


@pytest.mark.serving
def test_mlflow_and_its_autologging_work_unchanged(ground, client):
    run = run_of(ground, client, "iris.py", MLFLOW)
    [row] = client.metrics(run)
    assert client.result(run, "fit") == row.params["seed"] == "7"
    assert row.params["max_iter"] == "300"
    assert (row.metrics["loss"].last, row.metrics["loss"].step) == (0.5, 3)
    assert (row.metrics["fold/auc"].last, row.metrics["fold-2/auc"].last) == (0, 1)
    assert math.isnan(row.metrics["bad"].last)
    assert row.metrics["training_accuracy_score"].last > 0.9
    assert client.read_file(run, "fit", "artifacts/notes/a.txt") == b"hello"
    assert b"sklearn" in client.read_file(run, "fit", "artifacts/model/MLmodel")
    assert len(client.curves(run, "fit")["training_accuracy_score"]) == 1
