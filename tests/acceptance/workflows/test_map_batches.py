"""A `map` with `batch` on a node: its results, errors, retries and reruns."""

from __future__ import annotations

from collections import Counter

import pytest

from tests.support.processes.node import Ground
from tests.support.processes.warden_ground import UNDISTURBED

FLOWS = """
import os
from datetime import date
from pathlib import Path

from grampus import context, task, workflow

@task
def make(number: int, batch: str):
    if number < 4:
        return [number, None, date(2026, 1, 2), (batch,)][number]
    (path := Path(f"{number}.txt")).write_text(batch * number)
    return path

@task
def show(value):
    return value.read_text() if isinstance(value, Path) else repr(value)

@task
def show_all(values):
    return [show(value) for value in values]

def pipeline():
    made = make.options(batch=2).map(list(range(7)), batch="x")
    return [show.options(batch=4).map(value=made), show_all(made)]

@workflow(reuse="run")
def graph():
    pipeline()

@task(retry=1)
def load(number: int, folder: str):
    with open(f"{folder}/calls", "a") as file:
        file.write(f"{number}\\n")
    if os.path.exists(f"{folder}/crash{number}") and context().attempt == 1:
        os._exit(9)
    if os.path.exists(f"{folder}/bad{number}"):
        raise ValueError("no header")
    return number

@workflow(reuse="run")
def failing(folder: str):
    load.options(batch=3, max_failed=1).map(list(range(9)), folder)

@workflow(dynamic=True, reuse="run")
def dynamic(folder: str):
    try:
        load.options(batch=3).map(range(6), folder)
    except ValueError as error:
        return [*pipeline(), str(error), error.__notes__]

SEEN = []

@task
def leak(number: int):
    SEEN.append(number)
    with open("t.txt", "a") as file:
        file.write(str(number))
    return Path("t.txt").read_text()

@workflow(reuse="run")
def leaking():
    leak.options(batch=2).map([0, 1, 2, 3])

@task(cache=True)
def invert(number: int):
    return 1 / number

@workflow
def cached():
    invert.options(batch=2, max_failed=1).map([1, 2, 0, 4])
"""
KEPT = """
import time
from grampus import task, workflow

@task(cache=True)
def stamp(number: int):
    return time.monotonic()

@workflow(include=["**/*.txt"])
def kept():
    stamp.options(batch=2).map([1, 2])
"""
SEEDED = """
import random
import numpy
from grampus import task, workflow

%s

@task
def draw(text: str):
    return [random.random(), numpy.random.random()]

@workflow(dynamic=%r, reuse=%r)
def seeded():
    return draw.options(batch=3).map(["a", "b", "c", "d", "e", "f" * 20_000])
"""
SHOWN = ["0", "None", "datetime.date(2026, 1, 2)", "('x',)", "xxxx", "xxxxx", "xxxxxx"]


@pytest.fixture(scope="module")
def client(tmp_path_factory):
    ground = Ground(tmp_path_factory.mktemp("batches"))
    with ground.up(slots=2, prefix=UNDISTURBED), ground.client(timeout=60) as client:
        client.apply(ground.write("batch_flows.py", FLOWS))
        yield client


def finish(client, name, folder=None, *marks):
    for mark in marks:
        (folder / mark).touch()
    params = {} if folder is None else {"folder": str(folder)}
    return client.wait(client.start(name, params).id, timeout=120)


def take_calls(folder):
    """Returns how often each element was called since the last time."""
    counts = Counter(map(int, (folder / "calls").read_text().split()))
    (folder / "calls").unlink()
    return [counts[number] for number in range(9)]


def test_objects_and_files_reach_the_next_map_and_the_next_task(client):
    run = finish(client, "graph")
    assert (run.state, run.reason, list(run.warnings)) == ("SUCCEEDED", "", [])
    assert client.result(run.id, "show") == client.result(run.id, "show_all") == SHOWN
    assert len(list(client.elements(run.id, "make"))) == 4


def test_a_dynamic_workflow_gets_the_list_or_the_exception_of_an_element(client, tmp_path):
    run = finish(client, "dynamic", tmp_path, "bad4")
    assert run.state == "SUCCEEDED", run.reason
    *shown, error, notes = client.result(run.id, "dynamic")
    assert (shown, error) == ([SHOWN, SHOWN], "no header")
    assert "in element 4 of the map" in notes
    assert take_calls(tmp_path) == [1, 1, 1, 1, 2, 1, 0, 0, 0]
    (make,) = (each for each in client.tasks(run.id) if each.name == "make")
    assert "of 4 attempts ran in the process of an earlier step" in make.sharing[0]


def test_failures_count_across_batches_and_a_retry_repeats_only_theirs(client, tmp_path):
    run = finish(client, "failing", tmp_path, "crash1", "bad4", "bad8")
    reason = "2 of 9 elements failed: load.1: element 4: ValueError: no header"
    assert (run.state, client.tasks(run.id)[0].reason) == ("FAILED", reason)
    assert take_calls(tmp_path) == [2, 2, 1, 1, 2, 1, 1, 1, 2]

    (tmp_path / "bad4").unlink()
    run = client.wait(client.retry(run.id).id, timeout=120)
    assert client.result(run.id, "load") == [*range(8), None]
    assert take_calls(tmp_path) == [0, 0, 0, 1, 1, 1, 1, 1, 2]
    (warning,) = run.warnings
    assert "1 of 9 elements failed, and left null in its result: element 8" in warning.text


def test_a_batch_with_a_failed_element_is_not_cached(client):
    finish(client, "cached")
    run = finish(client, "cached")
    assert client.result(run.id, "invert") == [1, 0.5, None, 0.25]
    logged = "".join(piece.text for piece in client.logs(run.id, "invert.1"))
    assert "element 2 failed" in logged


def test_a_cached_batch_does_not_depend_on_unused_files(client, tmp_path):
    (file := tmp_path / "kept_flows.py").write_text(KEPT)
    (tmp_path / "notes").mkdir()
    results = []
    for name in ("a.txt", "b.txt"):
        (tmp_path / name).touch()
        (tmp_path / "notes" / name).touch()
        results.append(client.result(client.wait(client.start(file).id, timeout=120).id, "stamp"))
    assert results[0] == results[1]


@pytest.mark.rotates("dynamic", "reuse")
@pytest.mark.parametrize(("dynamic", "reuse"), [(False, False), (True, False), (False, "run")])
def test_elements_draw_different_numbers_or_fail(client, tmp_path, dynamic, reuse):
    (folder := tmp_path.parent / "seeded").mkdir(exist_ok=True)  # All cases publish one name.

    def run(top):
        (file := folder / "seeded_flows.py").write_text(SEEDED % (top, dynamic, reuse))
        return client.wait(client.start(file).id, timeout=120)

    assert "same random numbers" in run("numpy.random.seed(0)").reason
    drawn = client.result(run("").id, "seeded" if dynamic else "draw")
    assert [len(set(each)) for each in zip(*drawn, strict=True)] == [6, 6]


def test_elements_share_files_and_globals_as_in_a_loop_but_batches_do_not(client):
    run = finish(client, "leaking")
    assert client.result(run.id, "leak") == ["0", "01", "2", "23"]
    assert not [each.text for each in run.warnings if "`batch`" in each.text]
    assert "changed the global batch_flows.SEEN" in str(client.tasks(run.id)[0].sharing)
