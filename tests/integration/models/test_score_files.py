"""Scoring with files as inputs, with bad rows, and with renamed outputs."""

from __future__ import annotations

import base64
import csv
import os
from pathlib import Path

import numpy as np
import pytest

from grampus.domain.model import ModelFormat, Signature, Tensor
from grampus.tasks.models.model import Model
from grampus.tasks.wrong_input import WrongInput
from tests.integration.models.test_models_open import version, write
from tests.integration.models.test_score_tables import failure, folder, score, text

pytestmark = pytest.mark.serving
__all__ = ["folder"]


class Sizes(Model):
    """Returns the size of each file, and a wide output like an embedding."""

    signature = Signature((Tensor("image", "BYTES", (-1,)),))
    file_inputs = frozenset({"image"})

    def __init__(self) -> None:
        self.batches: list[int] = []
        self.is_wide = False

    def predict(self, inputs):
        files = inputs["image"].tolist()
        assert {*map(type, files)} == {bytes}
        self.batches.append(len(files))
        if b"damaged" in files:
            raise WrongInput("not an image")
        sizes = np.array([*map(len, files)])
        return {"size": np.tile(sizes[:, None], 200) if self.is_wide else sizes}


@pytest.fixture
def sizes(monkeypatch: pytest.MonkeyPatch) -> Sizes:
    model = Sizes()
    monkeypatch.setattr("grampus.tasks.scoring.table_scoring.open_model", lambda _: model)
    return model


def rows(folder: Path, name: str) -> list[list[str]]:
    return list(csv.reader((folder / "out" / name).read_text().splitlines()))


def parquet(folder: Path, name: str, **columns) -> None:
    import pyarrow as pa
    import pyarrow.parquet as pq

    pq.write_table(pa.table(columns), folder / "in" / name)


def read_parquet(folder: Path, name: str) -> dict:
    import pyarrow.parquet as pq

    return pq.read_table(folder / "out" / name).to_pydict()


def test_each_file_of_a_folder_is_a_row(folder: Path, sizes: Sizes) -> None:
    (folder / "in/cats").mkdir()
    for name in ("cats/a.jpg", "_DSC1.jpg", ".DS_Store", os.fsdecode(b"z\xff.jpg")):
        text(folder, name, b"\xff\xd8\0")
    assert score(folder, "in") == {"rows": 3, "files": 1, "before": 0}
    assert rows(folder, "in.csv") == [
        ["path", "size"], ["_DSC1.jpg", "3"], ["cats/a.jpg", "3"], ["z\\xff.jpg", "3"]
    ]  # fmt: skip


def test_a_function_without_a_signature_gets_the_files(folder: Path) -> None:
    write(folder / "model", "file_sizes.py", "def size(photo):\n    return [*map(len, photo)]\n")
    version(folder / "model", ModelFormat.CALLABLE, "file_sizes:size")
    text(folder, "a.jpg", b"\xff\xd8\0")
    score(folder)
    assert rows(folder, "in.csv") == [["path", "predict"], ["a.jpg", "3"]]


def test_only_groups_with_a_changed_file_are_scored_again(folder, sizes, monkeypatch) -> None:
    monkeypatch.setattr("grampus.tasks.scoring.pieces.PIECE_FILES", 40)
    for number in range(50):
        text(folder, f"{number:02}.jpg", b"x")
    assert score(folder, "in/*.jpg") == {"rows": 50, "files": 2, "before": 0}
    assert sizes.batches == [32, 8, 10]
    text(folder, "49.jpg", b"longer")
    assert score(folder, "in/*.jpg", "run-2") == {"rows": 10, "files": 1, "before": 1}
    assert rows(folder, "in-00002.csv")[-1] == ["49.jpg", "6"]
    text(folder, "00.jpg", b"y")  # It has the same size.
    os.utime(folder / "in/00.jpg", (1, 1))
    assert score(folder, "in/*.jpg", "run-3") == {"rows": 40, "files": 1, "before": 1}
    for path in (folder / "in").glob("[1-4]*"):
        path.unlink()
    score(folder, "in/*.jpg", "run-4")
    assert [path.name for path in (folder / "out").glob("*.csv")] == ["in.csv"]


def test_a_bad_file_is_named_or_marked(folder: Path, sizes: Sizes) -> None:
    text(folder, "a.jpg", b"good")
    text(folder, "b.jpg", b"damaged")
    assert failure(folder) == "in/b.jpg: not an image"
    assert score(folder, on_error="mark")["errors"] == 1
    assert rows(folder, "in.csv")[1:] == [["a.jpg", "4", ""], ["b.jpg", "", "not an image"]]


def test_rows_can_name_their_version(folder: Path, sizes: Sizes) -> None:
    text(folder, "a.jpg", b"good")
    for name in ("m@1", "m@2"):  # They have the same files.
        score(folder, "in", name, version=name, on_error="mark", version_column="by")
        assert [row[2:] for row in rows(folder, "in.csv")] == [
            ["error", "by"],
            ["", name],
        ]
    assert "has a column 'path' already" in failure(folder, version_column="path")


def test_a_table_among_the_files_gets_advice(folder: Path, sizes: Sizes) -> None:
    text(folder, "a.jpg", b"good")
    text(folder, "labels.csv", "name,label\na.jpg,cat\n")
    for pattern in ("in", "in/*"):
        assert "a pattern that matches no tables" in failure(folder, pattern=pattern)


def test_tables_contain_files_as_bytes_or_base64(folder: Path, sizes: Sizes) -> None:
    import pyarrow as pa

    content = b"\xff\xd8\0\0"
    encoded = base64.b64encode(content).decode()
    parquet(folder, "plain.parquet", image=[content])
    parquet(folder, "large.parquet", image=pa.array([content], pa.large_binary()))
    parquet(folder, "dataset.parquet", image=[{"bytes": content, "path": "a.jpg"}])
    text(folder, "one.csv", f'image\n{encoded}\n"data:image/jpeg;base64,{encoded}"\n')
    score(folder, keep=())
    for name in ("plain", "large", "dataset"):
        assert read_parquet(folder, f"{name}.parquet") == {"size": [4]}
    assert rows(folder, "one.csv") == [["size"], ["4"], ["4"]]


def test_a_path_in_a_table_is_never_opened(folder: Path, sizes: Sizes) -> None:
    photo = folder / "a.jpg"
    photo.write_bytes(b"good")
    text(folder, "one.csv", f"image\n{photo}\n")
    parquet(folder, "two.parquet", image=[{"bytes": None, "path": str(photo)}])
    for name in ("one.csv", "two.parquet"):
        assert "Paths and URLs in a table are never opened" in failure(folder, pattern=f"in/{name}")
    assert sizes.batches == []


def test_bad_rows_are_marked_and_counted(folder: Path, monkeypatch) -> None:
    monkeypatch.setenv("GRAMPUS_METRICS", str(folder / "metrics"))
    text(folder, "one.csv", "a,b\n1,2\nx,2\n3,4\n5,y\n")
    text(folder, "two.csv", "a,b\n")
    assert score(folder, on_error="mark") == {"rows": 4, "files": 2, "before": 0, "errors": 2}
    assert rows(folder, "one.csv") == [
        ["a", "b", "Y", "error"],
        ["1", "2", "21", ""],
        ["x", "2", "", "column a: has 'x', but the model takes FP32"],
        ["3", "4", "43", ""],
        ["5", "y", "", "column b: has 'y', but the model takes FP32"],
    ]
    assert rows(folder, "two.csv") == [["a", "b", "Y", "error"]]
    warning = (folder / "metrics").read_text()
    assert "2 rows could not be scored" in warning
    assert "one.csv, row 3, column a" in warning
    assert "row 3, column a" in failure(folder, run="run-2")  # Marked results don't count as done.


def test_good_rows_keep_their_predictions_among_both_kinds_of_bad_ones(folder, sizes) -> None:
    sizes.is_wide = True
    files = [None if n % 7 == 0 else b"damaged" if n % 5 == 0 else b"x" * n for n in range(300)]
    parquet(folder, "a.parquet", image=[b"damaged"])  # It waits until the outputs are known.
    parquet(folder, "b.parquet", image=files)
    score(folder, on_error="mark", keep=())
    assert read_parquet(folder, "a.parquet") == {"size": [None], "error": ["not an image"]}
    found = read_parquet(folder, "b.parquet")
    assert found["size"] == [[n] * 200 if n % 7 and n % 5 else None for n in range(300)]
    assert [each is None for each in found["error"]] == [each is not None for each in found["size"]]


def test_a_model_that_scores_no_row_fails(folder: Path, sizes: Sizes) -> None:
    text(folder, "a.jpg", b"damaged")
    assert failure(folder, on_error="mark") == "no row could be scored: in/a.jpg: not an image"


def test_outputs_and_the_error_column_can_be_renamed(folder: Path) -> None:
    text(folder, "one.csv", "a,b,Y,error\n1,2,20,no\n")
    assert "--rename Y=predicted_Y" in failure(folder)
    assert "has no output 'y' to rename: its outputs are Y" in failure(folder, rename={"y": "z"})
    assert "--rename error=scoring_error" in failure(folder, rename={"Y": "z"}, on_error="mark")
    score(folder, rename={"Y": "z", "error": "why"}, on_error="mark")
    assert rows(folder, "one.csv")[0] == ["a", "b", "Y", "error", "z", "why"]
    score(folder, run="run-2", rename={"Y": "other"})
    assert rows(folder, "one.csv") == [[*"abY", "error", "other"], ["1", "2", "20", "no", "21"]]


def test_renaming_an_output_renames_its_numbered_columns() -> None:
    from grampus.tasks.scoring.renaming import result_names

    found = result_names([], ["p_0", "p_1", "p_2"], [], {"p": "chance", "p_1": "late"})
    assert found == ["chance_0", "late", "chance_2"]


def test_a_second_text_that_the_model_does_not_read_gets_a_warning(folder, sizes, capsys) -> None:
    sizes.misplaced_columns = frozenset({"text_pair"})
    parquet(folder, "a.parquet", image=[b"a"], text_pair=["b"], id=[1])
    score(folder, "in/a.parquet")
    (warning,) = [line for line in capsys.readouterr().out.splitlines() if "warning" in line]
    assert warning.endswith("the model doesn't read the column 'text_pair'")


def test_the_results_of_other_files_in_a_folder_are_not_replaced(folder: Path, sizes) -> None:
    for name in ("a1.jpg", "a2.jpg", "b1.jpg"):
        text(folder, name, b"\xff")
    score(folder, "in/a*")
    assert "out/in.csv has the results of in/a1.jpg" in failure(folder, pattern="in/b*")
    (folder / "in/a1.jpg").unlink()
    score(folder, "in")
    assert [row[0] for row in rows(folder, "in.csv")] == ["path", "a2.jpg", "b1.jpg"]
