"""What an attempt is told to do when it has run out of memory."""

import pytest

from grampus.domain.workbench import INTERPRETER
from grampus.domain.workflow import Resources, Shell, Task
from grampus.protocol import Invocation
from grampus.worker.staging.booked.limits import limits_of


@pytest.mark.parametrize(
    ("workflow", "advice"),
    [
        ("train", "raise resources.memory, or set max_memory"),
        (INTERPRETER, "choose more under Kernel > Kernel Settings…"),
        (f"{INTERPRETER}.gpu", "choose more under Kernel > Kernel Settings…"),
    ],
)
def test_the_advice_names_where_the_memory_is_set(workflow: str, advice: str) -> None:
    task = Task(name="a", action=Shell(command="true"), resources=Resources(memory=2**30))
    invocation = Invocation("r", workflow, 1, "a", 1, 1, b"", b"{}", 0, "UTC", None, {})
    assert limits_of(task, invocation).advice == advice
