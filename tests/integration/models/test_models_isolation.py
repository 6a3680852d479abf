"""A version runs its own code, whatever else the process that loads it has imported."""

from __future__ import annotations

import copy
import gc
import importlib
import multiprocessing
import pickle
import shutil
import signal
import sys
import threading
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

import cloudpickle
import lz4.frame
import numpy as np
import psutil
import pytest

from grampus.domain.model import ModelFormat
from grampus.errors import Refused
from grampus.sdk.models.formats.named_modules import refuse_unstored_modules
from grampus.sdk.models.loaded import LoadedModel
from grampus.tasks import secret_values
from grampus.tasks.failure import TaskFailure
from grampus.tasks.models import pickle_bytes
from grampus.tasks.models.isolation.isolated_model import open_isolated
from grampus.tasks.models.isolation.own_code import has_own_code
from grampus.tasks.models.learning import learn
from grampus.tasks.wrong_input import WrongInput
from tests.integration.models.test_models_open import version, write

pytestmark = pytest.mark.serving

#: It evaluates its input, so that a test can have it do anything.
PROBE = """
import importlib, os, threading, warnings
from concurrent.futures import ThreadPoolExecutor
import numpy as np
from .rates import RATE

both = threading.Barrier(2)

class TooDear(ValueError):
    def __init__(self, price, limit):
        super().__init__(f"{price} > {limit}")
        self.limit, self.lock = limit, threading.Lock()

def fail():
    raise TooDear(9, 5)

def late():
    import own_helper
    return own_helper.RATE

class Probe:
    def __init__(self, folder):
        self.weight = int((folder / "weight").read_text())
    def predict(self, code):
        return np.array([eval(code)], object)
    def update(self, data):
        self.weight += int(data["more"]) * late()
    def save(self, folder):
        (folder / "weight").write_text(str(self.weight))
"""


def probe(folder: Path, rate: int) -> Path:
    write(folder, "own_shop/probe.py", PROBE)
    write(folder, "weight", "0")
    for name in ("own_shop/rates.py", "own_shop/late.py", "own_helper.py"):
        write(folder, name, f"RATE = {rate}")
    return version(folder, ModelFormat.CALLABLE, "own_shop.probe:Probe")


def load(folder: Path) -> LoadedModel:
    return LoadedModel(open_isolated(folder))


def ask(model: LoadedModel, code: object):
    return model.predict({"code": code})["predict"][0]


@pytest.fixture
def project(tmp_path, monkeypatch):
    """The caller's modules have the same names as the versions'."""
    folder = probe(tmp_path / "project", 100)
    write(folder, "own_shop/__init__.py", "")
    monkeypatch.syspath_prepend(folder / "files")
    monkeypatch.setenv("PYTHONPATH", str(folder / "files"), prepend=":")  # As in a notebook task.
    yield folder
    for name in [each for each in sys.modules if each.startswith("own_")]:
        del sys.modules[name]


@pytest.fixture(scope="module")
def model(tmp_path_factory):
    return load(probe(tmp_path_factory.mktemp("probe"), 2))


def test_two_versions_and_the_caller_each_keep_their_modules(
    project, tmp_path, capsys, monkeypatch
):
    before = importlib.import_module("own_shop.probe")
    write(project, "own_unstored.py", "RATE = 7")
    write(project, "own_plain/rates.py", "RATE = 8")
    versions = [load(probe(tmp_path / str(rate), rate)) for rate in (2, 3)]
    in_thread = "ThreadPoolExecutor().submit(importlib.import_module, 'own_shop.late').result()"
    for code in ("RATE", "late()", f"{in_thread}.RATE"):
        assert [ask(each, code) for each in versions] == [2, 3]
    assert (before.RATE, before.late()) == (100, 100)
    assert capsys.readouterr().err == ""
    for module in ("own_unstored", "own_plain.rates"):
        with pytest.raises(ImportError, match=f"imports '{module}', which isn't stored with it"):
            ask(versions[0], f"__import__('{module}')")
    with pytest.raises(ModuleNotFoundError, match="own_nowhere"):
        ask(versions[0], "__import__('own_nowhere')")


def test_pickled_classes_of_one_definition_stay_apart(tmp_path):
    class Times:
        def predict(self, rows):
            return rows[:, 0] * self.rate

    for Times.rate in (2, 3):
        write(tmp_path / str(Times.rate), "m.pkl", cloudpickle.dumps(Times()))
    Times.rate = 100
    versions = [load(version(tmp_path / name, ModelFormat.SKLEARN, "m.pkl")) for name in "23"]
    assert [each.predict({"X": np.ones((1, 1))})["predict"][0] for each in versions] == [2, 3]
    assert Times.rate == 100
    versions[0].save(tmp_path)
    assert pickle.loads((tmp_path / "m.pkl").read_bytes()).rate == 2


@pytest.mark.peers
@pytest.mark.filterwarnings("ignore")
@pytest.mark.parametrize("how", ["joblib", "cloudpickle", "mlflow"])
def test_a_pipeline_uses_the_module_that_is_stored_with_it(project, tmp_path, how):
    import mlflow.sklearn
    import pandas as pd
    from sklearn.linear_model import LinearRegression
    from sklearn.pipeline import make_pipeline
    from sklearn.preprocessing import FunctionTransformer

    write(project, "own_steps.py", "def prep(x): return x")
    step = FunctionTransformer(importlib.import_module("own_steps").prep)
    pipeline = make_pipeline(step, LinearRegression()).fit(pd.DataFrame({"a": [0.0, 1]}), [0, 1])
    versions = []
    for rate in (2, 3):
        folder = tmp_path / str(rate)
        write(folder, "own_steps.py", f"def prep(x): return x * {rate}")
        if how == "mlflow":
            mlflow.sklearn.save_model(
                pipeline, folder / "m/files", code_paths=[str(folder / "files/own_steps.py")],
                pip_requirements=["numpy"], serialization_format="cloudpickle",
            )  # fmt: skip
            versions.append(load(version(folder / "m", ModelFormat.MLFLOW, "MLmodel")))
        else:
            with (folder / "files/m.pkl").open("wb") as file:
                importlib.import_module(how).dump(pipeline, file)
            versions.append(load(version(folder, ModelFormat.SKLEARN, "m.pkl")))
    table = pd.DataFrame({"id": ["x"], "a": [10.0]})
    assert [each.predict(table)["predict"][0] for each in versions] == pytest.approx([20, 30])


def test_a_version_without_code_needs_no_process(tmp_path):
    write(tmp_path, "m.pkl", cloudpickle.dumps(np.ones(1)))
    write(tmp_path, "requirements.txt", "cloudpickle==3.1")
    for each in ModelFormat:
        assert not has_own_code(version(tmp_path, each, "m.pkl"))
    write(tmp_path, "export.py", "")
    assert not has_own_code(version(tmp_path, ModelFormat.ONNX, "m.pkl"))


@pytest.mark.rotates("protocol", every=3)
@pytest.mark.parametrize("protocol", range(6))
def test_a_version_without_code_is_refused_the_callers_modules(project, tmp_path, protocol):
    def check(kind):
        refuse_unstored_modules(version(tmp_path, kind, "m.pkl"))

    step = importlib.import_module("own_shop.probe").late
    write(tmp_path, "m.pkl", pickle.dumps([np.ones(1), step], protocol))
    write(tmp_path, "MLmodel", "flavors:\n  python_function:\n    loader_module: own_helper\n")
    for kind, module in ((ModelFormat.SKLEARN, "own_shop"), (ModelFormat.MLFLOW, "own_helper")):
        with pytest.raises(Refused, match=f"imports '{module}', which isn't stored with it"):
            check(kind)
    write(tmp_path, "own_shop/probe.py", "")
    check(ModelFormat.SKLEARN)
    write(tmp_path, "m.pkl", b"c__main__\nNet\np0\n.")
    with pytest.raises(Refused, match="from the script that saved it"):
        check(ModelFormat.SKLEARN)


def test_errors_keep_their_classes(model, project):
    with pytest.raises(WrongInput, match="code"):
        model.predict({"other": 1})
    with pytest.raises(ValueError, match=r"^9 > 5$") as caught:
        ask(model, "fail()")
    assert (caught.typename, caught.value.limit) == ("TooDear", 5)
    assert "in fail" in str(caught.value.__cause__)
    callers = importlib.import_module("own_shop.probe")
    with pytest.raises(callers.TooDear):
        ask(model, "fail()")
    with pytest.raises(TaskFailure, match="inputs can't be sent"):
        ask(model, threading.Lock())


def test_the_model_shares_the_callers_surroundings(model, tmp_path, monkeypatch, capsys):
    monkeypatch.chdir(tmp_path)
    monkeypatch.setenv("SHOP", "open")
    assert ask(model, "os.getcwd() + os.environ['SHOP']") == f"{tmp_path}open"
    monkeypatch.setattr(secret_values, "_held", secret_values.SecretValues({"secrets.key": "k"}))
    assert (
        ask(model, "importlib.import_module('grampus.sdk.context').held().secrets()['key']") == "k"
    )
    monkeypatch.delenv("SHOP")
    assert not ask(model, "'SHOP' in os.environ")
    for count in (600_000, 1):
        ask(model, f"print('é' * {count}) or os.write(2, b'raw')")
        assert capsys.readouterr() == ("é" * count + "\n", "raw")
    with pytest.warns(FutureWarning, match="soon"):
        ask(model, "warnings.warn('soon', FutureWarning)")
    made = "estimator_name='a', current_sklearn_version='1', original_sklearn_version='0.1'"
    kind = "importlib.import_module('sklearn.exceptions').InconsistentVersionWarning"
    with pytest.warns(UserWarning, match="from version 0.1"):  # Its class takes no message.
        ask(model, f"warnings.warn({kind}({made}))")
    assert ask(model, "__import__('grampus').__file__") == sys.modules["grampus"].__file__
    assert model.input_names(["id", "code"]) == ["code"]


def test_threads_predict_at_the_same_time(model):
    with ThreadPoolExecutor() as pool:
        assert {*pool.map(ask, [model] * 2, ["both.wait(30)"] * 2)} == {0, 1}


@pytest.mark.filterwarnings("ignore:.*fork:DeprecationWarning")
def test_copies_and_forks_have_what_was_learned_and_go_their_own_way(tmp_path, monkeypatch):
    monkeypatch.setenv("TMPDIR", str(tmp_path))
    first = load(probe(tmp_path / "m", 2))
    first.learn({"more": 1})
    fork = multiprocessing.get_context("fork").Process(
        target=lambda: first.learn({"more": 5}) or sys.exit(int(ask(first, "self.weight")))
    )
    fork.start()
    fork.join(60)
    assert (fork.exitcode, ask(first, "self.weight")) == (12, 2)
    second, stored, pid = copy.deepcopy(first), pickle.dumps(first), ask(first, "os.getpid()")
    first = None
    gc.collect()
    assert not psutil.pid_exists(pid)
    shutil.rmtree(tmp_path / "m")
    second.learn({"more": 1})
    second.save(tmp_path)
    assert (tmp_path / "weight").read_text() == "4"
    assert ask(pickle.loads(stored), "self.weight") == 2
    with pytest.raises(TaskFailure, match="exited with code 3"):
        ask(pickle.loads(stored), "os._exit(3)")


def test_a_crash_fails_one_call_unless_something_is_lost(tmp_path):
    model = load(probe(tmp_path, 2))
    with pytest.raises(TaskFailure, match="killed by signal 9"):
        ask(model, "os.kill(os.getpid(), 9)")
    model.learn({"more": 1})
    with pytest.raises(TaskFailure, match="exited with code 0"):
        ask(model, "os._exit(0)")
    with pytest.raises(TaskFailure, match="what it had learned is lost"):
        ask(model, "1")


def test_an_interrupt_stops_the_prediction_and_the_next_one_works(model):
    pid = ask(model, "os.getpid()")
    before = signal.signal(signal.SIGUSR1, signal.default_int_handler)
    try:
        with pytest.raises(KeyboardInterrupt):
            ask(model, f"os.kill(os.getppid(), {signal.SIGUSR1}) or both.wait(60)")
    finally:
        signal.signal(signal.SIGUSR1, before)
    assert not psutil.pid_exists(pid)
    assert ask(model, "RATE") == 2


RENT = """
from own_helper import RATE
weight = [0.0]

class Rent:
    def __init__(self, folder):
        for path in folder.glob("*weight"):
            weight[0] = float(path.read_text())
    def predict(self, X):
        return weight[0] * X / RATE
    def update(self, data):
        weight[0] = 2.0 * RATE
    def save(self, folder):
        (folder / {name!r}).write_text(str(weight[0]))
"""


@pytest.mark.parametrize(("name", "score"), [("weight", 1), (".weight", 0)])
def test_an_update_uses_the_stored_code_and_scores_what_is_stored(project, tmp_path, name, score):
    importlib.import_module("own_helper")
    write(tmp_path, "own_rent.py", RENT.format(name=name))
    write(tmp_path, "own_helper.py", "RATE = 1")
    np.savez(tmp_path / "files/h.npz", x=[-1.0, 1.0], y=[-2.0, 2.0])
    version(tmp_path, ModelFormat.CALLABLE, "own_rent:Rent", holdout="h.npz")
    found = learn(tmp_path, tmp_path / "new", {}, seed=1)
    assert (found.before.value, found.after.value) == (0, score)
    assert (tmp_path / "new" / name).read_text() == "2.0"


def test_a_folder_that_an_installed_package_hides_gets_a_warning(tmp_path, capfd):
    for name in "lz4/frame.py", "code/x.py", "psutil/notes.txt", "pluggy/__init__.py":
        write(tmp_path, name, "")
    assert ask(load(probe(tmp_path, 2)), "RATE") == 2
    (warning,) = capfd.readouterr().err.splitlines()
    assert "create lz4/__init__.py" in warning


@pytest.mark.parametrize("compress", [bytes, lz4.frame.compress])
def test_code_is_found_at_the_end_of_a_large_pickle(tmp_path, monkeypatch, compress):
    monkeypatch.setattr(pickle_bytes, "MAX_OTHER_BYTES", 1)
    write(tmp_path, "m.pkl", "")
    data = cloudpickle.dumps([b"cloudpickle" * 200_000, lambda: 1])
    (tmp_path / "files/m.pkl").write_bytes(compress(data))
    assert has_own_code(version(tmp_path, ModelFormat.SKLEARN, "m.pkl"))
