"""Frames, arrays and files pass between tasks, also through `map`, and people can look at them."""

import json
import pickle

import pytest

from tests.support.processes.node import Ground, until

FLOWS = """
import shutil
from pathlib import Path
import numpy as np
from grampus import shell, task, workflow

@task
def make(n):
    return np.full(200_000, n)

@task
def double(numbers):
    numbers *= 2
    return {"numbers": numbers}

@task
def split():
    return [np.full(200_000, n) for n in (5, 6)]

@task
def words(n):
    return ["word"] * 20_000 * n

@task
def length(value):
    return len(value)

@task
def write(n):
    Path("out/empty").mkdir(parents=True, exist_ok=True)
    Path("out/n.txt").write_text(str(n))
    return Path("out")

@task
def change(folder):
    assert (folder / "empty").is_dir()
    (folder / "n.txt").write_text((folder / "n.txt").read_text() + "!")
    return folder / "n.txt"

@task
def shards():
    for name in "ab":
        Path(name).write_text(name.upper())
    return [Path("a"), Path("b")]

@task
def read(path):
    return path.read_text()

@task
def report(doubled, halves, lengths, changed, texts):
    sums = [int(each["numbers"].mean()) for each in doubled + halves]
    return [sums, lengths, [path.read_text() for path in changed], texts]

@workflow
def lists():
    report(
        double.map(make.map([1, 2, 2])),
        double.map(split()),
        length.map(words.map([1, 2])),
        change.map(write.map([7, 8])),
        read.map(shards()),
    )
    shell("grep B {{ tasks.shards.output[1] }}", name="grep")

@workflow
def inner(n: int):
    return make.map([n, 9])

@task
def firsts(nested):
    return [[int(numbers[0]) for numbers in each] for each in nested]

@workflow
def outer():
    firsts(inner.map([3, 4]))

@task
def plot(folder):
    (folder / "n.txt").write_text("changed")
    (folder / "plot.png").touch()
    folder.with_suffix(".zip").touch()
    (folder / "empty/returned").touch()
    return folder / "empty"

@task
def pick(folder):
    return {"best": str(folder / "n.txt")}

@workflow
def careless():
    folder = write(1)
    pick(folder)
    plot(folder)

@task
def copy():
    return Path(shutil.copy2(__file__, "copy.txt"))

@workflow
def copying():
    read(copy())
"""
REPORT = [[2, 4, 4, 10, 12], [20_000, 40_000], ["7!", "8!"], ["A", "B"]]


@pytest.fixture(scope="module")
def ground(tmp_path_factory):
    ground = Ground(tmp_path_factory.mktemp("data"))
    with ground.up(slots=2):
        yield ground


@pytest.fixture(scope="module")
def client(ground):
    with ground.client(timeout=30) as client:
        client.apply(ground.write("flows.py", FLOWS))
        yield client


@pytest.fixture(scope="module")
def run(client):
    run = client.start("lists", wait=True)
    assert (run.state, run.reason, run.warnings) == ("SUCCEEDED", "", ())
    return run


def test_arrays_and_files_pass_through_maps(ground, client, run):
    assert client.result(run, "report") == REPORT
    # Nothing is joined or stored twice, and the readers' copies are gone.
    assert max(each.stat().st_size for each in ground.data.glob("blobs/??/*")) < 3_300_000
    until(lambda: not [*ground.data.glob("worker/attempts/*/*.output")])
    until(lambda: not [*ground.data.glob("worker/files/*")])


def test_a_local_run_gives_the_same(tmp_path, monkeypatch):
    (tmp_path / "passing.py").write_text(FLOWS)
    monkeypatch.chdir(tmp_path)
    monkeypatch.syspath_prepend(tmp_path)
    assert __import__("passing").lists.local().outputs["report"] == REPORT


def test_new_and_old_clients_read_a_list_of_references(client, run):
    data = client.result_bytes(run, "make")
    assert client.result_info(run, "make").size == len(data)
    for arrays in (client.result(run, "make", unpickle=True), pickle.loads(data)):
        assert [each.sum() for each in arrays] == [200_000, 400_000, 400_000]
    assert [path.read_text() for path in client.result(run, "shards", unpickle=True)] == ["A", "B"]


def test_lists_of_references_can_be_nested(client):
    run = client.start("outer", wait=True)
    assert client.result(run, "firsts") == [[3, 9], [4, 9]], run.reason
    assert pickle.loads(client.result_bytes(run, "inner"))[1][0][-1] == 4


def test_nothing_beside_an_input_vanishes_in_silence(client):
    run = client.start("careless", wait=True)
    assert run.state == "SUCCEEDED", run.reason
    assert [each.name for each in client.files(run, "plot").items] == ["beside-inputs/out.zip"]


def test_a_copy_with_its_old_timestamp_is_not_taken_for_a_project_file(client):
    run = client.start("copying", wait=True)
    assert "def copying():" in client.result(run, "read")


def test_run_result_shows_a_preview(ground, run):
    shown = ground.cli("run", "result", run.id, "make.1").stdout
    assert shown.startswith("numpy.ndarray, 200,000 items, 1.6 MB")
    assert shown.split()[5:] == ["int64", *["2"] * 20]
    listed = json.loads(ground.cli("run", "result", run.id, "make", "-o", "json").stdout)
    assert listed["preview"]["rows"][2][:3] == ["2", "numpy.ndarray", "200000"]
