"""Splitting a list, running its batches and joining them gives what a plain `map` gives."""

import copy
import functools
import json
import os
import pickle
import random
import subprocess
import sys
import tempfile
import threading
from collections import Counter
from datetime import date
from pathlib import Path
from types import ModuleType, SimpleNamespace
from unittest.mock import patch

import pytest

from grampus import context, task, workflow
from grampus.domain.definition.python_calls import STARRED
from grampus.domain.flow.batches import retry_waits
from grampus.domain.flow.conditions import Scope, evaluate_list
from grampus.domain.flow.elements import MAX_ITEM_BYTES
from grampus.domain.run import Value
from grampus.domain.workflow import Python, Retry, Task
from grampus.errors import GrampusError, InvalidInput
from grampus.scheduler.work.batch_work import JoinedBatches, UnreadableBatch
from grampus.sdk.dynamic.caller import _in_batches
from grampus.sdk.loading.load import load, to_yaml
from grampus.sdk.local import run_local
from grampus.tasks.batch.calls import BatchCalls
from grampus.tasks.batch.loop import run_batch
from grampus.tasks.changes.checks import Checks
from grampus.tasks.dynamic.arguments import Batch, OwnFolders, encode_arguments
from grampus.tasks.failure import BatchFailure, TaskFailure
from grampus.tasks.shared_state import process_watch, seeds, temporary_paths
from grampus.tasks.values.encoding import encode

SCOPE = Scope("r", "w", 1, {}, 0, "UTC", {}, {})
RESULTS = [None, 7, "text", [1, [2]], {"a": 1.5}, (1, 2), date(2026, 1, 2), b"x", {3}]


@pytest.fixture(autouse=True)
def attempt(monkeypatch):
    monkeypatch.setenv("GRAMPUS_ATTEMPT", "1")


def spec_of(**options):
    declared = Task("each", Python("m:f"), **options)
    return SimpleNamespace(task=declared, bundle=None, reads={}, source="", scratch="")


def in_batches(function, items, **options):
    batches = evaluate_list(items, SCOPE, typed=True, batch=options["batch"]).items
    stored = [encode(run_batch(spec_of(**options), *each, function), True) for each in batches]
    joined = JoinedBatches("json" if all(each[0] == "json" for each in stored) else "pickle")
    for encoding, data in stored:
        joined.add(Value(encoding, data, None, len(data)), data)
    return (json if joined.encoding == "json" else pickle).loads(joined.encode()), joined


def behave(item):
    _, failures, error, result = item
    if int(os.environ["GRAMPUS_ATTEMPT"]) <= failures:
        raise [ValueError("bad"), KeyError("bad"), SystemExit(3), SystemExit(0)][error]
    return RESULTS[result]


@pytest.mark.rotates("seed", every=6)
@pytest.mark.parametrize("seed", range(60))
def test_generated_lists_give_the_results_and_calls_of_the_unbatched_map(seed):
    rng, calls = random.Random(seed), Counter()
    kinds = rng.choice([5, len(RESULTS)])
    items = [
        [number, rng.choice([0, 0, 0, 1, 2]), rng.randrange(4), rng.randrange(kinds)]
        for number in range(rng.randrange(12))
    ]
    only = rng.choice([{}, {"on_exception": ("LookupError",)}, {"on_exit": (3,)}])
    retry = {"max": rng.randint(bool(only), 2), **only}
    options = {"batch": rng.randint(1, 6), "max_failed": rng.choice([0, 1, 2, 20])}

    @workflow
    def unbatched():
        task(behave).options(retry=retry, max_failed=20).map(items)

    def counted(item):
        calls[f"behave.{item[0]}"] += 1
        try:
            return behave(item)
        finally:
            item.clear()

    model = run_local(unbatched, {})
    failed = [int(name.partition(".")[2]) for name in model.errors]
    per_batch = Counter(number // options["batch"] for number in failed)
    if max(per_batch.values(), default=0) > options["max_failed"]:
        with pytest.raises(BatchFailure, match=rf"element ({'|'.join(map(str, failed))}): "):
            in_batches(counted, items, retry=Retry(**retry), **options)
        return
    results, joined = in_batches(counted, items, retry=Retry(**retry), **options)
    assert results == model.outputs["behave"]
    assert calls == model.attempts
    assert (joined.total, joined.failed) == (len(items), len(failed))
    assert [each.number for some in joined.failures for each in some] == failed


def test_large_elements_make_smaller_batches():
    items = [str(number) * 20_000 for number in range(10)]
    batches = evaluate_list(items, SCOPE, batch=100).items
    assert all(len(json.dumps(each)) < MAX_ITEM_BYTES for each in batches)
    numbered = [pair for first, some in batches for pair in enumerate(some, first)]
    assert numbered == list(enumerate(items))


def test_a_batch_waits_once_for_each_round_of_retries(monkeypatch):
    retry, slept = Retry(3, delay=1000, factor=3, max_delay=5000), []
    assert list(retry_waits(retry)) == [1000, 3000, 5000]
    monkeypatch.setattr("grampus.tasks.batch.loop.time", SimpleNamespace(sleep=slept.append))
    assert run_batch(spec_of(retry=retry), 0, [[0, 2, 0, 1]] * 2, behave) == [[7, 7], []]
    assert slept == [1, 3]


def test_elements_cannot_overwrite_the_file_that_another_has_returned(tmp_path, monkeypatch):
    def write(name):
        Path(name).write_text("rows")
        return {"file": Path(name), "outside": tmp_path.parent, "missing": Path("nothing")}

    monkeypatch.chdir(tmp_path)
    with pytest.raises(TaskFailure, match=r"elements 10 and 12 both return a\.csv"):
        run_batch(spec_of(), 10, ["a.csv", "b.csv", "a.csv"], write)


def test_an_element_cannot_change_the_items_or_the_results_of_the_others():
    model, row = {"seen": []}, {}

    def fit(pair):
        own_model, number = pair
        own_model["seen"].append(number)
        row["seen"] = list(own_model["seen"])
        return row

    results, _ = run_batch(spec_of(), 0, [(model, 1), (model, 2)], fit)
    assert results == [{"seen": [1]}, {"seen": [2]}]


def test_a_value_that_cannot_be_copied_is_passed_on():
    assert run_batch(spec_of(retry=Retry(1)), 0, [os], lambda item: item) == [[os], []]


def test_items_do_not_share_the_objects_in_a_frame():
    frame = pytest.importorskip("pandas").DataFrame({"tags": [[]]})

    def tag(item):
        item[0].tags[0].append(item[1])
        return list(item[0].tags[0])

    assert run_batch(spec_of(), 0, [(frame, 1), (frame, 2)], tag)[0] == [[1], [2]]


def test_a_generator_may_change_the_item_that_it_has_yielded():
    def settings():
        current = {}
        for rate in range(3):
            current["rate"] = rate
            yield current

    assert list(_in_batches(settings(), 2)) == [(0, [{"rate": 0}, {"rate": 1}]), (2, [{"rate": 2}])]


def calls_of(function):
    return BatchCalls(spec_of(), function, None, Checks(b"", print))


def test_arguments_have_their_types_and_their_order():
    async def describe(day: date, /, since: date, **others):
        return (day - since).days, list(others)

    args = {"day": "{{ item }}", STARRED: [], "since": "2026-01-01", "z": "{{ item }}", "a": 1}
    scope = {"item": [0, ["2026-01-02", "2026-01-05"]]}
    results, _ = calls_of(describe).run_in_graph(Python("m:f", args), scope)
    assert results == [(1, ["z", "a"]), (4, ["z", "a"])]


def test_a_change_of_a_shared_argument_fails_instead_of_reaching_other_elements():
    def configure(number, settings):
        settings["number"] = number
        return settings

    action = Python("m:f", {"number": "{{ item }}", "settings": {"a": 1}})
    with pytest.raises(TaskFailure, match="changed `settings`"):
        calls_of(configure).run_in_graph(action, {"item": [0, [1, 2]]})
    with pytest.raises(TaskFailure, match="changed `settings`"):
        calls_of(configure).run_called([Batch(0, [1, 2]), {"a": 1}], {})


PROJECT = """
import functools, os, random
from pathlib import Path
HERE, SEEN, LINES = Path.cwd(), [], open("lines")
random.seed(1)
@functools.cache
def table(): return {}
@functools.cache
def region(): return os.getenv("REGION")
@functools.cache
def scratch(): return (HERE / "scratch").read_text()
def each(n):
    found = []
"""
STATEMENTS = [
    "found.append(random.random())",
    "random.seed(n)",
    "found.append(LINES.read(n + 1))",
    "found.append(os.path.relpath('.', HERE)); os.makedirs('sub', exist_ok=True); os.chdir('sub')",
    "found.append(os.environ.setdefault('REGION', str(n)))",
    "found.append(os.environ.pop('GIVEN', None))",
    "found.append(region())",
    "found.append(table().setdefault('first', n))",
    "SEEN.append(n); found.append(SEEN)",
    "(HERE / f'{n}.csv').touch(); found.append(sorted(x.name for x in HERE.glob('*.csv')))",
    "(HERE / 'scratch').write_text(str(n)); found.append(scratch())",
]


def in_a_loop(module, items):
    """A `for` loop with the resets that the manual lists."""
    results, variables = [], dict(os.environ)
    for item in items:
        random.seed(1)
        results.append(copy.deepcopy(module.each(item)))
        if item == items[0] and module.SEEN:
            variables = dict(os.environ)
        os.environ.clear()
        os.environ.update(variables)
        os.chdir(module.HERE)
        module.LINES.seek(0)
        module.scratch.cache_clear()
    return results


@pytest.mark.rotates("seed", every=6)
@pytest.mark.parametrize("seed", range(40))
def test_a_generated_batch_is_a_loop_with_the_listed_resets(tmp_path, monkeypatch, seed):
    rng, items, warnings, found = random.Random(seed), [0, 1, 2, 3], [], []
    lines = [
        f"    if n in {rng.sample(items, rng.randint(2, 4))}: {statement}\n"
        for statement in rng.choices(STATEMENTS, k=7)
    ]
    monkeypatch.setattr(functools, "lru_cache", functools.lru_cache)
    monkeypatch.setattr(process_watch, "current", None)
    monkeypatch.setattr(seeds, "_seeded", {})
    for is_batch in (False, True):
        (bundle := tmp_path / str(is_batch)).mkdir()
        (bundle / "lines").write_text("abcdefghijklmnopqrstuvwxyz")
        module, spec = ModuleType("batched"), spec_of()
        module.__file__, spec.bundle = str(bundle / "batched.py"), str(bundle)
        monkeypatch.setitem(sys.modules, "batched", module)
        monkeypatch.chdir(bundle)
        if is_batch:
            process_watch.start(str(bundle))
        with seeds.noting_seeds():
            source = f"{PROJECT}{''.join(lines)}    return found"
            exec(compile(source, module.__file__, "exec"), vars(module))
        calls = BatchCalls(spec, module.each, None, Checks(b"", warnings.append))
        with module.LINES, patch.dict(os.environ, GIVEN="given"):
            batch = [Batch(0, items)]
            found.append(calls.run_called(batch, {}) if is_batch else in_a_loop(module, items))
    assert (found[1], warnings) == (found[0], [])


HINTED = """
import importlib.metadata, os, sys
from grampus.tasks.cache.hints import watch_imports
from grampus.tasks.shared_state.folder_events import noting_lookups
watch_imports(sys.argv[1])
with noting_lookups(print):
    list(importlib.metadata.distributions(path=[sys.argv[1]]))
"""


def test_the_cache_knows_the_listings_of_importers_while_lookups_are_noted(tmp_path):
    said = subprocess.check_output([sys.executable, "-c", HINTED, tmp_path], text=True, timeout=120)
    assert "/dev/null/grampus/importing" in said


def test_a_function_of_tempfile_that_an_import_has_kept_can_be_pickled():
    with temporary_paths.noting_temporary_paths("/project"):
        kept = tempfile.mkdtemp
    assert pickle.loads(pickle.dumps(kept)) is tempfile.mkdtemp


@pytest.mark.parametrize("wrap", [lambda lock: {"db": lock}, lambda lock: lambda: lock])
def test_a_result_that_cannot_be_pickled_fails_only_its_element(wrap):
    def connect(number):
        return wrap(threading.Lock()) if number == 1 else [number]

    with pytest.raises(BatchFailure, match=r"element 11: .*passed on: result(\['db'\]| uses)"):
        run_batch(spec_of(), 10, [0, 1, 2], connect)
    assert in_batches(connect, [0, 1, 2], batch=3, max_failed=1)[0] == [[0], None, [2]]


def test_an_older_worker_cannot_load_a_batch_and_names_the_cure(monkeypatch):
    data = encode_arguments([Batch(2, ["a"])], {}, OwnFolders()).data
    (batch,), _ = pickle.loads(data)
    assert (type(batch), batch) == (Batch, (2, ["a"]))
    monkeypatch.setitem(sys.modules, Batch.__module__, ModuleType("older"))
    with pytest.raises(AttributeError, match="upgrade_this_worker"):
        pickle.loads(data)


def test_a_batch_that_exits_without_its_results_is_not_joined():
    with pytest.raises(UnreadableBatch, match="batch 0"):
        JoinedBatches("json").add(Value("json", b"null", None, 4), b"null")


@task
def scale(number: int, batch: int):
    return number * batch * context().attempt


@workflow
def graph():
    return scale.options(batch=2).map([1, 2, 3], batch=10)


@workflow(dynamic=True)
def dynamic(size: int = 2):
    return scale.options(batch=size).map([1, 2, 3], batch=10)


def test_local_runs_give_the_same_list_and_keep_a_parameter_named_batch():
    assert graph.local().outputs["scale"] == dynamic.local().outputs["dynamic"] == [10, 20, 30]
    with pytest.raises((GrampusError, TaskFailure), match="from 1 to 10,000"):
        dynamic.local(size=0)


def loaded(folder, fields, more=""):
    (folder / "w.yaml").write_text(f"workflow: w\ntasks: {{a: {{{fields}}}, {more}}}")
    return load(folder / "w.yaml")[0].workflow


MAPPED = "python: 'os:getpid', map: [1], batch: 5"


def test_a_file_keeps_the_option(tmp_path):
    assert "batch: 5" in to_yaml(loaded(tmp_path, MAPPED, "b: {shell: ls, cleanup: a}"))


@pytest.mark.parametrize(
    ("fields", "more", "text"),
    [
        ("shell: ls, map: [1], batch: 5", "", "for python tasks with `map`"),
        ("python: 'os:getpid', batch: 5", "", "for python tasks with `map`"),
        ("python: 'os:getpid', map: [1], batch: 0", "", "out of range"),
        (MAPPED + ", poll: 1s", "", "waits by itself"),
        (MAPPED + ", writes: {shop: data}", "", "its own changes"),
        (MAPPED + ", env: {N: '{{ item }}'}", "", "same environment"),
        (MAPPED + ", timeout: 1m, retry: {max: 2, delay: 30s}", "", "raise the timeout"),
        (MAPPED, "b: {shell: 'rm {{ tasks.a.output }}', cleanup: a}", "couldn't clean"),
    ],
)
def test_what_needs_its_own_start_is_refused(tmp_path, fields, more, text):
    with pytest.raises(InvalidInput, match=text):
        loaded(tmp_path, fields, more)
