"""local() warns about each change that a worker would lose, and about nothing else."""

import random

import numpy as np
import pytest

from tests.differential.lost_changes import BOTH, DYNAMIC, SAME, SHARED, declare, write_project
from tests.differential.running import imported

pytestmark = pytest.mark.filterwarnings("ignore::UserWarning")


@pytest.fixture
def warnings_of(tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)
    monkeypatch.setenv("LOST_CHANGE", "prod")
    (project := tmp_path / "project").mkdir()

    def run(text, times=1):
        with imported(write_project(project, text)) as module:
            return [module.flow.local().warnings for _ in range(times)][-1]

    states = random.getstate(), np.random.get_state()
    yield run
    random.setstate(states[0])
    np.random.set_state(states[1])


def check(found, expected):
    assert bool(found) == bool(expected), found
    assert all(expected in text for text in found), found


@pytest.mark.parametrize(
    ("body", "dynamic"), [*((body, False) for body in BOTH), *((b, True) for b in BOTH | DYNAMIC)]
)
def test_a_program_gets_its_warning(warnings_of, body, dynamic):
    check(warnings_of(declare("flow", body, dynamic)), (BOTH | DYNAMIC)[body])


@pytest.mark.parametrize("dynamic", [False, True])
def test_a_global_is_reported_in_the_second_run_too(warnings_of, dynamic):
    check(warnings_of(declare("flow", "CFG['env'] = 'test'; env()", dynamic), times=2), SHARED)


@pytest.mark.parametrize(
    ("setup", "body", "expected"),
    [
        ("G = np.random.default_rng(seed=0)", "G.normal()", SAME),
        ("G = np.random.Generator(np.random.PCG64())", "G.normal()", ""),
        ("np.random.seed(0)", "np.random.rand()", SAME),
        ("np.random.seed(0)", "np.random.default_rng(n).normal()", ""),
        ("np.random.seed(0)", "np.random.seed(n); np.random.rand()", ""),
        ("np.random.seed(0)", "random.random()", ""),
        ("from random import choice\ndef fix(n): random.seed(n)\nfix(1)", "choice('ab')", SAME),
        ("if __name__ == '__main__': random.seed(0)", "random.random()", ""),
    ],
)
def test_only_a_generator_that_is_seeded_on_import_repeats(warnings_of, setup, body, expected):
    text = f"import numpy as np\n{setup}\n@task\ndef sample(n): {body}\n"
    check(warnings_of(text + declare("flow", "sample.map([1, 2])", False)), expected)
