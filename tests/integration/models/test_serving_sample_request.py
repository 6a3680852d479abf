"""The example request that a replica makes up is one that its model answers."""

from __future__ import annotations

from pathlib import Path

import pytest
from sklearn.compose import make_column_transformer
from sklearn.linear_model import Ridge
from sklearn.pipeline import make_pipeline
from sklearn.preprocessing import OneHotEncoder, StandardScaler

from tests.support.zoo.flats import RENT, columns, saved
from tests.support.zoo.served import add, in_process
from tests.support.zoo.ways import post


@pytest.mark.parametrize("encoded", ["", "zip,city,lift,district,size"])
def test_a_pickle_without_an_example_answers_its_sample(encoded: str, tmp_path: Path) -> None:
    table, model = columns("rooms,floor area"), Ridge()
    if encoded:
        table = columns(f"rooms,floor area,{encoded}")
        steps = make_column_transformer(
            (OneHotEncoder(), encoded.split(",")), remainder=StandardScaler()
        )
        model = make_pipeline(steps, model)
    entry = saved(tmp_path, model.fit(table, RENT), table)
    with in_process(add(entry, tmp_path)) as served:
        sample = served.http.get(f"/services/{served.name}/example")
        assert post(served, f"{served.v2}/infer", sample.text)["outputs"][0]["shape"][0] == 1
