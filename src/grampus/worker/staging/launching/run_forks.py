"""Lets the process of a run start as a fork, from a server that stays when its files are edited."""

from __future__ import annotations

import hashlib
import os
from contextlib import suppress
from functools import lru_cache
from pathlib import Path

from msgspec.structs import replace

from grampus.domain.definition.import_path import IMPORT_PATH
from grampus.domain.definition.workflow_module import first_module
from grampus.domain.workflow import Python
from grampus.tasks.launch import Plan, Process
from grampus.worker.process.warden_messages import WarmLibraries
from grampus.worker.staging.launching.import_reports import describe_libraries
from grampus.worker.staging.launching.preloading import find_imports
from grampus.worker.staging.launching.start_method import choose_start


def run_libraries(plan: Plan, process: Process, bundle: str) -> WarmLibraries | None:
    """Returns what to preload if this step needs a new process, or None if that has to be cold."""
    task = plan.task
    assert isinstance(task.action, Python)
    if choose_start(task, process, never_writes=False).method != "libraries":
        return None
    call, folders = task.action.call, task.env.get(IMPORT_PATH, ".")
    if (found := find_imports(bundle, call, folders, first_module(call, task.env))) is None:
        return None
    # A check would need a cold start after every edit.
    imports = found.leading if found.needs_check else found.imports
    libraries = describe_libraries(plan, process, bundle, imports, is_shared=found.is_shared)
    return replace(libraries, layout=_layout_of(bundle, folders))


@lru_cache(maxsize=64)
def _layout_of(bundle: str, folders: str) -> str:
    """The names in a project's import path decide whether it hides a module from a library."""
    names: list[str] = []
    for folder in folders.split(":"):
        with suppress(OSError):
            names += os.listdir(Path(bundle, folder))
    if Path(bundle, "matplotlibrc").exists():  # Matplotlib reads it on import.
        names.append(bundle)
    return hashlib.blake2b(os.fsencode("/".join(sorted(names))), digest_size=20).hexdigest()
