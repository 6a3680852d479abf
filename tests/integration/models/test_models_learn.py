"""Incremental updates of models: what each format learns, what is refused, and that the same data
on the same model gives the same bytes."""

from __future__ import annotations

import gzip
import hashlib
import json
import pickle
import shutil
from pathlib import Path
from types import SimpleNamespace
from typing import Any

import numpy as np
import pytest

from grampus.domain.model import ModelFormat
from grampus.sdk.models.best_score import find_objection
from grampus.sdk.models.updating import as_data
from grampus.tasks.failure import TaskFailure
from grampus.tasks.models.judging import score_answers
from grampus.tasks.models.learning import Learned, learn
from grampus.tasks.models.new_data import hash_data, read_data
from grampus.tasks.models.opening import open_model
from grampus.tasks.scoring.training_rows import read_rows
from tests.integration.models.test_models_open import version, write
from tests.support.samples.onnx_models import linear_onnx

pytestmark = pytest.mark.serving
COEFFICIENTS = np.array([1.0, -2.0, 0.5])


def rows(count: int, seed: int) -> dict[str, np.ndarray]:
    x = np.random.default_rng(seed).normal(size=(count, 3))
    return {"x": x, "y": (x @ COEFFICIENTS > 0).astype(int)}


def add_holdout(folder: Path, **data: np.ndarray) -> None:
    np.savez(folder / "files/holdout.npz", **(data or rows(500, 99)))


@pytest.fixture
def classifier(tmp_path: Path) -> Path:
    """A model that has seen few rows. It shuffles them at random."""
    from sklearn.linear_model import SGDClassifier

    first = rows(20, 1)
    np.random.seed(5)
    estimator = SGDClassifier().partial_fit(first["x"], first["y"], classes=[0, 1])
    write(tmp_path / "model", "model.pkl", pickle.dumps(estimator))
    add_holdout(tmp_path / "model")
    return version(tmp_path / "model", ModelFormat.SKLEARN, "model.pkl", holdout="holdout.npz")


def objection(found: Learned) -> str:
    return found.failure or find_objection(found.before, found.after, found.before.value, 0.02)


def digest(folder: Path) -> str:
    files = sorted(path for path in folder.rglob("*") if path.is_file())
    return hashlib.sha256(b"".join(path.read_bytes() for path in files)).hexdigest()


def test_a_classifier_learns_the_same_from_the_same_data(classifier: Path, tmp_path: Path) -> None:
    data = rows(300, 2)
    np.random.seed(5)
    found = learn(classifier, tmp_path / "new", data, seed=7)
    assert (objection(found), found.before.metric) == ("", "balanced_accuracy")
    assert found.after.value > found.before.value
    assert np.random.random() == np.random.RandomState(5).random()  # That of the task is the same.
    learn(classifier, tmp_path / "again", data, seed=7)
    assert digest(tmp_path / "new") == digest(tmp_path / "again") != digest(classifier / "files")


def test_poisoned_data_makes_no_new_model(classifier: Path, tmp_path: Path) -> None:
    data = rows(300, 2)
    found = learn(classifier, tmp_path / "a", {**data, "y": 1 - data["y"]}, seed=1)
    assert objection(found).startswith("balanced_accuracy would go from 0.")
    huge = {**data, "x": data["x"] * 1e300}
    assert objection(learn(classifier, tmp_path / "b", huge, seed=1))


def test_data_that_does_not_fit_is_named(classifier: Path, tmp_path: Path) -> None:
    for data, message in (
        ({"x": np.zeros((2, 5)), "y": np.zeros(2)}, "the data does not fit the model: X has 5"),
        ({"rows": np.zeros(2)}, "has to have the arrays x and y, not rows"),
    ):
        with pytest.raises(TaskFailure, match=message):
            learn(classifier, tmp_path / "new", data, seed=1)


@pytest.mark.parametrize("format_", ["skops", "cloudpickle"])
@pytest.mark.filterwarnings("ignore")
def test_a_model_of_mlflow_learns(classifier: Path, tmp_path: Path, format_: str) -> None:
    import mlflow.sklearn

    estimator = pickle.loads((classifier / "files/model.pkl").read_bytes())
    folder = tmp_path / format_
    mlflow.sklearn.save_model(
        estimator, str(folder / "files"), pip_requirements=["numpy"], serialization_format=format_
    )
    version(folder, ModelFormat.MLFLOW, "MLmodel")
    data = rows(300, 2)
    assert learn(folder, tmp_path / "new/files", data, seed=7) == Learned(None, None)
    learn(folder, tmp_path / "again", data, seed=7)
    assert digest(tmp_path / "new/files") == digest(tmp_path / "again") != digest(folder / "files")
    version(tmp_path / "new", ModelFormat.MLFLOW, "MLmodel")
    answers = open_model(tmp_path / "new").predict({"input-0": data["x"]})["predict"]
    assert np.mean(answers == data["y"]) > 0.8


def test_weights_of_onnx_are_replaced_if_the_manifest_allows_it(tmp_path: Path) -> None:
    folder = tmp_path / "model"
    write(folder, "model.onnx", linear_onnx([[1], [10]], [0]))
    x = np.array([[1, 2], [3, 4], [5, 7]], np.float32)
    add_holdout(folder, x=x, y=x @ [2.0, 10.0])
    with pytest.raises(TaskFailure, match="--replaceable WEIGHT"):
        learn(version(folder, ModelFormat.ONNX, "model.onnx"), tmp_path / "no", {}, seed=1)
    named = {"replaceable": ("W",), "holdout": "holdout.npz"}
    version(folder, ModelFormat.ONNX, "model.onnx", **named)
    better = {"W": np.array([[2.0]]), "W.rows": np.array([0])}
    found = learn(folder, tmp_path / "new/files", better, seed=1)
    assert (objection(found), found.after.value) == ("", 1)
    version(tmp_path / "new", ModelFormat.ONNX, "model.onnx")
    assert open_model(tmp_path / "new").predict({"X": x[:1]})["Y"].tolist() == [[22]]
    worse = learn(folder, tmp_path / "worse", {"W": np.array([[100.0], [0.0]])}, seed=1)
    assert objection(worse).startswith("r2 would go from")
    for data, message in (
        ({"B": np.zeros(1)}, "only these may be replaced: W"),
        ({"W": np.zeros((3, 1))}, r"W has to be numbers of the shape \[2, 1\]"),
        ({"W": np.array([[np.nan], [0]])}, "not finite"),
        ({"W": np.zeros((1, 1)), "W.rows": np.array([2])}, "a number outside of 0 to 1"),
    ):
        with pytest.raises(TaskFailure, match=message):
            learn(folder, tmp_path / "bad", data, seed=1)


def test_a_class_has_its_own_way_to_learn(tmp_path: Path) -> None:
    write(tmp_path / "model", "sum.txt", "1")
    write(
        tmp_path / "model",
        "own_sum.py",
        "class Sum:\n"
        "    def __init__(self, folder):\n"
        "        self.sum = int((folder / 'sum.txt').read_text())\n"
        "    def predict(self, x):\n"
        "        return x + self.sum\n"
        "    def update(self, data):\n"
        "        self.sum += int(data['more'].sum())\n"
        "    def save(self, folder):\n"
        "        (folder / 'sum.txt').write_text(str(self.sum))\n",
    )
    folder = version(tmp_path / "model", ModelFormat.CALLABLE, "own_sum:Sum")
    learn(folder, tmp_path / "new", {"more": np.array([2, 3])}, seed=1)
    assert (tmp_path / "new/sum.txt").read_text() == "6"


def test_data_is_never_code(tmp_path: Path) -> None:
    np.savez(tmp_path / "bad.npz", x=np.array([print], object))
    with pytest.raises(TaskFailure, match="it has Python objects"):
        read_data(tmp_path / "bad.npz")
    (tmp_path / "text.npz").write_text("hello")
    with pytest.raises(TaskFailure, match="is not an npz file with plain arrays"):
        read_data(tmp_path / "text.npz")


def test_columns_of_a_table_get_the_order_of_the_training(tmp_path: Path) -> None:
    import pandas as pd
    from sklearn.linear_model import SGDRegressor

    table = pd.DataFrame({"a": [0.0, 1.0, 2.0], "b": [5.0, 1.0, 3.0]})
    write(tmp_path, "model.pkl", pickle.dumps(SGDRegressor().fit(table, [1.0, 2.0, 3.0])))
    version(tmp_path, ModelFormat.SKLEARN, "model.pkl")

    class OneModel:
        def show(self, model: str) -> SimpleNamespace:
            return SimpleNamespace(manifest=json.loads((tmp_path / "manifest.json").read_bytes()))

        def download(self, model: str, folder: Path) -> None:
            shutil.copytree(tmp_path / "files", folder)

    x = as_data(OneModel(), "m@prod", table[["b", "a"]], [1.0, 2.0, 3.0], None)["x"]
    assert x.tolist() == table.to_numpy().tolist()


def test_a_table_of_arrow_has_the_same_data(tmp_path: Path) -> None:
    import pandas as pd

    table = pd.DataFrame({"b": [2.0, 4.0], "y": [0, 1], "a": [1.0, 3.0]})
    table.to_parquet(tmp_path / "new.parquet")
    table.to_feather(tmp_path / "new.feather")
    x = np.array([[1.0, 2.0], [3.0, 4.0]])
    np.savez(tmp_path / "new.npz", y=[0, 1], x=x)
    found = [read_rows(tmp_path / name, ("a", "b")) for name in ("new.parquet", "new.feather")]
    assert len({*map(hash_data, found), hash_data(read_data(tmp_path / "new.npz"))}) == 1
    assert hash_data({"x": x}) != hash_data({"x": x}, "monday")


@pytest.mark.parametrize(
    ("text", "x", "y"),
    [
        ("b,y,a\n2,0,1\n4,1,3\n", [[1, 2], [3, 4]], [0, 1]),
        ('b;y;a\r\n2,5;"no";1\r\n4;yes;3\r\n', [[1, 2.5], [3, 4]], ["no", "yes"]),
        ("a\tb\ty\n1\tNA\t0.5\n", [[1, np.nan]], [0.5]),
        ("a,b,y\n1,True,false\n", [[1, True]], [False]),
        ("a,b,y\nred,big,1\n", [["red", "big"]], [1]),
    ],
)
def test_a_csv_file_is_read_as_for_scoring(tmp_path: Path, text: str, x: Any, y: Any) -> None:
    with gzip.open(tmp_path / "new.csv.gz", "wt", newline="") as file:
        file.write(text)
    found = read_rows(tmp_path / "new.csv.gz", ("a", "b"))
    np.testing.assert_array_equal(found["x"], np.array(x))
    assert found["y"].tolist() == y


@pytest.mark.parametrize(
    ("text", "fault"),
    [
        ("a,y\n1,0\nfar,1\n", "new.csv, row 3, column a: has 'far'"),
        ("a,y\n1,0\n1,2,3\n", "new.csv, row 3: has 3 values, but the header has 2"),
        ("a,b\n1,0\n", "new.csv has no column 'y'"),
        ("a,y\n", "new.csv has no rows"),
    ],
)
def test_a_fault_in_a_csv_file_has_its_place(tmp_path: Path, text: str, fault: str) -> None:
    (tmp_path / "new.csv").write_text(text)
    with pytest.raises(TaskFailure, match=fault):
        read_rows(tmp_path / "new.csv")


@pytest.mark.parametrize(
    ("answers", "y", "metric", "value"),
    [
        ([1, 1, 1, 1], [1, 1, 1, 0], "balanced_accuracy", 0.5),
        (["a", "b"], ["a", "b"], "balanced_accuracy", 1),
        ([0.9, 0.2], [1, 0], "balanced_accuracy", 1),
        ([np.nan, np.nan], [0, 0], "balanced_accuracy", 0),
        ([[0.1, 0.9], [0.8, 0.2]], [1, 1], "balanced_accuracy", 0.5),
        ([1.0, 2.0, 3.0], [1.0, 2.0, 3.0], "r2", 1),
        ([np.inf, 2.0], [1.0, 2.0], "r2", -np.inf),
    ],
)
def test_answers_are_compared_by_what_they_are(answers, y, metric: str, value: float) -> None:
    assert score_answers(np.array(answers), np.array(y)) == (metric, value)
