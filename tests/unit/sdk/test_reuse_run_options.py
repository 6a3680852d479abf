"""Which tasks get `reuse: run`, where they are placed, and what `run show` says about them."""

from datetime import UTC, datetime, timedelta
from itertools import product
from types import SimpleNamespace

import pytest

from grampus.cli.run.processes import print_processes
from grampus.domain.process_use import MAX_EARLIER, process_use, summarize
from grampus.errors import InvalidInput
from grampus.ledger.runs.previous_release.worker_needs import needed_for_task
from grampus.scheduler.core.input_locations import InputLocations
from grampus.scheduler.core.inputs import LiveAttempt, ReadyTask
from grampus.sdk.answers import Attempt
from grampus.sdk.loading.load import load
from grampus.sdk.loading.project.file import read_project_file

PYTHON = """
from grampus import shell, task, workflow

@task(reuse={own!r})
def step(): ...

@workflow(reuse={workflow!r}, dynamic={dynamic})
def flow():
    step()
    {more}
"""


def loaded(folder, text, name="flow.py"):
    folder.mkdir(exist_ok=True)
    (folder / name).write_text(text)
    return load(folder / name)[0].workflow


def as_yaml(value):
    return "null" if value is None else str(value).lower()


@pytest.mark.parametrize("form", ["graph", "dynamic", "yaml"])
def test_the_narrowest_setting_wins_and_only_python_steps_get_it(tmp_path, form):
    for project, workflow, own in product([None, False, "run"], repeat=3):
        (folder := tmp_path / f"{project}{workflow}{own}").mkdir()
        (folder / "grampus.yaml").write_text(
            f"project: p\nformat: 3\nworkflows: [.]\nreuse: {as_yaml(project)}\n"
        )
        if form == "yaml":
            step = f"step: {{python: 'os:getpid', reuse: {as_yaml(own)}}}"
            text = f"workflow: w\nreuse: {as_yaml(workflow)}\ntasks: {{{step}, b: {{shell: ls}}}}"
            found = loaded(folder, text, "flow.yaml")
        else:
            more = "shell('ls')" if form == "graph" else ""
            text = PYTHON.format(own=own, workflow=workflow, dynamic=not more, more=more)
            found = loaded(folder, text)
        expected = next(each for each in (own, workflow, project, "run") if each is not None)
        for task in found.tasks:
            assert task.reuse == (expected if task.name == "step" else False), folder.name
            assert (needed_for_task(task) == 13) == bool(task.reuse)


def test_a_file_outside_a_project_shares_too(tmp_path):
    text = PYTHON.format(own=None, workflow=None, dynamic=False, more="")
    assert loaded(tmp_path, text).tasks[0].reuse == "run"
    text = "workflow: w\ntasks: {a: {python: 'os:getpid'}}"
    assert loaded(tmp_path, text, "flow.yaml").tasks[0].reuse == "run"


@pytest.mark.parametrize(
    "fields",
    ["cache: true", "writes: {shop: data}", "resources: {memory: 1G}", "files: [out]",
     "map: [1], env: {N: '{{ item }}'}"],
)  # fmt: skip
def test_a_task_that_may_need_its_own_process_is_no_error(tmp_path, fields):
    text = f"workflow: w\ntasks: {{a: {{python: 'os:getpid', reuse: run, {fields}}}}}"
    assert loaded(tmp_path, text, "flow.yaml").tasks[0].reuse == "run"


@pytest.mark.parametrize("value", [True, "runs", 0])
def test_other_values_are_refused_for_workflows_and_projects(tmp_path, value):
    with pytest.raises(InvalidInput, match="run or false"):
        loaded(tmp_path, PYTHON.format(own=None, workflow=value, dynamic=False, more=""))
    (tmp_path / "grampus.yaml").write_text(
        f"project: p\nformat: 3\nworkflows: [.]\nreuse: {as_yaml(value)}\n"
    )
    with pytest.raises(InvalidInput, match="run or false"):
        read_project_file(tmp_path)


@pytest.mark.parametrize("dynamic", [False, True])
@pytest.mark.parametrize("reuse", ["run", None, False])
def test_a_workflow_whose_tasks_pass_a_global_does_not_share(tmp_path, dynamic, reuse):
    text = f"""
from grampus import task, workflow
RATES = {{"eur": 1}}

@task
def update():
    RATES["eur"] = 2

@task
def convert():
    return 100 * RATES["eur"]

@workflow(reuse={reuse!r}, dynamic={dynamic})
def flow():
    update()
    convert()
"""
    found = loaded(tmp_path, text)
    assert not any(task.reuse for task in found.tasks)
    assert ("`update` sets `RATES`" in found.why_unshared) == (reuse is not False)


def ready(index, run="r", **fields):
    return ReadyTask(run, index, 1, 0, "default", 1, 0, **fields)


def test_one_step_of_the_same_run_follows_each_process():
    locations = InputLocations()
    locations.on_shared_step(LiveAttempt(7, 1, "r", 0, 1, 1, 1))
    assert not locations.holders(ready(1, run="other")).sessions
    assert locations.holders(ready(1)) == locations.holders(ready(1)) == ([7], True)
    assert not locations.holders(ready(2)).sessions


@pytest.mark.parametrize(("copies", "best"), [([8], 8), ([7, 8], 7)])
def test_a_dataset_is_not_moved_to_a_process(copies, best):
    locations = InputLocations()
    locations.on_shared_step(LiveAttempt(7, 1, "r", 0, 1, 1, 1))
    for session in copies:
        locations.on_datasets(["shop"], session)
    assert locations.holders(ready(1, datasets=("shop",))).sessions[0] == best


def chain(length, seconds=2, worker="w", **fields):
    start = datetime(2026, 1, 1, tzinfo=UTC)
    attempt = Attempt(
        task="a", attempt=1, state="SUCCEEDED", worker=worker, started=start,
        ended=start + timedelta(seconds=seconds), **fields,
    )  # fmt: skip
    return [
        SimpleNamespace(
            name=str(n), operator="", after=[str(n - 1)][:n], attempts=[attempt], sharing=()
        )
        for n in range(length)
    ]


def test_run_show_has_the_earlier_steps_and_the_reasons(capsys):
    record = process_use([f"s{n}" for n in range(30)], why_ended="a thread was left")
    assert len(record.earlier) == MAX_EARLIER
    tasks = chain(1, process=record) + chain(1, process=process_use(why_new="it has `cache`"))
    print_processes(tasks + chain(1, process=process_use()), "")
    assert capsys.readouterr().out.splitlines()[1:] == [
        "a ran in the process of s27, s28, s29 and 27 before them;"
        " ended its process: a thread was left",
        "a had a new process: it has `cache`",
    ]


def test_run_show_sums_up_the_processes_of_elements(capsys):
    records = [process_use(why_new=f"reason {n}") for n in range(5)]
    records += [process_use(["a"], why_ended="a thread was left")] * 2
    sharing = summarize(records, is_partial=True)
    print_processes([SimpleNamespace(name="load", attempts=[], sharing=sharing)], "")
    assert capsys.readouterr().out.splitlines()[1:] == [
        "load: 2 of the first 7 attempts ran in the process of an earlier step",
        "load: 2 ended the process: a thread was left",
        "load: 1 had a new process: reason 0",
        "load: 1 had a new process: reason 1",
        "load: other reasons, not shown: 3",
    ]


def test_run_show_explains_a_new_process_on_another_worker(capsys):
    record = process_use()
    print_processes(chain(2, process=record) + chain(2, worker="w2", process=record), "")
    assert capsys.readouterr().out == "\na had a new process: it ran on another worker, w2\n"


def test_run_show_says_why_a_workflow_does_not_share(capsys):
    print_processes(chain(2), "a global")
    assert capsys.readouterr().out == "\n`reuse: run` is off for this workflow: a global\n"
