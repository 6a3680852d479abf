"""Folders of MLflow answer by every way in as their models do, and as MLflow's server does."""

from __future__ import annotations

import json
from pathlib import Path

import pytest

from grampus.domain.column_types import describe_guess
from grampus.tasks.models.opening import read_folder
from tests.support.zoo.comparison import check, compare
from tests.support.zoo.entry import Entry
from tests.support.zoo.served import add, in_process
from tests.support.zoo.ways import Refused, post

pytestmark = [
    pytest.mark.serving,
    pytest.mark.filterwarnings("ignore"),
]

MODELS = [
    "list_of_dicts", "dict_of_columns", "frame_with_one_column", "params", "optional_columns",
    "optional_booleans", "lists_and_objects", "binary", "dates", "tensor", "without_signature",
    "hinted_texts", "hinted_objects", "sklearn_pipeline", "sklearn_without_signature",
    "sklearn_texts", "lightgbm_booster", "lightgbm_without_signature", "xgboost_classifier",
]  # fmt: skip


@pytest.mark.rotates("name", every=2)
@pytest.mark.parametrize("name", MODELS)
def test_a_model_answers_as_its_library(name: str, tmp_path: Path) -> None:
    from tests.support.zoo import mlflow_models

    check(getattr(mlflow_models, name)(tmp_path), tmp_path)


def test_a_folder_trained_on_an_array_can_get_names_for_its_columns(tmp_path: Path) -> None:
    import mlflow.sklearn
    import pandas as pd
    from sklearn.linear_model import LinearRegression

    table = pd.DataFrame({"km": [1.5, 9.0, 4.0], "month": [3.0, 1.0, 8.0]})
    model = LinearRegression().fit(table.to_numpy(), [1, 5, 2])
    folder = tmp_path / "model"
    mlflow.sklearn.save_model(
        model, folder, pip_requirements=["scikit-learn"], serialization_format="cloudpickle"
    )
    entry = Entry(folder, table, lambda rows: {"predict": model.predict(rows.to_numpy())})
    assert "--columns" in describe_guess(read_folder(add(entry, tmp_path / "old", strict=False)))
    entry.add = {"columns": ["km", "month"]}
    check(entry, tmp_path)


@pytest.mark.rotates("name", every=2)
@pytest.mark.parametrize(
    "name",
    ["lightgbm_with_another_order", "lightgbm_categories", "xgboost_booster_categories"],
)
def test_an_estimator_gets_what_its_signature_has_lost(name: str, tmp_path: Path) -> None:
    from tests.support.zoo import mlflow_models

    entry = getattr(mlflow_models, name)(tmp_path)
    with in_process(add(entry, tmp_path)) as served:
        assert not [*compare(entry, served)]


def test_the_categories_of_an_estimator_keep_their_spelling(tmp_path: Path) -> None:
    from tests.support.zoo import mlflow_models

    entry = mlflow_models.sklearn_countries(tmp_path)
    with in_process(add(entry, tmp_path)) as served:

        def ask(*codes, **more):
            rows = [{"country": "DE", "zip": code, **more} for code in codes]
            return post(served, served.invocations, json.dumps({"dataframe_records": rows}))

        assert not [*compare(entry, served, ["csv", "score_csv"])]
        for codes in ([1067], [20095], ["7", None, True]):
            with pytest.raises(Refused, match="pass its values as text"):
                ask(*codes)
        with pytest.raises(Refused, match="lacks 'country'"):
            post(served, served.invocations, json.dumps({"inputs": {"x": ["x" * 200_000]}}))
        with pytest.raises(Refused, match="leave out the others"):
            ask(None, **{f"column {at}": 0 for at in range(10_001)})


def test_a_row_of_instances_that_leaves_out_a_number_keeps_its_place(tmp_path: Path) -> None:
    from tests.support.zoo import mlflow_models

    rows = [{"rooms": 1.0}, {"area": 120.0}, {"rooms": 4.0, "area": 95.0}]
    with in_process(add(mlflow_models.row_sums(tmp_path), tmp_path)) as served:
        found, wanted = (
            post(served, served.invocations, json.dumps({form: rows}))
            for form in ("instances", "dataframe_records")
        )
    assert len(wanted["predictions"]) == 3
    assert found == wanted


def test_a_tensor_of_integers_takes_no_other_numbers(tmp_path: Path) -> None:
    from tests.support.zoo import mlflow_models

    with in_process(add(mlflow_models.integer_tensor(tmp_path), tmp_path)) as served:
        assert post(served, served.invocations, '{"inputs": [[1.0, 2]]}') == {"predictions": [3]}
        for value, text in (("1.5", "takes int32, not '1.5'"), (f"{2**31}", "too large")):
            with pytest.raises(Refused, match=text):
                post(served, served.invocations, f'{{"inputs": [[{value}, 2]]}}')
