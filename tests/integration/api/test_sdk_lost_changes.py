"""local() refuses each change that a worker would lose, and nothing else."""

import decimal
import json
import random
import sys
from types import ModuleType

import numpy as np
import pytest

from grampus.domain.definition.retry_rule import Failure, covers
from grampus.domain.tracking.metric_lines import DRAWN_FIELD
from grampus.domain.values.later_use import LaterUse, encode_uses
from grampus.domain.workflow import Retry
from grampus.errors import InvalidInput, UsageError
from grampus.sdk.loading.load import load
from grampus.tasks.changes.checks import Checks
from grampus.tasks.failure import TaskFailure
from grampus.tasks.signatures.annotations import unwrapped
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


OBJECTS = """
import collections
class Stats:
    def __init__(self):
        self.total = 0
        self.seen, self.keys, self.name, self._calls = [], set(), "a", 0
        self.counts, self.model, self.clients = collections.defaultdict(int), None, [Count()]
        self.inner = Lazy()
        self.inner.size = 0
    def record(self, x): self.seen.append(x); self._calls += 1
    def add(self, x): self.keys.add(x); self.total += 1
    def count(self, key, n): self.counts[key] += n
    def train(self): self.model = Count()
    def fetch(self): return self.clients[0].next()
    def open(self): self.inner.size = 1
    @property
    def ready(self): return self.seen or self.record(1)
@dataclass(slots=True)
class Log:
    rows: list
    def note(self): self.rows.append(1)
STATS, LOG = Stats(), Log([])
"""


@pytest.mark.parametrize("dynamic", [False, True])
@pytest.mark.parametrize(
    ("first", "second", "expected"),
    [
        ("STATS.record(1)", "len(STATS.seen)", "`first` changes `STATS.seen` and `second` uses it"),
        ("Stats.record(STATS, 1)", "STATS.seen.count(1)", "`STATS.seen`"),
        ("STATS.add(1)", "STATS.keys", "`STATS.keys`"),
        ("STATS.add(1)", "STATS.total", "`STATS.total`"),
        ("STATS.count('a', 1)", "STATS.counts['a']", "`STATS.counts`"),
        ("STATS.train()", "STATS.model", "`STATS.model`"),
        ("STATS.open()", "STATS.inner.size", "`STATS.inner`"),
        ("LOG.note()", "LOG.rows", "`LOG.rows`"),
        ("STATS.record(1)", "STATS.name, LOG.rows", ""),
        ("STATS.record(1)", "STATS._calls", ""),
        ("STATS.record(1)", "STATS.record(1), STATS.seen[-1]", ""),
        ("STATS.record(1)", "STATS.ready, STATS.seen", ""),
        ("STATS.record(1)", "STATS.seen.clear(), STATS.seen", ""),
        ("STATS.add(1)", "STATS.add(1), STATS.keys", ""),
        ("STATS.count('a', 0)", "sum(STATS.counts.values())", ""),
        ("STATS.count('a', 1)", "STATS.counts['b']", ""),
        ("STATS.fetch()", "[each.next() > 0 for each in STATS.clients]", ""),
        ("STATS.open()", "STATS.inner.load(), STATS.inner.size", ""),
    ],
)
def test_a_change_by_a_method_counts_if_a_later_task_only_reads_the_attribute(
    refusals_of, first, second, expected, dynamic
):
    text = f"{OBJECTS}@task\ndef first(): {first}\n@task\ndef second(): return str([{second}])\n"
    check(refusals_of(text + declare("flow", "first(); second()", dynamic)), expected)


@pytest.mark.parametrize("dynamic", [False, True])
@pytest.mark.parametrize(
    ("value", "in_task", "body", "is_refused"),
    [
        ("itertools.count(1)", "next(IDS)", "new.map([1, 2])", True),
        ("iter([1, 2])", "next(IDS)", "new(1); new(2)", True),
        ("(n for n in range(9))", "next(IDS)", "new.map([1, 2])", True),
        ("itertools.count(1)", "next(IDS)", "new(1)", False),
        ("itertools.count(1)", "n > 2 and next(IDS)", "new.map([1, 2])", False),
        ("itertools.count(1)", "global IDS; IDS = iter([1]); next(IDS)", "new.map([1, 2])", False),
        ("itertools.cycle('ab')", "next(IDS)", "new.map([1, 2])", False),
        ("Box(itertools.count(1))", "next(IDS.rows)", "new.map([1, 2])", False),
    ],
)
def test_calls_do_not_share_an_iterator(refusals_of, value, in_task, body, is_refused, dynamic):
    text = f"import itertools\nIDS = {value}\n@task\ndef new(n): {in_task}\n"
    check(refusals_of(text + declare("flow", body, dynamic)), "its own copy of `IDS`" * is_refused)


HOLDER = """
import numpy as np, scipy.stats
class Holder:
    def __init__(self, rng): self.rng, self.twin = rng, random.Random(0)
    def pick(self, count=1): return [self.rng.random() for _ in range(count)]
    def pick_with(self, seed): self.rng.seed(seed); return self.pick()
    def pick_anew(self): self.rng = random.Random(0); return self.pick()
    def pick_twin(self): return self.twin.random()
PROXY = {'__dict__': property(lambda self: exit('loaded'))}
def normal(seed):
    found = scipy.stats.norm()
    found.random_state = seed
    return found
"""


@pytest.mark.parametrize(
    ("value", "in_task", "is_repeated"),
    [
        ("Holder(random.Random(0))", "H.pick(2000)", True),
        ("Holder(np.random.RandomState(0))", "H.pick(2000)", True),
        ("Holder(np.random.default_rng(0))", "H.pick()", True),
        ("normal(0)", "H.rvs()", True),
        ("{'a': random.Random(0)}", "H['a'].random()", True),
        ("Holder(random.Random())", "H.pick()", False),
        ("Holder(np.random.default_rng())", "H.pick()", False),
        ("Holder(random.Random(0))", "H.pick(n)", False),
        ("Holder(random.Random(0))", "H.pick() if n else H.pick_twin()", False),
        ("Holder(random.Random(0))", "H.pick_anew()", False),
        ("Holder(random.Random(0))", "H.pick_with(n)", False),
        ("Holder(random.Random(0))", "H.twin", False),
        ("Holder(type('Proxy', (), {'__module__': 'json', **PROXY})())", "H.twin", False),
        ("random.seed(0) or random.choice", "random.seed(0); H('ab')", False),
        ("Holder(np.random.RandomState(0))", "H.pick_with(n)", False),
        ("Holder(random.Random(0))", "H.rng.seed(0); H.pick()", False),
        ("normal(np.random.seed(0))", "np.random.seed(0); H.rvs()", False),
    ],
)
def test_attempts_report_the_same_state_only_if_they_repeat_numbers(
    refusals_of, tmp_path, monkeypatch, value, in_task, is_repeated
):
    text = f"{HOLDER}H = {value}\n@task\ndef sample(n): {in_task}\n"
    path = write_project(tmp_path, text + declare("flow", "sample.map([0, 1])", False))
    monkeypatch.setenv("GRAMPUS_METRICS", str(stream := tmp_path / "metrics"))
    stream.touch()
    for n in (0, 1):
        with imported(path) as module:
            uses = encode_uses(module.flow.trace().workflow.later_uses.get("sample", ()))
            checks = Checks(uses, pytest.fail, has_worker=True)
            checks.call(unwrapped(module.sample), (n,), {}, lambda result: result)
    states = [x for line in stream.read_text().splitlines() for x in json.loads(line)[DRAWN_FIELD]]
    assert (len(set(states)) < len(states)) == is_repeated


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


def test_a_lost_change_is_not_retried():
    checks = Checks(encode_uses([LaterUse(("rows",), (), "`b`")]), pytest.fail)
    with pytest.raises(TaskFailure) as raised:
        checks.call(lambda rows: rows.pop(), ([1],), {}, lambda result: result)
    assert not covers(Retry(max=3), Failure(1, raised.value.names))


@pytest.mark.parametrize(("change", "expected"), [("rows.pop()", "copy of `rows`"), ("pass", "")])
def test_a_change_counts_although_its_call_raises(refusals_of, change, expected):
    text = f"@task\ndef half(rows): {change}; raise ValueError\n"
    body = "rows = load()\ntry: half(rows)\nexcept ValueError: pass\nshow(rows)"
    check(refusals_of(text + declare("flow", body, True)), expected)


def test_a_refusal_names_the_line_of_the_call(tmp_path):
    with pytest.raises(InvalidInput) as raised:
        load(write_project(tmp_path, declare("flow", "outside()", False)))
    assert "checks.py" not in str(raised.value)
