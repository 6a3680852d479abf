"""A model answers as it did in the job that made it, however it is registered."""

from __future__ import annotations

import csv
import json
from contextlib import chdir
from pathlib import Path

import httpx
import pytest

from grampus import Client
from grampus.errors import InvalidInput
from grampus.sdk.http.discovery import running_nodes
from tests.support.processes.node import Ground, until

pytestmark = pytest.mark.serving

#: In pandas 3, text is no longer `object`, so this step does nothing there.
PREP = """
def lower(table):
    texts = [name for name in table if table[name].dtype == object]
    return table.assign(**{name: table[name].str.lower() for name in texts})
"""
TRAIN = """
import json, sys, joblib, pandas as pd, sklearn
from sklearn.compose import make_column_transformer
from sklearn.linear_model import LogisticRegression
from sklearn.pipeline import make_pipeline
from sklearn.preprocessing import FunctionTransformer, OneHotEncoder
import prep

rows = pd.read_csv("rows.csv")
columns = (OneHotEncoder(handle_unknown="ignore"), ["plan"])
model = make_pipeline(
    FunctionTransformer(prep.lower),
    make_column_transformer(columns, remainder="passthrough"),
    LogisticRegression(C=float(sys.argv[1])),
).fit(rows, (rows.plan == "Monthly") ^ (rows.months > 35))
joblib.dump(model, "model.joblib")
answers = {"labels": model.predict(rows).tolist(), "odds": model.predict_proba(rows)[:, 1].tolist()}
json.dump(answers | {"versions": [pd.__version__, sklearn.__version__]}, open("job.json", "w"))
if sys.argv[1] == "9":
    import mlflow.sklearn

    with mlflow.start_run():
        mlflow.sklearn.log_model(
            model, name="m", registered_model_name="by_mlflow", serialization_format="cloudpickle"
        )
"""
PLANS = ("Monthly", "Yearly", "Trial")
ROWS = [{"plan": PLANS[n % 3], "months": n} for n in range(40)]
#: It needs no library, so the job takes a moment.
QUICK = """
import pickle, prep
pickle.dump(prep.Step(), open("m.pkl", "wb"))
open("made.py", "w").write("RATE = 2")
open("rates.txt", "w").write("kept")
"""


@pytest.fixture(scope="module")
def ground(tmp_path_factory):
    ground = Ground(tmp_path_factory.mktemp("jobs"))
    with ground.up(slots=4):
        yield ground


def cli(ground, *words, cwd="."):
    with chdir(cwd):
        done = ground.cli(*map(str, words), timeout=600)
    assert done.returncode == 0, done.stdout + done.stderr
    return done.stdout


def submit(ground, folder, *words):
    run = cli(ground, "submit", "--detach", "--folder", folder, *words).strip()
    with ground.client() as client:
        ended = until(lambda: (found := client.run(run)).final and found, 600)
        assert ended.state == "SUCCEEDED", cli(ground, "run", "logs", run)
    return run


def register_as_the_console_does(ground, name, token=None, **from_run):
    (node,) = running_nodes(ground.folder / "state")
    return httpx.post(
        f"{node.url}/api/v1/models/{name}/versions", json={"from_run": from_run},
        headers={"Authorization": f"Bearer {token or node.token}"}, trust_env=False, timeout=600,
    )  # fmt: skip


def test_a_version_has_the_files_of_its_job_and_not_those_here(ground, tmp_path):
    code = "class Step:\n    def predict(self, rows):\n        import made\n"
    (tmp_path / "src").mkdir()
    (tmp_path / "src/train.py").write_text(QUICK)
    (tmp_path / "src/prep.py").write_text(code)
    run = submit(ground, tmp_path, "--", "python", "src/train.py")
    for name in ("prep.py", "src/prep.py", "made.py", "rates.txt"):
        (tmp_path / name).write_text("edited = True")
    options = "--from-run", run, "--include", "*.txt"
    cli(ground, "model", "add", "by_command", "m.pkl", *options, cwd=tmp_path)
    added = register_as_the_console_does(ground, "by_console", run=run, task="job", path="m.pkl")
    assert added.status_code == 200, added.text
    with ground.client() as client:
        for name in ("by_command", "by_console"):
            client.models.download(name, folder := tmp_path / name)
            found = [(folder / each).read_text() for each in ("prep.py", "made.py")]
            assert found == [code, "RATE = 2"]
    assert (tmp_path / "by_command/rates.txt").read_text() == "kept"

    (tmp_path / "src/prep.py").write_text(code + "        import pandas\n")
    run = submit(ground, tmp_path / "src", "--", "python", "train.py")
    refused = register_as_the_console_does(ground, "unknown", run=run, task="job", path="m.pkl")
    assert (refused.status_code // 100, "--env" in refused.text) == (4, True)
    refused = ground.cli("model", "add", "unknown", "m.pkl", "--from-run", run)
    assert f"pandas, but the version that task job of run {run} had is unknown" in refused.stderr


@pytest.mark.peers
def test_the_winner_of_a_sweep_with_other_libraries_answers_as_in_its_job(ground, tmp_path):
    import pandas as pd
    import sklearn

    (folder := tmp_path / "project").mkdir()
    (folder / "prep.py").write_text(PREP)
    (folder / "train.py").write_text(TRAIN)
    pd.DataFrame(ROWS).to_csv(folder / "rows.csv", index=False)
    packages = ("pandas<3", "scikit-learn<1.7", "mlflow-skinny")
    options = [word for each in packages for word in ("--requires", each)]
    options += ["--mlflow", "--each", "C=0.1,9"]
    run = submit(ground, folder, *options, "--", "python", "train.py", "{C}")
    (folder / "prep.py").write_text("def lower(table):\n    return table\n")
    job = json.loads(cli(ground, "run", "files", run, "job.1", "job.json", "--to", "-"))
    assert {*job["versions"]}.isdisjoint({pd.__version__, sklearn.__version__})
    assert {*job["labels"]} == {True, False}

    cli(ground, "model", "add", "sweep", "model.joblib", "--from-run", f"{run}/job.1", cwd=folder)
    kept = {"run": run, "task": "job.1", "path": "model.joblib"}
    assert register_as_the_console_does(ground, "clicked", **kept).status_code == 200
    for name in ("sweep", "clicked", "by_mlflow"):
        out = tmp_path / name
        cli(ground, "model", "score", name, folder / "rows.csv", "--out", out, "--wait")
        scored = [*csv.DictReader(Path(out, "rows.csv").read_text().splitlines())]
        assert [row["predict"] == "true" for row in scored] == job["labels"], name
        service = ground.write(f"{name}.yaml", f"service: {name}\nmodel: {name}\n")
        cli(ground, "service", "apply", service, "--wait")
        with ground.client() as client:
            served = client.models.predict(name, pd.DataFrame(ROWS))
        assert served["predict"].tolist() == job["labels"], name
        if name != "by_mlflow":  # MLflow returns only the labels.
            assert served["predict_proba"][:, 1].tolist() == pytest.approx(job["odds"], abs=1e-12)
            odds = [float(row["predict_proba_1"]) for row in scored]
            assert odds == pytest.approx(job["odds"], abs=1e-12)


def test_a_viewer_does_not_get_the_code_of_a_job_through_a_model(ground, tmp_path):
    """This is the last test, because it adds a user."""
    (tmp_path / "train.py").write_text(QUICK)
    (tmp_path / "prep.py").write_text("class Step: pass")
    run = submit(ground, tmp_path, "--files", "m.pkl", "--", "python", "train.py")
    with ground.client() as client:
        client.users.add("ann", "viewer", "*", login=False)
        client.users.grant("ann", "author", "ann_*")
        token = client.tokens.create("t", user="ann").token
    refused = register_as_the_console_does(
        ground, "ann_m", token, run=run, task="job", path="m.pkl"
    )
    assert "only the authors of its workflow may read its code" in refused.text
    with Client(running_nodes(ground.folder / "state")[0].url, token=token) as client:
        with pytest.raises(InvalidInput, match="only the authors of its workflow"):
            client.models.add("ann_m", "m.pkl", from_run=run)
