"""What the top of a workflow's file sets reaches the tasks of other files, however they start."""

import sys

import pytest

from tests.acceptance.sharing import open_user
from tests.support.samples.checkouts import write_files
from tests.support.waiting import PATIENCE

STEPS = """
import os, random
from grampus import task
RATE, MODE = 1, os.getenv("MODE")
@task(OPTIONS)
def look(n): return [RATE, MODE]
@task
def draw(): return random.random()
@task
def final(*values): return list(values)
"""
FLOW = """
import os, random
from grampus import workflow
os.environ["MODE"] = "test"
import steps
steps.RATE += 1
random.seed(0)
@workflow(dynamic=DYNAMIC)
def NAME(): return steps.final(CALLS)
"""
SEEN = [2, "test"]
#: Only the machine that publishes can import it.
TRAINING = """
import os
from grampus import task
if "GRAMPUS_TASK" in os.environ and "ELSEWHERE" not in os.environ: import missing_package
@task(env={"ELSEWHERE": "1"}, OPTIONS)
def fit(): pass
"""


@pytest.fixture(scope="module")
def user(tmp_path_factory):
    with open_user(tmp_path_factory.mktemp("module")) as user:
        yield user


def run(user, name, calls, options="", dynamic=False, flow=FLOW, **files):
    flow = flow.replace("NAME", name).replace("CALLS", calls).replace("DYNAMIC", str(dynamic))
    files |= {"flow": flow, "steps": STEPS.replace("OPTIONS", options)}
    write_files(user.ground.folder / name, {f"{key}.py": text for key, text in files.items()})
    started = user.client.start(user.ground.folder / name / "flow.py")
    return user.client.wait(started, timeout=PATIENCE)


def result(user, ended):
    assert ended.state == "SUCCEEDED", ended.reason
    return user.client.result(ended, "dynamic" if ended.workflow == "dynamic" else "final")


@pytest.mark.parametrize(
    ("name", "options"),
    [("shared", ""), ("forked", "reuse=False"), ("reused", "reuse=True"), ("batched", "batch=4")],
)
def test_variables_globals_and_seeds_arrive(user, name, options):
    ended = run(user, name, f"steps.look.options({options}).map(range(8)), steps.draw()")
    assert result(user, ended) == [[SEEN] * 8, pytest.approx(0.8444218515)]


def test_they_arrive_in_a_dynamic_run(user):
    assert result(user, run(user, "dynamic", "steps.look(1)", dynamic=True)) == [SEEN]


def test_a_cached_result_depends_on_them(user):
    for step in (1, 2):
        flow = FLOW.replace("+= 1", f"+= {step}")
        ended = run(user, "cached", "steps.look(1)", "cache=True", flow=flow)
        assert result(user, ended) == [[1 + step, "test"]]


def test_only_the_module_of_a_task_with_other_packages_may_fail_to_import(user):
    flow = FLOW.replace("import steps", "import training\nimport steps\nALL = [training]")
    calls = "training.fit(), steps.look(1), steps.draw()"
    training = TRAINING.replace("OPTIONS", f"python={sys.executable!r}")
    ended = run(user, "mixed", calls, flow=flow, training=training)
    assert result(user, ended) == [None, SEEN, pytest.approx(0.8444218515)]

    ended = run(user, "equal", calls, flow=flow, training=TRAINING.replace("OPTIONS", ""))
    assert "missing_package" in ended.reason
    failed = next(task.name for task in user.client.tasks(ended) if task.state == "FAILED")
    assert "first imports `flow`" in "".join(x.text for x in user.client.logs(ended, failed))


def test_a_script_does_not_run_its_workflow_again_in_each_task(user):
    flow = f"{FLOW}if 'GRAMPUS_TASK' in os.environ: NAME.local()"
    assert "__main__" in run(user, "unguarded", "steps.look(1)", flow=flow).reason


UNSEEN = """
import functools, numpy as np
from grampus import task, workflow
np.random.seed(0)
shuffle = np.random.permutation
@functools.cache
def config(): return {"rate": 1}
@task
def first(): FIRST
@task
def second(_): SECOND
@workflow
def NAME(): second(first())
"""


@pytest.mark.rotates("name", "first", "second", "reason")
@pytest.mark.parametrize(
    ("name", "first", "second", "reason"),
    [
        ("edited", "config()['rate'] = 2", "config()", "`first` changes the cached result"),
        ("repeated", "shuffle(9)", "shuffle(9)", "`second` draws from `numpy.random`"),
        ("correct", "config()['rate']", "config(), shuffle(9)", ""),
    ],
)
def test_a_shared_process_sees_what_the_source_does_not_show(user, name, first, second, reason):
    ended = run(user, name, "", flow=UNSEEN.replace("FIRST", first).replace("SECOND", second))
    assert ended.state == ("FAILED" if reason else "SUCCEEDED")
    assert reason in (ended.reason or "")


PUBLISHED = """
from grampus import task, workflow
@task(reuse=REUSE)
def double(n): return 2 * n
@task
def final(values): return sum(values)
@workflow(data_rules=3)
def published(): return final(double.map([1, 2, 3, 4, 5, 6]))
"""


@pytest.mark.rotates("reuse")
@pytest.mark.parametrize("reuse", ["run", False])
def test_a_file_that_was_published_with_data_rules_keeps_running(user, monkeypatch, reuse):
    write_files(user.ground.folder, {f"{reuse}/old.py": PUBLISHED.replace("REUSE", repr(reuse))})
    with monkeypatch.context() as patch:
        patch.setenv("GRAMPUS_TASK", "publish")  # Elsewhere, the option is refused.
        user.client.apply(user.ground.folder / f"{reuse}/old.py")
    for _ in range(2):
        ended = user.client.wait(user.client.start("published"), timeout=PATIENCE)
        assert result(user, ended) == 42
        assert not ended.warnings
