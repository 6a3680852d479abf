"""local() refuses each change that a worker would lose, and nothing else."""

import decimal
import random
import sys
from types import ModuleType

import numpy as np
import pytest

from grampus.domain.definition.retry_rule import Failure, covers
from grampus.domain.required_version import required_apply_version
from grampus.domain.values.later_use import LaterUse, encode_uses
from grampus.domain.workflow import Retry
from grampus.errors import InvalidInput, UsageError
from grampus.sdk.loading.load import load
from grampus.sdk.publishing import final_form
from grampus.tasks.changes.checks import Checks
from grampus.tasks.failure import TaskFailure
from tests.support.differential.lost_changes import (
    BOTH,
    DYNAMIC,
    GRAPHS,
    SAME,
    SHARED,
    declare,
    write_project,
)
from tests.support.differential.running import imported


def refusal_of(flow):
    try:
        assert flow.local().warnings == []
    except (InvalidInput, UsageError, TaskFailure) as error:
        return [str(error)]
    return []


@pytest.fixture
def refusals_of(tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)
    monkeypatch.setenv("LOST_CHANGE", "prod")
    (project := tmp_path / "project").mkdir()

    def run(text, times=1):
        with imported(write_project(project, text)) as module:
            return [refusal_of(module.flow) for _ in range(times)][-1]

    states = random.getstate(), np.random.get_state()
    yield run
    random.setstate(states[0])
    np.random.set_state(states[1])


def check(found, expected):
    assert bool(found) == bool(expected), found
    assert all(expected in text for text in found), found


@pytest.mark.parametrize(
    ("body", "dynamic"),
    [*((b, False) for b in BOTH | GRAPHS), *((b, True) for b in BOTH | DYNAMIC)],
)
def test_a_program_is_refused_unless_it_is_correct(refusals_of, body, dynamic):
    check(refusals_of(declare("flow", body, dynamic)), (BOTH | DYNAMIC | GRAPHS)[body])


def test_a_change_does_not_overtake_an_earlier_reader(tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)
    body = "rows = load(); show(rows, bad(write_all())); filled(rows)"
    with imported(write_project(tmp_path, declare("flow", body, False))) as module:
        assert module.flow.local().outputs["show"] == "[{'n': 1}, {'n': 2}]"


@pytest.mark.parametrize("dynamic", [False, True])
def test_a_global_is_reported_in_the_second_run_too(refusals_of, dynamic):
    check(refusals_of(declare("flow", "CFG['env'] = 'test'; env()", dynamic), times=2), SHARED)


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
        ("np.random.seed(0)", "n > 2 and np.random.rand()", ""),
        ("import pandas\nnp.random.seed(0)", "pandas.Series([1, 2]).sample(n=1)", SAME),
        ("import pandas\nnp.random.seed(0)", "pandas.Series([1, 2]).sample(1)", SAME),
        ("import pandas\nnp.random.seed(0)", "pandas.Series([1]).sample(1, random_state=n)", ""),
        ("np.random.seed(0)\nclass Own:\n def sample(n): ...", "Own.sample(n=1)", ""),
        ("if __name__ == '__main__': random.seed(0)", "random.random()", ""),
    ],
)
def test_only_a_generator_that_is_seeded_on_import_repeats(refusals_of, setup, body, expected):
    text = f"import numpy as np\n{setup}\n@task\ndef sample(n): {body}\n"
    check(refusals_of(text + declare("flow", "sample.map([1, 2])", False)), expected)


RETURNED = """
import decimal, functools
from decimal import Decimal
RATES = {"EUR": 1, "NOK": 1, "token": None}
def rates(): return RATES
class Client: calls = 0
@functools.cache
def cached(): return {"rate": 1, "client": Client()}
cached()["client"].calls = 0
"""


@pytest.mark.parametrize("dynamic", [False, True])
@pytest.mark.parametrize(
    ("first", "second", "expected"),
    [
        ("rates()['EUR'] = 2", "rates()['EUR']", "`first` changes `RATES` and `second` uses it"),
        ("rates()['EUR'] = 2", "RATES['NOK']", ""),
        ("rates()['EUR'] = 2", "cached()", ""),
        ("rates().update(USD=2, token='a')", "rates()", ""),
        ("rates()['USD'] = 2", "RATES.get('USD')", "`first` changes `RATES`"),
        ("dict.update(RATES, token='a')", "RATES['token']", "`first` changes `RATES`"),
        ("rates()['USD'] = 2", "RATES.get('SEK')", ""),
        ("rates()['USD'] = 2", "[rates().setdefault('USD', 2), RATES['USD']]", ""),
        ("cached()['rate'] = 2", "cached()", "the cached result of `cached()`"),
        ("cached()['client'].calls += 1", "cached()", ""),
        ("dict(cached())['rate'] = 2", "cached()", ""),
        ("decimal.getcontext().prec = 2", "Decimal(1) / 3", "the `decimal` context"),
        ("decimal.getcontext().prec = 2", "1 / 3", ""),
        ("decimal.getcontext().prec", "Decimal(1) / 3", ""),
    ],
)
def test_a_change_counts_even_if_the_source_does_not_show_it(
    refusals_of, first, second, expected, dynamic
):
    text = f"{RETURNED}@task\ndef first(): {first}\n@task\ndef second(): return str({second})\n"
    with decimal.localcontext():
        check(refusals_of(text + declare("flow", "first(); second()", dynamic)), expected)


@pytest.mark.parametrize("dynamic", [False, True])
@pytest.mark.parametrize(
    ("setup", "body", "in_task", "expected"),
    [
        ("", "mlflow.set_experiment('a')", "mlflow.log_metric()", "`mlflow.set_experiment()`"),
        ("from mlflow import *", "set_tracking_uri('a')", "log_metric()", "set_tracking_uri"),
        ("def init(): mlflow.start_run()", "init()", "mlflow.log_metric()", "start_run"),
        ("@task\ndef init(): mlflow.set_experiment('a')", "init()", "mlflow.start_run()", "`init`"),
        ("", "mlflow.set_experiment('a')", "pass", ""),
        ("", "mlflow.start_run()", "mlflow.start_run(); mlflow.log_metric()", ""),
        ("def init(): mlflow.set_experiment('a')", "init()", "init(); mlflow.log_metric()", ""),
        ("def init(): mlflow.set_experiment('a')\ninit()", "init()", "mlflow.log_metric()", ""),
        ("@task\ndef a(): mlflow.log_metric(mlflow.start_run())", "a()", "mlflow.log_text()", ""),
    ],
)
def test_the_settings_of_a_library_stay_in_their_process(
    refusals_of, monkeypatch, setup, body, in_task, expected, dynamic
):
    monkeypatch.setitem(sys.modules, "mlflow", library := ModuleType("mlflow"))
    for name in ("set_experiment", "set_tracking_uri", "start_run", "log_metric", "log_text"):
        setattr(library, name, lambda *_: None)
    text = f"import mlflow\n{setup}\n@task\ndef train(): {in_task}\n"
    check(refusals_of(text + declare("flow", f"{body}; train()", dynamic)), expected)


@pytest.mark.parametrize(
    ("body", "is_refused"),
    [
        ("f's3://bucket/{path}'", True),
        ("f'{LEVEL}/{path.as_posix()}'", True),
        ("'raw/' + str(path)", True),
        ("dict(from_path=path, to_path=path)", True),
        ("dict(Filename=path, Key=f'{path}')", True),
        ("f's3://bucket/{path.name}'", False),
        ("f'sqlite:///{path}', f'file://{path}', f'runs:/{path}', f'{path}/'", False),
        ("path = path.name; f'raw/{path}'", False),
        ("dict(from_path=path, to_path=f'raw/{other}')", False),
    ],
)
def test_a_received_path_is_no_name_for_an_upload(refusals_of, body, is_refused):
    text = f"@task\ndef upload(path, other): {body}\n"
    found = refusals_of(text + declare("flow", "upload(write('a'), Path('b'))", False))
    check(found, "a received path is absolute" * is_refused)


def test_a_version_from_before_the_upgrade_only_gets_a_warning():
    def call(is_guarded):
        checks = Checks(
            encode_uses([LaterUse(("rows",), (), "`b`")]), found.append, False, is_guarded
        )
        return checks.call(lambda rows: rows.pop(), ([1],), {}, lambda result: result)

    found = []
    assert (call(False), len(found)) == (1, 1)
    with pytest.raises(TaskFailure) as raised:
        call(True)
    assert not covers(Retry(max=3), Failure(1, raised.value.names))


@pytest.mark.parametrize(("version", "warnings"), [(14, 1), (15, 0)])
def test_a_cluster_that_is_being_upgraded_gets_a_warning(tmp_path, monkeypatch, version, warnings):
    monkeypatch.setattr(final_form, "cluster_version", lambda api: version)
    path = write_project(tmp_path, declare("flow", "notes(note())", False))
    (loaded,) = (each for each in load(path) if each.workflow.name == "flow")
    sent = final_form.final_form(None, loaded).workflow
    assert (required_apply_version(sent), len(sent.warnings)) == (version, warnings)


@pytest.mark.parametrize(("change", "expected"), [("rows.pop()", "copy of `rows`"), ("pass", "")])
def test_a_change_counts_although_its_call_raises(refusals_of, change, expected):
    text = f"@task\ndef half(rows): {change}; raise ValueError\n"
    body = "rows = load()\ntry: half(rows)\nexcept ValueError: pass\nshow(rows)"
    check(refusals_of(text + declare("flow", body, True)), expected)


def test_a_refusal_names_the_line_of_the_call(tmp_path):
    with pytest.raises(InvalidInput) as raised:
        load(write_project(tmp_path, declare("flow", "outside()", False)))
    assert "checks.py" not in str(raised.value)
