"""Tells the worker that a finished task has no room for its result."""

from __future__ import annotations

import os
from contextlib import suppress

from grampus.system.disk_space import has_room
from grampus.tasks.values.room import wait_for_room

#: While a result waits, this link in `Spec.scratch` holds its size.
WAITING_LINK = "waiting.size"


def wait_with_result(path: str, size: int, scratch: str) -> None:
    """Like `wait_for_room`, and lets the worker say why the task doesn't end."""
    if not scratch or has_room(path, size):
        return
    link = os.path.join(scratch, WAITING_LINK)
    with suppress(OSError):
        os.makedirs(scratch, 0o700, exist_ok=True)
        os.symlink(str(size), link)
    try:
        wait_for_room(path, size, "its result")
    finally:
        with suppress(OSError):
            os.unlink(link)
            os.rmdir(scratch)
