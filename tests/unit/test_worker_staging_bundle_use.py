"""Which attempts have the bytes of a large unpacked bundle checked."""

import math
from types import SimpleNamespace
from unittest.mock import Mock

import msgspec
import pytest

from grampus.domain.workflow import Python, Shell, Task
from grampus.worker.staging.checks.sharing import Since
from grampus.worker.staging.needs.code import since_for_bundle

SHELL = Task("t", Shell("true"))


@pytest.mark.parametrize(
    ("task", "sent", "is_read"),
    [
        (SHELL, {}, False),
        ("unreadable", {}, False),
        (Task("t", Python("m:f"), reuse=True), {}, False),
        (Task("t", Python("m:f"), reuse="run"), {}, False),
        (Task("t", Python("m:f")), {}, True),
        (Task("t", Shell("true"), requires=("./own.whl",)), {}, True),
        (SHELL, {"cache": Mock()}, True),
        (SHELL, {"datasets": (Mock(),)}, True),
    ],
)
def test_only_attempts_that_use_the_bundle_itself_read_it(task, sent, is_read):
    invocation = SimpleNamespace(
        spec=msgspec.json.encode(task), **{"cache": None, "datasets": (), **sent}
    )
    assert since_for_bundle(invocation, Since(2, 1)) == Since(2, 1 if is_read else -math.inf)
