"""A model that a task has made gets that task's modules and packages, or is refused."""

from __future__ import annotations

from pathlib import Path

import pytest

from grampus.domain.definition.import_path import IMPORT_PATH
from grampus.domain.task_setup import NOT_AN_AUTHOR, TaskSetup, describe_task
from grampus.domain.workflow import Python, Shell, Task
from grampus.errors import InvalidInput
from grampus.sdk.models.formats.task_code import TaskCode
from grampus.sdk.models.prepare import prepare
from grampus.sdk.models.upload import hash_files

PINS = {"pandas": ("2.3.3", ""), "scikit-learn": ("1.6.1", ""), "torch": ("2.1+cpu", "")}
PINNED = ("pandas==2.3.3", "scikit-learn==1.6.1", "torch==2.1")
MLMODEL = "flavors:\n  python_function:\n    loader_module: json\n"


def text(word: str) -> bytes:
    return b"\x8c" + bytes([len(word)]) + word.encode() + b"\x94"


def pickled(*modules: str, sklearn: str = "1.6.1", more: bytes = b"") -> bytes:
    imports = b"".join(text(module) + text("Step") + b"\x93" for module in modules)
    return b"\x80\x04" + imports + text("_sklearn_version") + text(sklearn) + more + b"."


def job(command: str = "python train.py", pins=(PINS,), **fields) -> TaskSetup:
    return describe_task("the job", Task("job", Shell(command), **fields), pins)


@pytest.fixture
def add(tmp_path: Path, monkeypatch: pytest.MonkeyPatch):
    """Returns a function that prepares a model, and returns its packages and its other files."""
    monkeypatch.chdir(tmp_path)
    monkeypatch.syspath_prepend(tmp_path)
    # Reading the real ones takes most of a second.
    installed = {"pandas": ["pandas"], "cv2": ["opencv-python"]}
    monkeypatch.setattr("importlib.metadata.packages_distributions", lambda: installed)
    for name in ("prep.py", "words.txt"):
        Path(name).write_text("edited = True")

    def write(folder, files):
        for name, content in files.items():
            Path(folder, name).parent.mkdir(parents=True, exist_ok=True)
            Path(folder, name).write_bytes(content.encode() if type(content) is str else content)
        return {name: Path(folder, name).absolute for name in files}

    def add(model, sent=(), kept=(), setup=None, include=(), **options):
        own = model if isinstance(model, dict) else {"m.pkl": model}
        write("model", own)
        bundle = write("sent", dict(sent))
        code = TaskCode(setup or job(), lambda: bundle, write("kept", dict(kept)), include)
        found = prepare("model" if own is model else "model/m.pkl", made_by=code, **options)
        others = (each for each in found.files if each.path not in own)
        return found.requires, {each.path: each.source.read_text() for each in others}

    return add


@pytest.mark.parametrize(
    ("lines", "is_added"),
    [
        (["numpy==1.26.4"], True),
        (["numpy>=1.20,<2", "pandas"], True),
        (["numpy==2.0.2"], False),
        (["numpy<2.3", "numpyro==1.0"], False),
        (["numpy==1.26.4", "pyarrow==15.0.0"], False),
        (["numpy==1.26.4 --hash=sha256:ab"], False),
    ],
)
def test_numpy_1_gets_a_pyarrow_that_can_be_imported(add, lines, is_added):
    Path("m.pkl").write_bytes(pickled("numpy"))
    manifest, _ = hash_files(prepare("m.pkl", requires=lines), lambda progress: None)
    assert ("pyarrow<26" in manifest.requires) == is_added


def test_modules_and_versions_are_those_of_the_task(add):
    sent = {"prep.py": "import made, pkg.a", "made.py": "old", "pkg/a.py": "", "pkg/n.json": "1"}
    kept = {"made.py": "new", "pkg/n.json": "2", "log.txt": ""}
    requires, files = add(pickled("prep", "pandas"), sent | {"train.py": ""}, kept)
    assert (requires, files) == (PINNED, sent | {"made.py": "new", "pkg/n.json": "2"})


@pytest.mark.parametrize(
    ("setup", "expected"),
    [
        (job("python train.py"), None),
        (job("python src/train.py"), "src"),
        (job("cd lib && python fit.py"), "lib"),
        (job("python -m fit"), "top"),
        (job("python -m fit", cwd="src"), "src"),
        (job("make"), None),
        (describe_task("", Task("t", Python("a:b"), env={IMPORT_PATH: "lib:."}), [PINS]), "lib"),
    ],
)
def test_of_several_modules_with_one_name_the_imported_one_is_taken(add, setup, expected):
    sent = {"prep.py": "top", "src/prep.py": "src", "lib/prep.py": "lib"}
    sent |= dict.fromkeys(("train.py", "src/train.py", "lib/fit.py"), "")
    if expected is not None:
        assert add(pickled("prep"), sent, setup=setup)[1] == {"prep.py": expected}
        return
    with pytest.raises(InvalidInput, match="needs `prep`, and the job has several"):
        add(pickled("prep"), sent, setup=setup)
    assert add(pickled("prep"), sent, setup=setup, include=["src/prep.py"])[1]["prep.py"] == "src"


def test_a_module_is_found_in_any_folder_unless_it_is_named_like_a_package(add):
    sent = {"a/lib/prep.py": "import pandas, b", "examples/pandas.py": "", "c/b.py": ""}
    assert [*add(pickled("prep"), sent | {"c/__init__.py": ""})[1]] == ["prep.py"]


def test_equal_copies_are_one_module_and_a_module_beats_a_plain_folder(add):
    assert add(pickled("prep"), {"a/prep.py": "1", "b/prep.py": "1"})[1] == {"prep.py": "1"}
    assert add(pickled("prep"), {"prep.py": "1", "prep/x.py": ""})[1] == {"prep.py": "1"}


def test_included_files_are_those_of_the_task(add):
    sent = {"src/prep.py": "", "src/stop.txt": "a", "words.txt": "sent", "w/.env": "", "w/1": ""}
    include = ["words.txt", "**/stop.*", "w"]
    _, files = add(pickled("prep"), sent, {"w/2": "kept"}, include=include)
    assert files == {
        "prep.py": "", "words.txt": "sent", "src/stop.txt": "a", "stop.txt": "a", "w/1": "",
        "w/2": "kept",
    }  # fmt: skip
    with pytest.raises(InvalidInput, match="matches none of the files that the job got"):
        add(pickled(), include=["words.txt"])


@pytest.mark.parametrize(
    ("model", "setup"),
    [
        (pickled("pandas"), job(pins=())),
        (pickled("prep"), job(pins=())),
        (pickled("pandas", sklearn="1.2.0"), job()),
        (pickled("pandas"), job(pins=[{"scikit-learn": ("1.6.1", "")}])),
        (pickled("pandas"), job(pins=[PINS, PINS | {"pandas": ("3.0", "")}])),
        (pickled("pandas"), job(pins=[PINS | {"ours": ("", "abc")}])),
        (b"clightgbm\nBooster\np0\n.", job(pins=())),
    ],
)
def test_unknown_versions_are_asked_for(add, model, setup):
    sent = {"prep.py": "import pandas"}
    with pytest.raises(InvalidInput, match=r"version that the job had is unknown.*--env"):
        add(model, sent, setup=setup)
    assert add(model, sent, setup=setup, requires=["pandas==1"])[0] == ("pandas==1",)


def test_what_a_pickle_records_is_enough_for_a_plain_estimator(add):
    model = pickled("sklearn", "numpy", "_loss")
    assert add(model, setup=job(pins=()))[0] == ("scikit-learn==1.6.1",)
    with pytest.raises(InvalidInput, match="needs numpy, but"):
        add(pickled("numpy", "prep"), {"prep.py": "import numpy"}, setup=job(pins=()))


@pytest.mark.parametrize("requires", [None, ["pandas"]])
def test_a_module_that_the_task_did_not_get_is_refused(add, requires):
    with pytest.raises(InvalidInput, match="imports prep, which isn't among the files"):
        add(pickled("prep"), requires=requires)
    with pytest.raises(InvalidInput, match="imports prep, which isn't among the files"):
        add(pickled("prep"), {"prep.py": ""}, setup=job(cwd="/shared"), requires=requires)
    with pytest.raises(InvalidInput, match="only the authors of its workflow"):
        add(pickled("prep"), setup=TaskSetup("", obstacle=NOT_AN_AUTHOR), requires=requires)


def test_a_package_may_have_another_name_than_its_module(add):
    names = ("imbalanced-learn", "umap-learn", "pyyaml", "feature-engine", "opencv-python")
    setup = job(pins=[PINS | dict.fromkeys(names, ("1", ""))])
    model = pickled("imblearn", "umap", "yaml", "feature_engine", "cv2")
    assert "umap-learn==1" in add(model, setup=setup)[0]


def test_indexes_and_commits_stay_as_the_task_had_them():
    lines = ("--extra-index-url https://x/cpu", "ours[a] @ git+ssh://git@host/ours@main#egg=o")
    pins = [{"ours": ("", "abc"), "triton": ("3", "")}, {"ours": ("", "abc")}]
    found = job(pins=pins, requires=lines).requires
    assert found == (lines[0], lines[1].replace("main", "abc"))


def test_a_folder_of_mlflow_gets_what_it_was_saved_without(add):
    code = text("cloudpickle") + text("subimport") + b"\x93" + text("lookup")
    model = {"MLmodel": MLMODEL, "model.pkl": pickled("prep", "saved", more=code)}
    model |= {"code/saved.py": "import helper", "requirements.txt": "pandas\ncloudpickle==3"}
    sent = dict.fromkeys(("prep.py", "lookup.py", "helper.py", "saved.py", "train.py"), "")
    requires, files = add(model, sent)
    assert (requires, sorted(files)) == (
        ("cloudpickle==3", *PINNED), ["helper.py", "lookup.py", "prep.py"]
    )  # fmt: skip
    # The task has only passed this one on.
    assert add(model | {"requirements.txt": "pandas==1.5"}, sent)[0] == ("pandas==1.5",)
    with pytest.raises(InvalidInput, match=r"imports prep, .*`code_paths`"):
        add(model)


def test_what_a_job_has_installed_comes_before_its_pins(add):
    model = pickled("pandas", "xgboost", sklearn="1.7.0")
    installed = "pandas==2.2.0\nscikit-learn==1.7.0\nxgboost==3.0.0+cpu\n"
    requires, _ = add(model, kept={"_installed/requirements.txt": installed})
    assert requires == ("pandas==2.2.0", "scikit-learn==1.7.0", "torch==2.1", "xgboost==3.0.0")


def test_a_package_that_a_job_has_replaced_from_a_folder_or_url_is_unknown(add):
    kept = {"_installed/requirements.txt": "pandas\n"}
    assert add(pickled("sklearn"), kept=kept)[0] == PINNED[1:]
    with pytest.raises(InvalidInput, match="needs pandas, but the version"):
        add(pickled("pandas"), kept=kept)


def test_what_a_job_has_installed_says_nothing_about_its_workers_packages(add):
    kept = {"_installed/requirements.txt": "humanize==4.0\n"}
    assert add(pickled("numpy"), kept=kept, setup=job(pins=()))[0] == ("scikit-learn==1.6.1",)
