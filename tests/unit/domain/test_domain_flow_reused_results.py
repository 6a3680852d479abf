"""Whether a result of an earlier run still fits a new one."""

import pytest

from grampus.domain.flow.reused_results import (
    changed_params,
    used_params,
)
from grampus.domain.workflow import Shell, Task

TASK = Task("a", Shell("true"))


def test_params_differ_by_type_and_by_the_order_of_keys():
    old = {"same": [1], "value": 1, "type": 1, "order": {"a": 1, "b": 2}, "dropped": 1}
    new = {"same": [1], "value": 2, "type": True, "order": {"b": 2, "a": 1}, "added": 1}
    assert changed_params(old, new) == ["value", "type", "order"]


@pytest.mark.parametrize(
    ("command", "used"),
    [("true", []), ("echo {{ params.y }} {{ params.z }}", ["y"]), ("a {{ params }}", ["x", "y"])],
)
def test_a_change_concerns_only_the_tasks_that_use_the_param(command, used):
    assert used_params(Task("a", Shell(command)), ["x", "y"]) == used
