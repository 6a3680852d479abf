"""Each format of models opens, says what it takes, and predicts; what is wrong with a model or its
inputs is said in one sentence."""

from __future__ import annotations

import hashlib
import os
import pickle
import subprocess
import sys
from pathlib import Path
from types import SimpleNamespace

import numpy as np
import pytest

from grampus.domain.model import Manifest, ModelFile, ModelFormat, Signature, Tensor
from grampus.tasks.failure import TaskFailure
from grampus.tasks.models import gpus
from grampus.tasks.models.onnx_file import read_onnx
from grampus.tasks.models.opening import open_model
from grampus.tasks.models.tensors import check_inputs
from grampus.tasks.wrong_input import WrongInput
from tests.support.samples.onnx_models import linear_onnx

pytestmark = pytest.mark.serving

ROWS = np.array([[1, 2], [3, 4], [5, 6]], np.float32)


def version(folder: Path, format_: ModelFormat, entry: str, **fields) -> Path:
    """Writes the manifest for what is in `folder/files`, and returns `folder`."""
    paths = [path for path in sorted((folder / "files").rglob("*")) if path.is_file()]
    files = tuple(
        ModelFile(
            str(path.relative_to(folder / "files")),
            path.stat().st_size,
            (hashlib.sha256(path.read_bytes()).hexdigest(),),
        )
        for path in paths
    )
    (folder / "manifest.json").write_bytes(Manifest(format_, files, entry, **fields).content())
    return folder


def write(folder: Path, name: str, content: bytes | str) -> None:
    path = folder / "files" / name
    path.parent.mkdir(parents=True, exist_ok=True)
    path.write_bytes(content.encode() if isinstance(content, str) else content)


def onnx_version(folder: Path, content: bytes, **fields) -> Path:
    write(folder, "model.onnx", content)
    return version(folder, ModelFormat.ONNX, "model.onnx", **fields)


# ONNX


def test_an_onnx_model_predicts(tmp_path: Path) -> None:
    model = open_model(onnx_version(tmp_path, linear_onnx([[1], [10]], [0.5])))
    assert model.signature == Signature(
        (Tensor("X", "FP32", (-1, 2)),), (Tensor("Y", "FP32", (-1, 1)),)
    )
    check_inputs(model.signature, {"X": ROWS})
    assert model.predict({"X": ROWS})["Y"].tolist() == [[21.5], [43.5], [65.5]]


@pytest.mark.parametrize(
    ("reserved", "has_cuda", "starts", "warning"),
    [
        ("", True, True, ""),
        ("GPU-1", True, True, ""),
        ("GPU-1,GPU-2", True, True, "2 GPUs are reserved, but the model uses 1"),
        ("GPU-1", True, False, "onnxruntime could not start on the GPU"),
        ("GPU-1", False, False, "lists onnxruntime-gpu"),
    ],
)
def test_onnx_uses_a_reserved_gpu_or_warns(
    tmp_path: Path, monkeypatch, reserved: str, has_cuda: bool, starts: bool, warning: str
) -> None:
    cuda, cpu = "CUDAExecutionProvider", "CPUExecutionProvider"
    asked = []

    def session(model, options, providers):
        asked.extend(providers)
        return SimpleNamespace(get_providers=lambda: providers if starts else [cpu])

    monkeypatch.setenv("GRAMPUS_GPUS", reserved)
    monkeypatch.setattr("onnxruntime.InferenceSession", session)
    monkeypatch.setattr("onnxruntime.get_available_providers", lambda: [cuda] * has_cuda + [cpu])
    monkeypatch.setattr("onnxruntime.preload_dlls", lambda: None, raising=False)
    model = open_model(onnx_version(tmp_path, linear_onnx([[1], [10]], [0.5])))
    assert asked == ([cuda, cpu] if reserved and has_cuda else [cpu])
    found = gpus.idle_gpu_warning(model, has_predicted=False)
    assert warning in found
    assert bool(found) == bool(warning)


@pytest.mark.parametrize(
    ("opened", "children", "warns"),
    [("/dev/null", "", True), ("/dev/nvidia0", "", False), ("/dev/null", "12 ", False)],
)
def test_a_function_that_opens_no_gpu_gets_a_warning(
    tmp_path: Path, monkeypatch, opened: str, children: str, warns: bool
) -> None:
    for folder in ("fd", "task/1"):
        (tmp_path / folder).mkdir(parents=True)
    (tmp_path / "fd/3").symlink_to(opened)
    (tmp_path / "task/1/children").write_text(children)
    monkeypatch.setattr(gpus, "_OWN_PROCESS", tmp_path)
    monkeypatch.setenv("GRAMPUS_GPUS", "GPU-1")
    model = open_model(version(tmp_path, ModelFormat.CALLABLE, "numpy:negative"))
    assert not gpus.idle_gpu_warning(model, has_predicted=False)
    assert ("hasn't opened the GPU" in gpus.idle_gpu_warning(model, has_predicted=True)) == warns


def test_columns_can_be_given_one_by_one(tmp_path: Path) -> None:
    signature = Signature((Tensor("X", "FP32", (-1, 2), ("a", "b")),))
    content = linear_onnx([[1], [10]], [0])
    model = open_model(onnx_version(tmp_path, content, signature=signature))
    inputs = {"b": np.array([2, 4]), "a": np.array([1.0, 3.0])}
    check_inputs(model.signature, inputs)
    assert model.predict(inputs)["Y"].tolist() == [[21], [43]]


def test_weights_come_from_files_of_the_model_only(tmp_path: Path) -> None:
    weights = np.array([[1], [10]], np.float32).tobytes()
    write(tmp_path / "good", "weights.bin", weights)
    content = linear_onnx([[1], [10]], [0], external="weights.bin")
    model = open_model(onnx_version(tmp_path / "good", content))
    assert model.predict({"X": ROWS})["Y"].tolist() == [[21], [43], [65]]
    (tmp_path / "secret.bin").write_bytes(weights)
    for name in ("../../secret.bin", str(tmp_path / "secret.bin"), "missing.bin"):
        folder = onnx_version(tmp_path / "bad", linear_onnx([[1], [10]], [0], external=name))
        with pytest.raises(TaskFailure, match="which is not a file of this model"):
            open_model(folder)


def test_operators_of_other_libraries_are_refused(tmp_path: Path) -> None:
    folder = onnx_version(tmp_path, linear_onnx([[1]], [0], domain="ai.example"))
    with pytest.raises(TaskFailure, match=r"operators of 'ai\.example', which need a library"):
        open_model(folder)


@pytest.mark.parametrize("content", [b"", b"hello, world", linear_onnx([[1]], [0])[:-40]])
def test_a_file_that_is_no_onnx_model_is_refused(tmp_path: Path, content: bytes) -> None:
    with pytest.raises(TaskFailure, match=r"model\.onnx cannot be opened as ONNX"):
        open_model(onnx_version(tmp_path, content))


def test_an_onnx_model_of_a_newer_library_is_refused_with_the_remedy(tmp_path: Path) -> None:
    content = linear_onnx([[1]], [0])
    # The file begins with its IR version, and ends with that of its operators.
    for newer in (b"\x08\x63" + content[2:], content[:-1] + b"\x63"):
        with pytest.raises(TaskFailure, match="; the model was written for a newer") as failure:
            open_model(onnx_version(tmp_path, newer))
        assert "onnxruntime_src" not in str(failure.value)


def test_the_signature_is_read_without_any_library(tmp_path: Path) -> None:
    write(tmp_path, "model.onnx", linear_onnx([[1], [10]], [0.5]))
    code = (
        "import sys; from pathlib import Path\n"
        "from grampus.tasks.models.onnx_file import read_onnx\n"
        "print(read_onnx(Path(sys.argv[1])).signature.inputs[0].name)\n"
        "assert not {'numpy', 'onnxruntime'} & set(sys.modules)"
    )
    path = tmp_path / "files/model.onnx"
    done = subprocess.run([sys.executable, "-c", code, path], capture_output=True, text=True)
    assert (done.stdout, done.stderr) == ("X\n", "")
    assert list(read_onnx(path).initializers) == ["W", "B"]


# Inputs


@pytest.mark.parametrize(
    ("inputs", "message"),
    [
        ({}, "the input 'X' is missing: the model takes X FP32 [-1, 2]"),
        ({"X": ROWS, "Z": ROWS}, "there is no input 'Z'"),
        ({"X": ROWS[:, :1]}, "the model takes X FP32 [-1, 2], not FP32 [3, 1]"),
        ({"X": ROWS[0]}, "not FP32 [2]"),
        ({"X": ROWS.astype(np.float64)}, "not FP64 [3, 2]"),
        ({"X": ROWS.astype(complex)}, "complex128 is not a type"),
    ],
)
def test_wrong_inputs_are_refused(inputs, message: str) -> None:
    with pytest.raises(WrongInput) as found:
        check_inputs(Signature((Tensor("X", "FP32", (-1, 2)),)), inputs)
    assert message in str(found.value)


def test_inputs_need_the_same_number_of_rows() -> None:
    signature = Signature((Tensor("a", "FP32", (-1,)), Tensor("b", "FP32", (-1,))))
    check_inputs(signature, {"a": ROWS[:, 0], "b": ROWS[:, :1]})  # A column is a column.
    with pytest.raises(WrongInput, match="differ in their number of rows"):
        check_inputs(signature, {"a": ROWS[:, 0], "b": ROWS[:2, 0]})


# scikit-learn and MLflow


def classifier(rows=ROWS):
    from sklearn.linear_model import SGDClassifier

    return SGDClassifier(loss="log_loss", random_state=0).fit(rows, ["fine", "fine", "late"])


def test_a_pickled_estimator_predicts(tmp_path: Path) -> None:
    estimator = classifier()
    write(tmp_path, "model.pkl", pickle.dumps(estimator))
    model = open_model(version(tmp_path, ModelFormat.SKLEARN, "model.pkl"))
    assert model.signature == Signature((Tensor("X", "FP64", (-1, 2)),))
    found = model.predict({"X": ROWS})
    assert found["predict"].tolist() == estimator.predict(ROWS).tolist()
    assert found["predict_proba"].shape == (3, 2)


def test_a_file_of_skops_predicts_and_is_saved_as_one(tmp_path: Path) -> None:
    import skops.io

    path = tmp_path / "files" / "model.skops"
    path.parent.mkdir()
    skops.io.dump(classifier(ROWS.astype(float)), path)
    model = open_model(version(tmp_path, ModelFormat.SKLEARN, "model.skops"))
    before = model.predict({"X": ROWS})["predict_proba"]
    model.learn({"x": ROWS.astype(float), "y": np.array(["late", "late", "fine"])})
    model.save(path.parent)
    again = open_model(version(tmp_path, ModelFormat.SKLEARN, "model.skops"))
    after = again.predict({"X": ROWS})["predict_proba"]
    assert after.tolist() == model.predict({"X": ROWS})["predict_proba"].tolist()
    assert after.tolist() != before.tolist()


def test_an_estimator_that_knows_its_columns_takes_them(tmp_path: Path) -> None:
    import pandas as pd

    estimator = classifier(pd.DataFrame(ROWS, columns=["a", "b"]))
    write(tmp_path, "model.pkl", pickle.dumps(estimator))
    model = open_model(version(tmp_path, ModelFormat.SKLEARN, "model.pkl"))
    whole = model.predict({"X": ROWS.astype(float)})  # A warning would be an error here.
    columns = {"b": ROWS[:, 1], "a": ROWS[:, 0]}
    check_inputs(model.signature, columns)
    assert model.predict(columns)["predict"].tolist() == whole["predict"].tolist()


def test_a_pipeline_for_a_table_with_texts_takes_its_columns(tmp_path: Path) -> None:
    import pandas as pd
    from sklearn.compose import make_column_transformer
    from sklearn.linear_model import LogisticRegression
    from sklearn.pipeline import make_pipeline
    from sklearn.preprocessing import OneHotEncoder

    table = pd.DataFrame({"carrier": ["AA", "UA", "AA"], "wind": [1.0, 2.0, 9.0]})
    encode = make_column_transformer((OneHotEncoder(), ["carrier"]), remainder="passthrough")
    estimator = make_pipeline(encode, LogisticRegression()).fit(table, ["fine", "fine", "late"])
    write(tmp_path, "model.pkl", pickle.dumps(estimator))
    model = open_model(version(tmp_path, ModelFormat.SKLEARN, "model.pkl"))
    assert model.signature is None
    assert list(model.input_names(["id", "wind", "carrier"])) == ["carrier", "wind"]
    columns = {"wind": table["wind"].to_numpy(), "carrier": np.array(["AA", "UA", "AA"], object)}
    assert model.predict(columns)["predict"].tolist() == estimator.predict(table).tolist()
    with pytest.raises(WrongInput, match="takes the columns carrier, wind; missing: carrier"):
        model.predict({"wind": columns["wind"], "id": columns["wind"]})


@pytest.mark.parametrize("protocol", [2, 5])
def test_a_pickle_that_was_cut_off_is_said_to_be(tmp_path: Path, protocol: int) -> None:
    write(tmp_path, "model.joblib", pickle.dumps(classifier(), protocol=protocol)[:200])
    with pytest.raises(TaskFailure, match=r"model\.joblib is not complete"):
        open_model(version(tmp_path, ModelFormat.SKLEARN, "model.joblib"))


def test_a_missing_library_is_named_with_the_way_to_get_it(tmp_path: Path) -> None:
    write(tmp_path, "model.pkl", b"cno_such_library\nModel\n.")
    with pytest.raises(TaskFailure, match=r"'no_such_library'.*--env requirements\.txt"):
        open_model(version(tmp_path, ModelFormat.SKLEARN, "model.pkl"))


@pytest.mark.filterwarnings("ignore")
def test_a_model_of_mlflow_predicts(tmp_path: Path) -> None:
    import mlflow.sklearn

    os.environ.setdefault("MLFLOW_DISABLE_TELEMETRY", "true")
    estimator = classifier()
    mlflow.sklearn.save_model(estimator, str(tmp_path / "files"), pip_requirements=["numpy"])
    model = open_model(version(tmp_path, ModelFormat.MLFLOW, "MLmodel"))
    found = model.predict({"input-0": ROWS})
    assert {name: array.tolist() for name, array in found.items()} == {
        "predict": estimator.predict(ROWS).tolist()
    }


@pytest.mark.parametrize("folder", ["", "artifacts/inner/"])
def test_a_model_of_mlflow_opens_no_file_outside_of_its_folder(tmp_path: Path, folder: str) -> None:
    """Such a version can only come from a program that has not checked it."""
    opened = tmp_path / "opened"
    (tmp_path / "other.pkl").write_bytes(b"cos\nmkdir\n(V%b\ntR." % str(opened).encode())
    text = "flavors: {python_function: {loader_module: mlflow.sklearn, model_path: %s}}\n"
    write(tmp_path, "MLmodel", text % "model.pkl")
    write(tmp_path, f"{folder}MLmodel", text % (tmp_path / "other.pkl"))
    with pytest.raises(TaskFailure, match=f"^{folder}MLmodel: .*model_path is outside of the fold"):
        open_model(version(tmp_path, ModelFormat.MLFLOW, "MLmodel"))
    assert not opened.exists()


# Callables


def test_a_function_gets_its_inputs_by_name(tmp_path: Path) -> None:
    write(tmp_path, "own_function.py", "def double(x, scale=2):\n    return x * scale\n")
    model = open_model(version(tmp_path, ModelFormat.CALLABLE, "own_function:double"))
    assert model.predict({"x": ROWS[:, 0]})["predict"].tolist() == [2, 6, 10]
    with pytest.raises(WrongInput, match=r"double\(x, scale=2\): missing a required argument: 'x'"):
        model.predict({"y": ROWS})


def test_a_class_is_made_once_with_its_folder(tmp_path: Path) -> None:
    write(tmp_path, "factor.txt", "3")
    write(
        tmp_path,
        "own_class.py",
        "class Scaled:\n"
        "    def __init__(self, folder):\n"
        "        self.factor = int((folder / 'factor.txt').read_text())\n"
        "    def predict(self, **inputs):\n"
        "        return {name: x * self.factor for name, x in inputs.items()}\n",
    )
    model = open_model(version(tmp_path, ModelFormat.CALLABLE, "own_class:Scaled"))
    assert model.predict({"x": ROWS[:, 0]})["x"].tolist() == [3, 9, 15]


def test_a_method_is_refused_with_the_remedy(tmp_path: Path) -> None:
    write(tmp_path, "own_method.py", "class Own:\n    def predict(self, x):\n        return x\n")
    with pytest.raises(
        TaskFailure, match=r"own_method:Own\.predict is a method.* the class instead"
    ):
        open_model(version(tmp_path, ModelFormat.CALLABLE, "own_method:Own.predict"))


def test_a_callable_that_is_missing_is_named(tmp_path: Path) -> None:
    write(tmp_path, "own_empty.py", "")
    with pytest.raises(TaskFailure, match="the module own_empty has no 'predict'"):
        open_model(version(tmp_path, ModelFormat.CALLABLE, "own_empty:predict"))


def test_a_library_that_reports_its_use_is_told_not_to(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    for before, after in ((None, "1"), ("0", "0")):
        monkeypatch.delenv("ORT_DISABLE_TELEMETRY", raising=False)
        if before is not None:
            monkeypatch.setenv("ORT_DISABLE_TELEMETRY", before)
        with pytest.raises(TaskFailure):
            open_model(tmp_path)
        assert os.environ["ORT_DISABLE_TELEMETRY"] == after
