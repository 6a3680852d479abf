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


@pytest.mark.parametrize(
    ("code", "a", "b"),
    [
        ("a * 2", ["500", "-"], ["1", "2"]),
        ("a * 2", ["1,234", "2,500"], ["1", "2"]),
        ("a * 2", ["5e2", "n.a.", "?"], ["1", "2", "3"]),
        ("a + b", ["1500.5", "-"], ["-", "2"]),
        ("a == 500", [*"123456789" * 9, "500", "12 km"], ["1"] * 83),
    ],
)
def test_numbers_that_become_text_are_refused(tmp_path, code, a, b):
    import pandas as pd

    name = f"total{abs(hash((code, *a)))}"
    (tmp_path / f"{name}.py").write_text(f"def predict(a, b):\n    return {code}\n")
    entry = Entry(f"{name}:predict", pd.DataFrame({"a": a, "b": b}), dict)
    with in_process(add(entry, tmp_path)) as served:
        with pytest.raises(TaskFailure, match=r"column a: has '.*instead of numbers.*--example"):
            WAYS["score_csv"](served, entry, entry.table)


@pytest.mark.parametrize(
    ("name", "code", "expected"),
    [
        ("cleans", "pd.Series(pd.to_numeric(a, errors='coerce')).fillna(0) * 2", ["1000", "0"]),
        ("lowers", "[each.lower() for each in a]", ["500", "a/5"]),
    ],
)
def test_a_model_that_expects_text_among_numbers_gets_it(tmp_path, name, code, expected):
    import pandas as pd

    (tmp_path / f"{name}.py").write_text(f"import pandas as pd\npredict = lambda a: {code}\n")
    entry = Entry(f"{name}:predict", pd.DataFrame({"a": ["500", "A/5"]}), dict)
    with in_process(add(entry, tmp_path)) as served:
        assert [*WAYS["score_csv"](served, entry, entry.table)["predict"]] == expected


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
