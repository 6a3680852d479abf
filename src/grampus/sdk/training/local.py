"""Gives a task of a local run its checkpoints, and makes it the only member of its gang."""

from __future__ import annotations

import socket
import tempfile
from collections.abc import Iterator
from contextlib import ExitStack, contextmanager

from grampus.domain.training.member_variables import (
    CHECKPOINTS_VARIABLE,
    framework_variables,
    own_variables,
)
from grampus.domain.workflow import Task


@contextmanager
def training_variables(task: Task) -> Iterator[dict[str, str]]:
    """Yields the variables for all attempts of a task. Its checkpoints are deleted afterwards."""
    with ExitStack() as stack:
        found = {}
        if task.checkpoints:
            folder = tempfile.TemporaryDirectory(prefix="grampus-checkpoints-")
            found[CHECKPOINTS_VARIABLE] = stack.enter_context(folder)
        if task.nodes > 1 and task.engine is None:
            with socket.socket() as probe:
                probe.bind(("127.0.0.1", 0))
                members = [f"127.0.0.1:{probe.getsockname()[1]}"]
            found |= own_variables(members, 0)
            found |= framework_variables(members, 0, 0, task.grace, is_gang=True)
        yield found
