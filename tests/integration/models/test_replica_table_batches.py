"""A pipeline that knows its columns shares batches, although it has no signature."""

import re
from concurrent.futures import ThreadPoolExecutor

import pytest

from tests.support.zoo.entry import Entry
from tests.support.zoo.served import add, in_process

pytestmark = pytest.mark.serving


def test_requests_share_batches_and_keep_their_predictions(tmp_path):
    import joblib
    import pandas as pd
    from sklearn.compose import make_column_transformer
    from sklearn.linear_model import LinearRegression
    from sklearn.pipeline import make_pipeline
    from sklearn.preprocessing import OneHotEncoder, StandardScaler

    table = pd.DataFrame({"rooms": range(48), "zip": ["01067", "20095", "80331"] * 16})
    steps = make_column_transformer((StandardScaler(), ["rooms"]), (OneHotEncoder(), ["zip"]))
    model = make_pipeline(steps, LinearRegression()).fit(table, table.rooms + table.zip.astype(int))
    joblib.dump(model, tmp_path / "model.joblib")
    version = add(Entry(tmp_path / "model.joblib", table, dict), tmp_path)
    with in_process(version) as served, ThreadPoolExecutor(16) as clients:

        def ask(row):
            return served.http.post(served.invocations, json={"dataframe_records": [row]})

        answers = list(clients.map(ask, table.to_dict("records")))
    found = [each.json()["predictions"][0] for each in answers]
    assert found == pytest.approx(model.predict(table).tolist())
    told = [re.findall(r"\d+", each.headers.get("grampus-batches", "")) for each in answers]
    assert any(int(requests) > int(batches) for batches, requests in filter(None, told))
