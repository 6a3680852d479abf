"""A model in a child process draws the same random numbers as one in its caller's process."""

from __future__ import annotations

import os
import pickle
import random
import subprocess
import sys
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

import numpy as np
import pytest

from grampus.domain.model import ModelFormat
from grampus.tasks.models.isolation.draws import LENDER
from tests.integration.models.test_models_isolation import ask, load, probe
from tests.integration.models.test_models_open import version, write
from tests.support.waiting import PATIENCE

pytestmark = pytest.mark.serving

STEPS = (
    "np.random.seed(0)", "np.random.normal()", "np.random.rand(700).sum()",
    "np.random.set_bit_generator(np.random.PCG64(3))", "np.random.rand() + fail()",
    "__import__('random').seed(0)", "__import__('random').gauss()", "None",
)  # fmt: skip


@pytest.fixture(autouse=True)
def own_generators():
    algorithm = np.random.get_bit_generator()
    yield
    np.random.set_bit_generator(algorithm)
    np.random.seed()
    random.seed()


@pytest.fixture(scope="module")
def models(tmp_path_factory):
    return [load(probe(tmp_path_factory.mktemp("probe"), rate)) for rate in (2, 3)]


def play(history):
    np.random.set_bit_generator(np.random.MT19937(1))
    random.seed(1)
    for model, code in history:
        try:
            yield ask(model, code) if model else eval(code, {"np": np, "fail": lambda: int("")})
        except ValueError:
            yield "failed"


def test_any_order_of_seeds_and_draws_gives_the_numbers_of_one_process(models):
    for chooser in map(random.Random, range(10)):
        history = [(chooser.choice([None, *models]), chooser.choice(STEPS)) for _ in range(20)]
        assert list(play(history)) == list(play((None, code) for _, code in history))
    assert [ask(each, "RATE") for each in models] == [2, 3]


def test_seeds_work_with_a_numpy_that_has_only_one_global_algorithm(models, monkeypatch):
    for name in ("get_bit_generator", "set_bit_generator"):  # NumPy 1.24 added them.
        monkeypatch.delattr(np.random.mtrand, name)
    np.random.seed(0)
    drawn = [ask(models[0], "np.random.rand()"), np.random.rand()]
    assert drawn == list(np.random.RandomState(0).rand(2))


def test_loading_draws_once_however_often_the_process_starts(tmp_path):
    code = "import numpy as np\nW = np.random.rand()\ndef predict(code): return np.array([W])"
    write(tmp_path, "own_noise.py", code)
    np.random.seed(0)
    model = load(version(tmp_path, ModelFormat.CALLABLE, "own_noise:predict"))
    ask(pickle.loads(pickle.dumps(model)), "")
    assert [ask(model, ""), np.random.rand()] == list(np.random.RandomState(0).rand(2))


def test_calls_that_overlap_repeat_no_number(models):
    def ask_together(code):
        return [*pool.map(ask, models * 2, [f"(both.wait({PATIENCE}), {code})[1]"] * 4)]

    with ThreadPoolExecutor(4) as pool:
        np.random.seed(0)
        ask_together("None")
        assert np.random.rand() == np.random.RandomState(0).rand()
        drawn = [
            x for _ in range(10) for x in (*ask_together("np.random.rand()"), np.random.rand())
        ]
    assert len(set(drawn)) == len(drawn)


def test_a_thread_that_draws_during_a_call_is_not_set_back():
    with LENDER.lend() as loan:
        random.random()
        loan.changed["random"] = random.getstate()
        drawn = random.random()
    assert random.random() != drawn


#: The part of PyTorch that this test uses. Set TORCH_PYTHON to use the real one.
TORCH = """
import os, numpy as np
uint8, frombuffer, _state = np.uint8, np.frombuffer, np.array([os.getpid(), 0])
def get_rng_state(): return _state.view(uint8).copy()
def set_rng_state(state): _state[:] = state.view(_state.dtype)
def initial_seed(): return int(_state[0])
def manual_seed(seed): _state[:] = seed, 0
def rand(count):
    _state[1] += count
    return _state[0] * 1000 + _state[1]
"""
NET = """
import numpy as np
def predict(seed):
    import torch
    if seed:
        torch.manual_seed(seed)
    return np.array([float(torch.rand(1))])
"""
CALLER = """
import pathlib, sys
from grampus.tasks.models.isolation.isolated_model import open_isolated

first, second = (open_isolated(pathlib.Path(sys.argv[1])) for _ in range(2))
def draw(model, seed=0):
    return model.predict({"seed": seed})["predict"][0]

drawn = [draw(first, seed=7), draw(second)]
assert "torch" not in sys.modules
import torch
drawn += [float(torch.rand(1)), draw(first), float(torch.rand(1))]
for source in (lambda: float(torch.rand(1)), lambda: draw(second)):
    torch.manual_seed(7)
    assert drawn == [source() for _ in drawn]
"""


def test_pytorch_follows_whichever_process_imports_it_first(tmp_path):
    write(tmp_path, "own_net.py", NET)
    version(tmp_path, ModelFormat.CALLABLE, "own_net:predict")
    (packages := Path(tmp_path, "site-packages")).mkdir()
    if not (python := os.environ.get("TORCH_PYTHON")):
        (packages / "torch.py").write_text(TORCH)
    command = [python or sys.executable, "-c", CALLER, tmp_path]
    subprocess.run(command, cwd=packages, check=True, timeout=10 * PATIENCE)
