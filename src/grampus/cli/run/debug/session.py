"""Runs a downloaded task in the user's terminal."""

from __future__ import annotations

import signal
import subprocess
import sys
from pathlib import Path

from grampus.cli.output import note
from grampus.domain.workflow import Shell, Task
from grampus.sdk.local_run.debugging import ask_for_secrets


def choose_python(task: Task, folder: Path, installs: bool) -> str:
    """Returns the interpreter for the task. If `installs`, it has the task's packages."""
    if other := task.image or task.python:
        note(f"note: the task runs with your Python here, and not with {other}")
    if not installs:
        return sys.executable
    from grampus.cli.run.debug.packages import install

    return install(task.requires, folder)


def run(python: str, script: Path, task: Task) -> int:
    """Runs the task, and returns its exit code when the user has left the debugger."""
    ask_for_secrets(task)
    previous = signal.signal(signal.SIGINT, lambda *_: None)  # Ctrl-C is for the task.
    try:
        code = subprocess.call([python, "-P", script, "--pdb"])
        if code and isinstance(task.action, Shell):
            note(
                f"{task.name} failed with exit code {code}. This shell has its files and variables."
            )
            note(f"To run it again: {python} {script}")
            subprocess.call([python, "-P", script, "--shell"])
    finally:
        signal.signal(signal.SIGINT, previous)
    return code if code >= 0 else 128 - code
