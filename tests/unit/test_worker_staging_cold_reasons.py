"""Why a Python task didn't start warm."""

import msgspec
import pytest

from grampus.domain.workflow import Python, Shell, Task
from grampus.tasks.launch import Process, plan
from grampus.worker.staging.cold_reasons import explain_cold_launch


def explain(task, **fields):
    process = Process([], {}, "/", None, **fields)
    return explain_cold_launch(plan(msgspec.json.encode(task)), process, bool(task.cache))


@pytest.mark.parametrize(
    ("options", "reason"),
    [
        ({"image": "python:3", "python": "3.12"}, "it runs in an image"),
        ({"python": "3.12"}, "it sets `python`"),
        ({"mlflow": True}, "it sets `mlflow`"),
        ({"cache": True}, "it sets `cache`"),
        ({"dynamic": "driver"}, "it drives a dynamic workflow"),
        ({"stall": 60_000}, "it sets `resources`, `stall` or a similar option"),
        ({"env": {"A": "{{ run.id }}"}}, "its `env` has a template"),
        ({"connections": ("db",)}, "it uses `connections`"),
        ({"env": {"A": "1", "GRAMPUS_A": "1"}}, "its `env` sets GRAMPUS_*"),
        ({"env": {"A": "1"}}, "warm starts are not available for it"),
    ],
)
def test_the_option_that_prevents_a_warm_start_is_named(options, reason):
    assert explain(Task("t", Python("m:f"), **options)) == reason


def test_a_task_that_may_start_warm_is_not_blamed_for_its_options():
    assert explain(Task("t", Python("m:f")), warm=("m", "/bundle")).startswith("first run")


def test_commands_and_shared_processes_need_no_explanation():
    assert explain(Task("t", Shell("true"))) == ""
    assert explain(Task("t", Python("m:f")), is_shared=True) == ""
