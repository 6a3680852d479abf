"""Which attempts get which shared process, and when idle ones end."""

from __future__ import annotations

import msgspec
import pytest

from grampus.domain.flow.elements import ITEM_INPUT
from grampus.domain.run import Value
from grampus.domain.workflow import Python, Task
from grampus.errors import InvalidInput
from grampus.ledger.runs.previous_release.worker_needs import needed_for_task
from grampus.protocol import Invocation
from grampus.sdk.loading.load import load
from grampus.tasks.launch import LaunchSettings, prepare
from grampus.worker.process.slot import Slot
from grampus.worker.reuse.pool import IDLE_TIMEOUT_MS, ReusePool
from grampus.worker.reuse.process_key import shared_process

HOME = Slot(0, "/nowhere", 4096, "mark")
TEMPLATED = {"env": {"DAY": "{{ params.day }}"}}


def test_ends_an_idle_process_and_kills_a_shim_that_stays():
    pool = ReusePool(1, "/nowhere", 4096, "mark")
    slot = pool.acquire(b"a", HOME)
    pool.release(slot)
    assert pool.check_timeouts(slot.idle_since + IDLE_TIMEOUT_MS - 1) == []
    assert pool.acquire(b"a", HOME) is slot
    pool.release(slot)
    pool.check_timeouts(slot.idle_since + IDLE_TIMEOUT_MS)
    assert slot.is_retired
    assert pool.acquire(b"a", HOME) is not slot
    assert pool.check_timeouts(slot.deadline) == [slot]


def test_a_busy_process_with_old_mounts_gets_no_further_attempt():
    pool = ReusePool(1, "/nowhere", 4096, "mark")
    slot = pool.acquire(b"a", HOME)
    pool.retire_all()
    assert slot.deadline is None
    pool.release(slot)
    assert pool.acquire(b"a", HOME) is not slot


def key(options=(), call="mod:f", folder="/copies/s/1", **fields):
    spec = msgspec.json.encode(Task("t", Python(call), reuse=True, **dict(options)))
    plain = {
        "run": "r", "workflow": "w", "version": 1, "task": "t", "attempt": 1, "fencing_token": 1,
        "params": b"{}", "tick": 0, "tz": "UTC", "inputs": {}, "bundle": "hash",
    }  # fmt: skip
    work = Invocation(spec=spec, **(plain | fields))
    process = prepare(work, LaunchSettings({}), "/bundle", str, folder)
    assert b"reuse" not in process.spec
    return shared_process(work, process, folder).key


def test_the_key_covers_what_an_import_can_see():
    value = Value("json", b"1", None, 1)
    assert key() == key(call="mod:g", folder="/copies/s/2", run="q", task="u", attempt=2, tick=5)
    assert key(TEMPLATED) == key(TEMPLATED, inputs={ITEM_INPUT: value})
    keys = [
        *(key(), key(version=2), key(workflow="v"), key(call="other:f"), key({"cwd": "sub"})),
        *(key({"env": {"A": "1"}}), key({"env": {"A": "2"}}), key(folder="/copies/t/1")),
        *(key(secrets={"secrets.a": "1"}), key(secrets={"secrets.a": "2"})),
        *(key(TEMPLATED), key(TEMPLATED, run="q"), key(TEMPLATED, inputs={"up": value})),
    ]
    assert len(set(keys)) == len(keys)


def tasks_of(tmp_path, text):
    (tmp_path / "mod.py").write_text("def f(): ...\n")
    (tmp_path / "w.yaml").write_text(f"workflow: w\n{text}")
    (loaded,) = load(tmp_path / "w.yaml")
    return loaded.workflow.tasks


def test_defaults_give_reuse_to_python_tasks_which_then_need_a_new_worker(tmp_path):
    text = "tasks: {a: {python: 'mod:f'}, b: {python: 'mod:f', reuse: false}, c: {shell: 'true'}}"
    tasks = tasks_of(tmp_path, f"defaults: {{reuse: true}}\n{text}")
    assert [(t.reuse, needed_for_task(t)) for t in tasks] == [(True, 8), (False, 0), (False, 0)]


@pytest.mark.parametrize(
    ("task", "text"),
    [
        ("shell: 'true'", "remove it from this shell task"),
        ("sleep: 1s", "remove it from this sleep task"),
        ("workflow: other", "is for tasks that run on a worker"),
        ("python: 'mod:f', map: [1], env: {A: '{{ item }}'}", "pass `item` as an argument"),
        ("python: 'mod:f', map: [1], cwd: '{{ item }}'", "pass `item` as an argument"),
    ],
)
def test_refuses_reuse_where_it_means_nothing(tmp_path, task, text):
    with pytest.raises(InvalidInput) as refused:
        tasks_of(tmp_path, f"tasks: {{a: {{reuse: true, {task}}}}}")
    assert [text in problem.message for problem in refused.value.problems] == [True]
