"""Each workflow of a loop gets the values of its own iteration, or is refused."""

import runpy
from textwrap import indent

import pytest

from grampus.errors import InvalidInput
from grampus.sdk.loading.load import load

HEAD = """from grampus import service, task, workflow
from functools import wraps
flows = []
def given(x):
    return lambda function: wraps(function)(lambda: function(x))
@task
def say(x):
    return x
def label():
    return n
def make(name, body):
    @workflow(name=name)
    def made():
        body()
    flows.append(made)
"""


def flow(body):
    return f"@workflow(name=n)\ndef w():\n    {body}\nflows.append(w)\n"


def loop(body, values="('eu', 'us')"):
    return f"for n in {values}:\n{indent(body, '    ')}\n"


@pytest.fixture
def write(tmp_path):
    def write(text):
        (tmp_path / "grampus.yaml").write_text("project: shop\nformat: 3\nworkflows: [.]\n")
        (tmp_path / "looped.py").write_text(HEAD + text)
        return tmp_path / "looped.py"

    return write


@pytest.mark.parametrize(
    "text",
    [
        loop(flow("say(n)")),
        loop(flow("say(n)")) + "del n",
        loop(flow("say(label())")),
        loop(flow("[say(n) for _ in [1]]")),
        loop("config = {'region': n}\n" + flow("say(config['region'])")),
        loop("make(n, lambda: say(n))"),
        loop(flow("say(n)"), "['eu']") + loop(flow("say(n)"), "['us']"),
        loop("@task\ndef say(x):\n    return x\n" + flow("say(n)")),
        loop(flow("say(later(n))")) + "later = str",
        f"def build():\n{indent(loop(flow('say(n)')), '    ')}build()",
    ],
)
def test_each_workflow_has_its_own_values(write, text):
    found = {x.workflow.name: x.workflow.tasks[0].action.args for x in load(write(text))}
    assert found == {"eu": {"x": "eu"}, "us": {"x": "us"}}
    flows = runpy.run_path(str(write(text)), run_name="looped")["flows"]
    assert [each.options().local().outputs["say"] for each in flows] == ["eu", "us"]


@pytest.mark.parametrize(
    ("body", "message"),
    [
        ("@task\ndef t(r=n): ...\nmake(n, t)", "`t` is defined again later"),
        ("@task\ndef t(*, r=n): ...\n" + flow("t()"), "`t` is defined again later"),
        ("@task\ndef t(): return n\n" + flow("t()"), "`t` reads `n`"),
        ("@task\ndef t(): return label()\nmake(n, t)", "`t` reads `n`"),
        ("@task\n@given(n)\ndef t(x=0): ...\n" + flow("t()"), "`t` is defined again later"),
        (flow("say(late)") + "late = n", "sets `late` after this workflow"),
        ("@service(name=n)\ndef s(): print(n)", "`s` reads `n`"),
    ],
)
def test_what_would_get_the_values_of_another_iteration_is_refused(write, body, message):
    with pytest.raises(InvalidInput, match=message):
        load(write(loop(body)))


def test_outside_of_loops_the_last_value_counts(write):
    text = "x = 1\n@workflow\ndef a(): say(x)\nx = 2\n@workflow\ndef b(): say(x)\n"
    assert [each.workflow.tasks[0].action.args for each in load(write(text))] == [{"x": 2}] * 2
