"""Tables as people and Spark save them give the rows that pandas reads, or a fault with file and
row."""

from __future__ import annotations

import csv
import io
import json
import random
from pathlib import Path

import pytest

from grampus.domain.model import Signature, Tensor
from grampus.domain.workflow import Score
from grampus.tasks.failure import TaskFailure
from grampus.tasks.models.model import Model
from grampus.tasks.scoring.files import find_files
from tests.support.zoo.entry import Entry
from tests.support.zoo.served import add, in_process

pytestmark = pytest.mark.serving


class Fares(Model):
    """A model that shows the text it gets."""

    signature = Signature(
        (Tensor("carrier", "BYTES", (-1,)), Tensor("seats", "INT64", (-1,))),
        (Tensor("fare", "BYTES", (-1,)),),
    )

    def predict(self, inputs):
        import numpy as np

        pairs = zip(inputs["carrier"], inputs["seats"], strict=True)
        return {"fare": np.array([f"<{carrier}>{seats}" for carrier, seats in pairs], object)}


@pytest.fixture
def score(tmp_path: Path, monkeypatch: pytest.MonkeyPatch):
    """Returns a function that writes files into `in`, and scores that folder into `out`."""
    from grampus.tasks.scoring import table_scoring

    monkeypatch.chdir(tmp_path)
    monkeypatch.setattr(table_scoring, "open_model", lambda _: Fares())
    Path("manifest.json").write_text("{}")
    Path("in").mkdir()

    def score(files=(), **fields):
        for name, content in dict(files).items():
            Path("in", name).parent.mkdir(parents=True, exist_ok=True)
            Path("in", name).write_bytes(content.encode())
        action = Score("m", ("in",), "out", **fields)
        return table_scoring.score_tables(action, ".", ["in"], "out", "run", "part")

    return score


def read(content: str) -> list[list[str]]:
    from grampus.tasks.scoring.csv_format import read_format
    from grampus.tasks.scoring.csv_table import CsvRows
    from grampus.tasks.scoring.pieces import WHOLE

    Path("f.csv").write_bytes(content.encode())
    rows = CsvRows("f.csv", read_format("f.csv"), WHOLE)
    return [list(row.values()) for batch in rows for row in batch.to_pylist()]


@pytest.mark.parametrize(
    "content",
    [
        "carrier, seats\nAA, 2\nUA, 1\n",
        "seats, carrier\n2, AA\n1, UA",
        'seats, "carrier"\r\n2, "AA"\r\n1, "UA"\r\n',
        "seats | carrier \n    2 | AA      \n    1 | UA      \n",
        "id,carrier,seats\n1, AA, 2\n2, UA, 1\n",
        "carrier,seats\nAA,2\n  \n\n,\n , \n,,,\nUA,1\n,\n\t",
        '\n;;\ncarrier;seats\nAA;2\n"";""\nUA;1\n',
        "carrier,seats\r\r\nAA,2\r\r\nUA,1\r\r\n",
        "carrier,seats\rAA,2\r\rUA,1\r",
        'carrier,seats,size"\nAA,2,5" pipe\nUA,1,"big" one\n',
    ],
)
def test_a_form_gives_the_result_of_the_clean_file(score, content: str) -> None:
    score({"f.csv": content}, keep=())
    assert Path("out/f.csv").read_text() == "fare\n<AA>2\n<UA>1\n"


def test_spaces_that_belong_to_values_stay(score) -> None:
    assert read("a,b,c\n1, x,2\n") == [["1", " x", "2"]]
    assert read('a, b\n1, " x , y "\n2, p q\n') == [["1", " x , y "], ["2", "p q"]]


def test_a_last_row_without_line_end_is_read_with_the_others(score) -> None:
    from grampus.tasks.scoring.csv_quotes import Quotes

    # Decimal marks are recognized by the other values of the same batch.
    assert list(Quotes(";").whole_rows([b"1,5\n1,500"], False, 99)) == [b"1,5\n1,500\n"]


def test_a_missing_value_in_a_single_column_is_a_row(score) -> None:
    assert read('a\n1\n""\n\n  \n2\n') == [["1"], [""], ["2"]]


@pytest.mark.parametrize("block", [40, 1 << 20])
@pytest.mark.parametrize(
    ("rows", "fault"),
    [
        ('AA,2,"oh\nUA,1,x\n', "row 5: has a quote that is not closed: 'AA,2,\"oh'"),
        ('AA,2,"oh', "row 5: has a quote that is not closed"),
        ('AA,2,"oh\nUA,1,"fine"\n', "row 5: has a quote that is not closed"),
        ('AA,2,"oh\nUA,1,x\nUA,1,"oh\n', "row 5: has a quote that is not closed"),
        ('AA,2,"oh""\n' + "UA,1,x\n" * 50, "row 5: has a quote that is not closed"),
        ("\n  \n,,\nAA,many,x\n", "row 8, column seats: has 'many'"),
        ("\n  \n,,\nAA,2\n", "row 8: has 2 values"),
    ],
)
def test_a_fault_has_the_row_that_a_spreadsheet_shows(
    score, monkeypatch: pytest.MonkeyPatch, rows: str, fault: str, block: int
) -> None:
    monkeypatch.setattr("grampus.tasks.scoring.csv_table.BLOCK_BYTES", block)
    with pytest.raises(TaskFailure) as found:
        score({"f.csv": 'carrier,seats,note\nAA,1,"a\nb"\n\nAA,1,x\n' + rows})
    assert f"in/f.csv, {fault}" in str(found.value)
    assert not Path("out/f.csv").exists()


@pytest.mark.filterwarnings("ignore::pytest.PytestUnraisableExceptionWarning")
def test_a_short_row_in_another_encoding_is_named(score) -> None:
    Path("in/f.csv").write_bytes(b"carrier,seats\nAA,2\n\xe4\n")
    with pytest.raises(TaskFailure, match="row 3: is not UTF-8"):
        score()


def test_a_quote_in_the_header_has_to_be_closed(score) -> None:
    with pytest.raises(TaskFailure, match="row 1: has a quote that is not closed"):
        score({"f.csv": 'carrier,seats,"note\nAA,2,x\n'})


@pytest.mark.parametrize("separator", [",", ", "])
def test_quoted_values_survive_the_borders_of_blocks(
    score, monkeypatch: pytest.MonkeyPatch, separator: str
) -> None:
    monkeypatch.setattr("grampus.tasks.scoring.csv_table.BLOCK_BYTES", 61)
    chance = random.Random(1)
    rows = [
        [str(number), *("".join(chance.choices('a ,"\n\r', k=number % 7)) for _ in "bc")]
        for number in range(300)
    ]
    lines = (separator.join('"' + v.replace('"', '""') + '"' for v in row) for row in rows)
    content = separator.join("abc") + "\r\n" + "\r\n".join(lines)
    assert list(csv.reader(io.StringIO(content, newline=""), skipinitialspace=True))[1:] == rows
    assert read(content) == rows


@pytest.mark.parametrize("name", ["f.csv.gz", "F.CSV.GZ", "f.csv.bz2", "f.csv.xz", "f.csv.XZ"])
def test_a_result_is_compressed_as_its_name_says(score, name: str) -> None:
    import pandas as pd

    pd.DataFrame({"carrier": ["AA"], "seats": [2]}).to_csv(f"in/{name}", index=False)
    score()
    assert pd.read_csv(f"out/{name}")["fare"].tolist() == ["<AA>2"]


def test_a_tsv_file_with_one_column_gets_tabs(score) -> None:
    score({"carrier=AA/f.tsv": "seats\n2\n"})
    assert Path("out/carrier=AA/f.tsv").read_text() == "seats\tfare\n2\t<AA>2\n"


@pytest.mark.parametrize("keep", [None, ("id", "carrier")])
@pytest.mark.parametrize("carriers", [["AA", "a/b =ü"], ["007", "12"], ["7", "12"]])
def test_partitions_are_columns(score, carriers: list[str], keep) -> None:
    import pandas as pd

    table = pd.DataFrame({"id": [0, 1], "carrier": carriers, "seats": [2, 1]})
    table.to_parquet("in", partition_cols=["carrier", "seats"])
    score(keep=keep)
    found = pd.read_parquet("out").sort_values("id")
    assert found["fare"].tolist() == [f"<{carriers[0]}>2", f"<{carriers[1]}>1"]
    pd.testing.assert_frame_equal(
        found.drop(columns="fare"), pd.read_parquet("in").sort_values("id")
    )


def test_a_partition_can_have_no_value(score) -> None:
    with pytest.raises(TaskFailure, match="row 2, column seats: has no value"):
        score({"seats=__HIVE_DEFAULT_PARTITION__/f.csv": "carrier\nAA\n"})


def test_what_spark_has_not_committed_is_left_out(score, capsys: pytest.CaptureFixture) -> None:
    names = ["a.csv", "_SUCCESS", "_temporary/0/b.csv", ".staging/c.csv", "_d.csv", "e.csv.bak"]
    assert score(dict.fromkeys(names, "carrier,seats\nAA,2\n"))["rows"] == 1
    assert "in/_d.csv (names that begin with _ are" in capsys.readouterr().out
    Path("in/e.csv.bak").unlink()
    for pattern, expected in {
        "in/*": ["a.csv"],
        "in/**": ["a.csv"],
        "in/**/*.csv": ["a.csv"],
        "in/_d.csv": ["_d.csv"],
        "in/_*.csv": ["_d.csv"],
        "in/_temporary": ["0/b.csv"],
        "i*/_temporary/*/*": ["in/_temporary/0/b.csv"],
    }.items():
        assert [file.result for file in find_files([pattern], "out")] == expected, pattern
    with pytest.raises(TaskFailure, match=r"no table matches in/\*/0: left out"):
        find_files(["in/*/0"], "out")


def test_earlier_results_below_a_folder_are_no_input(score) -> None:
    score({"a.csv": "carrier,seats\nAA,2\n", "day=1/b.csv": "carrier,seats\nAA,2\n"})
    Path("out").rename("in/old")
    Path("in/old/own.csv").touch()
    inputs, results = ["a.csv", "day=1/b.csv", "old/own.csv"], ["a.csv", "day=1/b.csv", "own.csv"]
    for pattern, expected in {
        "in": inputs,
        "in/*": inputs,
        "in/**/*.csv": inputs,
        "in/old": results,
        "in/old/**/*.csv": results,
        "in/old/a.csv": ["a.csv"],
        "in/*/a.csv": ["old/a.csv"],
    }.items():
        notes = []
        found = find_files([pattern], "out", notes.append)
        assert [file.result for file in found] == expected, pattern
        assert bool(notes) == (pattern == "in/*")
    for name in inputs:
        Path("in", name).unlink()
    Path("in/_SUCCESS").touch()
    with pytest.raises(TaskFailure, match=r"in has only results .*/in/old$"):
        find_files(["in"], "out")
    Path("in/cat.jpg").touch()
    found = find_files(["in"], "out", takes_files=lambda: True)
    assert [file.result for file in found] == ["_SUCCESS", "cat.jpg"]


def test_good_files_are_scored_after_many_faulty_ones(score) -> None:
    files = {f"{day:02}.csv": "carrier,seats\nAA,many\n" for day in range(12)}
    with pytest.raises(TaskFailure, match="and 11 more"):
        score({**files, "last.csv": "carrier,seats\nAA,2\n"})
    assert Path("out/last.csv").exists()


@pytest.mark.parametrize("title", ["Seats sold\n\n", "Seats; sold,\nin May,\n,\n", '"A\nB"\n'])
def test_a_title_above_the_header_is_left_out(score, capsys, title: str) -> None:
    assert score({"a.csv": f"{title}carrier,seats\nAA,2\n"})["rows"] == 1
    assert Path("out/a.csv").read_text() == "carrier,seats,fare\nAA,2,<AA>2\n"
    assert "rows above the header left out" in capsys.readouterr().out


def test_a_title_does_not_move_the_rows_of_a_divided_file(score, monkeypatch) -> None:
    from grampus.tasks.scoring import csv_format, pieces

    for module in (csv_format, pieces):
        monkeypatch.setattr(module, "PIECE_BYTES", 100)
    with pytest.raises(TaskFailure, match="row 64, column seats"):
        score({"a.csv": "Seats\n\ncarrier,seats\n" + "AA,2\n" * 60 + "AA,few\n"})
    assert Path("out/a-00001.csv").read_text().startswith("carrier,seats,fare\nAA,2,")


def test_a_name_in_capitals_is_suggested(score) -> None:
    with pytest.raises(TaskFailure, match="did you mean `CARRIER`"):
        score({"a.csv": "CARRIER,seats\nAA,2\ncarrier,seats\n"})


def delta_table(*commits: list[dict]) -> None:
    import pyarrow as pa
    import pyarrow.parquet as pq

    Path("in/_delta_log").mkdir()
    for name in ("old", "new one", "uncommitted"):
        pq.write_table(pa.table({"carrier": [name], "seats": [1]}), f"in/{name}.parquet")
    for version, actions in enumerate(commits):
        Path(f"in/_delta_log/{version:020}.json").write_text("\n".join(map(json.dumps, actions)))


ADD_OLD, ADD_NEW = {"add": {"path": "old.parquet"}}, {"add": {"path": "new%20one.parquet"}}


@pytest.mark.parametrize("has_checkpoint", [False, True])
def test_only_the_present_files_of_a_delta_table_are_scored(score, has_checkpoint: bool) -> None:
    import pyarrow as pa
    import pyarrow.parquet as pq

    delta_table([ADD_OLD], [ADD_NEW], [{"remove": {"path": "old.parquet"}}])
    if has_checkpoint:
        rows = [{"protocol": None, "metaData": None, **each} for each in (ADD_OLD, ADD_NEW)]
        pq.write_table(pa.Table.from_pylist(rows), f"in/_delta_log/{1:020}.checkpoint.parquet")
        for version in (0, 1):
            Path(f"in/_delta_log/{version:020}.json").unlink()
    assert score()["rows"] == 1
    assert [path.name for path in Path("out").glob("*.parquet")] == ["new one.parquet"]
    assert [file.result for file in find_files(["in/*.parquet"], "out")] == ["new one.parquet"]


@pytest.mark.parametrize(
    ("action", "text"),
    [
        (
            {"add": {"path": "old.parquet", "deletionVector": {"cardinality": 1}}},
            "deletion vectors",
        ),
        ({"metaData": {"configuration": {"delta.columnMapping.mode": "name"}}}, "column mapping"),
        ({"protocol": {"readerFeatures": ["v2Checkpoint"]}}, "v2Checkpoint"),
        ({"add": {"path": "gone.parquet"}}, "lacks its file"),
    ],
)
def test_a_delta_table_whose_files_do_not_show_its_rows_is_refused(score, action, text) -> None:
    delta_table([ADD_OLD], [action])
    with pytest.raises(TaskFailure, match=text):
        score()


def test_a_table_of_iceberg_is_refused(score) -> None:
    with pytest.raises(TaskFailure, match="Iceberg"):
        score({"metadata/v1.metadata.json": "{}", "data/a.parquet": ""})


def test_results_of_files_that_a_delta_table_has_removed_are_refused(score, capsys) -> None:
    delta_table([ADD_OLD])
    score()
    assert "_delta_log" not in capsys.readouterr().out
    Path(f"in/_delta_log/{1:020}.json").write_text(json.dumps(ADD_NEW))
    assert score()["files"] == 1
    Path(f"in/_delta_log/{2:020}.json").write_text(json.dumps({"remove": ADD_OLD["add"]}))
    with pytest.raises(TaskFailure, match="score into a new folder"):
        score()


def test_the_log_of_a_delta_table_has_the_columns_that_a_file_lacks(score) -> None:
    import datetime

    from grampus.tasks.scoring.partitions import find_partitions

    columns = {
        "zip": ("string", "10115", "10115"),
        "late": ("boolean", "true", True),
        "rate": ("double", "1.5", 1.5),
        "day": ("date", "2026-01-31", datetime.date(2026, 1, 31)),
        "hour": ("timestamp_ntz", "2026-01-31 05:00:00.000000", datetime.datetime(2026, 1, 31, 5)),
        "local": ("timestamp", "2026-01-31 05:00:00", "2026-01-31 05:00:00"),
        "added": ("long", None, None),
    }
    fields = [{"name": name, "type": each[0]} for name, each in columns.items()]
    values = {name: each[1] for name, each in columns.items() if each[1]}
    delta_table(
        [
            {"metaData": {"schemaString": json.dumps({"fields": fields})}},
            {"add": {"path": "old.parquet", "partitionValues": values}},
        ]
    )
    (found,) = find_partitions(find_files(["in"], "out")).values()
    assert {name: each.as_py() for name, each in found.items()} == {
        name: each[2] for name, each in columns.items()
    }


@pytest.mark.parametrize("is_function", [False, True])
def test_partitions_have_the_types_of_the_training(tmp_path: Path, is_function: bool) -> None:
    import joblib
    import pandas as pd
    from sklearn.compose import make_column_transformer
    from sklearn.linear_model import LinearRegression
    from sklearn.pipeline import make_pipeline
    from sklearn.preprocessing import OneHotEncoder

    table = pd.DataFrame({"late": [True, False], "rate": [1.5, 2.0], "land": "NA", "y": [3, 0]})
    if is_function:
        code = "def predict(late, rate):\n    return rate * 2 * (late & True)\n"
        (tmp_path / "zoo_rates.py").write_text(code)
    else:
        encoder = make_column_transformer((OneHotEncoder(), ["land"]), remainder="passthrough")
        model = make_pipeline(encoder, LinearRegression()).fit(table.drop(columns="y"), table.y)
        joblib.dump(model, tmp_path / "m.joblib")
    table.to_parquet(tmp_path / "in", partition_cols=["late", "rate", "land"])
    entry = Entry("zoo_rates:predict" if is_function else "m.joblib", table, dict)
    with in_process(add(entry, tmp_path)) as served:
        served.score(tmp_path / "in", tmp_path / "out")
    found = pd.concat(map(pd.read_parquet, (tmp_path / "out").rglob("*.parquet")))
    assert found["predict"].tolist() == pytest.approx(found["y"].tolist())
