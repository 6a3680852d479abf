"""Installs the packages of a downloaded task, and runs it in the user's terminal."""

from __future__ import annotations

import asyncio
import os
import signal
import subprocess
import sys
from collections.abc import Sequence
from pathlib import Path

from grampus.cli.output import note
from grampus.cli.run.debug.download import CODE
from grampus.clock import SystemClock
from grampus.domain.workflow import Shell, Task
from grampus.errors import Refused
from grampus.sdk.local_run.debugging import ask_for_secrets
from grampus.worker.staging.environments.environment_build import EnvironmentFailed
from grampus.worker.staging.environments.environments import Environments
from grampus.worker.staging.environments.installed_packages import InstalledPackages


def choose_python(task: Task, folder: Path, installs: bool) -> str:
    """Returns the interpreter for the task. If `installs`, it has the task's packages."""
    if other := task.image or task.python:
        note(f"note: the task runs with your Python here, and not with {other}")
    if not installs:
        return sys.executable
    try:
        return asyncio.run(_install(task.requires, folder))
    except EnvironmentFailed as error:
        raise Refused(f"{error}\n{error.log}\nTo use your own packages, add --no-install") from None


async def _install(requires: Sequence[str], folder: Path) -> str:
    if await InstalledPackages().check(requires):
        return sys.executable
    note("installing the task's packages")
    environments = Environments(folder / "environment", os.environ, SystemClock())
    await environments.make(requires, folder / CODE)
    made = environments.acquire(requires)
    assert made is not None
    return made.python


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
