"""A function of the user answers the same by every way in as when it's called directly."""

from __future__ import annotations

from pathlib import Path

import numpy as np
import pytest

from grampus.errors import UsageError
from tests.support.zoo.comparison import check
from tests.support.zoo.entry import Entry
from tests.support.zoo.served import add, in_process

pytestmark = pytest.mark.serving


def fares(folder: Path) -> Entry:
    import pandas as pd

    code = "def predict(miles, carrier):\n    return miles * (1 + (carrier == '007'))\n"
    (folder / "zoo_fares.py").write_text(code)
    table = pd.DataFrame({"miles": [100.5, 20.0], "carrier": ["007", "7"]})
    return Entry(
        "zoo_fares:predict",
        table,
        lambda rows: {"predict": rows.miles * (1 + (rows.carrier == "007"))},
        add={"example": {"miles": np.array([1.0]), "carrier": ["AA"]}},
    )


def test_a_function_with_an_example(tmp_path: Path) -> None:
    check(fares(tmp_path), tmp_path)


def test_the_comparison_finds_a_wrong_answer_by_every_way_in(tmp_path: Path) -> None:
    entry = fares(tmp_path)
    entry.answer = lambda rows: {"predict": rows.miles}
    with pytest.raises(AssertionError) as found:
        check(entry, tmp_path)
    for way in ("records", "split", "inputs", "v2", "client", "load", "score_csv", "score_parquet"):
        assert f"{way}, one row: " in str(found.value)


def test_a_data_frame_may_have_more_columns_than_the_model_takes(tmp_path: Path) -> None:
    entry = fares(tmp_path)
    table = entry.table.assign(id=[1, 2])
    with in_process(add(entry, tmp_path)) as served:
        for predict in (served.predict, served.loaded.predict):
            assert predict(table)["predict"].tolist() == [201, 20]
        with pytest.raises(UsageError, match="there is no input 'id'"):
            served.predict(table.to_dict("list"))
