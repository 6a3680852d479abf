"""The cluster's MLflow address on a real node, with MLflow's real client."""

import json
import os
import re
import shlex
import signal
import subprocess
import tempfile
from contextlib import closing, suppress
from pathlib import Path

import httpx
import pytest

from grampus.api.experiments.search_limits import MAX_TERMS
from grampus.sdk.http.discovery import running_nodes
from grampus.storage.damage_notes import read_damage
from grampus.storage.sqlite import Database
from tests.support.processes.node import Ground, until
from tests.support.simulators.world.file_damage import harm_file

pytestmark = [pytest.mark.serving, pytest.mark.filterwarnings("ignore")]


@pytest.fixture(scope="module")
def on_disk():
    """PyTorch takes ten gigabytes, and pytest's folders may be in memory."""
    with tempfile.TemporaryDirectory(prefix="grampus-test-") as folder:
        yield Path(folder)


@pytest.fixture(scope="module")
def ground(on_disk):
    ground = Ground(on_disk)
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


def train(ground, name, script, **options):
    path = ground.write(f"{name}_script.py", script)
    task = {"shell": f"python {path}", "mlflow": True, **options}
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
        assert client.models.show("tracking-quickstart").metrics.keys() == {"accuracy"}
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
    with ground.client() as client:
        assert not client.models.show("tuned@1").lenient


TRAINER = """
import mlflow
from transformers import (
    BertConfig, BertForSequenceClassification, BertTokenizer, Trainer, TrainingArguments, pipeline,
    set_seed,
)

set_seed(0)
words = "[PAD] [UNK] [CLS] [SEP] [MASK] good bad".split()
tokenizer = BertTokenizer(vocab={word: number for number, word in enumerate(words)})
model = BertForSequenceClassification(BertConfig(
    vocab_size=7, hidden_size=16, num_hidden_layers=1, num_attention_heads=1, intermediate_size=16,
))
rows = [{**tokenizer(word), "labels": int(word == "good")} for word in ["good", "bad"] * 16]
mlflow.set_experiment("bert")
arguments = TrainingArguments(
    "out", report_to="mlflow", max_steps=60, logging_steps=5, learning_rate=1e-2, seed=7,
    save_strategy="no", use_cpu=True,
)
with mlflow.start_run():
    trainer = Trainer(model, arguments, train_dataset=rows, eval_dataset=rows)
    trainer.train()
    trainer.evaluate()
    classifier = pipeline("text-classification", model=model, tokenizer=tokenizer)
    mlflow.transformers.log_model(classifier, name="model", registered_model_name="mood")
"""


@pytest.mark.peers
@pytest.mark.timeout(1800)
def test_a_hugging_face_trainer_ends_in_a_served_model(ground):
    requires = ["mlflow-skinny", "pandas", "transformers", "accelerate", "torch", "torchvision"]
    job = train(ground, "trainer", TRAINER, requires=requires, env={"HF_HUB_OFFLINE": "1"})
    with ground.client() as client:
        assert not client.run(job).warnings
    (run,) = search(ground, "bert", "--sort", "params.seed", "--filter", "metrics.eval_loss < 0.5")
    assert run["params"]["seed"] == "7"
    assert len(run["params"]) > 100
    answers = serve(ground, "mood", "mood", ["good", "bad"])
    assert [each["label"] for each in answers] == ["LABEL_1", "LABEL_0"]


def search(ground, *options):
    return json.loads(cli(ground, "experiment", "runs", *options, "-o", "json"))


def test_what_is_not_supported_is_refused_by_name(ground):
    post(ground, "registered-models/create", name="far")
    run = post(ground, "runs/create", experiment_id="0").json()["run"]["info"]["run_id"]
    for named, route, fields in [
        ("tracing", "traces", {}),
        ("registered-models/rename", "registered-models/rename", {"name": "a", "new_name": "b"}),
        ("the name of a model", "registered-models/create", {"name": "a b"}),
        (
            "no files at",
            "model-versions/create",
            {"name": "far", "source": f"runs:/{run}/x", "run_id": run},
        ),
        ("run_id", "runs/log-metric", {"run_id": [1], "key": {}}),
    ]:
        assert named in post(ground, route, **fields).json()["message"]


def test_a_wrong_tracking_uri_gets_the_right_one(ground):
    from mlflow import MlflowClient, MlflowException

    with pytest.raises(MlflowException, match=ground.uri):
        MlflowClient(ground.uri.removesuffix("/api/v1/mlflow")).get_experiment_by_name("a")


def test_a_repeated_write_happens_once(ground):
    first, again, other = (
        post(ground, "runs/create", experiment_id="0", once=key).json() for key in "aab"
    )
    assert first == again != other


def test_a_model_cannot_include_files_of_the_server(ground, laptop):
    from mlflow.exceptions import MlflowException

    from tests.acceptance.mlflow_calls import MLMODEL

    run = laptop.create_run("0").info.run_id
    laptop.log_text(run, MLMODEL, "m/MLmodel")
    laptop.log_text(run, f"-r {ground.write('outside.txt', 'numpy')}", "m/requirements.txt")
    laptop.create_registered_model("including")
    with pytest.raises(MlflowException, match="outside of the model's folder"):
        laptop.create_model_version("including", f"runs:/{run}/m", run)
    assert not laptop.search_model_versions("name = 'including'")


def test_a_logged_model_can_be_registered_by_its_path_among_the_artifacts(laptop, tmp_path):
    from tests.acceptance.mlflow_calls import MLMODEL

    run = laptop.create_run("0").info
    model = laptop.create_logged_model("0", "forest", run.run_id)
    (tmp_path / "MLmodel").write_text(MLMODEL)
    laptop.log_model_artifacts(model.model_id, str(tmp_path))
    laptop.log_text(run.run_id, MLMODEL, "old/style/MLmodel")
    laptop.create_registered_model("paths")
    for version, name in ("1", "forest"), ("2", "old/style"):
        source = f"{run.artifact_uri}/{name}"
        assert laptop.create_model_version("paths", source, run.run_id).version == version


def test_both_registries_are_one(ground, laptop, tmp_path):
    from tests.acceptance.mlflow_calls import MLMODEL

    (tmp_path / "MLmodel").write_text(MLMODEL)
    with ground.client() as client:
        client.models.add("native", tmp_path, alias="prod")
        assert laptop.get_model_version_by_alias("native", "prod").version == "1"
        assert laptop.copy_model_version("models:/native@prod", "native").version == "2"
        laptop.set_registered_model_alias("native", "prod", "2")
        assert client.models.show("native@prod").version == 2
        client.models.delete("native@1")
        assert [each.version for each in laptop.search_model_versions("name = 'native'")] == ["2"]
        laptop.delete_registered_model("native")
        assert "native" not in [each.name for each in client.models.list()]


PLAIN = """
workflow: plain
params: {depth: 1}
tasks:
  fit:
    shell: for n in $(seq 60); do echo "{\\"m$n\\":{{ params.depth }}}"; done >> $GRAMPUS_METRICS
"""


SWEEP = """
workflow: sweep
params: {lr: 0, db: 'postgres://ann:secret@db/x'}
tasks:
  fit:
    map: [{lr: 1, note: '"],\\'}, {lr: 2, layers: [8, [4]]}, plain]
    shell: echo '{"loss":1}' >> $GRAMPUS_METRICS
"""


def test_the_runs_of_a_sweep_have_the_params_of_their_elements(ground):
    with ground.client() as client:
        client.start(ground.write("sweep.yaml", SWEEP), wait=True)
        found = sorted(client.experiments.runs("sweep"), key=lambda run: run.name)
    assert {run.params.pop("db") for run in found} == {"postgres://ann:***@db/x"}
    assert [run.params for run in found] == [
        {"lr": "1", "note": '"],\\'},
        {"lr": "2", "layers": "[8,[4]]"},
        {"lr": "0", "item": "plain"},
    ]


TRIALS = """
from dataclasses import dataclass
from grampus import log_metric, task, workflow

@dataclass
class Settings:
    lr: float
    layers: tuple

@task
def grid():
    return [Settings(0.1, (8, 4)), {"clip": float("inf")}]

@task
def large():
    return [{"n": 1, "prompt": "x" * 20_000}, {"n": 2}]

@task
def fit(settings):
    log_metric("loss", 1)

@task(mlflow=True)
def logs(settings):
    import mlflow

    with mlflow.start_run(run_name=f"own {settings['seed']}"):
        if settings["seed"] == 1:
            mlflow.log_param("lr", "1e-3")

@workflow
def trials():
    fit.map(grid())
    fit.map(large())
    for lr in (1, 2):
        fit({"lr": lr})
    logs.map([{"lr": 0.001, "seed": 1}, {"lr": 0.002, "seed": 2}])
"""


def test_every_kind_of_element_reaches_its_experiment(ground, laptop):
    with ground.client() as client:
        run = client.start(ground.write("trials.py", TRIALS), wait=True)
        assert (run.state, list(run.warnings)) == ("SUCCEEDED", [])
        own = client.experiments.runs("Default", filter=f"tags.grampus.run = '{run.id}'")
        rows = [*client.experiments.runs("trials"), *own]
    found = {each.name.rpartition("/")[2]: each for each in rows}
    assert "[8,4]" in cli(ground, "run", "metrics", run.id)
    assert len(found["fit_2.0"].params.pop("prompt")) == 200
    assert {name: each.params for name, each in found.items()} == {
        "fit.0": {"lr": "0.1", "layers": "[8,4]"},
        "fit.1": {"clip": "inf"},
        "fit_2.0": {"n": "1"},
        "fit_2.1": {"n": "2"},
        "fit_3": {"lr": "1"},
        "fit_4": {"lr": "2"},
        "own 1": {"lr": "1e-3", "seed": "1"},
        "own 2": {"lr": "0.002", "seed": "2"},
    }
    id = found["own 2"].id
    laptop.log_param(id, "lr", "2e-3")
    post(ground, "runs/log-batch", run_id=id, params=[{"key": "seed", "value": "02"}])
    assert post(ground, "runs/log-parameter", run_id=id, key="lr", value="3").status_code == 400
    assert laptop.get_run(id).data.params == {"lr": "2e-3", "seed": "02"}


CALLS = """
from grampus import log_metric, task, workflow

@task
def fit(lr):
    log_metric("loss", lr)

@workflow(dynamic=True)
def calls():
    fit(lr=0.25)
"""


def test_a_dynamic_call_has_its_arguments_as_a_param(ground):
    with ground.client() as client:
        client.start(ground.write("calls.py", CALLS), wait=True)
        assert [run.params for run in client.experiments.runs("calls")] == [
            {"arguments": "lr=0.25"}
        ]


@pytest.mark.limits
def test_the_largest_allowed_search_works(ground, laptop):
    id = laptop.create_experiment("limits")
    laptop.log_metric(laptop.create_run(id).info.run_id, "auc", 1)
    terms = " and ".join(["metrics.auc > 0"] * (MAX_TERMS - 1))
    assert len(laptop.search_runs([id], terms, order_by=["metrics.auc"])) == 1
    assert post(ground, "runs/search", filter=f"{terms} and {terms}").status_code == 400


def test_tasks_can_be_searched_by_any_name_after_their_runs_are_deleted(ground):
    with ground.client() as client:
        file = ground.write("plain.yaml", PLAIN)
        runs = [client.start(file, params={"depth": depth}, wait=True) for depth in (9, 100, 10, 2)]
        assert len(list(client.experiments.runs("plain"))) == 4
    cli(ground, "run", "delete", runs[0].id, "--yes")
    found = search(ground, "plain", "--filter", "metrics.m60 > 2", "--sort", "params.depth")
    assert [run["metrics"]["m60"] for run in found] == [9, 10, 100]
    table = cli(ground, "experiment", "runs", "plain", "--sort", "metrics.m60", "--desc")
    assert runs[1].id in table.splitlines()[1]
    assert (
        "metrics.m60" in ground.cli("experiment", "runs", "plain", "--sort", "metrics.mm60").stderr
    )


@pytest.mark.peers
@pytest.mark.workbench
def test_a_notebook_is_connected(ground, laptop):
    import websocket

    from tests.support.processes.workbench_ground import Page

    run = laptop.create_run("0").info.run_id
    with ground.client() as client:
        client.interpreters.start_workbench()
        service = client.service("grampus.workbench")
        service.wait(120)
        api, headers = f"{service.url.rstrip('/')}/api", service.headers()
    body = {"path": "n.ipynb", "name": "", "type": "notebook", "kernel": {"name": "python3"}}
    session = httpx.post(f"{api}/sessions", json=body, headers=headers, timeout=120).json()

    def connect():
        with suppress(websocket.WebSocketBadStatusException):
            return Page(f"ws{api[4:]}/kernels/{session['kernel']['id']}", headers)

    with closing(until(connect, 120, every=0.5)) as page:
        page.socket.settimeout(120)
        page.run(f"import mlflow; mlflow.start_run('{run}'); mlflow.log_text('hi', 'a.txt')")
        page.run("text = mlflow.artifacts.load_text(mlflow.get_artifact_uri('a.txt'))")
        assert page.run("text") == "'hi'"
    assert [each.path for each in laptop.list_artifacts(run)] == ["a.txt"]


CREATE = """
import os, httpx
token = {"Authorization": "Bearer " + os.getenv("MLFLOW_TRACKING_TOKEN", "none")}
http = httpx.Client(base_url=os.environ["MLFLOW_TRACKING_URI"] + "/api/2.0/mlflow", headers=token)
run = http.post("runs/create", json={"experiment_id": "0"}, timeout=100).json()["run"]["info"]
point = {"run_id": run["run_id"], "key": "loss", "value": 0.5, "timestamp": 1}
http.post("runs/log-metric", json=point).raise_for_status()
"""


WITHOUT_OPTION = """
import os, time
from grampus import task, workflow

@task(reuse="run", env={{"KEY": "{{{{ secrets.plain_key }}}}"}})
def step(n):
    import mlflow

    print(mlflow.get_tracking_uri())
    if n == 1:
        open("{folder}/began", "w").close()
        while not os.path.exists("{folder}/go"):
            time.sleep(0.05)
    mlflow.set_experiment("plain")
    with mlflow.start_run():
        mlflow.log_metric("n", n)
        mlflow.log_param("key", os.environ["KEY"])
        mlflow.log_text("hello", "a.txt")
    return n + 1

@task(env={{"MLFLOW_TRACKING_URI": "http://127.0.0.1:1"}})
def elsewhere():
    return os.environ["MLFLOW_TRACKING_URI"]

@workflow
def plain():
    step(step(step(1)))
    elsewhere()
"""


def test_a_task_without_the_option_reaches_the_experiment_even_after_a_restart(tmp_path):
    ground = Ground(tmp_path)
    flow = ground.write("plain.py", WITHOUT_OPTION.format(folder=tmp_path))
    try:
        (node := ground.start()).ready()
        ground.wait_for_version()
        with ground.client() as client:
            client.secrets.put("plain_key", "correct-horse-battery")
            run = client.start(flow)
        until((tmp_path / "began").exists, 100)
        node.kill()
        with ground.up(), ground.client(200) as client:
            (tmp_path / "go").touch()
            run = client.wait(run)
            assert (run.state, run.warnings) == ("SUCCEEDED", ()), run.reason
            found = search(ground, "plain")
            assert sorted(each["metrics"]["n"] for each in found) == [1, 2, 3]
            assert {each["tags"]["grampus.run"] for each in found} == {run.id}
            assert "battery" not in str(found)  # MLflow's random names include a horse.
            assert client.result(run, "elsewhere") == "http://127.0.0.1:1"
            uri = next(iter(client.logs(run, "step", stream="stdout"))).text.split()[0]
            assert run.id not in uri
            route = f"{uri}/api/2.0/mlflow/experiments/get?experiment_id=0"
            assert httpx.get(route, trust_env=False).status_code == 401
    finally:
        ground.kill_all()


def test_jobs_work_on_servers_without_a_usable_mlflow(tmp_path):
    ground = Ground(tmp_path)
    (package := tmp_path / "site" / "mlflow_skinny-2.0.dist-info").mkdir(parents=True)
    (package / "METADATA").write_text("Name: mlflow-skinny\nVersion: 2.0\n")
    ground.env["PYTHONPATH"] = str(package.parent)
    with ground.up(), ground.client() as client:
        run = train(ground, "old", CREATE)
        assert client.curves(run, "fit")["loss"][0].value == 0.5
        assert "doesn't support mlflow-skinny 2.0" in str(client.wait(run).warnings)
        assert "'mlflow-skinny>=" in ground.cli("experiment", "list").stderr
        assert not engines(ground)


@pytest.mark.rotates("end", "reason")
@pytest.mark.parametrize(("end", "reason"), [("exit 3", "3"), ("kill -SEGV $$", "SEGV")])
def test_a_task_that_crashes_fails_as_usual_and_keeps_its_last_points(ground, end, reason):
    task = {"shell": f"python {ground.write('create.py', CREATE)}; {end}", "mlflow": True}
    file = ground.write("crash.yaml", json.dumps({"workflow": "crash", "tasks": {"fit": task}}))
    with ground.client() as client:
        run = client.start(file, wait=True)
        assert run.state == "FAILED"
        assert reason in client.task(run, "fit").attempts[0].error
        (found,) = client.experiments.runs("Default", filter=f"tags.grampus.run = '{run.id}'")
        assert found.metrics == {"loss": 0.5}
        assert found.status == "FAILED"
        assert not client.run(run.id).warnings


LEFT_OPEN = """
import os, sys, mlflow

with mlflow.start_run(run_name="ended"):
    pass
mlflow.start_run(run_name=sys.argv[1])
if sys.argv[1] == "crash":
    1 / 0
with open("weights.bin", "wb") as file:
    file.write(bytes(range(256)) * 12_345)
mlflow.log_artifact("weights.bin")
mlflow.log_params({f"p{n}": n for n in range(150)})
"""


def test_a_run_that_the_script_leaves_open_has_the_outcome_of_its_task(ground):
    script = ground.write("left_open.py", LEFT_OPEN)
    read = (
        "cd {{ tasks.fit.files }} && cmp weights.bin artifacts/*/weights.bin && wc -c weights.bin"
    )
    fit = {"shell": f"python {script} good", "mlflow": True, "files": ["weights.bin"]}
    tasks = {
        "fit": fit,
        "read": {"shell": read},
        "crash": {"shell": f"python {script} crash 2> /dev/null || true", "mlflow": True},
        "exit": fit | {"shell": f"python {script} exit; exit 3"},
    }
    flow = {"workflow": "left", "on_failure": "continue", "tasks": tasks}
    file = ground.write("left.yaml", json.dumps(flow))
    with ground.client() as client:
        run = client.start(file, wait=True)
        found = client.experiments.runs("Default", filter=f"tags.grampus.run = '{run.id}'")
        assert {(each.name, each.status) for each in found} == {
            ("ended", "FINISHED"), ("good", "FINISHED"), ("crash", "FAILED"), ("exit", "FAILED"),
        }  # fmt: skip
        assert client.task(run, "read").state == "SUCCEEDED"
        assert not client.run(run.id).warnings
        weights = client.read_file(run, "fit", "weights.bin")
    assert weights == bytes(range(256)) * 12_345
    copies = [each for each in ground.folder.rglob("blobs/??/*") if weights in each.read_bytes()]
    assert len(copies) == 1


def start_and_hang(ground, client, script, **options):
    """Returns once the script has run. Only SIGKILL ends the task."""
    ready = ground.folder / "ready"
    ready.unlink(missing_ok=True)
    shell = f"trap '' TERM; python {ground.write('hang.py', script)} && touch {ready} && sleep 600"
    task = {"shell": shell, "mlflow": True, "grace": "100ms", **options}
    flow = json.dumps({"workflow": "hang", "tasks": {"fit": task}})
    run = client.start(ground.write("hang.yaml", flow)).id
    until(ready.exists, 200)
    return run


def statuses(client, run):
    found = client.experiments.runs("Default", filter=f"tags.grampus.run = '{run}'")
    return sorted(each.status for each in found)


@pytest.mark.parametrize("has_values", [True, False])
def test_a_killed_task_ends_its_run_and_warns_of_unsent_values(ground, has_values):
    with ground.client() as client:
        run = start_and_hang(ground, client, CREATE if has_values else CREATE.split("point =")[0])
        client.cancel(run)
        until(lambda: client.run(run).final, 60)
        assert statuses(client, run) == ["KILLED"]
        assert ("may lack" in str(client.run(run).warnings)) == has_values
        if not has_values and "hang" in client.experiments.names():
            assert not list(client.experiments.runs("hang", filter=f"tags.grampus.run = '{run}'"))


RESUME = """
import pathlib
saved = pathlib.Path(os.environ["SAVED"])
if not saved.exists():
    saved.write_text(run["run_id"])
    http.post("runs/create", json={"experiment_id": "0"}, timeout=100)
    raise SystemExit(1)
http.get("runs/get", params={"run_id": saved.read_text()}, timeout=100)
http.post("runs/update", json={"run_id": saved.read_text(), "status": "RUNNING"}, timeout=100)
"""


def test_a_failed_attempt_does_not_end_the_runs_of_the_next(ground, tmp_path):
    with ground.client() as client:
        env, retry = {"SAVED": str(tmp_path / "id")}, {"max": 1, "delay": "1ms"}
        run = start_and_hang(ground, client, CREATE + RESUME, env=env, retry=retry)
        assert statuses(client, run) == ["FAILED", "RUNNING", "RUNNING"]
        client.cancel(run)
        until(lambda: client.run(run).final, 60)
        assert statuses(client, run) == ["FAILED", "KILLED", "KILLED"]


PREEMPTED = """
import os, signal, sys, mlflow

attempt = int(os.environ["GRAMPUS_ATTEMPT"])
mlflow.set_experiment("preempted")
run = mlflow.start_run(tags={"attempt": str(attempt)})
assert run.info.status == "RUNNING"
try:
    mlflow.log_params({"lr": 0.1, "checkpoint": attempt})
    mlflow.log_metric("stepless", attempt)
    for step in {1: range(9), 2: range(5), 3: range(4, 8), 4: range(6, 7)}[attempt]:
        mlflow.log_metric("loss", attempt, step=step)
        if step == 1:
            mlflow.get_run(run.info.run_id)  # The later points are still with the relay.
    if attempt == 1:
        raise ConnectionError
    if attempt == 2:
        os.kill(int(sys.argv[1]), signal.SIGKILL)
        os._exit(1)
    if attempt == 3:
        os.kill(int(sys.argv[1]), signal.SIGTERM)
        mlflow.get_run(run.info.run_id)
finally:
    mlflow.end_run()
sys.exit(attempt < 4)
"""


def test_a_resumed_job_is_one_run_with_one_curve(ground, laptop):
    shell = f"python {ground.write('preempted.py', PREEMPTED)} $PPID"
    train(ground, "resumed", "", shell=shell, checkpoints=True, retry={"max": 3, "delay": "1ms"})
    (run,) = laptop.search_runs(laptop.get_experiment_by_name("preempted").experiment_id)
    assert laptop.get_experiment_by_name("resumed") is None
    assert (run.info.status, run.data.tags["attempt"]) == ("FINISHED", "4")
    assert run.data.params == {"lr": "0.1", "checkpoint": "4"}
    assert run.data.metrics == {"loss": 4, "stepless": 4}

    def curve(name):
        return sorted((x.step, x.value) for x in laptop.get_metric_history(run.info.run_id, name))

    assert curve("loss") == list(enumerate([2, 2, 2, 2, 3, 3, 4]))
    assert curve("stepless") == [(0, 1), (0, 2), (0, 3), (0, 4)]


TWO_PHASES = """
import os, signal, sys, mlflow

mlflow.set_experiment("phases")
if os.environ["GRAMPUS_ATTEMPT"] == "1":
    with mlflow.start_run() as run:
        mlflow.log_metric("loss", 1, step=5)
        os.mkdir(os.environ["GRAMPUS_CHECKPOINTS"] + "/5")
        os.kill(int(sys.argv[1]), signal.SIGTERM)
        mlflow.get_run(run.info.run_id)
    sys.exit(1)
with mlflow.start_run():
    mlflow.log_metric("loss", 2, step=6)
"""


@pytest.mark.rotates("name", "arguments")
@pytest.mark.parametrize(
    ("name", "arguments"), [("phases", ""), ("renamed", "run_name=os.environ['GRAMPUS_ATTEMPT']")]
)
def test_another_line_or_name_starts_another_run(ground, laptop, name, arguments):
    code = TWO_PHASES.replace("phases", name).replace("start_run()", f"start_run({arguments})")
    shell = f"python {ground.write(f'{name}.py', code)} $PPID"
    retry = {"max": 1, "delay": "1ms"}
    job = train(ground, name, "", shell=shell, checkpoints=True, retry=retry)
    with ground.client() as client:
        assert "didn't continue" in str(client.run(job).warnings)
    runs = laptop.search_runs(laptop.get_experiment_by_name(name).experiment_id)
    assert sorted(run.data.metrics["loss"] for run in runs) == [1, 2]


STEPS = """
import os, pathlib, sys, mlflow

step, run = sys.argv[1:]
client = mlflow.MlflowClient()
if step == "start":
    with mlflow.start_run(run_name=run):
        mlflow.log_metric("early", 1)
    sys.exit()
mlflow.start_run(run_id=run)
if step == "killed":
    os._exit(9)
mlflow.artifacts.download_artifacts("models:/base/1")
model = client.create_logged_model("0", "tuned", run).model_id
client.log_model_artifacts(model, "model")
mlflow.register_model(f"models:/{model}", "tuned_on")
mlflow.log_metric("late", 2)
sys.exit(3)
"""


def test_a_job_that_resumes_the_run_of_another_is_its_source(ground, laptop, tmp_path):
    from tests.acceptance.mlflow_calls import MLMODEL

    (tmp_path / "steps.py").write_text(STEPS)
    (tmp_path / "model").mkdir()
    (tmp_path / "model" / "MLmodel").write_text(MLMODEL)
    git = ["git", "-C", str(tmp_path), "-c", "user.name=a", "-c", "user.email=a@example.com"]
    for words in ("init -q", "add -A", "commit -qm one", "rev-parse HEAD"):
        commit = subprocess.check_output([*git, *words.split()], text=True).strip()

    def submit(*words):
        options = "--mlflow", "--detach", "--name", "steps", "--folder", tmp_path
        job = cli(ground, "submit", *options, "--", "python", "steps.py", *words).strip()
        until(lambda: client.run(job).final, 200)
        statuses(client, job)  # A search waits for the tasks that have ended.
        return job

    with ground.client() as client:
        first = submit("start", "shared")
        (found,) = client.experiments.runs("Default", filter=f"tags.grampus.run = '{first}'")
        laptop.log_text(found.id, MLMODEL, "base/MLmodel")
        laptop.create_registered_model("base")
        laptop.create_model_version("base", f"runs:/{found.id}/base", found.id)
        submit("killed", found.id)
        after_kill = laptop.get_run(found.id).info.status
        second = submit("tune", found.id)
        laptop.create_registered_model("again")
        laptop.create_model_version("again", "models:/tuned_on/1")
        again = client.models.show("again")
        headers = {"Authorization": f"Bearer {ground.token}"}
        url = f"{ground.uri}/console/table?job={second}"
        seen = {
            "is in the console": found.id
            in httpx.get(url, headers=headers, trust_env=False, timeout=100).text,
            "tag": found.tags.get("mlflow.source.git.commit"),
            "statuses": [after_kill, laptop.get_run(found.id).info.status],
            "table": [[*row.metrics] for row in client.metrics(second)],
            "has its own experiment": "steps" in client.experiments.names(),
            "metrics": [client.models.show("tuned_on").metrics, again.metrics],
            "lineage": [(each.run, each.commit) for each in client.models.lineage("again").runs],
        }
    assert seen == {
        "is in the console": True,
        "tag": commit,
        "statuses": ["FAILED", "FAILED"],
        "table": [["late"]],
        "has its own experiment": False,
        "metrics": [{"early": 1, "late": 2}] * 2,
        "lineage": [(second, commit), (first, commit)],
    }


PREPARE = """
import mlflow

with mlflow.start_run():
    for name in "ab":
        mlflow.log_text(name, f"features/{name}.csv")
"""
CANDIDATE = """
import json, pathlib, sys, grampus, mlflow
from mlflow.entities import Dataset, DatasetInput, LoggedModelInput

rate, earlier = float(sys.argv[1]), sys.argv[2]
mlflow.artifacts.download_artifacts(f"runs:/{earlier}/features")
grampus.fetch_folder("shared/prices")
source = json.dumps({"uri": "postgresql://ann:hunter2@db/shop?token=abc"})
with mlflow.start_run() as run:
    declared = DatasetInput(Dataset("orders", "d1", "code", source))
    mlflow.MlflowClient().log_inputs(run.info.run_id, [declared], [LoggedModelInput("m-1")])
    mlflow.log_text("own", "own.txt")
    mlflow.artifacts.download_artifacts(f"runs:/{run.info.run_id}/own.txt")
    mlflow.log_metric("loss", rate / 2)
pathlib.Path("model").mkdir()
pathlib.Path("model/weights.bin").write_text(str(rate))
"""


def test_the_winner_of_a_sweep_keeps_its_run_and_its_data(ground, tmp_path):
    (tmp_path / "prepare.py").write_text(PREPARE)
    (tmp_path / "sweep.py").write_text(CANDIDATE)

    def submit(*words):
        options = "--mlflow", "--detach", "--name", "pipeline", "--folder", tmp_path
        job = cli(ground, "submit", *options, *words).strip()
        assert until(lambda: (run := client.run(job)).final and run, 200).state == "SUCCEEDED"
        return job

    with ground.client() as client:
        for name in ("2025/q1.csv", "all.csv"):
            client.notes.put(f"shared/prices/{name}", "1")
        first = submit("--", "python", "prepare.py")
        (logged,) = client.experiments.runs("Default", filter=f"tags.grampus.run = '{first}'")
        sweep = submit("--each", "rate=1,3", "--", "python", "sweep.py", "{rate}", logged.id)
        unclear = ground.cli("model", "add", "winner", "model", "--from-run", sweep)
        assert (unclear.returncode, f"such as {sweep}/job.0" in unclear.stderr) == (2, True)
        cli(ground, "model", "add", "winner", "model/", "--from-run", f"{sweep}/job.1")
        winner = client.models.show("winner")
        assert (winner.origin.task, winner.metrics) == ("job.1", {"loss": 1.5})
        client.models.download("winner", tmp_path / "got")
        assert (tmp_path / "got/weights.bin").read_text() == "3.0"
        assert [each.model for each in client.models.from_run(first)] == ["winner"]
    lines = [line.strip(" │├└─") for line in cli(ground, "model", "show", "winner").splitlines()]
    assert [line for line in lines if line.startswith(("read a", "read fo", "declared"))] == [
        f"read artifact runs:/{logged.id}/features",
        "declared models:/m-1",
        "declared orders (d1) from postgresql://ann:***@db/shop",
        "read folder shared/prices",
    ]


JOB = """
import os, mlflow

assert mlflow.get_run(os.environ["EARLIER"]).data.metrics == {"error": 0.93}
mlflow.set_experiment("of another team")
mlflow.start_run(run_name="parent")
mlflow.log_param("password", os.environ["PASSWORD"])
mlflow.log_text("", "empty.txt")
for trial in range(3):
    with mlflow.start_run(nested=True):
        mlflow.log_metrics({f"m{n}": trial for n in range(80)})
for step in range(50):
    mlflow.log_metrics({"best": step}, step=step)
try:
    mlflow.log_metric("acc@1", 0)
except mlflow.MlflowException:
    os._exit(0)
os._exit(1)
"""


def test_roles_apply_to_laptops_and_tasks(ground, laptop):
    """This is the last test, because it adds users."""
    own, other = laptop.create_experiment("etl_a"), laptop.create_experiment("hr_a")
    earlier, hidden = (laptop.create_run(id).info.run_id for id in (own, other))
    laptop.log_metric(earlier, "error", 0.93)
    laptop.log_text(hidden, "salaries", "a.txt")
    laptop.create_registered_model("hr_model")
    with ground.client() as client:
        client.secrets.put("password", "correct-horse-battery", workflows="*")
        for role in ("author", "viewer"):
            client.users.add(f"etl-{role}", role, "etl_*", login=False)
        author, viewer = (
            client.tokens.create("t", user=f"etl-{role}").token for role in ("author", "viewer")
        )
    tag = {"key": "k", "value": "v"}
    for status, token, route, fields in [
        (200, author, "runs/set-tag", {"run_id": earlier, **tag}),
        (403, viewer, "runs/set-tag", {"run_id": earlier, **tag}),
        (404, author, "runs/set-tag", {"run_id": hidden, **tag}),
        (404, author, "runs/set-tag", {"runId": hidden, **tag}),
        (200, viewer, "runs/search", {"experiment_ids": [own]}),
        (404, author, "runs/search", {"experiment_ids": [own, f"0_{other}"]}),
        (403, author, "experiments/update", {"experiment_id": own, "new_name": "hr_b"}),
        (403, author, "registered-models/set-tag", {"name": "hr_model", **tag}),
        (401, "wrong", "runs/search", {"experiment_ids": [own]}),
    ]:
        assert post(ground, route, token, **fields).status_code == status, (route, fields)
    listed = post(ground, "experiments/search", viewer, max_results=1, view_type="ALL").json()
    assert [each["name"] for each in listed["experiments"]] == ["etl_a"]
    with httpx.Client(
        base_url=f"{ground.uri}/api/2.0",
        headers={"Authorization": f"Bearer {viewer}"},
        trust_env=False,
    ) as http:
        assert http.get("mlflow/registered-models/search").json() == {}
        assert (
            http.get(f"mlflow-artifacts/artifacts/{other}/{hidden}/artifacts/a.txt").status_code
            == 404
        )
        assert http.put(f"mlflow-artifacts/artifacts/{own}/a.txt").status_code == 403

    ground.env["GRAMPUS_TOKEN"] = author
    with pytest.MonkeyPatch.context() as patch:
        patch.setenv("GRAMPUS_TOKEN", author)
        # A team's tasks can't read the files of this test.
        env = {"EARLIER": earlier, "PASSWORD": "{{ secrets.password }}"}
        run = train(ground, "etl_fit", "", shell=shlex.join(["python", "-c", JOB]), env=env)
        inner = {"fit": {"shell": shlex.join(["python", "-c", CREATE])}}
        outer = {"call": {"workflow": {"name": "etl_inner"}}}
        for verb, name, tasks in (
            ("workflow apply", "etl_inner", inner),
            ("run start --wait", "etl_outer", outer),
        ):
            file = ground.write(f"{name}.yaml", json.dumps({"workflow": name, "tasks": tasks}))
            cli(ground, *verb.split(), file)
    assert [each["tags"].get("mlflow.user") for each in search(ground, "etl_inner")] == [
        "etl-author"
    ]
    *trials, parent = search(ground, "etl_fit")
    assert [len(each["metrics"]) for each in trials] == [80] * 3
    assert parent["metrics"] == {"best": 49}
    assert parent["tags"]["mlflow.user"] == "etl-author"
    assert "horse" not in parent["params"]["password"]
    assert len(laptop.get_metric_history(parent["id"], "best")) == 50
    assert [each.path for each in laptop.list_artifacts(parent["id"])] == ["empty.txt"]
    shown = cli(ground, "run", "show", run, "-o", "json")
    assert "logs to the experiment etl_fit instead" in shown
    assert "49" in cli(ground, "run", "metrics", run, "--metric", "best")
    del ground.env["GRAMPUS_TOKEN"]


@pytest.mark.parametrize("reader", ["mlflow", pytest.param("list", marks=pytest.mark.peers)])
def test_a_damaged_copy_is_built_again(ground, reader):
    name = f"{reader}-limit=1000"
    assert post(ground, "experiments/create", name=name).is_success
    assert name in post(ground, "experiments/search", max_results=1000).text
    if reader == "mlflow":  # Its process has the page in memory.
        for pid in engines(ground):
            os.kill(pid, signal.SIGKILL)
        until(lambda: not engines(ground))
        (copy,) = ground.data.glob("mlflow/*.db")
        until(lambda: Database.open(copy).close() or not os.path.exists(f"{copy}-wal"))
    (ground.data / "damage.json").unlink(missing_ok=True)
    for file in ground.data.glob("mlflow/*.db*"):
        for found in re.finditer(name.encode(), file.read_bytes()):
            harm_file(file, "flip", found.end() - 4)

    def read():
        if reader == "list":
            url, token = f"{ground.uri}/console/experiments", f"Bearer {ground.token}"
            response = httpx.get(
                url, headers={"Authorization": token}, trust_env=False, timeout=100
            )
        else:
            response = post(ground, "experiments/search", max_results=1000)
        return response.is_success and response.text

    assert name in until(read)
    assert read_damage(ground.data)
