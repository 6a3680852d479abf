"""Runs a downloaded task in the user's terminal."""

from __future__ import annotations

import signal
import subprocess
import sys
from pathlib import Path

from grampus.cli.output import note
from grampus.cli.run.debug.download import CODE
from grampus.domain.definition.pins import Pin, Pins, canonical_pins
from grampus.domain.definition.requirements import local_path
from grampus.domain.workflow import Shell, Task
from grampus.sdk.client import Client
from grampus.sdk.local_run.debugging import ask_for_secrets
from grampus.system.project_root import project_of


def read_pins(client: Client, run: str, task: Task) -> Pins | None:
    """Returns the versions that a task had in a run, if they suit this machine."""
    from grampus.worker.staging.environments.pinning import this_platform

    lists = client.packages.of_run(run).lists
    found = {r.platform: r for each in lists if task.name in each.tasks for r in each.resolutions}
    if this_platform() in found:
        return canonical_pins(
            Pin(each.name, each.version, tuple(map(bytes.fromhex, each.hashes)), each.commit)
            for each in found[this_platform()].packages
        )
    if found:
        note(f"note: its packages are pinned for {', '.join(found)}, so versions may differ here")
    return None


def choose_python(
    task: Task, folder: Path, installs: bool, pins: Pins | None = None, code: Path | None = None
) -> str:
    """Returns the interpreter for the task. If `installs`, it has the task's packages."""
    if other := task.image or task.python:
        note(f"note: the task runs with your Python here, and not with {other}")
    if not installs:
        return sys.executable
    from grampus.cli.run.debug.packages import install
    from grampus.cli.run.debug.working_copy import redirect_editables, update_sources

    if code is None or not any(map(local_path, task.requires)):
        return install(task.requires, folder, pins)
    root = project_of(code) or code
    update_sources(folder / CODE, root)
    python = install(task.requires, folder, pins)
    if Path(python).is_relative_to(folder):
        redirect_editables(Path(python).parents[1], root)
    return python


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
