"""Scoring of Parquet and CSV files: results, what is done again, files as people save them, and
what is said about those that cannot be scored."""

from __future__ import annotations

import bz2
import csv
import gzip
import lzma
import pickle
from pathlib import Path

import pytest

from grampus.domain.model import Signature, Tensor
from grampus.domain.workflow import Score
from grampus.tasks.failure import TaskFailure
from grampus.tasks.scoring.files import is_visible
from tests.integration.models.test_models_open import onnx_version, version, write
from tests.support.samples.onnx_models import linear_onnx

pytestmark = pytest.mark.serving

#: Y = a + 10 b
COLUMNS = Signature((Tensor("X", "FP32", (-1, 2), ("a", "b")),), (Tensor("Y", "FP32", (-1, 1)),))


@pytest.fixture
def folder(tmp_path: Path) -> Path:
    """A folder with a model, and with room for files and results."""
    onnx_version(tmp_path / "model", linear_onnx([[1], [10]], [0]), signature=COLUMNS)
    (tmp_path / "in").mkdir()
    return tmp_path


def score(folder: Path, pattern: str = "in/*", run: str = "run-1", task: str = "part", **fields):
    from grampus.tasks.scoring.table_scoring import score_tables

    version = fields.pop("version", "")
    action = Score("m", (pattern,), "out", **fields)
    source, target = [str(folder / pattern)], str(folder / "out")
    return score_tables(action, str(folder / "model"), source, target, run, task, version)


def text(folder: Path, name: str, content: str | bytes) -> None:
    data = content.encode() if isinstance(content, str) else content
    (folder / "in" / name).write_bytes(data)


def failure(folder: Path, **fields) -> str:
    with pytest.raises(TaskFailure) as found:
        score(folder, **fields)
    return str(found.value).replace(f"{folder}/", "")


def test_parquet_keeps_its_columns_and_gets_those_of_the_model(folder: Path) -> None:
    import pandas as pd

    table = pd.DataFrame({"id": ["x", "y"], "b": [2, 4], "extra": [None, 1.5], "a": [1.0, 3.0]})
    table.to_parquet(folder / "in" / "one.parquet")
    assert score(folder) == {"rows": 2, "files": 1, "before": 0}
    found = pd.read_parquet(folder / "out" / "one.parquet")
    pd.testing.assert_frame_equal(found.drop(columns="Y"), table)
    assert found["Y"].tolist() == [21, 43]


def test_only_chosen_columns_are_kept(folder: Path) -> None:
    text(folder, "one.csv", "id,a,b\nx,1,2\n")
    score(folder, keep=("id",))
    assert (folder / "out/one.csv").read_text() == "id,Y\nx,21\n"


def test_csv_files_as_people_save_them(folder: Path) -> None:
    text(folder, "plain.csv", 'b,"a",note\n2,1,"x, ""y""\nz"\n\n4,3,007\n')
    text(folder, "excel.csv", "\ufeffa;b;größe\r\n1,5;2;\r\nNA;4;x\r\n".encode())
    text(folder, "unicode.txt", "a\tb\r\n1\t2\r\n".encode("utf-16"))
    text(folder, "unmarked.csv", "a,b\n1,2\n".encode("utf-16-le"))
    text(folder, "sep.csv", "sep=|\r\na|b\r\n1|2\r\n")
    text(folder, "spaces.csv", "a, b\n1, 2\n3, 4")
    text(folder, "packed.csv.gz", gzip.compress(b"a,b\n1,2\n"))
    text(folder, "empty.csv", "a,b\n")
    assert score(folder)["rows"] == 10
    out = folder / "out"
    assert (out / "plain.csv").read_text() == ('b,a,note,Y\n2,1,"x, ""y""\nz",21\n4,3,007,43\n')
    assert (out / "excel.csv").read_bytes().decode() == (
        "\ufeffa;b;größe;Y\r\n1,5;2;;21,5\r\nNA;4;x;\r\n"
    )
    assert (out / "unicode.txt").read_bytes().decode() == "\ufeffa\tb\tY\r\n1\t2\t21\r\n"
    assert (out / "unmarked.csv").read_bytes() == b"a,b,Y\n1,2,21\n"
    assert (out / "sep.csv").read_bytes() == b"a|b|Y\r\n1|2|21\r\n"
    assert (out / "spaces.csv").read_text() == "a,b,Y\n1,2,21\n3,4,43\n"
    assert gzip.decompress((out / "packed.csv.gz").read_bytes()) == b"a,b,Y\n1,2,21\n"
    assert (out / "empty.csv").read_text() == "a,b,Y\n"


@pytest.mark.parametrize(
    ("content", "message"),
    [
        ("a,b\n1,2\n3,four\n", "in/f.csv, row 3, column b: has 'four', but the model takes FP32"),
        ("a,b\n1,2\n3\n", "in/f.csv, row 3: has 1 values, but the header has 2: '3'"),
        (b"a,b,c\n1,2,x\n3,4,\xe4\n", "in/f.csv, row 3, column c: is not UTF-8: save the file"),
        ("a,B\n1,2\n", "in/f.csv: there is no column 'b', which the model needs"),
        ("a,b,b\n1,2,3\n", "in/f.csv: there are 2 columns 'b', and the model needs one"),
        ("a,b,Y\n1,2,3\n", "in/f.csv has a column 'Y' already"),
        ("", "in/f.csv has no header"),
    ],
)
def test_a_fault_is_named_with_its_place(folder: Path, content: str | bytes, message: str) -> None:
    text(folder, "f.csv", content)
    assert message in failure(folder)
    assert not (folder / "out/f.csv").exists()


@pytest.mark.parametrize(
    ("content", "message"),
    [
        ('a,b\n1,2\n"1,500",2\n', "row 3, column a: has '1,500', but the model takes FP32: write"),
        ('a,b\n"1,234,567",2\n', "row 2, column a: has '1,234,567', but the model takes FP32"),
        ("a;b\n1,5;2\n1.234,5;2\n", "row 3, column a: has '1.234,5', but the column has commas"),
        ("a;b\n1 234,5;2\n", "row 2, column a: has '1 234,5', but the model takes FP32"),
        ("a;b\n1,234,567;2\n", "row 2, column a: has '1,234,567', but the model takes FP32"),
        ("a;b\n1'234;2\n", 'row 2, column a: has "1\'234", but the model takes FP32'),
        ("a;b\n5%;2\n", "row 2, column a: has '5%', but the model takes FP32"),
        ("a;b\n500;2\n1.500;2\n", "row 3, column a: has '1.500', which can mean 1500 or 1.5000"),
        ("a;b\n500;2\n1,500;2\n", "row 3, column a: has '1,500', which can mean 1500 or 1,5000"),
        ("a;b\n1.500;2,5\n", "row 2, column a: has '1.500', which can mean 1500 or 1.5000"),
    ],
)
def test_no_number_is_read_as_another_one(folder: Path, content: str, message: str) -> None:
    text(folder, "f.csv", content)
    assert f"in/f.csv, {message}" in failure(folder)


def test_decimal_marks_are_read_if_they_are_certain(folder: Path) -> None:
    text(folder, "commas.csv", "a;b\n0,125;1\n1,250;2\n")
    text(folder, "points.tsv", "a\tb\n1.125\t1\n2.250\t2\n")
    text(folder, "mixed.csv", "a;b\n500;1\n1,5000;2\n")
    score(folder)
    assert (folder / "out/commas.csv").read_text() == "a;b;Y\n0,125;1;10,125\n1,250;2;21,25\n"
    assert (folder / "out/points.tsv").read_text() == "a\tb\tY\n1.125\t1\t11.125\n2.250\t2\t22.25\n"
    assert (folder / "out/mixed.csv").read_text() == "a;b;Y\n500;1;510\n1,5000;2;21,5\n"


def test_integers_have_no_thousands_separators(folder: Path) -> None:
    write(folder / "model", "twice.py", "def predict(n):\n    return n * 2\n")
    signature = Signature((Tensor("n", "INT64", (-1,)),), (Tensor("predict", "INT64", (-1,)),))
    version(folder / "model", "callable", "twice:predict", signature=signature)
    text(folder, "f.csv", "n;x\n3,0;\n4;\n")
    score(folder)
    assert (folder / "out/f.csv").read_text() == "n;x;predict\n3,0;;6\n4;;8\n"
    for value in ("2.000", "2,000"):
        text(folder, "f.csv", f"n;x\n{value};\n")
        assert f"row 2, column n: has '{value}', which can mean 2000 or" in failure(folder)
    text(folder, "f.csv", "n;x\n1,5;\n")
    assert failure(folder) == "in/f.csv, row 2, column n: has '1,5', but the model takes INT64"


def test_a_model_without_signature_gets_decimal_commas_as_numbers(folder: Path) -> None:
    write(
        folder / "model", "delay.py", "def predict(distance):\n    return {'t': distance * 2.0}\n"
    )
    version(folder / "model", "callable", "delay:predict")
    text(folder, "f.csv", "flight;distance\nLH 1;500,5\n")
    score(folder)
    assert (folder / "out/f.csv").read_text() == "flight;distance;t\nLH 1;500,5;1001\n"
    text(folder, "f.csv", "flight,distance\nLH 1,900\nLH 2,far\n")
    found = failure(folder)
    assert "in/f.csv, row 2: the model failed: " in found
    assert "column distance has 'far', so the model got texts" in found


def test_a_file_with_a_fault_stops_no_other_one(folder: Path) -> None:
    text(folder, "bad.csv", "a,b\nx,2\n")
    text(folder, "good.csv", "a,b\n1,2\n")
    assert "bad.csv, row 2, column a" in failure(folder)
    assert (folder / "out/good.csv").exists()


def test_a_damaged_file_is_named_and_stops_no_other_one(
    folder: Path, monkeypatch: pytest.MonkeyPatch, capfd: pytest.CaptureFixture[str]
) -> None:
    import pandas as pd

    from grampus.tasks.scoring import pieces

    rows = "a,b\n" + "".join(f"{n},{n * 7 % 1000}\n" for n in range(300_000))
    for suffix, module in (("gz", gzip), ("bz2", bz2), ("xz", lzma)):
        packed = module.compress(rows.encode())
        text(folder, f"a-cut.csv.{suffix}", packed[: len(packed) * 9 // 10])
        text(folder, f"a-head.csv.{suffix}", packed[:20])
        text(folder, f"a-other.csv.{suffix}", b"a,b\n1,2\n")
        middle = len(packed) // 2
        text(folder, f"a-page.csv.{suffix}", packed[:middle] + bytes(99) + packed[middle + 99 :])
    pd.DataFrame({"a": range(9999), "b": 1}).to_parquet(folder / "in/a-page.parquet")
    content = bytearray((folder / "in/a-page.parquet").read_bytes())
    content[4:3000] = bytes(2996)
    text(folder, "a-page.parquet", bytes(content))
    text(folder, "a-foot.parquet", b"PAR1" * 9)
    text(folder, "a-wide.txt", b"\xff\xfe" + "a,b\n1,2\n".encode("utf-16-le") + b"\x00\xd8" * 2)
    text(folder, "good.csv", "a,b\n1,2\n")
    damaged = sorted(path.name for path in (folder / "in").glob("a-*"))
    assert len(damaged) == 15
    for run, size in (("whole", pieces.PIECE_BYTES), ("divided", 10)):
        monkeypatch.setattr(pieces, "PIECE_BYTES", size)
        capfd.readouterr()
        assert "(and 14 more: see the log)" in failure(folder, run=run)
        said = capfd.readouterr().out
        assert [name for name in damaged if f"in/{name}" not in said] == []
        assert [path.name for path in (folder / "out").glob("[!.]*")] == ["good.csv"]


def test_a_file_without_rows_gets_the_columns_of_the_model(folder: Path) -> None:
    write(folder / "model", "double.py", "def predict(a):\n    return {'t': a * 2.0}\n")
    version(folder / "model", "callable", "double:predict")
    text(folder, "empty.csv", "a,b\n")
    score(folder)
    assert (folder / "out/empty.csv").read_text() == "a,b,t\n"


def test_a_file_without_rows_gets_the_columns_of_the_other_results(folder: Path) -> None:
    write(folder / "model", "last.py", "def predict(a):\n    return {'t': a * 0 + a[-1]}\n")
    version(folder / "model", "callable", "last:predict")
    text(folder, "a-empty.csv", "a,b\n")
    message = "in/a-empty.csv has no rows, and the model does not say what it returns"
    assert message in failure(folder)
    assert not (folder / "out/a-empty.csv").exists()
    text(folder, "full.csv", "a,b\n1,2\n")
    assert score(folder, run="run-2") == {"rows": 1, "files": 2, "before": 0}
    assert (folder / "out/a-empty.csv").read_text() == "a,b,t\n"


def test_the_row_is_found_for_which_a_model_fails(folder: Path) -> None:
    write(
        folder / "model",
        "picky.py",
        "def predict(a):\n"
        "    if (a == 7777).any():\n"
        "        raise ValueError('7777 is too much')\n"
        "    return a\n",
    )
    version(folder / "model", "callable", "picky:predict")
    text(folder, "f.csv", "a,z\n" + "".join(f"{n},x\n" for n in range(20_000)))
    expected = "in/f.csv, row 7779: the model failed: ValueError: 7777 is too much"
    assert failure(folder) == expected


def test_columns_have_to_be_named_for_a_model_without_names(folder: Path) -> None:
    onnx_version(folder / "model", linear_onnx([[1], [10]], [0]))
    text(folder, "f.csv", "b,a\n2,1\n")
    assert "does not say which: name them in training order" in failure(folder)
    score(folder, columns=("a", "b"))
    assert (folder / "out/f.csv").read_text() == "b,a,Y\n2,1,21\n"


def test_the_only_column_of_a_model_can_be_named_too(folder: Path) -> None:
    onnx_version(folder / "model", linear_onnx([[10]], [0]))
    text(folder, "f.csv", "b,a\n2,1\n")
    assert "the model takes 1 column as X, but does not say which" in failure(folder)
    assert "the model takes 1 column as X, not 2: a,b" in failure(folder, columns=("a", "b"))
    score(folder, columns=("a",))
    assert (folder / "out/f.csv").read_text() == "b,a,Y\n2,1,10\n"


def test_a_pipeline_gets_texts_and_numbers_as_in_its_training(folder: Path) -> None:
    import pandas as pd
    from sklearn.compose import make_column_transformer
    from sklearn.linear_model import LinearRegression
    from sklearn.pipeline import make_pipeline
    from sklearn.preprocessing import OneHotEncoder

    table = pd.DataFrame({"carrier": ["AA", "UA", "UA", "AA"], "delay": [1, 2, 3, 4]})
    for unknown in ("error", "ignore"):
        encoder = (OneHotEncoder(handle_unknown=unknown), ["carrier"])
        steps = make_column_transformer(encoder, remainder="passthrough"), LinearRegression()
        pipeline = make_pipeline(*steps).fit(table, [11, 22, 23, 14])
        write(folder / "model", "model.pkl", pickle.dumps(pipeline))
        version(folder / "model", "sklearn", "model.pkl")
        table[["delay", "carrier"]].to_csv(folder / "in/f.csv", index=False)
        score(folder, run=unknown)
        found = pd.read_csv(folder / "out/f.csv")["predict"]
        assert found.tolist() == pytest.approx([11, 22, 23, 14])


def test_only_what_is_missing_or_changed_is_done_again(folder: Path) -> None:
    for name in ("one", "two", "three"):
        text(folder, f"{name}.csv", "a,b\n1,2\n")
    assert score(folder) == {"rows": 3, "files": 3, "before": 0}
    assert score(folder, run="run-2") == {"rows": 0, "files": 0, "before": 3}
    text(folder, "one.csv", "a,b\n1,2\n3,4\n")
    (folder / "out/two.csv").unlink()
    assert score(folder, run="run-3") == {"rows": 3, "files": 2, "before": 1}
    onnx_version(folder / "model", linear_onnx([[2], [10]], [0]), signature=COLUMNS)
    assert score(folder, run="run-4") == {"rows": 4, "files": 3, "before": 0}
    assert (folder / "out/three.csv").read_text() == "a,b,Y\n1,2,22\n"


def test_the_tasks_of_a_run_share_the_work(folder: Path) -> None:
    for number in range(20):
        text(folder, f"{number}.csv", "a,b\n1,2\n")
    # The first attempt of task 0 claimed a piece and was lost: only task 0 does that piece.
    from grampus.tasks.scoring import table_scoring

    claimed = []
    original = table_scoring.Scorer.score

    def lost(self, piece, *_):
        claimed.append(piece.result)
        raise KeyboardInterrupt

    table_scoring.Scorer.score = lost
    try:
        with pytest.raises(KeyboardInterrupt):
            score(folder, task="part_0", parts=2)
    finally:
        table_scoring.Scorer.score = original
    assert score(folder, task="part_1", part=1, parts=2)["files"] == 19
    assert not (folder / "out" / claimed[0]).exists()
    assert score(folder, task="part_0", parts=2) == {"rows": 1, "files": 1, "before": 0}
    assert len(list((folder / "out").glob("*.csv"))) == 20


def test_without_links_each_piece_belongs_to_one_task(
    folder: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    def refuse(*_: object) -> None:
        raise PermissionError(1, "Operation not permitted")

    monkeypatch.setattr("os.symlink", refuse)
    for number in range(20):
        text(folder, f"{number}.csv", "a,b\n1,2\n")
    done = [score(folder, task=f"part_{n}", part=n, parts=3)["files"] for n in range(3)]
    assert (sum(done), max(done) < 20) == (20, True)


def test_a_file_that_changes_meanwhile_has_no_result(folder: Path) -> None:
    write(
        folder / "model",
        "slow.py",
        "import os\n\ndef predict(a):\n"
        f"    with open({str(folder / 'in/f.csv')!r}, 'a') as file:\n"
        "        file.write('3\\n')\n"
        "    return a * 2\n",
    )
    version(folder / "model", "callable", "slow:predict")
    text(folder, "f.csv", "a\n1\n2\n")
    assert failure(folder) == "in/f.csv has changed while it was scored: start again"
    assert not (folder / "out/f.csv").exists()


def test_large_files_are_divided(folder: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    import pandas as pd

    from grampus.tasks.scoring import csv_format, parquet_table, pieces

    for module in (csv_format, parquet_table, pieces):
        monkeypatch.setattr(module, "PIECE_BYTES", 10_000)
    monkeypatch.setattr(csv_format, "_BLOCK", 777)
    rows = [{"a": n, "b": n % 7, "note": 'x\ny, "z"\n' * (n % 3)} for n in range(3000)]
    table = pd.DataFrame(rows)
    table.to_csv(folder / "in/large.csv", index=False)
    table.to_parquet(folder / "in/large.parquet", row_group_size=500, compression=None)
    assert score(folder)["rows"] == 6000
    for kind, read in (("csv", pd.read_csv), ("parquet", pd.read_parquet)):
        parts = sorted((folder / "out").glob(f"large-*.{kind}"))
        assert len(parts) > 2, kind
        found = pd.concat(map(read, parts), ignore_index=True)
        assert found["a"].tolist() == table["a"].tolist()
        assert found["Y"].tolist() == [n + 10 * (n % 7) for n in range(3000)]
        assert found["note"].fillna("").tolist() == table["note"].tolist()
    # A fault in the middle has the row of the whole file.
    with (folder / "in/large.csv").open("a", newline="") as file:
        csv.writer(file).writerow(["oops", 1, ""])
    blank = sum(1 for row in rows if not row["note"])
    assert blank
    assert "large.csv, row 3002, column a: has 'oops'" in failure(folder, run="run-2")
    # The file becomes small: results of pieces that are gone disappear.
    text(folder, "large.csv", "a,b,note\n1,2,\n")
    score(folder, run="run-3")
    assert [path.name for path in (folder / "out").glob("*.csv")] == ["large.csv"]


def test_a_file_with_stray_quotes_is_not_divided(
    folder: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    from grampus.tasks.scoring import csv_format, pieces

    for module in (csv_format, pieces):
        monkeypatch.setattr(module, "PIECE_BYTES", 1000)
    text(folder, "f.csv", "a,b,size\n" + '1,2,5" pipe\n' * 1001)
    assert score(folder) == {"rows": 1001, "files": 1, "before": 0}


def test_where_files_are_missing_is_said(folder: Path) -> None:
    assert "no file matches" in failure(folder, pattern="in/*.csv")
    text(folder, "notes.xlsx", b"")
    assert "in/notes.xlsx is neither Parquet nor CSV" in failure(folder)


def test_what_this_account_cannot_list_is_not_visible(
    folder: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    (folder / "in/2026/closed").mkdir(parents=True)
    for pattern in ("in/*.csv", "in/a.csv", "in", "in/2026", "in/*"):
        assert is_visible(str(folder / pattern)), pattern
    for pattern in ("none/*.csv", "none/a.csv", "in/*/*.csv", "in/**/*.csv"):
        assert not is_visible(str(folder / pattern)), pattern
    # Tests may run as root, which can list every folder.
    monkeypatch.setattr("os.access", lambda path, mode: not str(path).endswith("closed"))
    assert is_visible(str(folder / "in/*.csv"))
    for pattern in ("in", "in/*", "in/2026", "in/2026/closed", "in/2026/closed/*.csv"):
        assert not is_visible(str(folder / pattern)), pattern


def test_results_are_not_scored_again(folder: Path) -> None:
    text(folder, "one.csv", "a,b\n1,2\n")
    score(folder, pattern="**/*.csv")
    assert score(folder, pattern="**/*.csv", run="run-2")["before"] == 1
    with pytest.raises(TaskFailure, match="the results need a folder of their own"):
        score(folder, pattern="out")


def test_lists_in_parquet_are_rows_of_a_matrix(folder: Path) -> None:
    import pandas as pd

    onnx_version(folder / "model", linear_onnx([[1], [10]], [0]))
    table = pd.DataFrame({"X": [[1.0, 2.0], [3.0, 4.0]]})
    table.to_parquet(folder / "in/f.parquet")
    score(folder)
    assert pd.read_parquet(folder / "out/f.parquet")["Y"].tolist() == [21, 43]


def test_a_result_appears_whole_or_not_at_all(folder: Path) -> None:
    text(folder, "f.csv", "a,b\n" + "1,2\n" * 500_000 + "x,2\n")
    failure(folder)
    left = [path for path in (folder / "out").rglob("*") if path.is_file() and path.stat().st_size]
    assert left == []
