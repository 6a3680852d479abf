"""What Grampus finds out about a model from a pickle or a file of skops, without opening it."""

from __future__ import annotations

import io
import json
import os
import pickle
import sys
import zipfile
from pathlib import Path
from typing import Any

import pytest

from grampus.domain.model import ModelFormat
from grampus.sdk.models.prepare import prepare
from tests.support.samples.model_sources import paths, refusal


class MakesFolder:
    """A pickle of it writes a file when it is opened."""

    def __init__(self, path: Path) -> None:
        self.path = path

    def __reduce__(self) -> Any:
        return os.mkdir, (str(self.path),)


@pytest.fixture(autouse=True)
def folder(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> Path:
    monkeypatch.chdir(tmp_path)
    return tmp_path


def test_no_pickle_is_opened(folder: Path) -> None:
    made = folder / "made"
    for protocol in range(pickle.HIGHEST_PROTOCOL + 1):
        (folder / "m.pkl").write_bytes(pickle.dumps(MakesFolder(made), protocol=protocol))
        assert prepare("m.pkl").format == ModelFormat.SKLEARN
    assert not made.exists()
    pickle.loads((folder / "m.pkl").read_bytes())
    assert made.exists()


@pytest.mark.parametrize("content", [b"", b"<html>not found</html>", b"PK\x03\x04model"])
def test_what_is_no_pickle_is_refused(folder: Path, content: bytes) -> None:
    (folder / "m.joblib").write_bytes(content)
    assert "m.joblib: is not a pickle: save the model with joblib.dump" in refusal("m.joblib")


def test_what_a_pickle_of_scikit_learn_needs(folder: Path) -> None:
    linear_model = pytest.importorskip("sklearn.linear_model")
    joblib = pytest.importorskip("joblib")
    version = pytest.importorskip("sklearn").__version__
    estimator = linear_model.LinearRegression().fit([[1.0], [2.0]], [1.0, 2.0])
    for protocol in range(pickle.HIGHEST_PROTOCOL + 1):
        (folder / "m.pkl").write_bytes(pickle.dumps(estimator, protocol=protocol))
        assert prepare("m.pkl").requires == (f"scikit-learn=={version}",)
    for packed in (0, 3, ("gzip", 3), ("bz2", 3), ("lzma", 3), ("xz", 3)):
        joblib.dump(estimator, "m.joblib", compress=packed)
        assert prepare("m.joblib").requires == (f"scikit-learn=={version}",)
    (folder / "env.txt").write_text("scikit-learn\n")
    assert prepare("m.pkl", requires=Path("env.txt")).requires == ("scikit-learn",)


def test_modules_of_the_user_travel_with_a_pickle(
    folder: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    (folder / "my_steps.py").write_text("import my_words\nclass Step: pass\n")
    (folder / "my_words.py").write_text("")
    monkeypatch.syspath_prepend(str(folder))
    import my_steps  # type: ignore[import-not-found]

    try:
        (folder / "m.pkl").write_bytes(pickle.dumps(my_steps.Step()))
    finally:
        for name in ("my_steps", "my_words"):
            sys.modules.pop(name)
    model = prepare("m.pkl")
    assert paths(model) == {"m.pkl", "my_steps.py", "my_words.py"}
    assert model.requires == ()


def test_modules_beside_a_pickle_belong_to_it(folder: Path) -> None:
    inner = folder / "model"
    inner.mkdir()
    (inner / "my_steps.py").write_text("class Step: pass\n")
    (inner / "notes.txt").write_text("")
    content = b"\x80\x04\x8c\x08my_steps\x94\x8c\x04Step\x94\x93\x94)\x81\x94."
    (inner / "m.pkl").write_bytes(content)
    assert paths(prepare("model")) == {"m.pkl", "my_steps.py", "notes.txt"}
    model = prepare("model/m.pkl")
    assert paths(model) == {"m.pkl", "my_steps.py"}
    assert model.requires == ()
    assert not any("--env" in note for note in model.notes)
    (inner / "my_steps.py").unlink()
    assert "imports my_steps, which is not installed here" in refusal("model")
    assert prepare("model", requires=["my-steps"]).requires == ("my-steps",)
    (inner / "requirements.txt").write_text("my-steps==1\n")
    assert prepare("model").requires == ("my-steps==1",)


def test_a_class_of_the_script_that_saved_it_is_refused(folder: Path) -> None:
    content = pickle.dumps(MakesFolder, protocol=4).replace(
        b"\x8c" + bytes([len(__name__)]) + __name__.encode(), b"\x8c\x08__main__"
    )
    (folder / "m.pkl").write_bytes(content)
    assert "m.pkl: needs `MakesFolder` from the script that saved it" in refusal("m.pkl")


def test_the_script_is_also_found_in_old_pickles_and_in_folders_of_mlflow(folder: Path) -> None:
    (folder / "m").mkdir()
    (folder / "m/model.pkl").write_bytes(b"c__main__\nNet\np0\n.")
    assert "from the script that saved it" in refusal("m/model.pkl")
    (folder / "m/MLmodel").write_text("flavors:\n  python_function:\n    loader_module: json\n")
    assert "from the script that saved it" in refusal("m")


def test_a_pickle_from_another_python_does_not_get_the_packages_of_this_one(folder: Path) -> None:
    pytest.importorskip("pandas")
    version = b"\x8c\x10_sklearn_version\x94\x8c\x050.1.2\x94"
    (folder / "m.pkl").write_bytes(b"\x80\x04" + version + b".")
    assert prepare("m.pkl").requires == ("scikit-learn==0.1.2",)
    (folder / "m.pkl").write_bytes(b"\x80\x04" + version + b"feature_names_in_.")
    assert "so its version of pandas may differ too" in refusal("m.pkl")


def test_what_a_file_of_skops_needs(folder: Path) -> None:
    sklearn = pytest.importorskip("sklearn").__version__

    def schema(module: str) -> str:
        text = {"__class__": "str", "__module__": "builtins", "content": f'"{sklearn}"'}
        content = {"_sklearn_version": text, "feature_names_in_": text}
        estimator = {"__class__": "Line", "__module__": module, "content": content}
        return json.dumps({**estimator, "_skops_version": "0.16.0"}, indent=2)

    for module in ("sklearn.linear_model._base", "__main__"):
        with zipfile.ZipFile("m.skops", "w") as archive:
            archive.writestr("schema.json", schema(module))
        if module != "__main__":
            model = prepare("m.skops")
    assert (model.format, model.entry) == (ModelFormat.SKLEARN, "m.skops")
    assert model.requires[-2:] == (f"scikit-learn=={sklearn}", "skops==0.16.0")
    assert [line.partition("=")[0] for line in model.requires[:-2]] == ["pandas"]
    assert "m.skops: needs `Line` from the script that saved it" in refusal("m.skops")
    (folder / "m.skops").write_bytes(pickle.dumps([1]))
    assert "m.skops: is not a skops file" in refusal("m.skops")


def test_saving_with_skops_again_gives_the_same_file(folder: Path) -> None:
    contents = []
    for first in (140168801612304, 94110562):
        part = {"__class__": "ndarray", "__module__": "numpy", "file": f"{first}.npy"}
        schema = {
            "__class__": "Line",
            "__module__": "sklearn",
            "content": part,
            "__id__": first + 8,
        }
        with zipfile.ZipFile("m.skops", "w") as archive:
            archive.writestr(f"{first}.npy", b"an array")
            archive.writestr("schema.json", json.dumps(schema, indent=2))
        (file,) = prepare("m.skops").files
        contents.append(file.source)
    assert contents[0] == contents[1]
    with zipfile.ZipFile(io.BytesIO(contents[0])) as archive:
        named = json.loads(archive.read("schema.json"))["content"]["file"]
        assert archive.read(named) == b"an array"


@pytest.mark.parametrize("name", ["model.bin", "model.p", "model"])
def test_a_pickle_can_have_any_name(folder: Path, name: str) -> None:
    estimator = pytest.importorskip("sklearn.linear_model").LinearRegression()
    (folder / name).write_bytes(pickle.dumps(estimator))
    model = prepare(name)
    assert (model.format, model.entry) == (ModelFormat.SKLEARN, name)
    # Old weights of PyTorch begin with such a pickle.
    (folder / name).write_bytes(pickle.dumps(1234, protocol=2) + b"weights")
    assert "is not a model that can be served as it is" in refusal(name)


@pytest.mark.parametrize("name", ["m.pkl", "m.skops"])
def test_a_pipeline_that_takes_dicts_needs_no_names_of_columns(folder: Path, name: str) -> None:
    vectorizer = pytest.importorskip("sklearn.feature_extraction").DictVectorizer()
    dumps = pytest.importorskip("skops.io").dumps if name == "m.skops" else pickle.dumps
    (folder / name).write_bytes(dumps(vectorizer.fit([{"a": 1}])))
    assert "--columns" not in " ".join(prepare(name).notes)
