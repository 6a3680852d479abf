"""Remembers the Python that has started this process.

In a Python task, `sys.executable` names the attempt's layer (`tasks/startup/own_layer.py`).
Grampus's own programs need the Python behind it.
"""

from __future__ import annotations

import sys

_started: list[str] = []


def started_python() -> str:
    return _started[0] if _started else sys.executable


def name_python(program: str) -> None:
    """Makes the user's code start `program` wherever it wants this process's Python."""
    if not _started:
        _started.append(sys.executable)
    sys.executable = program
    if spawn := sys.modules.get("multiprocessing.spawn"):  # It reads the name on import.
        spawn.set_executable(program)
