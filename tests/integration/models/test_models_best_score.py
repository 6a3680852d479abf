"""Incremental updates are compared with the best score since a version was added or accepted."""

import sys
from importlib.metadata import version as version_of
from pathlib import Path

import numpy as np
import pytest
from msgspec.structs import replace

from grampus.domain.model import Manifest, ModelFormat
from grampus.errors import Refused
from grampus.sdk.client import Client
from grampus.sdk.models import updating
from grampus.sdk.models.best_score import find_objection
from grampus.sdk.models.loaded import refuse_other_releases
from grampus.tasks.failure import TaskFailure
from grampus.tasks.models.judging import Score
from tests.integration.cli_node import found

#: On the holdout set, its r2 is the number in its file.
CODE = """
class Scored:
    def __init__(self, folder):
        self.score = float((folder / "score.txt").read_text())
    def predict(self, X):
        return X + (1 - self.score) ** 0.5
    def update(self, data):
        self.score = float(data["score"])
    def save(self, folder):
        (folder / "score.txt").write_text(str(self.score))
"""


@pytest.fixture
def models(tmp_path, monkeypatch):
    monkeypatch.setattr(sys, "path", [*sys.path])
    # Dozens of updates would start two processes each. test_models_isolation.py covers those.
    monkeypatch.setattr("grampus.tasks.models.isolation.own_code.has_own_code", lambda _: False)
    with found(tmp_path, monkeypatch), Client() as client:
        monkeypatch.chdir(tmp_path)
        Path("scored.py").write_text(CODE)
        np.savez("holdout.npz", x=[-1.0, 1.0], y=[-1.0, 1.0])
        yield client.models
    sys.modules.pop("scored", None)


def add(models, score, alias="prod", **options):
    Path("score.txt").write_text(str(score))
    models.add(
        "m", "scored:Scored", include=["score.txt"], holdout="holdout.npz", alias=alias, **options
    )


def passing(models, *scores, **options):
    """Tries an update to each score, and returns those that got through."""
    return [s for s in scores if models.update("m@prod", data={"score": s}, **options).changed]


def test_small_drops_do_not_add_up_even_if_the_best_version_is_deleted(models):
    add(models, 0.9)
    assert passing(models, 0.888, 0.876, 0.95, 0.94) == [0.888, 0.95, 0.94]
    assert models.show("m@1").metrics == {"r2": pytest.approx(0.9)}
    for number in (1, 2, 3):
        models.delete(f"m@{number}")
    reason = models.update("m", data={"score": 0.925}).reason
    assert "from 0.94 to 0.925, more than 0.02 below its best of 0.95. To use it" in reason
    assert passing(models, 0.86, 0.8, tolerance=0.1) == [0.86]
    assert passing(models, 0.859, 0.87) == [0.87]


def test_adding_or_accepting_a_version_starts_over(models):
    add(models, 0.9, metrics={"r2": 0.99})
    assert passing(models, float("nan"), 0.7, accept=True) == [0.7]
    assert models.show("m@1").metrics == {"r2": 0.99, "holdout_r2": pytest.approx(0.9)}
    assert passing(models, 0.685, 0.67, 0.8) == [0.685, 0.8]
    models.rollback("m@prod")
    assert passing(models, 0.67, 0.655) == [0.67]
    add(models, 0.5)
    assert passing(models, 0.485, 0.47) == [0.485]


def test_neither_a_repeated_update_nor_a_task_accepts_a_version(models):
    add(models, 0.9)
    for _ in range(2):
        models.alias("m", "prod", 1)
        assert passing(models, 0.885, 0.87) == [0.885]
    models.author = "run 1"
    models.alias("m", "prod", 2)
    assert passing(models, 0.87) == []


@pytest.mark.parametrize(("deleted", "best"), [((), 0.92), ((4, 5), 0.9), ((2, 4), 0.85)])
def test_a_chain_of_an_earlier_release_is_compared_with_its_past(
    models, monkeypatch, deleted, best
):
    add(models, 0.99)
    add(models, 0.9)
    with monkeypatch.context() as released:
        for name in ("_write_best", "_record_first"):
            released.setattr(updating._Update, name, lambda *_: None)
        passing(models, 0.98, accept=True)
        models.rollback("m@prod")
        passing(models, 0.92, 0.85, 0.8, accept=True)
    for number in (*deleted, 1) if 2 in deleted else deleted:
        models.delete(f"m@{number}")
    assert f"its best of {best}." in models.update("m", data={"score": 0.79}).reason
    assert passing(models, 0.81, 0.805) == [0.81]
    if 2 not in deleted:
        assert models.show("m@2").metrics == {"r2": pytest.approx(0.9)}


def test_scores_of_different_metrics_are_not_compared():
    assert "another kind" in find_objection(
        Score("r2", 0.4), Score("balanced_accuracy", 0.5), 0.4, 0
    )


def test_files_that_cannot_be_opened_make_no_version_even_without_a_holdout(models):
    Path("scored.py").write_text(CODE.replace("str(self.score)", "'broken'"))
    Path("score.txt").write_text("0.5")
    models.add("m", "scored:Scored", include=["score.txt"], alias="prod")
    done = models.update("m", data={"score": 0.9}, unchecked=True)
    assert (done.changed, done.model) == (False, "m@1")
    assert done.reason.startswith("the new model fails: ValueError")


def test_load_and_update_refuse_a_module_that_is_not_stored(models, monkeypatch):
    Path("m.pkl").write_bytes(b"cscored\nScored\np0\n(tR.")
    Path("scored.py").unlink()
    models.add("m", "m.pkl", alias="prod")
    Path("scored.py").write_text("class Scored: predict = partial_fit = lambda self, x, y=0: x")
    monkeypatch.syspath_prepend(Path.cwd())
    with pytest.raises(Refused, match="imports 'scored', which isn't stored"):
        models.load("m")
    with pytest.raises(Refused, match="imports 'scored', which isn't stored"):
        models.update("m", np.ones((1, 1)), np.ones(1), unchecked=True)


@pytest.mark.parametrize(
    ("pin", "is_refused"),
    [
        ("pandas==1.5.3", True),
        (f"pandas=={version_of('pandas').partition('.')[0]}.99.0", False),
        ("scikit_learn==1.0.2", True),
        (f"scikit-learn=={version_of('scikit-learn')}", False),
        ("scikit-learn==1.*", False),
        ("pandas==1.*", True),
        ('pandas==1.5.3; python_version < "3.9"', False),
        ("pandas>=1", False),
        ("urllib3==1.0", False),
    ],
)
def test_load_refuses_packages_that_change_answers(models, pin, is_refused):
    Path("twice.py").write_text("def predict(x): return x * 2")
    models.add("m", "twice:predict", requires=[pin], alias="prod")
    if is_refused:
        with pytest.raises(Refused, match=r"was made with .* check_packages=False"):
            models.load("m@prod")
    loaded = models.load("m@prod", check_packages=not is_refused)
    assert loaded.predict({"x": np.ones(1)})["predict"] == [2]


def test_an_onnx_model_loads_whatever_has_trained_it():
    manifest = Manifest(ModelFormat.ONNX, (), "m.onnx", None, ("pandas==1.5.3",))
    refuse_other_releases(manifest)
    with pytest.raises(TaskFailure, match="was made with"):
        refuse_other_releases(replace(manifest, format=ModelFormat.SKLEARN))
