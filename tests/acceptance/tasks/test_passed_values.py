"""Code as other tools' tutorials write it gives Python's results on a node and in `local()`."""

import pytest

from tests.support.differential.running import imported
from tests.support.processes.node import Ground

SOURCE = """
import collections, datetime, pathlib, typing
from grampus import task, workflow

Split = typing.NamedTuple("Data", [("rows", int)])

def scaler(factor):
    @task
    def scale(x):
        return x * factor
    return scale

double = scaler(2)
SCALE = {key: scaler(factor) for key, factor in [("a-b", 3), (7, 7)]}

@task
def show(first, /, second=0, *rest, last=None):
    return repr((first, second, rest, last))

@task
def make():
    return [(Split(n), collections.defaultdict(lambda n=n: n)) for n in (1, 2)]

@task
def use(pair):
    return isinstance(pair[0], Split) and pair[1]["any"]

def steps(n):
    two = double(n)
    parts = [each(two) for each in SCALE.values()]
    day = datetime.date(2026, 1, 1)
    return show(0 < two < 3, 0 < double(two) <= 4 < n, *parts, day, last=show(use.map(make())))

@workflow
def graph(n: int = 1):
    return steps(n)

@workflow(dynamic=True)
def dynamic(n: int = 1):
    return steps(n)

@workflow
def endless(n: int = 10**10):
    double.map(range(n))

class Bad(Exception):
    pass

@task
def write():
    (file := pathlib.Path("big")).write_bytes(b"a" * 2**21)
    return file

@task
def head(file):
    return file.read_text()[0]

@task
def reject():
    raise Bad([f"{n:020}" for n in range(100_000)], write())

@workflow(dynamic=True)
def large():
    file = write()
    found = [head(write()), head(file)]
    file.write_bytes(b"b" * 2**21)
    try:
        reject()
    except Bad as error:
        return [*found, head(file), len(error.args[0]), head(error.args[1])]
"""


@pytest.fixture(scope="module")
def path(tmp_path_factory):
    folder = tmp_path_factory.mktemp("project")
    (folder / "grampus.yaml").write_text(
        "project: tutorial\nformat: 3\nworkflows: [03_my-flow.py]\n"
    )
    (folder / "03_my-flow.py").write_text(SOURCE)
    return folder / "03_my-flow.py"


@pytest.fixture(scope="module")
def client(tmp_path_factory, path):
    ground = Ground(tmp_path_factory.mktemp("node"))
    with ground.up(slots=1), ground.client() as client:
        deployed = ground.cli("deploy", str(path.parent))
        assert deployed.returncode == 0, deployed.stderr
        yield client


def result(client, workflow, task):
    run = client.wait(client.start(workflow), timeout=240)
    assert (run.state, list(run.warnings)) == ("SUCCEEDED", []), run.failure
    return client.result(run, task)


@pytest.mark.parametrize(("workflow", "task"), [("graph", "show_2"), ("dynamic", "dynamic")])
def test_factories_star_arguments_chains_and_lambdas(client, path, workflow, task):
    with imported(path) as module:
        expected = module.steps(1)
        assert getattr(module, workflow).local().outputs[task] == expected
    assert result(client, workflow, task) == expected


def test_a_huge_range_is_refused_before_it_becomes_a_list(client):
    assert "too long for a list" in str(client.wait(client.start("endless"), timeout=240).failure)


def test_large_files_and_exceptions_pass_through_a_dynamic_function(client):
    assert result(client, "large", "large") == ["a", "a", "b", 100_000, "a"]
