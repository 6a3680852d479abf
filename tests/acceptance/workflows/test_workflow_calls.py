"""Workflows that are called as functions, on a real node."""

import runpy
from pathlib import Path

import pytest

import grampus
from grampus.errors import Refused
from grampus.sdk.loading.load import load
from tests.acceptance import called_workflows
from tests.support.processes.node import Ground
from tests.support.waiting import until

pytestmark = pytest.mark.usefixtures("eager_forks")


@pytest.fixture(scope="module")
def ground(tmp_path_factory):
    ground = Ground(tmp_path_factory.mktemp("calls"))
    with ground.up(slots=2):
        yield ground


@pytest.fixture
def client(ground):
    with ground.client(timeout=60) as client:
        yield client


def loaded(path):
    return {each.workflow.name: each for each in load(path)}


def succeeded(client, run):
    run = client.wait(run)
    assert run.state == "SUCCEEDED", [task.reason for task in client.tasks(run)]
    return run


def plain(function=None, **_):
    if function is None:
        return plain
    function.map = lambda items: list(map(function, items))
    return function


@pytest.mark.rotates("name", always=["catches", "large_elements"])
@pytest.mark.parametrize("name", ["from_graph", "from_function", "catches", "large_elements"])
def test_an_unpublished_trial_and_local_give_what_python_gives(client, tmp_path, monkeypatch, name):
    path = tmp_path / "code/calling.py"
    path.parent.mkdir()
    path.write_text(Path(called_workflows.__file__).read_text())
    monkeypatch.chdir(tmp_path)
    with monkeypatch.context() as patch:
        patch.setattr(grampus, "task", plain)
        patch.setattr(grampus, "workflow", plain)
        expected = runpy.run_path(str(path))[name]()
    flow = loaded(path)[name]
    run = succeeded(client, client.submit_trial(flow))
    assert client.result(run, flow.workflow.returns) == expected
    assert not run.warnings
    local = getattr(called_workflows, name).local()
    assert (local.outputs[flow.workflow.returns], local.warnings) == (expected, [])


CACHED = """
import os
from pathlib import Path
from grampus import task, workflow

@task
def make(text):
    Path("file").write_text(text)
    return Path("file")

@task(cache=True)
def read(file):
    return [file.read_text(), os.urandom(8).hex()]

@task
def fragile(file, found, flag):
    assert os.path.exists(flag) and file.read_text() == found[0]
    return found

@workflow
def reader(file: Path, flag: str):
    return fragile(file, read(file), flag)

@workflow(dynamic=True)
def writer(text: str, flag: str):
    return reader(make(text), flag)
"""


def test_a_passed_file_survives_a_retry_and_keys_the_cache(client, tmp_path):
    path, flag = tmp_path / "cached.py", tmp_path / "flag"
    path.write_text(CACHED)
    assert not any(each.note for each in client.apply_all(load(path)))

    def start(text):
        return client.start("writer", {"text": text, "flag": str(flag)}, wait=True)

    first = start("a")
    assert first.state == "FAILED"
    flag.touch()
    client.retry(first)
    runs = first, start("a"), start("b")
    a, again, b = (client.result(succeeded(client, run), "writer") for run in runs)
    assert (a[0], again, b[0]) == ("a", a, "b")

    [child] = client.runs(parent=first.id)
    assert child.params == {"file": "<passed by the caller>", "flag": str(flag)}
    with pytest.raises(Refused, match="got file from its caller"):
        client.start_like(child)
    client.delete(first)
    client.retry(child, "fragile")
    assert client.wait(child).state == "FAILED"
    assert "the argument `file` is gone" in client.task(child, "fragile").reason


APART = """
from grampus import task, workflow

@task
def make(kind):
    return {"json": {"a": 1}, "keys": {1: 1}, "opaque": {"a": object()}}[kind]

@task
def keys(value):
    return ["old", *value]

@workflow
def callee(value: dict):
    return keys(value)

@workflow
def caller(kind: str):
    return callee(make(kind))
"""


def test_only_json_reaches_a_workflow_that_was_published_on_its_own(client, tmp_path):
    def outcome(kind):
        run = succeeded(client, client.start("caller", {"kind": kind}))
        return client.result(run, "callee"), " ".join(each.text for each in run.warnings)

    path = tmp_path / "apart.py"
    path.write_text(APART)
    for each in load(path):
        client.apply_all([each])
    assert "gets `value` as JSON" in client.start("caller", {"kind": "keys"}, wait=True).reason
    refused = client.start("caller", {"kind": "opaque"}, wait=True)
    assert "Publish caller and callee together" in client.task(refused, "callee").reason

    client.apply_all(load(path))
    assert outcome("keys") == (["old", 1], "")

    path.write_text(APART.replace('"old"', '"newer"'))
    client.apply_all([loaded(path)["callee"]])
    assert outcome("json") == (["newer", "a"], "")
    assert "only v1 could run" in client.start("caller", {"kind": "keys"}, wait=True).reason


def test_an_imported_workflow_is_tried_deployed_and_rolled_back_with_its_caller(
    ground, client, tmp_path
):
    def cli(*arguments):
        done = ground.cli(*arguments)
        assert done.returncode == 0, done.stderr

    def result(run=None):
        return client.result(succeeded(client, run or client.start("outer")), "result")

    head = "from grampus import start, workflow\n"
    inner = head + "@workflow\ndef inner():\n    return {!r}\n"
    (tmp_path / "grampus.yaml").write_text("project: calls\nformat: 3\nworkflows: [.]\n")
    (tmp_path / "inner_flow.py").write_text(inner.format("old"))
    (tmp_path / "outer_flow.py").write_text(
        f"{head}from inner_flow import inner\n"
        "@workflow\ndef outer():\n    return [inner(), start('inner')]\n"
    )
    cli("deploy", str(tmp_path))
    (tmp_path / "inner_flow.py").write_text(inner.format("newer"))
    assert result(client.start(tmp_path / "outer_flow.py", trial=True)) == ["newer", "old"]
    cli("deploy", str(tmp_path))
    assert result() == ["newer", "newer"]
    cli("workflow", "rollback", "outer")
    assert result() == ["old", "newer"]


SUBCLASSES = """
from dataclasses import dataclass
from grampus import start, task, workflow

@dataclass
class Plan:
    size: int

class Trial(Plan):
    pass

@dataclass
class Order:
    plans: list[Plan]

@task
def make(kind):
    return Order([{"base": Plan, "subclass": Trial}[kind](1)])

@task
def size(order: Order):
    return order.plans[0].size

@workflow
def sized(order: Order):
    return size(order)

@workflow
def ordered(kind: str):
    return sized(make(kind))

@workflow(dynamic=True)
def ordered_later():
    return sized(Order([Trial(1)]))

@workflow
def made():
    return make("base")

@workflow
def uses_pickle():
    made.options(name="unused")()
    size(start.options(name="started")("made"))
    size(made())

@workflow
def counted(count: int):
    make("base")

@workflow
def guesses(text: str = "abc"):
    start("counted", count="{{ params.text | int }}")
"""


def test_what_crosses_between_separately_published_workflows_is_reported(client, tmp_path):
    def warnings(name, **params):
        run = succeeded(client, client.start(name, params))
        return [f"{each.task}: {each.text}" for each in run.warnings]

    path = tmp_path / "subclasses.py"
    path.write_text(SUBCLASSES)
    client.apply_all([loaded(path)["ordered"]])
    missing = client.start("ordered", {"kind": "base"}, wait=True)
    assert "Publish ordered and sized together" in client.task(missing, "sized").reason
    for each in load(path):
        client.apply_all([each])
    assert warnings("ordered", kind="base") == []
    for name, params in (("ordered", {"kind": "subclass"}), ("ordered_later", {})):
        reason = client.start(name, params, wait=True).reason
        assert "sized gets `order` as JSON, which changes the value" in reason
    [text] = warnings("uses_pickle")
    assert text.startswith("made: made was published on its own and returned a pickle")
    assert "`| int` got a value" in client.start("guesses", wait=True).reason

    client.apply_all(load(path))
    assert warnings("ordered", kind="subclass") + warnings("uses_pickle") == []


def test_a_list_invents_no_zero(client, tmp_path):
    path = tmp_path / "zeros.yaml"
    path.write_text(
        "workflow: zeros\ntasks:\n  each: {shell: 'true', map: \"{{ ['abc' | int] }}\"}\n"
    )
    assert "map: `| int` got a value" in client.start(path, wait=True).reason


PAYING = """
workflow: paying
params: {amount: 1, fee: 1, text: '1,200'}
schedule:
  event: invoices
  params: {amount: "{{ event.amount | int }}", fee: "{{ event.amount | int(0) }}"}
tasks:
  ask: {approve: {text: "Pay {{ params.text | float }}?", expires: 1h}}
"""


def test_an_event_and_a_question_invent_no_zero(client, tmp_path):
    (tmp_path / "paying.yaml").write_text(PAYING)
    client.apply_all(load(tmp_path / "paying.yaml"))
    client.send_event("invoices", {"amount": "1,200"})
    client.send_event("invoices", {"amount": "1200"})
    [run] = until(lambda: list(client.runs(workflow="paying")))
    assert client.run(run.id).params["amount"] == 1200
    assert "approve.text: `| float` got a value" in client.wait(run, timeout=120).reason


HABITS = """
import os
from typing import NamedTuple
from grampus import task, workflow

TRIES, KNOWN = {}, {}

class Outputs(NamedTuple):
    model: str

@task(secrets=["api_key"])
def reads_secret():
    return os.environ["API_KEY"]

@task
def reads_variable():
    return os.environ["REGION"]

@task(retry=1)
def counts():
    TRIES["a"] = TRIES.get("a", 0) + 1
    assert TRIES["a"] > 1

@task(retry=1)
def merely_fails():
    found = {}
    found["a"] = KNOWN["a"]

@task
def train() -> Outputs:
    return ("a",)

@task
def use(model):
    pass

@workflow(on_failure="continue")
def habits():
    reads_secret(), reads_variable(), counts(), merely_fails()
    use(train().model)

@workflow(dynamic=True)
def dynamic_habits():
    counts()
"""


def test_habits_from_other_tools_fail_with_their_fix(client, tmp_path):
    (tmp_path / "grampus.yaml").write_text("project: habits\nformat: 3\nworkflows: [.]\n")
    (tmp_path / "habits.py").write_text(HABITS)
    flows = loaded(tmp_path / "habits.py")
    client.secrets.put("api_key", "a long secret")
    run = client.submit_trial(flows["habits"])
    client.wait(run)
    logs = {
        task.name: "".join(piece.text for piece in client.logs(run, task.name))
        for task in client.tasks(run)
    }
    assert 'context().secrets["api_key"]' in logs["reads_secret"]
    assert 'env={"REGION": "..."}' in logs["reads_variable"]
    assert "`TRIES` doesn't remember" in logs["counts"]
    assert "grampus:" not in logs["merely_fails"]
    assert "return Outputs(a, b)" in client.task(run, "use").reason

    run = client.wait(client.submit_trial(flows["dynamic_habits"]))
    assert "`TRIES`" in "".join(piece.text for piece in client.logs(run, "dynamic_habits"))
