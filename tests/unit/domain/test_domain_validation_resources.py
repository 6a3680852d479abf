"""The options for resources, labels and gangs: how they are read, written and checked."""

import pytest

from grampus.domain.resources.booking import is_booked
from grampus.domain.validation.resources import MAX_DURATION_MS, check_resources, needs_own_process
from grampus.domain.workflow import Resources, Shell, Task
from grampus.ledger.runs.previous_release.worker_needs import needed_for_task
from grampus.sdk.loading.yaml.dump import dump
from grampus.sdk.loading.yaml.file import read_yaml


def read(text):
    (declared,), problems = read_yaml(text, "w.yaml")
    assert not problems
    return declared.workflow


def flow(options):
    return f"workflow: w\ntasks:\n  t: {{shell: x, {options}}}"


def test_reads_what_it_writes():
    workflow = read(
        flow(
            "resources: {cpu: 0.5, memory: 16G, max_memory: 64G, gpu: 0.3333, gpu_type: 4090},"
            " labels: {cuda: 12.10, ssd: true, zone: [b, a]}, nodes: 2, preemptible: true,"
            " checkpoints: true, stall: 20m, image: 'a/b:7', mounts: /data, files: [a],"
            " mlflow: true"
        )
    )
    (task,) = workflow.tasks
    assert task.resources == Resources(16 * 10**9, 500, 64 * 10**9, 333, ("4090",))
    assert task.labels == {"cuda": ("12.10",), "ssd": ("true",), "zone": ("a", "b")}
    assert task.preemptible == 0
    assert read(dump(workflow)) == workflow


@pytest.mark.parametrize(
    ("text", "booked"),
    [
        (flow("resources: {memory: 1G}"), True),
        (flow("preemptible: false, nodes: 1, resources: {}"), False),
        ("{service: s, shell: x, resources: {memory: 1G, cpu: 1}}", False),
        ("{service: s, shell: x, resources: {memory: 1G, enforce: true}}", True),
        ("{service: s, shell: x, labels: {a: b}}", True),
    ],
)
def test_only_booked_tasks_need_new_workers(text, booked):
    workflow = read(text)
    assert is_booked(workflow.tasks[0]) == booked
    assert (needed_for_task(workflow.tasks[0]) == 8) == booked


def test_defaults_apply_to_the_kinds_that_can_have_them():
    text = "workflow: w\ndefaults: {resources: {gpu: 1}}\ntasks: {a: {shell: x}, b: {sleep: 1s}}"
    assert [task.resources.gpu for task in read(text).tasks] == [1000, 0]


@pytest.mark.parametrize(
    ("options", "expected"),
    [
        ("resources: {gpu: 1.5}", "write 1 or 2"),
        ("resources: {gpu: 0.0001}", "at least 0.05"),
        ("resources: {gpu: H100}", "a type is `gpu_type`"),
        ("resources: {gpu_type: H100}", "add `gpu: 1`"),
        ("resources: {memory: 16}", "with a unit"),
        ("resources: {memory: 2G, max_memory: 1G}", "less than `memory` (2G)"),
        ("resources: {max_memory: 1G}", "needs `memory`"),
        ("resources: {gpu: 1}, env: {CUDA_VISIBLE_DEVICES: 0}", "remove it"),
        ("resources: {gpus: 1}", "`gpu`"),
        ("gpu: 1", "`resources`"),
        ("labels: {zone: []}", "add a value"),
        ("labels: [ssd]", "such as {network: ib}"),
        ("nodes: 2, map: [1]", "map that workflow"),
        ("nodes: 257", "1 to 256"),
        ("preemptible: 2h", "up to 1h"),
        ("files: [../a]", "working directory"),
        ("image: a, requires: [b]", "remove `requires`"),
        ("mounts: /data", "needs `image`"),
    ],
)
def test_names_the_fix(options, expected):
    (problem,) = read_yaml(flow(options), "w.yaml")[1]
    assert expected in str(problem)


@pytest.mark.parametrize(
    ("cache", "options", "is_valid"),
    [
        (True, {}, True),
        (1_000, {}, True),
        (MAX_DURATION_MS, {}, True),
        (999, {}, False),
        (MAX_DURATION_MS + 1, {}, False),
        (True, {"poll": 5_000}, False),
        (True, {"nodes": 2}, False),
        (True, {"checkpoints": True}, False),
        (True, {"mlflow": True}, False),
    ],
)
def test_which_tasks_can_be_cached(cache, options, is_valid):
    task = Task("t", Shell("x"), cache=cache, **options)
    assert [fault[0] for fault in check_resources(task)] == ([] if is_valid else ["cache"])
    assert needs_own_process(task)
