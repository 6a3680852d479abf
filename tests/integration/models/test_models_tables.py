"""Holdouts as tables, and updates of pipelines, compared with scikit-learn itself."""

import copy
import pickle
from pathlib import Path

import numpy as np
import pytest

from grampus.domain.model import STRICT_MARK, ModelFormat
from grampus.errors import InvalidInput
from grampus.sdk.models.holdout import with_holdout
from grampus.sdk.models.prepared import PreparedModel
from grampus.serving.holdout_task import predict_rows
from grampus.tasks.failure import TaskFailure
from grampus.tasks.models.holdout_rows import Unscorable, read_holdout, write_request
from grampus.tasks.models.learning import learn, score_version
from grampus.tasks.scoring.training_rows import read_rows
from tests.integration.models.test_models_open import version, write

pytestmark = pytest.mark.serving
FEATURES = ["plan", "months", "fee", "is_new"]


def customers(count, seed):
    import pandas as pd

    random = np.random.default_rng(seed)
    table = pd.DataFrame({
        "plan": random.choice(["basic", "plus", "Zürich"], count),
        "months": random.integers(0, 60, count),
        "fee": random.normal(50, 20, count).round(2),
        "is_new": random.random(count) < 0.3,
    })  # fmt: skip
    risk = (table.plan == "basic") * 30 + table.fee - table.months + random.normal(0, 9, count)
    table.loc[::7, "fee"] = np.nan
    return table.assign(churned=np.where(risk > 30, "yes", "no"))


def by_name():
    from sklearn.compose import make_column_transformer
    from sklearn.impute import SimpleImputer
    from sklearn.pipeline import make_pipeline
    from sklearn.preprocessing import OneHotEncoder, StandardScaler

    numbers = make_pipeline(SimpleImputer(), StandardScaler())
    steps = make_column_transformer(
        (OneHotEncoder(), ["plan", "is_new"]), (numbers, ["months", "fee"])
    )
    return [steps], FEATURES, lambda table: table[FEATURES]


def by_position():
    from sklearn.impute import SimpleImputer
    from sklearn.preprocessing import StandardScaler

    columns = ["months", "fee"]
    return [SimpleImputer(), "passthrough", StandardScaler()], columns, lambda t: t[columns].values


def of_text():
    from sklearn.feature_extraction.text import TfidfVectorizer

    return [TfidfVectorizer()], ["plan"], lambda table: table.plan.tolist()


def trained(folder, kind):
    """Returns the pipeline, its columns, and a function that gives it the rows of a table."""
    from sklearn.linear_model import SGDClassifier
    from sklearn.pipeline import make_pipeline

    steps, columns, rows_of = kind()
    first = customers(60, 1)
    pipeline = make_pipeline(*steps, SGDClassifier(random_state=0))
    write(folder, "model.pkl", pickle.dumps(pipeline.fit(rows_of(first), first.churned)))
    write(folder, STRICT_MARK, "")
    return pipeline, columns, rows_of


def saved(table, path):
    table.to_csv(path) if path.suffix == ".csv" else table.to_parquet(path)
    return path


def packed(path, target="churned", **types):
    model = with_holdout(PreparedModel(ModelFormat.SKLEARN, (), "model.pkl"), path, target, types)
    return model.files[0].source


def sample_of(path, **types):
    (path.parent / "packed").write_bytes(packed(path, **types))
    with (path.parent / "packed").open("rb") as file:
        return read_holdout(file)


@pytest.mark.parametrize("suffix", ["csv", "parquet"])
@pytest.mark.parametrize("kind", [by_name, by_position, of_text])
def test_a_table_gives_the_score_and_the_update_of_scikit_learn(tmp_path, kind, suffix):
    from sklearn.metrics import balanced_accuracy_score

    folder, test, new = tmp_path / "model", customers(200, 2), customers(150, 3)
    pipeline, columns, rows_of = trained(folder, kind)
    # A model that knows its columns finds them in any order, and beside others.
    held = test[["churned", *columns]] if kind is not by_name else test.iloc[:, ::-1].assign(id=1)
    path = saved(held, tmp_path / f"test.{suffix}")
    write(folder, "holdout.zip", packed(path))
    version(folder, ModelFormat.SKLEARN, "model.pkl", holdout="holdout.zip")
    before = balanced_accuracy_score(test.churned, pipeline.predict(rows_of(test)))
    assert score_version(folder).value == pytest.approx(before)

    sample = sample_of(path)
    found = predict_rows(folder, sample, [])
    answers = [row["predict"] for row in found.rows]
    assert balanced_accuracy_score(sample.y, answers) == pytest.approx(before), found.error

    data = read_rows(saved(new, tmp_path / f"new.{suffix}"), columns, "churned")
    learned = learn(folder, tmp_path / "new", data, seed=1)
    expected = copy.deepcopy(pipeline)
    expected[-1].partial_fit(pipeline[:-1].transform(rows_of(new)), new.churned)
    updated = pickle.loads((tmp_path / "new/model.pkl").read_bytes())
    assert updated[-1].coef_.tolist() == expected[-1].coef_.tolist() != pipeline[-1].coef_.tolist()
    after = balanced_accuracy_score(test.churned, expected.predict(rows_of(test)))
    assert learned.after.value == pytest.approx(after)


def test_a_pipeline_says_why_it_cannot_learn(tmp_path):
    from sklearn.linear_model import LogisticRegression

    pipeline, _, _ = trained(tmp_path, by_name)
    version(tmp_path, ModelFormat.SKLEARN, "model.pkl")
    data = read_rows(saved(customers(9, 2), tmp_path / "new.parquet"), FEATURES, "churned")
    with pytest.raises(TaskFailure, match="has 3 columns, and the model's are plan, months"):
        learn(tmp_path, tmp_path / "a", data | {"x": data["x"][:, :3]}, seed=1)
    data["x"][0, 0] = "gold"
    with pytest.raises(TaskFailure, match=r"does not fit the model: .*unknown categories"):
        learn(tmp_path, tmp_path / "b", data, seed=1)
    pipeline.steps[-1] = ("last", LogisticRegression())
    write(tmp_path, "model.pkl", pickle.dumps(pipeline))
    version(tmp_path, ModelFormat.SKLEARN, "model.pkl")
    with pytest.raises(TaskFailure, match="a LogisticRegression cannot be updated"):
        learn(tmp_path, tmp_path / "c", data, seed=1)


def test_a_table_keeps_its_texts_and_gaps(tmp_path):
    path = tmp_path / "test.csv"
    path.write_text("\ufeffzip;code;fee;note;churned\r\n01067;7;2,5;;1\r\n", newline="")
    sample = sample_of(path, code="text")
    assert (sample.x, sample.y) == ([["01067", "7", 2.5, None]], [1])
    assert packed(path) == packed(path)
    with pytest.raises(Unscorable, match="it has no column 'age'"):
        write_request(sample.x, sample, [{"name": "zip"}, {"name": "age"}])


@pytest.mark.parametrize(
    ("text", "fault"),
    [
        ("a,b\n1,2\n", "has no column 'churned': name the one with the answers with --target"),
        ("a,churned\n1,\n2,1\n", "has rows without 'churned' .1 of 2"),
        ("churned\n1\n", "no columns besides the answers"),
        ("a,churned\n", "has no rows"),
        ("a,churned\n1,1\n2,1\n3,0\n", "over 5 values: use a sample"),
    ],
)
def test_a_table_that_is_no_holdout_is_refused(tmp_path: Path, monkeypatch, text, fault):
    monkeypatch.setattr("grampus.sdk.models.formats.example_table.MAX_VALUES", 5)
    (tmp_path / "test.csv").write_text(text)
    with pytest.raises(InvalidInput, match=fault):
        packed(tmp_path / "test.csv")
