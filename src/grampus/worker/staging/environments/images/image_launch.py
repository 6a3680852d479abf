"""Turns the process of an attempt into one that runs in the image of its task."""

from __future__ import annotations

import json
import os
from collections.abc import Callable, Iterable, Sequence
from functools import cache
from pathlib import Path

from msgspec.structs import replace

from grampus.domain.templates.template import is_template
from grampus.domain.training.images import Mount, read_mount
from grampus.domain.workflow import Python, Task
from grampus.http_client.contact import CONTACT_VARIABLE
from grampus.tasks.kinds.shell import WRAPPER
from grampus.tasks.launch import LaunchSettings, Process, TaskFailure
from grampus.worker.staging.environments.images.gpu_driver import find_driver
from grampus.worker.staging.environments.images.image_files import PACKAGES, connect_python, on_disk
from grampus.worker.staging.environments.images.sandbox import (
    Image,
    base_variables,
    enter,
    with_driver,
)
from grampus.worker.staging.environments.worker_packages import package_paths

_packages = cache(package_paths)


def prepare_in_image(
    prepare: Callable[[LaunchSettings], Process],
    settings: LaunchSettings,
    task: Task,
    image: Image,
    folder: str,
    shared: Iterable[Path],
    moved: Sequence[tuple[str, str]] = (),
) -> Process:
    """Returns the process that `prepare` builds, in the image.

    `folder`: the attempt's working folder. `shared`: paths of the worker that the attempt needs.
    `moved`: as `Launch.mounts`. Raises what `prepare` raises."""
    driver, declared = find_driver(), [read_mount(text) for text in task.mounts]
    variables = base_variables(image, settings.env, declared, driver)
    if contact := settings.env.get(CONTACT_VARIABLE):  # It is in the worker's shared folder.
        variables[CONTACT_VARIABLE] = contact
    process = prepare(replace(settings, env=variables))
    own = {os.path.abspath(path) for path in shared}
    mounts = [*declared, *(Mount(path) for path in sorted(own) if os.path.exists(path))]
    argv = enter(image, mounts, _packages(), driver, task.env, moved)
    programs = process.env["PATH"].split(":")
    connect_python(image.root, [*programs, os.path.dirname(task.python or "")])
    env, is_python = process.env, isinstance(task.action, Python)
    if driver.libraries and "LD_LIBRARY_PATH" in env:  # The task's own, which `enter` leaves alone.
        env = {**env, "LD_LIBRARY_PATH": with_driver(env["LD_LIBRARY_PATH"])}
    if is_python or process.spec is None or not is_template(task.cwd or ""):
        argv += ["--chdir", process.cwd]  # The image may be the only one to have this folder.
    argv.append("--")
    if is_python:
        argv += [task.python or _find_python(image, programs), f"{PACKAGES}/grampus/tasks/boot.py"]
    elif process.spec is None:
        argv += process.argv
    else:
        # The worker's Python renders the command and then enters the image, which may have none.
        argv, env = process.argv, {**env, WRAPPER: json.dumps(argv)}
    cwd = process.cwd if moved or os.path.isdir(process.cwd) else folder
    return Process(argv, env, cwd, process.spec)


def _find_python(image: Image, programs: list[str]) -> str:
    for folder in filter(os.path.isabs, programs):
        for path in (f"{folder}/python3", f"{folder}/python"):
            if on_disk(image.root, path).is_file():
                return path
    raise TaskFailure(
        "the image has no python3 in its PATH: name the interpreter with `python`, or use a shell"
        " task"
    )
