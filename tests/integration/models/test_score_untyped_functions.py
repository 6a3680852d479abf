"""A function that does not say what it takes gets no CSV column in a type that is a guess."""

from __future__ import annotations

import pytest

from grampus.tasks.failure import TaskFailure
from tests.support.zoo.entry import Entry
from tests.support.zoo.served import add, in_process
from tests.support.zoo.ways import WAYS

pytestmark = pytest.mark.serving


def test_leading_zeros_that_matter_have_to_be_declared(tmp_path):
    import pandas as pd

    (tmp_path / "by_zip.py").write_text("def predict(zip):\n    return 1 * (zip == '01067')\n")
    entry = Entry("by_zip:predict", pd.DataFrame({"zip": ["01067", "20095"]}), dict)
    with in_process(add(entry, tmp_path)) as served:
        with pytest.raises(TaskFailure, match="column zip: can be read as text or as numbers"):
            WAYS["score_csv"](served, entry, entry.table)
    entry.table.to_csv(tmp_path / "rows.csv")
    for options in ({"example": tmp_path / "rows.csv"}, {"types": {"zip": "text"}}):
        entry.add = options
        with in_process(add(entry, tmp_path)) as served:
            assert [*WAYS["score_csv"](served, entry, entry.table)["predict"]] == ["1", "0"]


def test_numbers_that_become_text_warn_on_the_run(tmp_path, monkeypatch):
    import pandas as pd

    monkeypatch.setenv("GRAMPUS_METRICS", str(tmp_path / "metrics"))
    (tmp_path / "total.py").write_text("def predict(a, b):\n    return a + b\n")
    entry = Entry("total:predict", pd.DataFrame({"a": ["1500.5", "-"], "b": ["2", "-"]}), dict)
    with in_process(add(entry, tmp_path)) as served:
        WAYS["score_csv"](served, entry, entry.table)
    assert "column a has '-'" in (tmp_path / "metrics").read_text()


def test_a_number_among_free_texts_is_no_reason_to_warn(tmp_path, monkeypatch):
    import pandas as pd

    stream = tmp_path / "metrics"
    stream.touch()
    monkeypatch.setenv("GRAMPUS_METRICS", str(stream))
    (tmp_path / "length.py").write_text("def predict(text):\n    return [*map(len, text)]\n")
    entry = Entry("length:predict", pd.DataFrame({"text": ["good", "10", "bad", "很好"]}), dict)
    with in_process(add(entry, tmp_path)) as served:
        assert [*WAYS["score_csv"](served, entry, entry.table)["predict"]] == ["4", "2", "3", "2"]
    assert "instead of numbers" not in stream.read_text()


@pytest.mark.filterwarnings("ignore")  # MLflow warns when it is imported.
@pytest.mark.parametrize("is_mlflow", [False, True])
def test_words_for_missing_values_are_words_in_free_text(tmp_path, is_mlflow):
    import pandas as pd

    from tests.support.zoo.mlflow_models import hinted_texts

    (tmp_path / "size.py").write_text("def predict(text):\n    return [*map(len, text)]\n")
    rows = pd.DataFrame({"input-0" if is_mlflow else "text": ["good film ", "None", "NA", "N/A"]})
    entry = hinted_texts(tmp_path) if is_mlflow else Entry("size:predict", rows, dict)
    with in_process(add(entry, tmp_path)) as served:
        assert [*WAYS["score_csv"](served, entry, rows)["predict"]] == ["10", "4", "2", "3"]
